"""The parts of a large transaction have the changes of the whole, or say that rows are gone."""

import time

import pytest

from ringward.model.errors import SnapshotExpired
from ringward.model.periods import Period
from ringward.storage import commit_changes
from ringward.storage.base import AtomicChange, Changeset
from tests.support.seeds import seeded
from tests.support.store_examples import EVERY_TUPLE, attributes, head_of, tuples
from tests.support.store_reads import commits_of, viewers
from tests.support.writes import delete_from, write_to


async def joined(commit):
    parts = [commit]
    while parts[-1].rest:
        parts.append(await parts[-1].rest())
    assert {(part.snapshot, part.with_times is None) for part in parts} == {
        (commit.snapshot, commit.with_times is None)
    }
    with_times = commit.with_times is not None and [each for part in parts for each in part.with_times]
    return commit.snapshot, [each for part in parts for each in part.changes], with_times


def random_changeset(chance, now):
    rows = tuples(*(f"doc:{number}#viewer@user:ann" for number in range(8)))
    values = attributes(*(f"doc:{number}$size|integer:{chance.randrange(3)}" for number in range(6)))
    written = chance.sample(rows, chance.randrange(6))
    times = [Period(None, now + 900), Period(None, now + 999), Period(now + 800, None), Period(now + 800, now + 900)]
    return Changeset(
        written,
        chance.sample(values, chance.randrange(4)),
        chance.sample(rows, chance.randrange(4)),
        [each.key for each in chance.sample(values, chance.randrange(3))],
        {row: chance.choice(times) for row in written if chance.random() < 0.5},
    )


@pytest.mark.slow
async def test_the_parts_of_a_transaction_are_its_changes_in_order(store, monkeypatch):
    chance, now, start = seeded(1), int(time.time()), await head_of(store)
    for _ in range(25):
        changesets = [random_changeset(chance, now) for _ in range(chance.randint(1, 3))]
        await store.apply("t1", AtomicChange(deletes=[EVERY_TUPLE] * (chance.random() < 0.2), writes=changesets))
    whole = [await joined(each) for each in await commits_of(store, start)]
    for name, value in (("MAX_WHOLE_ROWS", 0), ("_ROWS_PER_PART", 2), ("_ATTRIBUTES_PER_PART", 1)):
        monkeypatch.setattr(commit_changes, name, value)
    monkeypatch.setattr("ringward.storage.postgres.read.feed._IDS_PER_SCAN", 3)
    monkeypatch.setattr("ringward.storage.sqlite.feed._IDS_PER_STATEMENT", 3)
    parted, since = [], start
    while commits := await store.feed.commits_since("t1", since, 10):
        parted += [await joined(each) for each in commits]
        since = commits[-1].snapshot
    assert parted == whole


async def test_long_values_make_a_transaction_large(store):
    start = await head_of(store)
    await write_to(store, "t1", [Changeset([], attributes(*(f"doc:{n}$a|string:{'x' * 900_000}" for n in range(3))))])
    (commit,) = await store.feed.commits_since("t1", start, 10)
    assert (commit.changes, len((await joined(commit))[1])) == ((), 3)


@pytest.mark.parametrize("cause", ["collection", "deletion"])
async def test_a_transaction_whose_rows_are_removed_does_not_end_early(store, monkeypatch, cause):
    monkeypatch.setattr(commit_changes, "MAX_WHOLE_ROWS", 5)
    monkeypatch.setattr(commit_changes, "_ROWS_PER_PART", 5)
    start = await write_to(store, "t1", [Changeset(viewers(12))])
    await delete_from(store, "t1", EVERY_TUPLE)
    (commit,) = await store.feed.commits_since("t1", start, 10)
    part = await commit.rest()
    assert len(part.changes) == 5
    await (store.collect_garbage(0) if cause == "collection" else store.tenants.delete("t1"))
    with pytest.raises(SnapshotExpired):
        await part.rest()
