"""Writes commits: changes tuples and attributes, and removes rows that no snapshot sees any more.

Runs on the writer thread.
"""

from __future__ import annotations

import json
import secrets
import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from itertools import count
from typing import NamedTuple

from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.errors import ErrorCode, LimitExceeded
from ringward.model.periods import Relationship
from ringward.model.snapshot import Epochs, Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.atomic import Deletion
from ringward.storage.base import AtomicChange, Changeset, RowGroup
from ringward.storage.changes import last_values
from ringward.storage.encoding import encode_value
from ringward.storage.reads import AttributeFilter, DataFilter
from ringward.storage.row_groups import grouping, groups_of, tables_to_group
from ringward.storage.schedule import (
    SCHEDULE,
    NothingDue,
    TransitionsDue,
    effective_at,
    has_periods,
    transitions_of,
    with_additions,
)
from ringward.storage.sqlite import schedule
from ringward.storage.sqlite.layout import CREATED, LIVE, ROWS_PER_COMMIT
from ringward.storage.sqlite.pages import condition_of, parameters_of
from ringward.storage.sqlite.reader import CommitRange
from ringward.storage.tables import Table, restriction_of, table_of

# OR FAIL: any error undoes the whole transaction. Otherwise SQLite journals each statement that fires a trigger.
_WRITE_TUPLE = """
INSERT OR FAIL INTO tuples (entity_type, entity_id, relation, subject_type, subject_id, subject_relation, tenant, id)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)
ON CONFLICT (tenant, entity_type, entity_id, relation, subject_relation, subject_type, subject_id, expired) DO NOTHING
"""
_WRITE_ATTRIBUTE = """
INSERT OR FAIL INTO attributes (entity_type, entity_id, name, tenant, id, kind, value)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)
"""
_LIVE_TUPLE = f"""
WHERE entity_type = ?1 AND entity_id = ?2 AND relation = ?3 AND subject_type = ?4 AND subject_id = ?5
  AND subject_relation = ?6 AND tenant = ?7 AND expired = {LIVE}
"""
_LIVE_ATTRIBUTE = f"WHERE entity_type = ?1 AND entity_id = ?2 AND name = ?3 AND tenant = ?4 AND expired = {LIVE}"
_FIND_TUPLE = f"SELECT id FROM {{}} {_LIVE_TUPLE}"  # noqa: S608 - names are constants

# No snapshot sees a row that one commit writes and deletes, so it is removed; others are kept for old snapshots.
_FORGET_TUPLE = f"DELETE FROM tuples {_LIVE_TUPLE} AND {CREATED} = ?8"  # noqa: S608 - names are constants
_EXPIRE_TUPLE = f"UPDATE OR FAIL tuples SET expired = ?8 {_LIVE_TUPLE}"  # noqa: S608 - names are constants
_FORGET_ATTRIBUTE = f"DELETE FROM attributes {_LIVE_ATTRIBUTE} AND {CREATED} = ?5"  # noqa: S608 - names are constants
_EXPIRE_ATTRIBUTE = f"UPDATE OR FAIL attributes SET expired = ?5 {_LIVE_ATTRIBUTE}"  # noqa: S608 - names are constants


def apply_changesets(
    connection: sqlite3.Connection,
    *,
    tenant: str,
    number: int,
    changesets: Sequence[Changeset],
    time: float,
    deletions: Sequence[Deletion] = (),
) -> int:
    """Delete by filter, then apply changesets in order, as commit ``number`` at a Unix time.

    Returns how many items the filters removed. Raises as ``with_additions``.
    """
    changesets = [
        with_additions(each, _stored(connection, tenant, each.tuples_written), time) if each.additions else each
        for each in changesets
    ]
    is_timed = has_periods(changesets) or schedule.next_due(connection, tenant) is not None
    # The triggers record tuples without their times. ``record_times`` adds those to the entries after this one.
    last_entry = schedule.last_history_row(connection) if is_timed else 0
    deleted = 0
    for deletion in deletions:
        deleted += _expire_matching(
            connection, table_of(deletion.where), tenant=tenant, number=number, deletion=deletion
        )
        if is_timed and not isinstance(deletion.where, AttributeFilter):
            _expire_matching(connection, SCHEDULE, tenant=tenant, number=number, deletion=deletion)
    if is_timed and deletions:
        deleted += schedule.count_cancelled(connection, number)
    commit = _CommitWriter(connection, tenant, number)
    for changes in effective_at(changesets, time):
        commit.write_tuples(changes.tuples_written)
        commit.write_attributes(changes.attributes_written)
        commit.delete_tuples(changes.tuples_deleted)
        commit.delete_attributes(changes.attributes_deleted)
    if is_timed:
        schedule.update_schedule(connection, tenant=tenant, number=number, changesets=changesets, time=time)
        schedule.record_times(connection, tenant=tenant, number=number, after_row=last_entry)
    return deleted


