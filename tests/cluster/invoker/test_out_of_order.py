"""Heads that arrive late, and tokens that lie ahead, leave nothing wrong behind."""

import asyncio
import random
from itertools import count

import pytest

from ringward.cluster.invoker.head_tracker import HeadTracker
from ringward.cluster.invoker.snapshot_resolver import SnapshotResolver
from ringward.engine.plan import SchemaCatalog
from ringward.model.snapshot import Snapshot, encode_snap_token
from tests.support.concurrent_store import ConcurrentStore


@pytest.fixture
def store():
    store = ConcurrentStore(random.Random(0))
    store.write_schema("entity user {}")
    store.commit(store.begin())
    return store


async def test_a_head_that_was_overtaken_does_not_bring_back_its_schema_version(store, monkeypatch):
    heads = HeadTracker(store, clock=count().__next__)
    older, late = await store.head_since("t1", None), asyncio.Future()
    with monkeypatch.context() as patch:
        patch.setattr(store, "head_since", lambda *_: late)
        overtaken = asyncio.create_task(heads.latest("t1"))
        await asyncio.sleep(0)
    newer = store.write_schema("entity person {}")
    await heads.latest("t1")
    late.set_result(older)
    assert (await overtaken).head.schema_version == newer


async def test_nothing_is_cached_at_a_token_beyond_the_head(store):
    resolver = SnapshotResolver(HeadTracker(store), SchemaCatalog(store, 10))
    at_head, beyond = [await resolver.resolve("t1", encode_snap_token(Snapshot.at_commit(n)), "") for n in (1, 2)]
    assert at_head.invalidations is not None
    assert beyond.invalidations is None
