"""Every view of the console in Chromium, against real nodes."""

import csv
import re
from contextlib import AsyncExitStack
from urllib.parse import quote

import grpc
import pytest
from playwright.async_api import expect

from ringward.api.settings import RestSettings
from ringward.node.node import open_node
from ringward.node.settings import ClusterSettings, DatabaseEngine, DatabaseSettings, NodeSettings
from ringward.storage.postgres.settings import PostgresSettings
from tests.console.data import FORMULA, MARKUP, MEMBERS, ODD_ID, key_of
from tests.support.client import Client
from tests.support.processes import free_ports

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]

WHY = "why?permission=view&entity=document:budget&subject=user:"
ACCESS = "access?entity=document:budget&type=user&permission=view"


def card(page, name):
    return page.get_by_role("region", name=name)


def rows(page):
    return page.locator("tbody tr")


async def press(page, name):
    await page.get_by_role("button", name=name, exact=True).click()


async def downloaded(page, button):
    async with page.expect_download() as download:
        await press(page, button)
    with (await (await download.value).path()).open(encoding="utf-8-sig", newline="") as file:
        return list(csv.DictReader(file))


async def test_sign_in_and_out(served, page):
    await page.goto(f"{served[0].console_url}/#/{WHY}ben")
    await page.get_by_label("Key").fill("secret-but-wrong")
    await press(page, "Sign in")
    await expect(page.get_by_role("alert")).to_contain_text("The key was not accepted")
    await page.get_by_label("Key").fill(key_of("support"))
    await press(page, "Sign in")
    await expect(card(page, "Verdict")).to_contain_text("Allowed")
    await press(page, "Sign out")
    await expect(page.get_by_role("heading", name="Sign in")).to_be_visible()


async def test_a_check_is_asked_by_keyboard_with_completion(show, page):
    await show("why")
    await expect(page.get_by_text("Ask why someone has access")).to_be_visible()
    await page.get_by_label("Tenant").focus()
    await page.keyboard.press("Tab")  # to "Sign out"
    for field in ({"u": "user:", "an": "user:ana"}, {"viewe": "viewer"}, {"do": "document:", "b": "document:budget"}):
        await page.keyboard.press("Tab")
        for typed, offered in field.items():
            await page.keyboard.type(typed)
            await expect(page.get_by_role("listbox").get_by_role("option")).to_have_text([offered])
            await page.keyboard.press("ArrowDown")
            await page.keyboard.press("Enter")
    await page.keyboard.press("Enter")
    await expect(card(page, "Verdict")).to_contain_text("Denied")
    assert "subject=user:ana&permission=viewer&entity=document:budget" in page.url


async def test_why_shows_the_path_the_schema_lines_and_the_changes(show, page):
    await show(f"{WHY}ana")
    await expect(page.locator(".edge.bad text")).to_have_text(["blocked"])
    await expect(page.locator(".edge.good text")).to_have_text(["folder", "parent", "editor", "member"])
    await expect(card(page, "Schema lines")).to_contain_text("27documentrelation blocked @user @group#member")
    await expect(card(page, "What would change")).to_contain_text("Remove document:budget#blocked@user:ana")
    await show(f"{WHY}intern")
    await expect(page.locator(".edge.missing text")).to_have_text(["viewer (missing)"])
    await expect(card(page, "What would change")).to_contain_text("The internship has ended")


async def test_bad_questions_are_named(show, page):
    for view, message in {
        "why?subject=ana&permission=view&entity=document:budget": 'type:id, not as "ana"',
        "why?subject=user:ana&permission=fly&entity=document:budget": "fly",
        f"{WHY}ana&data=[1]": "JSON object",
        f"{WHY}{quote(MARKUP)}": "cannot be answered",
    }.items():
        await show(view)
        await expect(page.get_by_role("alert")).to_contain_text(message)


