"""Tests write transactions: locking, retries and commits with an unknown outcome."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace

import asyncpg
import pytest

from ringward.model.errors import ErrorCode, LimitExceeded, NotFound, OutcomeUnknown, StorageFailed, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Changeset, RequiredSchema
from ringward.storage.postgres.pool import sessions
from ringward.storage.postgres.pool.idle_connections import IdleConnections
from ringward.storage.postgres.pool.pools import Pool
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.postgres.write.groups import GroupCommitter
from ringward.storage.postgres.write.locks import Locks, lock_statement
from ringward.storage.postgres.write.transaction_record import WriteCall, record_transaction
from ringward.storage.postgres.write.writer import PostgresWriter
from ringward.storage.reads import TupleFilter
from tests.support.eventually import eventually
from tests.support.patience import PATIENCE_S
from tests.support.postgres import HOLD_COMMITS
from tests.support.store_examples import head_of, tuples, tuples_at
from tests.support.writes import delete_from, locks_on_keys, write_to

_ONE = [Changeset(tuples("doc:1#viewer@user:1"))]


@pytest.fixture
async def raw(database: str) -> AsyncIterator[asyncpg.Connection]:
    """A connection of the test's own."""
    opened = await asyncpg.connect(database)
    yield opened
    await opened.close()


class Pauses(list[float]):
    """Notes how long each pause would be."""

    async def __call__(self, pause_s: float) -> None:
        self.append(pause_s)


def writer_of(
    pool: Pool, pauses: Pauses, *, told: list[str] | None = None, max_retries: int = 4, patience_s: float = PATIENCE_S
) -> SimpleNamespace:
    settings = PostgresSettings(
        "", max_connections=4, max_waiting=2, max_retries=max_retries, statement_timeout_s=patience_s
    )
    announced = told if told is not None else []
    writer = PostgresWriter(
        pool, settings, announce=lambda tenant, _: announced.append(tenant), pause=pauses, chance=lambda: 0.5
    )
    return SimpleNamespace(run=writer.run, apply=GroupCommitter(writer, settings).queue.apply)


async def stored(raw: asyncpg.Connection) -> list[str]:
    return [row[0] for row in await raw.fetch("SELECT subject_id FROM ringward.tuples ORDER BY id")]


async def comes_to_nothing(raw: asyncpg.Connection, query: str) -> None:
    """Return once a count is 0; what a caller left who was cancelled is cleaned up behind him."""
    async with asyncio.timeout(PATIENCE_S):
        while await raw.fetchval(query):  # noqa: ASYNC110 - nothing tells
            await asyncio.sleep(0.01)


async def waiting_for_locks(raw: asyncpg.Connection, count: int) -> None:
    """Return once so many of our backends wait for an advisory lock; none of them may have a transaction id yet."""
    query = "SELECT backend_xid FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'"
    async with asyncio.timeout(PATIENCE_S):
        while len(rows := await raw.fetch(query)) < count:  # noqa: ASYNC110 - nothing tells when a lock is waited for
            await asyncio.sleep(0.01)
    assert [row[0] for row in rows] == [None] * count


# --- who waits for whom ---


async def test_writer_gets_its_id_after_conflicting_writers_commit(
    store: PostgresStorage, database: str, raw: asyncpg.Connection
) -> None:
    holding = await asyncpg.connect(database)
    transaction = holding.transaction()
    await transaction.start()
    await holding.execute(lock_statement(locks_on_keys("t1", _ONE)))
    async with asyncio.TaskGroup() as group:
        same = group.create_task(write_to(store, "t1", _ONE))
        filtered = group.create_task(delete_from(store, "t1", TupleFilter()))
        await waiting_for_locks(raw, 1)  # the other waits in the queue
        elsewhere = await write_to(store, "other", _ONE)  # nobody waits for the writers of another tenant
        await transaction.rollback()
    await holding.close()
    assert min(same.result().xmax, filtered.result().xmax) > elsewhere.xmax


