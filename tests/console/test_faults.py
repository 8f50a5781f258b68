"""The view Cluster in Chromium, served by a real node that hangs, dies, or cannot write."""

import asyncio
import re
from contextlib import asynccontextmanager, suppress

import grpc
import pytest
from playwright.async_api import expect

from tests.console.pages import card, coloured, column, figure, verdict
from tests.support.client import Client
from tests.support.fleet import ClusterNode, fleet_of
from tests.support.patience import PATIENCE_S
from tests.support.postgres import migrate, postgres_server
from tests.support.processes import free_port

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]

PATIENCE_MS = PATIENCE_S * 1000


@asynccontextmanager
async def watched_node(page, folder, database):
    """A node whose console is open and says that it is healthy."""
    port = free_port()
    options = (f"--database-uri={database}", "--http-enabled", "--http-console", f"--http-port={port}")
    node = ClusterNode("a", folder, *options)
    with fleet_of([node]):
        node.start()
        await node.serves()
        await page.goto(f"http://127.0.0.1:{port}/console#/cluster")
        await expect_verdict(page, "Healthy")
        yield node


async def expect_verdict(page, title):
    await expect(verdict(page)).to_contain_text(title, timeout=PATIENCE_MS)


async def keep_calling(client):
    """Many checks, and a few writes."""
    # Without a deadline, a write that waits for a standby would fail only at the node's limit of 30 s.
    hurried = client.within(5)
    while True:
        with suppress(grpc.aio.AioRpcError):
            await hurried.write("doc:a#viewer@user:ann")
        for _ in range(20):
            await client.can("doc:b#viewer@user:ann")
        await asyncio.sleep(0.1)


def set_standby(server, name):
    server.execute(f"ALTER SYSTEM SET synchronous_standby_names = '{name}'")
    server.execute("SELECT pg_reload_conf()")


async def test_the_page_is_unknown_while_its_node_is_stopped_or_dead(page, tmp_path, database):
    async with watched_node(page, tmp_path, database) as node:
        with node.frozen():
            await expect_verdict(page, "Unknown: no report")
            await expect(page.locator(".figures .value")).to_have_text(["unknown"] * 10)
            await expect(coloured(page)).to_have_count(0)
        await expect_verdict(page, "Healthy")
        node.stop()
        await expect(card(page, "Summary")).to_contain_text("The node cannot be reached")
        node.start()
        await expect_verdict(page, "Healthy")


async def test_writes_that_wait_for_a_missing_standby_fail_the_cluster_until_it_is_back(page, tmp_path):
    with postgres_server(synchronous_commit="on") as server:
        migrate(server.uri())
        async with (
            watched_node(page, tmp_path, server.uri()) as node,
            grpc.aio.insecure_channel(node.client_address) as channel,
            asyncio.TaskGroup() as group,
        ):
            client = Client(channel)
            await client.write_schema("entity user {} entity doc { relation viewer @user }")
            set_standby(server, "absent")
            calls = group.create_task(keep_calling(client))
            await expect_verdict(page, "Failing")
            await expect(figure(page, "Failed writes")).to_have_class(re.compile("bad"))
            await expect(figure(page, "Failed checks")).not_to_have_class(re.compile("bad|warn"))
            await expect(page.locator(".good")).to_have_count(0)
            await expect(column(card(page, "Your busiest tenants"), "Tenant")).to_have_text("t1")
            set_standby(server, "")
            await expect_verdict(page, "Healthy")
            await expect(page.locator(".bad, .warn")).to_have_count(0)
            calls.cancel()
