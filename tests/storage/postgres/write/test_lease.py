"""The stored read lease: how it changes, and how heads return it."""

from __future__ import annotations

from ringward.storage.lease import NO_LEASE, ReadLease, change_lease


async def test_heads_show_each_step_of_a_change(store):
    head = (await store.read_head(None, {})).head
    assert head.lease == await store.lease.read() == NO_LEASE

    await change_lease(store.lease, 400)
    head = (await store.read_head(head, {})).head
    assert head.lease == ReadLease(400, 400, 1)

    change = await store.lease.begin_change(0)
    head = (await store.read_head(head, {"t1": None})).head
    assert head.lease == change.stored == ReadLease(0, 400, 2)

    assert await store.lease.finish_change(change)
    head = (await store.read_head(head, {"t1": head.snapshot})).head
    assert head.lease == await store.lease.read() == ReadLease(0, 0, 2)
