"""Formats the output of ``ringward cluster``: tables for people, one JSON value for programs.

Members are shown as the called node sees them, all else as each node reports it. A description without the nodes'
``details`` leaves their figures unknown: ``?`` in a table, and null in JSON.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass
from datetime import datetime

from ringward.cli.admin_commands.cluster_overview import (
    busiest_json,
    busiest_table,
    lease_json,
    lease_table,
    print_verdict,
    verdict_json,
)
from ringward.cli.terminal import TextTable
from ringward.proto.ringward.v1.inspect_pb2 import (
    ClusterNode,
    DescribeClusterResponse,
    FindOwnerResponse,
    NodeLoad,
    PartialTenant,
)
from ringward.telemetry.call_outcomes import KINDS, OUTCOMES

_NOTHING = "-"
_UNKNOWN = "?"
_NO_ANSWER = "no answer"
_CALLS = {"check": "checks", "write": "writes", "other": "other calls"}


def members_table(found: DescribeClusterResponse) -> TextTable:
    """Return a table of the ring's members, followed by the nodes that are missing from the ring."""
    members = _members(found)
    absent = _absent(found)
    rows = [(*_member(one), _percent(one.share), _state_of(one) or _NO_ANSWER) for one in members]
    rows += [(one.address, one.zone or _NOTHING, *[_NOTHING] * 3, _state_of(one) or _NO_ANSWER) for one in absent]
    red_rows = [number for number, one in enumerate([*members, *absent]) if _is_silent(one)]
    heading = ("ADDRESS", "ZONE", "WEIGHT", "RELEASE", "SHARE", "STATE")
    return TextTable(heading, rows, right_aligned=frozenset({2, 4}), red_rows=frozenset(red_rows))


def refusals_table(found: DescribeClusterResponse) -> TextTable:
    """Return a table of the addresses that each node refuses as members."""
    return TextTable(("REFUSED", "BY", "REASON"), _refusals(found))


def unreachable_table(found: DescribeClusterResponse) -> TextTable:
    """Return a table of the nodes that did not answer."""
    return TextTable(("NO ANSWER", "REASON"), [(one.address, one.problem) for one in found.nodes if _is_silent(one)])


def members_json(found: DescribeClusterResponse) -> object:
    """Return the members, and the absent and refused nodes, as a JSON value."""
    members = [
        {
            "address": one.address,
            "zone": one.zone,
            "weight": _weight([one]),
            "release": one.release,
            "share_ratio": one.share,
            "state": _state_of(one),
            "silence": one.problem or None,
        }
        for one in _members(found)
    ]
    return {
        "asked": found.nodes[0].address,
        "members": members,
        "absent": [
            {"address": one.address, "zone": one.zone, "state": _state_of(one), "silence": one.problem or None}
            for one in _absent(found)
        ],
        "refused": [{"address": address, "by": by, "reason": reason} for address, by, reason in _refusals(found)],
    }


def zones_table(found: DescribeClusterResponse) -> TextTable:
    """Return a table of the zones, with their weights and shares of the ring."""
    rows = [
        (zone or _NOTHING, str(len(nodes)), str(_weight(nodes) or _UNKNOWN), _percent(_share(nodes)))
        for zone, nodes in _by_zone(found).items()
    ]
    return TextTable(("ZONE", "NODES", "WEIGHT", "SHARE"), rows, right_aligned=frozenset({1, 2, 3}))


def zones_json(found: DescribeClusterResponse) -> object:
    """Return the zones as a JSON value."""
    return [
        {
            "zone": zone,
            "members": [one.address for one in nodes],
            "weight": _weight(nodes),
            "share_ratio": _share(nodes),
        }
        for zone, nodes in _by_zone(found).items()
    ]