def apply_transitions(connection: sqlite3.Connection, *, tenant: str, number: int, time: float) -> None:
    """Apply the earliest due starts and ends as commit ``number``.

    Raises NothingDue if there are none.
    """
    if not (due := schedule.read_due(connection, tenant, time)):
        raise NothingDue
    apply_changesets(connection, tenant=tenant, number=number, changesets=transitions_of(due), time=time)


def ensure_applicable(connection: sqlite3.Connection, tenant: str, *, change: AtomicChange, time: float) -> None:
    """Raise FailedPrecondition, TransitionsDue, or LimitExceeded for more rows than one commit can number."""
    rows = sum(len(changes.tuples_written) + len(changes.attributes_written) for changes in change.writes)
    if rows >= ROWS_PER_COMMIT:
        raise LimitExceeded(f"{rows} rows in one write", ErrorCode.MAX_DATA_PER_WRITE_EXCEEDED)
    # Preconditions must see the starts and ends that are due, so those are applied first.
    if change.preconditions:
        due_at = schedule.next_due(connection, tenant)
        if due_at is not None and due_at <= time:
            raise TransitionsDue
    for precondition in change.preconditions:
        precondition.ensure(exists=_has_match(connection, tenant, precondition.where))


def read_groups(connection: sqlite3.Connection, tenant: str, where: DataFilter) -> Sequence[RowGroup]:
    """Return the groups of the live and the pending rows that match a filter."""
    groups = []
    for table, also in tables_to_group(where):
        source, condition, parameters = _matching(table, tenant, where)
        groups += groups_of(table, connection.execute(grouping(table, f"{source} WHERE {condition}{also}"), parameters))
    return groups


def _stored(connection: sqlite3.Connection, tenant: str, keys: Iterable[RelationTuple]) -> Iterator[Relationship]:
    """Yield the relationships among ``keys`` that hold or are pending, with their periods."""
    for key in keys:
        if (period := schedule.live_period(connection, tenant, key)) is not None:
            yield Relationship(key, period)
        elif connection.execute(_FIND_TUPLE.format("tuples"), (*key, tenant)).fetchall():
            yield Relationship(key)


def _has_match(connection: sqlite3.Connection, tenant: str, where: DataFilter) -> bool:
    source, condition, parameters = _matching(table_of(where), tenant, where)
    statement = f"SELECT 1 FROM {source} WHERE {condition} LIMIT 1"  # noqa: S608 - names are constants
    return bool(connection.execute(statement, parameters).fetchall())


def _expire_matching(
    connection: sqlite3.Connection, table: Table, *, tenant: str, number: int, deletion: Deletion
) -> int:
    source, condition, parameters = _matching(table, tenant, deletion.where)
    find = _FIND_TUPLE.format(table.name)
    if kept := [row_id for row in deletion.kept for (row_id,) in connection.execute(find, (*row, tenant))]:
        condition += " AND id NOT IN (SELECT value FROM json_each(?))"
        parameters.append(json.dumps(kept))
    more = ", due_at = NULL" if table is SCHEDULE else ""
    statement = f"UPDATE {source} SET expired = ?{more} WHERE {condition}"  # noqa: S608 - names are constants
    return connection.execute(statement, (number, *parameters)).rowcount


def _matching(table: Table, tenant: str, where: DataFilter) -> tuple[str, str, list[str]]:
    """Return the table with its index, the condition and the parameters for the live rows that match a filter."""
    restriction = restriction_of(where)
    indexes = table.indexes_for(restriction) or [index for index in table.indexes if index.columns[0] in restriction]
    index = indexes[0].name if indexes else f"{table.name}_by_tenant"
    condition = f"tenant = ?{condition_of(restriction)} AND expired = {LIVE}"
    return f"{table.name} INDEXED BY {index}", condition, [tenant, *parameters_of(restriction)]


class _CommitWriter:
    """Applies the changes of one commit, and numbers its rows in the order they are written."""

    def __init__(self, connection: sqlite3.Connection, tenant: str, number: int) -> None:
        self._connection = connection
        self._tenant = tenant
        self._number = number
        self._row_ids = count(number * ROWS_PER_COMMIT)

    def write_tuples(self, tuples: Iterable[RelationTuple]) -> None:
        tenant = self._tenant
        # Not strict, since ``_row_ids`` is endless.
        rows = [(*item, tenant, row_id) for item, row_id in zip(tuples, self._row_ids, strict=False)]
        self._connection.executemany(_WRITE_TUPLE, rows)

    def write_attributes(self, attributes: Iterable[Attribute]) -> None:
        last = last_values(attributes)
        self.delete_attributes(last)
        rows = [
            (*key, self._tenant, row_id, *encode_value(value))
            for (key, value), row_id in zip(last.items(), self._row_ids, strict=False)
        ]
        self._connection.executemany(_WRITE_ATTRIBUTE, rows)

    def delete_tuples(self, tuples: Iterable[RelationTuple]) -> None:
        self._delete(_FORGET_TUPLE, _EXPIRE_TUPLE, tuples)

    def delete_attributes(self, keys: Iterable[EntityAttribute]) -> None:
        self._delete(_FORGET_ATTRIBUTE, _EXPIRE_ATTRIBUTE, keys)

    def _delete(self, forget: str, expire: str, keys: Iterable[tuple[str, ...]]) -> None:
        rows = [(*key, self._tenant, self._number) for key in keys]
        self._connection.executemany(forget, rows)
        self._connection.executemany(expire, rows)


