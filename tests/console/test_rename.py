"""The views during and after the rename of a grant and of a ban, in Chromium."""

import re
from itertools import count

import pytest
import pytest_asyncio
from playwright.async_api import expect

from tests.console.data import delete_rows
from tests.console.pages import card, column, downloaded, rows

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]

BEFORE = """entity user {}
entity shed {
  relation opener @user
  relation barred @user
  permission open = opener not barred
}
"""
AFTER = BEFORE.replace("opener", "holder").replace("barred", "locked")
DURING = AFTER.replace("holder @user", "holder @user renamed from opener").replace(
    "locked @user", "locked @user renamed from barred"
)
WHY = "why?entity=shed:s1&permission=open&subject=user:"
_NUMBERS = count()


@pytest_asyncio.fixture(loop_scope="module")
async def visit(served, show):
    """Opens a view after writing some schemas. Before those, Zoe was banned, and Ann's grant was revoked."""
    client = served[1]
    tenant = f"sheds-{next(_NUMBERS)}"
    await client.write_schema(BEFORE, tenant)
    await client.write("shed:s1#opener@user:ann", tenant=tenant)
    await delete_rows(client, tenant, "shed:s1", relation="opener")
    await client.write("shed:s1#opener@user:zoe", "shed:s1#barred@user:zoe", "shed:s1#opener@user:bob", tenant=tenant)

    async def opened(view, *schemas):
        for schema in schemas:
            await client.write_schema(schema, tenant)
        await show(f"{view}&tenant={tenant}", "admin")

    return opened


@pytest.mark.parametrize("schemas", [[DURING], [DURING, AFTER]], ids=["during", "after"])
async def test_a_revoked_grant_is_drawn_once_as_removed(visit, page, schemas):
    await visit(f"{WHY}ann", *schemas)
    await expect(page.get_by_role("list", name="Causes")).to_contain_text("Removed from shed:s1 as holder")
    await expect(card(page, "Verdict").locator("svg text").filter(has_text=re.compile("holder|opener"))).to_have_text(
        ["holder (removed)"]
    )


@pytest.mark.parametrize("schemas", [[DURING], [DURING, AFTER]], ids=["during", "after"])
async def test_grants_and_bans_keep_their_authors(visit, page, schemas):
    await visit(f"{WHY}zoe", *schemas)
    causes = page.get_by_role("list", name="Causes")
    await expect(causes).to_have_text("Blocked: user:zoe is locked on shed:s1, as written by admin")
    await visit("access?entity=shed:s1&permission=open&type=user")
    await expect(column(page, "Subject")).to_have_text(["user:bob"])
    await expect(column(page, "Granted by")).to_have_text(["admin"])


async def test_history_shows_a_ban_that_holds_as_renamed_and_offers_no_undo_of_that(visit, page):
    await visit("history?relation=locked", DURING, AFTER)
    await expect(column(page, "Change")).to_have_text(["Renamed", "Copied", "Written"])
    await expect(column(page, "By")).to_have_text(["a rename", "a rename", "admin"])
    await expect(column(page, "Undo")).to_have_text(["", "", "Show command"])
    await expect(rows(page).first).to_contain_text("now named shed:s1#locked@user:zoe")
    file = await downloaded(page, "Download CSV")
    now = "shed:s1#locked@user:zoe"
    assert [(row["operation"], row["now_named"]) for row in file] == [("rename", now), ("copy", ""), ("write", now)]
    await rows(page).last.get_by_role("link", name="Why?").click()
    await expect(card(page, "Verdict")).to_contain_text("zoe is locked on shed s1")


async def test_the_filter_for_deletions_lists_only_revocations(visit, page):
    await visit("history?operation=delete", DURING, AFTER)
    await expect(column(page, "Item")).to_have_text([re.compile("^shed:s1#opener@user:ann")])


async def test_a_rename_that_is_taken_back_leaves_the_first_name(visit, page):
    await visit("history?relation=barred", DURING, BEFORE)
    await expect(column(page, "Change")).to_have_text(["Renamed", "Copied", "Written"])
    await expect(rows(page).first).to_contain_text("now named shed:s1#barred@user:zoe")
    await expect(rows(page).last).not_to_contain_text("now named")


async def test_the_graph_has_each_relation_once(visit, page):
    await visit("schema?tab=graph", DURING)
    await expect(page.locator("svg text").filter(has_text="locked")).to_have_text(["holder, locked"])


async def enter_draft(page, text):
    await page.get_by_role("textbox", name="Draft").press("ControlOrMeta+a")
    await page.keyboard.press("Delete")
    await page.keyboard.insert_text(text)


@pytest.mark.parametrize("draft", [AFTER, BEFORE], ids=["finishes", "goes back"])
async def test_a_draft_that_ends_the_rename_changes_no_access(visit, page, draft):
    await visit("schema?tab=draft", DURING)
    await expect(card(page, "Validation")).to_contain_text("Compiles")
    async with page.expect_response(
        lambda response: "schemas/compare" in response.url and response.request.post_data_json["schema"] == draft
    ):
        await enter_draft(page, draft)
    await expect(card(page, "Validation")).to_contain_text("No stored row stops or starts counting")
    await expect(card(page, "Who gains and who loses")).to_contain_text("Unchanged")
    await expect(card(page, "Who gains and who loses").locator(".bad, .warn")).to_have_count(0)


async def test_the_old_schema_as_a_draft_is_refused_with_the_way_back(visit, page):
    await visit("schema?tab=draft", DURING, AFTER)
    await enter_draft(page, BEFORE)
    await expect(card(page, "Who gains and who loses")).to_contain_text("The node refuses this")
    await expect(card(page, "Who gains and who loses")).to_contain_text("To rename it back")
    await expect(page.get_by_text("Something went wrong")).to_have_count(0)


async def test_a_decision_from_before_the_rename_is_explained_with_the_names_of_its_time(served, show, page):
    client = served[1]
    await client.write_schema(BEFORE, "decided")
    await client.write("shed:s1#opener@user:zoe", "shed:s1#barred@user:zoe", tenant="decided")
    assert not await client.can("shed:s1#open@user:zoe", tenant="decided")
    for schema in (DURING, AFTER):
        await client.write_schema(schema, "decided")
    await show("decisions?tenant=decided", "admin")
    await rows(page).get_by_role("link").first.click()
    await expect(page.get_by_role("list", name="Causes")).to_contain_text("user:zoe is barred on shed:s1")
