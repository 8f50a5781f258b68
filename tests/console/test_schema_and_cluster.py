"""The views Schema and Cluster in Chromium."""

import re
from contextlib import AsyncExitStack

import grpc
import pytest
from playwright.async_api import expect

from ringward.api.settings import RestSettings
from ringward.cluster.invoker.routing.router import Forwarding
from ringward.node.node import open_node
from ringward.node.settings import ClusterSettings, DatabaseEngine, DatabaseSettings, NodeSettings
from ringward.storage.postgres.settings import PostgresSettings
from tests.console.pages import card, press, rows
from tests.support.client import Client
from tests.support.processes import free_ports

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]


async def test_schema_as_text_graph_and_differences(show, page):
    await show("schema")
    await expect(page.get_by_role("textbox", name="Schema")).to_contain_text("entity folder")
    await page.get_by_role("link", name="Graph").click()
    await expect(page.locator(".node .title")).to_have_text(["department", "document", "folder", "group", "user"])
    await page.get_by_role("link", name="Changes").click()
    await expect(page.locator(".cm-deletedChunk")).to_contain_text("permission export = view")
    await show("schema?tenant=odd&tab=graph")
    await expect(page.locator(".edge text")).to_have_text(["blocked, viewer"])


async def test_a_draft_shows_faults_in_place_and_whose_access_changes(show, page):
    await show("schema?tab=draft")
    await page.locator(".cm-line").first.click()
    await page.keyboard.press("Control+End")  # only lines near the visible ones are drawn
    await page.locator(".cm-line", has_text="permission export").click()
    for key in ("End", "Shift+Home"):
        await page.keyboard.press(key)
    await page.keyboard.insert_text("permission export = ownr or veiw")
    await expect(page.locator(".cm-lintRange-error")).to_have_text(["ownr", "veiw"])
    await expect(card(page, "Validation").locator("li")).to_contain_text(["`ownr`", "`veiw`"])
    await page.keyboard.press("Shift+Home")
    await page.keyboard.insert_text("permission export = veiw")
    await expect(page.locator(".cm-lintRange-error")).to_have_text(["veiw"])
    await expect(card(page, "Validation")).to_contain_text("Line 40")
    for key in ("Backspace", "Backspace", "Backspace", "i", "e", "w"):
        await page.keyboard.press(key)
    await press(page, "Compare")
    await expect(rows(page).filter(has_text="user:cem export document:budget")).to_contain_text("Gains")
    await expect(rows(page).filter(has_text="Loses")).to_have_count(0)


async def test_a_draft_that_closes_a_public_document_is_not_plainly_valid(show, page):
    await show("schema?tenant=odd&tab=draft")
    await expect(card(page, "Validation")).to_contain_text("No stored row stops or starts counting")
    await page.locator(".cm-line", has_text="relation viewer").click()
    for key in ("End", *["Backspace"] * len(" @user:*")):
        await page.keyboard.press(key)
    await expect(card(page, "Validation")).to_contain_text("1 stored row would stop counting")
    await expect(card(page, "Validation")).to_contain_text("doc:open#viewer@user:*")
    await expect(card(page, "Validation").locator(".badge")).to_have_text("Orphans data")


async def test_a_draft_that_lifts_a_ban_and_revives_a_row_says_who_gains(served, show, page):
    schema = """entity user {} entity doc { relation viewer @user; relation banned @user
      permission view = viewer not banned
    }"""
    await served[1].write_schema(schema.replace("doc {", "doc { relation guest @user"), "bans")
    await served[1].write("doc:a#viewer@user:eve", "doc:a#banned@user:eve", "doc:b#guest@user:kim", tenant="bans")
    await served[1].write_schema(schema, "bans")
    await show("schema?tenant=bans&tab=draft", key="admin")
    impact = card(page, "Who gains and who loses")
    await expect(impact).to_contain_text("Every permission keeps its meaning")
    await page.locator(".cm-line", has_text="permission view").click()
    for key in ("End", *["Backspace"] * len(" not banned")):
        await page.keyboard.press(key)
    await expect(impact).to_contain_text("widens 1 user gains it on 1 doc, such as eve on doc:a")
    await expect(page.locator(".badge.good")).to_have_count(0)
    await page.keyboard.insert_text(" or guest; relation guest @user")
    await expect(card(page, "Validation")).to_contain_text("1 stored row would start counting")
    await expect(impact).to_contain_text("2 users gain it on 2 docs")
    await impact.get_by_text("Examples").last.click()
    await impact.get_by_role("link", name="user:eve on doc:a").click()
    await expect(page.locator("main")).to_contain_text("Denied")


