"""Defines the overview dashboard, which shows whether the service is healthy and where to look if it is not."""

from __future__ import annotations

from helm.dashboards.calls import CALLS, CLIENT_ERRORS, DURATIONS, FAULTS, IN_PROGRESS, objective_rates
from helm.dashboards.now import NOW
from helm.dashboards.panels import Dashboard, Panel, PanelQuery, PanelRow, PanelStyle, Unit


def _with_zone(by_node: str) -> str:
    """Return a query that sums a per-node query by the zone of each node."""
    return (
        f"sum by (zone) (({by_node}) * on (namespace, job, instance) group_left (zone) ringward_build_info{{<nodes>}})"
    )


def _quantile(quantile: float, buckets: str, *by: str) -> str:
    return f"histogram_quantile({quantile}, sum by ({', '.join(('le', *by))}) (rate({buckets}[$__rate_interval])))"


def _burn_rate(window: str) -> str:
    """Return the burn rate that the alerts use, or that of the calls alone if the rules are not installed."""
    failed, counted = objective_rates(window)
    recorded = f"max(namespace_job:ringward_requests_failed:ratio_rate{window}{{<cluster>}})"
    return f"({recorded} or (sum({failed}) or vector(0)) / sum({counted})) / 0.001"


def _outcomes_of(kind: str, title: str, otherwise: str) -> Panel:
    rate = f'rate(ringward_call_outcomes_total{{<nodes>, kind="{kind}"}}[$__rate_interval])'
    return Panel(
        title,
        "ok, and a few invalid ones, which are their callers' mistakes. Covers all APIs, whichever RPCs are selected.",
        f"refused: overload or a limit, see “Rejected calls”. failed: {otherwise}",
        (PanelQuery(f"sum by (outcome) ({rate})", "{{outcome}}"),),
        Unit.CALLS_PER_SECOND,
        PanelStyle.STACK,
    )


_FAILED, _COUNTED = objective_rates("$__rate_interval")

_FINDINGS = PanelRow(
    "What the nodes report",
    (
        Panel(
            "Findings",
            "Empty, but for moments during a rollout. Each line counts the nodes that report a finding.",
            "Run `ringward cluster status`, which explains each finding, and see RingwardFinding in the runbook.",
            (
                PanelQuery(
                    'sum by (severity, kind) (ringward_finding{<nodes>, severity=~"failing|degraded"}) > 0',
                    "{{severity}}: {{kind}}",
                ),
            ),
            width=24,
        ),
    ),
)

_KINDS = PanelRow(
    "How calls end, by kind",
    (
        _outcomes_of("check", "Checks, lookups and list filters", "see RingwardChecksFailing in the runbook."),
        _outcomes_of("write", "Writes", "see RingwardWritesFailing in the runbook."),
        _outcomes_of("other", "Other calls", "see RingwardOtherCallsFailing in the runbook."),
    ),
)