async def test_a_snapshot_sees_all_that_its_transaction_waited_for(store: PostgresStorage) -> None:
    """Writers of one key: whoever comes later by id sees everybody before, in any order they are told."""

    async def write(name: int) -> list[Snapshot]:
        changes = Changeset(tuples("doc:1#viewer@user:1"), (), tuples("doc:1#viewer@user:1") if name % 2 else ())
        return [await write_to(store, "t1", [changes]) for _ in range(10)]

    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(write(name)) for name in range(8)]
    snapshots = sorted((one for task in tasks for one in task.result()), key=lambda one: one.xmax)
    ids = [one.xmax - 1 for one in snapshots]
    assert all(all(one.sees(xid) for xid in ids[: place + 1]) for place, one in enumerate(snapshots))
    assert len(set(ids)) == 80


@pytest.mark.slow
async def test_many_writers_of_many_keys_at_once_neither_deadlock_nor_lose_anything(
    store: PostgresStorage, raw: asyncpg.Connection
) -> None:
    rows = [RelationTuple("doc", str(i), "viewer", "user", "1") for i in range(40)]

    async def write(name: int) -> None:
        for i in range(6):
            part = rows[i * 3 :] if name % 2 else rows[::-1][i * 3 :]
            await write_to(store, "t1", [Changeset(part, (), part[:5]), Changeset(part[:3])])

    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        for name in range(8):
            group.create_task(write(name))
    await write_to(store, "t1", [Changeset(rows)])
    assert len(await tuples_at(store, await head_of(store))) == 40
    assert await raw.fetchval("SELECT deadlocks FROM pg_stat_database WHERE datname = current_database()") == 0


async def test_blocked_writers_leave_connections_for_head_reads(database: str, raw: asyncpg.Connection) -> None:
    store = await PostgresStorage.open(PostgresSettings(database, max_connections=4, acquire_timeout_s=0.5))
    transaction = raw.transaction()
    await transaction.start()
    await raw.execute(lock_statement(locks_on_keys("t1", _ONE)))
    async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        writes = [group.create_task(write_to(store, "t1", _ONE)) for _ in range(20)]
        for _ in range(20):
            await store.head("t1")
        assert not any(write.done() for write in writes)
        await transaction.rollback()
    await store.close()


async def test_waiting_writes_are_limited(pool: Pool, raw: asyncpg.Connection) -> None:
    writer = writer_of(pool, Pauses())  # one at the lock, two waiting
    transaction = raw.transaction()
    await transaction.start()
    await raw.execute(lock_statement(locks_on_keys("t1", _ONE)))
    async with asyncio.TaskGroup() as group:
        for _ in range(3):
            group.create_task(write_to(writer, "t1", _ONE))
            await asyncio.sleep(0.001)
            await asyncio.sleep(0)
        with pytest.raises(LimitExceeded):
            await write_to(writer, "t1", _ONE)
        await transaction.rollback()
    await write_to(writer, "t1", _ONE)


async def test_locks_are_taken_in_ascending_order(pool: Pool, raw: asyncpg.Connection) -> None:
    held = """
        SELECT objid, mode, granted FROM pg_locks JOIN pg_database ON oid = database
        WHERE datname = current_database() AND locktype = 'advisory' AND pid <> pg_backend_pid()
            AND objsubid = 1 ORDER BY objid
    """
    await raw.execute("SELECT pg_advisory_lock(3)")
    async with asyncio.TaskGroup() as group:
        group.create_task(writer_of(pool, Pauses()).run(stored, Locks([1, 2, 3, 4], 1)))
        await waiting_for_locks(raw, 1)
        locks = [tuple(row) for row in await raw.fetch(held)]
        await raw.execute("SELECT pg_advisory_unlock(3)")
    assert locks == [(1, "ShareLock", True), (2, "ExclusiveLock", True), (3, "ExclusiveLock", False)]


