"""Divides the waiting changes of mixed rows into groups, each of which must be written in one transaction.

No order among mixed rows is safe, except that of the application's commits. So the changes of linked entities are
inseparable if their times overlap. An entity that is not linked belongs to the group whose times it overlaps, or else
is a group of its own. Written from the oldest to the newest, the groups lead from one committed state to the next.

A group that is larger than a batch is written in stages, as order.py describes. Later groups wait for it.
"""
# ruff: noqa: S608 - constants

from __future__ import annotations

import time
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from .change_times import ChangeSpan, ChangeTimes
from .denials import Denials
from .order import DeliveryStage, of_types
from .tables import BATCH_SIZE, IS_NEXT, Database, Mark, Transaction, batches, marks_of, places, qualified, unqualified

_STAGES = (DeliveryStage.ADD_MIXED, DeliveryStage.REMOVE_MIXED)
_PAUSE_S = 0.02


class _MixedMark(NamedTuple):
    changed_at: float
    entity: str
    stage: int
    is_next: bool


def inseparable[T](changes: Iterable[tuple[str, ChangeSpan, T]], is_linked: Callable[[str], bool]) -> list[list[T]]:
    """Return the groups of some changes, oldest first. Each change is given with its entity and its span."""
    changes = [*changes]
    linked = _merged((span.oldest, span.newest) for entity, span, _ in changes if is_linked(entity))
    # An entity that has changed before one linked change and after another ties the two together.
    overlaps = (_overlapped(linked, span) for _, span, _ in changes)
    linked = _merged([*linked, *((linked[each[0]][0], linked[each[-1]][1]) for each in overlaps if each)])
    groups = defaultdict(list)
    for entity, span, change in changes:
        met = _overlapped(linked, span)
        groups[met.start, bool(met), "" if met else entity].append(change)
    return [group for _, group in sorted(groups.items())]


def with_mixed(database: Database, denials: Denials, entities: Iterable[str]) -> list[str]:
    """Return the entities whose mixed rows must now be written in one batch, followed by some others.

    While the oldest of several batches is due or under way, it leaves out the others that only wait behind it. Their
    leases would keep the next batch from being delivered whole.
    """
    with database.transaction(is_snapshot=True) as transaction:
        marks = _oldest_marks(transaction, database.declarations, limit=BATCH_SIZE)
        is_crowded = len(marks) >= BATCH_SIZE
        is_under_way = is_crowded and _is_under_way(transaction, marks)
        front = [] if is_under_way else _due_front(database, transaction, denials, marks)
        if is_under_way or (is_crowded and front):
            entities = _with_other_marks(transaction, entities)
    found = [*dict.fromkeys([*(each.entity for each in front), *entities])]
    if is_under_way and not found:
        database.sleep(_PAUSE_S)  # the caller's marks stay due
    return found


def split_until(database: Database, transaction: Transaction, denials: Denials) -> float | None:
    """Return the time of the newest known change of the oldest group, if that group is larger than a batch."""
    marks = _oldest_marks(transaction, database.declarations, limit=BATCH_SIZE)
    return _end_of_large_group(database, transaction, denials, marks[:BATCH_SIZE])


def later_marks(database: Database, transaction: Transaction, denials: Denials, marks: Mapping[int, Mark]) -> set[int]:
    """Return the ids of the marks that a delivery need not read, since their rows must wait for other entities anyway.

    A large group that gains members throughout a backlog would otherwise be read whole with each batch of it.
    """
    if sum(-each.due_at in _STAGES for each in marks.values()) <= 2 * BATCH_SIZE:
        return set()
    entities = {each.entity for each in marks.values()}
    others = _oldest_marks(transaction, database.declarations, limit=1, without=entities)
    if not others or split_until(database, transaction, denials) is not None:
        return set()
    versions = {each.version for each in database.watches if each.subject and each.subject.is_id}
    subjects = {}
    whole = set[str]()
    needed = set[str]()  # A subject is read for all entities of a delivery.
    for key, mark in marks.items():
        version, _, subject = mark.scope.partition(":")
        subjects[key] = subject
        if mark.changed_at is None or mark.is_deleted or version not in versions or not subject:
            whole.add(mark.entity)
        elif -mark.due_at not in _STAGES or mark.changed_at <= others[0].changed_at:
            needed.add(subject)
    whole.update(each for each in entities if not denials.is_linked(each))
    needed.update(subjects[key] for key, mark in marks.items() if mark.entity in whole)
    return {key for key, mark in marks.items() if mark.entity not in whole and subjects[key] not in needed}


