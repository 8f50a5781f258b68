"""Over any history, a scan and the changes after it equal a scan at the later head."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from functools import partial
from operator import methodcaller
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from ringward.model.errors import Conflict, NotFound, SnapshotExpired
from ringward.model.snapshot import Snapshot
from ringward.storage.base import AtomicChange, Storage
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.versions import StoreHead, Versions
from tests.conformance.factories import DURABLE_KINDS, Factories
from tests.support.store_examples import (
    ALL,
    EVERY_ATTRIBUTE,
    EVERY_TUPLE,
    attribute_filters,
    changesets,
    tenants,
    tuple_filters,
)
from tests.support.store_reads import scanned

Expiries = dict[tuple[Any, ...], int]
"""The expiry of each version, by its other fields."""
Operation = Callable[[Storage], Awaitable[object]]

TENANTS = ("t1", "other")


def expiries_of(versions: Versions) -> Expiries:
    rows: list[tuple[Any, ...]] = [*versions.tuples, *versions.attributes]
    found = {row[:-1]: row[-1] for row in rows}
    assert len(found) == len(rows)
    return found


class Follower:
    """Keeps a copy of tenants, and reads a tenant again only after a head read reports it as changed."""

    def __init__(self, store: Storage) -> None:
        self._store = store
        self._head: StoreHead | None = None
        self._stale: dict[str, Snapshot | None] = dict.fromkeys(TENANTS)
        self._copies: dict[str, Expiries] = {}
        self._schemas: dict[str, str] = {}

    async def advance(self, names: Collection[str]) -> None:
        """Read a head, and update some tenants."""
        current = self._head.snapshot if self._head else None
        asked = {name: self._stale.get(name, current) for name in names}
        head, changed, updates, _ = await self._store.read_head(self._head, asked)
        assert current is None or head.snapshot.covers(current)
        self._head = head
        for name in TENANTS if changed is None else changed:
            self._stale.setdefault(name, current)
        for name, since in asked.items():
            self._schemas[name], deleted_by, changes, *_ = updates[name]
            assert (changes is not None) == bool(since and since.covers(head.horizon) and since.sees(deleted_by))
            self._stale.pop(name, None)
            if since and changes is not None:
                for key, expired in expiries_of(changes).items():
                    assert head.snapshot.sees(expired or key[-1])
                    assert not since.sees(expired or key[-1])
                    self._copies[name][key] = expired
                continue
            try:
                self._copies[name] = expiries_of(await scanned(self._store, head.snapshot, name))
            except SnapshotExpired:
                self._stale[name] = None

    async def verify(self) -> None:
        """Compare the copies that count as current with the store, which must be idle."""
        store, head = self._store, self._head
        assert head
        for name in set(TENANTS).difference(self._stale):
            copy, scan = (
                {key: expired for key, expired in found.items() if not (expired and head.horizon.sees(expired))}
                for found in (self._copies[name], expiries_of(await scanned(store, head.snapshot, name)))
            )
            assert copy == scan
            tuples = await store.read_tuples(name, head.snapshot, EVERY_TUPLE, ALL)
            attributes = await store.read_attributes(name, head.snapshot, EVERY_ATTRIBUTE, ALL)
            assert {key[:-1] for key, expired in copy.items() if not expired} == {*tuples.items, *attributes.items}
            assert self._schemas[name] == (await store.head(name)).schema_version


async def _delete_tenant(tenant: str, store: Storage) -> None:
    with suppress(Conflict):
        await store.tenants.create(tenant, "")
    with suppress(NotFound):
        await store.tenants.delete(tenant)


async def _write_schema(tenant: str, store: Storage) -> None:
    await store.schemas.write(tenant, "text")


def _applying(**parts):
    return st.builds(methodcaller, st.just("apply"), tenants, st.builds(AtomicChange, **parts))


_writes = _applying(writes=st.lists(changesets, min_size=1, max_size=2))
_others = st.one_of(
    _applying(deletes=st.tuples(tuple_filters, attribute_filters)),
    st.builds(partial, st.just(_write_schema), tenants),
    st.builds(partial, st.just(_delete_tenant), tenants),
    st.just(methodcaller("collect_garbage", 0)),
)
_rounds = st.tuples(st.lists(_writes, max_size=4), st.lists(_others, max_size=2), st.sets(tenants))
Round = tuple[Sequence[Operation], Sequence[Operation], Collection[str]]


async def play(store: Storage, rounds: Sequence[Round]) -> None:
    """Run the operations of each round at the same time, and follow some tenants meanwhile."""
    follower = Follower(store)
    await follower.advance(TENANTS)
    for writes, others, followed in [*rounds, ((), (), TENANTS)]:
        running = asyncio.gather(*(operation(store) for operation in (*writes, *others)))
        while not running.done():
            await follower.advance(followed)
            await asyncio.sleep(0)
        await running
        await follower.advance(followed)
        await follower.verify()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "id_offset"), [*((kind, 0) for kind in (*DURABLE_KINDS, "sqlite-memory")), ("postgres", 10**6)]
)
@settings(max_examples=15, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(rounds=st.lists(_rounds, min_size=4, max_size=10))
def test_scan_and_changes_equal_a_later_scan(
    factories: Factories, kind: str, id_offset: int, rounds: Sequence[Round]
) -> None:
    async def run() -> None:
        with factories.of(kind) as factory:
            store = await factory.open()
            try:
                if isinstance(store, PostgresStorage):
                    async with store._pools.writer.transaction() as connection:
                        await connection.execute("UPDATE ringward.horizon SET id_offset = $1", id_offset)
                await play(store, rounds)
            finally:
                await store.close()

    asyncio.run(run())