@pytest.mark.slow
async def test_the_server_limits_the_wait_for_locks_sent_with_begin(database, raw, monkeypatch):
    """The limit must hold without the driver's timer, since the node may be gone."""
    await raw.execute("SELECT pg_advisory_lock(1)")
    settings = PostgresSettings(database)
    # The server's limit is then one second, and comes long before the driver's.
    monkeypatch.setattr(sessions, "_LATER_S", 1 - settings.statement_timeout_s)
    pool = Pool(IdleConnections(database, settings), place="PostgreSQL", settings=settings)
    with pytest.raises(Unavailable, match="ended the statement"):
        await writer_of(pool, Pauses()).run(stored, Locks([1]))
    await pool.close()


# --- preconditions ---


async def test_a_write_that_waited_for_the_deletion_of_its_tenant_is_refused(
    store: PostgresStorage, raw: asyncpg.Connection
) -> None:
    await store.tenants.create("t2", "")
    version = await store.schemas.write("t2", "entity user {}")
    tenant_lock = locks_on_keys("t2", _ONE).keys[0]
    await raw.execute("SELECT pg_advisory_lock($1)", tenant_lock)
    deleting = asyncio.create_task(store.tenants.delete("t2"))
    await waiting_for_locks(raw, 1)
    writing = asyncio.create_task(write_to(store, "t2", _ONE, schema=RequiredSchema(version)))
    await waiting_for_locks(raw, 2)
    await raw.execute("SELECT pg_advisory_unlock($1)", tenant_lock)
    await deleting
    with pytest.raises(NotFound):
        await writing
    assert await stored(raw) == []


async def test_a_write_notices_a_low_counter_without_a_head_read(
    store: PostgresStorage, raw: asyncpg.Connection
) -> None:
    await raw.execute("INSERT INTO ringward.transactions (tenant, id) VALUES ('other', '9000000000')")
    with pytest.raises(StorageFailed, match="repair datastore"):
        await write_to(store, "t1", _ONE)
    assert (await stored(raw), store.counts.head_reads) == ([], 0)


async def test_a_failed_precondition_uses_no_transaction_id(raw: asyncpg.Connection) -> None:
    async with raw.transaction():
        with pytest.raises(NotFound):
            await record_transaction(raw, WriteCall("t1", schema=RequiredSchema("gone")))
        assert await raw.fetchval("SELECT pg_current_xact_id_if_assigned()") is None


async def test_the_snapshot_of_a_write_has_the_current_id_offset(
    store: PostgresStorage, raw: asyncpg.Connection
) -> None:
    await raw.execute("UPDATE ringward.horizon SET id_offset = 1000000")
    snapshot = await write_to(store, "t1", _ONE)
    assert snapshot.xmax - 1 == 1000000 + await raw.fetchval("SELECT id FROM ringward.transactions")
    assert await tuples_at(store, snapshot) == ["doc:1#viewer@user:1"]


# --- what is tried again ---


async def fail_writes(raw: asyncpg.Connection, *, times: int, state: str, when: str = "BEFORE") -> None:
    """Have the database refuse so many transactions that go on record, in the middle or while they commit."""
    await raw.execute(f"""
        CREATE SEQUENCE attempts;
        CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            IF nextval('attempts') <= {times} THEN RAISE EXCEPTION 'again' USING ERRCODE = '{state}'; END IF;
            RETURN NEW;
        END $$;
        CREATE CONSTRAINT TRIGGER failing AFTER INSERT ON ringward.transactions
            {"DEFERRABLE INITIALLY DEFERRED" if when == "COMMIT" else ""} FOR EACH ROW EXECUTE FUNCTION fail();
    """)


@pytest.mark.parametrize("when", ["BEFORE", "COMMIT"])
@pytest.mark.parametrize("state", ["40001", "40P01", "23505"])
async def test_conflicting_write_is_retried_with_backoff(
    pool: Pool, raw: asyncpg.Connection, state: str, when: str
) -> None:
    await fail_writes(raw, times=3, state=state, when=when)
    pauses, told = Pauses(), list[str]()
    snapshot = await write_to(writer_of(pool, pauses, told=told), "t1", _ONE)
    assert pauses == [0.04, 0.08, 0.16]
    assert told == ["t1"]
    assert [row[0] for row in await raw.fetch("SELECT id FROM ringward.transactions")] == [snapshot.xmax - 1]
    assert await stored(raw) == ["1"]


