"""Formats the output of ``ringward cluster``: tables for people, one JSON value for programs.

Reports begin with the node that was asked. Members are shown as that node sees them, all else as each node reports it.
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
    verdict_in,
    verdict_json,
)
from ringward.cli.terminal import TextTable
from ringward.cluster.peers.admin import KeyOwners, MemberShare, NodeReport, UnreachableNode
from ringward.proto.ringward.v1.inspect_pb2 import NodeLoad, PartialTenant
from ringward.telemetry.call_outcomes import KINDS, OUTCOMES

NodeResults = Sequence[NodeReport | UnreachableNode]
"""The result of ``describe``: the report of the called node, followed by an entry for each other node it asked."""

_NOTHING = "-"
_UNKNOWN = "?"
_NO_ANSWER = "no answer"
_CALLS = {"check": "checks", "write": "writes", "other": "other calls"}


def members_table(found: NodeResults) -> TextTable:
    """Return a table of the ring's members, followed by the nodes that are missing from the ring."""
    states = _states(found)
    places = _called_node(found).places
    rows = [(*_member(place), _percent(place.share_ratio), states[place.member.address]) for place in places]
    rows += [(address, zone or _NOTHING, *[_NOTHING] * 3, states[address]) for address, zone in _absent(found).items()]
    red_rows = [number for number, row in enumerate(rows) if row[0] in _unreachable(found)]
    heading = ("ADDRESS", "ZONE", "WEIGHT", "RELEASE", "SHARE", "STATE")
    return TextTable(heading, rows, right_aligned=frozenset({2, 4}), red_rows=frozenset(red_rows))


def refusals_table(found: NodeResults) -> TextTable:
    """Return a table of the addresses that each node refuses as members."""
    return TextTable(
        ("REFUSED", "BY", "REASON"),
        [(address, one.address, reason) for one in _reports(found) for address, reason in sorted(one.refused.items())],
    )


def unreachable_table(found: NodeResults) -> TextTable:
    """Return a table of the nodes that did not answer."""
    return TextTable(("NO ANSWER", "REASON"), sorted(_unreachable(found).items()))


def members_json(found: NodeResults) -> object:
    """Return the members, and the absent and refused nodes, as a JSON value."""
    described = {one.address: one for one in _reports(found)}
    silences = _unreachable(found)
    members = [
        {
            **asdict(place.member),
            "share_ratio": place.share_ratio,
            "state": described[place.member.address].info.state.value if place.member.address in described else None,
            "silence": silences.get(place.member.address),
        }
        for place in _called_node(found).places
    ]
    return {
        "asked": _called_node(found).address,
        "members": members,
        "absent": [
            {
                "address": address,
                "zone": zone,
                "state": described[address].info.state.value if address in described else None,
                "silence": silences.get(address),
            }
            for address, zone in _absent(found).items()
        ],
        "refused": [
            {"address": address, "by": one.address, "reason": reason}
            for one in described.values()
            for address, reason in sorted(one.refused.items())
        ],
    }


def zones_table(found: NodeResults) -> TextTable:
    """Return a table of the zones, with their weights and shares of the ring."""
    rows = [
        (zone or _NOTHING, str(len(places)), str(_weight(places)), _percent(_share(places)))
        for zone, places in _by_zone(found).items()
    ]
    return TextTable(("ZONE", "NODES", "WEIGHT", "SHARE"), rows, right_aligned=frozenset({1, 2, 3}))


def zones_json(found: NodeResults) -> object:
    """Return the zones as a JSON value."""
    return [
        {
            "zone": zone,
            "members": [place.member.address for place in places],
            "weight": _weight(places),
            "share_ratio": _share(places),
        }
        for zone, places in _by_zone(found).items()
    ]


def owners_table(ownership: KeyOwners) -> TextTable:
    """Return a table of a key's owners: one, or one for each zone if every zone has its own ring."""
    rows = [(member.address, member.zone or _NOTHING, ownership.schema_version) for member in ownership.owners]
    return TextTable(("OWNER", "ZONE", "SCHEMA VERSION"), rows)


def owners_json(ownership: KeyOwners) -> object:
    """Return a key's owners as a JSON value."""
    return {
        "schema_version": ownership.schema_version,
        "owners": [{"address": member.address, "zone": member.zone} for member in ownership.owners],
    }


def print_status_verdict(found: NodeResults, at: datetime) -> None:
    """Print the verdict on the cluster, given the time at which the reports arrived."""
    print_verdict(_called_node(found), at=at, length_s=_period_s(found))


def _period_s(found: NodeResults) -> float | None:
    minutes = (_minute_of(one.load) for one in _reports(found))
    return max((minute.length_s for minute in minutes if minute), default=None)


