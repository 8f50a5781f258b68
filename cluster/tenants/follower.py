"""Keeps a node's tenants current without calls, so that they can be answered when the writer is lost (docs/adr/0035).

Each round, one head read fetches the changes of the tenants that were known to be behind, and reports which others have
changed. So a tenant is at most two rounds old, and an idle node runs one statement in each round:

    round 1    the tenant is current
    round 2    the read reports that it has changed
    round 3    the read brings its changes

If many tenants are behind, as after a failover, a round reads them in slices with pauses, since checks wait for each
head read. Schemas are compiled in a second loop, so that a large one delays no round.

With a read lease, the follower also *renews* the head while calls arrive (docs/adr/0036). A renewal is a round of one
slice, and three of them fit into a lease. So even the head of a tenant that has changed is replaced before it runs out.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import islice

import structlog

from ringward.cluster.tenants.heads.events import (
    AllBehind,
    DatabaseChanged,
    HeadEvent,
    HeadResumed,
    HeadStarted,
    HeadSuspended,
    RowsChanged,
    SchemaChanged,
    TenantBehind,
)
from ringward.cluster.tenants.heads.head_tracker import HeadTracker
from ringward.cluster.tenants.heads.lease import RENEWALS_PER_LEASE
from ringward.cluster.tenants.heads.tenant_head import TenantHead
from ringward.cluster.tenants.index.indexes import Indexes
from ringward.engine.schema_catalog import SchemaCatalog, WantedVersion
from ringward.model.errors import AuthzError

log = structlog.get_logger(__name__)

ROUND_S = 0.9
"""The time from the start of one round to the next. Two rounds and a read stay within two seconds."""

TENANTS_PER_SLICE = 100
"""The most tenants in one statement; reading and applying them takes a few milliseconds."""

_PAUSE_FACTOR = 2  # the pause after a slice is this many times its duration, so that a slow database gets fewer
_MAX_PAUSE_S = 0.2
_NEW_PRIMARY_S = 3.0  # the pause before many tenants are read from a new primary
_RENEWING_S = 3.0  # renewals end after such a period without a call
_MIN_RENEWAL_S = 0.005  # so that a tiny lease is no busy loop
_RECENT_S = 0.05  # a head read of a call that began this recently replaces that of a round


class Follower:
    """Reads the head in the background, while ``run`` or ``keep_renewing`` is running.

    Args:
        follows_tenants: If False, only the head is read, by which a node notices an outage or another database.
    """

    def __init__(self, heads: HeadTracker, catalog: SchemaCatalog, indexes: Indexes, *, follows_tenants: bool) -> None:
        self.follows_tenants = follows_tenants
        self._heads = heads
        self._catalog = catalog
        self._indexes = indexes
        self._behind: dict[str, None] = {}  # oldest first
        self._are_all_behind = False
        self._uncompiled: dict[str, None] = {}  # the tenants whose latest schema may not be cached
        self._has_new_primary = False
        self._has_read = asyncio.Event()
        self._changing: dict[str, None] = {}  # the tenants for the next renewal, oldest first
        heads.subscribe(self._note_changing)
        if follows_tenants:
            heads.subscribe(self._on_event)

    @property
    def lag_s(self) -> float:
        """The age of the oldest head of any followed tenant; 0 if none is followed."""
        now = self._heads.now()
        return now - min((tenant.reading.read_at for tenant in self._followed()), default=now)

    @property
    def missing_schemas(self) -> int:
        """The number of followed tenants whose latest schema is not cached, so that an outage would fail them."""
        has = self._catalog.has
        return sum(not has(each.name, each.schema_version, each.log) for each in self._followed())

    async def run(self) -> None:
        """Follow the database until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._keep_compiling())
            while True:
                next_round = group.create_task(asyncio.sleep(ROUND_S))
                await self.read_round()
                await next_round
                if self._has_new_primary:
                    self._has_new_primary = False
                    # All nodes are reconnecting, and each connection plans its statements anew. Checks come first.
                    await asyncio.sleep(_NEW_PRIMARY_S)

    async def keep_renewing(self) -> None:
        """Renew the head whenever calls use the read lease, until cancelled."""
        heads = self._heads
        lease = heads.lease
        while await lease.has_calls.wait():
            lease.has_calls.clear()
            until = heads.now() + _RENEWING_S
            # If a lease ends before its read returns, renewals would only delay the reads of calls.
            while heads.now() < until and lease.usable_s > lease.round_trip_s:
                next_at = heads.now() + max(lease.usable_s / RENEWALS_PER_LEASE, _MIN_RENEWAL_S)
                is_renewed = await self._renew()
                await asyncio.sleep(next_at - heads.now() if is_renewed else ROUND_S)

    async def read_round(self) -> None:
        """Bring the tenants that are known to be behind to a new head; after a failure, the next round goes on."""
        heads = self._heads
        if self._are_all_behind:
            self._are_all_behind = False
            self._behind.update(dict.fromkeys(tenant.name for tenant in heads.tenants))
        # A copy: tenants that fall behind during the round wait for the next, or steady writes would never end it.
        names = [*self._behind]
        took_s = 0.0
        for start in range(0, len(names) or 1, TENANTS_PER_SLICE):
            await asyncio.sleep(min(_PAUSE_FACTOR * took_s, _MAX_PAUSE_S))
            began_at = heads.now()
            if not await self._read_slice(names[start : start + TENANTS_PER_SLICE]):
                return
            took_s = heads.now() - began_at
            self._has_read.set()
        if self.follows_tenants:
            self._indexes.loader.retry_interrupted()

    async def compile_schemas(self) -> None:
        """Cache the latest schema of each tenant that has a new head or a new schema.

        Raises the errors of the store, and then keeps the remaining tenants for the next call.
        """
        while names := [*islice(self._uncompiled, TENANTS_PER_SLICE)]:
            # Remove them first, so that a schema that changes during the reads queues its tenant again.
            for name in names:
                del self._uncompiled[name]
            try:
                await compile_latest(self._catalog, filter(None, map(self._heads.known, names)))
            except AuthzError:
                self._uncompiled.update(dict.fromkeys(names))
                raise

    def _on_event(self, event: HeadEvent) -> None:
        match event:
            case TenantBehind():
                self._behind[event.tenant.name] = None
            case AllBehind():
                self._are_all_behind = True
            case DatabaseChanged():
                self._has_new_primary = len(self._heads.tenants) > TENANTS_PER_SLICE
            case HeadStarted() | HeadResumed() if event.tenant.schema_version:
                self._uncompiled[event.tenant.name] = None
            case SchemaChanged():
                self._uncompiled[event.tenant.name] = None
                # Otherwise the old versions of one tenant could evict the latest ones of idle tenants.
                self._catalog.demote(event.tenant.name, event.former_version)

    def _note_changing(self, event: HeadEvent) -> None:
        match event:
            case TenantBehind() | RowsChanged() if self._heads.lease.stored.lease_ms:
                self._changing[event.tenant.name] = None
            case HeadSuspended():
                self._changing.pop(event.tenant.name, None)

    async def _renew(self) -> bool:
        """Read the head, with the changes of one slice of tenants; return whether that succeeded."""
        heads = self._heads
        names = [*islice(self._changing, TENANTS_PER_SLICE)]
        try:
            tenants = await heads.read_unless_lost(names)
        except AuthzError:
            # Calls get the same error, and report it.
            return False
        for tenant in tenants:
            self._changing.pop(tenant.name, None)
            # A changing tenant stays, at the end of the queue, so that the read that finds its next change also brings
            # it.
            if tenant.changing_until > heads.now() or heads.is_behind(tenant.name):
                self._changing[tenant.name] = None
        return not heads.outage.is_lost

    def _followed(self) -> Sequence[TenantHead]:
        return [each for each in self._heads.tenants if each.schema_version] if self.follows_tenants else ()

    async def _read_slice(self, names: Sequence[str]) -> bool:
        """Read the head for those of the tenants that no call has caught up; return whether that succeeded."""
        heads = self._heads
        behind = [*filter(heads.is_behind, names)]
        if behind or heads.age_within(_RECENT_S) is None:
            try:
                await heads.read_unless_lost(behind)
            except AuthzError:
                # Calls and the readiness probe get the same error, and report it.
                return False
        for name in names:
            # It is still behind if the writer is lost, or if a later read has found another change already.
            if not heads.is_behind(name):
                self._behind.pop(name, None)
        return not heads.outage.is_lost

    async def _keep_compiling(self) -> None:
        while await self._has_read.wait():
            self._has_read.clear()
            # If the store fails, the next round tries again.
            with suppress(AuthzError):
                await self.compile_schemas()


async def compile_latest(catalog: SchemaCatalog, tenants: Iterable[TenantHead]) -> None:
    """Cache the latest schemas of tenants that no call is waiting for.

    Raises the errors of the store.
    """
    latest = [WantedVersion(each.name, each.schema_version, each.log) for each in tenants if each.schema_version]
    try:
        await catalog.prefetch(latest)
    except AuthzError:
        raise
    except Exception:
        # A bug that one tenant's schema triggers must not stop the node.
        log.exception("schemas could not be compiled in the background")