_REQUESTS = PanelRow(
    "Calls: rate, errors, duration",
    (
        Panel(
            "Calls by RPC",
            "The mix of RPCs changes slowly.",
            "An RPC that jumps is one caller more often than many: limit it, or find it by the traces.",
            (PanelQuery(f"sum by (rpc) (rate({CALLS}[$__rate_interval]))", "{{rpc}}"),),
            Unit.CALLS_PER_SECOND,
            PanelStyle.STACK,
        ),
        Panel(
            "Failed, by code",
            "Empty, but for single calls while a node is restarted.",
            "UNAVAILABLE: the database or a starting node. DEADLINE_EXCEEDED: too slow, or deadlines too short. "
            "INTERNAL: a bug, and the log has the error.",
            (PanelQuery(f"sum by (rpc, code) (rate({FAULTS}[$__rate_interval])) > 0", "{{code}} {{rpc}}"),),
            Unit.CALLS_PER_SECOND,
        ),
        Panel(
            "Turned away or ended by callers, by code",
            "Little, and steady: callers make mistakes.",
            "RESOURCE_EXHAUSTED: a limit, see “Rejected calls”. UNAUTHENTICATED after a change of keys: "
            "callers have the old ones. INVALID_ARGUMENT after a release: a caller's, or a schema that lost something. "
            "CANCELLED: callers gave up, perhaps because calls hang.",
            (PanelQuery(f"sum by (rpc, code) (rate({CLIENT_ERRORS}[$__rate_interval]))", "{{code}} {{rpc}}"),),
            Unit.CALLS_PER_SECOND,
        ),
        Panel(
            "How long calls take",
            "Steady; the 99th percentile within a few times the median, or near the read lease if one is set.",
            "Points are traces of single calls: open one far up to see in which node, read or peer its time went.",
            (
                PanelQuery(_quantile(0.5, DURATIONS), "50 %"),
                PanelQuery(_quantile(0.9, DURATIONS), "90 %"),
                PanelQuery(_quantile(0.99, DURATIONS), "99 %", exemplars=True),
            ),
            Unit.SECONDS,
        ),
        Panel(
            "How long calls take, all of them",
            "One dark band low down: answers of the cache; a lighter one above: those that were worked out.",
            "A band that moves up is the database or a busy node; one that appears far up is something new that waits.",
            (PanelQuery(f"sum by (le) (increase({DURATIONS}[$__rate_interval]))", "{{le}}"),),
            Unit.SECONDS,
            PanelStyle.HEATMAP,
        ),
        Panel(
            "99th percentile by RPC",
            "Checks in milliseconds; lookups and expansions longer, by how much they find.",
            "One RPC alone: its callers ask for more, or a schema got deeper. All: the database or the nodes.",
            (PanelQuery(_quantile(0.99, DURATIONS, "rpc"), "{{rpc}}"),),
            Unit.SECONDS,
        ),
        Panel(
            "In progress",
            "About the rate of calls times their duration; streams of Watch for as long as they are followed.",
            "Growing without end: calls wait for something, most often the database.",
            (PanelQuery(f"sum by (rpc) ({IN_PROGRESS})", "{{rpc}}"),),
        ),
        Panel(
            "Rejected calls",
            "Empty.",
            "rate_limit and *_at_once: callers ask more than is allowed; raise the limit if the nodes are idle, else "
            "add nodes. overload: add nodes. unauthenticated: somebody has no key, or an old one.",
            (
                PanelQuery(
                    "sum by (reason) (rate(ringward_requests_refused_total{<nodes>}[$__rate_interval]))", "{{reason}}"
                ),
            ),
            Unit.CALLS_PER_SECOND,
        ),
        Panel(
            "Budget of errors, how fast it is spent",
            "Below 1: at that rate the 0.1 % that may fail lasts for the whole month. Covers the whole cluster, and "
            "includes time without a ready node. Without the alert rules, it shows only the selected nodes' failures.",
            "14.4 for an hour is 2 % of the month, and somebody is paged: see RingwardErrorBudgetFast in the runbook.",
            (PanelQuery(_burn_rate("1h"), "over the last hour"), PanelQuery(_burn_rate("6h"), "over six hours")),
            warns_at=1,
            alarms_at=14.4,
        ),
    ),
)

_CACHE = PanelRow(
    "What calls need",
    (
        Panel(
            "The cache",
            "Mostly hits; misses after a start and when a new caller comes.",
            "closed follows the writes: what an answer depends on has been written. Many misses while entries are "
            "evicted: the cache is too small, see “Ringward: storage”.",
            (
                PanelQuery(
                    "sum by (result) (rate(ringward_cache_lookups_total{<nodes>}[$__rate_interval]))", "{{result}}"
                ),
            ),
            Unit.PER_SECOND,
            PanelStyle.STACK,
        ),
        Panel(
            "Where checks are answered",
            "In a cluster of n nodes about 1/n own; the rest near or passed on. Empty for a single node.",
            "fallen back: the owner gave no answer, and each of these cost its caller time: see “Ringward: cluster”.",
            (
                PanelQuery(
                    "sum by (route) (rate(ringward_checks_routed_total{<nodes>}[$__rate_interval]))", "{{route}}"
                ),
                PanelQuery("sum(rate(ringward_checks_fallen_back_total{<nodes>}[$__rate_interval]))", "fallen back"),
            ),
            Unit.CALLS_PER_SECOND,
        ),
        Panel(
            "How long the store takes to answer",
            "About a millisecond, and the same for all nodes of a zone.",
            "All nodes: the database is slow or its host busy. One: its network. See “Ringward: storage”.",
            (PanelQuery("ringward_store_ping_seconds{<nodes>}", "{{instance}}"),),
            Unit.SECONDS,
            alarms_at=0.25,
        ),
    ),
)

