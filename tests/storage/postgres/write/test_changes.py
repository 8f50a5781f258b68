"""Tests the size of calls, the stored rows and index use of changesets."""

from __future__ import annotations

import asyncio

import asyncpg
import pytest

from ringward.model.errors import InvalidRequest
from ringward.model.tuples import RelationTuple
from ringward.storage.atomic import Deletion
from ringward.storage.base import AtomicChange, Changeset
from ringward.storage.changes import ensure_no_nul
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.snapshots import LIVE
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.postgres.write import filters, transaction_record
from ringward.storage.postgres.write.changes import NetChange
from ringward.storage.reads import AttributeFilter, TupleFilter
from tests.storage.postgres.transactions import apply, connection
from tests.support.patience import PATIENCE_S
from tests.support.store_examples import attributes, tuples

__all__ = ("connection",)

_MANY = [RelationTuple("doc", str(i), "viewer", "user", "1") for i in range(1000)]


async def delete_matches(connection, tenant, *given):
    async with connection.transaction():
        record = await transaction_record.record_transaction(connection, transaction_record.WriteCall(tenant))
        await filters.delete_matches(connection, record, map(Deletion, given))


async def rows_of(connection: asyncpg.Connection, table: str) -> list[tuple[str, bool]]:
    """Ids of entities in order of writing, and whether the row is live."""
    rows = await connection.fetch(f"SELECT entity_id, expired = '{LIVE}' FROM ringward.{table} ORDER BY id")
    return [tuple(row) for row in rows]


@pytest.mark.parametrize(("count", "calls"), [(0, 0), (1000, 1), (1001, 2)])
def test_a_call_takes_a_thousand_rows(count, calls):
    rows = NetChange()
    rows.include(0, (), [Changeset([RelationTuple("doc", str(n), "viewer", "user", "1") for n in range(count)])], 0.0)
    assert len([*rows.parts()]) == calls


@pytest.mark.parametrize("text", ["", "NULL", '"', "\\", '{a,"b"}', " ü\n"])
async def test_any_text_stays_text(connection, text):
    await apply(connection, Changeset([RelationTuple(*[text] * 6)]))
    assert [*await connection.fetchrow("SELECT entity_type, subject_relation FROM ringward.tuples")] == [text, text]


async def test_more_than_a_thousand_keep_their_order(connection: asyncpg.Connection) -> None:
    many = [RelationTuple("doc", str(i), "viewer", "user", "1") for i in range(2500, 0, -1)]
    await apply(connection, Changeset(many))
    assert [entity_id for entity_id, _ in await rows_of(connection, "tuples")] == [row.entity_id for row in many]


async def test_what_one_transaction_writes_and_deletes_leaves_no_row(connection: asyncpg.Connection) -> None:
    rows, values = tuples("doc:1#viewer@user:1"), attributes("doc:1$size|integer:1")
    gone = Changeset((), (), rows, [values[0].key])
    await apply(connection, Changeset(rows, values), gone)
    assert (await rows_of(connection, "tuples"), await rows_of(connection, "attributes")) == ([], [])
    await apply(connection, Changeset(rows, values))
    await apply(connection, gone, Changeset(rows, values), gone, Changeset(rows, values))
    for table in ("tuples", "attributes"):
        assert await rows_of(connection, table) == [("1", False), ("1", True)]


async def test_a_replaced_value_stays_for_old_snapshots_unless_it_is_of_the_same_transaction(
    connection: asyncpg.Connection,
) -> None:
    for values in (("doc:1$n|integer:1",), ("doc:1$n|integer:2", "doc:1$n|integer:3")):
        await apply(connection, *(Changeset((), attributes(value)) for value in values))
    rows = await connection.fetch(f"SELECT value, expired = '{LIVE}' FROM ringward.attributes ORDER BY id")
    assert [tuple(row) for row in rows] == [("1", False), ("3", True)]


async def test_a_filter_expires_live_rows_of_its_tenant_and_nothing_else(connection: asyncpg.Connection) -> None:
    await apply(connection, Changeset(tuples("doc:1#viewer@user:1", "doc:2#viewer@user:1")))
    await apply(connection, Changeset((), (), tuples("doc:1#viewer@user:1")))
    before = await connection.fetchval("SELECT expired FROM ringward.tuples WHERE entity_id = '1'")
    await delete_matches(connection, "other", TupleFilter())
    await delete_matches(connection, "t1", TupleFilter(entity_ids=["1\0", "3"]), AttributeFilter())
    assert await rows_of(connection, "tuples") == [("1", False), ("2", True)]
    await delete_matches(connection, "t1", TupleFilter())
    assert await rows_of(connection, "tuples") == [("1", False), ("2", False)]
    assert await connection.fetchval("SELECT expired FROM ringward.tuples WHERE entity_id = '1'") == before


@pytest.mark.parametrize("plans_again", [False, True])
@pytest.mark.parametrize("analysed_rows", [None, 0, 1])
async def test_plans_made_for_small_tables_read_few_rows_of_grown_ones(
    connection: asyncpg.Connection, database: str, analysed_rows: int | None, plans_again: bool
) -> None:
    values = attributes(*(f"doc:{number}$n|integer:1" for number in range(300)))
    if analysed_rows is not None:
        await apply(connection, Changeset(_MANY[:analysed_rows], attributes("doc:a$n|integer:1")[:analysed_rows]))
        await connection.execute("ANALYZE ringward.tuples, ringward.attributes")
    deletion = AtomicChange(
        deletes=[TupleFilter("doc", [row.entity_id for row in _MANY[290:295]], "viewer", "user", ["1"])],
        writes=[Changeset((), (), _MANY[295:300], [value.key for value in values[290:]])],
    )
    store = await PostgresStorage.open(PostgresSettings(database, max_connections=1))
    try:
        for change in (deletion, AtomicChange(writes=[Changeset(_MANY[:300], values)]), deletion):
            await store.apply("t1", change)
            if plans_again:  # for the grown table, with the statistics of the small one
                store._pools.writer.replace_connections()
    finally:
        await store.close()
    rows_read = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = $1 AND n_tup_upd = 10"
    for table in ("tuples", "attributes"):
        async with asyncio.timeout(PATIENCE_S):
            while (read := await connection.fetchval(rows_read, table)) is None:  # noqa: ASYNC110 - statistics lag
                await asyncio.sleep(0.02)
        assert read < 100 + 310, table  # the history copies each changed row once


async def test_a_key_may_be_deleted_twice_in_one_changeset(connection: asyncpg.Connection) -> None:
    await apply(connection, Changeset(_MANY[:2]))
    await apply(connection, Changeset((), (), [_MANY[0], _MANY[0]]))
    assert await rows_of(connection, "tuples") == [("0", False), ("1", True)]


@pytest.mark.parametrize(
    "changeset",
    [
        Changeset([RelationTuple("doc", "1\0", "viewer", "user", "1")]),
        Changeset((), [*attributes("doc:1$n|integer:1"), attributes("doc:1$n|integer:1")[0]._replace(name="\0")]),
    ],
)
def test_names_with_nul_are_refused_and_quoted(changeset: Changeset) -> None:
    with pytest.raises(InvalidRequest, match=r"\\x00"):
        ensure_no_nul([Changeset(), changeset])
