"""The console in Chromium, served by real nodes that hang, die, cannot write or lose their database."""

import asyncio
import re
from contextlib import asynccontextmanager, contextmanager, suppress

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
WHY = "why?subject=user:ann&permission=viewer&entity=doc:a&tenant=t1"
ACCESS = "access?type=user&permission=viewer&entity=doc:a&tenant=t1"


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


@contextmanager
def stopped(server):
    server.stop()
    try:
        yield
    finally:
        server.start()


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


async def test_three_nodes_show_an_outage_of_their_database_and_no_answer_until_it_is_back(page, tmp_path):
    with postgres_server() as server:
        migrate(server.uri())
        ports = {name: free_port() for name in "abc"}
        options = (f"--database-uri={server.uri()}", "--http-enabled", "--http-console")
        nodes = [ClusterNode(name, tmp_path, *options, f"--http-port={port}") for name, port in ports.items()]
        first, second, _ = (f"http://127.0.0.1:{port}/console#/" for port in ports.values())
        with fleet_of(nodes) as fleet:
            await fleet.begins_anew()
            async with grpc.aio.insecure_channel(fleet["c"].client_address) as channel:
                await Client(channel).write_schema("entity user {} entity doc { relation viewer @user }")
                await Client(channel).write("doc:a#viewer@user:ann")
            await page.goto(f"{first}{WHY}")
            await expect(card(page, "Verdict")).to_contain_text("Allowed")
            await page.goto(f"{first}cluster")
            await expect_verdict(page, "Healthy")
            await expect(card(page, "Nodes").locator("tbody .badge")).to_have_text(["serving"] * 3)

            with stopped(server):
                await expect_verdict(page, "Failing")
                await expect(card(page, "Summary")).to_contain_text("3 of 3 nodes reported")
                await expect(card(page, "Summary")).to_contain_text("database")
                await expect(page.locator(".good")).to_have_count(0)
                await page.goto(f"{first}{ACCESS}")
                await expect(page.get_by_role("alert")).to_contain_text("PostgreSQL", timeout=PATIENCE_MS)
                await expect(page.get_by_text("No access")).to_have_count(0)
                # Another node's console is opened only now, and so cannot even list the tenants.
                await page.goto(f"{second}cluster")
                await expect_verdict(page, "Failing")
                await page.goto(f"{second}{WHY}")
                await expect(page.get_by_role("alert")).to_contain_text("PostgreSQL", timeout=PATIENCE_MS)
                await page.get_by_role("link", name="Cluster", exact=True).first.click()

            await expect_verdict(page, "Healthy")
            await page.go_back()
            await expect(card(page, "Verdict")).to_contain_text("Allowed")
            await page.go_forward()
            fleet["c"].stop()
            await expect(card(page, "Summary")).to_contain_text("2 of", timeout=PATIENCE_MS)
