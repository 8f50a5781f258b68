"""Calls ``ringward.write``, which records a transaction and changes its rows (``migrations/write_function.py``).

The function checks the required schema and renames, and the server's counter. It does so when all locks are held, so it
sees all transactions that held them before, including a deletion of the tenant.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from datetime import datetime
from math import inf
from time import time_ns
from typing import NamedTuple

import asyncpg

from ringward.model.history import Author
from ringward.model.renames.log import RenameLog
from ringward.model.snapshot import Snapshot
from ringward.storage.base import RequiredSchema
from ringward.storage.history.entries import stored_author
from ringward.storage.postgres.admin.readiness import ensure_counter
from ringward.storage.postgres.row_security import STOPS_REVOCATIONS, rows_hidden
from ringward.storage.postgres.snapshots import LIVE, raised, snapshot_of, snapshot_with, trimmed
from ringward.storage.postgres.write.changes import NetChange, array_literal
from ringward.storage.postgres.write.locks import Locks
from ringward.storage.write_queue import RenamesChanged

_ROWS = ", ".join(f"${number}::text::text[]" for number in range(11, 17))
WRITE = f"""
SELECT * FROM ringward.write($1, $2, $3, $4::text::uuid, $5, $6, $7, $8, $9::text::text[], $10, {_ROWS}, $17)
WHERE coalesce($13::text, $15::text, $16::text) IS NULL OR NOT {STOPS_REVOCATIONS}
"""  # noqa: S608 - constants
"""SQL that takes ``WriteCall.arguments``, and whose rows ``result_of`` takes.

