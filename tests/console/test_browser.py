"""Sign-in, the views Decisions and History, and what all views share, in Chromium."""

import json
import re
from datetime import date, timedelta

import pytest
from playwright.async_api import expect

from tests.console.data import FORMULA, MEMBERS, key_of
from tests.console.pages import ACCESS, WHY, card, downloaded, press, rows, saved_file

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]

UUID = "cd613e30-d8f1-4adf-91b7-584a2265b1f5"
SCHEMA = "entity user {} entity doc { relation viewer @user }"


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
    assert page.url.endswith("#/why")


@pytest.mark.parametrize(("key", "tenant"), [("support", "t1"), ("regional-reader", "odd"), ("auditor", "odd")])
async def test_a_key_starts_on_a_tenant_that_it_may_use(show, page, key, tenant):
    await show("history", key=key)
    await expect(page.get_by_label("Tenant")).to_have_value(tenant)


@pytest.mark.parametrize(("key", "hint"), [("regional-auditor", "include eu-*"), ("newcomer", "has data yet")])
async def test_a_key_without_a_known_tenant_is_asked_for_one(show, page, key, hint):
    await show("history", key=key)
    await expect(page.get_by_role("status").filter(has_text="Choose a tenant")).to_contain_text(hint)


async def test_an_unused_default_tenant_is_passed_over(show, page):
    await page.route("**/t1/backup/read-tenant", lambda route: route.fulfill(json={"schema_version": ""}))
    await show("history")
    await expect(page.get_by_label("Tenant")).to_have_value("odd")


async def test_the_forbidden_page_links_to_the_tenants_of_the_key(show, page):
    await show("history?tenant=t1", key="auditor")
    await page.get_by_role("alert").get_by_role("link", name="odd").click()
    await expect(rows(page).first).to_be_visible()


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
    name, saved = await saved_file(page, "Download CSV")
    assert re.fullmatch(r"decisions-odd-doc-live-\d{8}T\d{6}Z\.csv", name)
    assert [(row["result"], row["subject"]) for row in saved] == [("denied", f"user:n{n}") for n in range(54, -1, -1)]
    assert "note" not in saved[0]


async def test_a_stream_that_fails_midway_saves_no_file(show, page):
    async def fail_at_the_end(route):
        if "limit" in route.request.post_data_json:
            await route.continue_()
            return
        error = json.dumps({"error": {"code": 14, "message": "the node is stopping"}})
        await route.fulfill(body=f"{await (await route.fetch()).text()}{error}\n")

    files = []
    page.on("download", lambda download: files.append(download))  # noqa: PLW0108 - needs a signature
    await page.route("**/decisions", fail_at_the_end)
    await show("decisions?result=denied")
    await press(page, "Download CSV")
    await expect(page.get_by_role("alert")).to_contain_text("the node is stopping")
    await expect(page.get_by_text("No file was saved.")).to_be_visible()
    assert files == []


@pytest.mark.parametrize(("view", "has_rows"), [("decisions", True), ("decisions?tenant=empty", False)])
async def test_a_file_on_a_cluster_is_said_to_be_partial(show, page, view, has_rows):
    cluster = {"distributed": True, "decision_sink": "file", "nodes": [{"address": f"{n}:5000"} for n in "abc"]}
    await page.route("**/cluster/describe", lambda route: route.fulfill(json=cluster))
    await show(view)
    note = re.compile(r"sent to this node, a:5000\. Other nodes \(b:5000, c:5000\).*decisions.sink: postgres")
    await expect(page.get_by_role("note").first).to_contain_text(note)
    await expect(page.get_by_role("heading", name="No decisions on this node")).to_have_count(0 if has_rows else 1)
    name, saved = await saved_file(page, "Download CSV")
    assert name.startswith("decisions-of-one-node-")
    assert note.search(saved[0]["note"])
    assert bool(saved[0]["id"]) == has_rows


async def test_sampling_is_named_when_it_may_hide_allowed_checks(show, page):
    async def sampled(route):
        text = await (await route.fetch()).text()
        await route.fulfill(body=re.sub(r'(ALLOWED".*"sampling_rate": ?)[\d.]+', r"\g<1>0.05", text))

    await show("decisions?tenant=empty")
    await expect(page.get_by_role("note")).to_contain_text("by default only 1 in 100")
    await page.route("**/decisions", sampled)
    await show("decisions?subject=user:nobody&to=2020-01-01")
    await expect(page.get_by_role("note")).to_contain_text("allowed checks may be missing: only 1 in 20 is logged")


