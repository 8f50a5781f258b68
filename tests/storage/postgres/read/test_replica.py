"""Reads on a replica: what it answers, and when the writer is asked instead."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager

import asyncpg
import pytest

from ringward.model.current_call import set_writer_lost
from ringward.model.errors import Unavailable
from ringward.model.snapshot import Snapshot
from ringward.storage.base import Changeset
from ringward.storage.postgres.read.replica import RetryPause
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import TupleFilter
from tests.support.eventually import eventually
from tests.support.postgres import PostgresServer, migrate, postgres_server, replica_of
from tests.support.processes import free_port
from tests.support.store_examples import head_of, tuples, tuples_at
from tests.support.writes import delete_from, write_to

ANN = "doc:1#viewer@user:ann"
BEN = "doc:1#viewer@user:ben"


@pytest.fixture(scope="module")
def primary() -> Iterator[PostgresServer]:
    with postgres_server(full_page_writes="on") as server:
        migrate(server.uri())
        yield server


@pytest.fixture(scope="module")
def replica(primary: PostgresServer) -> Iterator[PostgresServer]:
    with replica_of(primary) as server:
        yield server


@asynccontextmanager
async def opened(primary: PostgresServer, reader_uri: str) -> AsyncIterator[PostgresStorage]:
    store = await PostgresStorage.open(PostgresSettings(primary.uri(), reader_uri, reader_timeout_s=30.0))
    try:
        yield store
    finally:
        await store.close()


async def replayed(primary: PostgresServer, replica: PostgresServer) -> None:
    """Return once the replica has all that was written, and no transaction of before is running in its view."""
    writing, reading = await asyncpg.connect(primary.uri()), await asyncpg.connect(replica.uri())
    try:
        written = await writing.fetchval("SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint")
        # a transaction that has begun and ended since makes the standby's view pass all before it
        await writing.execute("CREATE TABLE IF NOT EXISTS passed (n int); INSERT INTO passed VALUES (1)")
        end = await writing.fetchval("SELECT pg_current_wal_insert_lsn()")  # commits are not written at once here

        async def has_come() -> bool:
            # autovacuum, for example, may still run: until it ends, the view stops short of what was written after it
            view = "pg_snapshot_xmin(pg_current_snapshot())::text::bigint"
            return bool(await reading.fetchval(f"SELECT pg_last_wal_replay_lsn() >= $1 AND {view} >= $2", end, written))

        await eventually(has_come)
    finally:
        await writing.close()
        await reading.close()


def pause_of(store: PostgresStorage) -> RetryPause:
    assert store.replica
    return store.replica._pause


@pytest.mark.slow
async def test_a_replica_that_has_replayed_enough_answers(primary: PostgresServer, replica: PostgresServer) -> None:
    async with opened(primary, replica.uri()) as store:
        snapshot = await write_to(store, "fresh", [Changeset(tuples(ANN))])
        await replayed(primary, replica)
        with primary.frozen():  # so only the replica can answer
            assert await tuples_at(store, snapshot, tenant="fresh") == [ANN]
        assert store.counts.replica_reads["answered"] == 1


@pytest.mark.slow
async def test_with_replay_paused_everything_is_answered_exactly(
    primary: PostgresServer, replica: PostgresServer
) -> None:
    async with opened(primary, replica.uri()) as store:
        old = await write_to(store, "paused", [Changeset(tuples(ANN))])
        await replayed(primary, replica)
        replica.execute("SELECT pg_wal_replay_pause()")
        try:
            for _ in range(20):
                new = await write_to(store, "paused", [Changeset(tuples(BEN), tuples_deleted=tuples(ANN))])
                assert await tuples_at(store, new, tenant="paused") == [BEN]
                assert await tuples_at(store, await head_of(store, "paused"), tenant="paused") == [BEN]
                assert await tuples_at(store, old, tenant="paused") == [ANN]
                again = await write_to(store, "paused", [Changeset(tuples(ANN), tuples_deleted=tuples(BEN))])
                assert await tuples_at(store, again, tenant="paused") == [ANN]
        finally:
            replica.execute("SELECT pg_wal_replay_resume()")


@pytest.mark.slow
async def test_reads_with_a_replica_see_their_own_concurrent_writes(
    primary: PostgresServer, replica: PostgresServer
) -> None:
    """Grants and revokes by many writers, each read back at once at the snapshot it returned and at the head."""

    async def change(store: PostgresStorage, name: str) -> None:
        for n in range(30):
            granted = await write_to(store, "lag", [Changeset(tuples(f"doc:1#viewer@user:{name}{n}"))])
            assert f"doc:1#viewer@user:{name}{n}" in await tuples_at(store, granted, tenant="lag")
            revoked = await delete_from(store, "lag", TupleFilter(subject_ids=[f"{name}{n}"]))
            assert f"doc:1#viewer@user:{name}{n}" not in await tuples_at(store, revoked, tenant="lag")
            head = await head_of(store, "lag")
            assert f"doc:1#viewer@user:{name}{n}" not in await tuples_at(store, head, tenant="lag")

    async with opened(primary, replica.uri()) as store, asyncio.TaskGroup() as group:
        for name in "abcd":
            group.create_task(change(store, name))


@pytest.mark.slow
async def test_a_dead_replica_is_skipped_until_it_recovers(primary: PostgresServer) -> None:
    with replica_of(primary) as replica:
        async with opened(primary, replica.uri()) as store:
            snapshot = await write_to(store, "dead", [Changeset(tuples(ANN))])
            await replayed(primary, replica)
            assert await tuples_at(store, snapshot, tenant="dead") == [ANN]
            replica.stop("immediate")
            for _ in range(5):
                assert await tuples_at(store, snapshot, tenant="dead") == [ANN]
            await store.ping()
            replica.start()
            await replayed(primary, replica)  # without the writer's start time it would be paused again
            pause_of(store)._until = 0.001  # as if it had rested long enough
            assert await tuples_at(store, snapshot, tenant="dead") == [ANN]
            assert pause_of(store)._until == 0.0


@pytest.mark.slow
async def test_a_replica_that_lagged_while_another_was_set_up_catches_up_and_answers(primary: PostgresServer) -> None:
    with replica_of(primary) as lagging:
        async with opened(primary, lagging.uri()) as store:
            lagging.stop()
            snapshot = await write_to(store, "lagged", [Changeset(tuples(ANN))])
            with replica_of(primary):
                lagging.start()
            await replayed(primary, lagging)
            assert await tuples_at(store, snapshot, tenant="lagged") == [ANN]
            assert store.counts.replica_reads["answered"] == 1


@pytest.mark.slow
async def test_a_hung_replica_delays_only_one_reader(primary: PostgresServer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ringward.storage.postgres.read.replica._PAUSE_S", 3600.0)
    with socket.socket() as silent:  # takes connections and never says a word
        silent.bind(("127.0.0.1", 0))
        silent.listen()
        uri = f"postgresql://postgres@127.0.0.1:{silent.getsockname()[1]}/postgres"
        settings = PostgresSettings(primary.uri(), uri, reader_timeout_s=2.0, connect_timeout_s=2.0)
        store = await PostgresStorage.open(settings)
        snapshot = await write_to(store, "hung", [Changeset(tuples(ANN))])
        assert await tuples_at(store, snapshot, tenant="hung") == [ANN]
        failed = store.counts.replica_reads["failed"]
        assert pause_of(store).is_on
        assert await tuples_at(store, snapshot, tenant="hung") == [ANN]
        assert store.counts.replica_reads["failed"] == failed
        await store.close()


async def test_the_store_starts_with_its_replica_down(primary: PostgresServer) -> None:
    async with opened(primary, f"postgresql://postgres@127.0.0.1:{free_port()}/postgres") as store:
        snapshot = await write_to(store, "none", [Changeset(tuples(ANN))])
        assert await tuples_at(store, snapshot, tenant="none") == [ANN]


# --- servers that do not follow the writer ---


def use_up(server: PostgresServer) -> None:
    """Have a server count beyond the writer's transactions."""
    server.execute("DO $$ BEGIN FOR _ IN 1..5000 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$")


