"""Objectives of availability and latency."""

from __future__ import annotations

from collections.abc import Iterator

from tests.observability.stories.story import Story, nodes

OUTCOMES = 'ringward_call_outcomes_total{<a>, kind="%s", outcome="%s"}'
CHECKS = 'ringward_request_duration_seconds_%s{<a>, transport="grpc", rpc="base.v1.Permission/Check"%s}'


def _calls(good: str, failed: str = "0x6000", *, kind: str = "check") -> dict[str, str]:
    return {OUTCOMES % (kind, "ok"): good, OUTCOMES % (kind, "failed"): failed}


def _checks(total: str, fast: str) -> dict[str, str]:
    return {
        CHECKS % ("bucket", ', le="0.1"'): fast,
        CHECKS % ("bucket", ', le="+Inf"'): total,
        CHECKS % ("count", ""): total,
    }


def _of(rpc: str, series: dict[str, str]) -> dict[str, str]:
    return {name.replace("base.v1.Permission/Check", rpc): values for name, values in series.items()}


def _readiness(title: str, values: str, at: str, *, fires: bool) -> Story:
    return Story("RingwardErrorBudgetFast", title, nodes("ringward_ready", values), at, ("",) * fires, "15s")


def _days_later(title: str, *up: str, fires: bool) -> Iterator[Story]:
    """The node a exports its last metrics after an hour. up: of a, and of the job's other targets."""
    series = nodes("ringward_ready", "1x2 stale") | nodes("up", *up)
    for alert in ("RingwardErrorBudgetFast", "RingwardErrorBudgetSlow"):
        yield Story(alert, title, series, "34h", ("",) * fires, "30m")


BUDGETS = (
    *_days_later("removed from a shared job", "1x2 stale", "1x70", fires=False),
    *_days_later("removed, and another program is down", "1x2 stale", "1x70", "0x70", fires=False),
    *_days_later("removed, and another program has its address", "1x70", fires=False),
    *_days_later("down in a shared job", "1x2 0x70", "1x70", fires=True),
    *_days_later("replaced by a node that never starts", "1x2 stale", "_x3 0x70", fires=True),
    _readiness("no node is ready, and no call arrives", "1x20 0x20", "8m", fires=True),
    _readiness("all series vanish", "1x20 stale", "12m", fires=True),
    _readiness("the outage is over", "1 0x9 1x130", "34m", fires=False),
    _readiness("a new cluster takes long to start", "0x20 1x20", "7m", fires=False),
    _readiness("the only node of a new cluster restarts", "1x20 0 stale 1x20", "8m", fires=False),
    *(
        Story(
            "RingwardErrorBudgetFast", f"{kind} fails", _calls("0+30000x24", "0+3000x24", kind=kind), "2h", ("",), "5m"
        )
        for kind in ("write", "other")
    ),
    Story(
        "RingwardLatencyBudgetFast",
        "a fifth of AuthZEN evaluations is slow",
        _of("access/v1/evaluation", _checks("0+30000x40", "0+24000x40")),
        "2h",
        ("",),
        "5m",
    ),
    # 100 calls a second; from the second hour on 2 of them fail.
    Story(
        "RingwardErrorBudgetFast", "2 % fail for an hour", _calls("0+30000x40", "0x12 500+600x28"), "2h30m", ("",), "5m"
    ),
    Story("RingwardErrorBudgetFast", "1 % fail for six hours", _calls("0+30000x100", "0+300x100"), "8h", ("",), "5m"),
    Story("RingwardErrorBudgetFast", "0.1 % fail, as they may", _calls("0+30000x100", "0+30x100"), "8h", (), "5m"),
    Story(
        "RingwardErrorBudgetFast",
        "2 % failed, and it is over",
        _calls("0+30000x60", "0+600x24 14400x36"),
        "2h30m",
        (),
        "5m",
    ),
    Story("RingwardErrorBudgetFast", "one of few calls fails", _calls("0+1x60", "0x30 1x30"), "3h", (), "5m"),
    Story(
        "RingwardErrorBudgetFast",
        "what fails is the callers' fault",
        _calls("0+30000x60") | {OUTCOMES % ("check", outcome): "0+9000x60" for outcome in ("invalid", "refused")},
        "3h",
        (),
        "5m",
    ),
    Story("RingwardErrorBudgetSlow", "0.4 % fail for a day", _calls("0+30000x300", "0+120x300"), "25h", ("",), "5m"),
    Story(
        "RingwardErrorBudgetSlow",
        "0.15 % fail for three days",
        _calls("0+180000x150", "0+270x150"),
        "74h",
        ("",),
        "30m",
    ),
    Story(
        "RingwardErrorBudgetSlow", "0.05 % fail for three days", _calls("0+180000x150", "0+90x150"), "74h", (), "30m"
    ),
    Story(
        "RingwardLatencyBudgetFast",
        "a fifth is slow for an hour",
        _checks("0+30000x40", "0+24000x40"),
        "2h",
        ("",),
        "5m",
    ),
    Story(
        "RingwardLatencyBudgetFast",
        "8 % are slow for six hours",
        _checks("0+30000x100", "0+27600x100"),
        "8h",
        ("",),
        "5m",
    ),
    Story("RingwardLatencyBudgetFast", "1 % is slow", _checks("0+30000x100", "0+29700x100"), "8h", (), "5m"),
    Story(
        "RingwardLatencyBudgetFast",
        "two of few checks are slow",
        _checks("0+1x60", "0+1x20 20x2 23+1x36"),
        "3h",
        (),
        "5m",
    ),
    Story(
        "RingwardLatencyBudgetSlow", "4 % are slow for a day", _checks("0+30000x300", "0+28800x300"), "25h", ("",), "5m"
    ),
    Story(
        "RingwardLatencyBudgetSlow", "half a percent is slow", _checks("0+30000x300", "0+29850x300"), "25h", (), "5m"
    ),
)