async def test_an_old_version_opens_with_its_comments(served, show, page):
    versions = [
        await served[1].write_schema(f"// <b>take {number}</b>\nentity user {{}}", "many") for number in range(12)
    ]
    await show(f"schema?tenant=many&version={versions[0]}", key="admin")
    await expect(page.get_by_role("textbox", name="Schema")).to_contain_text("// <b>take 0</b>")


async def test_a_cluster_of_three(database, page):
    ports = free_ports(3)
    members = "static://" + ",".join(f"127.0.0.1:{port}" for port in ports)

    def settings(port, zone):
        return NodeSettings(
            host="127.0.0.1",
            grpc_port=0,
            grace_s=0.1,
            http=RestSettings(port=0, console=True),
            database=DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(database)),
            cluster=ClusterSettings(
                members, port=port, forwarding=Forwarding.AUTO, zone=zone, joining_s=0.2, grace_s=0.1
            ),
        )

    async with AsyncExitStack() as stack:
        first = await stack.enter_async_context(open_node(settings(ports[0], "west-a")))
        await stack.enter_async_context(open_node(settings(ports[1], "west-b")))
        client = Client(await stack.enter_async_context(grpc.aio.insecure_channel(first.grpc_address)))
        async with open_node(settings(ports[2], "west-c")):
            await page.goto(f"{first.console_url}#/cluster")
            await expect(card(page, "Summary")).to_contain_text("3 of 3")
            await client.write_schema("entity user {} entity doc { relation viewer @user }")
            await client.write("doc:a#viewer@user:u0")
            for number in range(60):
                await client.can(f"doc:a#viewer@user:u{number % 10}")
            await expect(page.locator("[data-label=Node]")).to_contain_text(["west-a", "west-b", "west-c"])
            await expect(page.locator(".ring circle")).to_have_count(3)
            await expect(page.locator(".figures")).to_contain_text(re.compile(r"received[\d.]+/s60 in the last minute"))
            for label, text in (("Subject", "user:u0"), ("Permission", "viewer"), ("Entity", "doc:a")):
                await page.get_by_label(label).fill(text)
            await press(page, "Find owner")
            await expect(card(page, "Ring")).to_contain_text(re.compile(r":\d+ owns this check \(zone west-"))
            await expect(card(page, "Your tenants in memory")).to_contain_text("t1")
        await expect(card(page, "Summary")).to_contain_text(re.compile("(Healthy|Degraded)2 of 3"))
        await expect(card(page, "Summary")).to_contain_text("the node has shut down or was drained")
        await expect(rows(page).filter(has_text="west-c")).to_contain_text("it left the cluster, but is still listed")
        await page.get_by_role("link", name="Decisions").click()
        await expect(page.get_by_text("decisions.enabled switches it on")).to_be_visible()


async def test_cluster_lists_held_and_missing_types(page):
    settings = NodeSettings(
        host="127.0.0.1", grpc_port=0, grace_s=0.1, http=RestSettings(port=0, console=True), index_bytes=10_000
    )
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        client = Client(channel)
        await client.write_schema(
            "entity user {} entity team { relation lead @user } entity doc { relation viewer @user }"
        )
        await client.write("team:a#lead@user:ann", *(f"doc:{number}#viewer@user:ann" for number in range(99)))
        await client.can("doc:1#viewer@user:ann")
        await page.goto(f"{node.console_url}#/cluster")
        partial = card(page, "Partly held tenants")
        await expect(partial.locator("[data-label='Held types']")).to_contain_text("team")
        await expect(partial.locator("[data-label='Missing types']")).to_contain_text("doc")
        await expect(partial.locator("[data-label='Needed budget']")).to_contain_text("B")