async def until_unused(store: PostgresStorage, snapshot: Snapshot) -> None:
    """Return once the store has found out that its replica is to be left alone."""

    async def is_unused() -> bool:
        await tuples_at(store, snapshot)
        assert store.replica
        return bool(store.replica.trouble)

    await eventually(is_unused)


async def revoked(store: PostgresStorage) -> Snapshot:
    """The snapshot of a write that takes away what ANN says."""
    return await write_to(store, "t1", [Changeset(tuples_deleted=tuples(ANN))])


@pytest.mark.slow
async def test_a_revocation_holds_after_replica_promotion(primary: PostgresServer) -> None:
    with replica_of(primary) as replica:
        async with opened(primary, replica.uri()) as store:
            granted = await write_to(store, "t1", [Changeset(tuples(ANN))])
            await replayed(primary, replica)
            assert ANN in await tuples_at(store, granted)
            assert store.counts.replica_reads["answered"] == 1
            replica.execute("SELECT pg_promote()")
            use_up(replica)
            assert ANN not in await tuples_at(store, await revoked(store))
            assert store.counts.replica_reads["unrelated"] == 1
            assert store.replica
            assert "it takes writes itself" in store.replica.trouble


@pytest.mark.slow
async def test_an_independent_server_is_not_read_from(primary: PostgresServer) -> None:
    with postgres_server() as stranger:
        migrate(stranger.uri())
        alone = await PostgresStorage.open(PostgresSettings(stranger.uri()))
        await write_to(alone, "t1", [Changeset(tuples(ANN))])
        await alone.close()
        use_up(stranger)
        async with opened(primary, stranger.uri()) as store:
            snapshot = await revoked(store)
            await until_unused(store, snapshot)
            assert ANN not in await tuples_at(store, snapshot)


