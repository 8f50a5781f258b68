"""Reads the next starts and ends of loaded tenants, before they are due (``../heads/schedule_window.py``).

Head reads bring the changes of a window, so a scan is needed only to open it, and to extend it as time passes. A tenant
with nothing due soon has no window, and costs no statement.
"""

from __future__ import annotations

import asyncio
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import partial
from math import inf

import structlog

from ringward.cluster.tenants.heads.head_tracker import HeadTracker
from ringward.cluster.tenants.heads.schedule_window import ScheduleWindow
from ringward.cluster.tenants.heads.tenant_head import TenantHead
from ringward.cluster.tenants.index.budget import IndexBudget
from ringward.cluster.tenants.index.lanes import Lane
from ringward.cluster.tenants.index.loaded_tenant import LoadedTenant
from ringward.model.errors import AuthzError
from ringward.model.turns import give_way
from ringward.storage.lease import CLOCK_MARGIN

log = structlog.get_logger(__name__)

MAX_ROWS = 100_000
"""The most rows in a tenant's window. If one entity has them all, a request needs a tenth of a second to apply them."""

_ROUND_S = 2.0
_MARGIN_S = 10  # for the longest lease, a round, and the scan itself
_STEP_S = 30  # a scan reads this much further than it must
_PAUSE_FACTOR = 5  # the pause after a scan of many rows is this many times its duration
_NO_ROOM_S = 30.0
_ROWS_PER_SLICE = 200


@dataclass(slots=True)
class _Scans:
    """The scans of one tenant, which run one at a time."""

    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    next_at: float = -inf


class ScheduleReader:
    """Keeps the windows of loaded tenants ahead of their heads, while ``run`` and ``lane`` are running.

    Args:
        max_age_s: The greatest age at which the node uses a head.
    """

    def __init__(self, heads: HeadTracker, budget: IndexBudget, max_age_s: float) -> None:
        self.lane = Lane(workers=2)
        self._heads = heads
        self._budget = budget
        self._ahead_s = max_age_s * CLOCK_MARGIN + _MARGIN_S
        self._timed: dict[str, _Scans] = {}
        self._has_timed = asyncio.Event()

    def follow(self, tenant: TenantHead) -> None:
        """Queue a scan if a loaded tenant needs one, and keep reading ahead for as long as it has times."""
        if tenant.due_at == inf:
            return
        if tenant.name not in self._timed:
            self._timed[tenant.name] = _Scans()
            self._has_timed.set()
        if self._needs_scan(tenant, self._timed[tenant.name]):
            self.lane.add(tenant.name, partial(self._read_in_background, tenant.name, self._timed[tenant.name]))

    async def read(self, name: str) -> None:
        """Extend a tenant's window now, if it is too short.

        Raises the errors of the store.
        """
        scans = self._timed.get(name)
        loaded = self._budget.tenants.get(name)
        if scans is None or loaded is None or not self._needs_scan(loaded.head, scans):
            return
        async with scans.lock:
            if loaded in self._budget and self._needs_scan(loaded.head, scans):
                await self._scan(loaded, scans)

    async def run(self) -> None:
        """Move the windows along with the time, until cancelled."""
        while await self._has_timed.wait():
            await asyncio.sleep(_ROUND_S)
            for number, (name, scans) in enumerate([*self._timed.items()]):
                if not scans.lock.locked() and not self._heads.outage.is_lost:
                    self._move_window(name)
                if not number % _ROWS_PER_SLICE:
                    await give_way()
            if not self._timed:
                self._has_timed.clear()

    def _move_window(self, name: str) -> None:
        loaded = self._budget.tenants.get(name)
        if loaded is None:
            del self._timed[name]
            return
        tenant = loaded.head
        if (window := tenant.schedule) is not None:
            window.prune(tenant.reading.head.snapshot)
            if not window.rows or window.rows > 2 * MAX_ROWS:
                tenant.schedule = None
            self._budget.update(loaded)
        elif tenant.due_at == inf:
            del self._timed[name]
        self.follow(tenant)

    def _needs_scan(self, tenant: TenantHead, scans: _Scans) -> bool:
        needed = self._needed_through(tenant)
        if tenant.due_at > needed or (tenant.schedule is not None and tenant.schedule.through >= needed):
            return False
        return scans.next_at <= self._heads.now() and not (tenant.log.is_closed or self._heads.outage.is_lost)

    def _needed_through(self, tenant: TenantHead) -> int:
        return int(tenant.reading.time + self._ahead_s)

    async def _read_in_background(self, name: str, scans: _Scans) -> None:
        try:
            await self.read(name)
        except AuthzError as error:
            log.warning("starts and ends could not be read ahead", tenant=name, reason=str(error))
            scans.next_at = self._heads.now() + _ROUND_S

    async def _scan(self, loaded: LoadedTenant, scans: _Scans) -> None:
        now = self._heads.now
        began_at = now()
        tenant = loaded.head
        snapshot = tenant.reading.head.snapshot
        window = tenant.schedule = tenant.schedule or ScheduleWindow(snapshot)
        # From here on, head reads add the changes that the scan's snapshot does not see.
        through = window.followed_through = self._needed_through(tenant) + _STEP_S
        seconds = range(max(window.through + 1, int(tenant.due_at)), through + 1)
        has_room = True
        async with aclosing(self._heads.store.scan_schedule(tenant.name, snapshot, seconds)) as pages:
            async for page in pages:
                for start in range(0, len(page), _ROWS_PER_SLICE):
                    rows = page[start : start + _ROWS_PER_SLICE]
                    has_room = window.rows < MAX_ROWS and self._budget.make_room(window.bytes_of(rows), tenant.name)
                    if not has_room:
                        through = rows[0].due_at - 1
                        break
                    window.apply(rows)
                    self._budget.update(loaded)
                    await give_way()
                if not has_room or tenant.schedule is not window:
                    break
        window.oldest = snapshot
        window.through = window.followed_through = through
        if not has_room:
            log.warning("too many relationships start or end soon to hold them in memory", tenant=tenant.name)
            scans.next_at = now() + _NO_ROOM_S
        elif window.rows > _ROWS_PER_SLICE:
            # Each large change closes the window, and an import must not keep the scans going.
            scans.next_at = now() + _PAUSE_FACTOR * (now() - began_at)
