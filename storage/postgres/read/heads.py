"""Reads the newest state of the store from the writer.

Most reads find that nothing was committed. They run only a statement that touches no table and returns the timeline and
the *position* (``position.py``). If either differs from the previous head, the full statement follows
(``head_query.py``). While every read finds a new head, the first statement is skipped. It is also skipped with a read
lease, whose renewal must take only one round trip.

Both statements refuse a read-only server: after a switchover it stays up, unchanged, while another takes the writes.

The *timeline* identifies the sequence in which transaction ids are assigned. It consists of the server's start time and
the file of a table. A writer stays a writer until it stops, since only a restart makes it a standby. So during one run
of a server no flushed commit is lost. After a failover or a restore the start time differs; after a dump was loaded
into the same server, the file does. The timeline of the write-ahead log would add nothing, and some managed services do
not reveal it.

The full statement also compares the newest transaction stored with the server's own counter. So nodes notice at once
when their database is replaced by one that counts from a lower id (``admin/readiness.py``). And it returns the files of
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
from ringward.model.errors import AuthzError, ErrorCode, InvalidRequest, LimitExceeded, StorageFailed
from ringward.model.snapshot import Snapshot
from ringward.storage.base import Head
from ringward.storage.lease import ReadLease
from ringward.storage.postgres.epochs import EpochReader
from ringward.storage.postgres.errors import cause_of, writer_read_only
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.position import POSITION, POSITION_BY_SESSION
from ringward.storage.postgres.read.head_query import CLOCK, WRITABLE_TIMELINE, HeadRows, head_query
from ringward.storage.postgres.truncation import record_missed_truncation
from ringward.storage.statement_batcher import StatementBatcher
from ringward.storage.versions import NONE_DUE, StoreHead, StoreUpdate, TenantUpdate, Versions

log = structlog.get_logger(__name__)

_POSITION = f"SELECT {WRITABLE_TIMELINE}, {POSITION}, {CLOCK}"
# The pause before POSITION is tried again, since each refusal is an error in the server's log.
_POSITION_BACKOFF = Backoff(1.0, 3_600.0)
_STEADY_MOVES = 3  # after this many reads in a row have found a new head, the short statement is skipped
_MAX_KNOWN_TENANTS = 10_000
_NO_CHANGES = Versions()

_MAX_QUESTIONS = 10_000  # tenants in one statement; each costs a few descents into an index
_SERVING_S = 5.0  # for this long after a successful head read, a full queue means overload and not an outage
_RECENT_S = 0.1  # how old a head read may be for ``ensure_usable``; writes of data check the counter themselves


class HeadReader:
    """Reads heads from the writer, the only server on which every acknowledged write is sure to be visible.

    Attributes:
        timeline: The writer's timeline, as last read; empty before the first read.
        former_timeline: The timeline before the present one; empty if there was none.
        id_offset: What is added to stored transaction ids to get those that callers know; 0 unless a repair has lowered
            them (``admin/repair.py``).
        reads: How many head reads there were.
        reads_s: How long they took together.
    """

    def __init__(self, writer: Pool) -> None:
        self.timeline = self.former_timeline = ""
        self.id_offset = 0
        self.epochs = EpochReader()
        self.reads = 0
        self.reads_s = 0.0
        self._writer = writer
        self._batcher = StatementBatcher(self._read_tenants, at_once=1, max_size=_MAX_QUESTIONS)
        self._read_at = -inf  # when the writer was last found usable
        self._head: StoreHead | None = None  # the last one that read_head returned
        self._unchanged: dict[str, TenantUpdate] = {}  # the updates to return while that head is current
        self._moves = 0  # how many reads in a row have found a new head
        self._running: list[float] = []  # when each read in progress began, in order
        self._has_ended = asyncio.Event()
        self._succeeded_at = -inf
        self._refusals = 0  # how often in a row the server has refused POSITION
        self._by_session_until = -inf  # until when POSITION_BY_SESSION is used instead
        self._files: int | None = None  # the digest ``truncation.FILES``, as last examined
        self._has_schema_trigger = True

    async def read_head(
        self, previous: StoreHead | None, tenants: Mapping[str, Snapshot | None], due: Mapping[str, float] = NONE_DUE
    ) -> StoreUpdate:
        """See VersionReader.

        Raises as ``read``.
        """
        expected = self._expected_update(previous, tenants)
        update = await self._read(previous, tenants, due, expected)
        # With ``due``, the statement looks for earlier transitions only among a tenant's new transactions. If the
        # tenant's changes are missing, its ``due_at`` may be wrong, so read again and search from the first second.
        if due and any(update.tenants[name].changes is None for name in due):
            update = await self._read(previous, tenants, dict.fromkeys(due, 1), None)
        # The short statement has confirmed the remembered updates, so there is nothing new to remember.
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
        # Refuse the name here, or it would fail the statement of every caller in the batch.
        try:
            tenant.encode()
        except UnicodeEncodeError as error:
            raise InvalidRequest(f"{tenant[:200]!r} is not valid Unicode text", ErrorCode.VALIDATION) from error
        answers = await self._batcher.ask([tenant])
        assert answers is not None, "heads are never too much at once"
        return answers[0]

    async def read_lease(self) -> ReadLease:
        """Return the lease of a new head.

        Raises as ``read``.
        """
        return (await self._read(None, {}, NONE_DUE, None)).head.lease

    async def ping(self) -> None:
        """Succeed, fail or hang as head reads do.

        This waits for the reads in progress, and reads a head itself unless one of them succeeds. No other caller waits
        for that statement, so cancelling a ping disturbs no check.
        """
        began_s = perf_counter()
        # Wait only for reads that began before this call: under load there is always a newer one.
        while self._running and self._running[0] <= began_s:
            self._has_ended.clear()
            await self._has_ended.wait()
        try:
            if self._succeeded_at <= began_s:
                await self._query(None, {"": None}, {"": inf})
        except LimitExceeded:
            # The pool's queue is full. While head reads still succeed, the node is only busy and stays ready.
            if began_s - self._succeeded_at > _SERVING_S:
                raise

    def mark_usable(self, id_offset: int) -> None:
        """Record that the writer was found usable in another way, and its ``id_offset``."""
        self.id_offset = id_offset
        self._read_at = perf_counter()

    async def examine_files(self) -> None:
        """Make sure that later heads show every TRUNCATE so far.

        Raises as ``record_missed_truncation``.
        """
        self._files = await record_missed_truncation(self._writer)

    async def ensure_usable(self) -> None:
        """Raise as ``read`` does if the writer cannot be used.

        This reads a head, unless one was read within ``_RECENT_S``.
        """
        if perf_counter() - self._read_at > _RECENT_S:
            await self.read("")

    def __repr__(self) -> str:
        batcher = self._batcher
        return f"HeadReader({batcher.waiting} waiting, {'idle' if batcher.is_idle else 'reading'})"

    def _expected_update(
        self, previous: StoreHead | None, tenants: Mapping[str, Snapshot | None]
    ) -> StoreUpdate | None:
        """Return the update that holds if nothing was committed; None if it is unknown or unlikely to hold."""
        # The remembered updates hold only for the last head. And under steady writes the short statement would only add
        # a round trip, for which a lease has no time.
        if previous is None or previous is not self._head or self._moves >= _STEADY_MOVES or previous.lease.lease_ms:
            return None
        updates = {}
        for tenant, since in tenants.items():
            if since != previous.snapshot or tenant not in self._unchanged:
                return None
            updates[tenant] = self._unchanged[tenant]
        return StoreUpdate(previous, (), updates)

    def _remember(self, update: StoreUpdate) -> None:
        """Cache each tenant's update without its changes, to be returned for as long as nothing is committed."""
        self._moves = 0 if update.head is self._head else self._moves + 1
        if self._moves or len(self._unchanged) > _MAX_KNOWN_TENANTS:
            self._head = update.head
            self._unchanged = {}
        for tenant, of_tenant in update.tenants.items():
            schedule = () if of_tenant.due_at < inf or of_tenant.timed_by else None
            self._unchanged[tenant] = of_tenant._replace(changes=_NO_CHANGES, has_gap=False, schedule=schedule)

    async def _read_tenants(self, names: Sequence[str]) -> Sequence[Head]:
        # A ``Head`` has no next transition, so the search starts at infinity and reads nothing.
        no_search = dict.fromkeys(names, inf)
        head, _, tenants, _ = await self._read(None, dict.fromkeys(names), no_search, None)
        return [Head(head.snapshot, tenants[name].schema_version, tenants[name].renames) for name in names]

    async def _read(
        self,
        previous: StoreHead | None,
        tenants: Mapping[str, Snapshot | None],
        due: Mapping[str, float],
        expected: StoreUpdate | None,
    ) -> StoreUpdate:
        """Read a head, and record the read for ``ping``, ``ensure_usable`` and the metrics.

        Args:
            expected: The update that holds if nothing was committed. If given, the short statement is tried first.
        """
        self.reads += 1
        began_s = perf_counter()
        self._running.append(began_s)
        try:
            if expected is not None:
                ((timeline, position, time),) = await self._fetch(_POSITION)
                head = expected.head
                is_unchanged = position == head.position and timeline == head.timeline
                # A read-only server returns a null timeline, so it goes on to the full statement, which refuses it.
                expected = StoreUpdate(head, (), expected.tenants, time) if is_unchanged else None
            update = expected or await self._query(previous, dict(tenants), due)
        except AuthzError:
            # The writer may have been replaced. Forget what is known, so that the next read runs the full statement.
            self._read_at = -inf
            self._head = None
            raise
        finally:
            self._running.remove(began_s)
            self._has_ended.set()
            ended_s = perf_counter()
            self.reads_s += ended_s - began_s
        # The read proves the writer usable as of its start, not its end.
        self._read_at = began_s
        self._succeeded_at = ended_s
        return update

    async def _query(
        self, previous: StoreHead | None, tenants: Mapping[str, Snapshot | None], due: Mapping[str, float]
    ) -> StoreUpdate:
        """Run the full statement, and react to a read-only server, a TRUNCATE or a new timeline."""
        offset = self.id_offset
        # Taken before the read: a concurrent read may record a truncation that this one's rows do not show yet.
        files = self._files
        statement, arguments = head_query(previous, tenants, due, offset)
        rows = HeadRows(await self._fetch(statement, *arguments))
        if rows.timeline is None:
            # The name may lead to a new primary by now, which only new connections would reach.
            self._writer.mark_read_only()
            raise writer_read_only()
        # If a repair has changed the offset, the statement got wrong ids for the snapshots, so its changes are dropped.
        update = rows.update(previous, tenants if rows.id_offset == offset else dict.fromkeys(tenants))
        # A table has a new file, perhaps from a TRUNCATE that no trigger recorded. Record it, then read a head that
        # shows the new horizon.
        if rows.files != files:
            await self.examine_files()
            return await self._query(previous, tenants, due)
        self._warn_of_missing_trigger(rows)
        # Other pooled connections may still lead to the former primary.
        if self.timeline and self.timeline != rows.timeline:
            self.former_timeline = self.timeline
            self._writer.replace_connections()
        self.timeline = rows.timeline
        self.id_offset = rows.id_offset
        head = update.head
        if head is previous:
            return update
        epochs = await self.epochs.at_head(self._writer.fetch, head.timeline, head.snapshot)
        return update._replace(head=head._replace(epochs=epochs, last_write_time=self.epochs.last_write_time))

    def _warn_of_missing_trigger(self, rows: HeadRows) -> None:
        if self._has_schema_trigger and not rows.schema_trigger:
            log.warning(
                "checks are slower, since the trigger that records schema writes is missing or was disabled;"
                " run `ringward repair datastore` as the owner of the tables"
            )
        self._has_schema_trigger = bool(rows.schema_trigger)

    async def _fetch(self, statement: str, *arguments: object) -> Sequence[asyncpg.Record]:
        """Run a statement that contains ``POSITION``; fall back to ``POSITION_BY_SESSION`` if that is refused."""
        if self._refusals and perf_counter() < self._by_session_until:
            return await self._writer.fetch(statement.replace(POSITION, POSITION_BY_SESSION), *arguments)
        try:
            rows = await self._writer.fetch(statement, *arguments)
        except StorageFailed as error:
            # Services refuse with different codes, so try the fallback after any failure. If POSITION was not the
            # cause, this usually fails too. A transient failure looks like a refusal, and a privilege can be granted
            # later, so POSITION is tried again after a pause.
            rows = await self._writer.fetch(statement.replace(POSITION, POSITION_BY_SESSION), *arguments)
            if not self._refusals:
                reason = cause_of(error.__cause__ or error)
                log.info("head reads are slower, since the database hides its last recovery", reason=reason)
            self._by_session_until = perf_counter() + _POSITION_BACKOFF.pause_s(self._refusals)
            self._refusals += 1
        else:
            self._refusals = 0
        return rows
