"""Failures and refusals of checks, writes and other calls."""

from __future__ import annotations

from collections.abc import Iterator

from tests.observability.stories.story import Story

_ALERT_OF = {"check": "RingwardChecksFailing", "write": "RingwardWritesFailing", "other": "RingwardOtherCallsFailing"}
_FIRES = ("",)
_STEADY = "0+6000x150"
_NEVER = "0x150"
_EACH_20_MINUTES = "0x9 1x19 2x19 3x19 4x90"  # at 10, 30, 50 and 70 minutes


def _calls(kind: str, **outcomes: str) -> dict[str, str]:
    """Return a node's series, with the given outcomes of one kind. The other kinds have many good calls."""
    series = {}
    for each in _ALERT_OF:
        given = outcomes if each == kind else {"ok": _STEADY}
        for outcome in ("ok", "failed", "refused", "invalid"):
            name = f'ringward_call_outcomes_total{{<a>, kind="{each}", outcome="{outcome}"}}'
            series[name] = given.get(outcome, _NEVER)
    return series


def _of_any_kind(kind: str, alert: str) -> Iterator[Story]:
    # From 10 to 30 minutes.
    outage = _calls(kind, ok="0+60x10 600x19 660+60x20", failed="0x10 60+60x19 1200x20")
    yield Story(alert, "all fail, but are under 1 % of the calls", outage, "14m" if kind != "other" else "16m", _FIRES)
    yield Story(alert, "the fault ended three minutes ago", outage, "33m")
    yield Story(alert, "2 % fail", _calls(kind, ok=_STEADY, failed="0+120x30"), "10m", _FIRES)
    yield Story(alert, "0.1 % fail", _calls(kind, ok=_STEADY, failed="0+6x30"), "10m")
    yield Story(alert, "a caller sends only bad requests", _calls(kind, invalid=_STEADY), "10m")
    yield Story(alert, "bad requests hide nothing", _calls(kind, failed="0+6x30", invalid=_STEADY), "10m", _FIRES)
    yield Story(alert, "there are no calls", _calls(kind), "10m")
    yield Story(alert, "the node restarts", _calls(kind, ok="0+60x4 0+60x20", failed="9x4 0x20"), "10m")
    for at in ("12m", "13m", "15m"):
        yield Story(alert, "a short failover", _calls(kind, ok=_STEADY, failed="0x9 3000x30"), at)
        yield Story(alert, "a rare call succeeds when retried", _calls(kind, ok="0x9 1x30", failed="0x9 1x30"), at)
    for other in sorted(_ALERT_OF.keys() - {kind}):
        yield Story(alert, f"only calls of the kind {other} fail", _calls(other, failed=_STEADY), "10m")


def _of_rare_writes(alert: str) -> Iterator[Story]:
    # Writes succeed at 5 and at 90 minutes.
    rare = _calls("write", ok="0x4 1x84 2x60", failed=_EACH_20_MINUTES)
    for at in ("13m", "29m", "49m", "89m"):
        yield Story(alert, "three writes an hour all fail", rare, at, _FIRES)
    yield Story(alert, "the next rare write succeeds", rare, "91m")
    yield Story(alert, "nobody has written for an hour", _calls("write", failed=_EACH_20_MINUTES), "135m")


def _of_rare_reads(kind: str, alert: str) -> Iterator[Story]:
    rare = _calls(kind, failed=_EACH_20_MINUTES)
    yield Story(alert, "a single call fails", rare, "16m")
    yield Story(alert, "the third call of an hour fails", rare, "56m", _FIRES)
    yield Story(alert, "nobody has called for a quarter of an hour", rare, "88m")
    yield Story(alert, "the next rare call succeeds", _calls(kind, ok="0x56 1x9", failed=_EACH_20_MINUTES), "58m")


def _of_refusals(alert: str) -> Iterator[Story]:
    for kind in _ALERT_OF:
        refusals = _calls(kind, ok="0x20 60+60x20", refused="0+60x20 1200x20")
        yield Story(alert, "all are refused, but are under 1 % of the calls", refusals, "10m", (f'kind="{kind}"',))
        yield Story(alert, "the refusals ended three minutes ago", refusals, "23m")
    yield Story(alert, "1 % are refused", _calls("check", ok=_STEADY, refused="0+60x30"), "10m")
    yield Story(alert, "a caller sends only bad requests", _calls("write", invalid=_STEADY), "10m")


KINDS_OF_CALLS = (
    *(story for kind, alert in _ALERT_OF.items() for story in _of_any_kind(kind, alert)),
    *_of_rare_writes(_ALERT_OF["write"]),
    *_of_rare_reads("check", _ALERT_OF["check"]),
    *_of_rare_reads("other", _ALERT_OF["other"]),
    *_of_refusals("RingwardCallsRefused"),
)
