"""Bundles by tenant and name."""

from __future__ import annotations

from ringward.storage.base import Bundle, BundleOperation, Storage
from ringward.storage.reads import PageRequest

_BUNDLE = Bundle(
    "share",
    ("doc", "user"),
    (
        BundleOperation(("doc:{{.doc}}#viewer@user:{{.user}}",), (), ("doc:{{.doc}}$size|integer:1",), ()),
        BundleOperation((), ("doc:{{.doc}}#owner@user:ü'\"",), (), ("doc:{{.doc}}$size|integer:0",)),
    ),
)


async def test_a_bundle_is_read_back_as_written(store: Storage) -> None:
    await store.bundles.write("t1", [_BUNDLE, Bundle("empty", (), ())])
    assert await store.bundles.read("t1", "share") == _BUNDLE
    assert await store.bundles.read("t1", "empty") == Bundle("empty", (), ())


async def test_a_bundle_belongs_to_its_tenant(store: Storage) -> None:
    await store.bundles.write("t1", [_BUNDLE])
    assert await store.bundles.read("other", "share") is None
    assert not await store.bundles.delete("other", "share")
    assert await store.bundles.read("t1", "share") == _BUNDLE


async def test_writing_replaces_a_bundle_of_the_same_name(store: Storage) -> None:
    await store.bundles.write("t1", [_BUNDLE, Bundle("share", ("last",), ())])
    assert await store.bundles.read("t1", "share") == Bundle("share", ("last",), ())
    await store.bundles.write("t1", [_BUNDLE])
    assert await store.bundles.read("t1", "share") == _BUNDLE


async def test_delete_returns_whether_the_bundle_existed(store: Storage) -> None:
    await store.bundles.write("t1", [_BUNDLE])
    assert await store.bundles.delete("t1", "share")
    assert not await store.bundles.delete("t1", "share")
    assert await store.bundles.read("t1", "share") is None


async def test_bundles_are_no_part_of_snapshots(store: Storage) -> None:
    before = (await store.head("t1")).snapshot
    await store.bundles.write("t1", [_BUNDLE])
    await store.bundles.delete("t1", "share")
    assert before.covers((await store.head("t1")).snapshot)


async def test_bundles_are_listed_by_name(store: Storage) -> None:
    names = ["b", "Z", "a-1", "a", "é"]
    await store.bundles.write("t1", [Bundle(name, (name,), ()) for name in names])
    await store.bundles.write("other", [_BUNDLE])
    listed, token = [], ""
    while not listed or token:
        page = await store.bundles.read_page("t1", PageRequest(2, token))
        assert len(page.items) <= 2
        listed += page.items
        token = page.next_token
    assert listed == [Bundle(name, (name,), ()) for name in sorted(names)]
