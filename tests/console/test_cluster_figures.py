"""The view Cluster in Chromium, with prepared reports of nodes."""

import pytest
from playwright.async_api import expect

from tests.console.data import MARKUP
from tests.console.pages import card, column, figure, press, verdict
from tests.console.reports import DESCRIBE, busiest, cluster, ended, finding, node, report, step

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]


async def test_load_that_has_just_begun_shows_at_once_with_its_errors_and_owners(show, page):
    idle = [step()] * 10
    busy = step(110, forwarded=70, check=ended(55, failed=55), write=ended(3, failed=1), other=ended(1, refused=5))
    owners = (node(name, [*idle, *[step(answered_for_peers=35)] * 2]) for name in ("b:1", "c:1"))
    await report(page, node("a:1", [*idle, busy, busy]), *owners)
    await show("cluster")
    values = ["50 %", "25 %", "0 %", "4.2 %", "0 %", "22/s", "14/s", "≤ 10 ms", "10 %", "12.5 %"]
    await expect(page.locator(".figures .value")).to_have_text(values)
    await expect(figure(page, "Failed writes")).to_contain_text("2 of 8 in the last minute")
    await expect(column(page, "For peers").locator(".value")).to_have_text(["0/s", "7/s", "7/s"])


async def test_findings_are_shown_as_text_and_colour_only_what_they_name(show, page):
    failing = node("a:1", [step(1000, write=ended(failed=1))] * 12)
    found = finding("failing", "writes_failing", "a:1", text=f"Writes {MARKUP}", cause=MARKUP, advice=f"Fix {MARKUP}")
    await report(page, failing, node("b:1", [step(1000)] * 12), state="failing", findings=[found])
    await show("cluster")
    await expect(verdict(page)).to_have_text("Failing")
    lines = [f"Writes {MARKUP}", f"Cause: {MARKUP}", f"Advice: Fix {MARKUP}", "Nodes: a:1"]
    await expect(card(page, "Summary").locator("li p")).to_have_text(lines)
    await expect(page.locator(".figures .bad")).to_contain_text(["Failed writes100 %"])
    await expect(page.locator("td .bad")).to_contain_text(["writes failing", "100 %"])
    await expect(page.locator(".bad")).to_have_count(5)
    await expect(page.locator(".good, .warn")).to_have_count(0)


async def test_no_figure_is_alarming_in_a_cluster_that_the_node_calls_healthy(show, page):
    odd = step(10, check=ended(5, failed=1, refused=4, invalid=990), cpu_s=4.9)
    await report(page, node("a:1", [odd] * 12), findings=[finding("note", "checks_failing", "a:1")])
    await show("cluster")
    await expect(verdict(page)).to_have_text("Healthy")
    await expect(figure(page, "invalid requests").locator(".value")).to_have_text("99 %")
    await expect(figure(page, "Failed checks").locator(".value")).to_have_text("10 %")
    await expect(page.locator(".badge.good")).to_have_text("serving")
    await expect(page.locator(".bad, .warn")).to_have_count(0)


@pytest.mark.parametrize(("state", "title"), [("degraded", "Degraded"), ("unknown", "Unknown"), ("novel", "Unknown")])
async def test_nothing_is_green_or_red_under_a_verdict_in_between(show, page, state, title):
    await report(page, node("a:1", [step(10)] * 12), state=state, findings=[finding(state, "novel")])
    await show("cluster")
    await expect(verdict(page)).to_have_text(title)
    await expect(page.locator(".good, .bad")).to_have_count(0)


async def test_the_busiest_tenants_are_ranked_three_ways(show, page):
    counted = busiest({"slow": (9, 0, 30), MARKUP: (100, 2, 2), "wrong": (20, 10, 1)})
    await report(page, node("a:1", [step()], busiest_tenants=counted), busiest_tenants=counted)
    await show("cluster")
    tenants = card(page, "Your busiest tenants")
    await expect(tenants.locator("tbody tr").first.locator("td")).to_have_text(["slow", "9", "0", "30 s", ""])
    for order, names in (("Calls", [MARKUP, "wrong", "slow"]), ("Errors", ["wrong", MARKUP, "slow"])):
        await page.get_by_label("Rank by").select_option(order)
        await expect(column(tenants, "Tenant")).to_have_text(names)
    await expect(tenants).not_to_contain_text("Partial")


async def test_the_busiest_tenants_say_why_they_are_partial(show, page):
    counted = busiest({f"t{number}": (number, 0, 1) for number in range(30)}, partial=True)
    await report(page, node("a:1", [step()], busiest_tenants=counted), node("b:1", [step()]), busiest_tenants=counted)
    await show("cluster")
    tenants = card(page, "Your busiest tenants")
    await expect(tenants.get_by_role("note")).to_contain_text(["more tenants were active", "1 node are unknown"])
    await expect(column(tenants, "Tenant")).to_have_count(10)


async def test_what_a_node_does_not_report_is_unknown(show, page):
    just_started = node("b:1", [])
    down = node("c:1", []) | {"state": "unreachable", "problem": MARKUP, "load": None}
    await report(page, node("a:1", [step(10)] * 3), just_started, down, state="unknown")
    await show("cluster")
    for name, known in (("Received", "2/s"), ("Failed checks", "0 %"), ("CPU", "10 %"), ("Memory", "128 MiB of 1 GiB")):
        await expect(column(page, name)).to_contain_text([known, "unknown", "unknown"])
    await expect(column(page, "Received").locator("rect.unknown")).to_have_count(9)
    await expect(page.locator(".figures .note").first).to_contain_text("2 nodes unknown")
    await expect(column(page, "Health").last).to_contain_text(MARKUP)


async def test_tenants_are_sorted_and_a_search_finds_unlisted_ones(show, page):
    sizes = {"t10": (1, 900), "t9": (30, 800), MARKUP: (20, 700), "Small": (1, 1)}
    held = [{"tenant_id": name, "relationships": rows, "size_bytes": size} for name, (rows, size) in sizes.items()]

    async def describe(route):
        search = route.request.post_data_json.get("tenant_search", "")
        found = [tenant for tenant in held if search in tenant["tenant_id"].lower()]
        await route.fulfill(json=cluster(node("a:1", [step()], tenants=found[:3], tenant_count=len(found))))

    await page.route(DESCRIBE, describe)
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


async def test_the_read_lease_is_shown_only_as_far_as_it_is_known(show, page):
    steps = [step(100, lease_calls="100", lease_waits="25")] * 12
    leased = node("a:1", steps, lease={"stored": {"lease_ms": 50, "wait_ms": 50}})
    cut_off = node("b:1", [step()], lease={"stored": None})
    await report(page, leased, cut_off)
    await show("cluster")
    await expect(column(page, "Lease")).to_have_text(["50 ms", "unknown"])
    await expect(column(page, "Checks that still waited").first).to_have_text("25 %")
    await report(page, cut_off)
    await expect(card(page, "Read lease")).to_contain_text("Unknown")
    await report(page, node("a:1", steps, lease={"stored": {"lease_ms": 0, "wait_ms": 0}}))
    await expect(card(page, "Read lease")).to_contain_text("Off")
