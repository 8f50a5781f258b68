"""Writes that arrive together share transactions, and have the effects that they would have one after another."""

import asyncio
from itertools import groupby

import pytest

from ringward.model.attributes import Attribute
from ringward.model.errors import FailedPrecondition, InvalidRequest, NotFound
from ringward.model.history import Author
from ringward.model.periods import ALWAYS, Period, Relationship
from ringward.model.tuples import RelationTuple
from ringward.storage.atomic import Precondition
from ringward.storage.base import AtomicChange, Changeset, RequiredSchema
from ringward.storage.reads import AttributeFilter, PageRequest, TupleFilter
from ringward.storage.write_queue import QueuedWrite
from tests.conformance.factories import DURABLE_KINDS
from tests.support.extended import if_extended
from tests.support.seeds import seeded
from tests.support.store_examples import attributes_at, head_of, tuples, tuples_at
from tests.support.store_model import State
from tests.support.store_reads import entries
from tests.support.writes import write_to

pytestmark = pytest.mark.parametrize("factory", DURABLE_KINDS, indirect=True)

LATER = 4_000_000_000
PERIODS = [ALWAYS, Period(None, LATER), Period(LATER, None), Period(LATER - 5, LATER + 5), Period(None, 1000)]


def grant(number):
    return AtomicChange(writes=[Changeset(tuples(f"doc:{number}#viewer@user:ann"))])


async def together(store, changes, **options):
    """The outcomes of changes that arrive at once. The caller of each is its place in the list."""
    calls = [store.apply("t1", change, author=Author(str(n)), **options) for n, change in enumerate(changes)]
    return await asyncio.gather(*calls, return_exceptions=True)


async def history_of(store, tenant):
    return (await entries(store, tenant, 1000))[::-1]


def random_change(chance, marker, *, has_times):
    def doc():
        return str(chance.randrange(12))

    def row():
        return RelationTuple("doc", doc(), chance.choice(["viewer", "owner"]), "user", chance.choice("ab"))

    def attribute():
        return Attribute.parse(f"doc:{doc()}${chance.choice('xy')}|integer:{chance.randrange(3)}")

    def where():
        by_subject = TupleFilter("doc", (), "owner", "user", [chance.choice("ab")])
        by_entity = [TupleFilter("doc", [doc()]), TupleFilter("doc", [doc(), doc()], "viewer")]
        of_attributes = [AttributeFilter("doc", [doc()]), AttributeFilter("doc", [doc()], ["x"])]
        return chance.choice([row(), row(), by_subject, *by_entity, *of_attributes])

    def some(make):
        return [make() for _ in range(chance.choice([0, 0, 0, 1, 1, 2]))]

    written = list(dict.fromkeys([row(), *some(row)]))
    periods = {key: chance.choice(PERIODS) for key in written if has_times}
    if (kind := chance.randrange(4)) == 0:  # a bundle
        steps = [Changeset(some(row), some(attribute), some(row), some(lambda: attribute().key)) for _ in range(3)]
        return AtomicChange(writes=[*steps, Changeset([marker])])
    if kind == 1:
        additions = [*map(Relationship._make, periods.items())]
        return AtomicChange(writes=[Changeset([*written, marker], additions=additions)])
    preconditions = some(lambda: Precondition(where(), chance.random() < 0.5))
    return AtomicChange(preconditions, some(where), [Changeset([*written, marker], some(attribute), periods=periods)])


async def stored(store, tenant):
    head = await head_of(store, tenant)
    rows = (await store.read_tuples(tenant, head, TupleFilter(), PageRequest(1000))).items
    values = (await store.read_attributes(tenant, head, AttributeFilter(), PageRequest(1000))).items
    pending = (await store.schedule.read_pending(tenant, head, TupleFilter(), PageRequest(1000))).items
    state = State(dict.fromkeys(rows), {each.key: each.value for each in values})
    return state, await store.schedule.read_periods(tenant, head, rows), set(pending)


@pytest.mark.slow
@pytest.mark.parametrize("has_times", [False, True])
@pytest.mark.parametrize("seed", [0, 1, *if_extended(*range(2, 6))])
async def test_groups_equal_the_same_writes_one_after_another(store, has_times, seed):
    chance, start, order = seeded(seed), await head_of(store), []
    for turn in range(5):
        markers = [RelationTuple("call", str(n), "in", "turn", str(turn)) for n in range(24)]
        changes = [random_change(chance, marker, has_times=has_times) for marker in markers]
        outcomes = dict(enumerate(await together(store, changes)))
        states = [(await stored(store, "serial"))[0]]
        for n in [int(entry.item.entity_id) for entry in await history_of(store, "t1") if entry.item in markers]:
            outcome = outcomes.pop(n)
            assert (await store.apply("serial", changes[n], author=Author(str(n)))).deleted == outcome.deleted
            assert str(markers[n]) in await tuples_at(store, outcome.snapshot, TupleFilter("call", [str(n)]))
            states.append((await stored(store, "serial"))[0])
            order.append(n)
        assert await stored(store, "t1") == await stored(store, "serial")
        for n, error in outcomes.items():
            assert isinstance(error, FailedPrecondition)
            assert any(state.failed_precondition(changes[n]) for state in states)

    grouped, serial = [
        [
            (author, sorted(str((entry.is_deletion, entry.item, entry.period)) for entry in own))
            for author, own in groupby(await history_of(store, tenant), lambda entry: entry.author)
        ]
        for tenant in ("t1", "serial")
    ]
    assert grouped == serial
    watched = State()
    for commit in await store.feed.commits_since("t1", start, 1000):
        for change in commit.changes:
            watched.replay(change)
    assert watched == (await stored(store, "t1"))[0]
    assert store.write_queue.commits - len(order) < len(order) * 2 / 3


