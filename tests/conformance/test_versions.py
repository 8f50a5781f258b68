"""Heads, scans and reads of row versions."""

from __future__ import annotations

import asyncio
from collections import Counter

import pytest

from ringward.model.errors import SnapshotExpired, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef
from ringward.storage.base import Changeset, Storage
from ringward.storage.versions import (
    CHANGES_PER_PAGE,
    MAX_CHANGED_ROWS,
    MAX_ENTITY_ROWS,
    Gap,
    TenantUpdate,
    TypeRange,
    Versions,
)
from tests.conformance.factories import DURABLE_KINDS, StoreFactory
from tests.support.store_examples import EVERY_TUPLE, attributes, tuples
from tests.support.store_reads import DOC, scanned, update_since, viewers, xid
from tests.support.writes import delete_from, write_to

ANN, BOB, TEAM = tuples("doc:1#viewer@user:ann", "doc:1#viewer@user:bob", "doc:1#viewer@group:a#member")
SMALL, LARGE = attributes("doc:1$size|integer:1", "doc:1$size|integer:2")


async def test_first_head_shows_all_writes_and_the_latest_schema(store: Storage) -> None:
    await store.schemas.write("t1", "first")
    version = await store.schemas.write("t1", "second")
    written = await write_to(store, "t1", [Changeset([ANN])])
    head, changed, tenants, _ = await store.read_head(None, {"t1": None, "other": None})
    assert head.snapshot.covers(written)
    assert changed is None
    assert tenants == {"t1": TenantUpdate(version, 0, None), "other": TenantUpdate("", 0, None)}


async def test_repeated_head_reads_notice_schema_and_data_writes(store: Storage) -> None:
    head, version = (await store.read_head(None, {})).head, ""
    for item in (ANN, BOB):
        for _ in range(3):
            head, _, tenants, _ = await store.read_head(head, {"t1": head.snapshot})
            assert tenants == {"t1": TenantUpdate(version, 0, Versions())}
        await write_to(store, "other", [Changeset([item])])
        head, changed, _, _ = await store.read_head(head, {})
        assert changed == {"other"}
        version = await store.schemas.write("t1", "text")
        head, changed, _, _ = await store.read_head(head, {})
        assert changed == {"t1"}


async def test_garbage_collection_changes_no_tenant_unless_it_passes_the_previous_head(store: Storage) -> None:
    overtaken = (await store.read_head(None, {})).head
    await write_to(store, "t1", [Changeset([ANN])])
    await write_to(store, "t1", [Changeset(tuples_deleted=[ANN])])
    await write_to(store, "t2", [])
    previous = (await store.read_head(None, {})).head
    await store.collect_garbage(0)
    await write_to(store, "other", [])
    head, changed, _, _ = await store.read_head(previous, {})
    assert head.horizon != previous.horizon
    assert changed == {"other"}
    assert (await store.read_head(overtaken, {})).changed is None


@pytest.mark.extended
async def test_changed_tenants_are_named_after_thousands_of_writes(store: Storage) -> None:
    head = (await store.read_head(None, {})).head
    tenants = {f"t{number}" for number in range(1100)}
    for tenant in tenants:
        await write_to(store, tenant, [])
        await store.schemas.write(f"schema-{tenant}", "")
    assert (await store.read_head(head, {})).changed == tenants | {f"schema-{tenant}" for tenant in tenants}


async def test_changes_have_each_version_once(store: Storage) -> None:
    first = await write_to(store, "t1", [Changeset([ANN, TEAM], [SMALL])])
    second = await write_to(store, "t1", [Changeset([BOB, TEAM], [LARGE], [ANN])])
    await write_to(store, "other", [Changeset([ANN], [SMALL])])
    third = await write_to(store, "t1", [Changeset([ANN], tuples_deleted=[BOB])])
    changes = (await update_since(store, first)).changes
    assert changes is not None
    one, two, three = map(xid, (first, second, third))
    assert sorted(changes.tuples) == [(*ANN, one, two), (*ANN, three, 0), (*BOB, two, three)]
    assert sorted(changes.attributes) == [(*SMALL, one, two), (*LARGE, two, 0)]


