"""Runs reads on the event loop's thread, in slices of about a millisecond, and tracks the readable commits."""

from __future__ import annotations

import re
import sqlite3
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from threading import Lock
from typing import Any

from ringward.model.errors import AuthzError, ErrorCode, InvalidRequest, SnapshotExpired, TokenFault, Unavailable
from ringward.model.snapshot import LOST, Epochs, Snapshot
from ringward.model.turns import give_way
from ringward.storage.sqlite.connection import DRIVER_ERRORS, translated
from ringward.storage.sqlite.layout import CREATED
from ringward.storage.tables import TUPLES

Row = tuple[Any, ...]  # the driver types columns as Any
Execute = Callable[[str, Sequence[object]], sqlite3.Cursor]


class CommitRange:
    """The newest commit and the horizon of an open store, kept in memory, since one process owns the file.

    Only the writer thread publishes, after COMMIT; any thread may read. Each field is one int that never decreases and
    is replaced by one assignment, so no lock is needed.
    """

    __slots__ = ("_deletion", "_ends", "_head", "_horizon", "_schema_sequence", "epochs")

    def __init__(self, *, head: int, horizon: int, epochs: Epochs) -> None:
        self.epochs = epochs
        # The state after the last commit of each earlier epoch, in order. The first stands for the empty database.
        self._ends = [Snapshot.at_commit(0), *epochs.survivors.values()]
        self._head = head
        self._horizon = horizon
        self._deletion = head  # what happened before the store was opened is not known
        self._schema_sequence = 0

    @property
    def state(self) -> tuple[int, int]:
        """The number of the newest commit, and the sequence number of the newest schema version."""
        return self._head, self._schema_sequence

    @property
    def head(self) -> int:
        """The number of the newest commit; 0 before the first."""
        return self._head

    @property
    def horizon(self) -> int:
        """The oldest commit that can still be read."""
        return self._horizon

    @property
    def deletion(self) -> int:
        """The newest commit that may have deleted a tenant or an erased subject, whose rows are removed at once."""
        return self._deletion

    def announce_deletion(self, number: int) -> None:
        """Record that a commit deletes a tenant or an erased subject.

        Must be called before the rows are removed.
        """
        self._deletion = max(self._deletion, number)

    def publish_head(self, number: int) -> None:
        """Make a finished commit visible."""
        self._head = number

    def publish_schema(self, sequence: int) -> None:
        """Make a stored schema version visible."""
        self._schema_sequence = sequence

    def publish_horizon(self, number: int) -> None:
        """Reject snapshots older than a commit from now on.

        Must be called before any row that they see is removed.
        """
        self._horizon = max(self._horizon, number)

    def snapshot_at(self, number: int) -> Snapshot:
        """Return the state after a commit, with the commit's epoch."""
        place = bisect_right(self._ends, number, key=lambda end: end.xmax)
        return Snapshot.at_commit(number, self._ends[place].epoch if place < len(self._ends) else self.epochs.current)

    def number_of(self, snapshot: Snapshot) -> int:
        """Return the commit whose state a snapshot shows.

        Raises InvalidRequest for a snapshot of another store, SnapshotExpired for one that is lost or too old.
        """
        xmin, xmax, in_progress = snapshot[:3]
        number = xmax - 1
        if xmin != xmax or in_progress or number < 0:
            raise InvalidRequest(
                f"the snap token for {snapshot} was given by another kind of database", token_fault=TokenFault.FOREIGN
            )
        # Behind the horizon the snapshot's epoch may have been collected, so it is reported as too old, not as lost.
        if number >= self._horizon and not self.epochs.has(snapshot):
            raise SnapshotExpired(f"the snap token {LOST}", token_fault=TokenFault.LOST)
        if number > self._head:
            raise InvalidRequest(
                f"the snap token for commit {number} was given by another database: the newest commit here is"
                f" {self._head}",
                token_fault=TokenFault.LOST,
            )
        self.ensure_readable(number)
        return number

    def ensure_readable(self, number: int) -> None:
        """Raise SnapshotExpired if the horizon has passed a commit, so that rows read at it may be incomplete."""
        if number < self._horizon:
            raise SnapshotExpired(
                f"the snap token for commit {number} is too old: history before commit {self._horizon} has been"
                " collected",
                token_fault=TokenFault.EXPIRED,
            )

    def __repr__(self) -> str:
        return f"CommitRange(horizon={self._horizon}, head={self._head})"


