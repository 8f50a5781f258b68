"""The field "As of" of the views Why? and Access in Chromium."""

import asyncio
import re
from datetime import UTC, datetime
from typing import NamedTuple
from urllib.parse import quote

import pytest
import pytest_asyncio
from playwright.async_api import expect

from ringward.proto.ringward.v1 import erasure_pb2
from ringward_client import AsyncClient
from tests.console.data import MARKUP, key_of
from tests.console.pages import card, press, rows, saved_file

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]

EARLIER = """entity user {} entity team {}
entity doc { relation viewer @user permission view = viewer permission print = view }"""
LATER = """entity user {} entity tribe {}
entity doc { relation viewer @user relation owner @user permission view = owner or viewer }"""
VIEWERS = [f"user:u{number:02}" for number in range(25)]
WHY = "why?entity=doc:a&permission=view&subject=user:u00"
ACCESS = "access?entity=doc:a&permission=view&type=user"


class Earlier(NamedTuple):
    tenant: str
    time: str
    token: str
    version: str

    def at(self, view, as_of=None):
        return f"{view}&tenant={self.tenant}&as_of={quote(as_of or self.time)}"


async def write_past(served, tenant):
    """Fills a tenant, logs a check, and then changes its schema and replaces its viewers."""
    node, client = served
    version = await client.write_schema(EARLIER, tenant)
    token = await client.write(*(f"doc:a#viewer@{user}" for user in VIEWERS), tenant=tenant)
    assert await client.can("doc:a#view@user:u00", tenant=tenant)
    # The moment must differ from both writes, also on a clock that counts milliseconds.
    await asyncio.sleep(0.01)
    time = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%f")[:-3] + "Z"
    await asyncio.sleep(0.01)
    await client.write_schema(LATER, tenant)
    async with AsyncClient(node.grpc_address, tenant=tenant, token=key_of("admin")) as writer:
        await writer.delete(*(f"doc:a#viewer@{user}" for user in VIEWERS))
    await client.write("doc:a#owner@user:today", tenant=tenant)
    return Earlier(tenant, time, token, version)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def earlier(served):
    return await write_past(served, "audited")


async def erase(served, tenant, entity_type="doc", entity_id="other"):
    """Erases another document, unless told otherwise, and with it the past of the permissions of all documents."""
    await served[1].write("doc:other#viewer@user:u01", tenant=tenant)
    request = erasure_pb2.EraseSubjectRequest(tenant_id=tenant, subject={"type": entity_type, "id": entity_id})
    await served[1].call("Erasure.Erase", request)


def banner(page):
    return card(page, "Past moment")


def recorded_requests(page):
    """The list to which each later request about a tenant is added, as its route and its body."""
    sent = []

    def record(request):
        found = re.search(r"/v1/tenants/[^/]+/(.*)", request.url)
        if found and found[1] != "backup/read-tenant":  # that only chooses the default tenant
            sent.append((found[1], request.post_data_json))

    page.on("request", record)
    return sent


async def test_why_answers_for_a_moment_and_leads_back_to_the_present(show, page, earlier):
    await show(f"{WHY}&tenant=audited", "admin")
    await expect(card(page, "Verdict")).to_contain_text("Denied")
    for as_of in (earlier.time, earlier.token):
        await page.get_by_label("As of").fill(as_of)
        await press(page, "Explain")
        await expect(card(page, "Verdict")).to_contain_text(re.compile("Allowed.*No end was scheduled then"))
        await expect(banner(page)).to_contain_text(f"schema version {earlier.version}")
        await expect(card(page, "Schema lines")).to_contain_text("permission view = viewer")
        await expect(page.get_by_role("link", name="Open the schema")).to_have_attribute(
            "href", re.compile(earlier.version)
        )
        await expect(card(page, "What would have changed")).to_contain_text("Remove user:u00")
        await expect(card(page, "What would have changed").get_by_role("button")).to_have_count(0)
        await page.reload()
        await expect(page.get_by_label("As of")).to_have_value(as_of)
        await page.get_by_role("link", name="Back to the present").click()
        await expect(card(page, "Verdict")).to_contain_text("Denied")
        await expect(banner(page)).to_have_count(0)