async def test_too_many_changes_affect_only_their_tenant(store: Storage) -> None:
    start = await write_to(store, "t1", [])
    second = await write_to(store, "t1", [Changeset(attributes_written=[SMALL])])
    await write_to(store, "t1", [Changeset(viewers(MAX_CHANGED_ROWS))])
    written = await write_to(store, "other", [Changeset([ANN])])
    tenants = (await store.read_head(None, {"t1": start, "other": start})).tenants
    assert (tenants["t1"].changes, tenants["t1"].has_gap, tenants["other"].has_gap) == (None, True, False)
    assert tenants["other"].changes == Versions(((*ANN, xid(written), 0),))
    changes = (await update_since(store, second)).changes
    assert changes is not None
    assert len(set(changes.tuples)) == MAX_CHANGED_ROWS


@pytest.mark.parametrize(
    "since",
    [Snapshot(0, 0), Snapshot(2**40, 2**40), Snapshot(2**70, 2**70), Snapshot(5, 3), Snapshot(1, 2, frozenset({9}))],
)
async def test_foreign_snapshot_has_no_changes(store: Storage, since: Snapshot) -> None:
    await write_to(store, "t1", [Changeset([ANN])])
    update = await update_since(store, since)
    assert (update.changes, update.has_gap) == (None, False)


async def test_head_of_another_timeline_has_no_changes(store: Storage) -> None:
    head = (await store.read_head(None, {})).head
    update = await store.read_head(head._replace(timeline="another"), {"t1": head.snapshot})
    assert (update.head.timeline, update.changed, update.tenants["t1"].changes) == (head.timeline, None, None)


@pytest.mark.parametrize("name", ["a\0b", "\ud800"], ids=["nul", "surrogate"])
async def test_unstorable_name_finds_nothing_and_does_not_fail_others(store: Storage, name: str) -> None:
    start = await write_to(store, "t1", [])
    written = await write_to(store, "t1", [Changeset([ANN])])
    tenants = (await store.read_head(None, {name: start, "t1": start})).tenants
    assert tenants[name] == TenantUpdate("", 0, Versions())
    assert tenants["t1"].changes == Versions(((*ANN, xid(written), 0),))
    assert await store.count_versions(name, 10) == {}
    assert await scanned(store, written, name) == ([], [])
    found = await store.read_versions("t1", written, [EntityRef("doc", name), DOC])
    assert found == [Versions([], []), Versions([(*ANN, xid(written), 0)], [])]


async def test_tenant_deletion_is_reported_until_the_horizon_passes_it(store: Storage) -> None:
    await store.schemas.write("t1", "text")
    before = await write_to(store, "t1", [Changeset([ANN])])
    await store.tenants.delete("t1")
    head, _, tenants, _ = await store.read_head(None, {"t1": before})
    assert tenants["t1"] == TenantUpdate("", xid(head.snapshot), None)
    assert await update_since(store, head.snapshot) == TenantUpdate("", xid(head.snapshot), Versions())
    with pytest.raises(SnapshotExpired):
        await store.read_versions("t1", before, [DOC])
    report = await store.collect_garbage(0)
    head, _, tenants, _ = await store.read_head(head, {"t1": before})
    assert head.horizon == report.horizon
    assert tenants["t1"] == TenantUpdate("", 0, None)


async def test_scan_is_sorted_and_hides_later_transactions(store: Storage) -> None:
    one = xid(await write_to(store, "t1", [Changeset([TEAM, BOB, ANN], [SMALL])]))
    await write_to(store, "t2", [Changeset([ANN], [SMALL])])
    second = await write_to(store, "t1", [Changeset([], [LARGE], [ANN])])
    await write_to(store, "t1", [Changeset([ANN], [SMALL], [BOB])])
    assert await scanned(store, second) == (
        [(*ANN, one, xid(second)), (*BOB, one, 0), (*TEAM, one, 0)],
        [(*SMALL, one, xid(second)), (*LARGE, xid(second), 0)],
    )


