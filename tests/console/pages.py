"""Addresses of views, and helpers that find and use the parts of a page."""

import csv

WHY = "why?permission=view&entity=document:budget&subject=user:"
ACCESS = "access?entity=document:budget&type=user&permission=view"


def card(page, name):
    return page.get_by_role("region", name=name)


def rows(page):
    return page.locator("tbody tr")


async def press(page, name):
    await page.get_by_role("button", name=name, exact=True).click()


async def downloaded(page, button):
    async with page.expect_download() as download:
        await press(page, button)
    with (await (await download.value).path()).open(encoding="utf-8-sig", newline="") as file:
        return list(csv.DictReader(file))