def owners_table(ownership: FindOwnerResponse) -> TextTable:
    """Return a table of a key's owners: one, or one for each zone if every zone has its own ring."""
    rows = [(one.address, one.zone or _NOTHING, ownership.schema_version or _UNKNOWN) for one in ownership.owners]
    return TextTable(("OWNER", "ZONE", "SCHEMA VERSION"), rows)


def owners_json(ownership: FindOwnerResponse) -> object:
    """Return a key's owners as a JSON value."""
    return {
        "schema_version": ownership.schema_version or None,
        "owners": [{"address": one.address, "zone": one.zone} for one in ownership.owners],
    }


def print_status_verdict(found: DescribeClusterResponse, at: datetime) -> None:
    """Print the verdict on the cluster, given the time at which the reports arrived."""
    print_verdict(found, at=at, length_s=_period_s(found))


def _period_s(found: DescribeClusterResponse) -> float | None:
    minutes = (_minute_of(one.load) for one in _reports(found))
    return max((minute.length_s for minute in minutes if minute), default=None)


def status_tables(found: DescribeClusterResponse) -> Sequence[TextTable]:
    """Return the tables of counters, peers, partial tenants, silent nodes, the last minute, busy tenants and lease."""
    counters = TextTable(
        _COUNTERS_HEADING,
        [_counters_row(one, found) for one in _asked(found)],
        right_aligned=frozenset(range(2, len(_COUNTERS_HEADING))),
        red_rows=frozenset(number for number, one in enumerate(_asked(found)) if _is_silent(one)),
    )
    return (
        counters,
        _peers_table(found),
        _partial_table(found),
        _unfit_table(found),
        unreachable_table(found),
        _minute_table(found),
        busiest_table(found.busiest_tenants),
        lease_table(_reports(found)),
    )


def _peers_table(found: DescribeClusterResponse) -> TextTable:
    """Return a table with a row for each node and each peer that it sends checks to."""
    peers = [(one.address, peer) for one in _reports(found) for peer in one.details.peers]
    rows = [
        (
            *(address, peer.address, peer.breaker),
            *map(str, (peer.in_flight, peer.asked, peer.answered, peer.failed)),
            peer.trouble or _NOTHING,
        )
        for address, peer in peers
    ]
    troubled = frozenset(number for number, (_, peer) in enumerate(peers) if peer.trouble)
    return TextTable(_PEER_HEADING, rows, right_aligned=frozenset(range(3, 7)), red_rows=troubled)


@dataclass(frozen=True, slots=True)
class _Minute:
    """A node's totals over its last minute, with None for what the node does not measure.

    Attributes:
        errors: The number of failures by gRPC status, without the refusals.
        refusals: The number of refusals by gRPC status.
        outcomes: The number of all calls by kind and outcome.
    """

    length_s: float
    calls: int | None
    checks: int | None
    errors: Mapping[str, int] | None
    refusals: Mapping[str, int] | None
    outcomes: Mapping[str, Mapping[str, int]] | None
    forwarded: int
    unanswered: int
    answered_for_peers: int
    cpu_ratio: float
    memory_bytes: int | None
    memory_limit_bytes: int


def _minute_of(load: NodeLoad) -> _Minute | None:
    """Sum up a node's last minute, or return None if the node does not report it."""
    steps = load.intervals
    if not steps:
        return None
    length_s = sum(step.length_s for step in steps)
    # With both metrics and the console off, a node does not count calls. That must not show as zero calls.
    is_measured = bool(load.bounds_s)
    return _Minute(
        length_s=length_s,
        # The histogram is cumulative, so its last item is the total.
        calls=sum(step.calls[-1] for step in steps) if is_measured else None,
        checks=sum(step.checks for step in steps) if is_measured else None,
        errors=_added(step.errors for step in steps) if is_measured else None,
        refusals=_added(step.refusals for step in steps) if is_measured else None,
        outcomes={kind: _outcomes_of(load, kind) for kind in KINDS} if steps[-1].outcomes else None,
        forwarded=sum(step.forwarded for step in steps),
        unanswered=sum(step.unanswered for step in steps),
        answered_for_peers=sum(step.answered_for_peers for step in steps),
        cpu_ratio=sum(step.cpu_s for step in steps) / length_s,
        memory_bytes=steps[-1].memory_bytes or None,
        memory_limit_bytes=load.memory_limit_bytes,
    )


