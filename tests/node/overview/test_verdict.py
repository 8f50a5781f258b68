"""The verdict on a cluster, from the reports of its nodes."""

import pytest

from ringward.node.overview.description import refused_nodes
from ringward.node.overview.verdict import verdict_of
from ringward.proto.ringward.v1.inspect_pb2 import ClusterNode, LoadInterval
from tests.node.overview.reports import GIB, node, step


def judged(*nodes):
    verdict = verdict_of(nodes, with_causes=True)
    return verdict.state, [finding.kind for finding in verdict.findings]


CASES = [
    (node(), "healthy", []),
    (ClusterNode(address="a", state="unreachable", problem="silent"), "failing", ["node_unreachable"]),
    (ClusterNode(address="a", state="refused", problem="another database"), "failing", ["node_refused"]),
    (*refused_nodes({"a": "has come and gone"}, held_out={"a"}), "degraded", ["node_refused"]),
    (*refused_nodes({"a": "its cluster is named; held out"}, held_out=set()), "failing", ["node_refused"]),
    (node(health="the store does not answer"), "failing", ["store_failing"]),
    (node(health="warming up"), "degraded", ["node_not_serving"]),
    (node(state="leaving"), "degraded", ["node_not_serving"]),
    (node(warning="the replica is not used"), "degraded", ["node_warning"]),
    (node(now=step(check={"ok": 900, "failed": 100})), "failing", ["checks_failing"]),
    (node(now=step(check={"ok": 990, "failed": 10})), "degraded", ["checks_failing"]),
    (node(now=step(check={"ok": 9999, "failed": 1})), "healthy", []),
    (node(now=step(check={"ok": 900, "refused": 100})), "failing", ["checks_refused"]),
    (node(earlier=step(check={"failed": 100})), "degraded", ["checks_failed_earlier"]),
    (node(earlier=step(check={"refused": 100})), "degraded", ["checks_refused_earlier"]),
    (node(now=step(write={"failed": 1})), "failing", ["writes_failing"]),
    (node(now=step(write={"refused": 1})), "failing", ["writes_refused"]),
    (node(now=step(other={"failed": 1})), "degraded", ["other_calls_failing"]),
    (node(now=step(check={"invalid": 10**6})), "healthy", ["checks_invalid"]),
    (node(now=step(write={"failed": 1, "invalid": 10**6})), "failing", ["writes_failing", "writes_invalid"]),
    (node(now=step(slow=11)), "degraded", ["checks_slow"]),
    (node(now=step(slow=11, slow_invalid_calls=11)), "healthy", []),
    (node(now=step(cpu_s=4.6)), "degraded", ["cpu_high"]),
    (node(now=step(memory_bytes=GIB - 1)), "degraded", ["memory_high"]),
    (node(now=step(unanswered=2, unanswered_rushed=1)), "degraded", ["owner_silent"]),
    (node(now=step(unanswered=2, unanswered_rushed=2)), "healthy", []),
    (node(own=[{"kind": "future", "severity": "failing"}]), "failing", ["future"]),
    (node(own=[{"kind": "future", "severity": "future"}]), "unknown", ["future"]),
    (node(unacknowledged_commits=1), "failing", ["commits_unacknowledged"]),
    (node(intervals=[step(cpu_s=5)]), "healthy", ["node_started"]),
    (ClusterNode(address="a", state="serving"), "unknown", ["calls_unknown", "node_started"]),
    (node(bounds_s=[], intervals=[LoadInterval(length_s=5)] * 12), "unknown", ["calls_unknown"]),
]


@pytest.mark.parametrize(("odd", "state", "kinds"), CASES, ids=["+".join((each[1], *each[2])) for each in CASES])
def test_one_odd_node_beside_a_healthy_one_gives_its_finding(odd, state, kinds):
    assert judged(node("b"), odd) == (state, kinds)
    assert all(list(finding.nodes) == ["a"] for finding in verdict_of([node("b"), odd], with_causes=True).findings)


def test_rare_failing_writes_stay_failing_until_one_succeeds_on_any_node():
    failed = node(latest=[("write", "failed", 150, "no standby"), ("write", "ok", 200)])
    [finding] = verdict_of([failed, node("b", latest=[("write", "ok", 151)])], with_causes=True).findings
    assert (finding.severity, finding.kind, finding.cause) == ("failing", "writes_failing", "no standby")
    assert finding.text == (
        "The latest write failed 2 minutes ago, on a, and none has succeeded since. "
        "This finding ends when one succeeds, or 10 minutes after the failure."
    )
    assert judged(failed, node("b", latest=[("write", "ok", 149)])) == ("healthy", [])


def test_a_finding_has_its_figures_and_the_newest_cause():
    failing = step(write={"failed": 3})
    nodes = [node(name, now=failing, latest=[("write", "failed", age_s, name)]) for name, age_s in (("a", 2), ("b", 1))]
    [finding] = verdict_of(nodes, with_causes=True).findings
    assert (finding.text, finding.cause) == ("All writes fail: 12 of 12 in the last 10 s.", "b")
    assert [finding.cause for finding in verdict_of(nodes, with_causes=False).findings] == [""]