@pytest.mark.parametrize("view", ["history", "decisions"])
async def test_days_select_rows_and_are_kept_in_the_address(show, page, view):
    await show(view)
    newest = await rows(page).first.locator("time").first.get_attribute("datetime")
    day = date.fromisoformat(await page.evaluate("time => new Date(time).toLocaleDateString('sv')", newest))
    for first, last, has_rows in [(0, 0, True), (1, 2, False), (-9, -8, False)]:
        days = [str(day + timedelta(days=offset)) for offset in (first, last)]
        await page.get_by_label("From", exact=True).fill(days[0])
        await page.get_by_label("To", exact=True).fill(days[1])
        async with page.expect_request(lambda request, to=days[1]: to in page.url and request.url.endswith(view)):
            await press(page, "Filter")
        await expect(rows(page).first if has_rows else page.get_by_role("heading", name="No ")).to_be_visible()
        assert f"from={days[0]}&to={days[1]}" in page.url
        assert bool(await downloaded(page, "Download CSV")) == has_rows


async def test_days_and_times_are_in_the_zone_of_the_viewer(show, page):
    session = await page.context.new_cdp_session(page)
    await session.send("Emulation.setTimezoneOverride", {"timezoneId": "America/New_York"})
    async with page.expect_request("**/history") as sent:
        await show("history?from=2026-03-08&to=2026-03-08")  # a day of 23 hours
    body = (await sent.value).post_data_json
    assert (body["since"], body["until"]) == ("2026-03-08T05:00:00.000Z", "2026-03-09T03:59:59.999999Z")
    await expect(page.get_by_role("group", name="Days (America/New York)")).to_be_visible()
    await show("history")
    await expect(page.locator("time").first).to_have_text(re.compile(r"^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d+-0[45]:00$"))


async def test_bad_filters_in_the_address_are_refused(show, page):
    for view, message in {
        "history?from=2026-02-30": '"2026-02-30" is not a date',
        "decisions?to=yesterday": '"yesterday" is not a date',
        "history?from=2026-05-02&to=2026-05-01": "The first day, 2026-05-02, is after the last day",
        "history?kind=tuple": 'The kind "tuple" is not one of',
        "decisions?result=constructor": 'The result "constructor" is not one of',
    }.items():
        await show(view)
        await expect(page.get_by_role("alert")).to_contain_text(message)


async def test_a_decision_opens_with_its_context(show, page):
    await show("decisions?subject=user:newcomer&permission=view")
    await page.get_by_label("Result").select_option("allowed")
    await press(page, "Filter")
    await rows(page).get_by_role("link").click()
    await expect(card(page, "Facts that decided")).to_contain_text("sent with the check")
    await page.get_by_role("link", name="Back to the present").click()
    await expect(card(page, "Verdict")).to_contain_text("Denied")


async def test_history_is_filtered_live_and_opens_in_why(served, show, page):
    await show("history?operation=delete")
    await expect(rows(page)).to_contain_text(["group:sales#member@user:internadminThe internship has ended"])
    await show("history?tenant=odd&involving=user:late")
    await expect(page.get_by_text("No changes")).to_be_visible()
    await served[1].write("doc:late#viewer@user:late", tenant="odd")
    await rows(page).get_by_role("link").click()
    await expect(card(page, "Verdict")).to_contain_text("Allowed")


async def test_the_csv_of_history_has_every_page_and_no_formula(served, show, page):
    await served[1].write_schema(SCHEMA, "long")
    for start in (0, 600):
        await served[1].write(*(f"doc:a#viewer@user:u{n}" for n in range(start, start + 600)), tenant="long")
    await show("history?tenant=long&involving=doc:a", key="admin")
    name, saved = await saved_file(page, "Download CSV")
    assert re.fullmatch(r"history-long-doc-a-\d{8}T\d{6}Z\.csv", name)
    assert sorted(row["subject"] for row in saved) == sorted(f"user:u{n}" for n in range(1200))
    await show("history?tenant=odd&involving=doc:big", key="admin")
    await expect(rows(page).first).to_contain_text("doc:big")
    assert [row["reason"] for row in await downloaded(page, "Download CSV")] == [f"'{FORMULA}"] * MEMBERS


