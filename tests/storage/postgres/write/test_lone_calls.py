"""Writes that are one call of the database's function: round trips, lost replies, deadlines and clocks."""

import asyncio
import time
from contextlib import asynccontextmanager, suppress
from urllib.parse import urlsplit

import pytest

from ringward.model.errors import DeadlineExceeded
from ringward.model.history import Author, HistoryFilter
from ringward.model.periods import Period
from ringward.storage.base import AtomicChange, Changeset
from ringward.storage.postgres.write.transaction_record import WRITE
from ringward.storage.reads import AttributeFilter, PageRequest, TupleFilter
from tests.storage.postgres.transactions import connection, opened
from tests.support.current_call import in_call
from tests.support.eventually import eventually, wait_until
from tests.support.loopback import connection as connect
from tests.support.loopback import serving
from tests.support.store_examples import attributes, head_of, tuples, tuples_at
from tests.support.store_reads import viewers
from tests.support.writes import delete_from, write_to

__all__ = ["connection"]

LATER = 4_000_000_000
(ROW,) = tuples("doc:1#viewer@user:marked")
REVOCATION = TupleFilter("doc", ["1"], "viewer", "user", ["marked"])


@pytest.mark.parametrize(
    "change",
    [
        AtomicChange(writes=[Changeset([ROW])]),
        AtomicChange(writes=[Changeset(viewers(1000))]),
        AtomicChange(deletes=[ROW]),
        AtomicChange(deletes=[REVOCATION, AttributeFilter("doc", ["1"], ["size"])]),
        AtomicChange(writes=[Changeset([ROW], attributes("doc:1$size|integer:1"), viewers(1))]),
        AtomicChange(writes=[Changeset([ROW], periods={ROW: Period(1, LATER)})]),
    ],
)
async def test_a_write_takes_one_round_trip(database, change):
    async with opened(database, max_connections=1) as store:
        await write_to(store, "t1", [Changeset(viewers(1, "2"), periods={viewers(1, "2")[0]: Period(None, LATER)})])
        async with store._pools.writer.connection() as only:
            sent = []
        with only.query_logger(lambda logged: sent.append(logged.query)):
            await store.apply("t1", change)
            await asyncio.sleep(0)
    assert [query for query in sent if "pg_notify" not in query] == [WRITE]


async def test_only_a_call_that_needs_an_open_transaction_after_all_is_counted_as_a_fallback(database):
    async with opened(database) as store:
        await write_to(store, "t1", [Changeset([ROW], periods={ROW: Period(LATER, None)})])
        before = store.counts.write_fallbacks
        await write_to(store, "t1", [Changeset(viewers(1))])
        assert store.counts.write_fallbacks == before
        await write_to(store, "t1", [Changeset([ROW])])  # its times need exclusive locks
        assert store.counts.write_fallbacks == before + 1


async def test_a_grant_of_a_timed_row_ends_its_times(database):
    async with opened(database) as store:
        await write_to(store, "t1", [Changeset([ROW], periods={ROW: Period(LATER, None)})])
        granted = await write_to(store, "t1", [Changeset([ROW])])
        assert await tuples_at(store, granted) == [str(ROW)]
        assert await store.schedule.read_periods("t1", granted, [ROW]) == {}


@pytest.mark.parametrize("is_timed", [False, True])
async def test_each_revocation_of_a_group_has_its_own_author_and_count(database, is_timed):
    rows = tuples("doc:1#viewer@team:a", "doc:1#viewer@team:a#member", "doc:1#viewer@team:b#admin")
    (pending,) = tuples("doc:1#viewer@team:b#member")
    async with opened(database) as store:
        await write_to(store, "t1", [Changeset([*rows, pending], periods={pending: Period(LATER, None)})])
        changes = {name: AtomicChange(deletes=[TupleFilter("doc", ["1"], "viewer", "team", [name])]) for name in "abc"}
        changes["d"] = AtomicChange(writes=[Changeset([ROW], periods={ROW: Period(None, LATER)} if is_timed else {})])
        results = await asyncio.gather(*(store.apply("t1", one, author=Author(name)) for name, one in changes.items()))
        page = await store.history.read("t1", HistoryFilter(is_deletion=True), PageRequest(10, ""))
    assert [each.deleted for each in results] == [2, 2, 0, 0]
    assert len({each.snapshot for each in results}) == 1
    assert [(entry.author.caller, entry.item.subject_id) for entry in page.items] == [("b", "b")] * 2 + [("a", "a")] * 2


class Interceptor:
    """Forwards to the server, except for the next message that has the id ``marked``.

    fate: "answer lost": the server runs it, and the client's connection is closed. "held": the client's connection is
    closed, and the server gets it after ``release``. "delayed": the same, but the connection stays open.
    """

    def __init__(self, port):
        self._port, self.fate = port, ""
        self.has_caught, self.release, self.has_delivered = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def serve(self, reader, writer):
        async with connect("127.0.0.1", self._port) as (from_server, to_server), asyncio.TaskGroup() as group:
            answers = group.create_task(self._copy(from_server, writer))
            with suppress(OSError):
                while chunk := await reader.read(65_536):
                    fate = self.fate if b"marked" in chunk else ""
                    if fate:
                        self.fate = ""
                        self.has_caught.set()
                    if fate in ("answer lost", "held"):
                        answers.cancel()
                        await asyncio.wait([answers])
                    if fate == "held":
                        writer.close()
                    if fate in ("held", "delayed"):
                        await self.release.wait()
                    to_server.write(chunk)
                    if answers.done():
                        await from_server.readuntil(b"Z\0\0\0\5I")
                        self.has_delivered.set()
                        break
            answers.cancel()
        writer.close()

    @staticmethod
    async def _copy(source, target):
        with suppress(OSError):
            while chunk := await source.read(65_536):
                target.write(chunk)


