"""The history: every change is recorded with its author, and can be listed, filtered and removed."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime

import pytest

from ringward.model.errors import Conflict, InvalidRequest, NotFound, Unavailable
from ringward.model.history import Author, HistoryFilter, ItemKind
from ringward.model.periods import Period
from ringward.storage.base import Bundle, Changeset, RequiredSchema, RetentionReport, SchemaRecord, Tenant
from ringward.storage.history import pages
from ringward.storage.history.retention import Retention
from ringward.storage.postgres.write.history import PostgresTable
from ringward.storage.reads import PageRequest, TupleFilter
from ringward.storage.sqlite.history import SqliteHistory
from ringward.storage.tokens import token_of
from tests.support.store_examples import attributes, tuples
from tests.support.store_reads import changes, entries
from tests.support.writes import delete_from, write_to

ANN = Author("ann", "request-1", 'Büro\'s "移転"; \\ 🙂\n$1 100%')
BEN = Author("ben", "request-2")
LONG_AGO = datetime(2020, 1, 1, tzinfo=UTC)


async def test_every_kind_of_change_is_recorded_with_its_author_and_time(store):
    (row,), (public,) = tuples("doc:1#viewer@team:a#member"), attributes("doc:1$public|boolean:true")
    began = datetime.now(UTC)
    await store.tenants.create("t", "name", author=ANN)
    await store.tenants.restore(Tenant("t", "other", LONG_AGO), author=BEN)
    await store.schemas.restore("t", [SchemaRecord("v0", "text", LONG_AGO)], author=ANN)
    version = await store.schemas.write("t", "text", author=BEN)
    await store.bundles.write("t", [Bundle("b", (), ())], author=ANN)
    await store.bundles.write("t", [Bundle("b", ("x",), ())], author=BEN)
    await store.bundles.delete("t", "b", author=ANN)
    await write_to(store, "t", [Changeset([row], [public])], author=BEN)
    await delete_from(store, "t", TupleFilter(), author=ANN)
    await write_to(store, "t", [Changeset(attributes_deleted=[public.key])])
    found = (await entries(store))[::-1]
    assert [one[2:6] for one in found] == [
        (ItemKind.TENANT, False, "t", ANN),
        (ItemKind.TENANT, False, "t", BEN),
        (ItemKind.SCHEMA, False, "v0", ANN),
        (ItemKind.SCHEMA, False, version, BEN),
        (ItemKind.BUNDLE, False, "b", ANN),
        (ItemKind.BUNDLE, False, "b", BEN),
        (ItemKind.BUNDLE, True, "b", ANN),
        (ItemKind.RELATIONSHIP, False, row, BEN),
        (ItemKind.ATTRIBUTE, False, public, BEN),
        (ItemKind.RELATIONSHIP, True, row, ANN),
        (ItemKind.ATTRIBUTE, True, public, Author()),
    ]
    assert all(began <= one.time <= datetime.now(UTC) for one in found)
    assert len({one.id for one in found}) == len(found)
    assert await entries(store, "other") == []


async def test_only_what_changed_is_recorded(store):
    kept, passing = tuples("doc:1#viewer@user:1"), tuples("doc:1#viewer@user:2")
    first, second, third = attributes(*(f"doc:1$n|integer:{number}" for number in (1, 2, 3)))
    await write_to(store, "t", [Changeset(kept, [first])])
    await write_to(store, "t", [Changeset([*kept, *passing], [second], passing), Changeset((), [third], passing)])
    await store.tenants.create("t", "name")
    with pytest.raises(NotFound):
        await write_to(store, "t", [Changeset(passing)], schema=RequiredSchema("missing"), author=ANN)
    with pytest.raises(Conflict):
        await store.schemas.restore("t", [SchemaRecord("v", text, LONG_AGO) for text in "ab"], author=ANN)
    assert not await store.bundles.delete("t", "missing")
    await write_to(store, "t", [Changeset(tuples_deleted=kept), Changeset(kept)])
    assert await changes(store) == [
        f"+{kept[0]}",
        f"-{kept[0]}",
        "+t",
        f"+{third}",
        f"-{first}",
        f"+{first}",
        f"+{kept[0]}",
    ]
    assert await changes(store, caller="ann") == []


async def test_concurrent_writes_keep_their_authors(store):
    rows = tuples(*(f"doc:1#viewer@user:{number}" for number in range(30)))
    await asyncio.gather(*(write_to(store, "t", [Changeset([row])], author=Author(row.subject_id)) for row in rows))
    assert {one.item: one.author.caller for one in await entries(store)} == {row: row.subject_id for row in rows}


@pytest.mark.parametrize(("size", "window"), [(100, 1000), (1, 1000), (2, 1), (100, 2)])
async def test_filters_select_the_same_whatever_the_pages_and_scan_limits(store, monkeypatch, size, window):
    monkeypatch.setattr(pages, "_MAX_SCANNED_ROWS", 2 * window)
    for table in (PostgresTable, SqliteHistory):
        monkeypatch.setattr(table, "window_rows", window)
        monkeypatch.setattr(table, "max_rows", window)
    a, b, c, d = rows = tuples(
        "doc:1#viewer@user:1", "doc:2#owner@team:x#member", "team:x#member@user:1", "team:x#member@team:x#admin"
    )
    (value,) = attributes("doc:1$owner|string:x")
    await write_to(store, "t", [Changeset(rows, [value])], author=ANN)
    await store.bundles.write("t", [Bundle("owner", (), ())], author=ANN)
    await write_to(store, "t", [Changeset(tuples_deleted=[a])], author=BEN)
    everything = [f"-{a}", "+owner", f"+{value}", f"+{d}", f"+{c}", f"+{b}", f"+{a}"]
    middle = (await entries(store))[1].time
    for where, places in [
        ({}, range(7)),
        ({"entity_type": "doc", "entity_id": "1"}, [0, 2, 6]),
        ({"entity_type": "team"}, [3, 4]),
        ({"subject_type": "user", "subject_id": "1"}, [0, 4, 6]),
        ({"subject_type": "team", "subject_id": "x", "subject_relation": "member"}, [5]),
        ({"involving": ("team", "x")}, [3, 4, 5]),
        ({"involving": ("team", "x"), "entity_type": "doc"}, [5]),
        ({"involving": ("team", "x"), "caller": "ann"}, [3, 4, 5]),
        ({"relation": "owner"}, [2, 5]),
        ({"caller": "ben"}, [0]),
        ({"request_id": "request-1", "entity_type": "doc", "entity_id": "1"}, [2, 6]),
        ({"kinds": frozenset({ItemKind.BUNDLE, ItemKind.SCHEMA})}, [1]),
        ({"kinds": frozenset({ItemKind.BUNDLE, ItemKind.ATTRIBUTE})}, [1, 2]),
        ({"is_deletion": True}, [0]),
        ({"since": middle}, [0, 1]),
        ({"until": middle, "is_deletion": False}, range(1, 7)),
        ({"since": datetime.min.replace(tzinfo=UTC), "until": datetime.max.replace(tzinfo=UTC)}, range(7)),
        ({"caller": "a\0"}, []),
    ]:
        assert await changes(store, size=size, **where) == [everything[place] for place in places], where


@pytest.mark.parametrize(
    "token", ["?", token_of("1"), token_of("1-x"), token_of(f"{10**18}-1"), token_of(f"1-{2**63}")]
)
async def test_a_malformed_token_is_refused(store, token):
    with pytest.raises(InvalidRequest, match="malformed continuous token"):
        await store.history.read("t", HistoryFilter(), PageRequest(1, token))


async def test_history_outlives_garbage_collection_until_its_retention_ends(store):
    rows = tuples(*(f"doc:{number}#viewer@user:1" for number in range(600)))
    await write_to(store, "t", [Changeset(rows)])
    await delete_from(store, "t", TupleFilter())
    await write_to(store, "u", [Changeset(rows[:1])])
    assert (await store.collect_garbage(0)).tuples_removed == 600
    assert await store.history.remove(3600) == 0
    assert (len(await entries(store)), len(await entries(store, "u"))) == (1200, 1)
    await delete_from(store, "u", TupleFilter())
    assert await store.history.remove(0) == 1202
    assert await entries(store) == await entries(store, "u") == []


async def test_retention_keeps_the_writes_of_what_is_still_stored(store):
    held, pending, revoked = rows = tuples(*(f"doc:1#viewer@user:{name}" for name in ("held", "pending", "revoked")))
    await write_to(
        store, "t", [Changeset(rows, attributes("doc:1$n|integer:1"), periods={pending: Period(2**33, None)})]
    )
    await write_to(store, "t", [Changeset((), attributes("doc:1$n|integer:2"), [revoked])])
    await write_to(store, "u", [Changeset([revoked])])
    assert await store.history.remove(0) == 4
    assert sorted(await changes(store)) == [f"+{held}", f"+{pending}", "+doc:1$n|integer:2"]
    await write_to(store, "t", [Changeset(tuples_deleted=[held])])
    assert await store.history.remove(0) == 2


async def test_retention_keeps_only_the_last_write_of_an_attribute(store):
    for number, value in enumerate(("false", "true", "false", "false")):
        written = attributes(f"doc:1$public|boolean:{value}")
        await write_to(store, "t", [Changeset(attributes_written=written)], author=Author(f"job {number}"))
    await write_to(store, "t", [Changeset(attributes_written=attributes("doc:1$size|integer:1"))], author=Author("ann"))
    await store.history.remove(0)
    assert [entry.author.caller for entry in await entries(store)] == ["ann", "job 3"]


async def test_retention_keeps_the_deletion_between_two_grants(store):
    (row,) = tuples("doc:1#viewer@user:1")
    for change in (Changeset([row]), Changeset(tuples_deleted=[row]), Changeset([row])):
        await write_to(store, "t", [change])
    assert await store.history.remove(0) == 0
    assert await changes(store) == [f"+{row}", f"-{row}", f"+{row}"]


@pytest.mark.parametrize("reason", ["", "OPS-12", "a\x1e\x1eb", "ends with \x1e"])
@pytest.mark.parametrize("bundle", ["", "onboard"])
async def test_an_entry_names_its_bundle_apart_from_the_reason(store, reason, bundle):
    author = Author("ann", "r1", reason, bundle)
    await write_to(store, "t", [Changeset(tuples("doc:1#viewer@user:1"))], author=author)
    assert [entry.author for entry in await entries(store)] == [author]


async def test_a_deleted_tenant_keeps_only_creation_and_deletion_entries(store):
    await store.tenants.create("t", "name", author=ANN)
    await store.schemas.write("t", "text")
    await store.bundles.write("t", [Bundle("b", (), ())])
    for tenant in "tu":
        await write_to(store, tenant, [Changeset(tuples("doc:1#viewer@user:1"), attributes("doc:1$n|integer:1"))])
    await store.tenants.delete("t", author=BEN)
    await store.collect_garbage(0)
    assert [(one.is_deletion, one.author) for one in await entries(store)] == [(True, BEN), (False, ANN)]
    await store.tenants.create("t", "again")
    await write_to(store, "t", [Changeset(tuples("doc:2#viewer@user:1"))])
    assert await changes(store) == ["+doc:2#viewer@user:1", "+t", "-t", "+t"]
    assert len(await entries(store, "u")) == 2


async def test_the_deletion_of_a_tenant_outlasts_the_retention(store):
    await store.schemas.write("t", "text")
    await store.tenants.delete("t")
    await store.tenants.create("t", "name")
    await store.history.remove(0)
    page = await store.history.read("t", HistoryFilter(), PageRequest(10))
    assert [(entry.kind, entry.is_deletion) for entry in page.items] == [(ItemKind.TENANT, True)]


async def test_later_passes_of_the_retention_skip_the_entries_that_were_kept(store, monkeypatch):
    await write_to(store, "t", [Changeset(tuples("doc:1#viewer@user:1"))])
    retention = store.history._retention
    assert await store.history.remove(0) == 0
    await write_to(store, "t", [Changeset(tuples_deleted=tuples("doc:1#viewer@user:1"))])
    with monkeypatch.context() as patch:  # as within a day of a full pass
        patch.setattr(retention, "remove", lambda end_us, _, report: Retention.remove(retention, end_us, 1e9, report))
        assert await store.history.remove(0) == 1
    assert await changes(store) == ["+doc:1#viewer@user:1"]
    assert await store.history.remove(0) == 1


async def test_a_failed_retention_counts_what_it_removed_and_continues_there(store, monkeypatch):
    for tenant in "tu":
        # With an end, since the retention never meets the entries that plain rows hold themselves.
        kept = tuples(*(f"doc:{number}#viewer@user:kept" for number in range(4)))
        await write_to(store, tenant, [Changeset(kept, periods=dict.fromkeys(kept, Period(None, 2**33)))])
        await write_to(store, tenant, [Changeset(tuples("doc:1#viewer@user:1"))])
        await write_to(store, tenant, [Changeset(tuples_deleted=tuples("doc:1#viewer@user:1"))])
    monkeypatch.setattr(store.history._runner, "window_rows", 2)
    remove_window = store.history.remove_window
    allowed = []

    async def fail_after_two(*window):
        if not allowed.pop():
            raise Unavailable("the statement took too long")
        return await remove_window(*window)

    monkeypatch.setattr(store.history, "remove_window", fail_after_two)
    report = RetentionReport()
    # Each call gets through two windows, which from the start would be those of the kept entries again and again.
    for _ in range(4):
        allowed[:] = [False, True, True]
        with pytest.raises(Unavailable):
            await store.history.remove(0, report)
    assert report.entries_removed == 4


async def test_the_anonymous_caller_is_the_empty_one_and_the_one_of_that_name(store):
    rows = tuples("doc:1#viewer@user:1", "doc:2#viewer@user:1", "doc:3#viewer@user:1")
    for row, caller in zip(rows, ("", "anonymous", "ann"), strict=True):
        await write_to(store, "t", [Changeset([row])], author=ANN._replace(caller=caller))
    assert await changes(store, is_anonymous=True) == [f"+{rows[1]}", f"+{rows[0]}"]