@pytest.mark.slow
async def test_scan_yields_each_version_once_while_rows_expire(store: Storage) -> None:
    first, *items = viewers(2100)  # one version, then pairs: pages end between the versions of a tuple
    sizes = [SMALL._replace(entity_id=item.subject_id) for item in items]
    one = xid(await write_to(store, "t1", [Changeset([first, *items], sizes)]))
    at = await write_to(store, "t1", [Changeset(tuples_deleted=items), Changeset(items)])
    pages = []
    async for page in store.scan_versions("t1", at):
        pages.append(page.versions())
        await delete_from(store, "t1", EVERY_TUPLE)
    pairs = [(*item, *span) for item in items for span in ((one, xid(at)), (xid(at), 0))]
    assert [row for page in pages for row in page.tuples] == [(*first, one, 0), *pairs]
    assert [row for page in pages for row in page.attributes] == [(*size, one, 0) for size in sizes]


@pytest.mark.parametrize("cause", ["collection", "deletion"])
async def test_scan_fails_if_its_rows_are_removed(store: Storage, cause: str) -> None:
    pages = store.scan_versions("t1", await write_to(store, "t1", [Changeset(viewers(2100))]))
    await anext(pages)
    await delete_from(store, "t1", EVERY_TUPLE)
    await (store.collect_garbage(0) if cause == "collection" else store.tenants.delete("t1"))
    with pytest.raises(SnapshotExpired):
        await anext(pages)


async def test_count_has_live_rows_up_to_the_limit(store: Storage) -> None:
    await write_to(store, "t1", [Changeset([ANN, *viewers(5100)], [SMALL])])
    await write_to(store, "t1", [Changeset([], [LARGE], [ANN])])
    await write_to(store, "t2", [Changeset([ANN])])
    assert [await store.count_versions("t1", limit) for limit in (7, 2**40)] == [{"doc": 7}, {"doc": 5101}]


async def test_counts_and_scans_are_divided_by_entity_type(store: Storage) -> None:
    types = ["Doc", "a", "doc", "doc_a", "docs", "only_attributes", "only_expired", "zz"]
    rows = [ANN._replace(entity_type=name) for name in types if name != "only_attributes"]
    sizes = [SMALL._replace(entity_type=name) for name in ("doc", "only_attributes")]
    await write_to(store, "t1", [Changeset([*rows, *viewers(600)], sizes)])
    at = await write_to(store, "t1", [Changeset(tuples_deleted=[ANN._replace(entity_type="only_expired")])])

    async def scanned_types(ranges):
        pages = [page for some in ranges async for page in store.scan_versions("t1", at, 200, some)]
        return Counter(name for page in pages for name in page.texts(0))

    versions = Counter(types) + Counter(doc=601)
    assert await store.count_versions("t1", 1000) == versions - Counter(["only_expired"])
    for name in (*types, "do"):
        own = {name: versions[name]} if name in types else {}
        assert await store.count_versions("t1", 1000, TypeRange.only(name)) == ({} if name == "only_expired" else own)
        assert await scanned_types([TypeRange.only(name)]) == own
        assert await scanned_types(TypeRange.all_but({name, "docs"})) == {
            other: count for other, count in versions.items() if other not in (name, "docs")
        }


async def test_read_returns_the_visible_versions_to_each_caller(store: Storage) -> None:
    one = xid(await write_to(store, "t1", [Changeset([TEAM, BOB, ANN], [SMALL])]))
    at = await write_to(store, "t1", [Changeset([], [LARGE], [ANN])])
    await write_to(store, "t1", [Changeset([ANN], [SMALL], [BOB])])
    missing = [EntityRef("doc", f"x{number}") for number in range(600)]
    found = await asyncio.gather(
        *(store.read_versions("t1", at, some) for some in ([DOC], [DOC, DOC], [*missing, DOC]))
    )
    doc = Versions([(*BOB, one, 0), (*TEAM, one, 0)], [(*LARGE, xid(at), 0)])
    assert found == [[doc], [doc, doc], [*[Versions([], [])] * 600, doc]]


async def test_read_returns_none_for_an_entity_with_too_many_rows(store: Storage) -> None:
    at = await write_to(store, "t1", [Changeset(viewers(MAX_ENTITY_ROWS) + viewers(MAX_ENTITY_ROWS, "2"), [SMALL])])
    wide, full = await store.read_versions("t1", at, [DOC, EntityRef("doc", "2")])
    assert wide is None
    assert full == Versions([(*item, xid(at), 0) for item in viewers(MAX_ENTITY_ROWS, "2")], [])


