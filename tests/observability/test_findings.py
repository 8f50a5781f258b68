"""The verdict and the alerts agree: each alert has a finding or a reason to have none, and each finding a rule."""

from ringward.node.overview.kinds import FINDING_KINDS
from tests.support.alert_rules import ALERTS
from tests.support.promql import reads

_CALLS = ("checks", "writes", "other_calls")

FINDINGS_OF = {
    "RingwardWritesFailing": {"writes_failing", "writes_failed_earlier"},
    "RingwardChecksFailing": {"checks_failing", "checks_failed_earlier"},
    "RingwardOtherCallsFailing": {"other_calls_failing", "other_calls_failed_earlier"},
    "RingwardCallsRefused": {f"{calls}_{end}" for calls in _CALLS for end in ("refused", "refused_earlier")},
    "RingwardOverloaded": {"checks_refused"},
    "RingwardRateLimited": {f"{calls}_refused" for calls in _CALLS},
    "RingwardPoolExhausted": {f"{calls}_failing" for calls in _CALLS},
    "RingwardCallersLockedOut": {"callers_locked_out", "all_calls_rejected"},
    "RingwardUnauthenticatedCalls": {"all_calls_rejected"},
    "RingwardNoNodeReady": {"store_failing", "node_not_serving"},
    "RingwardNodeNotReady": {"store_failing", "node_not_serving"},
    "RingwardNodeGone": {"node_unreachable"},
    "RingwardZoneLost": {"node_unreachable"},
    "RingwardRingShrunk": {"node_unreachable"},
    "RingwardMemberRefused": {"node_refused"},
    "RingwardMembershipEngineLost": {"membership_backend_lost"},
    "RingwardDispatchFailing": {"owner_silent"},
    "RingwardBreakerOpen": {"owner_silent"},
    "RingwardClusterLimitApart": {"rate_limit_not_shared"},
    "RingwardCertificateExpiring": {"certificate_expiring"},
    "RingwardCertificateExpired": {"certificate_expired"},
    "RingwardKeyFileInvalid": {"key_file_invalid"},
    "RingwardLogLinesLost": {"log_lines_lost"},
    "RingwardTelemetryLost": {"telemetry_lost", "decisions_lost"},
    "RingwardStoreUnreachable": {"store_failing"},
    "RingwardNotReadyForOutage": {"not_ready_for_outage"},
    "RingwardClockSkew": {"clock_skew"},
    "RingwardReplicaLag": {"replica_lagging"},
    "RingwardReplicaUnused": {"replica_unused"},
    "RingwardWatchTailLag": {"watch_lagging"},
    "RingwardGarbageCollectionFailing": {"garbage_collection_failing"},
    "RingwardGarbageCollectionStuck": {"garbage_collection_failing"},
}

_HISTORY = "it needs hours of history, and a verdict looks back a minute"
_EARLY = "it warns of a cause early; once callers are affected, calls are found to be slow, refused or failing"
_VIEWS = "it compares the rings of all nodes, and a verdict starts from the ring of one"
_WORKER = "it is about sync workers, which are no nodes"
WITHOUT_FINDING = {
    "RingwardErrorBudgetFast": _HISTORY,
    "RingwardErrorBudgetSlow": _HISTORY,
    "RingwardLatencyBudgetFast": _HISTORY,
    "RingwardLatencyBudgetSlow": _HISTORY,
    "RingwardCacheHitsCollapsed": _HISTORY,
    "RingwardVersionsMixed": _HISTORY,
    "RingwardGarbagePilingUp": _HISTORY,
    "RingwardAbsent": "it is about what Prometheus can reach",
    "RingwardRestarting": "a node does not remember its earlier starts",
    "RingwardRingDisagreement": _VIEWS,
    "RingwardRingIncomplete": _VIEWS,
    "RingwardEventLoopLag": _EARLY,
    "RingwardFileDescriptors": _EARLY,
    "RingwardStoreSlow": _EARLY,
    "RingwardPoolWaits": _EARLY,
    "RingwardConcurrencyNearLimit": _EARLY,
    "RingwardSyncDown": _WORKER,
    "RingwardSyncLag": _WORKER,
    "RingwardSyncProblems": _WORKER,
    "RingwardSyncRowsRefused": _WORKER,
}

PARTLY_COVERED = {
    ("node_unreachable", "failing"): "its own alerts miss a single node that is cut off, or is no longer a target",
    ("callers_locked_out", "degraded"): "its own alert is only for a total lock-out",
    ("callers_locked_out", "failing"): "its own alert is silent while another node accepts calls",
    ("replica_unused", "degraded"): "its own alert is silent without reads",
}
REPEATS_ANOTHER = {"node_warning"}  # it always comes with a finding that names the cause

EXPRESSIONS = {alert["alert"]: alert["expr"] for alert in ALERTS}
WITH_OWN_ALERT = set().union(*FINDINGS_OF.values())
PAIRS = {(kind, severity) for kind, severities in FINDING_KINDS.items() for severity in severities}


def is_under_the_general_rule(kind, severity):
    return any(reads(EXPRESSIONS["RingwardFinding"], "ringward_finding", {"kind": kind, "severity": severity}))


def test_each_alert_has_either_a_finding_or_a_reason():
    assert sorted([*FINDINGS_OF, *WITHOUT_FINDING, "RingwardFinding"]) == sorted(EXPRESSIONS)


def test_the_findings_of_alerts_exist():
    assert FINDING_KINDS.keys() >= WITH_OWN_ALERT | REPEATS_ANOTHER


def test_the_general_rule_covers_exactly_the_problems_without_an_alert_of_their_own():
    covered = WITH_OWN_ALERT | REPEATS_ANOTHER
    left = {(kind, severity) for kind, severity in PAIRS if severity in ("failing", "degraded") and kind not in covered}
    assert {pair for pair in PAIRS if is_under_the_general_rule(*pair)} == left | PARTLY_COVERED.keys()