The condition names no column, so the server tests it first, and makes no call if it is false. It holds for every call
that adds no relationship, attribute or time.
"""

_RECORD_HISTORY_NOW = "SET CONSTRAINTS ALL IMMEDIATE"  # runs the history's deferred trigger
# The conditions are those of ``read/head_query.py``, which keep the planner to the indexes by transaction.
_OWN_ROWS = " UNION ALL ".join(
    f"SELECT entity_type FROM ringward.{table} WHERE {condition}"  # noqa: S608 - names are constants
    for table in ("tuples", "attributes")
    for condition in (
        "created = own.id AND created BETWEEN own.id AND own.id",
        f"expired = own.id AND expired BETWEEN own.id AND own.id AND expired < '{LIVE}' AND created <> own.id",
    )
)
_RECORD_TYPES = f"""
UPDATE ringward.transactions AS own SET changed_types = (
    SELECT jsonb_object_agg(entity_type, count)
    FROM (SELECT entity_type, count(*) FROM ({_OWN_ROWS}) AS changed GROUP BY 1) AS counted
) WHERE tenant = $1 AND id = $2
"""  # noqa: S608 - names are constants
_DATE_AGAIN = """
UPDATE ringward.transactions SET created_at = clock_timestamp() WHERE tenant = $1 AND id = $2 RETURNING created_at
"""
_NO_ROWS = NetChange()


class CallRefused(Exception):
    """Says that a call has changed nothing, and that another kind of transaction may succeed.

    It never leaves a store.

    Attributes:
        needs_exclusive_locks: Whether shared locks were not enough to add the relationships.
    """

    def __init__(self, *, needs_exclusive_locks: bool = False) -> None:
        super().__init__()
        self.needs_exclusive_locks = needs_exclusive_locks


class TransactionRecord(NamedTuple):
    """A row of ``ringward.transactions``, and the snapshot that includes it.

    Attributes:
        attempt: The number by which the node finds the row if it loses the reply.
        id: The transaction id, as stored.
        snapshot: Its ids have the id offset added.
        has_times: Whether the tenant had rows in the schedule, live or not, when the transaction held its locks.
        deleted: For each item that the deletes of a write have removed, the place of that write in its group.
        has_skipped: Whether a relationship that it writes was there already.
        has_listeners: Whether another node may be waiting for a notification of the commit.
    """

    tenant: str
    attempt: str
    id: int
    created_at: datetime
    snapshot: Snapshot
    has_times: bool = False
    deleted: Sequence[int] = ()
    id_offset: int = 0
    has_skipped: bool = False
    has_listeners: bool = True


class WriteCall(NamedTuple):
    """What a call of ``ringward.write`` requires and changes.

    Attributes:
        renames: The log that the tenant must have; None if the changes are right for any.
        authors: The result of ``authors_setting``.
        row_authors: Instead, the author of each write, if the whole transaction only adds these relationships.
        are_new: Whether none of the relationships is likely to exist. That saves time if true, and costs time if not.
    """

    tenant: str
    rows: NetChange = _NO_ROWS
    schema: RequiredSchema | None = None
    renames: RenameLog | None = None
    authors: str | None = None
    row_authors: Sequence[Author] = ()
    are_new: bool = False

    def arguments(
        self, attempt: str | None, locks: Locks | None = None, *, begin_by: float = inf, commit_by: float = inf
    ) -> Sequence[object]:
        """Return the arguments of ``WRITE``.

        Args:
            locks: Those to try, if the call is a transaction of its own.
            begin_by: The server's Unix time before which it must hold its locks.
            commit_by: The server's Unix time before which it must have reached its commit.
        """
        rows = self.rows
        row_authors = None
        if self.row_authors:
            # An author's text is stored as well as it can be, since it must not fail the write.
            columns = zip(*map(stored_author, self.row_authors), strict=True)
            row_authors = array_literal(columns).encode(errors="replace").decode()
        return (
            self.tenant,
            *(locks or (None, None)),
            attempt,
            (rows.valid_from, min(rows.valid_until, begin_by), commit_by),
            self.schema and self.schema.version,
            None if self.renames is None else self.renames.last_text,
            self.authors,
            row_authors,
            self.are_new,
            *rows.arguments(),
        )

    def record_in(self, result: asyncpg.Record, attempt: str) -> TransactionRecord:
        """Return the record for the result of ``WRITE``.

        Raises as ``ensure_counter``, NotFound (SCHEMA_NOT_FOUND) if the tenant lacks the required schema,
        RenamesChanged if it has another log, and CallRefused.
        """
        refusal, created_at, xid, epoch, taken, id_offset, has_times, deleted, has_skipped, has_listeners = result
        if refusal == "counter":
            ensure_counter(next_id=snapshot_of(taken).xmax, newest_id=xid)
        if refusal == "renames":
            raise RenamesChanged
        if refusal == "schema" and self.schema:
            raise self.schema.not_found(self.tenant)
        if refusal:
            raise CallRefused(needs_exclusive_locks=refusal == "times")
        snapshot = raised(trimmed(snapshot_with(snapshot_of(taken), xid), xid), id_offset)._replace(epoch=epoch)
        return TransactionRecord(
            self.tenant,
            attempt,
            xid,
            created_at,
            snapshot,
            has_times,
            deleted or (),
            id_offset,
            bool(has_skipped),
            has_listeners,
        )


def result_of(rows: Sequence[asyncpg.Record]) -> asyncpg.Record:
    """Return the result of ``WRITE``, or raise StorageFailed if row-level security has prevented the call."""
    if not rows:
        raise rows_hidden()
    return rows[0]


def new_attempt() -> str:
    """Return a number that no other transaction has. It begins with the time, so that its index grows at one end."""
    return f"{time_ns():016x}{random.getrandbits(64):016x}"


async def record_transaction(connection: asyncpg.Connection, call: WriteCall, attempt: str = "") -> TransactionRecord:
    """Give an open transaction that holds its locks its id and its row, and change rows.

    Raises as ``WriteCall.record_in``.
    """
    attempt = attempt or new_attempt()
    result = result_of(await connection.fetch(WRITE, *call.arguments(attempt)))
    return call.record_in(result, attempt)


async def change_rows(connection: asyncpg.Connection, record: TransactionRecord, rows: NetChange) -> TransactionRecord:
    """Change any number of rows in a recorded transaction, and return its record with the deleted items."""
    deleted = [*record.deleted]
    for part in rows.parts():
        result = result_of(await connection.fetch(WRITE, *WriteCall(record.tenant, part).arguments(None)))
        deleted += result["deleted"] or ()
    return record._replace(deleted=deleted)


async def finish_long(connection: asyncpg.Connection, record: TransactionRecord) -> TransactionRecord:
    """Prepare the commit of a transaction that may have taken long, and return its new record.

    This copies its changes to the history now, since COMMIT has a time limit and cannot be cancelled. It then dates the
    transaction again, or questions about the past would see its changes from its start on, unlike the checks back then.

    It also records which entity types have changed, so the transaction must change no row afterwards.
    """
    await connection.execute(_RECORD_HISTORY_NOW)
    await connection.execute(_RECORD_TYPES, record.tenant, record.id)
    return record._replace(created_at=await connection.fetchval(_DATE_AGAIN, record.tenant, record.id))
