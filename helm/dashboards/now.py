"""Defines the overview's first row: numbers that describe the present, or else are unknown.

A query without a result is drawn as a grey "unknown". Two rules keep a number from looking better than what is known:

- A node counts only while it reports. A rate alone would repeat its last samples until they left the window.
- While any node is silent, a good share of failures or latency is withheld, since the silent node may be the one that
  fails. A bad one stays.
"""

from __future__ import annotations

from helm.dashboards.calls import CALLS, DURATIONS, OBJECTIVE_DURATIONS, objective_rates
from helm.dashboards.panels import Panel, PanelQuery, PanelRow, PanelStyle, Unit

# If samples just stop arriving, as with a broken remote write, Prometheus repeats the last one for five minutes.
_RECENT = "last_over_time(up{<nodes>}[$__rate_interval])"
_TARGETS = f"(up{{<nodes>}} and {_RECENT})"
_REPORTING = f"({_TARGETS} == 1)"

_ANY_NODE = "ringward_ready{<nodes>}"  # one series for each node

_UNKNOWN = "Unknown if there are none, or while a node does not report."


def _of_reporting(series: str) -> str:
    return f"{series} and on (namespace, job, instance) {_REPORTING}"


def _rate(counter: str) -> str:
    return _of_reporting(f"rate({counter}[$__rate_interval])")


def _outcomes(matchers: str) -> str:
    return f"ringward_call_outcomes_total{{<nodes>, {matchers}}}"


def _share(part: str, whole: str) -> str:
    return _share_of_rates(f"rate({part}[$__rate_interval])", f"rate({whole}[$__rate_interval])")


def _share_of_rates(part: str, whole: str) -> str:
    return f"(sum({_of_reporting(part)}) or vector(0)) / sum({_of_reporting(whole)})"


def _percentile(buckets: str) -> str:
    return f"histogram_quantile(0.99, sum by (le) ({_rate(buckets)}))"


def _withheld_if_partial(value: str, *, below: float) -> tuple[PanelQuery]:
    """Return a query that drops a value under ``below``, unless every node reports."""
    is_partial = f"scalar(count(up{{<nodes>}}) > bool count({_of_reporting(_ANY_NODE)}))"
    return (PanelQuery(f"({value}) >= {below} * {is_partial}"),)


def _bad_share(title: str, healthy: str, otherwise: str, *, share: str) -> Panel:
    return Panel(
        title,
        f"{healthy} {_UNKNOWN}",
        otherwise,
        _withheld_if_partial(share, below=0.001),
        Unit.RATIO,
        PanelStyle.NUMBER,
        width=4,
        warns_at=0.001,
        alarms_at=0.01,
    )


def _failed_share(kind: str, title: str, alert: str) -> Panel:
    failed = _outcomes(f'kind="{kind}", outcome="failed"')
    attempted = _outcomes(f'kind="{kind}", outcome=~"ok|failed"')
    healthy = "0, over all APIs. Calls whose callers gave up waiting count as failed."
    return _bad_share(title, healthy, f"See {alert} in the runbook.", share=_share(failed, attempted))


_FAILED_WRITES = _outcomes('kind="write", outcome="failed"')
_CACHE_HITS = 'ringward_cache_lookups_total{<nodes>, result="hit"}'

NOW = PanelRow(
    "Now",
    (
        Panel(
            "Nodes that are not ready",
            "None. A node that does not report counts as not ready.",
            "Row “The nodes” below tells which, and “Ringward: cluster” how it stands with them.",
            (PanelQuery(f"count({_TARGETS}) - (sum({_of_reporting(_ANY_NODE)}) or vector(0))"),),
            form=PanelStyle.NUMBER,
            width=4,
            warns_at=1,
            alarms_at=2,
        ),
        Panel(
            "Nodes that report",
            "As many as were deployed.",
            "The others are down, hang, or are unknown to Prometheus: look at the deployment and at its targets.",
            (PanelQuery(f"count({_REPORTING})"),),
            form=PanelStyle.NUMBER,
            width=4,
        ),
        Panel(
            "Calls",
            "As usual for the hour.",
            "A sudden fall means that callers do not reach the nodes: look at the balancer and at DNS.",
            (PanelQuery(f"sum({_rate(CALLS)})"),),
            Unit.CALLS_PER_SECOND,
            PanelStyle.NUMBER,
            width=4,
        ),
        Panel(
            "Calls, 99th percentile",
            "As usual for the mix of RPCs. Includes bulk checks, lookups, list filters and writes.",
            "“99th percentile by RPC” below tells which calls are slow.",
            (PanelQuery(_percentile(DURATIONS)),),
            Unit.SECONDS,
            PanelStyle.NUMBER,
            width=4,
        ),
        Panel(
            "Single checks, 99th percentile",
            f"A few milliseconds, and never beyond 100, the objective. {_UNKNOWN}",
            "Compare with the cache and the database below: few hits or a slow database show there.",
            _withheld_if_partial(_percentile(OBJECTIVE_DURATIONS), below=0.05),
            Unit.SECONDS,
            PanelStyle.NUMBER,
            width=4,
            warns_at=0.05,
            alarms_at=0.1,
        ),
        Panel(
            "Checks the cache answers",
            "As usual; half and more where the same things are asked again.",
            "“The cache” below tells whether answers are missing or were closed by writes.",
            (PanelQuery(_share(_CACHE_HITS, "ringward_cache_lookups_total{<nodes>}")),),
            Unit.RATIO,
            PanelStyle.NUMBER,
            width=4,
            warns_at=0.3,
            alarms_at=0.1,
            is_low_bad=True,
        ),
        _bad_share(
            "Calls that failed",
            "Below 0.1 %, which is what the availability objective allows in the long run.",
            "“Failed, by code” below tells how; UNAVAILABLE is most often the database, DEADLINE_EXCEEDED overload. "
            "Callers that gave up waiting count too. Covers all APIs, whichever RPCs are selected.",
            share=_share_of_rates(*objective_rates("$__rate_interval")),
        ),
        _failed_share("check", "Checks that failed", "RingwardChecksFailing"),
        _failed_share("write", "Writes that failed", "RingwardWritesFailing"),
        Panel(
            "Failed writes, last hour",
            "0. This shows failures also where writes are rare. Unknown while a node does not report.",
            "Make sure that applications have repeated them: see RingwardWritesFailing in the runbook.",
            _withheld_if_partial(f"round(sum(increase({_FAILED_WRITES}[1h])))", below=1),
            form=PanelStyle.NUMBER,
            width=4,
            warns_at=1,
        ),
        _failed_share("other", "Other calls that failed", "RingwardOtherCallsFailing"),
        _bad_share(
            "Calls that were refused",
            "0, over all APIs.",
            "The nodes are overloaded, or at a limit: see “Rejected calls” below.",
            share=_share(_outcomes('outcome="refused"'), _outcomes('outcome!="invalid"')),
        ),
    ),
)
