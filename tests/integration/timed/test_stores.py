"""Both stores keep, replace, apply and collect the times of relationships."""

import asyncio
from math import inf

import pytest

from ringward.model.errors import FailedPrecondition
from ringward.model.history import SCHEDULE_AUTHOR
from ringward.model.periods import ALWAYS, Relationship
from ringward.model.snapshot import decode_snap_token
from ringward.model.tuples import RelationTuple
from ringward.storage.atomic import Precondition
from ringward.storage.base import AtomicChange, ChangeKind, Changeset
from ringward.storage.reads import (
    EntitiesHolding,
    EntityRead,
    KnownEntities,
    KnownSubjects,
    PageRequest,
    SubjectsHeld,
    TupleFilter,
    TypedRelation,
    Wanted,
    WithSeveral,
)
from ringward.storage.schedule import TRANSITIONS_PER_COMMIT
from ringward.storage.versions import MAX_SCHEDULE_CHANGES
from tests.integration.timed.grants import ANN, BEN, changeset, grant, period
from tests.support.database_clock import START
from tests.support.seeds import seeded
from tests.support.store_examples import head_of, tuples, tuples_at
from tests.support.store_reads import entries
from tests.support.writes import delete_from, write_to

DOC = TupleFilter("doc", ["1"])


async def state(store, snapshot=None):
    """The relationships that hold and the pending ones, each with its period."""
    snapshot = snapshot or await head_of(store)
    rows = tuples(*await tuples_at(store, snapshot))
    periods = await store.schedule.read_periods("t1", snapshot, rows)
    pending = await store.schedule.read_pending("t1", snapshot, TupleFilter(), PageRequest(100))
    return {str(row): periods.get(row, ALWAYS) for row in rows}, {str(row): times for row, times in pending.items}


async def due_at(store):
    return (await store.read_head(None, {"t1": None})).tenants["t1"].due_at


async def test_a_start_and_an_end_are_transactions_of_the_feed(store, clock):
    written = decode_snap_token(await grant(store, ANN, start=10, end=20))
    for now, expected, due in (
        (9.9, ({}, {ANN: period(10, 20)}), START + 10),
        (10, ({ANN: period(10, 20)}, {}), START + 20),
        (19.9, ({ANN: period(10, 20)}, {}), START + 20),
        (20, ({}, {}), inf),
    ):
        clock.set(now)
        assert await store.schedule.due_tenants() == ([] if now % 1 else ["t1"], pytest.approx(START + now, abs=0.01))
        await asyncio.gather(store.apply_due("t1"), store.apply_due("t1"))
        assert (await state(store), await due_at(store)) == (expected, due)
    commits = await store.feed.commits_since("t1", written, 10)
    assert [[change.operation for change in one.changes] for one in commits] == [
        [ChangeKind.CREATE],
        [ChangeKind.DELETE],
    ]
    assert await state(store, commits[0].snapshot) == ({ANN: period(10, 20)}, {})


@pytest.mark.parametrize("where", [TupleFilter(), DOC, TupleFilter("doc", relation=tuples(ANN)[0].relation)])
async def test_the_rows_that_will_end_are_listed_with_those_that_will_start(store, where):
    await grant(store, ANN, end=10)
    await grant(store, BEN, start=10)
    page = await store.schedule.read_pending("t1", await head_of(store), where, PageRequest(10), or_ending=True)
    assert {str(row): times for row, times in page.items} == {ANN: period(end=10), BEN: period(10)}


@pytest.mark.parametrize("start", [None, 10], ids=["active", "pending"])
async def test_every_write_replaces_the_times(store, start):
    (row,) = tuples(ANN)
    permanent, gone = ({ANN: ALWAYS}, {}), ({}, {})
    for change, expected in (
        (lambda: grant(store, ANN), permanent),
        (lambda: grant(store, ANN, start=-5), permanent),
        (lambda: grant(store, ANN, end=30), ({ANN: period(end=30)}, {})),
        (lambda: grant(store, ANN, start=5), ({}, {ANN: period(5)})),
        (lambda: grant(store, ANN, end=0), gone),
        (lambda: write_to(store, "t1", [Changeset(tuples_deleted=[row])]), gone),
        (lambda: write_to(store, "t1", [changeset(ANN, end=30), Changeset(tuples_deleted=[row])]), gone),
        (lambda: delete_from(store, "t1", TupleFilter(subject_type="user", subject_ids=["ann"])), gone),
        (lambda: store.apply("t1", AtomicChange(deletes=[row])), gone),
        (lambda: store.apply("t1", AtomicChange(deletes=[DOC], writes=[changeset(ANN)])), permanent),
        (lambda: store.tenants.delete("t1"), gone),
    ):
        await grant(store, ANN, start=start, end=20)
        await change()
        assert await state(store) == expected
        assert (await due_at(store) == inf) == (expected in (permanent, gone))


