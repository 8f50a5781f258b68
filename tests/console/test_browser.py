"""Sign-in, the views Decisions and History, and what all views share, in Chromium."""

import re

import pytest
from playwright.async_api import expect

from tests.console.data import key_of
from tests.console.pages import ACCESS, WHY, card, press, rows

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]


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
