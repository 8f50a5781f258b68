"""Which writers exclude each other, and the order in which locks are taken."""

from __future__ import annotations

from collections.abc import Sequence

from hypothesis import given
from hypothesis import strategies as st

from ringward.model.tuples import RelationTuple
from ringward.storage.base import Changeset
from ringward.storage.postgres.write.locks import Locks, locks_on_schemas, locks_on_tenant
from ringward.storage.stripes import MAX_STRIPES
from tests.support.store_examples import attributes, changesets, tuples
from tests.support.writes import locks_on_keys


def excludes(one: Locks, other: Locks) -> bool:
    shared = [{key: place < locks.shared for place, key in enumerate(locks.keys)} for locks in (one, other)]
    return any(not (shared[0][key] and shared[1][key]) for key in shared[0].keys() & shared[1].keys())


def keys_of(changes: Sequence[Changeset]) -> set[tuple[str, ...]]:
    return {
        tuple(key)
        for one in changes
        for key in (
            *one.tuples_written,
            *one.tuples_deleted,
            *one.attributes_deleted,
            *(item.key for item in one.attributes_written),
        )
    }


_writes = st.lists(changesets, max_size=5)


@given(first=_writes, second=_writes)
def test_writers_of_a_common_key_exclude_each_other(first: list[Changeset], second: list[Changeset]) -> None:
    if keys_of(first) & keys_of(second):
        assert excludes(locks_on_keys("t1", first), locks_on_keys("t1", second))


@given(changes=_writes, tenant=st.text(max_size=3))
def test_key_locks_are_bounded_sorted_and_conflict_with_the_tenant_lock(changes: list[Changeset], tenant: str) -> None:
    locks = locks_on_keys(tenant, changes)
    assert list(locks.keys) == sorted(set(locks.keys))
    assert locks.shared <= len(locks.keys) <= MAX_STRIPES + 1
    assert all(-(2**63) <= key < 2**63 for key in locks.keys)
    assert excludes(locks, locks_on_tenant(tenant))
    assert not excludes(locks, locks_on_schemas(tenant))


def test_writers_of_different_keys_or_tenants_do_not_exclude_each_other() -> None:
    one = locks_on_keys("t1", [Changeset(tuples("doc:1#viewer@user:1"), attributes("doc:1$n|integer:1"))])
    other = locks_on_keys("t1", [Changeset((), (), tuples("doc:1#viewer@user:2"))])
    assert not excludes(one, other)
    assert not set(one.keys) & set(locks_on_keys("t2", [Changeset(tuples("doc:1#viewer@user:1"))]).keys)
    assert not excludes(locks_on_tenant("t1"), locks_on_tenant("t2"))


def test_a_write_of_many_keys_takes_the_tenant() -> None:
    many = [RelationTuple("doc", str(i), "viewer", "user", "1") for i in range(MAX_STRIPES + 1)]
    assert locks_on_keys("t1", [Changeset(many)]) == locks_on_tenant("t1")
    assert locks_on_keys("t1", [Changeset(many[:-1])]) != locks_on_tenant("t1")