def _outcomes_of(load: NodeLoad, kind: str) -> Mapping[str, int]:
    return {outcome: sum(getattr(step.outcomes[kind], outcome) for step in load.intervals) for outcome in OUTCOMES}


def _trouble_of(one: ClusterNode, found: DescribeClusterResponse) -> str:
    """Return what went wrong with a node's calls in the last minute; empty if nothing did, or it is unknown."""
    minute = _minute_of(one.load)
    if minute is None or minute.outcomes is None:
        return ""
    troubles = [
        f"{_CALLS[kind]} {verb}"
        for kind, counts in minute.outcomes.items()
        for outcome, verb in (("failed", "failed"), ("refused", "were refused"))
        if counts[outcome]
    ]
    # The verdict remembers a failed write for longer than a minute.
    findings = found.verdict.findings
    if not troubles and any(each.kind == "writes_failing" and one.address in each.nodes for each in findings):
        return "writes failed"
    return " and ".join(troubles)


def _added(counts: Iterable[Mapping[str, int]]) -> Mapping[str, int]:
    return dict(sum(map(Counter, counts), Counter[str]()))


def _minute_table(found: DescribeClusterResponse) -> TextTable:
    """Return a table of each node's last minute, in red if the node is unhealthy or failed or refused calls."""
    heading = (
        *("NODE", "LAST", "CALLS", "ERRORS", "REFUSED", "FORWARDED", "FOR PEERS", "CPU", "MIB", "LIMIT"),
        *("WRITES", "FAILED WRITES", "HEALTH"),
    )
    rows = []
    red_rows = set()
    for number, one in enumerate(_reports(found)):
        health = one.load.health
        cells = [_UNKNOWN] * (len(heading) - 2)
        if minute := _minute_of(one.load):
            failed = (None if each is None else sum(each.values()) for each in (minute.errors, minute.refusals))
            writes = minute.outcomes["write"] if minute.outcomes else None
            written = (sum(writes.values()), writes["failed"] + writes["refused"]) if writes else (None, None)
            counts = (minute.calls, *failed, minute.forwarded, minute.answered_for_peers)
            cells = [
                f"{minute.length_s:.0f}s",
                *(_UNKNOWN if count is None else str(count) for count in counts),
                _percent(minute.cpu_ratio),
                *(_mib(size) if size else _UNKNOWN for size in (minute.memory_bytes, minute.memory_limit_bytes)),
                *(_UNKNOWN if count is None else str(count) for count in written),
            ]
        trouble = _trouble_of(one, found)
        if trouble or health != "serving":
            red_rows.add(number)
        if health == "serving" and trouble:
            health = f"serving, but {trouble}"
        elif health == "serving" and minute and (minute.errors or minute.refusals):
            health = "serving; the errors are the callers' own"
        rows.append((one.address, *cells, health))
    return TextTable(heading, rows, right_aligned=frozenset(range(1, len(heading) - 1)), red_rows=frozenset(red_rows))


def _partial_table(found: DescribeClusterResponse) -> TextTable:
    """Return a table of the tenants of which a node holds only some entity types in memory."""
    rows = []
    for one in _reports(found):
        load = one.load
        budgets = _mib(load.index_limit_bytes), _mib(load.index_needed_bytes) if load.index_needed_bytes else _NOTHING
        rows += [(one.address, each.tenant_id, *_type_names(each), *budgets) for each in load.partial_tenants]
        if unlisted := load.partial_tenant_count - len(load.partial_tenants):
            rows.append((one.address, f"({unlisted} more)", _NOTHING, _NOTHING, *budgets))
    heading = ("NODE", "TENANT", "HELD TYPES", "MISSING TYPES", "BUDGET MIB", "NEEDED MIB")
    return TextTable(heading, rows, right_aligned=frozenset({4, 5}))