async def test_exhausted_retries_are_reported(pool: Pool, raw: asyncpg.Connection) -> None:
    await fail_writes(raw, times=100, state="40001")
    pauses, told = Pauses(), list[str]()
    with pytest.raises(Unavailable, match="8 times") as caught:
        await write_to(writer_of(pool, pauses, told=told, max_retries=7), "t1", _ONE)
    assert caught.value.code == ErrorCode.ERROR_MAX_RETRIES
    assert pauses == [0.04, 0.08, 0.16, 0.32, 0.64, 0.64, 0.64]
    assert (await stored(raw), told) == ([], [])


async def test_other_errors_are_not_tried_again(pool: Pool, raw: asyncpg.Connection) -> None:
    await fail_writes(raw, times=100, state="53200")
    pauses = Pauses()
    with pytest.raises(Unavailable, match="memory"):
        await write_to(writer_of(pool, pauses), "t1", _ONE)
    assert pauses == []
    assert await stored(raw) == []


async def test_connections_that_died_while_idle_are_replaced_without_an_error(
    store: PostgresStorage, raw: asyncpg.Connection
) -> None:
    await write_to(store, "t1", _ONE)
    await raw.execute(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
        " WHERE datname = current_database() AND pid <> pg_backend_pid() AND backend_type = 'client backend'"
    )
    await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:2"))])
    assert await stored(raw) == ["1", "2"]


# --- a commit whose answer is lost ---


