"""Atomic changes: preconditions, deletes and writes in one transaction, alone and against concurrent writers."""

from __future__ import annotations

import asyncio
from contextlib import suppress

import pytest

from ringward.model.errors import FailedPrecondition, NotFound
from ringward.model.history import Author, HistoryFilter
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.atomic import Precondition
from ringward.storage.base import AtomicChange, ChangeKind, Changeset, RequiredSchema, Storage
from ringward.storage.reads import AttributeFilter, TupleFilter
from tests.support.seeds import seeded
from tests.support.store_examples import ALL, attributes, attributes_at, head_of, tuples, tuples_at
from tests.support.store_model import State
from tests.support.writes import delete_from, write_to

PARENT = TupleFilter("doc", ["1"], "parent")


def parent(folder: object) -> RelationTuple:
    return RelationTuple("doc", "1", "parent", "folder", str(folder))


def move(source: object, target: object) -> AtomicChange:
    return AtomicChange([Precondition(parent(source), must_exist=True)], [PARENT], [Changeset([parent(target)])])


@pytest.mark.parametrize(
    "where",
    [
        TupleFilter(subject_type="user", subject_ids=["ann"]),
        TupleFilter("org", ["1"], subject_type="user", subject_ids=["ann"]),
        TupleFilter("org"),
    ],
)
async def test_tuple_written_again_is_not_in_feed_or_history(store: Storage, where: TupleFilter) -> None:
    admin, member, billing = tuples("org:1#admin@user:ann", "org:1#member@user:ann", "org:1#billing@user:ann")
    before = await write_to(store, "t1", [Changeset([admin, member])])
    change = AtomicChange(deletes=[where, member], writes=[Changeset([member, billing])])
    after, deleted = await store.apply("t1", change, author=Author("ops", "r1", "demoted"))
    assert deleted == 1

    assert await tuples_at(store, after) == [str(member), str(billing)]
    assert await tuples_at(store, before) == [str(admin), str(member)]
    (commit,) = await store.feed.commits_since("t1", before, 10)
    assert sorted(commit.changes, key=str) == [(ChangeKind.CREATE, billing), (ChangeKind.DELETE, admin)]
    entries = (await store.history.read("t1", HistoryFilter(), ALL)).items
    assert sorted(str(entry.item) for entry in entries if entry.author.reason == "demoted") == [
        str(admin),
        str(billing),
    ]


async def test_failed_precondition_commits_nothing(store: Storage) -> None:
    before = await write_to(store, "t1", [Changeset([parent("a")], attributes("doc:1$locked|boolean:true"))])
    holds, fails = Precondition(PARENT, True), Precondition(AttributeFilter("doc", ["1"], ["locked"]), False)
    with pytest.raises(FailedPrecondition, match=r"doc:1\$locked must not exist"):
        await store.apply("t1", AtomicChange([holds, fails], [PARENT], [Changeset([parent("b")])]))
    assert await store.feed.commits_since("t1", before, 10) == []
    assert await tuples_at(store, await head_of(store)) == [str(parent("a"))]


async def test_preconditions_see_neither_deleted_rows_nor_other_tenants(store: Storage) -> None:
    await write_to(store, "other", [Changeset([parent("a")])])
    await write_to(store, "t1", [Changeset([parent("a")])])
    await delete_from(store, "t1", PARENT)
    with pytest.raises(FailedPrecondition, match="doc:1#parent@folder:a must exist"):
        await store.apply("t1", move("a", "b"))


async def test_exact_tuple_does_not_match_a_userset(store: Storage) -> None:
    plain, userset = tuples("doc:1#viewer@group:a", "doc:1#viewer@group:a#member")
    await write_to(store, "t1", [Changeset([userset], attributes("doc:1$a|integer:1", "doc:1$b|integer:2"))])
    deletes = [plain, AttributeFilter("doc", ["1"])]
    change = AtomicChange([Precondition(plain, False)], deletes, [Changeset((), attributes("doc:1$b|integer:3"))])
    after, deleted = await store.apply("t1", change)
    assert deleted == 2
    assert await tuples_at(store, after) == [str(userset)]
    assert await attributes_at(store, after) == ["doc:1$b|integer:3"]