def _unfit_table(found: DescribeClusterResponse) -> TextTable:
    rows = [
        (one.address, str(one.load.unfit_preload_count), _mib(one.load.index_limit_bytes))
        for one in _reports(found)
        if one.load.unfit_preload_count
    ]
    return TextTable(
        ("NODE", "PRELOADED TENANTS THAT DID NOT FIT", "BUDGET MIB"), rows, right_aligned=frozenset({1, 2})
    )


def _type_names(tenant: PartialTenant) -> tuple[str, str]:
    """Return the names of the held and of the missing entity types, each ending in dots if it may be incomplete."""
    held = [each.name for each in tenant.types if each.state == "held"]
    missing = [each.name for each in tenant.types if each.state != "held"]
    if tenant.type_count > len(tenant.types):
        # The node lists the missing types first, so their list is complete if any held type follows.
        if not held:
            missing.append("...")
        held.append("...")
    return ",".join(held) or _NOTHING, ",".join(missing) or _NOTHING


_COUNTERS_HEADING = (
    *("NODE", "STATE", "SEES", "ANSWERS", "MIB", "HIT RATE", "OWNED", "NEAR", "PASSED ON", "UNANSWERED", "FOR PEERS"),
    *("JOINED", "LEFT", "ENGINE LOST"),
)
_REQUESTS = ("owned", "near", "passed_on", "unanswered", "answered_for_peers")
_EVENTS = ("joined", "left", "engine_losses")
_PEER_FIELDS = (
    *("address", "is_connected", "breaker", "in_flight", "asked", "answered", "failed", "protocol", "trouble"),
    "given_up",
)
_PEER_HEADING = ("NODE", "PEER", "BREAKER", "IN FLIGHT", "ASKED", "ANSWERED", "FAILED", "TROUBLE")


def status_json(found: DescribeClusterResponse, at: datetime) -> object:
    """Return the status of each node as a JSON value; that of the called node also describes the whole cluster."""
    called, *others = _asked(found)
    first = {
        **_status_json(called),
        "verdict": verdict_json(found, at=at, length_s=_period_s(found)),
        "cluster_busiest_tenants": busiest_json(found),
    }
    rest = [
        {"address": one.address, "silence": one.problem} if _is_silent(one) else _status_json(one) for one in others
    ]
    return [first, *rest]


def _status_json(one: ClusterNode) -> Mapping[str, object]:
    minute = _minute_of(one.load)
    details = _details_json(one)
    return {
        "address": one.address,
        "state": one.state,
        **(details if one.HasField("details") else dict.fromkeys(details)),
        "index": _index_json(one.load),
        "health": one.load.health,
        "last_minute": asdict(minute) if minute else None,
        "busiest_tenants": busiest_json(one.load),
        "read_lease": lease_json(one.load),
    }


def _details_json(one: ClusterNode) -> Mapping[str, object]:
    counters = one.details.counters
    return {
        "members": list(one.details.members),
        "cache": {
            "answers": counters.cached_answers,
            "size_bytes": counters.cached_bytes,
            "asked": counters.cache_lookups,
            "given": counters.cache_hits,
            "hit_ratio": _hit_ratio(one),
        },
        "requests": {name: getattr(counters, name) for name in _REQUESTS},
        "events": {name: getattr(counters, name) for name in _EVENTS},
        "peers": [{name: getattr(peer, name) for name in _PEER_FIELDS} for peer in one.details.peers],
    }