def _due_front(
    database: Database, transaction: Transaction, denials: Denials, marks: Sequence[_MixedMark]
) -> Sequence[_MixedMark]:
    """Return those of the oldest marks that make up the next batch; none if they all wait for other marks."""
    front = marks[:BATCH_SIZE]
    if not any(each.is_next for each in marks):
        return ()
    if (until := _end_of_large_group(database, transaction, denials, front)) is not None:
        # New rows first: an old mark of the other stage may be due while its entity waits for a later new row.
        due = (each for each in marks if each.is_next and each.changed_at <= until)
        return sorted(due, key=lambda each: each.stage)[:BATCH_SIZE]
    return front if any(each.is_next for each in front) else ()


def _with_other_marks(transaction: Transaction, entities: Iterable[str]) -> list[str]:
    """Return those of the entities that have a mark which does not wait in a mixed stage."""
    names = {qualified(each, transaction.tenant): each for each in entities}
    is_other = f"(changed_at IS NULL OR -due_at NOT IN ({', '.join(map(str, _STAGES))}))"
    start = f"SELECT DISTINCT entity FROM ringward_outbox WHERE {is_other} AND entity IN"
    found = {name for part in batches(names) for (name,) in transaction.execute(f"{start} ({places(part)})", part)}
    return [entity for name, entity in names.items() if name in found]


def _is_under_way(transaction: Transaction, marks: Sequence[_MixedMark]) -> bool:
    """Return whether other deliveries have leased about a batch of the oldest marks' entities."""
    start = "SELECT count(*) FROM ringward_leases WHERE ends_at > ? AND entity IN"
    parts = batches({qualified(each.entity, transaction.tenant) for each in marks})
    leased = sum(transaction.execute(f"{start} ({places(part)})", [time.time(), *part])[0][0] for part in parts)
    return bool(2 * leased > len({each.entity for each in marks[:BATCH_SIZE]}))


def _end_of_large_group(
    database: Database, transaction: Transaction, denials: Denials, front: Sequence[_MixedMark]
) -> float | None:
    """Return None if a batch of the oldest marks has all of the oldest group."""
    if len(front) < BATCH_SIZE or not (kinds := denials.linked & database.declarations.keys()):
        return None
    end = front[-1].changed_at  # the batch may lack marks of this time
    marks = marks_of(transaction, {each.entity for each in front})
    times = ChangeTimes(marks.values(), database.watches, denials.is_linked, follows_all=False)
    beyond = _oldest_marks(transaction, kinds, limit=1, since=end)[:1]
    parts = [
        *((entity, span) for entity, span in times.parts() if span.oldest <= end),
        *((each.entity, ChangeSpan(each.changed_at, each.changed_at)) for each in beyond),
    ]
    groups = inseparable(((entity, span, (entity, span)) for entity, span in parts), denials.is_linked)
    if groups and any(denials.is_linked(entity) and span.newest >= end for entity, span in groups[0]):
        return max(span.newest for _, span in groups[0])
    return None


def _oldest_marks(
    transaction: Transaction, kinds: Collection[str], *, limit: int, since: float = 0.0, without: Collection[str] = ()
) -> list[_MixedMark]:
    """Return the oldest marks of some types, up to a limit for each mixed stage, in order of time."""
    of_kinds, patterns = of_types(transaction, kinds)
    names = ["", *(qualified(each, transaction.tenant) for each in without)]
    statement = " UNION ALL ".join(
        f"SELECT * FROM (SELECT changed_at, entity, {stage} AS stage, {IS_NEXT} FROM ringward_outbox"
        f" WHERE due_at BETWEEN -{stage} AND -{stage} AND changed_at >= ? AND {of_kinds}"
        f" AND entity NOT IN ({places(names)}) ORDER BY due_at, changed_at LIMIT {limit}) AS stage_{stage}"
        for stage in _STAGES
    )
    rows = transaction.execute(statement, [since, *patterns, *names] * len(_STAGES))
    return sorted(_MixedMark(at, unqualified(name, transaction.tenant), *more) for at, name, *more in rows)


def _merged(periods: Iterable[tuple[float, float]]) -> list[tuple[float, float]]:
    """Return periods in order, with those that overlap or touch joined."""
    merged: list[tuple[float, float]] = []
    for start, end in sorted(periods):
        if merged and start <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(end, merged[-1][1])
        else:
            merged.append((start, end))
    return merged


def _overlapped(periods: Sequence[tuple[float, float]], span: ChangeSpan) -> range:
    """Return the places of the merged periods that a span overlaps. An empty result starts at the next period."""
    first = bisect_left(periods, span.oldest, key=lambda each: each[1])
    return range(first, bisect_right(periods, span.newest, key=lambda each: each[0]))
