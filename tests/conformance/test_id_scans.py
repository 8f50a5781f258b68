"""Scans by ids find all rows of their entities, and a store deletes what was found with no write in between."""

import asyncio
from functools import partial
from itertools import product

import pytest

from ringward.model.errors import FailedPrecondition, NotFound
from ringward.model.history import Author
from ringward.model.periods import Period
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Changeset, RequiredSchema
from ringward.storage.reads import PageRequest, TupleFilter
from ringward.storage.scans.id_scans import ROWS_PER_STEP, IdScan, scan_ids
from ringward.storage.tables import TUPLES
from tests.support.writes import write_to

BY_ENTITY, BY_SUBJECT = TUPLES.indexes
AUTHOR = Author("operator", "cascade", "")
ROW = RelationTuple.parse("doc:1#viewer@user:ann")


async def scanned(read_step, scan):
    return [RelationTuple(*row[:6]) async for rows in scan_ids(read_step, scan) for row in rows]


async def stored(store, snapshot=None):
    snapshot = snapshot or (await store.head("t1")).snapshot
    return list((await store.read_tuples("t1", snapshot, TupleFilter(), PageRequest(100))).items)


async def required_schema(store):
    return RequiredSchema(await store.schemas.write("t1", "entity user {}"))


@pytest.mark.parametrize("large", [ROWS_PER_STEP - 1, ROWS_PER_STEP, 2 * ROWS_PER_STEP + 1])
async def test_a_scan_returns_each_row_of_its_ids_once(store, large):
    sizes = {"a": 1, "aé": large, "a😀": 2, "b": large, "not asked": 1, **{f"n{each}": 1 for each in range(500)}}
    rows = [
        RelationTuple("doc", id_, "ov"[each % 2], "user", f"u{each}")
        for id_, size in sizes.items()
        for each in range(size)
    ]
    gone = ROW._replace(entity_id="a")
    await write_to(store, "t2", [Changeset([gone])])
    await write_to(store, "t1", [Changeset([*rows, gone, ROW._replace(entity_type="docs", entity_id="a")])])
    snapshot = await write_to(store, "t1", [Changeset(tuples_deleted=[gone])])
    await write_to(store, "t1", [Changeset([ROW._replace(entity_id="b")], tuples_deleted=rows[:1])])
    read_step = partial(store.keys.id_step, "t1", snapshot)
    ids = {*sizes, "absent"} - {"not asked"}
    wanted = sorted(row for row in rows if row.entity_id in ids)

    assert sorted(await scanned(read_step, IdScan(TUPLES, BY_ENTITY, "doc", ids))) == wanted
    narrowed = await scanned(read_step, IdScan(TUPLES, BY_ENTITY, "doc", ids, ("v",)))
    assert sorted(narrowed) == [row for row in wanted if row.relation == "v"]
    by_subject = await scanned(read_step, IdScan(TUPLES, BY_SUBJECT, "user", {"u0", "u1"}, ("", "doc", "o")))
    assert sorted(by_subject) == sorted(row for row in rows if row.subject_id == "u0")


async def test_found_rows_are_deleted_with_their_times(store):
    rows = [RelationTuple("doc", id_, "viewer", "user", user) for id_, user in product("12", ("ann", "bob"))]
    pending = ROW._replace(subject_id="later")
    periods = {rows[0]: Period(None, 2**33), pending: Period(2**33, None)}
    schema = await required_schema(store)
    before = await write_to(store, "t1", [Changeset([*rows, pending], periods=periods)])

    async def find(read_step):
        return [*await scanned(read_step, IdScan(TUPLES, BY_ENTITY, "doc", {"1"})), pending]

    after = await store.delete_found("t1", find, schema=schema, author=AUTHOR)
    assert await stored(store, after) == rows[2:]
    assert not await store.schedule.read_periods("t1", after, list(periods))
    assert await stored(store, before) == rows


async def test_a_write_waits_until_the_found_rows_are_deleted(store):
    schema = await required_schema(store)
    late = ROW._replace(subject_id="late")
    await write_to(store, "t1", [Changeset([ROW])])
    writes = []

    async def find(read_step):
        writes.append(asyncio.create_task(write_to(store, "t1", [Changeset([late])])))
        done, _ = await asyncio.wait(writes, timeout=0.1)
        assert not done
        return await scanned(read_step, IdScan(TUPLES, BY_ENTITY, "doc", {"1"}))

    after = await store.delete_found("t1", find, schema=schema, author=AUTHOR)
    await asyncio.gather(*writes)
    assert await stored(store, after) == []
    assert await stored(store) == [late]


async def test_a_failed_or_cancelled_search_deletes_nothing_and_releases_the_writes(store):
    schema = await required_schema(store)
    await write_to(store, "t1", [Changeset([ROW])])
    has_begun = asyncio.Event()

    async def refuse(_):
        raise FailedPrecondition("refused")

    async def hang(_):
        has_begun.set()
        await asyncio.Event().wait()

    with pytest.raises(FailedPrecondition, match="refused"):
        await store.delete_found("t1", refuse, schema=schema, author=AUTHOR)
    running, queued = (
        asyncio.create_task(store.delete_found("t1", hang, schema=schema, author=AUTHOR)) for _ in range(2)
    )
    await has_begun.wait()
    queued.cancel()
    running.cancel()
    await asyncio.wait([running, queued])
    other = ROW._replace(subject_id="bob")
    assert await stored(store, await write_to(store, "t1", [Changeset([other])])) == [ROW, other]


async def test_nothing_is_deleted_under_another_schema(store):
    schema = await required_schema(store)
    await write_to(store, "t1", [Changeset([ROW])])
    await store.schemas.write("t1", "entity other {}")

    async def find(_):
        return [ROW]

    with pytest.raises(NotFound):
        await store.delete_found("t1", find, schema=schema, author=AUTHOR)
    assert await stored(store) == [ROW]