async def test_pages_paths_files_and_links_of_access_are_all_of_one_moment(show, page, earlier):
    sent = recorded_requests(page)
    await show(earlier.at(ACCESS), "admin")
    await expect(card(page, "Who had view on doc:a").locator("summary")).to_have_count(20)
    await expect(banner(page).locator("time")).to_have_attribute("datetime", re.compile(earlier.time[:19]))
    await press(page, "Next")
    await expect(rows(page).get_by_role("link")).to_have_text(VIEWERS[20:])
    name, saved = await saved_file(page, "CSV with paths")
    assert name.startswith(f"access-as-of-{re.sub('[-:]', '', earlier.time[:19])}")
    assert [row["through"] for row in saved] == [f"doc:a#viewer@{user}" for user in VIEWERS]
    assert {(datetime.fromisoformat(row["as_of"]), row["schema_version"]) for row in saved} == {
        (datetime.fromisoformat(earlier.time), earlier.version)
    }
    await rows(page).get_by_role("link").first.click()
    await expect(card(page, "Verdict")).to_contain_text("Allowed")
    await page.get_by_role("link", name="Access", exact=True).click()
    await page.get_by_role("link", name="What a subject can reach").click()
    await expect(page.get_by_label("Type of entities")).to_be_visible()
    for label, value in {"Subject": "user:u03", "Type of entities": "doc", "Permission": "print"}.items():
        await page.get_by_label(label, exact=True).fill(value)
    await press(page, "List")
    await expect(rows(page).get_by_role("link")).to_have_text(["doc:a"])
    moments = {"past": "time", "backup/list-schemas": "version"}
    asked = {body[moments[route]] if route in moments else body["metadata"]["schema_version"] for route, body in sent}
    assert asked == {earlier.time, earlier.version}
    await page.get_by_role("link", name="History").click()
    assert "as_of" not in page.url


async def test_suggestions_are_the_names_of_the_moment_and_no_ids(show, page, earlier):
    options = page.get_by_role("listbox").get_by_role("option")
    await show("why?tenant=audited", "admin")
    await page.get_by_label("Subject").fill("t")
    await expect(options).to_have_text(["tribe:"])
    await page.get_by_label("As of").fill(earlier.time)
    sent = recorded_requests(page)
    await page.get_by_label("Subject").focus()
    await expect(options).to_have_text(["team:"])
    await page.get_by_label("Subject").fill("user:")
    # Ids would be asked for after a pause. Timers fire in order, so that pause is over when this longer one is.
    await page.evaluate("new Promise(resolve => setTimeout(resolve, 500))")
    await page.get_by_label("Permission").focus()
    await expect(options).to_have_text(["print", "view", "viewer"])
    assert "ids/list" not in dict(sent)


async def test_a_time_may_have_any_zone_and_keeps_its_microseconds(show, page, earlier):
    for typed, time in {
        "2020-05-31 19:00+02:00": "2020-05-31T19:00:00+02:00",
        "2020-05-31t17:00:01.000002 utc": "2020-05-31T17:00:01.000002Z",
        "2020-05-31 17:00:01 +0000 UTC": "2020-05-31T17:00:01.999999Z",
        "3 May 2020 17:00 UTC": "2020-05-03T17:00:59.999999Z",
    }.items():
        async with page.expect_request(lambda request: '"explain"' in (request.post_data or "")) as sent:
            await show(earlier.at(WHY, typed), "admin")
        assert (await sent.value).post_data_json["time"] == time


async def test_a_time_that_the_node_replaces_by_its_present_is_refused(show, page, earlier):
    async def answer_for_earlier(route):
        await route.continue_(post_data=route.request.post_data_json | {"time": earlier.time})

    await page.route("**/past", answer_for_earlier)
    await show(earlier.at(ACCESS, "2999-01-01T00:00Z"), "admin")
    await expect(page.get_by_role("alert")).to_contain_text("2999-01-01T00:00Z lies in the future. The node's time")


async def test_a_malformed_moment_is_named(show, page, earlier):
    for view in (WHY, ACCESS, "why?", "access?"):
        for value in ("yesterday", "2026-05-31", "2026-05-31T17:00", "2026-02-30T17:00Z", MARKUP):
            await show(earlier.at(view, value), "admin")
            await expect(page.get_by_role("alert")).to_contain_text(f'not as "{value}"')
    await show(earlier.at(WHY, "tomorrow"), "admin")  # valid base64, so the node has to refuse it
    await expect(page.get_by_role("alert")).to_contain_text("tomorrow")


