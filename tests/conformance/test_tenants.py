"""The register of tenants, and what deleting one removes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from datetime import UTC, datetime, timedelta

import pytest

from ringward.model.errors import Conflict, ErrorCode, InvalidRequest, NotFound, SnapshotExpired
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple, SubjectRef
from ringward.storage.base import Bundle, Changeset, Storage, Tenant
from ringward.storage.reads import AttributeFilter, EntityRead, KnownEntities, PageRequest, TupleFilter, Wanted
from tests.support.store_examples import attributes, attributes_at, head_of, tuples, tuples_at
from tests.support.writes import delete_from, write_to

_VIEWERS = Wanted(memberships=("viewer",))
_ALL = Wanted(subjects=("viewer",))


async def test_the_first_tenant_is_there_from_the_start(store: Storage) -> None:
    (tenant,) = (await store.tenants.read_page(PageRequest(10))).items
    assert (tenant.id, tenant.name) == ("t1", "example tenant")


async def test_tenants_are_listed_by_id_page_by_page(store: Storage) -> None:
    for tenant_id in ("zoo", "b", "B", "é", "a"):
        await store.tenants.create(tenant_id, f"name of {tenant_id}")
    first = await store.tenants.read_page(PageRequest(4))
    second = await store.tenants.read_page(PageRequest(4, first.next_token))
    assert [tenant.id for tenant in (*first.items, *second.items)] == ["B", "a", "b", "t1", "zoo", "é"]
    assert second.next_token == ""


async def test_a_registered_tenant_is_given_back(store: Storage) -> None:
    tenant = await store.tenants.create("acme", "Acme 'Inc'")
    assert (tenant.id, tenant.name) == ("acme", "Acme 'Inc'")
    assert timedelta(0) <= datetime.now(UTC) - tenant.created_at < timedelta(minutes=1)
    assert (await store.tenants.read_page(PageRequest(10))).items[0] == tenant


@pytest.mark.parametrize("tenant_id", ["t1", "acme"])
async def test_a_duplicate_tenant_id_conflicts(store: Storage, tenant_id: str) -> None:
    await store.tenants.create("acme", "Acme")
    with pytest.raises(Conflict) as caught:
        await store.tenants.create(tenant_id, "again")
    assert caught.value.code == ErrorCode.UNIQUE_CONSTRAINT
    assert tenant_id in str(caught.value)
    assert [tenant.name for tenant in (await store.tenants.read_page(PageRequest(9))).items] == [
        "Acme",
        "example tenant",
    ]


async def test_deleting_a_tenant_removes_everything_under_it(store: Storage) -> None:
    changes = Changeset(tuples("doc:1#viewer@user:1"), attributes("doc:1$size|integer:1"))
    for tenant_id in ("gone", "kept"):
        await store.tenants.create(tenant_id, "")
        await write_to(store, tenant_id, [changes])
        await store.schemas.write(tenant_id, "entity user {}")
        await store.bundles.write(tenant_id, [Bundle("b", (), ())])
    before = await head_of(store)
    await store.tenants.delete("gone")
    after = await head_of(store)
    assert not before.covers(after)  # answers at the old head must not pass for answers at the new one
    assert await tuples_at(store, after, tenant="gone") == []
    assert await attributes_at(store, after, tenant="gone") == []
    for snapshot in (before, after):
        assert await tuples_at(store, snapshot, tenant="kept") == ["doc:1#viewer@user:1"]
        assert await attributes_at(store, snapshot, tenant="kept") == ["doc:1$size|integer:1"]
    assert (await store.head("gone")).schema_version == ""
    assert (await store.head("kept")).schema_version != ""
    assert await store.bundles.read("gone", "b") is None
    assert await store.bundles.read("kept", "b") is not None
    assert [tenant.id for tenant in (await store.tenants.read_page(PageRequest(9))).items] == ["kept", "t1"]


_READS: dict[str, Callable[[Storage, Snapshot], Awaitable[object]]] = {
    "an entity": lambda store, at: store.read("t1", at, [EntityRead("doc", "1", SubjectRef("user", "1"), _VIEWERS)]),
    "a wide entity": lambda store, at: store.read("t1", at, [EntityRead("doc", "2", SubjectRef("user", "1"), _ALL)]),
    "many entities": lambda store, at: store.read("t1", at, [EntityRead("doc", "1", SubjectRef("a", "1"), _ALL)] * 600),
    "a list of ids": lambda store, at: store.list_ids("t1", at, [KnownEntities("doc")], beyond="", about=10),
    "tuples": lambda store, at: store.read_tuples("t1", at, TupleFilter(), PageRequest(10)),
    "tuples of an entity": lambda store, at: store.read_tuples("t1", at, TupleFilter("doc", ["1"]), PageRequest(10)),
    "attributes": lambda store, at: store.read_attributes("t1", at, AttributeFilter(), PageRequest(10)),
}


@pytest.mark.parametrize("what", _READS)
async def test_a_snapshot_from_before_a_deletion_is_refused_and_never_read_as_empty(store: Storage, what: str) -> None:
    """A rule with an exclusion would allow what it denied while the tenant had its tuples."""
    many = [RelationTuple("doc", "2", "viewer", "user", str(number)) for number in range(600)]
    before = await write_to(store, "t1", [Changeset([*tuples("doc:1#viewer@user:1"), *many])])
    await _READS[what](store, before)
    await store.tenants.delete("t1")
    with pytest.raises(SnapshotExpired, match="too old"):
        await _READS[what](store, before)
    await _READS[what](store, await head_of(store))
    again = await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
    await delete_from(store, "t1", TupleFilter())
    assert await tuples_at(store, again) == ["doc:1#viewer@user:1"]


async def test_a_deleted_tenant_can_be_registered_anew_and_starts_empty(store: Storage) -> None:
    await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
    await store.tenants.delete("t1")
    await store.tenants.create("t1", "again")
    snapshot = await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1", "doc:2#viewer@user:1"))])
    assert await tuples_at(store, snapshot) == ["doc:1#viewer@user:1", "doc:2#viewer@user:1"]


async def test_an_unregistered_tenant_can_be_deleted_unless_it_is_empty(store: Storage) -> None:
    await write_to(store, "wild", [Changeset(tuples("doc:1#viewer@user:1"))])
    await store.tenants.delete("wild")
    assert await tuples_at(store, (await store.head("wild")).snapshot, tenant="wild") == []
    with pytest.raises(NotFound) as caught:
        await store.tenants.delete("wild")
    assert caught.value.code == ErrorCode.NOT_FOUND


@pytest.mark.parametrize("token", ["%", "abc", "/w=="])
async def test_a_bad_token_is_refused(store: Storage, token: str) -> None:
    with pytest.raises(InvalidRequest) as caught:
        await store.tenants.read_page(PageRequest(1, token))
    assert caught.value.code == ErrorCode.INVALID_CONTINUOUS_TOKEN


async def test_a_restored_tenant_keeps_its_name_and_time(store: Storage) -> None:
    assert await store.tenants.read("new") is None
    for tenant_id in ("new", "t1"):
        tenant = Tenant(tenant_id, "restored", datetime(2020, 1, 1, microsecond=123_457, tzinfo=UTC))
        await store.tenants.restore(tenant)
        assert await store.tenants.read(tenant_id) == tenant


async def test_tenant_ids_include_unregistered_tenants_once(store: Storage) -> None:
    for tenant_id in ("a", "a", "a", "a", "b", "t1"):
        await store.schemas.write(tenant_id, "entity user {}")
    for tenant_id in ("Z", "b"):
        await store.bundles.write(tenant_id, [Bundle("share", (), ())])
    first = await store.tenants.read_ids(PageRequest(2))
    second = await store.tenants.read_ids(PageRequest(2, first.next_token))
    assert (list(first.items), list(second.items), second.next_token) == (["Z", "a"], ["b", "t1"], "")