def status_tables(found: NodeResults) -> Sequence[TextTable]:
    """Return the tables of counters, peers, partial tenants, silent nodes, the last minute, busy tenants and lease."""
    counters = TextTable(
        _COUNTERS_HEADING,
        [_counters_row(one, _called_node(found)) for one in found],
        right_aligned=frozenset(range(2, len(_COUNTERS_HEADING))),
        red_rows=frozenset(number for number, one in enumerate(found) if isinstance(one, UnreachableNode)),
    )
    return (
        counters,
        _peers_table(found),
        _partial_table(found),
        _unfit_table(found),
        unreachable_table(found),
        _minute_table(found),
        busiest_table(_called_node(found).busiest_tenants),
        lease_table(_reports(found)),
    )


def _peers_table(found: NodeResults) -> TextTable:
    """Return a table with a row for each node and each peer that it sends checks to."""
    peers = [(one.address, peer) for one in _reports(found) for peer in one.peers]
    rows = [
        (
            *(address, peer.address, peer.breaker.value),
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


def _minute_of(load: NodeLoad | None) -> _Minute | None:
    """Sum up a node's last minute, or return None if the node does not report it."""
    if load is None:
        return None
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


def _trouble_of(one: NodeReport, called: NodeReport) -> str:
    """Return what went wrong with a node's calls in the last minute; empty if nothing did, or it is unknown."""
    minute = _minute_of(one.load)
    if minute is None:
        return ""
    if minute.outcomes is None:
        return "checks had errors" if minute.errors or minute.refusals else ""
    troubles = [
        f"{_CALLS[kind]} {verb}"
        for kind, counts in minute.outcomes.items()
        for outcome, verb in (("failed", "failed"), ("refused", "were refused"))
        if counts[outcome]
    ]
    # The verdict remembers a failed write for longer than a minute.
    findings = verdict_in(called).findings
    if not troubles and any(each.kind == "writes_failing" and one.address in each.nodes for each in findings):
        return "writes failed"
    return " and ".join(troubles)


def _added(counts: Iterable[Mapping[str, int]]) -> Mapping[str, int]:
    return dict(sum(map(Counter, counts), Counter[str]()))


def _minute_table(found: NodeResults) -> TextTable:
    """Return a table of each node's last minute, in red if the node is unhealthy or failed or refused calls."""
    heading = (
        *("NODE", "LAST", "CALLS", "ERRORS", "REFUSED", "FORWARDED", "FOR PEERS", "CPU", "MIB", "LIMIT"),
        *("WRITES", "FAILED WRITES", "HEALTH"),
    )
    rows = []
    red_rows = set()
    for number, one in enumerate(_reports(found)):
        # A node of an older release reports no load. Its cells are unknown, and that alone does not make the row red.
        health = one.load.health if one.load else _UNKNOWN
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
        trouble = _trouble_of(one, _called_node(found))
        if trouble or health not in ("serving", _UNKNOWN):
            red_rows.add(number)
        if health == "serving" and trouble:
            health = f"serving, but {trouble}"
        elif health == "serving" and minute and (minute.errors or minute.refusals):
            health = "serving; the errors are the callers' own"
        rows.append((one.address, *cells, health))
    return TextTable(heading, rows, right_aligned=frozenset(range(1, len(heading) - 1)), red_rows=frozenset(red_rows))


def _partial_table(found: NodeResults) -> TextTable:
    """Return a table of the tenants of which a node holds only some entity types in memory."""
    rows = []
    for one in _reports(found):
        if (load := one.load) is None:
            continue
        budgets = _mib(load.index_limit_bytes), _mib(load.index_needed_bytes) if load.index_needed_bytes else _NOTHING
        rows += [(one.address, each.tenant_id, *_type_names(each), *budgets) for each in load.partial_tenants]
        if unlisted := load.partial_tenant_count - len(load.partial_tenants):
            rows.append((one.address, f"({unlisted} more)", _NOTHING, _NOTHING, *budgets))
    heading = ("NODE", "TENANT", "HELD TYPES", "MISSING TYPES", "BUDGET MIB", "NEEDED MIB")
    return TextTable(heading, rows, right_aligned=frozenset({4, 5}))


def _unfit_table(found: NodeResults) -> TextTable:
    rows = [
        (one.address, str(one.load.unfit_preload_count), _mib(one.load.index_limit_bytes))
        for one in _reports(found)
        if one.load and one.load.unfit_preload_count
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
_PEER_HEADING = ("NODE", "PEER", "BREAKER", "IN FLIGHT", "ASKED", "ANSWERED", "FAILED", "TROUBLE")


def status_json(found: NodeResults, at: datetime) -> object:
    """Return the status of each node as a JSON value; that of the called node also describes the whole cluster."""
    called = _called_node(found)
    first = {
        **_status_json(called),
        "verdict": verdict_json(called, at=at, length_s=_period_s(found)),
        "cluster_busiest_tenants": busiest_json(called.busiest_tenants),
    }
    others = [
        {"address": one.address, "silence": one.reason} if isinstance(one, UnreachableNode) else _status_json(one)
        for one in found[1:]
    ]
    return [first, *others]


def _status_json(one: NodeReport) -> Mapping[str, object]:
    cache = one.counts.cache
    routing = one.counts.routing
    membership = one.counts.membership
    minute = _minute_of(one.load)
    busiest = one.load.busiest_tenants if one.load and one.load.HasField("busiest_tenants") else None
    return {
        "address": one.address,
        "state": one.info.state.value,
        "members": [place.member.address for place in one.places],
        "cache": {**asdict(cache), "hit_ratio": _hit_ratio(one)},
        "requests": {**asdict(routing), "answered_for_peers": one.counts.answered_for_peers},
        "events": asdict(membership),
        "peers": [{**asdict(peer), "breaker": peer.breaker.value} for peer in one.peers],
        "index": None if one.load is None else _index_json(one.load),
        "health": None if one.load is None else one.load.health,
        "last_minute": asdict(minute) if minute else None,
        "busiest_tenants": busiest_json(busiest),
        "read_lease": lease_json(one.load),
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


def _counters_row(one: NodeReport | UnreachableNode, called: NodeReport) -> tuple[str, ...]:
    if isinstance(one, UnreachableNode):
        return (one.address, _NO_ANSWER, *[_NOTHING] * (len(_COUNTERS_HEADING) - 2))
    cache = one.counts.cache
    routing = one.counts.routing
    membership = one.counts.membership
    ratio = _hit_ratio(one)
    figures = (routing.owned, routing.near, routing.passed_on, routing.unanswered, one.counts.answered_for_peers)
    return (
        one.address,
        # One word, so that the columns after it keep their numbers.
        one.info.state.value + ("(errors)" if _trouble_of(one, called) else ""),
        str(len(one.places)),
        str(cache.answers),
        _mib(cache.size_bytes),
        _NOTHING if ratio is None else _percent(ratio),
        *map(str, (*figures, membership.joined, membership.left, membership.engine_losses)),
    )


def _hit_ratio(one: NodeReport) -> float | None:
    cache = one.counts.cache
    return cache.given / cache.asked if cache.asked else None


def _called_node(found: NodeResults) -> NodeReport:
    first = found[0]
    assert isinstance(first, NodeReport), "the node that was asked has answered"
    return first


def _reports(found: NodeResults) -> list[NodeReport]:
    return [one for one in found if isinstance(one, NodeReport)]


def _unreachable(found: NodeResults) -> Mapping[str, str]:
    return {one.address: one.reason for one in found if isinstance(one, UnreachableNode)}


def _absent(found: NodeResults) -> Mapping[str, str]:
    """Return the zone, by address, of each node that is expected in the ring but is not in it."""
    members = {place.member.address for place in _called_node(found).places}
    zones = {one.address: one.info.member.zone if isinstance(one, NodeReport) else one.zone for one in found}
    return {address: zone for address, zone in zones.items() if address not in members}


def _states(found: NodeResults) -> Mapping[str, str]:
    """Return the STATE cell by address: the state that the node reported, or why there is none."""
    reported = {one.address: one.info.state.value for one in _reports(found)}
    not_asked = dict.fromkeys((place.member.address for place in _called_node(found).places), "not asked")
    return {**not_asked, **reported, **dict.fromkeys(_unreachable(found), _NO_ANSWER)}


def _member(place: MemberShare) -> tuple[str, ...]:
    member = place.member
    return member.address, member.zone or _NOTHING, str(member.weight), member.release or _NOTHING


def _by_zone(found: NodeResults) -> Mapping[str, list[MemberShare]]:
    zones: dict[str, list[MemberShare]] = {}
    for place in sorted(_called_node(found).places, key=lambda place: place.member.zone):
        zones.setdefault(place.member.zone, []).append(place)
    return zones


def _weight(places: Sequence[MemberShare]) -> int:
    return sum(place.member.weight for place in places)


def _share(places: Sequence[MemberShare]) -> float:
    return sum(place.share_ratio for place in places)


def _mib(size_bytes: int) -> str:
    return f"{size_bytes / 2**20:.1f}"


def _percent(ratio: float) -> str:
    return f"{ratio:.1%}"