_NODES = PanelRow(
    "The nodes",
    (
        Panel(
            "Ready",
            "1 for each node.",
            "0: the node says why in its log and in “How it stands with nodes” of “Ringward: cluster”. A line that "
            "ends: the node is gone.",
            (PanelQuery("ringward_ready{<nodes>}", "{{instance}}"),),
            highest=1,
        ),
        Panel(
            "Members each node sees",
            "One line: all nodes see all of them.",
            "Lines apart for more than a minute: nodes do not see each other; see “Ringward: cluster”. Checks are "
            "right nevertheless, but the cache works worse.",
            (PanelQuery("sum by (instance) (ringward_cluster_members{<nodes>})", "{{instance}}"),),
        ),
        Panel(
            "CPU",
            "Below 0.7 of a core, so that another node's share can be taken over.",
            "Near 1: the node is full; add nodes. One node alone: a hot key, or a balancer that prefers it.",
            (PanelQuery("rate(process_cpu_seconds_total{<nodes>}[$__rate_interval])", "{{instance}}"),),
            warns_at=0.7,
            alarms_at=0.95,
        ),
        Panel(
            "Calls by node",
            "The same for all nodes.",
            "A node with none is out of the balancer: is it ready? gRPC clients that keep one connection stay where "
            "they are: let them balance, or bound the age of connections.",
            (PanelQuery(f"sum by (instance) (rate({CALLS}[$__rate_interval]))", "{{instance}}"),),
            Unit.CALLS_PER_SECOND,
        ),
        Panel(
            "Calls by zone",
            "By the number of nodes in each zone.",
            "A zone without calls: its balancer or its nodes are gone.",
            (
                PanelQuery(
                    _with_zone(f"sum by (namespace, job, instance) (rate({CALLS}[$__rate_interval]))"), "{{zone}}"
                ),
            ),
            Unit.CALLS_PER_SECOND,
            PanelStyle.STACK,
        ),
        Panel(
            "Failed by node",
            "Empty.",
            "One node: restart or remove it, and read its log. All: what they share, the database above all.",
            (PanelQuery(f"sum by (instance) ({_FAILED}) / sum by (instance) ({_COUNTED}) > 0", "{{instance}}"),),
            Unit.RATIO,
            warns_at=0.001,
            alarms_at=0.01,
        ),
        Panel(
            "99th percentile by node",
            "Lines close together.",
            "One far above: that node is busy (“Ringward: node”) or far from the database.",
            (PanelQuery(_quantile(0.99, DURATIONS, "instance"), "{{instance}}"),),
            Unit.SECONDS,
        ),
        Panel(
            "Failed by zone",
            "Empty.",
            "One zone: its network or its replica.",
            (PanelQuery(_with_zone(f"sum by (namespace, job, instance) ({_FAILED}) > 0"), "{{zone}}"),),
            Unit.CALLS_PER_SECOND,
        ),
        Panel(
            "Event loop lag, 99th percentile",
            "Below 10 ms.",
            "Every call of the node waits for it: see “Ringward: node”.",
            (
                PanelQuery(
                    _quantile(0.99, "ringward_event_loop_lag_seconds_bucket{<nodes>}", "instance"),
                    "{{instance}}",
                ),
            ),
            Unit.SECONDS,
            warns_at=0.05,
            alarms_at=0.25,
        ),
    ),
)

OVERVIEW = Dashboard(
    "overview",
    "Ringward: overview",
    "Whether the service is well, and where to look if not.",
    (NOW, _FINDINGS, _KINDS, _REQUESTS, _CACHE, _NODES),
    picks_rpc=True,
)
