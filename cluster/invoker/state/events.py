"""Defines the events that the head tracker publishes.

Listeners run synchronously, after the tenant's head has moved and before any call can use it.
"""

from __future__ import annotations

from dataclasses import dataclass

from ringward.cluster.invoker.state.tenant_head import HeadReading, TenantHead
from ringward.storage.versions import Gap, Versions


@dataclass(frozen=True, slots=True)
class HeadStarted:
    """A tenant has a new ``TenantHead``, and its changes up to that head are unknown."""

    tenant: TenantHead


@dataclass(frozen=True, slots=True)
class HeadDropped:
    """A tenant's head no longer follows the database."""

    tenant: TenantHead


@dataclass(frozen=True, slots=True)
class RowsChanged:
    """A head read has brought all changed rows of a tenant."""

    tenant: TenantHead
    changes: Versions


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


HeadEvent = HeadStarted | HeadDropped | RowsChanged | GapFound