@pytest.mark.slow
async def test_a_server_filled_by_logical_replication_is_not_read_from() -> None:
    with postgres_server(wal_level="logical") as publisher, postgres_server() as subscriber:
        migrate(publisher.uri())
        publisher.execute("CREATE PUBLICATION everything FOR ALL TABLES")
        shape = publisher.folder / "shape.sql"
        publisher.run("pg_dump", "--schema-only", "--no-publications", "--file", shape, publisher.uri())
        subscriber.run("psql", "-X", "-q", "-v", "ON_ERROR_STOP=1", "-d", subscriber.uri(), "-f", shape)
        use_up(subscriber)
        subscriber.execute(f"CREATE SUBSCRIPTION copy CONNECTION '{publisher.uri()}' PUBLICATION everything")
        async with opened(publisher, subscriber.uri()) as store:
            await write_to(store, "t1", [Changeset(tuples(ANN))])
            await until_copied(subscriber)
            subscriber.execute("ALTER SUBSCRIPTION copy DISABLE")
            snapshot = await revoked(store)
            assert ANN not in await tuples_at(store, snapshot)
            await until_unused(store, snapshot)


async def until_copied(subscriber: PostgresServer) -> None:
    """Return once logical replication has brought a tuple."""
    connection = await asyncpg.connect(subscriber.uri())

    async def has_come() -> bool:
        return bool(await connection.fetchval("SELECT count(*) FROM ringward.tuples"))

    await eventually(has_come)
    await connection.close()


@pytest.mark.slow
async def test_a_standby_that_stays_with_the_old_writer_after_a_failover_is_not_read_from(
    primary: PostgresServer,
) -> None:
    with replica_of(primary) as successor, replica_of(primary) as left_behind:
        async with opened(primary, left_behind.uri()) as store:
            await write_to(store, "t1", [Changeset(tuples(ANN))])
        await replayed(primary, successor)
        successor.execute("SELECT pg_promote()")
        async with opened(successor, left_behind.uri()) as store:
            snapshot = await revoked(store)
            use_up(primary)  # still runs, and is still followed
            await replayed(primary, left_behind)
            await until_unused(store, snapshot)
            assert ANN not in await tuples_at(store, snapshot)


@pytest.mark.slow
async def test_a_standby_of_a_promoted_server_is_not_read_from_for_the_writer(primary: PostgresServer) -> None:
    """Nodes have written nothing there, so it still names the writer; but it lacks the newest transactions."""
    with replica_of(primary) as promoted, replica_of(promoted) as follower:
        async with opened(primary, follower.uri()) as store:
            granted = await write_to(store, "t1", [Changeset(tuples(ANN))])
            await replayed(primary, follower)
            assert ANN in await tuples_at(store, granted)
            promoted.execute("SELECT pg_promote()")
            use_up(promoted)
            await replayed(promoted, follower)
            assert ANN not in await tuples_at(store, await revoked(store))
            assert store.counts.replica_reads["behind"] == 1