def _index_json(load: NodeLoad) -> Mapping[str, object]:
    return {
        "limit_bytes": load.index_limit_bytes,
        "needed_bytes": load.index_needed_bytes,
        "unfit_preload_count": load.unfit_preload_count,
        "partial_tenant_count": load.partial_tenant_count,
        "partial_tenants": [
            {
                "tenant_id": tenant.tenant_id,
                "missing_bytes": tenant.missing_bytes,
                "type_count": tenant.type_count,
                "types": [
                    {"name": each.name, "state": each.state, "rows": each.rows, "size_bytes": each.size_bytes}
                    for each in tenant.types
                ],
            }
            for tenant in load.partial_tenants
        ],
    }


def _counters_row(one: ClusterNode, found: DescribeClusterResponse) -> tuple[str, ...]:
    figures = len(_COUNTERS_HEADING) - 2
    if _is_silent(one):
        return (one.address, _NO_ANSWER, *[_NOTHING] * figures)
    # One word, so that the columns after it keep their numbers.
    state = one.state + ("(errors)" if _trouble_of(one, found) else "")
    if not one.HasField("details"):
        return (one.address, state, *[_UNKNOWN] * figures)
    counters = one.details.counters
    ratio = _hit_ratio(one)
    return (
        one.address,
        state,
        str(len(one.details.members)),
        str(counters.cached_answers),
        _mib(counters.cached_bytes),
        _NOTHING if ratio is None else _percent(ratio),
        *(str(getattr(counters, name)) for name in (*_REQUESTS, *_EVENTS)),
    )


def _hit_ratio(one: ClusterNode) -> float | None:
    counters = one.details.counters
    return counters.cache_hits / counters.cache_lookups if counters.cache_lookups else None


def _asked(found: DescribeClusterResponse) -> list[ClusterNode]:
    """Return the called node, followed by the nodes that it has asked or knows to be down."""
    return [one for one in found.nodes if one.state != "refused"]


def _reports(found: DescribeClusterResponse) -> list[ClusterNode]:
    return [one for one in _asked(found) if not _is_silent(one)]


def _members(found: DescribeClusterResponse) -> list[ClusterNode]:
    """Return the nodes in the ring, sorted by address."""
    return sorted((one for one in found.nodes if one.share), key=lambda one: one.address)


def _absent(found: DescribeClusterResponse) -> list[ClusterNode]:
    """Return the nodes that are expected in the ring but are not in it."""
    return [one for one in _asked(found) if not one.share]


def _refusals(found: DescribeClusterResponse) -> list[tuple[str, str, str]]:
    """Return each refused address, with the node that refuses it and the reason."""
    called, *others = _reports(found)
    own = [(one.address, called.address, one.problem) for one in found.nodes if one.state == "refused"]
    return own + [
        (address, one.address, reason) for one in others for address, reason in sorted(one.details.refused.items())
    ]


def _is_silent(one: ClusterNode) -> bool:
    return one.state == "unreachable"


def _state_of(one: ClusterNode) -> str | None:
    """Return the state that a node has reported; None if it has not answered."""
    return None if _is_silent(one) else one.state


def _member(one: ClusterNode) -> tuple[str, ...]:
    return one.address, one.zone or _NOTHING, str(_weight([one]) or _UNKNOWN), one.release or _NOTHING


def _by_zone(found: DescribeClusterResponse) -> Mapping[str, list[ClusterNode]]:
    zones: dict[str, list[ClusterNode]] = {}
    for one in sorted(_members(found), key=lambda one: one.zone):
        zones.setdefault(one.zone, []).append(one)
    return zones


def _weight(members: Sequence[ClusterNode]) -> int | None:
    """Return the total weight of members; None if it is unknown."""
    return sum(one.details.weight for one in members) or None


def _share(members: Sequence[ClusterNode]) -> float:
    return sum(one.share for one in members)


def _mib(size_bytes: int) -> str:
    return f"{size_bytes / 2**20:.1f}"


def _percent(ratio: float) -> str:
    return f"{ratio:.1%}"
