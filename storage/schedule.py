"""Decides what a write changes in the schedule, which holds the times of relationships (docs/adr/0020).

The table of tuples has only the relationships that hold. The schedule has a row for each one whose start or end is
still to be applied. Its rows are versioned like tuples. A start or an end, a *transition*, is a transaction that writes
the relationship again with the times it has.

A snap token is outdated by the newest transaction that has expired a row of the schedule. A write with a start or an
end that has come already is a transition too, but needs no row. So each store records such a *timed write* separately.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from typing import Any, NamedTuple

from ringward.model.errors import FailedPrecondition
from ringward.model.periods import ALWAYS, Period, Relationship
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Changeset
from ringward.storage.reads import TupleFilter
from ringward.storage.tables import TUPLES, Index, Restriction, Table, restriction_of

PENDING = "pending"
ACTIVE = "active"

SCHEDULE = Table(
    name="schedule",
    columns=(*TUPLES.columns, "starts_at", "ends_at", "state"),
    indexes=(Index("schedule_by_entity", TUPLES.indexes[0].columns),),
    scan_indexes=(Index("schedule_by_subject", TUPLES.indexes[1].columns),),
)

DUE_AT = f"CASE state WHEN '{PENDING}' THEN starts_at ELSE ends_at END"
"""SQL: the next start or end of a row. Unlike the column ``due_at``, it outlasts the row's expiry."""

VERSION_COLUMNS = f"{', '.join(TUPLES.columns)}, starts_at, ends_at, {DUE_AT} AS due"
"""SQL: the first columns for ``ScheduleVersion.of``."""

TRANSITIONS_PER_COMMIT = 1000  # more would keep checks waiting for the event loop


class TransitionsDue(Exception):
    """Signals that a transaction has to wait until the tenant's due transitions are applied.

    It never leaves a store.
    """


class NothingDue(Exception):
    """Rolls back a transaction that found no transition to apply.

    It never leaves a store.
    """


class ScheduleRow(NamedTuple):
    """A row of the schedule.

    Attributes:
        state: PENDING before the start is applied, then ACTIVE.
    """

    relationship: RelationTuple
    period: Period
    state: str

    @classmethod
    def of(cls, values: Iterable[Any]) -> ScheduleRow:
        """Return the row for the values of ``SCHEDULE.columns``, which others may follow."""
        *key, starts_at, ends_at, state = islice(values, len(SCHEDULE.columns))
        return cls(RelationTuple(*key), Period(starts_at, ends_at), state)

    @property
    def values(self) -> tuple[object, ...]:
        """The values of ``SCHEDULE.columns``, then the time of the next transition."""
        due_at = self.period.starts_at if self.state == PENDING else self.period.ends_at
        return *self.relationship, *self.period, self.state, due_at


class ScheduleChange(NamedTuple):
    """The rows that a write removes from the schedule, and those it adds."""

    removed: Sequence[ScheduleRow]
    added: Sequence[ScheduleRow]


def relationship_of(values: Iterable[Any]) -> Relationship:
    """Return the relationship and its period, for the values of ``SCHEDULE.columns``."""
    return Relationship(*ScheduleRow.of(values)[:2])


def pending_restriction(where: TupleFilter, *, or_ending: bool) -> Restriction:
    """Return what ``ScheduleStore.read_pending`` selects; every row that is not pending waits for its end."""
    return restriction_of(where) if or_ending else {**restriction_of(where), "state": (PENDING,)}


def has_periods(changesets: Iterable[Changeset]) -> bool:
    """Return whether a write gives times to any relationship."""
    return any(changes.periods or changes.additions for changes in changesets)


def with_additions(changes: Changeset, stored: Iterable[Relationship], time: float) -> Changeset:
    """Return the changeset with the periods of its additions joined with the stored ones.

    Periods that have ended are ignored. Raises FailedPrecondition for a relationship that would have two separate
    periods.
    """
    periods = {key: period for key, period in stored if not period.has_ended(time)}
    added = [each for each in changes.additions if not each.period.has_ended(time)]
    for key, period in sorted(added, key=lambda each: each.period.starts_at or 0):
        joined = period.union(periods.get(key, period))
        if joined is None:
            raise FailedPrecondition(f"{key} cannot hold both {periods[key]} and {period}: it has only one period")
        periods[key] = joined
    additions = {key for key, _ in changes.additions}
    joined_periods = {key: periods[key] for key, _ in added}
    written = [*(key for key in changes.tuples_written if key not in additions), *joined_periods]
    return replace(changes, tuples_written=written, periods={**changes.periods, **joined_periods}, additions=())


def transitions_of(due: Iterable[ScheduleRow]) -> Sequence[Changeset]:
    """Return the write that starts or ends the relationships."""
    periods = {row.relationship: row.period for row in due}
    return [Changeset(tuple(periods), periods=periods)]


def effective_at(changesets: Sequence[Changeset], time: float) -> Sequence[Changeset]:
    """Return the changes to the table of tuples: writing a relationship that does not hold at a time deletes it."""
    return [_effective_at(changes, time) if changes.periods else changes for changes in changesets]


def periods_after(changesets: Sequence[Changeset]) -> Mapping[RelationTuple, Period]:
    """Return each relationship that a write names, with the times that it has afterwards; ALWAYS for none."""
    periods: dict[RelationTuple, Period] = {}
    for changes in changesets:
        periods.update((row, changes.periods.get(row, ALWAYS)) for row in changes.tuples_written)
        periods.update(dict.fromkeys(changes.tuples_deleted, ALWAYS))
    return periods


def has_begun_or_ended(periods: Iterable[Period], time: float) -> bool:
    """Return whether any of the periods has a start or an end that has come by a time."""
    return any(bound is not None and bound <= time for period in periods for bound in period)


def schedule_change(
    periods: Mapping[RelationTuple, Period], stored: Collection[ScheduleRow], time: float
) -> ScheduleChange:
    """Return the change that replaces the stored rows of some relationships by their periods, as of a time."""
    wanted = [
        ScheduleRow(relationship, period, ACTIVE if period.holds_at(time) else PENDING)
        for relationship, period in periods.items()
        if period.next_transition(time) is not None
    ]
    kept = set(wanted).intersection(stored)
    return ScheduleChange([row for row in stored if row not in kept], [row for row in wanted if row not in kept])


def encode_period(period: Period) -> str:
    """Return a period as the history stores it in the column ``value``: ``START..END``."""
    return "..".join("" if bound is None else str(bound) for bound in period)


def decode_period(value: str | None) -> Period:
    """Return the period that ``encode_period`` encoded; ALWAYS for None."""
    return Period(*(int(bound) if bound else None for bound in value.split(".."))) if value else ALWAYS


def _effective_at(changes: Changeset, time: float) -> Changeset:
    inactive = {row: None for row, period in changes.periods.items() if not period.holds_at(time)}
    return replace(
        changes,
        tuples_written=[row for row in changes.tuples_written if row not in inactive],
        tuples_deleted=[*changes.tuples_deleted, *inactive],
        periods={},
    )