async def test_access_in_both_directions(show, page):
    await show(ACCESS)
    await expect(rows(page).get_by_role("link")).to_have_text(
        [f"user:{x}" for x in ("auditor", "ben", "cem", "dora", "eva")]
    )
    await expect(rows(page).first).to_contain_text(re.compile("folder:plans#viewer@user:auditor.*adminAnnual audit"))
    await expect(rows(page).first.locator("time")).to_be_visible()
    await show("access?of=subject&subject=user:ben&type=folder&permission=edit")
    await expect(rows(page).get_by_role("link")).to_have_text(["folder:plans", "folder:year_2027"])
    await rows(page).get_by_role("link").first.click()
    await expect(card(page, "Verdict")).to_contain_text("Allowed")


async def test_access_is_paged_and_its_csv_is_whole(show, page):
    await show("access?tenant=odd&entity=doc:big&type=user&permission=view")
    await expect(rows(page)).to_have_count(20)
    await press(page, "Next")
    await expect(rows(page).first).to_contain_text("doc:big#viewer@user:u020")
    saved = await downloaded(page, "CSV with paths")
    assert [row["through"] for row in saved] == [f"doc:big#viewer@user:u{number:03}" for number in range(MEMBERS)]


async def test_access_of_everyone_lists_the_exceptions(show, page):
    await show("access?tenant=odd&entity=doc:open&type=user&permission=view")
    await expect(page.get_by_text("Every user has this permission, except")).to_be_visible()
    saved = await downloaded(page, "Download CSV")
    assert [(row["subject"], row["access"]) for row in saved] == [("user:*", "allowed"), ("user:troll", "denied")]


async def test_ids_values_and_reasons_stay_text(show, page):
    await show("access?tenant=odd&entity=doc:a&type=user&permission=view")
    await expect(rows(page)).to_contain_text([FORMULA])
    [saved] = await downloaded(page, "CSV with paths")
    assert (saved["subject"], saved["reason"]) == (f"user:{ODD_ID}", f"'{FORMULA}")
    await rows(page).get_by_role("link").click()
    await expect(page.locator(".node .title").first).to_have_text(ODD_ID)
    await show("why?tenant=odd&entity=doc:a&subject=user:x&permission=read")
    await expect(card(page, "Facts that decided")).to_contain_text(MARKUP)
    await expect(card(page, "Schema lines")).to_contain_text("rule labelled")
    await expect(page.locator("main img")).to_have_count(0)


async def test_decisions_are_live_and_paged(served, show, page):
    await show("decisions?tenant=odd&entity=doc:live")
    await expect(page.get_by_text("No decisions")).to_be_visible()
    for number in range(55):
        await served[1].can(f"doc:live#view@user:n{number}", tenant="odd")
    await expect(rows(page).first).to_contain_text("user:n54")
    await press(page, "Pause")
    await press(page, "Next")
    await expect(rows(page)).to_contain_text([f"user:n{number}view" for number in range(4, -1, -1)])
    await expect(rows(page)).to_have_count(5)


async def test_a_decision_opens_with_its_context(show, page):
    await show("decisions?subject=user:newcomer&permission=view")
    await page.get_by_label("Result").select_option("allowed")
    await press(page, "Filter")
    await rows(page).get_by_role("link").click()
    await expect(card(page, "Facts that decided")).to_contain_text("sent with the check")
    await page.get_by_role("link", name="Ask it now").click()
    await expect(card(page, "Verdict")).to_contain_text("Denied")


async def test_history_is_filtered_live_and_opens_in_why(served, show, page):
    await show("history?operation=delete")
    await expect(rows(page)).to_contain_text(["group:sales#member@user:internadminThe internship has ended"])
    await show("history?tenant=odd&involving=user:late")
    await expect(page.get_by_text("No changes")).to_be_visible()
    await served[1].write("doc:late#viewer@user:late", tenant="odd")
    await rows(page).get_by_role("link").click()
    await expect(card(page, "Verdict")).to_contain_text("Allowed")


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
    await page.locator(".cm-line", has_text="permission export").click()
    for key in ("End", "Shift+Home"):
        await page.keyboard.press(key)
    await page.keyboard.insert_text("permission export = veiw")
    await expect(page.locator(".cm-lintRange-error")).to_have_text("veiw")
    await expect(card(page, "Validation")).to_contain_text("Line 36")
    for key in ("Backspace", "Backspace", "Backspace", "i", "e", "w"):
        await page.keyboard.press(key)
    await press(page, "Compare")
    await expect(rows(page).filter(has_text="user:cem export document:budget")).to_contain_text("Gains")
    await expect(rows(page).filter(has_text="Loses")).to_have_count(0)


