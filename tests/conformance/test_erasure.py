"""Erasing a subject: what goes, what stays, and which snapshots can still be read."""

import pytest

from ringward.model.erasure import ErasedRows, Erasure, RowShape, SubjectMentions
from ringward.model.errors import SnapshotExpired
from ringward.model.history import Author, HistoryFilter, ItemKind
from ringward.model.periods import Period
from ringward.model.tuples import EntityRef
from ringward.storage.base import AtomicChange, Bundle, BundleOperation, Changeset
from ringward.storage.reads import AttributeFilter, PageRequest, TupleFilter
from tests.support.store_examples import attributes, tuples
from tests.support.writes import write_to

ZOE = SubjectMentions(EntityRef("user", "zoe"), owns_caller=True)
DELETION = AtomicChange(
    deletes=[
        TupleFilter("user", ["zoe"]),
        TupleFilter(subject_type="user", subject_ids=["zoe"]),
        AttributeFilter("user", ["zoe"]),
    ]
)
PAGE = PageRequest(1000)


async def erase(store, deletion=None, **more):
    erasure = Erasure("t", ZOE)
    await store.erase(erasure, deletion or (await store.apply("t", DELETION)).snapshot, **more)
    return erasure.report


async def entries(store, tenant="t", **where):
    return (await store.history.read(tenant, HistoryFilter(**where), PAGE)).items


async def test_rows_and_entries_of_the_subject_go_and_those_of_others_stay(store):
    hers = tuples("doc:1#viewer@user:zoe", "doc:2#viewer@user:zoe", "user:zoe#manager@user:ann", "doc:3#a@user:zoe#b")
    others = tuples("doc:1#viewer@user:ann", "doc:1#viewer@user:zoey", "doc:2#viewer@user:ann")
    periods = {hers[1]: Period(2**33, None), others[2]: Period(None, 2**33)}
    for tenant in "tu":
        await write_to(
            store, tenant, [Changeset([*hers, *others], attributes("user:zoe$age|integer:30"), periods=periods)]
        )
    await write_to(store, "t", [Changeset((), attributes("user:zoe$age|integer:31"), hers[:1])])
    report = await erase(store, author=Author("dpo", "r1", "DSR-311"))
    assert (report.rows, report.history_entries, report.remaining) == (6, 12, [])
    erasure, *rest = await entries(store)
    assert erasure[2:6] == (ItemKind.ERASURE, True, "user", Author("dpo", "r1", "DSR-311"))
    assert sorted(entry.item for entry in rest) == sorted(others)
    assert await entries(store, kinds=frozenset({ItemKind.ERASURE}), is_deletion=True) == [erasure]
    assert await entries(store, kinds=frozenset({ItemKind.TENANT})) == []
    assert len(await entries(store, "u")) == 8
    head = (await store.head("t")).snapshot
    scanned = [row[:6] async for page in store.scan_versions("t", head) for rows in page.versions() for row in rows]
    assert sorted(map(tuple, scanned)) == sorted(others)


async def test_only_snapshots_that_see_the_deletion_can_be_read(store):
    await write_to(store, "u", [Changeset(tuples("doc:1#blocked@user:zoe"))])
    before = await write_to(store, "t", [Changeset(tuples("doc:1#viewer@user:*", "doc:1#blocked@user:zoe"))])
    deletion = (await store.apply("t", DELETION)).snapshot
    await write_to(store, "t", [Changeset(tuples("doc:2#viewer@user:ann"))])
    await erase(store, deletion)
    with pytest.raises(SnapshotExpired):
        await store.read_tuples("t", before, TupleFilter(), PAGE)
    with pytest.raises(SnapshotExpired, match="erased"):
        await store.feed.commits_since("t", before, 10)
    assert [*(await store.read_tuples("t", deletion, TupleFilter(), PAGE)).items] == [*tuples("doc:1#viewer@user:*")]
    assert [len(commit.changes) for commit in await store.feed.commits_since("t", deletion, 10)] == [1, 0]
    assert len((await store.read_tuples("u", before, TupleFilter(), PAGE)).items) == 1
    update = (await store.read_head(None, {"t": deletion})).tenants["t"]
    assert (before.sees(update.deleted_by), deletion.sees(update.deleted_by)) == (False, True)
    assert len(update.changes.tuples) == 1