async def test_waiting_writes_share_a_transaction_and_keep_their_authors(store):
    authors = [Author(f"app{n}", f"request {n}", f'"é\\{n}', "bundle" * (n % 2)) for n in range(40)]
    await asyncio.gather(*(store.apply("t1", grant(n), author=author) for n, author in enumerate(authors)))
    assert store.write_queue.commits == 1
    assert [(int(entry.item.entity_id), entry.author) for entry in await history_of(store, "t1")] == [
        *enumerate(authors)
    ]


async def test_keys_that_differ_only_in_their_spaces_keep_their_authors(store):
    rows = [RelationTuple("doc", "a b", "c", "user", "1"), RelationTuple("doc", "a", "b c", "user", "1")]
    await together(store, [AtomicChange(writes=[Changeset([row])]) for row in rows])
    assert {entry.item: int(entry.author.caller) for entry in await history_of(store, "t1")} == {rows[0]: 0, rows[1]: 1}


async def test_a_member_fails_alone(store):
    (pending,) = tuples("doc:later#viewer@user:ann")
    await write_to(store, "t1", [Changeset([pending], periods={pending: Period(LATER, None)})])
    changes = [grant(n) for n in range(8)]
    changes[2] = AtomicChange(writes=[*changes[2].writes, Changeset([RelationTuple("doc", "\ud800", "a", "b", "c")])])
    changes[4] = AtomicChange([Precondition(pending, must_exist=True)], writes=changes[4].writes)
    with_gap = Changeset([pending], additions=[Relationship(pending, Period(None, LATER - 5))])
    changes[6] = AtomicChange(writes=[*changes[6].writes, with_gap])
    errors = {n: type(each) for n, each in enumerate(await together(store, changes)) if isinstance(each, Exception)}
    assert errors == {2: InvalidRequest, 4: FailedPrecondition, 6: FailedPrecondition}
    assert sorted(await tuples_at(store, await head_of(store))) == [f"doc:{n}#viewer@user:ann" for n in (0, 1, 3, 5, 7)]


async def test_each_member_needs_its_own_schema(store):
    old, new = [await store.schemas.write("t1", "entity user {}") for _ in range(2)]
    required = [None, RequiredSchema(old), RequiredSchema(new), RequiredSchema(new, era=1), RequiredSchema("none")]
    calls = [store.apply("t1", grant(n), schema=schema) for n, schema in enumerate(2 * required)]
    outcomes = await asyncio.gather(*calls, return_exceptions=True)
    assert [isinstance(each, NotFound) for each in outcomes] == 2 * [False, True, False, False, True]
    assert len(await tuples_at(store, await head_of(store))) == 6


async def test_a_filter_that_matches_many_rows_gets_its_own_commit(store):
    rows = [RelationTuple("doc", "wide", "viewer", "user", str(n)) for n in range(1100)]
    start = await write_to(store, "t1", [Changeset(rows, [Attribute.parse("doc:wide$x|integer:1")])])
    wide = AtomicChange(deletes=[TupleFilter("doc", ["wide"]), AttributeFilter("doc", ["wide"])])
    outcomes = await together(store, [grant(0), wide, grant(2), grant(3)])
    assert [each.deleted for each in outcomes] == [0, 1101, 0, 0]
    assert max(len(commit.changes) for commit in await store.feed.commits_since("t1", start, 10)) == 1101
    assert [entry.author.caller for entry in await history_of(store, "t1") if entry.is_deletion] == ["1"] * 1101
    assert await attributes_at(store, await head_of(store)) == []


async def test_a_precondition_counts_although_the_clock_steps_back_over_not_after(store, monkeypatch):
    guarded = AtomicChange([Precondition(TupleFilter("doc", ["absent"]), True)], writes=grant(1).writes)
    in_time = iter([False])
    monkeypatch.setattr(
        QueuedWrite, "is_wanted", property(lambda write: write.change is not guarded or next(in_time, True))
    )
    refused, _ = await together(store, [guarded, grant(2)])
    assert isinstance(refused, FailedPrecondition)