def load_commit_range(connection: sqlite3.Connection) -> CommitRange:
    """Return the newest commit and the horizon of an open database.

    This begins a new epoch, since the file may be an old copy.
    """
    ends = connection.execute("SELECT epoch, newest FROM epochs ORDER BY newest")
    epochs = Epochs(secrets.randbits(61), {epoch: Snapshot.at_commit(newest, epoch) for epoch, newest in ends})
    return CommitRange(head=_newest(connection), horizon=_horizon(connection), epochs=epochs)


def record_commit(connection: sqlite3.Connection, *, number: int, epoch: int, tenant: str, now_us: int) -> None:
    """Insert the record of a commit, as part of its transaction."""
    connection.execute("INSERT INTO commits VALUES (?, ?, ?)", (number, tenant, now_us))
    connection.execute("REPLACE INTO epochs VALUES (?, ?)", (epoch, number))


def raise_horizon(connection: sqlite3.Connection, *, until_us: int) -> int:
    """Move the horizon to the newest commit recorded until a time, never back; return the horizon.

    Commits are compared by number, not by clock: a commit that follows a younger one stays readable. So a clock that
    was set back never makes a snapshot expire before its time.
    """
    young = connection.execute(
        "SELECT number FROM commits WHERE created_at_us > ? ORDER BY number LIMIT 1", (until_us,)
    ).fetchall()
    horizon = max(_horizon(connection), young[0][0] - 1 if young else _newest(connection))
    connection.execute("UPDATE horizon SET number = ?1 WHERE number < ?1", (horizon,))
    return horizon


_EXPIRED_COMMITS = "SELECT number FROM commits WHERE number < ?1 ORDER BY number LIMIT ?2"
_KEEP_HOURS = f"""
INSERT INTO hours_of_commits
SELECT created_at_us / 3600000000 AS hour, max(number) AS number, created_at_us FROM commits
WHERE number IN ({_EXPIRED_COMMITS}) GROUP BY hour
ON CONFLICT (hour) DO UPDATE SET number = excluded.number, created_at_us = excluded.created_at_us
"""  # noqa: S608 - a constant
_REMOVE_COMMITS = f"DELETE FROM commits WHERE number IN ({_EXPIRED_COMMITS})"  # noqa: S608 - the same


class RemovedRows(NamedTuple):
    """How many rows of each table one step of garbage collection removed."""

    tuples: int
    attributes: int
    schedule: int
    commits: int


def remove_expired(connection: sqlite3.Connection, *, horizon: int, limit: int) -> RemovedRows:
    """Remove up to ``limit`` rows of each table that no snapshot from the horizon on can see.

    The horizon must have been published. This also removes the records of tenants' deletions behind it, after which
    only the horizon rejects the snapshots from before those.
    """
    connection.execute("DELETE FROM deletions_of_tenants WHERE number <= ?", (horizon,))
    connection.execute("DELETE FROM timed_writes WHERE number <= ?", (horizon,))
    connection.execute(_KEEP_HOURS, (horizon, limit))
    return RemovedRows(
        tuples=_remove_rows(connection, "tuples", horizon, limit),
        attributes=_remove_rows(connection, "attributes", horizon, limit),
        schedule=_remove_rows(connection, "schedule", horizon, limit),
        commits=connection.execute(_REMOVE_COMMITS, (horizon, limit)).rowcount,
    )


def _remove_rows(connection: sqlite3.Connection, table: str, horizon: int, limit: int) -> int:
    # The index has only expired rows. SQLite can use it only because of the comparison with LIVE.
    return connection.execute(
        f"DELETE FROM {table} WHERE id IN (SELECT id FROM {table} INDEXED BY {table}_by_expiry"  # noqa: S608 - names are constants
        f" WHERE expired <= ? AND expired < {LIVE} ORDER BY expired LIMIT ?)",
        (horizon, limit),
    ).rowcount


def _newest(connection: sqlite3.Connection) -> int:
    ((number,),) = connection.execute("SELECT coalesce(max(number), 0) FROM commits").fetchall()
    return int(number)


def _horizon(connection: sqlite3.Connection) -> int:
    ((number,),) = connection.execute("SELECT number FROM horizon").fetchall()
    return int(number)