async def test_closed_store_reads_no_head(store: Storage) -> None:
    head = (await store.read_head(None, {})).head
    await store.close()
    with pytest.raises(Unavailable):
        await store.read_head(head, {})


async def test_transactions_without_effect_have_no_changes(store: Storage) -> None:
    start = await write_to(store, "t1", [Changeset([ANN])])
    await write_to(store, "t1", [Changeset([ANN])])
    await write_to(store, "t1", [Changeset([BOB], [SMALL], [BOB], [SMALL.key])])
    await delete_from(store, "t1")
    assert (await update_since(store, start)).changes == Versions()


@pytest.mark.slow
async def test_head_read_during_a_collection_has_all_changes_or_none(store: Storage) -> None:
    start = await write_to(store, "t1", [])
    await write_to(store, "t1", [Changeset(viewers(6000))])
    await delete_from(store, "t1", EVERY_TUPLE)
    collecting = asyncio.create_task(store.collect_garbage(0))
    while not collecting.done():
        changes = (await update_since(store, start)).changes
        assert changes is None or len(changes.tuples) == 6000
        await asyncio.sleep(0.001)
    assert (await collecting).tuples_removed == 6000
    assert (await update_since(store, start)).changes is None


@pytest.mark.parametrize("factory", DURABLE_KINDS, indirect=True)
async def test_reopened_store_has_earlier_changes_and_schemas(factory: StoreFactory) -> None:
    store = await factory.open()
    start = await write_to(store, "t1", [])
    version = await store.schemas.write("t1", "text")
    written = await write_to(store, "t1", [Changeset([ANN])])
    await store.close()
    store = await factory.open()
    assert await update_since(store, start) == TenantUpdate(version, 0, Versions(((*ANN, xid(written), 0),)))
    await store.close()


async def test_a_gap_is_read_in_pages_up_to_an_earlier_head(store: Storage) -> None:
    since = await write_to(store, "t1", [Changeset([ANN, BOB], [SMALL])])
    second = xid(await write_to(store, "t1", [Changeset([TEAM, *viewers(1100)], [LARGE], [ANN])]))
    await write_to(store, "t2", [Changeset([ANN])])
    third = xid(await write_to(store, "t1", [Changeset(tuples_deleted=[TEAM])]))
    gap = Gap(since, (await store.read_head(None, {})).head)
    await delete_from(store, "t1", EVERY_TUPLE)
    await write_to(store, "t1", [Changeset([ANN], [SMALL])])
    pages = await store.read_changes("t1", gap, max_rows=1104, max_bytes=10**6)
    assert max(page.rows for page in pages) == CHANGES_PER_PAGE
    found = [sorted(row for page in pages for row in page.versions()[place]) for place in (0, 1)]
    expected = [(*ANN, xid(since), second), (*TEAM, second, third), *((*row, second, 0) for row in viewers(1100))]
    assert found == [sorted(expected), [(*SMALL, xid(since), second), (*LARGE, second, 0)]]
    assert await store.read_changes("t1", gap, max_rows=1103, max_bytes=10**6) is None
    assert await store.read_changes("t1", gap, max_rows=1104, max_bytes=10**4) is None
    assert [*await store.read_changes("quiet", gap, max_rows=0, max_bytes=0)] == []


async def test_large_and_small_transactions_of_a_gap_are_counted_together(store: Storage) -> None:
    member = ANN._replace(entity_type="group")
    since = await write_to(store, "t1", [Changeset([member], [SMALL._replace(entity_type="folder")])])
    await write_to(store, "t1", [Changeset(viewers(1100), [LARGE._replace(entity_type="folder")], [member])])
    await write_to(store, "t1", [Changeset([ANN, ANN._replace(entity_type="team")])])
    gap = Gap(since, (await store.read_head(None, {})).head)
    await delete_from(store, "t1", EVERY_TUPLE)
    counts = {ANN.entity_type: 1101, "group": 1, "folder": 2, "team": 1}
    assert await store.count_changes("t1", gap, max_rows=1105) == counts
    assert await store.count_changes("t1", gap, max_rows=1104) is None
    assert await store.read_changes("t1", gap, max_rows=1000, max_bytes=10**6) is None
    assert await store.read_changes("t1", gap, max_rows=3, max_bytes=10**6, types={"group", "folder"})


