"""Keeps the records of a deleted tenant from the next owner of its id.

A sink keeps records whatever becomes of their tenant, so searches filter them. The time of the deletion is not enough:
checks that began before it are recorded after it, clocks differ, and the former owner's application may go on asking.
So a record must also name a schema version that the tenant has now. A failed check, which may name none, must be
younger than the tenant.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from ringward.model.history import HistoryFilter, ItemKind
from ringward.proto.ringward.v1.insight_pb2 import Decision
from ringward.storage.base import Storage, schema_versions
from ringward.storage.reads import PageRequest

_DELETIONS = HistoryFilter(kinds=frozenset({ItemKind.TENANT}), is_deletion=True)


@dataclass(slots=True)
class PresentTenant:
    """A tenant whose id has been deleted before. versions: those known to be its own."""

    storage: Storage
    id: str
    deleted_at: datetime
    created_at: datetime
    versions: set[str]

    async def owns(self, decision: Decision) -> bool:
        """Whether a record from after ``deleted_at`` is of this tenant."""
        if not decision.snap_token:
            return decision.time.ToDatetime(UTC) >= self.created_at
        version = decision.schema_version
        if version not in self.versions and await self.storage.schemas.read(self.id, version):  # written meanwhile
            self.versions.add(version)
        return version in self.versions


async def tenant_after_deletion(storage: Storage, tenant: str) -> PresentTenant | None:
    """Return the tenant that has the id now; None if the id was never deleted."""
    deleted_at = await _last_deletion(storage, tenant)
    if deleted_at is None:
        return None
    second = timedelta(seconds=1)  # the time of a version is rounded down
    versions = {record.version: record.created_at + second async for record in schema_versions(storage.schemas, tenant)}
    registration = await storage.tenants.read(tenant)
    times = [*versions.values(), *([registration.created_at] if registration else [])]
    created_at = min(times, default=datetime.now(UTC))
    return PresentTenant(storage, tenant, deleted_at, created_at, set(versions))


async def _last_deletion(storage: Storage, tenant: str) -> datetime | None:
    page = await storage.history.read(tenant, _DELETIONS, PageRequest(1))
    while page.next_token and not page.items:
        page = await storage.history.read(tenant, _DELETIONS, PageRequest(1, page.next_token))
    return page.items[0].time if page.items else None
