"""Live views in Chromium while their node is silent. The tests move the browser's clock forward."""

import re

import pytest
import pytest_asyncio
from playwright.async_api import expect

from tests.console.pages import card, coloured, column, press, rows, verdict
from tests.console.reports import DESCRIBE, busiest, cluster, node, report, step
from tests.support.eventually import wait_until

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]

SILENT = "Unknown: no report from the console's node"
HELD = [{"tenant_id": "acme", "relationships": "1", "size_bytes": "1"}]
BUSY = busiest({"acme": (10, 0, 1)})
WELL = node("a:1", [step(10)] * 12, tenants=HELD, tenant_count=2, busiest_tenants=BUSY)

SET_HIDDEN = """hidden => {
  Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
  document.dispatchEvent(new Event("visibilitychange"));
}"""


@pytest_asyncio.fixture(scope="module", loop_scope="module", autouse=True)
async def _movable_clock(browser):
    await browser.clock.install()


class Hang:
    """Leaves the requests to an address unanswered."""

    def __init__(self, page, address):
        self.requests = []
        self._page = page
        self._address = address
        self._is_over = False

    async def begin(self):
        await self._page.route(self._address, self._handle)
        await wait_until(lambda: bool(self.requests))

    def end(self):
        """Answer new requests; those that hang stay so."""
        self._is_over = True

    async def _handle(self, route):
        if self._is_over:
            await route.fallback()
        else:
            self.requests.append(route)


async def show_a_healthy_cluster(show, page):
    await report(page, WELL, busiest_tenants=BUSY)
    await show("cluster")
    await expect(verdict(page)).to_have_text("Healthy")


async def expect_all_unknown(page):
    await expect(verdict(page)).to_have_text(SILENT)
    await expect(page.locator(".figures .value")).to_have_text(["unknown"] * 10)
    await expect(column(page, "Health")).to_have_text("unknown")
    for name in ("Your busiest tenants", "Ring", "Your tenants in memory"):
        await expect(card(page, name)).to_contain_text(re.compile("last answer .* ago.*Unknown until the node answers"))
    await expect(coloured(page)).to_have_count(0)


async def test_each_part_shows_its_age(show, page):
    await show_a_healthy_cluster(show, page)
    await expect(page.locator(".age")).to_have_text([re.compile(r"updated \d s ago")] * 7)


async def test_a_request_that_hangs_makes_all_unknown_and_is_replaced(show, page):
    await show_a_healthy_cluster(show, page)
    hang = Hang(page, DESCRIBE)
    await hang.begin()
    await page.clock.fast_forward(7000)
    await expect_all_unknown(page)
    await page.clock.fast_forward(15_000)
    await expect(card(page, "Summary")).to_contain_text(re.compile(r"from a:1, \d+ s ago.*not answer within 15 s"))
    hang.end()
    await page.clock.fast_forward(15_000)
    await expect(verdict(page)).to_have_text("Healthy")


async def test_slow_answers_are_still_shown(show, page):
    async def answer_slowly(route):
        await page.clock.fast_forward(7000)
        await route.fulfill(json=cluster(WELL))

    await page.route(DESCRIBE, answer_slowly)
    await show("cluster")
    await expect(verdict(page)).to_have_text("Healthy")
    await page.unroute_all(behavior="wait")


@pytest.mark.parametrize(
    "answer",
    [None, {"status": 502}, {"status": 500, "json": {"code": 13, "message": "broken"}}, {"body": "<p>Sign in</p>"}],
)
async def test_a_failed_request_makes_all_unknown_until_one_succeeds(show, page, answer):
    def fail(route):
        return route.fulfill(**answer) if answer else route.abort()

    await show_a_healthy_cluster(show, page)
    await page.route(DESCRIBE, fail)
    await expect_all_unknown(page)
    await page.unroute(DESCRIBE, fail)
    await expect(verdict(page)).to_have_text("Healthy")


async def test_a_first_request_that_hangs_is_reported(show, page):
    await page.route(DESCRIBE, lambda _: None)
    async with page.expect_request(DESCRIBE):
        await show("cluster")
    await page.clock.fast_forward(7000)
    await expect(card(page, "Summary")).to_contain_text("No report has arrived")


async def test_the_cluster_is_shown_while_the_list_of_tenants_hangs(show, page):
    await page.route("**/list-tenants", lambda _: None)
    await show_a_healthy_cluster(show, page)


async def test_a_hidden_tab_returns_as_unknown_and_asks_again(show, page):
    await show_a_healthy_cluster(show, page)
    await page.evaluate(SET_HIDDEN, True)
    await page.clock.fast_forward("10:00")
    await expect(card(page, "Summary")).to_contain_text(re.compile(r"Unknown.* 1\d min ago"))
    await page.evaluate(SET_HIDDEN, False)
    await expect(verdict(page)).to_have_text("Healthy")


async def test_an_answer_from_before_a_sleep_is_not_taken_for_new(show, page):
    await show_a_healthy_cluster(show, page)
    hang = Hang(page, DESCRIBE)
    await hang.begin()
    # In a sleep only the wall clock moves; no timer fires.
    await page.clock.set_system_time(await page.evaluate("Date.now()") / 1000 + 3600)
    await expect(verdict(page)).to_have_text(SILENT)
    await hang.requests[0].fulfill(json=cluster(WELL))
    await expect(card(page, "Summary")).to_contain_text(re.compile(r"\d\d min ago. The node did not answer within"))


async def test_a_search_for_tenants_that_fails_is_unknown_and_recovers(show, page):
    def fail_searches(route):
        return route.abort() if route.request.post_data_json else route.fallback()

    await show_a_healthy_cluster(show, page)
    held = card(page, "Your tenants in memory")
    await page.get_by_label("Search").fill("ac")
    await expect(column(held, "Tenant")).to_have_text("acme")
    await page.route(DESCRIBE, fail_searches)
    await expect(held).to_contain_text("Unknown until the node answers")
    await expect(verdict(page)).to_have_text("Healthy")
    await page.unroute(DESCRIBE, fail_searches)
    await expect(column(held, "Tenant")).to_have_text("acme")


@pytest.mark.parametrize("view", ["history", "decisions"])
async def test_a_followed_list_is_not_live_while_its_node_hangs(show, page, view):
    badge = page.locator(".card > header .badge")
    await show(view)
    await expect(badge).to_have_text("Live")
    hang = Hang(page, f"**/{view}")
    await hang.begin()
    await page.clock.fast_forward(8000)
    await expect(badge).to_have_text("Not live")
    await expect(page.get_by_role("alert")).to_contain_text("The newest entries may be missing")
    await expect(rows(page).first).to_be_visible()
    hang.end()
    await page.clock.fast_forward(60_000)
    await expect(badge).to_have_text("Live")
    await press(page, "Pause")
    await page.clock.fast_forward(60_000)
    await expect(badge).to_have_text("Paused")
    await expect(page.get_by_role("alert")).to_have_count(0)


async def test_a_single_question_that_hangs_ends_with_an_error(show, page):
    await page.route("**/list-tenants", lambda _: None)
    async with page.expect_request("**/list-tenants"):
        await show("schema")
    await page.clock.fast_forward(60_000)
    await expect(page.get_by_role("alert")).to_contain_text("The node did not answer within 60 s")
