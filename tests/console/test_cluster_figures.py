"""The view Cluster in Chromium, with prepared reports of nodes."""

import pytest
from playwright.async_api import expect

from tests.console.data import MARKUP
from tests.console.pages import card, press

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]

COUNTS = ("checks", "forwarded", "unanswered", "answered_for_peers", "cache_lookups", "cache_hits")


def step(calls=0, **more):
    """Five seconds. Counts are text, as in the JSON of the API."""
    counts = {"checks": calls, "memory_bytes": 2**27} | {name: more.pop(name) for name in COUNTS if name in more}
    texts = {name: str(count) for name, count in (dict.fromkeys(COUNTS, 0) | counts).items()}
    return {"length_s": 5, "calls": [str(calls)] * 2, "errors": {}, "refusals": {}, "cpu_s": 0.5, **texts, **more}


def node(address, steps, **more):
    sizes = {"memory_limit_bytes": str(2**30), "index_bytes": "1024", "index_limit_bytes": str(2**29)}
    load = {"health": "serving", "bounds_s": [0.01], "tenants": [], "tenant_count": 0, "intervals": steps, **sizes}
    return {"address": address, "zone": "", "share": 0.3, "state": "serving", "problem": "", "load": load | more}


def cluster(*nodes):
    return {"distributed": True, "nodes": nodes}


async def report(page, *nodes):
    await page.route("**/cluster/describe", lambda route: route.fulfill(json=cluster(*nodes)))


def column(page, name):
    return page.locator(f"[data-label='{name}']")


async def test_load_that_has_just_begun_shows_at_once_with_its_errors_and_owners(show, page):
    idle = [step()] * 10
    called = node("a:1", [*idle, *[step(110, forwarded=70, errors={"NOT_FOUND": "55"})] * 2])
    await report(page, called, *(node(name, [*idle, *[step(answered_for_peers=35)] * 2]) for name in ("b:1", "c:1")))
    await show("cluster")
    values = ["22/s", "14/s", "14/s", "≤ 10 ms", "50 %", "0 %", "10 %", "12.5 %"]
    await expect(page.locator(".figures .value")).to_have_text(values)
    await expect(card(page, "Summary")).to_contain_text("50 % of checks fail. In the last minute: 110 NOT_FOUND.")
    await expect(column(page, "Health")).to_have_text(["errors", "serving", "serving"])
    await expect(column(page, "For peers").locator(".value")).to_have_text(["0/s", "7/s", "7/s"])


@pytest.mark.parametrize(
    ("steps", "more", "title", "text"),
    [
        ([step(10)] * 12, {}, "Healthy", "1 of 1 node serving"),
        ([step(10, refusals={"RESOURCE_EXHAUSTED": "2"})] * 12, {}, "Unhealthy", "20 % of checks are refused"),
        ([step(1, checks=100, errors={"NOT_FOUND": "1"})] * 12, {}, "Needs attention", "1 % of checks fail"),
        (
            [step(10, errors={"INTERNAL": "9"}), *[step(10)] * 11],
            {},
            "Needs attention",
            "failed earlier. In the last minute: 9",
        ),
        ([step(cpu_s=4.9)] * 12, {}, "Needs attention", "CPU is near"),
        ([step()] * 12, {"memory_limit_bytes": str(2**27 + 1)}, "Needs attention", "memory is near"),
        ([step()] * 12, {"health": "the store does not answer"}, "Unhealthy", "the store does not answer"),
        ([step()] * 2, {}, "Partly unknown", "started less than a minute ago"),
        ([step() | {"calls": []}] * 12, {"bounds_s": []}, "Partly unknown", "calls and errors unknown"),
    ],
)
async def test_the_summary_says_what_is_wrong(show, page, steps, more, title, text):
    await report(page, node("a:1", steps, **more))
    await show("cluster")
    await expect(card(page, "Summary").get_by_role("heading")).to_contain_text(title)
    await expect(card(page, "Summary")).to_contain_text(text)


async def test_what_a_node_does_not_report_is_unknown(show, page):
    older = node("b:1", []) | {"load": {"health": "serving", "bounds_s": [0.01], "tenants": [], "tenant_count": 0}}
    down = node("c:1", []) | {"state": "unreachable", "problem": MARKUP, "load": None}
    await report(page, node("a:1", [step(10)] * 3), older, down)
    await show("cluster")
    for name, known in (("Received", "2/s"), ("Errors", "0 %"), ("CPU", "10 %"), ("Memory", "128 MiB of 1 GiB")):
        await expect(column(page, name)).to_contain_text([known, "unknown", "unknown"])
    await expect(column(page, "Received").locator("rect.unknown")).to_have_count(9)
    await expect(page.locator(".badge.good")).to_have_count(1)
    await expect(page.locator(".figures .note").first).to_contain_text("2 nodes unknown")
    await expect(column(page, "Health").last).to_contain_text(MARKUP)


async def test_old_figures_vanish_while_the_node_is_unreachable(show, page):
    await show("cluster")
    await expect(card(page, "Summary")).to_be_visible()
    await page.route("**/cluster/describe", lambda route: route.abort())
    await expect(page.get_by_role("alert")).to_contain_text("The node cannot be reached")
    await expect(card(page, "Summary")).to_have_count(0)
    await page.unroute("**/cluster/describe")
    await expect(card(page, "Summary")).to_be_visible()


async def test_tenants_are_sorted_and_a_search_finds_unlisted_ones(show, page):
    sizes = {"t10": (1, 900), "t9": (30, 800), MARKUP: (20, 700), "Small": (1, 1)}
    held = [{"tenant_id": name, "relationships": rows, "size_bytes": size} for name, (rows, size) in sizes.items()]

    async def describe(route):
        search = route.request.post_data_json.get("tenant_search", "")
        found = [tenant for tenant in held if search in tenant["tenant_id"].lower()]
        await route.fulfill(json=cluster(node("a:1", [step()], tenants=found[:3], tenant_count=len(found))))

    await page.route("**/cluster/describe", describe)
    await show("cluster")
    await expect(column(page, "Tenant")).to_have_text(["t10", "t9", MARKUP])
    await expect(card(page, "Your tenants in memory")).to_contain_text("This list is incomplete")
    for order, names in (("Relationships", ["t9", MARKUP, "t10"]), ("Name", [MARKUP, "t9", "t10"])):
        await page.get_by_label("Sort by").select_option(order)
        await expect(column(page, "Tenant")).to_have_text(names)
    await page.get_by_label("Search").fill("sMA")
    await expect(column(page, "Tenant")).to_have_text(["Small"])


async def test_a_bad_check_gets_an_error_in_place_of_an_owner(show, page):
    await show("cluster?subject=ben&permission=veiw&entity=document:budget")
    await expect(card(page, "Ring").get_by_role("alert")).to_contain_text('Write the subject as type:id, not as "ben"')
    await page.get_by_label("Subject").fill("user:ben")
    await press(page, "Find owner")
    await expect(card(page, "Ring").get_by_role("alert")).to_contain_text("has no permission 'veiw'")
