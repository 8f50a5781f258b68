"""The view Grants in Chromium, with a key that has only the role `read`."""

import re

import aiohttp
import pytest
import pytest_asyncio
from playwright.async_api import expect

from tests.console.data import ODD_ID, key_of
from tests.console.pages import column, press, rows

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]

TENANT = "odd-grants"
SCHEMA = """
entity user { attribute trained boolean }
entity team { relation member @user }
entity folder { relation viewer @user @team#member }
entity doc {
  relation parent @folder
  relation viewer @user @user:*
  relation owner @user
  relation blocked @user
  relation pardoned @user
  attribute public boolean
  attribute closes integer
  permission view = (viewer or public or parent.viewer) not (blocked not pardoned)
  permission edit = owner and @user.trained and is_open(closes)
}
rule is_open(closes integer) { context.data.hour < closes }
"""
ROWS = [
    "doc:plan#parent@folder:specs",
    "folder:specs#viewer@team:dev#member",
    *(f"team:dev#member@user:{name}" for name in ("ann", "bob", "eve")),
    "doc:plan#viewer@user:ann",
    "doc:plan#blocked@user:eve",
    "doc:plan#pardoned@user:bob",
    "doc:open#viewer@user:*",
    "doc:open#owner@user:*",
    f"doc:odd#parent@folder:{ODD_ID}",
    f"folder:{ODD_ID}#viewer@user:ann",
    *(f"doc:big#viewer@user:u{number:03}" for number in range(70)),
]
GUEST = {"entity": {"type": "doc", "id": "plan"}, "relation": "viewer", "subject": {"type": "user", "id": "gus"}}
PLAN = "entity=doc:plan&permission=view"
WHAT = "Relationship or condition"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def tenant(served):
    node, client = served
    await client.write_schema(SCHEMA, TENANT)
    await client.write(*ROWS, attributes=["doc:open$public|boolean:true"], tenant=TENANT)
    guest = {"tuple": GUEST, "starts_at": "2090-01-01T12:00:00Z", "ends_at": "2091-01-01T12:00:00Z"}
    url = f"{node.rest_url}/v1/tenants/{TENANT}/changes/apply"
    headers = {"Authorization": f"Bearer {key_of('admin')}"}
    async with aiohttp.request("POST", url, json={"relationships": [guest]}, headers=headers) as response:
        assert response.status == 200, await response.text()
    return TENANT


@pytest.fixture
def visit(show, tenant):
    return lambda query: show(f"grants?{query}&tenant={tenant}", "regional-reader")


def cells(page, text):
    return rows(page).filter(has=column(page, WHAT).filter(has_text=text)).locator("td")


async def test_each_row_has_its_effect_chain_period_and_limits(visit, page):
    await visit(PLAN)
    await expect(rows(page)).to_have_count(5)
    await expect(page.get_by_text("not who has access")).to_be_visible()
    await expect(cells(page, "team:dev")).to_have_text(
        [
            "Grant",
            "team:dev#member as viewer of folder:specs",
            "folder:specs is parent of doc:plan",
            "no end",
            "A ban can overrule it.",
        ]
    )
    await expect(cells(page, "user:eve")).to_have_text(
        ["Ban", "user:eve as blocked on doc:plan", "directly", "no end", "An exception can lift it."]
    )
    await expect(cells(page, "user:bob").first).to_have_text("Exception")
    await expect(cells(page, "user:gus").nth(3)).to_have_text(re.compile("Not yet from 2090-01-0.*until 2091-01-0"))


async def test_a_subject_sees_whether_removing_a_grant_would_end_its_access(visit, page):
    await visit(f"{PLAN}&subject=user:ann")
    await expect(column(page, "If it is removed")).to_have_text(["Access remains"] * 2)
    await expect(page.get_by_role("status")).to_contain_text("user:ann has view on doc:plan")
    await page.get_by_label("Subject").fill("user:bob")
    await press(page, "List")
    await expect(cells(page, "team:dev").last).to_have_text("Access ends")


@pytest.mark.parametrize(("name", "effects"), [("eve", ["Ban"]), ("gus", []), ("stranger", [])])
async def test_a_denied_subject_has_its_bans_and_no_grants(visit, page, name, effects):
    await visit(f"{PLAN}&subject=user:{name}")
    await expect(page.get_by_role("status")).to_contain_text(f"user:{name} does not have view on doc:plan")
    await expect(column(page, "Effect")).to_have_text(effects)


async def test_wildcards_and_conditions_are_in_words(visit, page):
    await visit("entity=doc:open&permission=view")
    await expect(cells(page, "every user as viewer of doc:open")).to_have_count(5)
    await expect(cells(page, "the attribute public is true for doc:open")).to_have_count(5)
    await visit("entity=doc:open&permission=edit")
    await expect(column(page, "Limits")).to_have_text(["It counts only together with something else."] * 2)
    # The relation declares no wildcard, so its row for `user:*` is left out.
    await expect(rows(page).filter(has_text="as owner of doc:open")).to_have_count(0)
    await expect(cells(page, "any user for whom trained holds")).to_have_count(5)
    await expect(cells(page, "whenever the rule is_open(closes) holds for doc:open")).to_have_count(5)


async def test_an_odd_id_in_a_chain_stays_text(visit, page):
    await visit("entity=doc:odd&permission=view")
    await expect(column(page, "Reaches it")).to_have_text([f"folder:{ODD_ID} is parent of doc:odd"])


async def test_a_long_list_has_pages(visit, page):
    await visit("entity=doc:big&permission=view")
    await expect(rows(page)).to_have_count(50)
    first = await column(page, WHAT).all_inner_texts()
    await press(page, "Next")
    await expect(rows(page)).to_have_count(20)
    assert len({*first, *await column(page, WHAT).all_inner_texts()}) == 70


async def test_a_mistyped_type_is_an_error(visit, page):
    await visit(f"{PLAN}&subject=usr:ann")
    await expect(page.get_by_role("alert")).to_contain_text("'usr'")
