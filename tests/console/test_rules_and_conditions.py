"""Denials by a rule, and paths with several conditions, in Chromium."""

import json
import re
from urllib.parse import quote

import pytest
import pytest_asyncio
from playwright.async_api import expect

from tests.console.data import MARKUP
from tests.console.pages import card, rows

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module"), pytest.mark.usefixtures("offices")]

SCHEMA = """
entity user {}
entity team { relation member @user }
entity organization {
  relation admin @user
  relation member @user
  attribute restricted boolean
  attribute networks string[]
  permission outside = restricted not inside(networks)
  permission closed = restricted
  permission staff = admin and member
}
entity document {
  relation organization @organization
  relation viewer @user
  relation author @team#member
  relation reviewer @team#member
  permission download = (viewer or organization.admin) not organization.outside
  permission export = (viewer or organization.admin) not organization.closed
  permission print = viewer and on_site()
  permission sign = viewer and organization.member
  permission approve = organization.staff
  permission publish = author and reviewer
}
rule inside(networks string[]) { networks.exists(n, context.data.ip.in_cidr(n)) }
rule on_site() { has(context.data.site) && context.data.site == 'office' }
"""
ROWS = """
document:plan#organization@organization:acme
document:memo#organization@organization:acme
document:report#organization@organization:acme
document:slides#organization@organization:acme
organization:acme#admin@user:ann
organization:acme#member@user:ann
organization:acme#member@user:ben
document:plan#viewer@user:ben
document:plan#author@team:web#member
document:plan#reviewer@team:web#member
team:web#member@user:eva
"""
ATTRIBUTES = ["organization:acme$restricted|boolean:true", "organization:acme$networks|string[]:10.0.0.0/8"]
NOT_INSIDE = "inside(networks) does not hold for organization:acme with context.data.ip = '203.0.113.7'"
COME_INSIDE = "a request whose context.data.ip makes inside(networks) true for organization:acme"
LIFTS = "lifts the restrictions organization.closed, organization.outside for others too"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def offices(served):
    await served[1].write_schema(SCHEMA, "offices")
    await served[1].write(*ROWS.split(), attributes=ATTRIBUTES, tenant="offices")


def why(user, permission, **data):
    question = f"subject=user:{user}&permission={permission}&entity=document:plan"
    return f"why?tenant=offices&{question}&data={quote(json.dumps(data))}"


def remedies(page):
    return card(page, "What would change").get_by_role("listitem")


async def test_a_rule_heads_its_denial_and_the_request_is_the_first_remedy(show, page):
    await show(why("ann", "download", ip="203.0.113.7"), "admin")
    await expect(page.get_by_label("Causes").get_by_role("listitem").first).to_contain_text(f"Blocked: {NOT_INSIDE}")
    await expect(remedies(page).first).to_contain_text(COME_INSIDE)
    await expect(remedies(page).filter(has_text="as organization of").locator(".banner.warn")).to_contain_text(LIFTS)
    await expect(page.locator(".node").filter(has_text="inside(networks)")).to_contain_text("203.0.113.7")


async def test_the_playground_names_the_rule_too(show, page):
    check = {"entity": "document:plan", "subject": "user:ann", "assertions": {"download": True}}
    scenarios = [{"checks": [{**check, "context": {"data": {"ip": "203.0.113.7"}}}]}]
    await show("playground")
    await page.get_by_label("Example").select_option(label="Start empty")
    for pane, text in {
        "Schema": SCHEMA,
        "Relationships": ROWS + "\n".join(ATTRIBUTES),
        "Assertions": json.dumps(scenarios),
    }.items():
        await page.get_by_role("textbox", name=pane).click()
        await page.keyboard.press("Control+A")
        await page.keyboard.insert_text(text)
    await expect(card(page, "Why?")).to_contain_text(re.compile(".*".join(map(re.escape, (NOT_INSIDE, COME_INSIDE)))))


async def test_only_a_branch_that_fails_has_a_missing_relationship(show, page):
    for permission in ("download", "export"):
        for user, missing in (("ann", []), ("zoe", ["viewer (missing)"])):
            await show(why(user, permission, ip="203.0.113.7"), "admin")
            await expect(card(page, "Evaluation")).to_contain_text(permission)
            await expect(page.locator(".node.marked .title").first).to_have_text(user)
            await expect(page.locator(".edge.missing text")).to_have_text(missing)


async def test_ending_an_access_by_a_link_warns_of_the_restriction_that_it_carries(show, page):
    await show(why("ann", "download", ip="10.0.0.1"), "admin")
    warning = remedies(page).filter(has_text="as organization of").locator(".banner.warn")
    await expect(warning).to_contain_text("organization.outside")
    await expect(remedies(page).locator(".banner.warn")).to_have_count(1)


async def test_a_value_of_the_request_may_be_missing_and_stays_text(show, page):
    await show(why("ben", "print"), "admin")
    await expect(page.get_by_label("Causes")).to_contain_text(
        "does not hold for document:plan without context.data.site"
    )
    await show(why("ben", "print", site=MARKUP), "admin")
    await expect(page.get_by_label("Causes")).to_contain_text(f"context.data.site = '{MARKUP}'")
    await expect(page.locator("main img")).to_have_count(0)


@pytest.mark.parametrize(
    ("permission", "conditions"),
    [
        ("sign", ["viewer", "member of organization:acme > organization"]),
        ("approve", ["admin of organization:acme > organization", "member of organization:acme > organization"]),
        ("publish", ["member of team:web > author", "member of team:web > reviewer"]),
        ("download", ["admin of organization:acme > organization"]),
    ],
)
async def test_access_shows_each_condition_as_a_path_of_its_own(show, page, permission, conditions):
    data = quote('{"ip": "10.0.0.1"}')
    await show(f"access?tenant=offices&entity=document:plan&type=user&permission={permission}&data={data}", "admin")
    line = " and ".join(conditions).replace(">", "\N{SINGLE RIGHT-POINTING ANGLE QUOTATION MARK}")
    await expect(rows(page).first.locator("summary")).to_have_text(re.compile(f"^{re.escape(line)}$"))