class Wire:
    """Stands between a pool and the server, and closes the connection of the next COMMIT.

    loses: what is lost with it: the "commit" on the way there, its "answer" on the way back, or "nothing" yet: then the
    server goes on with the commit while the client knows no more of it.
    """

    def __init__(self, port: int) -> None:
        self._port = port
        self.loses: str = ""
        self.connections: set[asyncio.Task[object] | None] = set()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections.add(asyncio.current_task())
        up_reader, up_writer = await asyncio.open_connection("127.0.0.1", self._port)
        try:
            async with asyncio.TaskGroup() as group:
                answers = group.create_task(self._carry(up_reader, writer))
                while chunk := await reader.read(65536):
                    if b"COMMIT\0" in chunk and self.loses:
                        answers.cancel()
                        await asyncio.wait([answers])
                        if self.loses == "nothing":
                            writer.close()
                        if self.loses != "commit":
                            up_writer.write(chunk)
                            await up_reader.read(65536)
                        self.loses = ""
                        break
                    up_writer.write(chunk)
                answers.cancel()
        finally:
            writer.close()
            up_writer.close()

    @staticmethod
    async def _carry(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
        while chunk := await source.read(65536):
            target.write(chunk)


@asynccontextmanager
async def behind_wire(uri: str) -> AsyncIterator[tuple[Wire, Pool]]:
    address, _, name = uri.rpartition("/")
    wire = Wire(int(address.rpartition(":")[2]))
    async with await asyncio.start_server(wire.serve, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        through = f"postgresql://postgres@127.0.0.1:{port}/{name}?sslmode=disable"
        pool = await Pool.open(through, place="PostgreSQL", settings=PostgresSettings(through))
        try:
            yield wire, pool
        finally:
            await pool.close()
            await asyncio.wait(filter(None, wire.connections))


@pytest.mark.slow
@pytest.mark.parametrize("loses", ["answer", "commit"])
async def test_a_group_whose_connection_is_lost_while_it_commits_is_applied_once(
    database: str, raw: asyncpg.Connection, loses: str
) -> None:
    async with behind_wire(database) as (wire, pool):
        writer = writer_of(pool, Pauses())
        wire.loses = loses
        group = [write_to(writer, "t1", [Changeset(tuples(f"doc:1#viewer@user:{name}"))]) for name in "12"]
        (snapshot,) = set(await asyncio.gather(*group))
    records = [row[0] for row in await raw.fetch("SELECT id FROM ringward.transactions WHERE tenant = 't1'")]
    assert records == [snapshot.xmax - 1]
    assert await stored(raw) == ["1", "2"]


@pytest.mark.slow
async def test_unknown_outcome_is_reported(database: str, raw: asyncpg.Connection) -> None:
    """The row a transaction leaves is collected at once, so nothing tells whether it was there."""
    await raw.execute("""
        CREATE FUNCTION forget() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            UPDATE ringward.horizon SET snapshot = '1000000:1000000:'; DELETE FROM ringward.transactions; RETURN NEW;
        END $$;
        CREATE CONSTRAINT TRIGGER forgetting AFTER INSERT ON ringward.transactions
            DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION forget();
    """)
    pauses, told = Pauses(), list[str]()
    async with behind_wire(database) as (wire, pool):
        wire.loses = "answer"
        with pytest.raises(OutcomeUnknown, match="may or may not"):
            await write_to(writer_of(pool, pauses, told=told, patience_s=0.2), "t1", _ONE)
    assert told == []
    assert await stored(raw) == ["1"]


@pytest.mark.slow
async def test_a_write_that_still_commits_after_its_connection_was_lost_is_waited_for_and_not_applied_again(
    database: str, raw: asyncpg.Connection
) -> None:
    await raw.execute(HOLD_COMMITS)
    pauses = Pauses()

    async def it_was_asked_after() -> bool:
        return len(pauses) > 1

    async with behind_wire(database) as (wire, pool):
        wire.loses = "nothing"
        writing = asyncio.create_task(write_to(writer_of(pool, pauses), "t1", _ONE))
        await eventually(it_was_asked_after)
        await raw.execute("SELECT pg_advisory_unlock(1, 1)")
        snapshot = await writing
    assert [row[0] for row in await raw.fetch("SELECT id FROM ringward.transactions")] == [snapshot.xmax - 1]
    assert await stored(raw) == ["1"]


async def test_unrecorded_transaction_is_not_repeated(database: str) -> None:
    async with behind_wire(database) as (wire, pool):
        wire.loses = "answer"
        runs = 0

        async def work(connection: asyncpg.Connection) -> None:
            nonlocal runs
            runs += 1
            await connection.execute("INSERT INTO ringward.tenants VALUES ('a', '')")

        with pytest.raises(OutcomeUnknown, match="may or may not"):
            await writer_of(pool, Pauses()).run(work)
    assert runs == 1


# --- callers who leave ---


@pytest.mark.slow
async def test_a_write_cancelled_anywhere_is_whole_or_absent_and_leaves_no_transaction_open(
    store: PostgresStorage, raw: asyncpg.Connection
) -> None:
    open_ones = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND state LIKE 'idle in%'"
    outcomes: set[int] = set()
    for turns in (*range(0, 40, 2), 60, 100):
        pair = [RelationTuple("doc", str(turns), "viewer", "user", name) for name in "ab"]
        task = asyncio.create_task(write_to(store, "t1", [Changeset(pair)]))
        for _ in range(turns):
            await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        await write_to(store, "t1", [])
        await comes_to_nothing(raw, open_ones)
        outcomes.add(await raw.fetchval("SELECT count(*) FROM ringward.tuples WHERE entity_id = $1", str(turns)))
    assert outcomes <= {0, 2}
    assert 0 in outcomes


async def test_cancelled_waiting_writer_releases_its_resources(store: PostgresStorage, raw: asyncpg.Connection) -> None:
    transaction = raw.transaction()
    await transaction.start()
    await raw.execute(lock_statement(locks_on_keys("t1", _ONE)))
    task = asyncio.create_task(delete_from(store, "t1", TupleFilter()))
    await waiting_for_locks(raw, 1)
    task.cancel()
    await asyncio.wait([task])
    locks = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid <> pg_backend_pid()"
    await comes_to_nothing(raw, locks)
    await transaction.rollback()
    await write_to(store, "t1", _ONE)
