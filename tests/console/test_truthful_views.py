"""No view says "live", "latest" or "no end" when that is untrue, or suggests the opposite of a check; in Chromium."""

import re
from urllib.parse import quote

import aiohttp
import pytest
import pytest_asyncio
from playwright.async_api import expect

from tests.console.data import key_of
from tests.console.pages import card, column, press, rows

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]

TENANT = "truth"
SCHEMA = """
entity user {}
entity team { relation member @user @team#member }
entity doc {
  relation parent @doc
  relation viewer @user @team#member
  relation banned @user
  attribute quota integer
  permission view = (viewer or parent.view) not banned
  permission upload = viewer and fits(quota)
}
rule fits(quota integer) { context.data.used < quota }
"""
ROWS = [
    "doc:plan#viewer@team:all#member",
    "team:all#member@team:dev#member",
    "team:all#member@user:lee",
    *(f"doc:{below}#parent@doc:{above}" for below, above in ("xa", "xb", "at", "bt")),
    "doc:t#viewer@user:ann",
    "doc:a#banned@user:ann",
    *(f"doc:big#viewer@user:u{number:03}" for number in range(121)),
    "doc:big#banned@user:u007",
]
ENDING = [("team", "dev", "member", "kim"), ("doc", "plan", "viewer", "lee")]
END = re.compile("until 2090-06-1")


async def post(served, path, body, tenant=TENANT):
    url = f"{served[0].rest_url}/v1/tenants/{tenant}/{path}"
    headers = {"Authorization": f"Bearer {key_of('admin')}"}
    async with aiohttp.request("POST", url, json=body, headers=headers) as response:
        assert response.status == 200, await response.text()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def tenant(served):
    await served[1].write_schema(SCHEMA, TENANT)
    await served[1].write(*ROWS, tenant=TENANT)
    tuples = [
        {"entity": {"type": kind, "id": one}, "relation": relation, "subject": {"type": "user", "id": user}}
        for kind, one, relation, user in ENDING
    ]
    ending = [{"tuple": each, "ends_at": "2090-06-15T12:00:00Z"} for each in tuples]
    await post(served, "changes/apply", {"relationships": ending})
    return TENANT


@pytest.fixture
def visit(show, tenant):
    return lambda view: show(f"{view}&tenant={tenant}", "admin")


async def test_a_grant_to_a_group_ends_with_the_subjects_membership(visit, page):
    await visit("grants?entity=doc:plan&permission=view&subject=user:kim")
    await expect(column(page, "Period")).to_have_text([END])
    await expect(page.get_by_role("status")).to_contain_text(END)


async def test_access_that_would_remain_has_its_end(visit, page):
    await visit("grants?entity=doc:plan&permission=view&subject=user:lee")
    await expect(column(page, "If it is removed")).to_have_text(["Access remains", END])


async def test_a_grant_is_shown_with_the_chain_that_passes_no_ban(visit, page):
    await visit("grants?entity=doc:x&permission=view")
    await expect(rows(page).filter(has_text="as viewer")).to_contain_text("doc:b is parent of doc:x")


async def test_a_ban_is_on_the_first_page_and_beside_the_denial(visit, page):
    await visit("grants?entity=doc:big&permission=view")
    await expect(rows(page).first).to_contain_text("user:u007 as banned on doc:big")
    await expect(page.get_by_text("1 ban and 121 grants")).to_be_visible()
    await page.get_by_label("Subject").fill("user:u007")
    await press(page, "List")
    await expect(page.get_by_role("status")).to_contain_text("does not have view")
    await expect(column(page, "Effect")).to_have_text(["Ban"])