@asynccontextmanager
async def intercepted(database):
    port = urlsplit(database).port
    interceptor = Interceptor(port)
    async with (
        serving(interceptor.serve) as own_port,
        opened(database.replace(f":{port}/", f":{own_port}/") + "?sslmode=disable") as store,
    ):
        yield interceptor, store


async def test_a_lost_reply_is_reported_as_the_reply_would_have(database, connection):
    async with intercepted(database) as (interceptor, store), connection.transaction():
        await write_to(store, "t1", [Changeset([ROW, *viewers(1)])])
        running = int(await connection.fetchval("SELECT pg_current_xact_id()"))
        interceptor.fate = "answer lost"
        applied = await store.apply("t1", AtomicChange(deletes=[REVOCATION]))
        assert interceptor.has_delivered.is_set()
        assert (applied.deleted, applied.snapshot.sees(running)) == (1, False)
        assert applied.snapshot.epoch == (await head_of(store)).epoch
        assert await tuples_at(store, applied.snapshot) == [str(*viewers(1))]
        assert await connection.fetchval("SELECT count(*) FROM ringward.transactions WHERE tenant = 't1'") == 2


async def test_a_call_that_arrives_after_its_retry_changes_nothing(database, monkeypatch):
    monkeypatch.setattr("ringward.storage.postgres.write.writer.MAX_DELAY_S", 1000)
    async with intercepted(database) as (interceptor, store):
        interceptor.fate = "held"
        assert await tuples_at(store, await write_to(store, "t1", [Changeset([ROW])])) == [str(ROW)]
        await delete_from(store, "t1", REVOCATION)
        interceptor.release.set()
        await interceptor.has_delivered.wait()
        assert await tuples_at(store, await head_of(store)) == []


@pytest.mark.slow
@pytest.mark.parametrize("limit", ["deadline", "not_after", "none"])
async def test_a_grant_that_is_delayed_on_its_way_does_not_overtake_the_revocation(database, limit, monkeypatch):
    monkeypatch.setattr("ringward.storage.postgres.pool.watchdog._OVERDUE_S", 1000)
    if limit != "none":
        monkeypatch.setattr("ringward.storage.postgres.write.writer.MAX_DELAY_S", 1000)
    async with intercepted(database) as (interceptor, store), opened(database) as other_node:
        interceptor.fate, end = "delayed", time.time() + 1
        with in_call(left_s=1 if limit == "deadline" else None):
            options = {"not_after": end} if limit == "not_after" else {}
            granting = asyncio.create_task(write_to(store, "t1", [Changeset([ROW])], **options))
        await interceptor.has_caught.wait()
        await wait_until(lambda: time.time() > end + 0.1)
        if limit == "none":
            granting.cancel()
        await delete_from(other_node, "t1", REVOCATION)
        interceptor.release.set()
        with pytest.raises(asyncio.CancelledError if limit == "none" else DeadlineExceeded):
            await granting
        await wait_until(lambda: not store.counts.pools["writer"].used)
        assert await tuples_at(store, await head_of(store)) == []


async def test_a_revocation_waits_for_the_cancelled_grant_that_its_node_has_sent(database, monkeypatch):
    for name in ("write.writer.MAX_DELAY_S", "write.groups.MAX_DELAY_S", "pool.watchdog._OVERDUE_S"):
        monkeypatch.setattr(f"ringward.storage.postgres.{name}", 1000)
    async with intercepted(database) as (interceptor, store):
        interceptor.fate = "delayed"
        granting = asyncio.create_task(write_to(store, "t1", [Changeset([ROW])]))
        await interceptor.has_caught.wait()
        granting.cancel()
        revoking = asyncio.create_task(store.apply("t1", AtomicChange(deletes=[ROW])))
        await write_to(store, "other", [Changeset(viewers(1))])
        interceptor.release.set()
        assert (await revoking).deleted == 1


@pytest.mark.slow
async def test_not_after_holds_while_the_rows_are_written(database, connection):
    await connection.execute("""
        CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(1); RETURN NULL; END $$;
        CREATE TRIGGER slow AFTER INSERT ON ringward.tuples EXECUTE FUNCTION slow()
    """)
    async with opened(database) as store:
        with pytest.raises(DeadlineExceeded):
            await write_to(store, "t1", [Changeset([ROW])], not_after=time.time() + 0.9)
        assert await tuples_at(store, await head_of(store)) == []


@pytest.mark.parametrize("error_s", [-3600, 3600])
async def test_the_clock_of_the_server_decides_whether_a_relationship_has_begun(database, error_s):
    """The node's estimate is wrong, as after a failover to a server with another clock."""
    start = int(time.time()) + error_s // 2
    async with opened(database) as store:
        store._writer._clock.note(time.time() + error_s)
        written = await write_to(store, "t1", [Changeset([ROW], periods={ROW: Period(start, None)})])
        assert await tuples_at(store, written) == ([str(ROW)] if error_s < 0 else [])


async def test_nodes_are_notified_only_while_one_listens(database, connection):
    announced = []
    listeners = "SELECT count(*) FROM pg_locks JOIN pg_database ON oid = database WHERE datname = current_database()"
    listeners += " AND locktype = 'advisory' AND objsubid = 2 AND objid = 31 AND mode = 'ShareLock'"
    async with opened(database) as store, opened(database) as watcher:
        store._writer._announce = lambda _, has_listeners: announced.append(has_listeners)
        since = await write_to(store, "t1", [Changeset(viewers(1))])
        waiting = asyncio.create_task(watcher.feed.wait_for_commit("t1", since))
        await eventually(lambda: connection.fetchval(listeners))
        await write_to(store, "t1", [Changeset([ROW])])
        await waiting
    assert announced == [False, True]
