"""Skip scans find what a filter selects, at a snapshot, and read little else."""

from __future__ import annotations

import random
from itertools import product

import pytest

from ringward.model.errors import InvalidRequest, SnapshotExpired
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Changeset
from ringward.storage.reads import PageRequest, TupleFilter
from ringward.storage.scans.key_scans import KeyFilter, count_rows, few_rows, read_rows_by_key
from ringward.storage.tables import TUPLES
from ringward.storage.tokens import token_of
from tests.support.writes import delete_from, write_to

IDS = ("a", "a%", "a%b", "a_", "ab", "aé", "a😀", "b")
ROWS = [*map(RelationTuple._make, product(("doc", "docs"), IDS, "ors", ("team", "user"), "12", ("", "m")))]


class Metered:
    """A scanner that counts its steps, and the entries that they may read. max_size: replaces that of the store."""

    def __init__(self, store, max_size=None):
        self._scanner, self._max_size, self.steps, self.entries = store.keys, max_size, 0, 0

    def max_step(self, *, only_counts):
        return self._max_size or self._scanner.max_step(only_counts=only_counts)

    async def step(self, tenant, snapshot, step):
        self.steps, self.entries = self.steps + 1, self.entries + step.size
        return await self._scanner.step(tenant, snapshot, step)


async def read_all(scanner, snapshot, where, size):
    rows, token = [], ""
    while True:
        page = await read_rows_by_key(scanner, "t1", snapshot, where=where, page=PageRequest(size, token))
        rows += map(RelationTuple._make, page.items)
        assert len(page.items) == size or not page.next_token
        if not (token := page.next_token):
            return rows


def random_filter(chance):
    values = {column: [*{*each}, "absent", "\0"] for column, each in zip(TUPLES.columns, zip(*ROWS), strict=True)}  # noqa: B905
    restriction = {
        column: chance.sample(sorted(values[column]), chance.choice((1, 2, 3)))
        for column in TUPLES.columns
        if chance.random() < 0.4
    }
    prefix = "" if "entity_id" in restriction else chance.choice(("", "a", "a%", "a_", "aé", "A", "c"))
    return KeyFilter(TUPLES, restriction, prefix)


async def test_a_scan_equals_a_filter_of_all_rows(store, rounds):
    chance = random.Random(1)
    stored = chance.sample(ROWS, 150)
    await write_to(store, "t0", [Changeset(ROWS)])
    for _ in range(3):  # several versions of a key, of which a step may end at the first
        await delete_from(store, "t1", TupleFilter(relation="o"))
        snapshot = await write_to(store, "t1", [Changeset(stored)])
    await delete_from(store, "t1", TupleFilter(subject_type="user"))
    await write_to(store, "t1", [Changeset(ROWS[::3])])
    await write_to(store, "t2", [Changeset(ROWS)])
    for _ in rounds(200):
        where, scanner = random_filter(chance), Metered(store, chance.choice((2, 9, None)))
        expected = [
            row
            for row in stored
            if row.entity_id.startswith(where.prefix)
            and all(getattr(row, column) in allowed for column, allowed in where.restriction.items())
        ]
        assert sorted(await read_all(scanner, snapshot, where, chance.choice((7, 1000)))) == sorted(expected), where
        assert await count_rows(scanner, "t1", snapshot, where) == len(expected), where


@pytest.mark.parametrize(
    ("where", "prefix", "relations", "matches"),
    [
        (TupleFilter("team", ["big"]), "", ["admin", "owner"], 2),
        (TupleFilter("team", ["big"], subject_type="user", subject_ids=["ann"]), "", [], 2),
        (TupleFilter("doc", subject_type="user", subject_ids=["ann"]), "", ["owner"], 1),
        (TupleFilter("doc", subject_type="user", subject_ids=["ann"]), "0999", [], 1),
        (TupleFilter("doc"), "099", [], 10),
        (TupleFilter("team"), "b", ["owner"], 1),
    ],
)
async def test_a_scan_skips_what_lies_between_its_matches(store, where, prefix, relations, matches):
    members = [RelationTuple("team", "big", "member", "user", str(each)) for each in range(2000)]
    viewed = [RelationTuple("doc", f"{each:04}", "viewer", "user", "ann") for each in range(2000)]
    few = [RelationTuple("team", "big", each, "user", "ann") for each in ("admin", "owner")]
    rows = [*members, *viewed, *few, RelationTuple("doc", "x", "owner", "user", "ann")]
    snapshot = await write_to(store, "t1", [Changeset(rows)])
    scanner, selected = Metered(store, 100), KeyFilter.of(TUPLES, where, prefix=prefix, relations=relations)
    assert await count_rows(scanner, "t1", snapshot, selected) == matches
    assert len(await read_all(scanner, snapshot, selected, 50)) == matches
    assert scanner.steps <= 8


async def test_few_rows_of_a_subject_with_many_are_found_without_a_scan(store, monkeypatch):
    viewed = [RelationTuple("doc", str(each), "viewer", "user", "ann") for each in range(5100)]
    owned = [RelationTuple("doc", each, "owner", "user", "ann") for each in "cab"]
    snapshot = await write_to(store, "t1", [Changeset([*viewed, *owned])])
    for module in ("postgres.read", "sqlite"):
        monkeypatch.delattr(f"ringward.storage.{module}.pages.scan_page")
    where = TupleFilter("doc", relation="owner", subject_type="user", subject_ids=["ann"])
    first = await store.read_tuples("t1", snapshot, where, PageRequest(2))
    last = await store.read_tuples("t1", snapshot, where, PageRequest(2, first.next_token))
    assert ([*first.items, *last.items], last.next_token) == (owned, "")


async def test_a_filter_by_the_leading_columns_of_an_index_is_not_searched_again(store):
    snapshot, scanner = await write_to(store, "t1", [Changeset(ROWS)]), Metered(store)
    leading = {"entity_type": ["doc"], "entity_id": ["a"], "relation": ["o"]}
    assert await few_rows(scanner, "t1", snapshot, KeyFilter(TUPLES, leading)) is None
    assert scanner.steps == 0
    assert len(await few_rows(scanner, "t1", snapshot, KeyFilter(TUPLES, leading | {"subject_type": ["user"]}))) == 4


async def test_each_page_continues_where_the_last_one_ended(store):
    rows = [RelationTuple("team", "big", "member", "user", str(each)) for each in range(2000)]
    snapshot, scanner = await write_to(store, "t1", [Changeset(rows)]), Metered(store)
    where = KeyFilter.of(TUPLES, TupleFilter("team", ["big"]), prefix="", relations=["member"])
    assert await read_all(scanner, snapshot, where, 100) == sorted(rows)
    assert scanner.entries < 1.2 * len(rows)
    with pytest.raises(InvalidRequest, match="malformed continuous token"):
        await read_rows_by_key(scanner, "t1", snapshot, where=where, page=PageRequest(1, token_of("17")))


async def test_a_snapshot_from_before_the_deletion_of_its_tenant_is_refused(store):
    snapshot = await write_to(store, "t1", [Changeset(ROWS[:1])])
    await store.tenants.delete("t1")
    with pytest.raises(SnapshotExpired):
        await count_rows(store.keys, "t1", snapshot, KeyFilter(TUPLES, {}))