def test_findings_come_worst_first_and_name_few_nodes():
    nodes = [node(name, now=step(cpu_s=5)) for name in "abcde"]
    nodes += [node("f", bounds_s=[]), node("g", health="the store fails")]
    assert judged(*nodes) == ("failing", ["store_failing", "cpu_high", "calls_unknown"])
    assert verdict_of(nodes, with_causes=True).findings[1].text.startswith("a, b, c and 2 more: CPU")


def test_equal_findings_of_several_nodes_become_one():
    own = [{"kind": "key_file_invalid", "severity": "degraded", "text": "it is broken", "cause": "line 3"}]
    nodes = [node("a", own=own), node("b"), node("c", own=own)]
    [finding] = verdict_of(nodes, with_causes=True).findings
    assert (finding.text, finding.cause, finding.nodes) == ("a, c: it is broken.", "line 3", ["a", "c"])
    assert nodes[0] == node("a", own=own)


IDLE = step(check={"ok": 0}, other={"ok": 9})
REJECTING = step(check={"invalid": 9}, other={"ok": 9}, refusals={"UNAUTHENTICATED": 9})
FLOODED = step(check={"ok": 1, "invalid": 10**6}, refusals={"UNAUTHENTICATED": 10**6})
REVOKED = [{"kind": "revoked_key_used", "severity": "note"}]
LOCKOUTS = {
    "revoked keys": ([node(now=REJECTING, own=REVOKED), node("b", now=IDLE)], "failing", ["callers_locked_out"]),
    "revoked on one node": ([node(now=REJECTING, own=REVOKED), node("b")], "degraded", ["callers_locked_out"]),
    "most callers revoked": ([node(now=FLOODED, own=REVOKED)], "degraded", ["callers_locked_out"]),
    "few callers revoked": ([node(now=step(refusals={"UNAUTHENTICATED": 9}), own=REVOKED)], "healthy", []),
    "unknown keys": ([node(intervals=[REJECTING] * 12)], "degraded", ["all_calls_rejected"]),
    "only writes": ([node(intervals=[step(check={"ok": 0}, rejected_writes=3)])], "degraded", ["all_calls_rejected"]),
    "a mistyped key": ([node(intervals=[step(check={"ok": 0}, rejected_writes=1)])], "healthy", []),
    "stranger beside good calls": ([node(intervals=[FLOODED] * 12)], "healthy", []),
    "stranger between good calls": ([node(now=REJECTING)], "healthy", []),
    "stranger on one idle node": ([node(intervals=[REJECTING] * 12), node("b")], "healthy", []),
}


@pytest.mark.parametrize(("nodes", "state", "kinds"), LOCKOUTS.values(), ids=LOCKOUTS)
def test_rejected_calls_are_failing_only_if_no_stranger_could_cause_them(nodes, state, kinds):
    verdict = verdict_of(nodes, with_causes=True)
    assert (verdict.state, [each.kind for each in verdict.findings if each.severity != "note"]) == (state, kinds)


def leased(address="a", *, lease_ms=50, wait_ms=50, needed_ms=0, **more):
    return node(address, lease={"stored": {"lease_ms": lease_ms, "wait_ms": wait_ms}, "needed_ms": needed_ms}, **more)


WAITING = step(lease_calls=1000, lease_waits=600)


@pytest.mark.parametrize(
    ("nodes", "state", "kinds"),
    [
        ([leased(lease_ms=0, wait_ms=0), node("b")], "healthy", []),
        ([leased(), ClusterNode(address="b", state="unreachable")], "failing", ["node_unreachable"]),
        ([node(lease={}), leased("b", wait_ms=400)], "degraded", ["lease_unfinished"]),
        ([leased(needed_ms=350, now=WAITING)], "degraded", ["lease_too_short"]),
        ([leased(needed_ms=350, earlier=WAITING)], "healthy", []),
        ([leased(now=WAITING)], "healthy", []),
    ],
)
def test_problems_of_the_read_lease_give_their_findings(nodes, state, kinds):
    assert judged(*nodes) == (state, kinds)


def test_unequal_outage_bounds_are_reported_with_their_nodes():
    bounded = [node(name, max_outage_staleness_s=120) for name in "ab"]
    assert judged(*bounded, node("without the field")) == ("healthy", [])
    [finding] = verdict_of([*bounded, node("c", max_outage_staleness_s=0)], with_causes=True).findings
    assert (finding.severity, finding.kind, sorted(finding.nodes)) == ("degraded", "outage_bounds_differ", [*"abc"])
    assert finding.text.endswith("service.max_outage_staleness: 0 s on c; 120 s on a, b.")


@pytest.mark.parametrize(("needed_ms", "advice"), [(1000, "ringward lease set 1000ms"), (2000, "No lease up to")])
def test_the_farthest_node_decides_which_lease_would_do(needed_ms, advice):
    nodes = [leased(), leased("b", needed_ms=100, now=WAITING), leased("c", needed_ms=needed_ms, now=WAITING)]
    [finding] = verdict_of(nodes, with_causes=True).findings
    assert finding.nodes == ["b", "c"]
    assert "60 %" in finding.text
    assert advice in finding.advice
