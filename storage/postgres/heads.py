"""Reads the newest state of tenants, for all callers that wait for one by a single statement.

At most one statement runs at a time. A caller that arrives while it runs must not get its result, since a write may
have been acknowledged in between. All callers that arrive meanwhile wait, and the next statement reads for them
together, whatever their tenants (``statement_batcher.py``).

A caller that knows an earlier snapshot also learns whether its tenant has any transaction after it. If head and
snapshot are equal there is none, and no lookup is needed. So the statement leaves the lookup out while the head stays
the same. Once the head moves it makes the lookup: usually other tenants have moved the head, and the lookup, a quarter
of the statement's cost, saves another statement (``head_updates.py``).

The *history* identifies the sequence in which transaction ids are given: by the start time of the server, and the file
of a table. A writer stays a writer until it stops, since only a restart makes it a standby. So during one run of a
server ids increase, and no commit is lost. After a failover or a restore the start time differs; after a dump was
loaded into the same server, the file does. The timeline of the write-ahead log would add nothing, and some managed
services do not reveal it.

Each statement also compares the newest transaction stored with the server's own counter. So nodes notice at once when
their database is replaced by one that counts from a lower id (``readiness.py``).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import inf
from time import perf_counter
from typing import NamedTuple

import asyncpg

from ringward.model.errors import AuthzError, ErrorCode, InvalidRequest, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.storage.base import Head, HeadUpdate
from ringward.storage.postgres.head_query import WRITABLE_HISTORY, HeadRows, head_query
from ringward.storage.postgres.pools import Pool
from ringward.storage.postgres.readiness import ensure_counter
from ringward.storage.postgres.snapshots import LIVE, is_possible, raised, snapshot_of, text_of, trimmed
from ringward.storage.statement_batcher import StatementBatcher
from ringward.storage.versions import StoreHead, StoreUpdate, TenantUpdate, Versions

HISTORY = "concat(extract(epoch FROM pg_postmaster_start_time()), ' ', pg_relation_filepath('ringward.horizon'))"
"""SQL: the history of the server that runs the statement."""

MOST_TRANSACTIONS = 1000
"""An update has at most so many transactions."""

UNSEEN = f"""
ARRAY(
    SELECT id FROM ringward.transactions
    WHERE tenant = asked.tenant AND id >= pg_snapshot_xmax(asked.since) AND id < '{LIVE}' {{condition}}
    UNION ALL
    SELECT found.id FROM pg_snapshot_xip(asked.since) AS late CROSS JOIN LATERAL (
        SELECT id FROM ringward.transactions WHERE tenant = asked.tenant AND id = late {{condition}} LIMIT 1
    ) AS found
    LIMIT {MOST_TRANSACTIONS + 1}
)
"""  # noqa: S608 - names are constants
"""SQL: the ids of a tenant's transactions that a snapshot does not see, unordered; one too many if there are too many.

asked: a table with the columns tenant and since. condition: a further condition on the id. Ids
that were in progress are looked up one by one, so that a transaction of several hours does not cause a scan over hours.
The range has an upper end, since without one the planner expects a third of the table.
"""

_HEADS = f"""
SELECT asked.place, pg_current_snapshot() AS snapshot, {WRITABLE_HISTORY} AS history,
    (SELECT id_offset FROM ringward.horizon) AS id_offset,
    (SELECT id FROM ringward.transactions ORDER BY id DESC LIMIT 1) AS newest,
    (SELECT version FROM ringward.schemas s WHERE s.tenant = asked.tenant ORDER BY sequence DESC LIMIT 1) AS version,
"""  # noqa: S608 - names are constants
_HEADS_ALONE = f"""
{_HEADS} NULL::pg_snapshot AS horizon_of_none
FROM unnest($1::text[]) WITH ORDINALITY AS asked (tenant, place)
"""
_HEADS_AND_LOOK = f"""
{_HEADS} CASE WHEN cardinality({UNSEEN.format(condition="")}) = 0 THEN (SELECT snapshot FROM ringward.horizon) END
    AS horizon_of_none
