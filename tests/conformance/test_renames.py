"""A store copies, keeps equal and drops the rows of a rename, with their times and their history."""

from datetime import UTC, datetime

import pytest

from ringward.model.errors import FailedPrecondition
from ringward.model.history import Author, HistoryFilter, ItemKind
from ringward.model.periods import Period, Relationship
from ringward.schema.compiler import compile_schema
from ringward.storage.base import AtomicChange, Changeset, SchemaRecord
from ringward.storage.reads import PageRequest, TupleFilter
from tests.support.renamed_schemas import LIVE, NEW, OLD
from tests.support.store_examples import tuples
from tests.support.writes import write_to

TENANT = "t1"
FAR = 2**32
PAGE = PageRequest(100)
OLD_BAN, NEW_BAN = tuples("doc:1#blocked@team:x#member", "doc:1#banned@team:x#people")


def write_schema(store, text, tenant=TENANT):
    return store.schemas.write(tenant, text, names=compile_schema(text), author=Author("admin", reason="why"))


async def stored(store, tenant=TENANT):
    """Return each relationship with its times."""
    at = (await store.head(tenant)).snapshot
    active = (await store.read_tuples(tenant, at, TupleFilter(), PAGE)).items
    pending = (await store.schedule.read_pending(tenant, at, TupleFilter(), PAGE)).items
    return {**dict.fromkeys(active), **await store.schedule.read_periods(tenant, at, active), **dict(pending)}


async def entries(store, **where):
    found = await store.history.read(TENANT, HistoryFilter(kinds=frozenset({ItemKind.RELATIONSHIP}), **where), PAGE)
    return found.items


@pytest.mark.parametrize("period", [Period(FAR, None), Period(None, FAR)], ids=["pending", "ending"])
async def test_all_twins_have_the_times_of_their_original(store, period):
    await write_schema(store, OLD)
    await write_to(store, TENANT, [Changeset([OLD_BAN], periods={OLD_BAN: period})])
    version = await write_schema(store, LIVE)
    copies = await entries(store, request_id=version)
    assert [(entry.author, entry.period) for entry in copies] == [(Author("(rename)", version, "why"), period)] * 3
    assert list((await stored(store)).values()) == [period] * 4

    added = Period(FAR - 5, FAR + 5)
    await write_to(store, TENANT, [Changeset([NEW_BAN], additions=[Relationship(NEW_BAN, added)])])
    (joined,) = set((await stored(store)).values())
    assert joined != period
    await write_schema(store, NEW)
    assert await stored(store) == {NEW_BAN: joined}


async def test_another_tenant_is_not_touched(store):
    for tenant in (TENANT, "other"):
        await write_schema(store, OLD, tenant)
        await write_to(store, tenant, [Changeset([OLD_BAN])])
    await write_schema(store, LIVE)
    await write_schema(store, NEW)
    assert await stored(store, "other") == {OLD_BAN: None}
    assert not (await store.head("other")).renames
    assert (await store.apply("other", AtomicChange(deletes=[OLD_BAN]))).deleted == 1


async def test_a_rename_outlasts_a_restart(factory):
    store = await factory.open()
    await write_schema(store, LIVE)
    if factory.is_durable:
        await store.close()
        store = await factory.open()
    await write_to(store, TENANT, [Changeset([OLD_BAN])])
    assert len(await stored(store)) == 4
    await store.close()


async def test_a_restore_takes_each_step_once(store):
    await write_schema(store, OLD)
    await write_to(store, TENANT, [Changeset([OLD_BAN])])
    texts = (LIVE, LIVE + " ", NEW)
    records = [SchemaRecord(f"v{place}", text, datetime.now(UTC)) for place, text in enumerate(texts)]
    for _ in range(2):
        await store.schemas.restore(TENANT, records, names={text: compile_schema(text) for text in texts})
        assert await stored(store) == {NEW_BAN: None}
    assert [(await store.schemas.read(TENANT, record.version)).era for record in records] == [1, 1, 2]


async def test_a_refused_rename_changes_nothing(store):
    version = await write_schema(store, OLD)
    rows = tuples("team:x#member@user:ann", "doc:1#viewer@team:y#people")
    await write_to(store, TENANT, [Changeset(rows)])
    with pytest.raises(FailedPrecondition, match="team#people is named by stored usersets"):
        await write_schema(store, LIVE)
    assert await stored(store) == dict.fromkeys(rows)
    assert (await store.head(TENANT)).schema_version == version


async def test_a_dropped_name_is_not_renamed_again(store):
    await write_schema(store, LIVE)
    await write_schema(store, NEW)
    with pytest.raises(FailedPrecondition, match="no rows to rename; rename doc#banned instead"):
        await write_schema(store, LIVE.replace("banned", "barred"))


async def test_the_entry_of_an_original_is_kept_for_as_long_as_its_copy(store):
    await write_schema(store, OLD)
    await store.apply(TENANT, AtomicChange(writes=[Changeset([OLD_BAN])]), author=Author("granter"))
    await write_schema(store, LIVE)
    await write_schema(store, NEW)
    await store.history.remove(0)
    assert [entry.item for entry in await entries(store, caller="granter")] == [OLD_BAN]
    await write_to(store, TENANT, [Changeset(tuples_deleted=[NEW_BAN])])
    await store.history.remove(0)
    assert not await entries(store)