async def test_an_earlier_snapshot_is_read_if_it_names_exactly_the_erasures_after_it(store):
    others = tuples("doc:1#viewer@user:ann")
    before = await write_to(store, "t", [Changeset([*others, *tuples("doc:1#blocked@user:zoe")])])
    await erase(store)
    (horizon,) = await store.times.horizons("t")
    assert (await store.times.snapshot_at(horizon.time)).sees(horizon.xid)
    assert await store.times.horizons("u") == []
    (entry,) = await store.history.erasures("t")
    blocked = RowShape("doc", "blocked", "user", is_subject_erased=True)
    assert entry.rows_by_horizon() == {horizon.xid: ErasedRows("user", frozenset({blocked}))}
    across = before._replace(erasures=(horizon.xid,))
    assert [*(await store.read_tuples("t", across, TupleFilter(), PAGE)).items] == [*others]
    with pytest.raises(SnapshotExpired):
        await store.feed.commits_since("t", across, 10)
    await write_to(store, "t", [Changeset(tuples("doc:2#blocked@user:zoe"))])
    await erase(store)
    with pytest.raises(SnapshotExpired):
        await store.read_tuples("t", across, TupleFilter(), PAGE)


async def test_the_id_is_redacted_in_entries_about_others(store, monkeypatch):
    monkeypatch.setattr(store._runner, "window_rows", 3)
    rows = tuples(*(f"doc:{number}#viewer@user:ann" for number in range(10)))
    await write_to(
        store, "t", [Changeset(rows[:8])], author=Author("zoe", "r1", "replaces user:zoe, not ZOE", "onboard")
    )
    await write_to(store, "t", [Changeset(rows[8:], attributes("doc:1$owner|string:zoe"))], author=Author("zoey"))
    await write_to(store, "t", [Changeset((), attributes("doc:1$owner|string:ann"))])
    report = await erase(store)
    assert (report.rows, report.redacted, report.remaining) == (1, 10, [])
    found = await entries(store, entity_type="doc")
    redacted = Author("(erased)", "r1", "replaces user:(erased), not ZOE", "onboard")
    assert {entry.author for entry in found} == {redacted, Author("zoey"), Author()}
    values = [entry.item.value[1] for entry in found if entry.kind is ItemKind.ATTRIBUTE]
    assert values == ["ann", "(erased)", "(erased)"]


async def test_an_erasure_without_rows_is_recorded_but_sets_no_horizon(store):
    before = await write_to(store, "t", [Changeset(tuples("doc:1#viewer@user:ann"))], author=Author("zoe"))
    assert (await erase(store)).redacted == 1
    assert not (await erase(store)).has_changes
    assert [entry.kind for entry in await entries(store)] == [ItemKind.ERASURE, ItemKind.RELATIONSHIP]
    assert len((await store.read_tuples("t", before, TupleFilter(), PAGE)).items) == 1
    assert await store.feed.commits_since("t", before, 10)


async def test_remaining_occurrences_of_the_id_are_reported(store):
    await write_to(store, "t", [Changeset(tuples("profile:zoe#viewer@user:ann"), attributes("doc:1$owner|string:zoe"))])
    version = await store.schemas.write("t", "rule r(owner string) { owner == 'zoe' }")
    await store.bundles.write("t", [Bundle("b", (), [BundleOperation(["doc:1#viewer@user:zoe"])])])
    deletion = (await store.apply("t", DELETION)).snapshot
    late = await write_to(store, "t", [Changeset(tuples("doc:1#viewer@user:zoe"))])
    report = await erase(store, deletion)
    assert [text.partition(";")[0] for text in report.remaining] == [
        "values of the attribute doc$owner contain the id",
        "the subject was written again during the erasure",
        f"the schema version {version} contains the id",
        "the bundle b contains the id",
    ]
    assert +report.similar == {"ids of the type profile": 1}
    assert len((await store.read_tuples("t", late, TupleFilter(), PAGE)).items) == 2
