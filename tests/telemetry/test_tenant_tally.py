"""The busiest tenants are found in bounded memory."""

import pytest

from ringward.node.busiest_tenants import busiest_in, keep_listed, summed
from ringward.telemetry.tenant_tally import MAX_TENANTS, TenantTally


def busiest(tally, is_wanted=lambda _: True):
    return busiest_in([tally.step], is_wanted=is_wanted, now_s=tally.step.began_s + 5)


@pytest.mark.slow
def test_busy_tenants_are_found_among_50_000_even_if_they_come_late():
    tally = TenantTally()
    for number in range(50_000):
        tally.counts_of(f"t{number}").add(1, 0, 0.001)
        if number >= 40_000 and number % 100 == 0:
            tally.counts_of("frequent").add(1, 0, 0.0)
        if number in (45_000, 48_000):
            tally.counts_of("erring").add(1, 1, 0.0)
            tally.counts_of("slow").add(1, 0, 2.0)
        assert len(tally.step.tenants) <= MAX_TENANTS
    found = summed([busiest(tally)])
    counts = {each.tenant_id: (each.calls, each.errors, each.time_s) for each in found.tenants}
    assert (counts["erring"], counts["slow"]) == ((2, 2, 0), (2, 0, 4))
    assert 95 <= counts["frequent"][0] <= 100  # its first call may be forgotten
    assert found.partial
    assert found.tenants[0].tenant_id == "slow"
    assert len(counts) <= 30


def test_a_small_tenant_is_listed_for_a_caller_who_may_see_no_other():
    tally = TenantTally()
    for number in range(200):
        tally.counts_of(f"t{number}").add(1 + number, 0, number)
    found = busiest(tally, lambda tenant: tenant == "t0")
    assert ([each.tenant_id for each in found.tenants], found.partial) == (["t0"], False)


def test_a_tenant_can_lead_the_cluster_without_leading_on_any_node():
    lists = []
    for node in "abc":
        tally = TenantTally()
        tally.counts_of("everywhere").add(9, 0, 9)
        for number in range(20):
            tally.counts_of(f"{node}{number}").add(10, 0, 10)
        lists.append(busiest(tally))
    assert (summed(lists).tenants[0].tenant_id, summed(lists).tenants[0].calls) == ("everywhere", 27)
    keep_listed(lists[0])
    assert len(lists[0].tenants) == 10
