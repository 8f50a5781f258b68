"""The views Why? and Access in Chromium."""

import re
from urllib.parse import quote

import pytest
import pytest_asyncio
from playwright.async_api import expect

from ringward.convert import period_to_proto
from ringward.model.periods import parse_relationship
from ringward.proto.ringward.v1 import changes_pb2
from ringward_client import AsyncClient, Attribute, Relationship, SubjectSet
from tests.console.data import FORMULA, MARKUP, MEMBERS, ODD_ID, key_of
from tests.console.pages import ACCESS, WHY, card, downloaded, press, rows
from tests.support.client import tuple_message

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]

DOC = "doc:f47ac10b-58cc-4372-a567-0e02b2c3d479"
MARIA, NINA = "user:maria.lopez@example.com", "user:nina.novak@example.com"
COMPANY_SCHEMA = """
entity user {}
entity group { relation member @user }
entity doc {
  relation viewer @user @group#member
  relation owner @user
  attribute closes integer

  // Owners always may.
  permission view = owner or
    viewer
  permission print = view and is_open(closes)
}
rule is_open(closes integer) {
  context.data.hour < closes
}
"""
COMPANY = [
    f"{DOC}#viewer@group:finance#member",
    f"group:finance#member@{MARIA}",
    f"{DOC}#viewer@{MARIA} until 2099-01-01T00:00Z",
    f"{DOC}#viewer@{NINA} from 2098-06-01T12:00Z until 2099-06-01T12:00Z",
    *(f"group:finance#member@user:person{number:02}@example.com until 2099-06-01T12:00Z" for number in range(19)),
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def company(served):
    """Fills the tenant "company", which only the admin may read."""
    client = served[1]
    await client.write_schema(COMPANY_SCHEMA, "company")
    await client.write(attributes=[f"{DOC}$closes|integer:18"], tenant="company")
    writes = []
    for row, period in map(parse_relationship, COMPANY):
        start, end = period_to_proto(period)
        writes.append(changes_pb2.RelationshipWrite(tuple=tuple_message(str(row)), starts_at=start, ends_at=end))
    await client.call("Changes.Apply", changes_pb2.ApplyRequest(tenant_id="company", relationships=writes))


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
    await expect(card(page, "Schema lines")).to_contain_text("28documentrelation blocked @user @group#member")
    await expect(card(page, "What would change")).to_contain_text("Remove user:ana as blocked on document:budget")
    await expect(page.get_by_label("Causes")).to_contain_text("Blocked: user:ana is blocked on document:budget")
    await show(f"{WHY}intern")
    await expect(page.locator(".edge.missing text")).to_have_text(["member (removed)"])
    await expect(page.get_by_label("Causes")).to_contain_text(re.compile("^Removed from .*The internship has ended"))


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
    await expect(rows(page).first).to_contain_text(re.compile("viewer of folder:plans.*adminAnnual audit"))
    await expect(rows(page).first.locator("time").last).to_be_visible()
    await show("access?of=subject&subject=user:ben&type=folder&permission=edit")
    await expect(rows(page).get_by_role("link")).to_have_text(["folder:plans", "folder:year_2027"])
    await rows(page).get_by_role("link").first.click()
    await expect(card(page, "Verdict")).to_contain_text("Allowed")


async def test_access_is_paged_and_its_csv_is_whole(show, page):
    await show("access?tenant=odd&entity=doc:big&type=user&permission=view")
    await expect(rows(page)).to_have_count(20)
    await press(page, "Next")
    await expect(rows(page).first).to_contain_text("user:u020 is viewer of doc:big")
    saved = await downloaded(page, "CSV with paths")
    assert [row["through"] for row in saved] == [f"doc:big#viewer@user:u{number:03}" for number in range(MEMBERS)]


async def test_the_csv_of_access_shows_one_snapshot(served, show, page):
    _, client = served
    viewers = [f"doc:changing#viewer@user:u{number:03}" for number in range(101)]
    await client.write(*viewers, tenant="odd")
    await show("access?tenant=odd&entity=doc:changing&type=user&permission=view")

    async def ban_before_a_later_page(route):
        if route.request.post_data_json["continuous_token"]:
            await client.write("doc:changing#blocked@user:u100", tenant="odd")
        await route.continue_()

    await page.route("**/permissions/subjects", ban_before_a_later_page)
    *_, last = await downloaded(page, "CSV with paths")
    assert (last["subject"], last["problem"]) == ("user:u100", "The answer has changed since the list was read.")


async def test_access_of_everyone_lists_the_exceptions(show, page):
    await show("access?tenant=odd&entity=doc:open&type=user&permission=view")
    await expect(page.get_by_text("Every user has this permission, except")).to_be_visible()
    saved = await downloaded(page, "Download CSV")
    assert [(row["subject"], row["access"]) for row in saved] == [("user:*", "allowed"), ("user:troll", "denied")]
    await expect(rows(page).first).to_contain_text(re.compile("^every userviewer.*admin"))
    everyone, _ = await downloaded(page, "CSV with paths")
    assert (everyone["through"], everyone["granted_by"]) == ("doc:open#viewer@user:*", "admin")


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


@pytest.mark.usefixtures("company")
async def test_access_shows_when_the_access_ends_in_compact_rows(show, page):
    await show(f"access?tenant=company&entity={DOC}&type=user&permission=view", "admin")
    await expect(rows(page).locator("summary")).to_have_count(20)
    await expect(rows(page).first).to_contain_text(re.compile("other paths.*no end$"))
    assert (await page.locator("tbody").bounding_box())["height"] < 1000
    await rows(page).first.locator("summary").click()
    await expect(rows(page).first.get_by_role("link", name="Show all paths")).to_be_visible()
    maria, other, *_ = await downloaded(page, "CSV with paths")
    assert (maria["until"], maria["other_paths"]) == ("", "yes")
    assert (other["until"], other["other_paths"]) == ("2099-06-01T12:00:00Z", "no")
    async with page.expect_download() as download:
        await press(page, "Download CSV")
    assert (await download.value).suggested_filename.startswith(f"access-company-{DOC.replace(':', '-')}-view-2")


@pytest.mark.usefixtures("company")
async def test_access_sends_context_data(show, page):
    await show(f"access?tenant=company&entity={DOC}&type=user&permission=print&data=%7B%22hour%22:20%7D", "admin")
    await expect(page.get_by_text("No access")).to_be_visible()
    await page.get_by_label("Context data").fill('{"hour": 9}')
    await press(page, "List")
    await expect(rows(page).first).to_contain_text("closes = 18")
    saved = await downloaded(page, "CSV with paths")
    assert {(row["problem"], row["context_data"]) for row in saved} == {("", '{"hour": 9}')}
    await rows(page).first.get_by_role("link").click()
    await expect(card(page, "Verdict")).to_contain_text("Allowed")
    await expect(card(page, "Schema lines")).to_contain_text("{ context.data.hour < closes }")


@pytest.mark.usefixtures("company")
async def test_why_announces_a_pending_grant_and_keeps_its_end(show, page):
    await show(f"why?tenant=company&entity={DOC}&subject={NINA}&permission=view", "admin")
    await expect(page.get_by_label("Causes")).to_contain_text(re.compile("^Will be allowed from 2098-06-0[12] "))
    await expect(page.locator(".edge.missing text")).to_have_text(["viewer (starts later)"])
    proposal = card(page, "What would change").get_by_role("listitem").filter(has_text="Start now")
    await expect(proposal.get_by_role("button")).to_have_attribute(
        "title", f"{DOC}#viewer@{NINA} until 2099-06-01T12:00:00Z"
    )
    await expect(card(page, "Verdict").locator("p").get_by_title(DOC)).to_have_attribute("data-mark", "this doc")
    await expect(card(page, "Schema lines")).to_contain_text("Owners always")
    lines = await card(page, "Schema lines").locator("code").all_text_contents()
    assert lines[-1] == "// Owners always may.\npermission view = owner or\n  viewer"


@pytest.mark.usefixtures("company")
async def test_why_offers_near_matches(show, page):
    await show(f"why?tenant=company&entity={DOC[:17]}&subject={MARIA.replace('pe', 'ep')}&permission=view", "admin")
    await page.get_by_role("link", name=MARIA).click()
    await expect(page.get_by_label("Causes")).to_contain_text(re.compile("^Unknown entity"))
    await page.get_by_role("link", name=DOC).click()
    await expect(card(page, "Verdict")).to_contain_text("Access has no end. There are other paths.")


async def test_partial_link_focuses_the_empty_field(show, page):
    for view, field in (("entity=document:budget", "Subject"), ("subject=user:ana&permission=view", "Entity")):
        await show(f"why?{view}")
        await expect(page.get_by_label(field, exact=True)).to_be_focused()
        await expect(page.get_by_text("Complete the question")).to_be_visible()
        await expect(page.get_by_role("alert")).to_have_count(0)


CREDIT_SCHEMA = """
entity user {}
entity site { attribute open boolean  permission enter = open }
entity group { relation member @user }
entity doc {
  relation site @site
  relation viewer @group#member
  attribute level integer
  permission by_rule = viewer and cleared(level)
  permission by_site = viewer and site.enter
}
rule cleared(level integer) { level > 1 }
"""


async def test_access_credits_the_relationships_that_grant(served, show, page):
    async with AsyncClient(served[0].grpc_address, tenant="credit", token=key_of("admin")) as client:
        await client.write_schema(CREDIT_SCHEMA)
        await client.write("group:g#member@user:ann", reason="hired")
        await client.write(Relationship("doc:1", "viewer", SubjectSet("group:g", "member")), reason="shared")
        await client.write(
            "doc:1#site@site:s",
            *(Attribute("doc:1", "level", 2), Attribute("site:s", "open", value=True)),
            reason="incidental",
        )
    for permission in ("by_rule", "by_site"):
        await show(f"access?tenant=credit&entity=doc:1&type=user&permission={permission}", "admin")
        await expect(page.locator(".grantor")).to_contain_text("admin")
        assert "hired" in await page.locator(".grantor").text_content()
        [saved] = await downloaded(page, "CSV with paths")
        assert (saved["permission"], saved["reason"]) == (permission, "hired\nshared")
