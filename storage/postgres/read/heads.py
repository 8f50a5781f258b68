"""Reads the newest state of the store from the writer.

Most reads find that nothing was committed. They run only a statement that touches no table and returns the timeline and
the *position* (``position.py``). If either differs from the previous head, the full statement follows
(``head_query.py``). While every read finds a new head, the first statement is skipped.

Both statements refuse a read-only server: after a switchover it stays up, unchanged, while another takes the writes.

The *timeline* identifies the sequence in which transaction ids are given: by the start time of the server, and the file
of a table. A writer stays a writer until it stops, since only a restart makes it a standby. So during one run of a
server no flushed commit is lost. After a failover or a restore the start time differs; after a dump was
loaded into the same server, the file does. The timeline of the write-ahead log would add nothing, and some managed
services do not reveal it.

The full statement also compares the newest transaction stored with the server's own counter. So nodes notice at once
when their database is replaced by one that counts from a lower id (``readiness.py``). And it returns the files of
the tables, which show a TRUNCATE that no trigger has recorded (``truncation.py``).
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from math import inf
from time import perf_counter

import asyncpg
import structlog

from ringward.model.backoff import Backoff
from ringward.model.errors import AuthzError, ErrorCode, InvalidRequest, LimitExceeded, StorageFailed, StorageReadOnly
from ringward.model.snapshot import Snapshot
from ringward.storage.base import Head
from ringward.storage.postgres.epochs import EpochReader
from ringward.storage.postgres.errors import cause_of
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.position import POSITION, POSITION_BY_SESSION
from ringward.storage.postgres.read.head_query import CLOCK, WRITABLE_TIMELINE, HeadRows, head_query
from ringward.storage.postgres.truncation import record_missed_truncation
from ringward.storage.statement_batcher import StatementBatcher
from ringward.storage.versions import NONE_DUE, StoreHead, StoreUpdate, TenantUpdate, Versions

log = structlog.get_logger(__name__)

_POSITION = f"SELECT {WRITABLE_TIMELINE}, {POSITION}, {CLOCK}"
_POSITION_BACKOFF = Backoff(1.0, 3_600.0)  # each refusal is an error in the server's log
_BUSY_MOVES = 3  # after so many reads in a row have found a new head, the next one is expected to
_MAX_KNOWN_TENANTS = 10_000
_NO_CHANGES = Versions()

_MAX_QUESTIONS = 10_000  # in one statement; each is some descents into an index
_SERVING_S = 5.0  # for so long after a head read, a full queue is overload and no outage
_RECENT_S = 0.1  # for writes of schemas, tenants and bundles; data writes check the counter themselves


class HeadReader:
    """Reads heads from the writer, since only there every acknowledged write is sure to be visible.

    timeline: of the writer, as last read; empty before. id_offset: what is added to stored transaction ids to get those
    that callers know; 0 unless a repair has lowered them (``repair.py``). reads, reads_s: how many head reads there
    were, and how long they took together. former_timeline: the one before the present; empty if there was none.
    """

    def __init__(self, writer: Pool) -> None:
        self.timeline = self.former_timeline = ""
        self.id_offset = 0
        self.epochs = EpochReader()
        self.reads = 0
        self.reads_s = 0.0
        self._writer = writer
        self._joint = StatementBatcher(self._read_tenants, at_once=1, most=_MAX_QUESTIONS)
        self._read_at = -inf  # when the writer was last found usable
        self._head: StoreHead | None = None  # the last one that read_head returned
        self._unchanged: dict[str, TenantUpdate] = {}  # for callers that know a tenant at that head
        self._moves = 0
        self._running: list[float] = []  # when each read in progress began, in order
        self._has_ended = asyncio.Event()
        self._succeeded_at = -inf
        self._refusals = 0  # of the position, in a row
        self._by_session_until = -inf
        self._files: int | None = None  # as last examined

    async def read_head(
        self, previous: StoreHead | None, tenants: Mapping[str, Snapshot | None], due: Mapping[str, float] = NONE_DUE
    ) -> StoreUpdate:
        """See VersionReader. Raises as ``read``."""
        expected = self._expected_update(previous, tenants)
        update = await self._read(previous, tenants, due, expected)
        if due and any(update.tenants[name].changes is None for name in due):  # see head_query
            update = await self._read(previous, tenants, NONE_DUE, None)
        if expected is not None and update.tenants is expected.tenants:
            self._moves = 0
        else:
            self._remember(update)
        return update

    async def read(self, tenant: str) -> Head:
        """Return the newest state of a tenant, by a statement that began after the call; waiting callers share it.

        Raises as ``Pool.fetch``, StorageReadOnly if the server is read-only, and StorageFailed if it counts
        transactions from a lower id than the data has.
        """
        try:
            tenant.encode()
        except UnicodeEncodeError as error:
            raise InvalidRequest(f"{tenant[:200]!r} is not valid Unicode text", ErrorCode.VALIDATION) from error
        answers = await self._joint.ask([tenant])
        assert answers is not None, "heads are never too much at once"
        return answers[0]

    async def ping(self) -> None:
        """Succeed, fail or hang as head reads do: wait for those in progress, and read a head unless one succeeds.

        No other caller waits for that statement, so cancelling a ping disturbs no check.
        """
        began_s = perf_counter()
        while self._running and self._running[0] <= began_s:
            self._has_ended.clear()
            await self._has_ended.wait()
        try:
            if self._succeeded_at <= began_s:
                await self._query(None, {"": None}, {"": inf})
        except LimitExceeded:
            if began_s - self._succeeded_at > _SERVING_S:
                raise

    def found_usable(self, id_offset: int) -> None:
        """Record that the writer was found usable in another way, and its ``id_offset``."""
        self.id_offset = id_offset
        self._read_at = perf_counter()

    async def examine_files(self) -> None:
        """Make sure that later heads show every TRUNCATE so far. Raises as ``record_missed_truncation``."""
        self._files = await record_missed_truncation(self._writer)

    async def ensure_usable(self) -> None:
        """Raise as ``read`` if the writer cannot be used; asks it unless it was found usable a moment ago."""
        if perf_counter() - self._read_at > _RECENT_S:
            await self.read("")

    def __repr__(self) -> str:
        joint = self._joint
        return f"HeadReader({joint.waiting} waiting, {'idle' if joint.is_idle else 'reading'})"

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
            self._head = update.head
            self._unchanged = {}
        for tenant, of_tenant in update.tenants.items():
            self._unchanged[tenant] = of_tenant._replace(changes=_NO_CHANGES, has_gap=False)

    async def _read_tenants(self, names: Sequence[str]) -> Sequence[Head]:
        no_search = dict.fromkeys(names, inf)  # a Head has no next transition
        head, _, tenants, _ = await self._read(None, dict.fromkeys(names), no_search, None)
        return [Head(head.snapshot, tenants[name].schema_version) for name in names]

    async def _read(
        self,
        previous: StoreHead | None,
        tenants: Mapping[str, Snapshot | None],
        due: Mapping[str, float],
        expected: StoreUpdate | None,
    ) -> StoreUpdate:
        self.reads += 1
        began_s = perf_counter()
        self._running.append(began_s)
        try:
            if expected is not None:
                ((timeline, position, time),) = await self._fetch(_POSITION)
                head = expected.head
                is_unchanged = position == head.position and timeline == head.timeline
                expected = StoreUpdate(head, (), expected.tenants, time) if is_unchanged else None
            update = expected or await self._query(previous, dict(tenants), due)
        except AuthzError:
            self._read_at = -inf
            self._head = None
            raise
        finally:
            self._running.remove(began_s)
            self._has_ended.set()
            ended_s = perf_counter()
            self.reads_s += ended_s - began_s
        self._read_at = began_s
        self._succeeded_at = ended_s
        return update

    async def _query(
        self, previous: StoreHead | None, tenants: Mapping[str, Snapshot | None], due: Mapping[str, float]
    ) -> StoreUpdate:
        offset = self.id_offset
        files = self._files  # before the read: a concurrent one may record a truncation that this one does not show
        statement, arguments = head_query(previous, tenants, due, offset)
        rows = HeadRows(await self._fetch(statement, *arguments))
        if rows.timeline is None:
            self._writer.mark_read_only()
            raise StorageReadOnly(
                "the database that should take writes is a standby, or set to be read-only", ErrorCode.EXECUTION
            )
        update = rows.update(previous, tenants if rows.id_offset == offset else dict.fromkeys(tenants))
        if rows.files != files:
            await self.examine_files()
            return await self._query(previous, tenants, due)
        if self.timeline and self.timeline != rows.timeline:
            self.former_timeline = self.timeline
            self._writer.replace_connections()
        self.timeline = rows.timeline
        self.id_offset = rows.id_offset
        head = update.head
        if head is previous:
            return update
        epochs = await self.epochs.at_head(self._writer.fetch, head.timeline, head.snapshot)
        return update._replace(head=head._replace(epochs=epochs))

    async def _fetch(self, statement: str, *arguments: object) -> Sequence[asyncpg.Record]:
        """Run a statement that has ``POSITION``, or in its place what the server allows."""
        if self._refusals and perf_counter() < self._by_session_until:
            return await self._writer.fetch(statement.replace(POSITION, POSITION_BY_SESSION), *arguments)
        try:
            rows = await self._writer.fetch(statement, *arguments)
        except StorageFailed as error:
            # Services refuse with different codes. If the position was not the cause, this mostly fails too. But a
            # passing failure looks the same, and a privilege can be granted, so the position is tried again.
            rows = await self._writer.fetch(statement.replace(POSITION, POSITION_BY_SESSION), *arguments)
            if not self._refusals:
                reason = cause_of(error.__cause__ or error)
                log.info("head reads are slower, since the database hides its last recovery", reason=reason)
            self._by_session_until = perf_counter() + _POSITION_BACKOFF.pause_s(self._refusals)
            self._refusals += 1
        else:
            self._refusals = 0
        return rows
