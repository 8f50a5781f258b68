"""Writes and deletes: what is visible after them, and in which order they apply."""

from __future__ import annotations

import random
from string import ascii_letters, digits

import pytest

from ringward.model.attributes import EntityAttribute
from ringward.model.errors import AuthzError, ErrorCode, InvalidRequest, NotFound
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Changeset, RequiredSchema, Storage
from ringward.storage.reads import AttributeFilter, TupleFilter
from tests.support.store_examples import ALL, attributes, attributes_at, head_of, is_same_state, tuples, tuples_at
from tests.support.writes import delete_from, write_to


async def test_a_new_store_is_empty_and_can_be_read_at_its_head(store: Storage) -> None:
    head = await store.head("t1")
    assert head.schema_version == ""
    assert await tuples_at(store, head.snapshot) == []
    assert await attributes_at(store, head.snapshot) == []


async def test_a_write_is_visible_at_its_own_snapshot_and_at_every_later_head(store: Storage) -> None:
    snapshot = await write_to(
        store, "t1", [Changeset(tuples("doc:1#viewer@user:1"), attributes("doc:1$size|integer:7"))]
    )
    for seeing in (snapshot, await head_of(store)):
        assert await tuples_at(store, seeing) == ["doc:1#viewer@user:1"]
        assert await attributes_at(store, seeing) == ["doc:1$size|integer:7"]


async def test_the_longest_names_and_ids_can_be_stored(store: Storage) -> None:
    """They fit into an index, which cannot count on compressing them."""
    chance = random.Random(1)
    document, user = ("".join(chance.choices(ascii_letters + digits + "-_", k=1024)) for _ in range(2))
    text = f"{'d' * 64}:{document}#{'r' * 64}@{'u' * 64}:{user}#{'s' * 64}"
    snapshot = await write_to(
        store, "t" * 128, [Changeset(tuples(text), attributes(f"doc:{document}$open|boolean:true"))]
    )
    assert await tuples_at(store, snapshot, TupleFilter(subject_ids=[user]), "t" * 128) == [text]


async def test_the_head_covers_every_acknowledged_write(store: Storage) -> None:
    before = await head_of(store)
    snapshot = await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
    head = await head_of(store)
    assert head.covers(snapshot)
    assert head.covers(before)
    assert not before.covers(snapshot)


@pytest.mark.parametrize("nothing", [[], [Changeset()]])
async def test_a_write_of_nothing_is_a_transaction_too(store: Storage, nothing: list[Changeset]) -> None:
    before = await head_of(store)
    snapshot = await write_to(store, "t1", nothing)
    assert snapshot.covers(before)
    assert not before.covers(snapshot)


async def test_a_delete_of_nothing_is_a_transaction_too(store: Storage) -> None:
    first = await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
    second = await delete_from(store, "t1")
    assert not first.covers(second)
    assert await tuples_at(store, second) == ["doc:1#viewer@user:1"]


async def test_old_snapshots_keep_showing_what_was_deleted_and_replaced_since(store: Storage) -> None:
    old = await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"), attributes("doc:1$size|integer:1"))])
    await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:2"), attributes("doc:1$size|integer:2"))])
    new = await delete_from(store, "t1", TupleFilter(subject_ids=["1"]))
    last = await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
    assert await tuples_at(store, old) == ["doc:1#viewer@user:1"]
    assert await attributes_at(store, old) == ["doc:1$size|integer:1"]
    assert await tuples_at(store, new) == ["doc:1#viewer@user:2"]
    assert await attributes_at(store, new) == ["doc:1$size|integer:2"]
    assert await tuples_at(store, last) == ["doc:1#viewer@user:2", "doc:1#viewer@user:1"]


async def test_writing_a_tuple_that_is_there_leaves_it_in_its_place(store: Storage) -> None:
    await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1", "doc:1#viewer@user:2"))])
    snapshot = await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1", "doc:1#viewer@user:1"))])
    assert await tuples_at(store, snapshot) == ["doc:1#viewer@user:1", "doc:1#viewer@user:2"]


async def test_writing_an_attribute_replaces_it_even_by_an_equal_value(store: Storage) -> None:
    await write_to(store, "t1", [Changeset((), attributes("doc:1$size|integer:1", "doc:2$size|integer:2"))])
    snapshot = await write_to(store, "t1", [Changeset((), attributes("doc:1$size|integer:1"))])
    assert await attributes_at(store, snapshot) == ["doc:2$size|integer:2", "doc:1$size|integer:1"]


async def test_the_last_attribute_of_a_changeset_wins(store: Storage) -> None:
    snapshot = await write_to(store, "t1", [Changeset((), attributes("doc:1$size|integer:1", "doc:1$size|string:x"))])
    assert await attributes_at(store, snapshot) == ["doc:1$size|string:x"]


async def test_a_changeset_writes_before_it_deletes(store: Storage) -> None:
    changes = Changeset(
        tuples_written=tuples("doc:1#viewer@user:1", "doc:1#viewer@user:2"),
        attributes_written=attributes("doc:1$size|integer:1", "doc:2$size|integer:2"),
        tuples_deleted=tuples("doc:1#viewer@user:1", "doc:9#viewer@user:9"),
        attributes_deleted=[EntityAttribute("doc", "1", "size"), EntityAttribute("doc", "9", "size")],
    )
    snapshot = await write_to(store, "t1", [changes])
    assert await tuples_at(store, snapshot) == ["doc:1#viewer@user:2"]
    assert await attributes_at(store, snapshot) == ["doc:2$size|integer:2"]


