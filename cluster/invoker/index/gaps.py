"""Reads the changes that were too many for a head read, behind the checks.

Until a *gap* is read, it is unknown what it touches. So the tenant's index answers nothing, and no earlier cached
answer holds. Checks wait a moment (``evaluator.py``), and then read the store. The steps are ordered by urgency:

    1. one statement reads the gap in pages, unless it has more rows than anything here would use
    2. the journal notes what the pages touch; from then on, the index answers for everything else
    3. chores apply the pages to the index, and record them in the invalidation log
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import takewhile

import structlog

from ringward.cluster.invoker import invalidation_log
from ringward.cluster.invoker.head_tracker import HeadTracker, TenantHead, UnreadGap
from ringward.cluster.invoker.index.budget import IndexBudget
from ringward.cluster.invoker.index.lanes import Lane
from ringward.cluster.invoker.index.loaded_tenant import LoadedTenant
from ringward.model.errors import AuthzError, SnapshotExpired
from ringward.model.turns import as_check, give_way
from ringward.storage.versions import VersionPage, VersionReader

log = structlog.get_logger(__name__)

MIN_GAP_ROWS = 200_000
"""After a gap with more rows than this and than the tenant had, loading it again costs less."""

_MAX_READ_ROWS = 5_000_000  # half of what a statement reads within its usual time limit
_MAX_LOGGED_BYTES = 2**23
_USUAL_ROW_BYTES = 150  # in a page
_ATTEMPTS, _RETRY_S = 20, 0.5
_PAGES_PER_TURN = 20  # noted in under two milliseconds


class GapReader:
    """Reads gaps in its lane, two at a time, so that a huge one delays no other tenant.

    on_change: called for an index that has taken changes. chores: the lane for work that can wait.
    """

    def __init__(
        self,
        store: VersionReader,
        heads: HeadTracker,
        *,
        budget: IndexBudget,
        chores: Lane,
        on_change: Callable[[LoadedTenant], None],
    ) -> None:
        self.lane = Lane(workers=2)
        self._store = store
        self._heads = heads
        self._budget = budget
        self._chores = chores
        self._on_change = on_change

    def start(self, tenant: TenantHead, unread: UnreadGap) -> None:
        """Queue the reading of a gap."""
        self.lane.add(unread, partial(self._follow, tenant, unread))

    async def _follow(self, tenant: TenantHead, unread: UnreadGap) -> None:
        loaded = self._budget.tenants.get(tenant.name)
        loaded = loaded if loaded is not None and unread in loaded.unread else None  # a later scan has these changes
        with as_check(tenant.name):  # its checks wait for this, so it must not queue behind long work
            pages = await self._read(tenant, unread, loaded)
            if loaded is not None and not tenant.log.is_closed:  # else it resumes with the next head, from this gap
                await self._take(loaded, unread, pages)
        unread.is_read.set()
        if pages is None or sum(page.rows for page in pages) > invalidation_log.MAX_GAP_ROWS:
            tenant.log.close_gap(unread.step, is_recorded=False)
        else:
            self._chores.add(unread, partial(self._record, tenant, unread, pages))

    async def _read(
        self, tenant: TenantHead, unread: UnreadGap, loaded: LoadedTenant | None
    ) -> Sequence[VersionPage] | None:
        """None if the gap is too large or cannot be read. An index is not given up for an outage or a busy moment."""
        rows, size_bytes, attempts = invalidation_log.MAX_GAP_ROWS, _MAX_LOGGED_BYTES, _ATTEMPTS
        if loaded is not None:
            rows = min(max(loaded.rows, MIN_GAP_ROWS), _MAX_READ_ROWS)
            size_bytes = self._budget.room_bytes(tenant.name, rows * _USUAL_ROW_BYTES)
        while not tenant.log.is_closed:
            try:
                return await self._store.read_changes(tenant.name, unread.gap, max_rows=rows, max_bytes=size_bytes)
            except AuthzError as error:
                if loaded is None:
                    break
                await self._read_head(tenant.name)
                if isinstance(error, SnapshotExpired):
                    break
                if not (attempts := attempts - 1):
                    log.warning("a large change could not be read into memory", tenant=tenant.name, reason=str(error))
                    break
                await asyncio.sleep(_RETRY_S)
        return None

    async def _read_head(self, name: str) -> None:
        """Wait out an outage. After a failover, this read replaces the tenant's head, and the index resumes with it."""
        while True:
            with suppress(AuthzError):
                await self._heads.read([name])
                return
            await asyncio.sleep(_RETRY_S)

    async def _take(self, loaded: LoadedTenant, unread: UnreadGap, pages: Sequence[VersionPage] | None) -> None:
        if pages is None:
            self._budget.drop(loaded)
            return
        loaded.fill(unread, pages)
        while self._budget.update(loaded) and loaded.take_unread(_PAGES_PER_TURN):
            await give_way()
        self._on_change(loaded)

    async def _record(self, tenant: TenantHead, unread: UnreadGap, pages: Sequence[VersionPage]) -> None:
        for page in takewhile(lambda _: not tenant.log.is_closed, pages):
            tenant.log.record_entities(page.entities(), self._heads.tenant_count)
            await give_way()
        tenant.log.close_gap(unread.step, is_recorded=True)
