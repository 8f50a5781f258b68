"""The views Why? and Access in Chromium."""

import re
from urllib.parse import quote

import pytest
from playwright.async_api import expect

from tests.console.data import FORMULA, MARKUP, MEMBERS, ODD_ID
from tests.console.pages import ACCESS, WHY, card, downloaded, press, rows

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]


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