async def test_changesets_of_one_write_apply_one_after_another(store: Storage) -> None:
    before = await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"), attributes("doc:1$size|integer:0"))])
    gone = Changeset(
        tuples_deleted=tuples("doc:1#viewer@user:1"), attributes_deleted=[EntityAttribute("doc", "1", "size")]
    )
    back = Changeset(tuples("doc:1#viewer@user:1"), attributes("doc:1$size|integer:1"))
    ends_gone = await write_to(store, "t1", [gone, back, gone, back, gone])
    ends_there = await write_to(store, "t1", [gone, back, gone, back])
    assert await tuples_at(store, before) == ["doc:1#viewer@user:1"]
    assert await attributes_at(store, before) == ["doc:1$size|integer:0"]
    assert await tuples_at(store, ends_gone) == []
    assert await attributes_at(store, ends_gone) == []
    assert await tuples_at(store, ends_there) == ["doc:1#viewer@user:1"]
    assert await attributes_at(store, ends_there) == ["doc:1$size|integer:1"]


async def test_a_write_that_fails_leaves_nothing_behind(store: Storage) -> None:
    before = await write_to(store, "t1", [Changeset(tuples("doc:1#viewer@user:1"))])
    unwritable = Changeset([RelationTuple("doc", "1", "viewer", "user", "\ud800")])
    with pytest.raises(AuthzError):
        await write_to(store, "t1", [Changeset(tuples("doc:2#viewer@user:2")), unwritable])
    head = await head_of(store)
    assert is_same_state(before, head)
    assert await tuples_at(store, head) == ["doc:1#viewer@user:1"]
    assert await tuples_at(store, await write_to(store, "t1", [])) == ["doc:1#viewer@user:1"]


@pytest.mark.parametrize("name", ["a\0b", "\ud800"])
async def test_names_that_no_store_can_hold_are_refused(store: Storage, name: str) -> None:
    with pytest.raises(InvalidRequest):
        await write_to(store, "t1", [Changeset([RelationTuple("doc", name, "viewer", "user", "1")])])
    with pytest.raises(InvalidRequest):
        await store.read_tuples("\ud800", await head_of(store), TupleFilter(), ALL)


async def test_any_other_name_is_stored_as_it_is(store: Storage) -> None:
    odd = RelationTuple("döc", "a' OR 1=1 --", '"x"', "日本", "%_[?1", "a\nb")
    snapshot = await write_to(store, "t1", [Changeset([odd])])
    found = await store.read_tuples("t1", snapshot, TupleFilter(entity_type="döc", entity_ids=["a' OR 1=1 --"]), ALL)
    assert found.items == [odd]


async def test_a_delete_removes_what_its_filters_match_of_each_sort(store: Storage) -> None:
    await write_to(
        store,
        "t1",
        [
            Changeset(
                tuples("doc:1#viewer@user:1", "doc:2#viewer@user:1"),
                attributes("doc:1$size|integer:1", "doc:2$size|integer:2"),
            )
        ],
    )
    first = await delete_from(store, "t1", TupleFilter(entity_type="doc", entity_ids=["1"]))
    assert await tuples_at(store, first) == ["doc:2#viewer@user:1"]
    assert len(await attributes_at(store, first)) == 2
    second = await delete_from(store, "t1", AttributeFilter(names=["size"], entity_ids=["2"]))
    assert await tuples_at(store, second) == ["doc:2#viewer@user:1"]
    assert await attributes_at(store, second) == ["doc:1$size|integer:1"]
    third = await delete_from(store, "t1", TupleFilter(), AttributeFilter())
    assert await tuples_at(store, third) == []
    assert await attributes_at(store, third) == []


async def test_tenants_do_not_see_each_other_and_need_not_exist(store: Storage) -> None:
    changes = Changeset(tuples("doc:1#viewer@user:1"), attributes("doc:1$size|integer:1"))
    await write_to(store, "a", [changes])
    await write_to(store, "b", [changes])
    head = await delete_from(store, "a", TupleFilter(), AttributeFilter())
    assert await tuples_at(store, head, tenant="a") == []
    assert await attributes_at(store, head, tenant="a") == []
    assert await tuples_at(store, head, tenant="b") == ["doc:1#viewer@user:1"]
    assert await attributes_at(store, head, tenant="b") == ["doc:1$size|integer:1"]


async def test_a_write_is_applied_only_if_the_tenant_has_the_required_schema(store: Storage) -> None:
    older, latest, foreign = [await store.schemas.write(tenant, "entity user {}") for tenant in ("t1", "t1", "other")]
    changes = [Changeset(tuples("doc:1#viewer@user:1"), attributes("doc:1$size|integer:1"))]
    before = await head_of(store)
    for schema in (RequiredSchema(older), RequiredSchema(foreign), RequiredSchema("")):
        with pytest.raises(NotFound) as refusal:
            await write_to(store, "t1", changes, schema=schema)
        assert refusal.value.code is ErrorCode.SCHEMA_NOT_FOUND
    assert is_same_state(await head_of(store), before)
    written = await write_to(store, "t1", changes, schema=RequiredSchema(latest))
    assert await tuples_at(store, written) == ["doc:1#viewer@user:1"]