async def test_live_decisions_lose_the_rows_of_an_erased_subject(served, visit, page):
    for user in ("zoe", "ann"):
        question = {"entity": {"type": "doc", "id": "t"}, "permission": "view", "subject": {"type": "user", "id": user}}
        await post(served, "permissions/check", {"metadata": {"depth": 20}, **question})
    await visit("decisions?entity=doc:t")
    await expect(column(page, "Subject")).to_have_text(["user:ann", "user:zoe"])
    await post(served, "erasures", {"subject": {"type": "user", "id": "zoe"}})
    await expect(column(page, "Subject")).to_have_text(["user:ann"])


async def test_an_open_schema_follows_the_latest_version_or_claims_none(served, show, page):
    await served[1].write_schema("entity first {}", "moving")
    await show("schema?tenant=moving", "admin")
    await expect(page.get_by_label("Schema", exact=True)).to_contain_text("entity first")
    await served[1].write_schema("entity first {}\nentity second {}", "moving")
    await expect(page.get_by_label("Schema", exact=True)).to_contain_text("entity second")
    latest = page.get_by_role("option").filter(has_text="latest")
    await expect(latest).to_have_count(1)

    await page.get_by_role("link", name="Draft").click()
    await served[1].write_schema("entity first {}\nentity second {}\nentity third {}", "moving")
    draft = page.get_by_role("textbox", name="Draft")
    await expect(draft).to_contain_text("entity third")
    await draft.press_sequentially("entity mine {} ")
    await served[1].write_schema("entity first {}\nentity second {}\nentity third {}\nentity fourth {}", "moving")
    await expect(page.get_by_text("was written after you began this draft")).to_be_visible()
    await expect(draft).to_contain_text("entity mine")

    await page.get_by_role("link", name="Text").click()
    await page.route("**/v1/**", lambda route: route.abort())
    await expect(page.get_by_role("alert")).to_contain_text("The newest versions may be missing")
    await expect(latest).to_have_count(0)


async def test_a_missing_quota_is_not_shown_as_zero_and_is_the_remedy(visit, page):
    await visit(f"why?subject=user:ann&permission=upload&entity=doc:t&data={quote('{"used": 5}')}")
    await expect(page.get_by_role("list", name="Causes")).to_contain_text("quota is not set (counts as 0)")
    await expect(card(page, "What would change the answer")).to_contain_text("Add quota = 6")
    await expect(card(page, "What would change the answer")).not_to_contain_text("Send")


@pytest.mark.parametrize(
    ("view", "text"),
    [
        ("history?involving=user:", "involving: expected TYPE:ID, such as user:ann, got 'user:'"),
        ("history?involving=user", "involving: expected TYPE:ID, such as user:ann, got 'user'"),
        ("history?involving=usr:kim", "The schema has no type usr"),
        ("decisions?subject=kim", "The schema has no type kim. Write an id with its type, as in user:kim"),
        ("decisions?entity=dok:t", "The schema has no type dok"),
        ("decisions?permission=veiw", "The schema has no permission, relation or attribute veiw"),
    ],
)
async def test_a_filter_that_cannot_match_says_why(visit, page, view, text):
    await visit(view)
    await expect(page.get_by_role("main")).to_contain_text(text)


@pytest.mark.parametrize("view", ["why", "grants", "access"])
async def test_an_answer_that_is_not_followed_has_its_time_and_can_be_renewed(visit, page, served, view):
    row = f"doc:{view}#viewer@user:ida"
    await served[1].write(row, tenant=TENANT)
    await visit(
        f"{view}?entity=doc:{view}&permission=view" + ("&type=user" if view == "access" else "&subject=user:ida")
    )
    await expect(page.get_by_text("Answered at")).to_contain_text(re.compile(r"\d\d:\d\d:\d\d"))
    sign = page.get_by_text("ida" if view == "access" else "Allowed").first
    await expect(sign).to_be_visible()
    await served[1].write(row.replace("viewer", "banned"), tenant=TENANT)
    await page.get_by_role("button", name="Ask again").click()
    await expect(page.get_by_text("Answered at")).to_be_visible()
    await expect(sign).to_be_hidden()
