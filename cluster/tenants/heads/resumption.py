"""Decides whether a tenant's data in memory is still valid after a restart, a failover or a restore.

Transaction ids of the old timeline may mean other writes on the new one. But the epochs of the new head show which
transactions have survived (docs/adr/0029). Say a node had read up to transaction 100, and the standby only got 98:

    tenant A last changed at 90    its data is the same at 98, so its changes are read from 98 on
    tenant B last changed at 99    its data may have a lost write, so it is loaded again

Only rows resume. Epochs don't cover schema writes, so cached answers and schemas are never trusted across timelines.
"""

from __future__ import annotations

from math import inf

from ringward.cluster.tenants.heads.tenant_head import HeadReading, TenantHead
from ringward.storage.versions import StoreHead, TenantUpdate


def surviving_reading(tenant: TenantHead, new: StoreHead) -> HeadReading | None:
    """Return a reading that shows the tenant's data as it is in memory, and that a new head includes; None if none."""
    old = tenant.reading.head
    # A repair or a dump may have rewritten rows. And without an epoch, nothing proves what has survived.
    if new.lineage != old.lineage or not old.snapshot.epoch:
        return None
    if new.includes(old.snapshot):
        return tenant.reading
    survived = new.epochs.survivors.get(old.snapshot.epoch)
    if survived is None or not old.snapshot.covers(survived) or not survived.covers(tenant.changed_at):
        return None
    # No head read has returned this snapshot, so it has no age at which a stale answer could use it.
    return HeadReading(old._replace(snapshot=survived), read_at=-inf)


def has_lost_removal(tenant: TenantHead, update: TenantUpdate, new: StoreHead) -> bool:
    """Return whether an erasure or a deletion of the tenant was lost, whose rows are back in the store."""
    return update.deleted_by < tenant.deleted_by and not new.horizon.sees(tenant.deleted_by)