@pytest.mark.slow
async def test_after_a_failover_a_standby_that_follows_the_new_writer_is_read_from(primary: PostgresServer) -> None:
    with replica_of(primary) as successor, replica_of(successor) as follower:
        await replayed(primary, follower)
        successor.execute("SELECT pg_promote()")
        async with opened(successor, follower.uri()) as store:
            snapshot = await write_to(store, "t1", [Changeset(tuples(BEN))])
            await replayed(successor, follower)

            async def is_answered() -> bool:
                await tuples_at(store, snapshot)
                return store.counts.replica_reads["answered"] > 0

            await eventually(is_answered)


@pytest.mark.slow
async def test_the_writer_may_be_named_as_its_own_replica(primary: PostgresServer) -> None:
    async with opened(primary, primary.uri()) as store:
        snapshot = await write_to(store, "t1", [Changeset(tuples(BEN))])
        assert BEN in await tuples_at(store, snapshot)
        assert store.counts.replica_reads["answered"] == 1


# --- the writer is lost ---


@contextmanager
def without_writer() -> Iterator[None]:
    """A call that is answered without the writer."""
    set_writer_lost(True)
    try:
        yield
    finally:
        set_writer_lost(False)


@pytest.mark.slow
async def test_a_lost_writer_is_not_waited_for(primary: PostgresServer, replica: PostgresServer) -> None:
    async with opened(primary, replica.uri()) as store:
        old = await write_to(store, "lost", [Changeset(tuples(ANN))])
        version = await store.schemas.write("lost", "entity user {}")
        await replayed(primary, replica)
        replica.execute("SELECT pg_wal_replay_pause()")
        try:
            new = await write_to(store, "lost", [Changeset(tuples(BEN))])
            with primary.frozen(), without_writer():
                assert await tuples_at(store, old, tenant="lost") == [ANN]
                for cause in (TimeoutError, type(None)):  # the first read times out, the second is not sent
                    with pytest.raises(Unavailable, match="no replica shows what is needed") as caught:
                        await tuples_at(store, new, tenant="lost")
                    assert isinstance(caught.value.__cause__, cause)
                record = await store.schemas.read("lost", version)
                assert record
                assert record.text == "entity user {}"
                with pytest.raises(Unavailable, match="is not on the replica"):
                    await store.schemas.read("lost", "another")
        finally:
            replica.execute("SELECT pg_wal_replay_resume()")
        assert await tuples_at(store, new, tenant="lost") == [ANN, BEN]


async def test_an_unknown_snapshot_is_unavailable_while_the_writer_is_lost(
    primary: PostgresServer,
) -> None:
    store = await PostgresStorage.open(PostgresSettings(primary.uri()))
    known_before = Snapshot.at_commit(10**9)
    with without_writer(), pytest.raises(Unavailable, match="no replica shows what is needed"):
        await tuples_at(store, known_before)
    await store.close()


@pytest.mark.slow
async def test_a_promoted_replica_is_asked_only_for_what_it_showed_before(primary: PostgresServer) -> None:
    """It gives again the ids of what it never received, so a snapshot that sees these would show something else."""
    with replica_of(primary) as replica:
        async with opened(primary, replica.uri()) as store:
            shown = await write_to(store, "promoted", [Changeset(tuples(ANN))])
            await replayed(primary, replica)
            assert await tuples_at(store, shown, tenant="promoted") == [ANN]
            replica.stop()
            replica.configure(primary_conninfo="")
            lost = await write_to(store, "promoted", [Changeset(tuples(BEN))])
            replica.start()
            replica.execute("SELECT pg_promote()")
            for _ in range(20):
                replica.execute("SELECT pg_current_xact_id()")
            pause_of(store)._until = 0.0
            with primary.frozen(), without_writer():
                assert await tuples_at(store, shown, tenant="promoted") == [ANN]
                with pytest.raises(Unavailable):
                    await tuples_at(store, lost, tenant="promoted")


async def test_a_standby_given_as_the_writer_gives_no_heads_and_takes_no_writes(replica: PostgresServer) -> None:
    store = await PostgresStorage.open(PostgresSettings(replica.uri()))
    with pytest.raises(Unavailable, match="standby"):
        await store.head("t1")
    with pytest.raises(Unavailable, match="read-only"):
        await write_to(store, "t1", [Changeset(tuples(ANN))])
    with pytest.raises(Unavailable, match="read-only"):
        await store.ping()
    await store.close()