async def test_a_download_shows_progress_and_can_be_cancelled(show, page):
    async def hold_the_second_page(route):
        if not route.request.post_data_json["continuous_token"]:
            first = await (await route.fetch()).json()
            await route.fulfill(json={"entries": first["entries"][:2], "continuous_token": "more"})

    await page.route("**/history", hold_the_second_page)
    await show("history?to=2999-01-01")
    await press(page, "Pause")
    async with page.expect_request(lambda request: '"more"' in (request.post_data or "")) as held:
        await press(page, "Download CSV")
    await expect(page.get_by_text("Collecting: 2 rows so far.")).to_be_visible()
    second = await held.value
    async with page.expect_event("requestfailed", lambda request: request == second):
        await press(page, "Cancel")
    await expect(page.get_by_role("button", name="Download CSV")).to_be_enabled()


async def test_attributes_and_wildcards_in_history_open_complete_questions(show, page):
    await show("history?tenant=odd&kind=attribute")
    await rows(page).get_by_role("link", name="Access").click()
    await expect(page.get_by_label("Permission")).to_have_value("read")
    await expect(page.get_by_label("Type of subjects")).to_have_value("user")
    await show("history?tenant=odd&involving=doc:open&relation=viewer")
    await rows(page).get_by_role("link", name="Access").click()
    await expect(page.get_by_label("Permission")).to_have_value("viewer")


async def test_without_the_schema_an_attribute_opens_its_earlier_values(show, page):
    await show("history?kind=attribute", key="auditor")
    await rows(page).get_by_role("link", name="Values").click()
    await expect(page.get_by_label("Relation or attribute")).to_have_value("label")


async def test_history_shows_erasures_bundles_the_schedule_and_unknown_kinds(show, page):
    def entry(kind, operation, item, **author):
        kinds = {"kind": f"HISTORY_KIND_{kind}", "operation": f"HISTORY_OPERATION_{operation}"}
        return {"id": item, "time": "2026-05-03T10:00:00Z", "item": item, "author": author, **kinds}

    fact = {"entity": {"type": "doc", "id": "a"}, "relation": "viewer", "subject": {"type": "user", "id": "b"}}
    entries = [
        entry("ERASURE", "DELETE", "user", caller="privacy"),
        entry("RELATIONSHIP", "WRITE", "1", caller="app", bundle="share") | {"tuple": fact},
        entry("RELATIONSHIP", "DELETE", "2", caller="(schedule)") | {"tuple": fact},
        entry("GADGET", "WRITE", "thing"),
        entry("GADGET", "WRITE", "other") | {"kind": 99},
    ]
    await page.route("**/history", lambda route: route.fulfill(json={"entries": entries, "continuous_token": ""}))
    await show("history")
    await expect(rows(page)).to_contain_text(
        [
            "ErasedA user was erasedprivacy",
            "app through the bundle share",
            "Endeddoc:a#viewer@user:bthe schedule",
            "kind gadget: thing",
            "kind 99: other",
        ]
    )


async def test_long_ids_are_shortened_and_are_whole_on_hover_and_when_copied(served, show, page):
    address = "maria.gonzalez@finance.acme-corp.example"
    await served[1].write_schema(SCHEMA, "ids")
    await served[1].write(f"doc:{UUID}#viewer@user:{address}", tenant="ids")
    fact = rows(page).locator("code")
    copy = "code => { getSelection().selectAllChildren(code); return String(getSelection()); }"
    for view, hidden in {"kind=relationship": UUID[8:-6], f"involving=doc:{UUID}": f"doc:{UUID}"}.items():
        await show(f"history?tenant=ids&{view}", key="admin")
        await expect(fact.locator(".elided span")).to_have_text([hidden])
        await expect(fact.locator(".elided span")).to_have_css("font-size", "0px")
        await expect(fact.get_by_title(f"doc:{UUID}")).to_be_visible()
        assert await fact.evaluate(copy) == f"doc:{UUID}#viewer@user:{address}"


async def test_empty_states(show, page):
    for view, title in {
        "schema?tenant=empty": "This tenant has no schema",
        "history?caller=nobody": "No changes",
        "access?entity=document:budget&type=folder&permission=view": "No access",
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
        ACCESS: "tbody tr",
        "schema": ".cm-content",
        "history": "q",
        "decisions": "time",
        "cluster": ".ring",
    }.items():
        await show(view)
        await expect(page.locator(part).first).to_be_visible()
        assert await page.evaluate("document.documentElement.scrollWidth") <= 360, view
    await expect(page.locator("body")).to_have_css("background-color", "rgb(15, 18, 24)")
