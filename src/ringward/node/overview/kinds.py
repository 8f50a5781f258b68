"""Lists the kinds of findings, which are also the labels of the metric ``ringward_finding``.

tests/node/overview/test_kinds.py compares this list with the findings in the source, and with those in
docs/reference/alerts.md.
"""

from __future__ import annotations

from collections.abc import Mapping

SEVERITIES = ("failing", "degraded", "unknown", "note")
"""Worst first."""

_FAILING = ("failing",)
_DEGRADED = ("degraded",)
_EITHER = ("failing", "degraded")
_UNKNOWN = ("unknown",)
_NOTE = ("note",)

FINDING_KINDS: Mapping[str, tuple[str, ...]] = {
    # Calls
    "checks_failing": _EITHER,
    "checks_refused": _EITHER,
    "writes_failing": _EITHER,
    "writes_refused": _EITHER,
    "other_calls_failing": _DEGRADED,
    "other_calls_refused": _DEGRADED,
    "checks_failed_earlier": _DEGRADED,
    "checks_refused_earlier": _DEGRADED,
    "writes_failed_earlier": _DEGRADED,
    "writes_refused_earlier": _DEGRADED,
    "other_calls_failed_earlier": _DEGRADED,
    "other_calls_refused_earlier": _DEGRADED,
    "checks_slow": _DEGRADED,
    "checks_invalid": _NOTE,
    "writes_invalid": _NOTE,
    "other_calls_invalid": _NOTE,
    # Keys and certificates
    "callers_locked_out": _EITHER,
    "all_calls_rejected": _DEGRADED,
    "revoked_key_used": _NOTE,
    "key_file_invalid": _DEGRADED,
    "issuer_keys_stale": _DEGRADED,
    "certificate_expired": _FAILING,
    "certificate_not_yet_valid": _FAILING,
    "ca_expired": _FAILING,
    "certificate_expiring": _DEGRADED,
    "ca_expiring": _DEGRADED,
    "certificate_file_invalid": _DEGRADED,
    # Nodes
    "node_unreachable": _EITHER,
    "node_left": ("degraded", "note"),
    "node_refused": _EITHER,
    "node_not_serving": _DEGRADED,
    "cpu_high": _DEGRADED,
    "cpu_shortage": _DEGRADED,
    "memory_high": _DEGRADED,
    "owner_silent": _DEGRADED,
    "membership_backend_lost": _DEGRADED,
    "join_failing": ("degraded", "note"),
    "rate_limit_not_shared": _DEGRADED,
    "decisions_lost": _DEGRADED,
    "telemetry_lost": _DEGRADED,
    "log_lines_lost": _DEGRADED,
    "node_started": _NOTE,
    # The database
    "store_failing": _FAILING,
    "commits_unacknowledged": _FAILING,
    "database_slow": _DEGRADED,
    "lease_too_short": _DEGRADED,
    "lease_unfinished": _DEGRADED,
    "database_login_failing": _DEGRADED,
    "clock_skew": _DEGRADED,
    "replica_unused": _DEGRADED,
    "node_warning": _DEGRADED,
    "replica_lagging": _DEGRADED,
    "watch_lagging": _DEGRADED,
    "not_ready_for_outage": _DEGRADED,
    "outage_bounds_differ": _DEGRADED,
    "garbage_collection_failing": _DEGRADED,
    "retention_failing": _DEGRADED,
    # What a node does not report
    "calls_unknown": _UNKNOWN,
}
"""Every kind of finding, with the severities that it can have."""
