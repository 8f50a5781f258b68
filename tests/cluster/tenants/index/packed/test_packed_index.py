"""A packed index shows what the store shows, at every snapshot and after any changes and merges."""

from collections import Counter
from itertools import product
from uuid import UUID

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.bench.workloads.drive import DriveData
from ringward.cluster.tenants.index import tenant_index, versioned_records
from ringward.cluster.tenants.index.packed import packed_rows, packer
from ringward.cluster.tenants.index.packed.packed_index import PackedIndex
from ringward.cluster.tenants.index.packed.packed_keys import MISSING
from ringward.engine.records import contextual_records
from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.check import Context
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.reads import EntitiesHolding, SubjectsHeld, WithAttribute
from ringward.storage.versions import VersionPage, Versions
from tests.support.concurrent_store import ConcurrentStore
from tests.support.packing import force_packing
from tests.support.seeds import seeded

IDS = ["a", "b", "ab", "aaaab", "é:ü", "*", "b" * 70]
VALUES = [
    *(AttributeValue(AttributeKind.BOOLEAN, value) for value in (True, False)),
    AttributeValue(AttributeKind.STRING_ARRAY, ("\0", "true" * 50)),
]
ITEMS = [
    *(RelationTuple(kind, one, "viewer", "user", other) for kind, one, other in product(["doc", "user"], IDS, IDS)),
    *(RelationTuple("doc", one, "viewer", "doc", other, "viewer") for one, other in product(IDS, IDS[:2])),
    *(Attribute("doc", one, "flag", value) for one, value in product(IDS, 3 * VALUES)),
]


def packed(pages, *, base=None, horizon=0, expected_rows=None):
    building = packer.Packer(expected_rows)
    if base:
        building.add_arrays(base.rows.arrays, horizon)
    for start in range(0, len(pages), 3):
        building.add_pages(pages[start : start + 3])
    return PackedIndex(building.finish())


def plain(record):
    for slot, held in record.items():
        for key in map(":".join, product(["doc", "user"], IDS)) if "@" in slot else ():
            assert (key in held) is (key in list(held))
    found = {slot: sorted(held) if "@" in slot else held for slot, held in record.items() if slot}
    return {slot: held for slot, held in found.items() if held}


def compare_at(index, store, snapshot, seen):
    tuples, attributes = store.state_at(snapshot)
    expected = contextual_records(Context(tuples=tuple(tuples), attributes=tuple(attributes)))
    for entity in map(":".join, product(["doc", "user", "none"], IDS)):
        index.record(entity)  # the second read caches it
        record = index.record(entity) if snapshot == store.snapshot() else index.record_at(snapshot, entity)
        assert record is None or plain(record) == plain(expected.get(entity, {}))
        holding = {str(row.entity) for row in tuples if (row[0], str(row.subject)) == ("doc", entity)}
        holders = index.holders_since(snapshot, "doc", "viewer@user", entity, 100)
        assert holders is None or holding <= set(holders)
        if snapshot == store.snapshot():
            assert sorted(index.holders("doc", "viewer@user", entity, 100)) == sorted(holding)
            assert len(holding.intersection(index.holders("doc", "viewer@user", entity, 2))) == min(2, len(holding))
        seen[record is not None and holders is not None] += 1


def compare_listings(index, store, chance):
    tuples, attributes = store.state_at(store.snapshot())
    assert (index.relationships, index.attributes) == (len(tuples), len(attributes))
    ids, direct = chance.sample(IDS, 4), [row for row in tuples if (row[0], row[3]) == ("doc", "user")]
    for listing, kind, expected in (
        (EntitiesHolding("doc", "viewer", "user", "", ids), "doc", {row[1] for row in direct if row[4] in ids}),
        (SubjectsHeld("doc", ids[0], "viewer", "user", ""), "user", {row[4] for row in direct if row[1] == ids[0]}),
        (WithAttribute("doc", "flag"), "doc", {row[1] for row in attributes}),
        (WithAttribute("doc", "flag", True), "doc", {row[1] for row in attributes if row.value.value is True}),
    ):
        for beyond, limit in product(["", "aa", chance.choice(IDS)], [1, 2, 100]):
            found = sorted(set().union(*index.runs(listing, f"{kind}:{beyond}", limit)))
            assert found[:limit] == [f"{kind}:{one}" for one in sorted(expected) if one > beyond][:limit]


