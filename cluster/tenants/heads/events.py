"""Defines the events that the head tracker publishes.

Listeners run synchronously, after the tenant's head has moved and before any call can use it.
"""

from __future__ import annotations

from dataclasses import dataclass

from ringward.cluster.tenants.heads.tenant_head import HeadReading, TenantHead
from ringward.model.snapshot import DatabaseId
from ringward.storage.versions import Gap, Versions


@dataclass(frozen=True, slots=True)
class HeadStarted:
    """A tenant has a new ``TenantHead``, and its changes up to that head are unknown."""

    tenant: TenantHead


@dataclass(frozen=True, slots=True)
class HeadSuspended:
    """A tenant's head no longer follows the database. One of the next two events, or ``HeadStarted``, will follow."""

    tenant: TenantHead


@dataclass(frozen=True, slots=True)
class HeadResumed:
    """A tenant has a new ``TenantHead``, and the rows of its suspended one are valid. Its changes since then follow."""

    tenant: TenantHead


@dataclass(frozen=True, slots=True)
class HeadDropped:
    """A suspended tenant is no longer tracked."""

    tenant: TenantHead


@dataclass(frozen=True, slots=True)
class TenantBehind:
    """A tenant may have changed, and keeps its reading until a head read asks for it."""

    tenant: TenantHead


@dataclass(frozen=True, slots=True)
class AllBehind:
    """As ``TenantBehind``, for every tenant."""


@dataclass(frozen=True, slots=True)
class DatabaseChanged:
    """The first head of a timeline was read."""

    database: DatabaseId


@dataclass(frozen=True, slots=True)
class SchemaChanged:
    """A tenant has another latest schema version."""

    tenant: TenantHead
    former_version: str


@dataclass(frozen=True, slots=True)
class RowsChanged:
    """A head read has brought all changed rows of a tenant."""

    tenant: TenantHead
    changes: Versions


@dataclass(frozen=True, slots=True)
class TimesChanged:
    """A tenant's schedule has changed, or may have."""

    tenant: TenantHead


@dataclass(frozen=True, slots=True)
class GapFound:
    """A head read has found more changed rows of a tenant than it could bring.

    Attributes:
        step: The gap's step in the tenant's invalidation log, which stays open until the gap has been read.
        before: The tenant's last reading that does not show the gap.
    """

    tenant: TenantHead
    gap: Gap
    step: int
    before: HeadReading


HeadEvent = (
    HeadStarted
    | HeadSuspended
    | HeadResumed
    | HeadDropped
    | TenantBehind
    | AllBehind
    | DatabaseChanged
    | SchemaChanged
    | RowsChanged
    | TimesChanged
    | GapFound
)
