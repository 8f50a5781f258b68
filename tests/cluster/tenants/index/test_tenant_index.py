"""The index takes little memory, knows how much, and stays out of the garbage collector's scans."""

import gc
import tracemalloc
from copy import deepcopy
from itertools import permutations

import pytest

from ringward.bench.workloads.drive import DriveData
from ringward.cluster.tenants.index.tenant_index import TenantIndex
from ringward.cluster.tenants.index.versioned_records import untrack
from ringward.model.attributes import Attribute
from ringward.node.memory import ShortCollections
from ringward.storage.versions import Versions
from tests.support.eventually import wait_until

ROWS = 5_000


def drive():
    return Versions(sorted((*row, 1_000 + number // 1_000, 0) for number, row in enumerate(DriveData(ROWS).tuples())))


def wide_group():
    return Versions([("group", "all", "member", "user", f"{number:036}", "", 1_000, 0) for number in range(ROWS)])


def attributes():
    return Versions((), [(*Attribute.parse(f"doc:{n}$tags|string[]:a{n},b{n}"), 1_000, 0) for n in range(ROWS)])


def history():
    return Versions([("doc", str(n // 4), "viewer", "user", str(n), "", n, n % 2 * (n + 1)) for n in range(1, ROWS)])


def index_of(versions):
    index = TenantIndex(ROWS)
    index.apply(versions)
    return index


@pytest.mark.extended
@pytest.mark.parametrize("shape", [drive, wide_group, attributes, history])
def test_the_estimated_size_is_close_to_the_allocated_memory(shape):
    gc.collect()  # empties the free lists, whose blocks would not be traced
    tracemalloc.start()
    try:
        index = index_of(shape())
        gc.collect()
        before = tracemalloc.get_traced_memory()[0]
        list(index.clear())
        estimate, relationships = index.size_bytes, index.relationships
        del index
        gc.collect()
        freed = before - tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert 0.8 < estimate / freed < 1.25
    assert shape is not drive or freed / relationships <= 300


@pytest.mark.extended
@pytest.mark.parametrize("shape", [drive, wide_group, attributes, history])
async def test_the_garbage_collector_does_not_scan_the_index(shape, monkeypatch):
    monkeypatch.setattr("ringward.node.memory._YOUNG_OBJECTS", 1_000)
    monkeypatch.setattr("ringward.node.memory._MIN_GROWTH", ROWS // 10)
    monkeypatch.setattr("ringward.node.memory._POLL_INTERVAL_S", 0)
    versions = shape()
    async with ShortCollections() as collections:
        before = gc.get_freeze_count()
        index = index_of(versions)
        gc.collect()
        assert gc.get_freeze_count() - before < ROWS / 10
        collections._kept, full_collections = before, []
        monkeypatch.setattr(collections, "_collect_all", lambda: full_collections.append(1))
        await wait_until(lambda: not collections.is_due)
        assert not full_collections
    assert not any(map(gc.is_tracked, (*index._records, *index._holders.values())))


@pytest.mark.parametrize("lives", list(permutations([(1, 2), (2, 2), (2, 0)])))
def test_versions_of_one_row_apply_in_any_order(lives):
    row, flag = ("doc", "1", "viewer", "user", "ann", ""), Attribute.parse("doc:1$flag|boolean:true")
    index = TenantIndex(0)
    for life in ((1, 0), *lives):
        index.apply(Versions([(*row, *life)], [(*flag, *life)]))
    record = index.record("doc:1")
    assert (record.get("viewer@user"), record.get("flag")) == (("user:ann",), flag.value)


@pytest.mark.parametrize("value", ["text", 10**30, 1.5, b"bytes", None, (), [], {"a": []}])
def test_untrack_accepts_objects_without_a_collector_header(value):
    copy = deepcopy(value)
    untrack(value)
    untrack(value)
    gc.collect()
    assert (value, gc.is_tracked(value)) == (copy, False)