@pytest.mark.parametrize(
    ("tenant", "view", "button"),
    [("gone-why", WHY, "Explain"), ("gone-list", ACCESS, "List"), ("gone-file", ACCESS, "Download CSV")],
)
async def test_a_moment_that_has_gone_leaves_no_answer(served, show, page, tenant, view, button):
    await show((await write_past(served, tenant)).at(view), "admin")
    await expect(rows(page).last).to_contain_text("no end")
    await erase(served, tenant)
    await press(page, button)
    await expect(page.get_by_role("alert")).to_contain_text(re.compile(r"eras.*\d{4}-\d\d-\d\dT"))
    await expect(rows(page).or_(card(page, "Verdict"))).to_have_count(0)
    await page.get_by_role("link", name="Back to the present").click()
    await expect(page.get_by_role("link", name="user:today").or_(card(page, "Verdict"))).to_be_visible()


async def test_an_answer_across_an_erasure_says_that_subjects_are_missing(served, show, page):
    then = await write_past(served, "across")
    await erase(served, "across", "user", "u01")
    for view in (WHY, ACCESS):
        await show(then.at(view), "admin")
        await expect(banner(page)).to_contain_text("Subjects that were erased since are missing.")
    await expect(rows(page).nth(1)).to_contain_text("user:u02")


async def test_a_list_is_removed_if_its_moment_goes_before_its_paths_are_read(served, show, page):
    async def erase_after_the_list(route):
        response = await route.fetch()
        if route.request.post_data_json.get("subjects", {}).get("page_size") == 20:
            await erase(served, "gone-paths")
        await route.fulfill(response=response)

    await page.route("**/past", erase_after_the_list)
    await show((await write_past(served, "gone-paths")).at(ACCESS), "admin")
    await expect(page.get_by_role("alert")).to_contain_text("eras")
    await expect(rows(page)).to_have_count(0)
    await page.unroute_all(behavior="ignoreErrors")


async def test_a_refused_question_about_the_past_is_not_asked_about_today(show, page, earlier):
    sent = recorded_requests(page)
    await page.route("**/past", lambda route: route.fulfill(status=503, json={"code": 14, "message": "no upstream"}))
    for view in (WHY, ACCESS):
        await show(earlier.at(view), "admin")
        await expect(page).to_have_title(re.compile(view.partition("?")[0], re.IGNORECASE))
        await expect(page.get_by_role("alert")).to_contain_text("no upstream")
    assert set(dict(sent)) == {"past"}
    await page.unroute("**/past")
    await press(page, "Try again")
    await expect(rows(page)).to_have_count(20)


async def test_a_key_without_insight_gets_no_list_of_the_past(show, page, earlier):
    await show(earlier._replace(tenant="t1").at("access?entity=document:budget&type=user&permission=view"), "reader")
    await expect(page.get_by_role("alert")).to_contain_text("role 'insight'")
    await expect(rows(page)).to_have_count(0)


async def test_a_decision_fills_the_field_also_from_a_link_without_a_time(served, show, page):
    then = await write_past(served, "decided")
    await show("decisions?tenant=decided", "admin")
    time = await rows(page).locator("time").get_attribute("datetime")
    link = await rows(page).get_by_role("link").get_attribute("href")
    of_0_5_0 = re.sub("&as_of=[^&]+", "", link.removeprefix("#/"))
    of_0_9_0 = link.replace("#/", "past/")
    for view in (link.removeprefix("#/"), of_0_9_0, of_0_5_0):
        await show(view, "admin")
        await expect(card(page, "Verdict")).to_contain_text("Allowed")
        await expect(page.get_by_label("As of")).to_have_value(time)
        await expect(banner(page)).to_contain_text(f"({time}), with schema version {then.version}")
        await page.go_back()
        await expect(card(page, "Decisions")).to_be_visible()
    await erase(served, "decided")
    await show(of_0_5_0, "admin")
    await expect(page.get_by_role("alert")).to_contain_text("eras")
    await expect(card(page, "Verdict")).to_have_count(0)