FROM (
    SELECT tenant, since::pg_snapshot AS since, place
    FROM unnest($1::text[], $2::text[]) WITH ORDINALITY AS given (tenant, since, place)
) AS asked
"""  # noqa: S608 - names are constants
# horizon_of_none: set if no unseen ids were found; there are none if the earlier snapshot covers this horizon

_POSITION = f"SELECT {WRITABLE_HISTORY}, pg_current_snapshot()::text"
_BUSY_MOVES = 3  # after so many reads in a row have found a new head, the next one is expected to
_MAX_KNOWN_TENANTS = 10_000
_NO_CHANGES = Versions()

_MOST_QUESTIONS = 10_000  # in one statement; each is some descents into an index
_RECENT_S = 0.1  # for writes of schemas, tenants and bundles; data writes check the counter themselves


class HeadReading(NamedTuple):
    """What one statement found.

    is_whole: False if transactions of the tenant may lie between the earlier snapshot and the head. Their changes are
    still to be read then; ``transactions`` is None, as it is if the caller knows no earlier snapshot.
    """

    update: HeadUpdate
    is_whole: bool


class HeadReader:
    """Reads heads from the writer, since only there every acknowledged write is sure to be visible.

    history: of the writer, as last read; empty before. id_offset: what is added to stored transaction ids to get those
    that callers know; 0 unless a repair has lowered them (``repair.py``). reads, reads_s: how many statements there
    were, and how long they took together.
    """

    def __init__(self, writer: Pool) -> None:
        self.history = ""
        self.id_offset = 0
        self.reads = 0
        self.reads_s = 0.0
        self._writer = writer
        self._joint = StatementBatcher(self._read, at_once=1, most=_MOST_QUESTIONS)
        self._read_at = -inf  # when the writer was last found usable
        self._newest: Snapshot | None = None
        self._resting: Snapshot | None = None  # the newest head, if the statement before found the same
        self._head: StoreHead | None = None  # the last one that read_head returned
        self._unchanged: dict[str, TenantUpdate] = {}  # for callers that know a tenant at that head
        self._moves = 0

    async def read_head(self, previous: StoreHead | None, tenants: Mapping[str, Snapshot | None]) -> StoreUpdate:
        """See VersionReader. Raises as ``read``."""
        self.reads += 1
        began_s = perf_counter()
        try:
            update = self._expected_update(previous, tenants)
            if update is not None:
                ((history, position),) = await self._writer.fetch(_POSITION)
                if position == update.head.position and history == update.head.history:
                    self._moves, self._read_at = 0, began_s
                    return update
            update = await self._query(previous, tenants)
        except AuthzError:
            self._read_at, self._head = -inf, None
            raise
        finally:
            self.reads_s += perf_counter() - began_s
        self._read_at = began_s
        self._remember(update)
        return update

    def _expected_update(
        self, previous: StoreHead | None, tenants: Mapping[str, Snapshot | None]
    ) -> StoreUpdate | None:
        """Return the update that holds if nothing was committed; None if it is unknown or unlikely to hold."""
        if previous is None or previous is not self._head or self._moves >= _BUSY_MOVES:
            return None
        updates = {}
        for tenant, since in tenants.items():
            if since != previous.snapshot or tenant not in self._unchanged:
                return None
            updates[tenant] = self._unchanged[tenant]
        return StoreUpdate(previous, (), updates)

    def _remember(self, update: StoreUpdate) -> None:
        self._moves = 0 if update.head is self._head else self._moves + 1
        if self._moves or len(self._unchanged) > _MAX_KNOWN_TENANTS:
            self._head, self._unchanged = update.head, {}
        for tenant, (version, deleted_by, _) in update.tenants.items():
            self._unchanged[tenant] = TenantUpdate(version, deleted_by, _NO_CHANGES)

    async def _query(self, previous: StoreHead | None, tenants: Mapping[str, Snapshot | None]) -> StoreUpdate:
        offset, tenants = self.id_offset, dict(tenants)
        statement, arguments = head_query(previous, tenants, offset)
        rows = HeadRows(await self._writer.fetch(statement, *arguments))
        if rows.history is None:
            raise self._read_only()
        update = rows.update(previous, tenants if rows.id_offset == offset else dict.fromkeys(tenants))
        self.history, self.id_offset = rows.history, rows.id_offset
        return update

    def _read_only(self) -> Unavailable:
        self._writer.mark_read_only()
        return Unavailable(
            "the database that should take writes is a standby, or set to be read-only", ErrorCode.EXECUTION
        )

    async def read(self, tenant: str, since: Snapshot | None = None) -> HeadReading:
        """Return the newest state of a tenant, by a statement that began after the call.

        Raises as ``Pool.fetch``, Unavailable if the server turns out to be a standby, whose snapshots are not exact,
        and StorageFailed if it counts transactions from a lower id than the data has.
        """
        answers = await self._joint.ask([(_searchable(tenant), since)])
        assert answers is not None, "heads are never too much at once"
        return answers[0]

    def found_usable(self, id_offset: int) -> None:
        """Record that the writer was found usable in another way, and its ``id_offset``."""
        self.id_offset = id_offset
        self._read_at = perf_counter()

    async def ensure_usable(self) -> None:
        """Raise as ``read`` if the writer cannot be used; asks it unless it was found usable a moment ago."""
        if perf_counter() - self._read_at > _RECENT_S:
            await self.read("")

    def __repr__(self) -> str:
        joint = self._joint
        return f"HeadReader({joint.waiting} waiting, {'idle' if joint.is_idle else 'reading'})"

    async def _read(self, questions: Sequence[tuple[str, Snapshot | None]]) -> Sequence[HeadReading]:
        asked = list(dict.fromkeys(questions))
        offset, began_at = self.id_offset, perf_counter()
        self.reads += 1
        began_s = perf_counter()
        try:
            rows = await self._rows(asked, offset)
            snapshot = self._note(rows[0])
        except AuthzError:
            self._read_at = -inf
            raise
        finally:
            self.reads_s += perf_counter() - began_s
        self._read_at = began_at
        readings = {}
        for row in rows:
            question = asked[row["place"] - 1]
            horizon = row["horizon_of_none"]
            if horizon is not None:
                horizon = raised(snapshot_of(horizon), offset) if offset == self.id_offset else None
            is_whole = _is_unchanged(question[1], snapshot, horizon)
            head = Head(snapshot, row["version"] or "")
            readings[question] = HeadReading(HeadUpdate(head, self.history, () if is_whole else None), is_whole)
        return [readings[question] for question in questions]

    def _note(self, row: asyncpg.Record) -> Snapshot:
        """Record what a row says about the server; return the snapshot of the head."""
        if row["history"] is None:
            raise self._read_only()
        view, newest = snapshot_of(row["snapshot"]), row["newest"] or 0
        ensure_counter(next_id=view.xmax, newest_id=newest)
        self.history, self.id_offset = row["history"], row["id_offset"]
        snapshot = raised(trimmed(view, newest), self.id_offset)
        self._resting, self._newest = snapshot if snapshot == self._newest else None, snapshot
        return snapshot

    async def _rows(self, asked: Sequence[tuple[str, Snapshot | None]], offset: int) -> Sequence[asyncpg.Record]:
        tenants = [tenant for tenant, _ in asked]
        if all(since is None or since == self._resting for _, since in asked):
            return await self._writer.fetch(_HEADS_ALONE, tenants)
        sinces = [None if since is None else _text_of(raised(since, -offset)) for _, since in asked]
        return await self._writer.fetch(_HEADS_AND_LOOK, tenants, sinces)


def _text_of(since: Snapshot) -> str | None:
    return text_of(since) if is_possible(since) else None


def _is_unchanged(since: Snapshot | None, head: Snapshot, horizon_of_none: Snapshot | None) -> bool:
    """Return whether the tenant surely has no transaction between an earlier snapshot and the head."""
    if since is None or since == head or horizon_of_none is None:
        return since == head
    return is_possible(since) and head.covers(since) and since.covers(horizon_of_none)


def _searchable(tenant: str) -> str:
    """Return a name that the statement can use; others would make it fail for all callers."""
    try:
        tenant.encode()
    except UnicodeEncodeError as error:
        raise InvalidRequest(f"{tenant[:200]!r} is not valid Unicode text", ErrorCode.VALIDATION) from error
    return "" if "\0" in tenant else tenant  # nothing is stored under either