async def test_preconditions_see_what_is_due(store, clock):
    await grant(store, ANN, end=10)
    await grant(store, BEN, start=10)
    ann, ben = tuples(ANN, BEN)
    swapped = AtomicChange([Precondition(ann, must_exist=False), Precondition(ben, must_exist=True)])
    with pytest.raises(FailedPrecondition):
        await store.apply("t1", swapped)
    clock.set(10)
    await store.apply("t1", swapped)


async def test_the_history_has_the_times(store, clock):
    await grant(store, ANN, start=10, end=20)
    await grant(store, ANN, start=10, end=20)
    for now in (10, 20):
        clock.set(now)
        await store.apply_due("t1")
    for times in ({"end": 30}, {"end": 40}, {}, {"start": 50}):
        await grant(store, BEN, **times)
    await delete_from(store, "t1", DOC)
    found = [
        (one.is_deletion, str(one.item), one.period, one.author == SCHEDULE_AUTHOR)
        for one in await entries(store, "t1")
    ]
    assert found[::-1] == [
        (False, ANN, period(10, 20), False),
        (False, ANN, period(10, 20), True),
        (True, ANN, period(10, 20), True),
        (False, BEN, period(end=30), False),
        (False, BEN, period(end=40), False),
        (False, BEN, ALWAYS, False),
        (True, BEN, ALWAYS, False),
        (False, BEN, period(50), False),
        (True, BEN, period(50), False),
    ]


@pytest.mark.slow
async def test_many_ends_take_several_transactions_and_are_collected(store, clock):
    rows = [str(RelationTuple("doc", "1", "viewer", "user", str(n))) for n in range(TRANSITIONS_PER_COMMIT + 1)]
    written = decode_snap_token(await grant(store, *rows, end=10))
    clock.set(10)
    await store.apply_due("t1")
    assert [len(one.changes) for one in await store.feed.commits_since("t1", written, 10)] == [
        TRANSITIONS_PER_COMMIT,
        1,
    ]
    assert await store.has_times("t1", await head_of(store))
    clock.set(20)
    assert (await store.collect_garbage(0)).tuples_removed == len(rows)
    assert not await store.has_times("t1", await head_of(store))


async def test_a_timed_write_shows_only_in_the_head_and_goes_with_the_garbage(store, clock):
    before = decode_snap_token(await grant(store, ANN))
    clock.set(5)
    ended = decode_snap_token(await grant(store, ANN, end=5))
    assert (await store.read_head(None, {"t1": None})).tenants["t1"].timed_by == ended.xmax - 1
    (commit,) = await store.feed.commits_since("t1", before, 10)
    assert ([(one.operation, str(one.item)) for one in commit.changes], commit.with_times) == (
        [(ChangeKind.DELETE, ANN)],
        None,
    )
    assert [(one.is_deletion, str(one.item)) for one in await entries(store, "t1")] == [(True, ANN), (False, ANN)]
    assert await store.has_times("t1", ended)
    clock.set(20)
    await store.collect_garbage(0)
    assert not await store.has_times("t1", await head_of(store))


async def test_a_timed_write_goes_with_its_tenant(store):
    await grant(store, ANN, start=-5)
    await store.tenants.delete("t1")
    assert not await store.has_times("t1", await head_of(store))


def added(text, start=None, end=None):
    (row,) = tuples(text)
    return Changeset([row], additions=[Relationship(row, period(start, end))])