def run_history(seed):
    """Returns how often old snapshots were answered, and not."""
    chance, seen = seeded(seed), Counter()
    store, snapshots, journal, index = ConcurrentStore(chance), [], [], None
    since = horizon = Snapshot(1, 1)
    for _ in range(12):
        for _ in range(chance.randint(1, 3)):
            xid, share = store.begin(), chance.random()
            for item in chance.choices(ITEMS, k=chance.choice([0, 5, 80])):
                (store.put if chance.random() < share else store.take_away)(xid, item)
            snapshots.append(store.commit(xid))
        pages, since = [*VersionPage.split(store.changes_between(since, snapshots[-1]), 20)], snapshots[-1]
        journal += pages
        if index is None:
            index, journal, pages = packed(pages, expected_rows=0), [], []
        elif chance.random() < 0.4:  # also in the middle of an update
            horizon, merged = max(horizon, chance.choice(snapshots[:5])), chance.randint(0, len(journal))
            index, journal = packed(journal[:merged], base=index, horizon=horizon.xmin), journal[merged:]
            pages = journal
        for page in pages:
            index.apply(page.versions())
        for snapshot in (since, *chance.choices([each for each in snapshots if each.covers(horizon)], k=2)):
            compare_at(index, store, snapshot, seen)
        compare_listings(index, store, chance)
    return seen


@pytest.fixture
def tiny(monkeypatch):
    force_packing(monkeypatch)
    monkeypatch.setattr(versioned_records, "MAX_NARROW", 2)
    monkeypatch.setattr("ringward.cluster.tenants.index.packed.packed_index._USUAL_RECORD_BYTES", 20)
    monkeypatch.setattr("ringward.cluster.tenants.index.packed.packed_index.DECODED_SHARE", 1)


@pytest.mark.slow
@pytest.mark.usefixtures("tiny")
@pytest.mark.parametrize("keeps_all", [True, False])
def test_reads_equal_the_store(monkeypatch, rounds, keeps_all):
    if not keeps_all:
        monkeypatch.setattr(tenant_index, "MIN_EXPIRED_ROWS", 5)
        monkeypatch.setattr(packed_rows, "_ROWS_AT_ONCE", 4)
    seen = sum(map(run_history, rounds(150)), Counter())
    assert seen[False] < seen[True] / (20 if keeps_all else 1)


@pytest.mark.usefixtures("tiny")
def test_the_comparison_notices_a_merge_that_keeps_deleted_rows(monkeypatch):
    keep_live = packer._keep_live
    monkeypatch.setattr(packer, "_keep_live", lambda live, expired: keep_live(live, {"item": expired["item"][:0]}))
    with pytest.raises(AssertionError):
        sum(map(run_history, range(20)), Counter())


@given(st.sets(st.text("ab", max_size=9) | st.text(st.characters(min_codepoint=1, codec="utf-8"))), st.data())
def test_only_stored_keys_have_numbers(ids, data):
    rows = [("doc", one, "viewer", "user", "1", "", 2**40, 0) for one in ids]
    keys = packed([*VersionPage.split(Versions(rows), 5)]).rows.keys
    for one in (*ids, *(f"{one}\0" for one in ids), "\ud800", "", *data.draw(st.lists(st.text("ab", max_size=9)))):
        number = keys.number(f"doc:{one}")
        assert keys.key(number) == f"doc:{one}" if one in ids else number == MISSING


def test_an_id_is_not_found_across_two_others():
    rows = [("doc", one, "viewer", "user", "1", "", 1, 0) for one in ("aabb", "ccdd", "ddcc", "ddcd")]
    keys = packed([*VersionPage.split(Versions(rows), 5)]).rows.keys
    assert (keys.number("doc:bbcc"), keys.number("doc:dddd"), keys.key(keys.number("doc:ddcd"))) == (-1, -1, "doc:ddcd")


def test_a_relationship_with_uuids_takes_under_fifty_bytes():
    def uuid(name):
        return str(UUID(bytes=name.encode().ljust(16)))

    rows = [(row[0], uuid(row[1]), *row[2:4], uuid(row[4]), row[5], 2**31, 0) for row in DriveData(20_000).tuples()]
    index = packed([*VersionPage.split(Versions(rows), 2000)])
    assert index.relationships == len(rows)
    assert index.size_bytes < 50 * len(rows)
