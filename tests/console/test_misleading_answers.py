"""Typos, attributes and context data in the views Access, Why? and History, in Chromium."""

from urllib.parse import quote

import pytest
import pytest_asyncio
from playwright.async_api import expect

from tests.console.data import delete_rows
from tests.console.pages import card, column, downloaded

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]

SCHEMA = """
entity user {}
entity team { relation member @user }
entity doc {
  relation viewer @user @team#member
  relation signer @user
  attribute public boolean
  attribute risk integer
  attribute countries string[]
  permission view = viewer or public
  permission sign = viewer and signer
  permission read = viewer and located_in(countries)
  permission print = viewer and is_safe(risk)
  permission enter = viewer and is_early(risk)
}
rule located_in(countries string[]) { has(context.data.country) && context.data.country in countries }
rule is_safe(risk integer) { risk < 3 }
rule is_early(risk integer) { context.data.hour < risk }
"""
ROWS = ["doc:plan#viewer@team:dev#member", "team:dev#member@user:ann", "doc:plan#signer@user:ann"]
VALUES = ["doc:plan$risk|integer:5", "doc:plan$countries|string[]:de", "doc:open$public|boolean:true"]
WHY = "why?subject=user:ann&entity=doc:plan&permission="
REMEDIES = "What would change the answer"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def tenant(served):
    await served[1].write_schema(SCHEMA, "docs")
    await served[1].write(*ROWS, attributes=VALUES, tenant="docs")
    await delete_rows(served[1], "docs", "doc:plan", attribute="countries")
    return "docs"


@pytest.fixture
def visit(show, tenant):
    return lambda view: show(f"{view}&tenant={tenant}", "admin")


@pytest.mark.parametrize(
    "query",
    ["entity=doc:plan&type=usr", "entity=doc:open&type=usr", "of=subject&subject=usr:ann&type=doc"],
)
async def test_a_mistyped_type_is_an_error_without_a_file(visit, page, query):
    await visit(f"access?permission=view&{query}")
    await expect(page.get_by_role("alert")).to_contain_text("no entity type 'usr'; did you mean 'user'?")
    await expect(page.get_by_role("button", name="Download CSV")).to_be_disabled()


@pytest.mark.parametrize(
    ("query", "meant"),
    [("entity=doc:plna&type=user", "doc:plan"), ("of=subject&subject=user:Ann&type=doc", "user:ann")],
)
async def test_an_unknown_id_leads_to_the_similar_one(visit, page, query, meant):
    await visit(f"access?permission=sign&{query}")
    await expect(page.get_by_role("heading", name="This id is not known")).to_be_visible()
    await expect(page.get_by_role("button", name="Download CSV")).to_be_disabled()
    await page.get_by_role("link", name=meant).click()
    await expect(column(page, "Path")).to_contain_text(["signer"])


async def test_groups_can_be_listed(visit, page):
    await visit("access?permission=view&entity=doc:plan&type=team%23member")
    await expect(column(page, "Subject")).to_have_text(["team:dev#member"])
    await expect(column(page, "Granted by")).to_have_text(["admin"])


async def test_the_file_keeps_the_conditions_of_an_intersection_apart(visit, page):
    await visit("access?permission=sign&entity=doc:plan&type=user")
    (row,) = await downloaded(page, "CSV with paths")
    assert row["through"].splitlines() == [ROWS[1], ROWS[0], "and", ROWS[2]]


async def test_a_deleted_attribute_is_the_cause_and_the_remedy(visit, page):
    await visit(f"{WHY}read&data={quote('{"country": "de"}')}")
    await expect(page.get_by_role("list", name="Causes")).to_contain_text('Removed countries = ["de"] on doc:plan')
    await expect(card(page, REMEDIES)).to_contain_text('Add countries = ["de"] on doc:plan')
    await expect(card(page, REMEDIES)).not_to_contain_text("Send")


async def test_a_stored_value_is_changed_and_not_added(visit, page):
    await visit(f"{WHY}print")
    await expect(card(page, REMEDIES)).to_contain_text("Change risk = 2 on doc:plan, in place of 5")


@pytest.mark.parametrize("permission", ["read", "enter"], ids=["denies", "fails"])
async def test_a_rule_without_its_context_data_points_to_the_field(visit, page, permission):
    await visit(WHY + permission)
    await expect(page.locator(".banner").filter(has_text="above in the field Context data")).to_be_visible()


async def test_the_history_of_an_unknown_tenant_says_so(show, page):
    await show("history?tenant=mistyped", "admin")
    await expect(page.get_by_role("alert")).to_contain_text("there is no tenant 'mistyped'")