@pytest.mark.parametrize(
    ("stored", "given", "expected"),
    [
        ((None, None), (None, 20), ({ANN: ALWAYS}, {})),
        ((None, None), (10, 20), ({ANN: ALWAYS}, {})),
        ((None, 30), (None, 20), ({ANN: period(end=30)}, {})),
        ((None, 30), (None, -5), ({ANN: period(end=30)}, {})),
        ((None, 30), (30, 40), ({ANN: period(end=40)}, {})),
        ((10, 30), (None, 20), ({ANN: period(end=30)}, {})),
        ((10, 30), (20, None), ({}, {ANN: period(10)})),
        ((None, 1), (10, 20), ({}, {ANN: period(10, 20)})),  # has ended, but the end is not applied yet
    ],
)
async def test_an_addition_never_shortens_a_relationship(store, clock, stored, given, expected):
    await grant(store, ANN, start=stored[0], end=stored[1])
    clock.set(2)
    await write_to(store, "t1", [added(ANN, *given)])
    assert await state(store) == expected


async def test_an_addition_with_a_gap_is_refused(store):
    await grant(store, ANN, end=10)
    with pytest.raises(FailedPrecondition, match="only one period"):
        await write_to(store, "t1", [added(ANN, 11, 20)])
    assert await state(store) == ({ANN: period(end=10)}, {})


@pytest.mark.parametrize("deletes", [[DOC, DOC], [*tuples(ANN, BEN, BEN), DOC], tuples(ANN, BEN)])
async def test_a_deletion_counts_pending_relationships_once(store, deletes):
    await grant(store, ANN, end=10)
    await grant(store, BEN, start=10)
    assert (await store.apply("t1", AtomicChange(deletes=deletes))).deleted == 2
    assert (await store.apply("t1", AtomicChange(deletes=[DOC]))).deleted == 0


@pytest.mark.slow
async def test_the_feed_with_times_keeps_a_copy_equal(store, clock):
    chance, copy = seeded(1), {}
    since = (await store.head("t1")).snapshot
    for now in range(1, 150):
        clock.set(now)
        await store.apply_due("t1")
        text, start = chance.choice((ANN, BEN)), chance.choice((None, now + 1, now + 3))
        if chance.random() < 0.15:
            await store.apply("t1", AtomicChange(deletes=chance.choice(([DOC], tuples(text)))))
        elif chance.random() < 0.7:
            await grant(store, text, start=start, end=chance.choice((None, (start or now) + 1, now + 6)))
        for commit in await store.feed.commits_since("t1", since, 10):
            since = commit.snapshot
            for operation, item in commit.with_times or commit.changes:
                key, times = item if isinstance(item, Relationship) else (item, ALWAYS)
                copy[str(key)] = operation, times
        kinds = (ChangeKind.CREATE, ChangeKind.SCHEDULE)
        assert await state(store) == tuple({key: p for key, (op, p) in copy.items() if op is kind} for kind in kinds)


@pytest.mark.slow
async def test_a_snapshot_with_a_time_reads_what_the_transitions_will_write(store, clock):
    chance, wanted = seeded(2), Wanted(("viewer",), ("viewer",), ("viewer",))
    subjects = [*(f"user:{n}" for n in range(4)), *(f"group:{n}#member" for n in range(3))]
    rows = tuples(*(f"doc:{n}#viewer@{subject}" for n in range(5) for subject in subjects))
    reads = [EntityRead(*row.entity, row.subject, wanted) for row in rows]
    listings = [
        *(EntitiesHolding("doc", "viewer", "user", "", ids) for ids in (["0"], ["1", "2"])),
        *(SubjectsHeld("doc", "1", "viewer", *kind) for kind in (("user", ""), ("group", "member"))),
        *map(KnownEntities, ("doc", "user")),
        KnownSubjects("group", "member"),
        WithSeveral("doc", "viewer", "user", ""),
    ]

    async def read(snapshot):
        found = await store.list_ids("t1", snapshot, listings, beyond="", about=100)
        return await store.read("t1", snapshot, reads), found

    for now in range(0, 30, 3):
        for _ in range(4):
            start = chance.choice((None, now + 1, now + 3, now + 4))
            end = chance.choice((None, (start or now) + 1, (start or now) + 3))
            await grant(store, *map(str, chance.sample(rows, 4)), start=start, end=end)
        await grant(store, *map(str, rows), start=now + 1, end=now + 5, tenant="other")
        clock.set(now + 3)
        before = (await head_of(store))._replace(time=START + now + 3)
        expected = await read(before)
        await store.apply_due("t1")
        assert await read(await head_of(store)) == expected == await read(before)
        assert await read(before._replace(time=0)) != expected