class Reader:
    """Runs statements on the connection for reads, and returns all rows at once.

    No statement and no transaction stays open across an await: an open one would keep this connection at the state of
    the file at which it began, and later reads would miss commits that were acknowledged since.

    Attributes:
        is_closed: Whether ``close`` was called.
    """

    def __init__(self, connection: sqlite3.Connection, *, gate: Lock, place: str) -> None:
        self._connection = connection
        self._cursor = connection.cursor()
        self._gate = gate
        self._place = place
        self.is_closed = False

    def rows(self, statement: str, parameters: Sequence[object] = ()) -> list[Row]:
        """Return all rows of one statement.

        Raises Unavailable or StorageFailed (EXECUTION).
        """
        self.ensure_open()
        with self._gate:
            try:
                return self._cursor.execute(statement, parameters).fetchall()
            except DRIVER_ERRORS as error:
                self._abandon()
                raise self._translated(error) from error

    def in_read_transaction[T](self, read_slice: Callable[[Execute], T]) -> T:
        """Call ``read_slice`` within one read transaction, and return its result.

        For seven point reads this costs a quarter less than a transaction for each. Raises as ``rows``.

        Args:
            read_slice: Gets a function that runs a statement, and must fetch all rows of each.
        """
        self.ensure_open()
        with self._gate:
            execute = self._cursor.execute
            try:
                execute("BEGIN")
                result = read_slice(execute)
                execute("COMMIT")
            except BaseException as error:
                self._abandon()
                if isinstance(error, DRIVER_ERRORS):
                    raise self._translated(error) from error
                raise
        return result

    def close(self) -> None:
        """Refuse reads from now on; the caller closes the connection."""
        self.is_closed = True

    def ensure_open(self) -> None:
        """Raise Unavailable once ``close`` was called."""
        if self.is_closed:
            raise Unavailable("the store is closed", ErrorCode.EXECUTION)

    def _abandon(self) -> None:
        with suppress(sqlite3.Error):  # the caller gets the first error
            self._cursor.close()  # ends a statement that failed half way
            self._cursor = self._connection.cursor()
            if self._connection.in_transaction:
                self._cursor.execute("ROLLBACK")

    def _translated(self, error: sqlite3.Error | UnicodeEncodeError) -> AuthzError:
        return translated(error, place=self._place, code=ErrorCode.EXECUTION)


STATEMENT_COST = 16
"""The cost of running a statement, apart from the rows that it returns, counted in rows."""

_COST_PER_SLICE = 1500  # about a millisecond


_TUPLES_INDEX = re.compile(r"FROM tuples INDEXED BY tuples_(\w+)")
_COLUMNS = f"id, tenant, {', '.join(TUPLES.columns)}, expired"
_TUPLES_AT_TIME = f"""FROM (
    SELECT {_COLUMNS} FROM tuples AS stored INDEXED BY tuples_{{index}} WHERE NOT EXISTS (
        SELECT 1 FROM schedule INDEXED BY schedule_by_entity
        WHERE {" AND ".join(f"{column} = stored.{column}" for column in ("tenant", *TUPLES.columns))}
            AND {CREATED} <= {{number}} AND expired > {{number}}
    ) UNION ALL SELECT {_COLUMNS} FROM schedule INDEXED BY schedule_{{index}}
    WHERE coalesce(starts_at <= {{time}}, 1) AND coalesce(ends_at > {{time}}, 1)
) AS tuples"""  # noqa: S608 - names are constants


def at_time(execute: Execute, snapshot: Snapshot) -> Execute:
    """Return a function whose statements read the tuples as they are at the snapshot's time, if it has one."""
    if not snapshot.time:
        return execute
    tuples = _TUPLES_AT_TIME.format(index=r"\1", number=snapshot.xmax - 1, time=snapshot.time)
    return lambda statement, parameters: execute(_TUPLES_INDEX.sub(tuples, statement), parameters)


async def run_in_slices(
    reader: Reader, commit_range: CommitRange, number: int, steps_of: Callable[[Execute], Iterator[int]]
) -> None:
    """Run steps to their end, in slices of about a millisecond, each within one read transaction.

    Each step fetches all rows of its statements and yields its cost in rows. A few steps run without an await. Raises
    SnapshotExpired if the horizon passes the commit meanwhile, and what ``Reader`` and the steps raise.
    """
    steps: Iterator[int] | None = None

    def read_slice(execute: Execute) -> bool:
        nonlocal steps
        steps = steps or steps_of(execute)
        return _is_finished(steps)

    while not reader.in_read_transaction(read_slice):
        commit_range.ensure_readable(number)
        await give_way()
    # Checked after the read too: rows are removed only once the horizon has passed, so none can be missing.
    commit_range.ensure_readable(number)


def _is_finished(steps: Iterator[int]) -> bool:
    """Run the steps of one slice; return whether they are finished."""
    cost = 0
    for step_cost in steps:
        cost += step_cost
        if cost >= _COST_PER_SLICE:
            return False
    return True
