"""The playground in Chromium."""

import re
from dataclasses import replace
from pathlib import Path

import pytest
from playwright.async_api import Dialog, expect

from ringward.tools.documents.documents import read_document
from ringward.tools.validation.reader import read_validation_file
from tests.console.pages import card, press
from tests.support.seeds import seeded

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
    await fill(page, "Schema", schema.replace("string", "text"))
    await expect(page.locator(".cm-lintRange-error")).to_have_text(["usr", "text"])
    await expect(page.locator(".remark")).to_contain_text(["entity `usr` is not defined", "`text` is not a type"])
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


async def test_reasons_show_starts_and_ends(show, page):
    await show("playground?example=public-links")
    buttons = page.locator("li", has_text="view album:party").get_by_role("button", name="Why?")
    for index, text in enumerate(("Starts: link:71ab", "Access ends on .* from .* until", "Expired: link:71ab")):
        await buttons.nth(index).click()
        await expect(card(page, "Why?")).to_contain_text(re.compile(f"{text} .*As of .*2030"))


async def test_long_lines_wrap_and_extend_is_a_keyword(show, page):
    await page.set_viewport_size({"width": 360, "height": 700})
    await show("playground?example=model")
    await fill(page, "Schema", "entity user {}\nextend entity user { relation extend @user }")
    await fill(page, "Relationships", f"user:{'a' * 120}#{'b' * 60}@user:ann")
    await expect(score(page)).to_have_text("1 error")
    await expect(card(page, "Schema").locator(".cm-line span", has_text="extend")).to_have_count(1)
    parts = page.locator("html, .cm-scroller, .results")
    assert await parts.evaluate_all("all => all.map(one => one.scrollWidth - one.clientWidth)") == [0] * 5


async def choose(page, name, content):
    async with page.expect_file_chooser() as asked:
        await press(page, "Open file")
    await (await asked.value).set_files({"name": name, "mimeType": "text/plain", "buffer": content})


async def reopen(page, name, content):
    await choose(page, name, content)
    await expect(page.get_by_role("button", name=f"Download {Path(name).stem}.yaml")).to_be_visible()


async def saved_text(page):
    async with page.expect_download() as started:
        await page.get_by_role("button", name="Download").click()
    return (await (await started.value).path()).read_text(encoding="utf-8")


PANES = {
    "Schema": "  // Zoë's\nentity user {}\n\nentity doc { relation owner @user; attribute note string }",
    "Relationships": "# people\ndoc:a#owner@user:ann until 2999-01-01T00:00Z  # trial\n\n# notes\n"
    'doc:a$note|string:é: "x" \\ 🙂\n"doc:b$note|string:a #1"\n# end',
    "Assertions": "# first\n- checks:\n  - {entity: 'doc:a', subject: 'user:ann', assertions: {owner: true}}",
}


async def test_a_download_opens_as_the_same_text_however_it_was_saved(show, page):
    await show("playground?example=model")
    for pane, text in PANES.items():
        await fill(page, pane, text)
    file = await saved_text(page)
    windows = "\ufeff" + file.replace("\n", "\r\n")
    for number, content in enumerate((file.encode(), *map(windows.encode, ("utf-8", "utf-16-le", "utf-16-be")))):
        await reopen(page, f"{number}.yaml", content)
        await expect(score(page)).to_have_text("1 of 1 passed")
        for pane, text in PANES.items():
            assert await card(page, pane).locator(".cm-line").all_text_contents() == text.split("\n")
        assert await saved_text(page) == file


async def test_random_rows_survive_downloading_and_opening(show, page):
    pieces = ["a:b", "#", " #", " //", "$", '"', "'", "\\", " ", "\t", "- ", ": ", "é", "*", "[", "\n", "\n", "\n"]
    await show("playground")
    await fill(page, "Relationships", "".join(seeded(1).choices(pieces, k=20_000)))
    file = await saved_text(page)
    await reopen(page, "random.yaml", file.encode())
    assert (await saved_text(page)).split("\n") == file.split("\n")


async def test_other_files_keep_their_meaning_and_their_first_comment(show, page):
    await show("playground")
    for name in ("drive.yaml", "authzen-todo.yaml", "authzen-gateway.yaml"):
        document = read_document(str(EXAMPLES / name))
        await reopen(page, name, document.text.encode())
        found, expected = await saved(page), read_validation_file(document)
        assert replace(found, schema=found.schema.split()) == replace(expected, schema=expected.schema.split())
        assert (await saved_text(page)).splitlines()[0] == document.text.splitlines()[0]


async def test_a_dropped_file_discards_edits_only_after_a_question(show, page):
    await show("playground")
    await fill(page, "Schema", "entity example {}")
    editor = page.get_by_role("textbox", name="Schema")
    transfer = await page.evaluate_handle("new DataTransfer()")
    await transfer.evaluate("to => { to.items.add(new File(['entity dropped {}'], 'team.perm')) }")
    await editor.dispatch_event("drop", {"dataTransfer": transfer})
    await expect(editor).to_have_text("entity dropped {}")
    await fill(page, "Schema", "entity edited {}")
    for answer, text in ((Dialog.dismiss, "entity edited {}"), (Dialog.accept, "entity other {}")):
        page.once("dialog", answer)
        async with page.expect_event("dialog"):
            await choose(page, "other.perm", b"entity other {}")
        await expect(editor).to_have_text(text)
        await page.reload()
        await expect(editor).to_have_text(text)
    await page.get_by_label("Example").select_option("roles")
    await expect(editor).to_have_text("entity example {}")


async def test_a_file_that_cannot_be_opened_gets_a_message_and_changes_nothing(show, page):
    await show("playground")
    schema = b"schema: |\n  entity user {}\n"
    for content, message in [
        (b"\x89PNG\r\n", "it is not UTF-8 or UTF-16 text"),
        (b"#" * 300_000, "it is larger than 256 KiB"),
        (b"a\0b\0", "it is not UTF-8 or UTF-16 text"),
        (b"", "it is empty"),
        (b"scenarios: []", "it has no schema"),
        (b"schema: team.perm", "line 1: expected the text of the schema"),
        (schema + b"relationships: [a, b]", "line 3: expected one item on each line"),
        (schema + b"attributes:\n- a\n  b", "line 5: expected one item on each line"),
        (schema + b"tuples:", "line 3: expected schema, relationships"),
        (schema * 2, "line 3: expected schema only once"),
    ]:
        await choose(page, "<b>.yaml", content)
        await expect(page.get_by_role("alert")).to_contain_text(f"Cannot open <b>.yaml: {message}")
    await expect(score(page)).to_have_text("10 of 10 passed")