async def test_a_scan_finds_what_was_given_times_in_one_relation(store, clock, monkeypatch):
    async def scan(since=None):
        pages = store.scan_timed("t1", await head_of(store), TypedRelation("doc", "viewer", "user", ""), since=since)
        return {subject async for page in pages for _, subject in page}

    monkeypatch.setattr("ringward.storage.scans.timed_scan.ROWS_PER_READ", 2)
    first = decode_snap_token(await grant(store, ANN, end=10))
    await grant(store, "doc:1#viewer@user:permanent")
    await grant(store, "doc:1#viewer@user:foreign", end=10, tenant="other")
    others = ("doc:1#banned@user:a", "doc:1#viewer@group:b#member", "page:1#viewer@user:c")
    second = decode_snap_token(await grant(store, *others, BEN, start=5, end=10))
    assert [await scan(), await scan(first), await scan(second)] == [{"ann", "ben"}, {"ben"}, set()]
    if clock.uri:
        in_progress = second._replace(xmin=first.xmax - 1, in_progress=frozenset([first.xmax - 1]))
        assert await scan(in_progress) == {"ann"}
    clock.set(10)
    await store.apply_due("t1")
    await store.collect_garbage(0)
    assert await scan() == await scan(first) == {"ann", "ben"}


@pytest.mark.slow
async def test_the_next_transition_is_found_from_the_one_that_is_known(store, clock):
    chance = seeded(3)
    update = await store.read_head(None, {"t1": None})
    for now in range(40):
        clock.set(now)
        for _ in range(chance.randrange(3)):
            await grant(store, chance.choice((ANN, BEN)), end=chance.choice((None, now + 1, now + 2, now + 9)))
        if chance.random() < 0.5:
            await store.apply_due("t1")
        if chance.random() < 0.2:
            await store.collect_garbage(0)
        update = await store.read_head(update.head, {"t1": update.head.snapshot}, {"t1": update.tenants["t1"].due_at})
        assert update.tenants["t1"].due_at == await due_at(store)


async def test_a_head_read_brings_the_changes_of_the_schedule(store):
    first = decode_snap_token(await grant(store, ANN, end=20))
    before = (await store.read_head(None, {"t1": None})).head
    await grant(store, ANN, end=5, tenant="t2")
    second = decode_snap_token(await grant(store, ANN, start=10, end=30))
    third = decode_snap_token(await grant(store, ANN))

    async def changes():
        return (await store.read_head(before, {"t1": before.snapshot}, {"t1": START + 20})).tenants["t1"].schedule

    expected = {
        (RelationTuple.parse(ANN), period(end=20), START + 20, first.xmax - 1, second.xmax - 1),
        (RelationTuple.parse(ANN), period(10, 30), START + 10, second.xmax - 1, third.xmax - 1),
    }
    assert set(await changes()) == expected
    many = [f"doc:2#viewer@user:{each}" for each in range(MAX_SCHEDULE_CHANGES)]
    await grant(store, *many)
    assert set(await changes()) == expected
    await grant(store, *many, end=40)
    assert await changes() is None


@pytest.mark.slow
async def test_a_scan_shows_the_schedule_of_its_snapshot_in_order_of_time(store):
    many = [f"doc:2#viewer@user:{each}" for each in range(1100)]
    await grant(store, *many, end=20)
    await grant(store, BEN, end=21)
    await grant(store, "doc:3#viewer@user:ann", end=9)
    snapshot = decode_snap_token(await grant(store, ANN, start=10, end=99))
    await grant(store, ANN, *many[::7], end=15)
    found = [each async for page in store.scan_schedule("t1", snapshot, range(START + 10, START + 21)) for each in page]
    assert [(each.due_at - START, each.expired) for each in found] == [(10, 0)] + [(20, 0)] * len(many)
    assert {str(each.relationship) for each in found} == {ANN, *many}