async def test_missing_schema_version_deletes_nothing(store: Storage) -> None:
    await write_to(store, "t1", [Changeset([parent("a")])])
    with pytest.raises(NotFound):
        await store.apply("t1", move("a", "b"), schema=RequiredSchema("gone"))
    assert await tuples_at(store, await head_of(store)) == [str(parent("a"))]


@pytest.mark.parametrize("must_exist", [True, False])
async def test_exactly_one_of_conflicting_callers_succeeds(store: Storage, must_exist: bool) -> None:
    if must_exist:
        await write_to(store, "t1", [Changeset([parent("start")])])
    precondition = Precondition(parent("start") if must_exist else PARENT, must_exist)
    deletes = [PARENT] if must_exist else []
    calls = [store.apply("t1", AtomicChange([precondition], deletes, [Changeset([parent(n)])])) for n in range(12)]
    results = await asyncio.gather(*calls, return_exceptions=True)
    (winner,) = (n for n, result in enumerate(results) if not isinstance(result, FailedPrecondition))
    assert await tuples_at(store, await head_of(store)) == [str(parent(winner))]


@pytest.mark.slow
async def test_concurrent_history_equals_the_model_in_commit_order(store: Storage) -> None:
    """Each call writes or deletes a marker, by which its transaction is found in the feed."""
    chance = seeded(1)
    count = 150
    markers = [RelationTuple("doc", "1", "call", "folder", f"call{n}") for n in range(count)]
    start = await write_to(store, "t1", [Changeset(markers[::5])])
    calls: dict[RelationTuple, AtomicChange] = {}
    failed = 0

    async def call(number: int) -> Snapshot:
        marker, source, target = markers[number], parent(chance.randrange(2)), parent(chance.randrange(2))
        match number % 5:
            case 0:
                where = TupleFilter("doc", ["1"], subject_ids=[source.subject_id, marker.subject_id])
                calls[marker] = AtomicChange(deletes=[where])
                return await delete_from(store, "t1", where)
            case 1 | 2:
                plain = Changeset([marker, target]) if number % 5 == 1 else Changeset([marker], (), [source])
                calls[marker] = AtomicChange(writes=[plain])
                return await write_to(store, "t1", [plain])
        precondition = Precondition(source, True) if number % 5 == 3 else Precondition(PARENT, False)
        calls[marker] = AtomicChange([precondition], [PARENT], [Changeset([marker, target])])
        return (await store.apply("t1", calls[marker])).snapshot

    async def caller() -> None:
        nonlocal failed
        for number in numbers:
            try:
                await call(number)
            except FailedPrecondition:
                failed += 1

    numbers = iter(chance.sample(range(count), count))
    await asyncio.gather(*(caller() for _ in range(6)))

    model, since, committed = State(dict.fromkeys(markers[::5])), start, 0
    while commits := await store.feed.commits_since("t1", since, count):
        for commit in commits:
            since = commit.snapshot
            members = [calls[item] for _, item in commit.changes if item in calls]
            for change in members:
                assert model.failed_precondition(change) is None
                model.apply_atomic(change)
            assert set(await tuples_at(store, since)) == set(map(str, model.tuples))
            committed += len(members)
    assert committed + failed == count
    assert 0 < failed < count * 2 // 5


async def test_no_snapshot_shows_the_state_between(store: Storage) -> None:
    await write_to(store, "t1", [Changeset([parent(0)])])

    async def mover() -> None:
        for step in range(20):
            with suppress(FailedPrecondition):
                await store.apply("t1", move(step, step + 1))

    moving = asyncio.gather(mover(), mover())
    while not moving.done():
        assert len(await tuples_at(store, await head_of(store))) == 1
        await asyncio.sleep(0.001)
    await moving
    assert await tuples_at(store, await head_of(store)) == [str(parent(20))]
