"""The playground in Chromium."""

import re
from pathlib import Path

import pytest
from playwright.async_api import expect

from ringward.text.documents import read_document
from ringward.validation.reader import read_validation_file
from tests.console.pages import card, press

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]

EXAMPLES = Path(__file__).parents[2] / "examples"


def score(page):
    return card(page, "Results").get_by_role("status")


async def fill(page, pane, text):
    await page.get_by_role("textbox", name=pane).click()
    await page.keyboard.press("Control+A")
    await page.keyboard.insert_text(text)


async def saved(page):
    async with page.expect_download() as started:
        await page.get_by_role("button", name="Download").click()
    return read_validation_file(read_document(str(await (await started.value).path())))


async def test_each_example_passes_and_downloads_as_its_file(show, page):
    await show("playground")
    options = page.get_by_label("Example").locator("option")
    await expect(options).to_have_count(9)
    for name in (await options.evaluate_all("all => all.map(one => one.value)"))[:-1]:
        await page.get_by_label("Example").select_option(name)
        await expect(page.get_by_role("button", name=f"Download {name}.yaml")).to_be_visible()
        await expect(score(page)).to_have_text(re.compile(r"(\d+) of \1 passed"))
        assert await saved(page) == read_validation_file(read_document(str(EXAMPLES / f"{name}.yaml")))


async def test_a_model_is_built_from_an_empty_tenant(show, page):
    await show("schema?tenant=empty", key="admin")
    await page.locator("main").get_by_role("link", name="playground").click()
    await page.get_by_label("Example").select_option(label="Start empty")
    await expect(page.locator("main")).to_contain_text("Begin with the schema")
    schema = "  entity user {}\nentity doc { relation owner @usr; attribute note string }"
    await fill(page, "Schema", schema)
    await expect(page.locator(".cm-lintRange-error")).to_have_text("usr")
    await fill(page, "Schema", schema.replace("usr", "user"))
    rows = 'doc:a$note|string:<b>x</b> "y" #z\n\n// people\ndoc:a#ownr@user:ann'
    await fill(page, "Relationships", rows)
    await press(page, "Relationships, line 4")
    await expect(page.get_by_role("textbox", name="Relationships")).to_be_focused()
    await fill(page, "Relationships", rows.replace("ownr", "owner"))
    await fill(
        page,
        "Assertions",
        "scenarios:\n- subject_filters:\n"
        "  - {entity: 'doc:a', subject_reference: user, assertions: {owner: [ann, ben]}}",
    )
    await expect(card(page, "Results")).to_contain_text("expected [ann, ben], got [ann]")
    await expect(card(page, "Why?")).to_contain_text("Denied")
    await page.get_by_label("For the id").fill("ann")
    await expect(card(page, "Why?")).to_contain_text("ann is owner of doc a")
    await press(page, "Sign out")  # the question is dismissed
    await page.get_by_role("link", name="Cluster").click()
    await page.get_by_role("link", name="Playground").click()
    await page.reload()
    await expect(score(page)).to_have_text("1 of 1 failed")
    file = await saved(page)
    assert (file.schema.rstrip(), str(file.attributes[0])) == (schema.replace("usr", "user"), rows.partition(" #z")[0])
    page.once("dialog", lambda dialog: dialog.accept())
    await press(page, "Discard edits")
    await expect(page.locator("main")).to_contain_text("Begin with the schema")


async def test_any_result_opens_its_reasons_also_on_a_phone(show, page):
    await page.set_viewport_size({"width": 360, "height": 700})
    await show("playground?example=public-links")
    await page.locator("li", has_text="user:eve view album:parade").get_by_role("button", name="Why?").click()
    await expect(card(page, "Why?")).to_contain_text(re.compile("Denied.*banned"))
    assert await page.evaluate("document.documentElement.scrollWidth") <= 360


async def test_it_needs_the_role_read(show, page):
    await show("playground", key="writer")
    await expect(page.get_by_role("alert")).to_contain_text("Your key does not allow this")
