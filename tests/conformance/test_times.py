"""Times and snapshots: the state at a time, and since when something is stored."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest

from ringward.model.errors import SnapshotExpired
from ringward.model.history import HistoryFilter
from ringward.storage.base import Changeset, SchemaRecord, Storage, StoredSince
from ringward.storage.reads import PageRequest, TupleFilter
from tests.support.store_examples import attributes, head_of, is_same_state, tuples, tuples_at
from tests.support.writes import delete_from, write_to


def now() -> datetime:
    return datetime.now(UTC)


async def test_the_state_at_a_time_is_what_was_written_until_then(store: Storage) -> None:
    times, states = [now()], [[]]
    for number in range(5):
        await write_to(store, "t1", [Changeset(tuples(f"doc:{number}#viewer@user:1"))])
        await write_to(store, "other", [Changeset(tuples("doc:1#viewer@user:1"))])
        times.append(now())
        states.append([*states[-1], f"doc:{number}#viewer@user:1"])
    await delete_from(store, "t1", TupleFilter())
    for time, state in zip(times, states, strict=True):
        assert await tuples_at(store, await store.times.snapshot_at(time)) == state
    for time in (now(), now() + timedelta(days=1)):
        assert is_same_state(await store.times.snapshot_at(time), await head_of(store))


async def test_only_a_tenants_own_writes_change_its_state(store: Storage) -> None:
    first, same, changed, last = [await write_to(store, tenant, []) for tenant in ("t1", "other", "t1", "other")]
    assert await store.times.is_same_state("t1", first, same)
    assert await store.times.is_same_state("t1", last, changed)
    assert not await store.times.is_same_state("t1", same, changed)
    assert not await store.times.is_same_state("t1", last, first)
    await store.collect_garbage(0)
    assert not await store.times.is_same_state("t1", first, last)


async def test_a_snapshot_has_the_time_of_its_newest_commit(store: Storage) -> None:
    assert await store.times.time_of(await head_of(store)) is None
    before = now()
    first = await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
    between = now()
    second = await write_to(store, "other", [])
    for snapshot, since, until in ((first, before, between), (second, between, now())):
        time = await store.times.time_of(snapshot)
        assert time is not None
        assert since <= time <= until
    await store.collect_garbage(0)
    assert await store.times.time_of(second) is not None
    with pytest.raises(SnapshotExpired):
        await store.times.time_of(first)


@pytest.mark.slow
async def test_a_time_whose_state_was_collected_is_refused(store: Storage) -> None:
    before = now()
    await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
    between = now()
    await write_to(store, "t1", [Changeset(tuples("doc:2#viewer@user:1"))])
    await store.collect_garbage(0)
    for time in (before, between):
        with pytest.raises(SnapshotExpired, match=f"the state of {time:%Y-%m-%d}T.*Z has been collected"):
            await store.times.snapshot_at(time)
    assert len(await tuples_at(store, await store.times.snapshot_at(await store.times.oldest_time("t1")))) == 2
    await write_to(store, "t1", [Changeset(tuples("doc:3#viewer@user:1"))])
    assert len(await tuples_at(store, await store.times.snapshot_at(now()))) == 3


async def test_each_fact_has_the_time_it_was_written(store: Storage) -> None:
    written, bounds = [], [now()]
    for number in range(3):
        some = tuples(f"doc:{number}#viewer@user:1"), attributes(f"doc:{number}$size|integer:1")
        await write_to(store, "t1", [Changeset(*some)])
        written.append(some)
        bounds.append(now())
    snapshot = await head_of(store)
    for number, (some_tuples, some_attributes) in enumerate(written):
        for found in await store.times.stored_since("t1", snapshot, [*some_attributes, *some_tuples]):
            assert found is not None
            assert bounds[number] <= found.time <= bounds[number + 1]
            assert not found.is_at_latest


async def test_a_fact_counts_from_its_last_writing(store: Storage) -> None:
    fact, size = tuples("doc:1#viewer@group:1#member"), attributes("doc:1$size|integer:1")
    old = await write_to(store, "t1", [Changeset(fact, size)])
    await delete_from(store, "t1", TupleFilter())
    between = now()
    await write_to(store, "t1", [Changeset(fact, attributes("doc:1$size|integer:2"))])
    await write_to(store, "t1", [Changeset(fact, attributes("doc:1$size|integer:2"))])
    after = now()
    assert [found.time < between for found in await _since(store, old, [*fact, *size])] == [True, True]
    assert [between < found.time < after for found in await _since(store, await head_of(store), [*fact, *size])] == [
        True,
        True,
    ]


async def test_a_missing_fact_has_no_time(store: Storage) -> None:
    fact = tuples("doc:1#viewer@user:1")
    empty = await head_of(store)
    snapshot = await write_to(store, "t1", [Changeset(fact)])
    missing = [*tuples("doc:1#viewer@user:2", "doc:1#viewer@user:1#member"), *attributes("doc:1$size|integer:1")]
    assert await store.times.stored_since("t1", snapshot, missing) == [None, None, None]
    assert await store.times.stored_since("other", snapshot, fact) == [None]
    assert await store.times.stored_since("t1", empty, fact) == [None]
    assert await store.times.stored_since("t1", snapshot, []) == []


async def test_a_fact_older_than_the_horizon_has_an_upper_bound_time(store: Storage) -> None:
    fact, size = tuples("doc:1#viewer@user:1"), attributes("doc:1$size|integer:1")
    await write_to(store, "t1", [Changeset(fact, size)])
    written = now()
    for _ in range(2):
        await write_to(store, "other", [])
    await store.collect_garbage(0)
    await write_to(store, "t1", [])
    for _ in range(2):
        for found in await _since(store, await head_of(store), [*fact, *size]):
            assert found.is_at_latest
            assert written < found.time < now()
        await store.collect_garbage(0)


async def test_times_are_unavailable_at_a_collected_snapshot(store: Storage) -> None:
    fact = tuples("doc:1#viewer@user:1")
    old = await write_to(store, "t1", [Changeset(fact)])
    await delete_from(store, "t1", TupleFilter())
    await store.collect_garbage(0)
    with pytest.raises(SnapshotExpired):
        await store.times.stored_since("t1", old, fact)


async def test_a_thousand_facts_have_their_times(store: Storage) -> None:
    facts = tuples(*(f"doc:{number}#viewer@user:1" for number in range(1000)))
    snapshot = await write_to(store, "t1", [Changeset(facts)])
    assert len({found.time for found in await _since(store, snapshot, facts)}) == 1


async def _since(store: Storage, snapshot, facts) -> list[StoredSince]:
    found = await store.times.stored_since("t1", snapshot, facts)
    assert None not in found
    return list(found)


async def test_stored_times_tell_apart_versions_of_one_second(store: Storage) -> None:
    written = [(now(), await store.schemas.write("t1", f"text {number}"), now()) for number in range(4)]
    stored = await store.schemas.stored_times("t1")
    for (before, version, after), found in zip(written, stored, strict=True):
        assert found.version == version
        assert before <= found.time <= after
    assert await store.schemas.stored_times("other") == []


async def test_a_restored_version_counts_from_its_restore_even_after_the_retention(store: Storage) -> None:
    before = now()
    await store.schemas.restore("t1", [SchemaRecord("v1", "text", datetime(2020, 1, 1, tzinfo=UTC))])
    await store.history.remove(0)
    (found,) = await store.schemas.stored_times("t1")
    assert found.is_in_history
    assert before <= found.time <= now()


@pytest.mark.slow
async def test_a_large_delete_counts_from_its_end(store: Storage) -> None:
    await write_to(store, "t1", [Changeset(tuples(*(f"doc:{number}#viewer@user:1" for number in range(1500))))])
    deleted = await delete_from(store, "t1", TupleFilter())
    (entry,) = (await store.history.read("t1", HistoryFilter(), PageRequest(1))).items
    assert entry.is_deletion
    assert len(await tuples_at(store, await store.times.snapshot_at(entry.time))) == 1500
    assert await tuples_at(store, await store.times.snapshot_at(await store.times.time_of(deleted))) == []
