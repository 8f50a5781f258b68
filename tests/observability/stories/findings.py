"""Findings that nodes export."""

from __future__ import annotations

from tests.observability.stories.story import Story, nodes

_PAGE = ('severity="critical"',)
_WARNING = ('severity="warning"',)


def _found(kind: str, severity: str, values: str = "0x9 1x30") -> dict[str, str]:
    """Node a has the finding, and node b does not."""
    return nodes("ringward_finding", values, "0x40", labels=f', kind="{kind}", severity="{severity}"')


def _accepted(*values: str, kind: str = "check") -> dict[str, str]:
    return nodes("ringward_call_outcomes_total", *values, labels=f', kind="{kind}", outcome="ok"')


_KEYS_LOST = _found("callers_locked_out", "failing")
_REJECTED = _found("all_calls_rejected", "degraded")
_UNTIL_THEN = "0+60x9 540x30"
_ALWAYS = "0+60x40"
_NEVER = "0x40"

FINDINGS = (
    *(
        Story("RingwardFinding", title, series, "16m", firing)
        for title, series, firing in (
            ("the password is stale", _found("database_login_failing", "degraded"), _WARNING),
            ("a kind of a later release", _found("something_new", "failing"), _PAGE),
            ("one node has lost its keys", _KEYS_LOST, _WARNING),
            ("a node is busy for three minutes", _found("cpu_high", "degraded", "0x13 1x2 0x20"), ()),
            ("one node is lost", _found("node_unreachable", "failing"), _WARNING),
            ("some node is always starting", _found("node_unreachable", "degraded"), ()),
            ("a note", _found("checks_invalid", "note"), ()),
            ("a kind with its own alert", _found("writes_failing", "failing"), ()),
        )
    ),
    *(
        Story("RingwardCallersLockedOut", title, series, "16m", firing)
        for title, series, firing in (
            ("the only node with callers has lost its keys", _KEYS_LOST | _accepted(_UNTIL_THEN, _NEVER), _PAGE),
            ("only the operator's key works", _KEYS_LOST | _accepted(_ALWAYS, kind="other"), _PAGE),
            ("nodes restart with wrong keys", _REJECTED | _accepted("0+60x9 0x30", "0+60x9 stale"), _PAGE),
            ("another node accepts calls", _KEYS_LOST | _accepted(_UNTIL_THEN, _ALWAYS), ()),
            ("a stranger calls an idle node", _REJECTED | _accepted(_NEVER, _ALWAYS), ()),
            ("a stranger calls an idle cluster", _REJECTED | _accepted(_NEVER, _NEVER), ()),
            ("a stranger follows a single good call", _REJECTED | _accepted("0x8 1x30"), ()),
            ("a stranger comes long after the callers", _REJECTED | _accepted("0 600x39"), ()),
        )
    ),
    *(
        Story(
            "RingwardCallersLockedOut",
            title,
            _found("all_calls_rejected", "degraded", "0x80 1x30")
            | _accepted("0+60x79 4740x30")
            | nodes("ringward_call_outcomes_total", invalid, labels=', kind="check", outcome="invalid"'),
            "100m",
            firing,
        )
        for title, invalid, firing in (
            ("the callers stop, and a stranger goes on", "0+10x110", ()),
            ("the callers are rejected beside a stranger", "0+10x79 860+70x30", _PAGE),
        )
    ),
)
