"""Addresses of views, and helpers that find and use the parts of a page."""

import csv

WHY = "why?permission=view&entity=document:budget&subject=user:"
ACCESS = "access?entity=document:budget&type=user&permission=view"


def card(page, name):
    return page.get_by_role("region", name=name)


def rows(page):
    return page.locator("tbody tr")


def column(page, name):
    return page.locator(f"[data-label='{name}']")


def figure(page, name):
    return page.locator(".figures .card").filter(has_text=name)


def verdict(page):
    return card(page, "Summary").get_by_role("heading")


def coloured(page):
    """All that is green, amber or red."""
    return page.locator(".good, .warn, .bad")


async def press(page, name):
    await page.get_by_role("button", name=name, exact=True).click()


async def saved_file(page, button):
    """The name and the rows of the CSV file that a button saves."""
    async with page.expect_download() as started:
        await press(page, button)
    download = await started.value
    with (await download.path()).open(encoding="utf-8-sig", newline="") as file:
        return download.suggested_filename, list(csv.DictReader(file))


async def downloaded(page, button):
    return (await saved_file(page, button))[1]
