"""Hides the records of a deleted tenant from the next owner of its id.

A sink keeps a tenant's records after its deletion, so searches filter them. The time of the deletion is not enough:
checks that began before it are recorded after it, clocks differ, and the former owner's application may go on sending
checks. So a record must also name a schema version that the tenant has now. The record of a failed request may have no
version, and is shown only if it was made after the present tenant was created.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from ringward.model.history import HistoryFilter, ItemKind
from ringward.proto.ringward.v1.insight_pb2 import Decision
from ringward.storage.base import Storage, newest_entry, schema_versions

_DELETIONS = HistoryFilter(kinds=frozenset({ItemKind.TENANT}), is_deletion=True)


@dataclass(slots=True)
class PresentTenant:
    """The current tenant of an id that was deleted before.

    Attributes:
        deleted_at: The time of the id's last deletion.
        versions: The schema versions known to belong to the current tenant.
    """

    storage: Storage
    id: str
    deleted_at: datetime
    created_at: datetime
    versions: set[str]

    async def owns(self, decision: Decision) -> bool:
        """Return whether a record from after ``deleted_at`` belongs to this tenant."""
        # A request that failed as a whole has no snap token, and its schema version, if any, is only the caller's
        # claim.
        if not decision.snap_token:
            return decision.time.ToDatetime(UTC) >= self.created_at
        version = decision.schema_version
        # An unknown version may have been written since the search began.
        if version not in self.versions and await self.storage.schemas.read(self.id, version):
            self.versions.add(version)
        return version in self.versions


async def tenant_after_deletion(storage: Storage, tenant: str) -> PresentTenant | None:
    """Return the tenant that has the id now; None if the id was never deleted."""
    deletion = await newest_entry(storage.history, tenant, _DELETIONS)
    if deletion is None:
        return None
    second = timedelta(seconds=1)  # the time of a version is rounded down
    versions = {record.version: record.created_at + second async for record in schema_versions(storage.schemas, tenant)}
    registration = await storage.tenants.read(tenant)
    times = [*versions.values(), *([registration.created_at] if registration else [])]
    created_at = min(times, default=datetime.now(UTC))
    return PresentTenant(storage, tenant, deletion.time, created_at, set(versions))