async def test_a_gap_is_counted_and_read_by_entity_type(store: Storage) -> None:
    member = ANN._replace(entity_type="group")
    since = await write_to(store, "t1", [Changeset([ANN, BOB], [SMALL])])
    written = xid(await write_to(store, "t1", [Changeset([member, *viewers(300)], [LARGE], [ANN])]))
    await write_to(store, "t2", [Changeset([ANN._replace(entity_type="other")])])
    gap = Gap(since, (await store.read_head(None, {})).head)
    await write_to(store, "t1", [Changeset([ANN._replace(entity_type="later")])])
    assert await store.count_changes("t1", gap, max_rows=304) == {ANN.entity_type: 303, "group": 1}
    assert await store.count_changes("t1", gap, max_rows=303) is None
    assert await store.count_changes("quiet", gap, max_rows=0) == {}
    (page,) = await store.read_changes("t1", gap, max_rows=1, max_bytes=100, types={"group", "unused"})
    assert page.versions() == Versions([(*member, written, 0)], [])
    assert [*await store.read_changes("t1", gap, max_rows=0, max_bytes=0, types=())] == []


@pytest.mark.parametrize("cause", ["collection", "deletion"])
async def test_changes_that_may_be_removed_are_incomplete(store: Storage, cause: str) -> None:
    since = await write_to(store, "t1", [Changeset([ANN])])
    await delete_from(store, "t1", EVERY_TUPLE)
    head = (await store.read_head(None, {})).head
    await (store.collect_garbage(0) if cause == "collection" else store.tenants.delete("t1"))
    with pytest.raises(SnapshotExpired):
        await store.read_changes("t1", Gap(since, head), max_rows=10, max_bytes=10**6)
    with pytest.raises(SnapshotExpired):
        await store.count_changes("t1", Gap(since, head), max_rows=10)


async def test_a_scan_leaves_out_the_versions_that_expired_before_an_id(store: Storage) -> None:
    rows = viewers(4)
    await write_to(store, "t1", [Changeset(rows, [SMALL])])
    first = await write_to(store, "t1", [Changeset([], [LARGE], rows[:1])])
    second = await write_to(store, "t1", [Changeset(tuples_deleted=rows[1:2])])
    await write_to(store, "t1", [Changeset(tuples_deleted=rows[2:3])])

    async def scanned_from(expired_from):
        pages = [page.versions() async for page in store.scan_versions("t1", second, expired_from=expired_from)]
        return [row[:6] for page in pages for row in page.tuples], sum(len(page.attributes) for page in pages)

    assert await scanned_from(xid(first)) == (rows, 2)
    assert await scanned_from(xid(first) + 1) == (rows[1:], 1)
    # The snapshot still shows the row that has expired since.
    assert await scanned_from(2**40) == (rows[2:], 1)


async def test_expiries_are_listed_by_type_and_up_to_a_number_for_each_entity(store: Storage, monkeypatch) -> None:
    other = ANN._replace(entity_type="group")
    singles = [ANN._replace(entity_id=f"single{number}") for number in range(9)]
    await write_to(store, "t1", [Changeset([*viewers(5), other, *singles], [SMALL._replace(entity_id="other")])])
    wide = xid(await write_to(store, "t1", [Changeset(tuples_deleted=viewers(5))]))
    rest = xid(await write_to(store, "t1", [Changeset([], [LARGE._replace(entity_id="other")], [other, *singles[1:]])]))

    async def expiries(per_entity):
        pages = store.scan_expiries("t1", TypeRange.only("doc"), per_entity=per_entity)
        return Counter([each async for page in pages for each in page])

    assert await expiries(3) == {wide: 3, rest: 9}
    monkeypatch.setattr("ringward.storage.postgres.read.versions._ENTRIES_PER_EXPIRY_PAGE", 2)
    monkeypatch.setattr("ringward.storage.sqlite.versions._ROWS_PER_COUNT", 2)
    assert await expiries(2**63 - 1) == {wide: 5, rest: 9}