async def test_empty_states(show, page):
    for view, title in {
        "schema?tenant=empty": "This tenant has no schema",
        "history?tenant=empty": "No changes",
        "access?entity=document:none&type=user&permission=view": "No access",
        "nowhere": "There is no such view",
    }.items():
        await show(view)
        await expect(page.get_by_role("heading", name=title)).to_be_visible()


async def test_every_view_names_the_missing_role(show, page):
    roles = {f"{WHY}ana": "insight", ACCESS: "check", "decisions": "insight", "schema": "read", "history": "insight"}
    for view, role in {**roles, "cluster": "insight"}.items():
        await show(view, key="writer")
        await expect(page).to_have_title(re.compile(view.partition("?")[0], re.IGNORECASE))
        await expect(page.get_by_role("alert")).to_contain_text(re.compile(f"does not allow this.*role '{role}'"))


async def test_a_key_sees_only_what_it_may(show, page):
    await show(ACCESS, key="reader")
    await expect(page.get_by_text("To see paths, authors and ends")).to_be_visible()
    await expect(rows(page)).to_have_count(5)
    await show("schema?tenant=odd", key="reader")
    await expect(page.get_by_role("alert")).to_contain_text("no role in the tenant 'odd'")


async def test_loading_then_an_error_then_a_retry(show, page):
    held = []
    await page.route("**/history", lambda route: held.append(route), times=1)  # noqa: PLW0108 - needs a signature
    async with page.expect_request("**/history"):
        await show("history")
    await expect(card(page, "Changes").get_by_role("status", name="Loading")).to_be_visible()
    await held[0].abort()
    await expect(page.get_by_role("alert")).to_contain_text("The node cannot be reached")
    await press(page, "Try again")
    await expect(rows(page).first).to_be_visible()


async def test_no_view_overflows_a_narrow_window(show, page):
    await page.set_viewport_size({"width": 360, "height": 720})
    await page.emulate_media(color_scheme="dark")
    for view, part in {
        f"{WHY}cem": ".lines",
        ACCESS: "q",
        "schema": ".cm-content",
        "history": "q",
        "cluster": ".ring",
    }.items():
        await show(view)
        await expect(page.locator(part).first).to_be_visible()
        assert await page.evaluate("document.documentElement.scrollWidth") <= 360, view
    await expect(page.locator("body")).to_have_css("background-color", "rgb(15, 18, 24)")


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
            cluster=ClusterSettings(members, port=port, zone=zone, joining_s=0.2, grace_s=0.1),
        )

    async with AsyncExitStack() as stack:
        first = await stack.enter_async_context(open_node(settings(ports[0], "west-a")))
        await stack.enter_async_context(open_node(settings(ports[1], "west-b")))
        client = Client(await stack.enter_async_context(grpc.aio.insecure_channel(first.grpc_address)))
        async with open_node(settings(ports[2], "west-c")):
            await page.goto(f"{first.console_url}#/cluster")
            await expect(page.locator(".figures")).to_contain_text("3 of 3")
            await client.write_schema("entity user {} entity doc { relation viewer @user }")
            await client.write("doc:a#viewer@user:u0")
            for number in range(60):
                await client.can(f"doc:a#viewer@user:u{number % 10}")
            await expect(card(page, "Ring").locator("[data-label=Zone]")).to_have_text(["west-a", "west-b", "west-c"])
            await expect(page.locator(".ring circle")).to_have_count(3)
            await expect(page.locator(".figures")).to_contain_text(
                re.compile(r"latency≤ [\d.]+ m?s.*rate[1-9][\d.]* %")
            )
            await expect(card(page, "Your tenants in memory")).to_contain_text("t1")
        await expect(page.locator(".figures")).to_contain_text("2 of ")
        await page.get_by_role("link", name="Decisions").click()
        await expect(page.get_by_text("decisions.enabled switches it on")).to_be_visible()
