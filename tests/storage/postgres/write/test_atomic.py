"""An atomic change waits for the locks of plain writers, and finds its rows through indexes."""

from __future__ import annotations

import asyncio

import pytest

from ringward.model.attributes import Attribute
from ringward.model.errors import FailedPrecondition
from ringward.model.tuples import RelationTuple
from ringward.storage.atomic import Deletion, Precondition
from ringward.storage.base import AtomicChange, Changeset
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.postgres.write import changes
from ringward.storage.postgres.write.filters import delete_matches, have_matches, read_matches
from ringward.storage.postgres.write.locks import lock_statement
from ringward.storage.postgres.write.transaction_record import WriteCall, record_transaction
from ringward.storage.reads import AttributeFilter, TupleFilter
from tests.storage.postgres.transactions import apply, connection
from tests.support.writes import locks_on_keys, write_to

__all__ = ("connection",)

_WAITERS = """
SELECT count(*) FROM pg_locks JOIN pg_database ON oid = database
WHERE locktype = 'advisory' AND NOT granted AND datname = current_database()
"""


async def test_precondition_sees_a_plain_write_that_was_in_progress(connection, database):
    plain = [Changeset([RelationTuple.parse("doc:1#owner@user:ann")])]
    change = AtomicChange([Precondition(TupleFilter("doc", ["1"]), must_exist=False)])
    store = await PostgresStorage.open(PostgresSettings(database))
    try:
        async with connection.transaction():
            await connection.execute(lock_statement(locks_on_keys("t1", plain)))
            await apply(connection, *plain)
            applying = asyncio.create_task(store.apply("t1", change))
            while not (applying.done() or await connection.fetchval(_WAITERS)):  # noqa: ASYNC110 - no event for it
                await asyncio.sleep(0.01)
        with pytest.raises(FailedPrecondition):
            await applying
    finally:
        await store.close()


async def test_filters_of_one_id_read_few_rows_with_and_without_statistics(connection):
    rows = [RelationTuple("doc", str(n), "viewer", "user", str(n)) for n in range(3000)]
    await apply(connection, Changeset(rows))
    rows_read = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables WHERE relname = 'tuples'"
    filters = [rows[7], TupleFilter("doc", ["8"]), TupleFilter(subject_type="user", subject_ids=["9"])]
    filters += [rows[1], TupleFilter("doc", ["2"]), TupleFilter(subject_type="user", subject_ids=["3"])]
    for statistics in ("", "ANALYZE ringward.tuples;"):
        async with connection.transaction():
            await connection.execute(statistics + changes.PLAN_FOR_FILTERS)
            record = await record_transaction(connection, WriteCall("t1"))
            before = await connection.fetchval(rows_read)
            assert all(await have_matches(connection, "t1", filters))
            assert len(await read_matches(connection, "t1", filters, limit=1000)) == len(filters)
            for where in filters:
                assert await have_matches(connection, "t1", [where]) == [True]
                await delete_matches(connection, record, [Deletion(where, rows[:10])])
            assert await connection.fetchval(rows_read) - before < 50


async def test_deletions_that_name_their_rows_wait_for_no_other_writer(connection, store):
    row, other = (RelationTuple.parse(f"doc:{number}#owner@user:ann") for number in (1, 2))
    await write_to(store, "t1", [Changeset([row], [Attribute.parse("doc:1$public|boolean:true")])])
    async with connection.transaction():
        await connection.execute(lock_statement(locks_on_keys("t1", [Changeset([other])])))
        change = AtomicChange(deletes=[row, row, AttributeFilter("doc", ["1"], ["public", "absent"])])
        assert (await store.apply("t1", change)).deleted == 2


async def test_deletions_of_single_attributes_name_their_rows(store):
    written = [Attribute.parse(f"doc:{number}${name}|boolean:true") for number in range(3) for name in "ab"]
    await write_to(store, "t1", [Changeset([], written)])
    filters = [AttributeFilter("doc", [id_], ["a"]) for id_ in ("0", "1", "1", "absent", "\0")]
    assert not changes.split_deletes(AtomicChange(deletes=filters)).filters
    assert (await store.apply("t1", AtomicChange(deletes=filters))).deleted == 2
