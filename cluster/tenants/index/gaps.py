"""Fetches in the background the changes that were too many for a head read.

At first it is unknown what such a *gap* touches. So the tenant's index answers nothing, and no earlier cached answer
holds. Checks wait a moment (``../evaluator.py``), and then read the store. The steps are ordered by urgency:

    1. one statement reads the gap if it is small, as the batches of an import are; then steps 2 and 3 are skipped
    2. a statement counts its rows by entity type; from then on, the index answers for the other types (``unread.py``)
    3. two statements read the rows of the types that are held, the largest last; a type with too many is dropped
    4. the journals note what the pages touch; from then on, the index answers for everything else
    5. chores apply the pages to the index, and record them in the invalidation log
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import takewhile
from typing import NamedTuple

import structlog

from ringward.cluster.tenants.heads import invalidation_log
from ringward.cluster.tenants.heads.events import GapFound
from ringward.cluster.tenants.heads.head_tracker import HeadTracker
from ringward.cluster.tenants.heads.tenant_head import TenantHead
from ringward.cluster.tenants.index.budget import IndexBudget
from ringward.cluster.tenants.index.lanes import Lane
from ringward.cluster.tenants.index.loaded_tenant import LoadedTenant
from ringward.cluster.tenants.index.unread import UnreadGap
from ringward.model.errors import AuthzError, SnapshotExpired
from ringward.model.turns import as_check, give_way, run_ahead_of_checks
from ringward.storage.versions import Gap, VersionPage, VersionReader

log = structlog.get_logger(__name__)

SMALL_GAP_ROWS = 5_000
"""A gap up to this size is read at once: counting it first would take a good part of that time."""

MIN_GAP_ROWS = 200_000
"""If a gap has more rows than this, and more than the tenant had, reloading its types costs less than reading it."""

_MAX_READ_ROWS = 5_000_000  # half of what a statement reads within its usual time limit
_MAX_COUNTED_ROWS = 4 * _MAX_READ_ROWS  # the index gives up on a larger gap
_MAX_LOGGED_BYTES = 2**23  # of the rows that are read only for the invalidation log
# The size of a row in a page.
_MIN_ROW_BYTES = 25
_USUAL_ROW_BYTES = 150
_ATTEMPTS = 20  # to read a gap, before the index gives up on it
_RETRY_S = 0.5
_PAGES_PER_SLICE = 16  # noted in about a millisecond
_UNREADABLE = "a large change could not be read into memory"

_Pages = Sequence[VersionPage]


class _GapRows(NamedTuple):
    """What was read of a gap for the index; by default nothing.

    Attributes:
        pages: None if the gap is known to be too large for the invalidation log.
        other_types: The types whose rows are not among the pages; None for all types.
    """

    pages: _Pages | None = ()
    other_types: Collection[str] | None = None


class GapReader:
    """Reads gaps, two at a time, so that a huge one delays no other tenant.

    Args:
        chores: The lane for work that can wait.
        on_change: Called for a tenant whose index has taken changes.
        on_outdated: Called with the id of a tenant whose types were dropped, because a gap could not be read.
    """

    def __init__(
        self,
        store: VersionReader,
        heads: HeadTracker,
        *,
        budget: IndexBudget,
        chores: Lane,
        on_change: Callable[[LoadedTenant], None],
        on_outdated: Callable[[str], None],
    ) -> None:
        self.lane = Lane(workers=2)
        self._store = store
        self._heads = heads
        self._budget = budget
        self._chores = chores
        self._on_change = on_change
        self._on_outdated = on_outdated

    def start(self, found: GapFound, unread: UnreadGap | None) -> None:
        """Queue the reading of a new gap.

        Args:
            unread: Its entry in the index; None if the tenant is not loaded, so that only its log needs the gap.
        """
        self.lane.add(object(), partial(self._follow, found, unread))

    def restart(self, tenant: TenantHead, unread: UnreadGap) -> None:
        """Queue the reading of a gap from before a tenant's head was started, which only the index needs."""
        self.lane.add(unread, partial(self._follow_in_index, tenant, unread))

    async def _follow(self, found: GapFound, unread: UnreadGap | None) -> None:
        """Read a gap for the index, which checks are waiting for, and then for the invalidation log."""
        read = await self._follow_in_index(found.tenant, unread) if unread else _GapRows()
        pages = await self._read_for_log(found.tenant, found.gap, read)
        if pages is None:
            found.tenant.log.close_gap(found.step, is_recorded=False)
        else:
            self._chores.add(object(), partial(self._record, found.tenant, found.step, pages))

    # --- the index ---

    async def _follow_in_index(self, tenant: TenantHead, unread: UnreadGap) -> _GapRows:
        read = await self._read_for_index(tenant, unread)
        unread.end()
        return read

    async def _read_for_index(self, tenant: TenantHead, unread: UnreadGap) -> _GapRows:
        """Give the index the rows of a gap that it needs.

        Failed reads are retried, so that neither an outage nor a busy database makes the node drop the index.
        """
        loaded = self._budget.tenants.get(tenant.name)
        attempts = _ATTEMPTS
        # A tenant that was loaded after the gap has its rows from the scan. One whose head was replaced resumes with
        # the next head, which reads the gap again.
        while loaded is not None and loaded.awaits(unread) and not tenant.log.is_closed:
            try:
                return await self._attempt(loaded, unread)
            except AuthzError as error:
                await self._read_head(tenant.name)
                attempts -= 1
                if attempts and not isinstance(error, SnapshotExpired):
                    await asyncio.sleep(_RETRY_S)
                # Give up, unless the head read has replaced the tenant: the index then resumes with the new head.
                elif not tenant.log.is_closed:
                    if not attempts:
                        log.warning(_UNREADABLE, tenant=tenant.name, reason=str(error))
                    await self._give_up(loaded, unread)
        return _GapRows()

    async def _attempt(self, loaded: LoadedTenant, unread: UnreadGap) -> _GapRows:
        """Run steps 1 to 4 of the module's docstring once."""
        name = loaded.head.name
        gap = unread.gap
        # The tenant's checks wait for this, so it must not queue behind long work.
        with as_check(name):
            room_bytes = self._room_bytes(loaded, SMALL_GAP_ROWS)
            pages = await self._store.read_changes(name, gap, max_rows=SMALL_GAP_ROWS, max_bytes=room_bytes)
            if pages is not None:
                await self._fill(loaded, unread, pages)
                return _GapRows(pages, other_types=())
            counts = await self._store.count_changes(name, gap, max_rows=_MAX_COUNTED_ROWS)
            if counts is None:
                await self._give_up(loaded, unread)
                return _GapRows(None)
            loaded.narrow(unread, [*filter(loaded.follows, counts)])
            await self._move_ready_pages(loaded)
            unread.is_known.set()
            # A check reads one entity of the largest type, but walks many of the others, such as folders and groups.
            awaited = sorted(loaded.types_of(unread) or (), key=counts.__getitem__)
            smaller = await self._read_types(loaded, unread, awaited[:-1], counts)
        largest = await self._read_types(loaded, unread, awaited[-1:], counts)
        # A gap that touches none of the held types has not been filled above, and must still leave the queue.
        await self._fill(loaded, unread, ())
        if sum(counts.values()) > invalidation_log.MAX_GAP_ROWS:
            return _GapRows(None)
        pages = [*smaller, *largest]
        return _GapRows(pages, other_types=counts.keys() - {each for page in pages for each in page.types()})

    async def _read_types(
        self, loaded: LoadedTenant, unread: UnreadGap, wanted: Sequence[str], counts: Mapping[str, int]
    ) -> _Pages:
        """Give the index a gap's rows of some types, dropping the largest types until the rest fits.

        Args:
            wanted: The types, in ascending order of their counts.
        """
        max_rows = min(max(loaded.rows, MIN_GAP_ROWS), _MAX_READ_ROWS)
        types = list(wanted)
        pages = None
        while types and pages is None and loaded.awaits(unread):
            rows = sum(counts[each] for each in types)
            room_bytes = self._room_bytes(loaded, rows)
            if rows <= max_rows and rows * _MIN_ROW_BYTES <= room_bytes:
                pages = await self._store.read_changes(
                    loaded.head.name, unread.gap, max_rows=rows, max_bytes=room_bytes, types=types
                )
            if pages is None:
                loaded.drop_outdated(unread, [types.pop()])
                self._on_outdated(loaded.head.name)
        if wanted:
            await self._fill(loaded, unread, pages or (), wanted)
        return pages or ()

    async def _give_up(self, loaded: LoadedTenant, unread: UnreadGap) -> None:
        """Drop the types that the gap may touch, or the whole tenant if they are unknown."""
        if not loaded.awaits(unread):
            return
        types = loaded.types_of(unread)
        if types is None:
            self._budget.drop(loaded)
        else:
            loaded.drop_outdated(unread, types)
            await self._fill(loaded, unread, ())
        self._on_outdated(loaded.head.name)

    async def _fill(
        self, loaded: LoadedTenant, unread: UnreadGap, pages: _Pages, types: Collection[str] | None = None
    ) -> None:
        loaded.fill(unread, pages, types)
        await self._move_ready_pages(loaded)

    async def _move_ready_pages(self, loaded: LoadedTenant) -> None:
        """Move the pages that are ready into the journals, yielding in between."""
        while self._budget.update(loaded) and loaded.take_unread(_PAGES_PER_SLICE):
            await run_ahead_of_checks()
        self._on_change(loaded)

    def _room_bytes(self, loaded: LoadedTenant, rows: int) -> int:
        return self._budget.room_bytes(loaded.head.name, rows * _USUAL_ROW_BYTES)

    async def _read_head(self, name: str) -> None:
        """Read a tenant's head, retrying for as long as an outage lasts.

        After a failover, this read replaces the tenant's head, and the index resumes with the new one.
        """
        while True:
            with suppress(AuthzError):
                await self._heads.read([name])
                return
            await asyncio.sleep(_RETRY_S)

    # --- the invalidation log ---

    async def _read_for_log(self, tenant: TenantHead, gap: Gap, read: _GapRows) -> _Pages | None:
        """Return all pages of the gap; None if they are too many for the log, or cannot be read."""
        if read.pages is None or tenant.log.is_closed:
            return None
        max_rows = invalidation_log.MAX_GAP_ROWS - sum(page.rows for page in read.pages)
        if max_rows < 0:
            return None
        if read.other_types is not None and not read.other_types:
            return read.pages
        # The index has fetched only the types that it holds, but cached answers may depend on any type.
        with suppress(AuthzError):
            others = await self._store.read_changes(
                tenant.name, gap, max_rows=max_rows, max_bytes=_MAX_LOGGED_BYTES, types=read.other_types
            )
            if others is not None:
                return [*read.pages, *others]
        return None

    async def _record(self, tenant: TenantHead, step: int, pages: _Pages) -> None:
        for page in takewhile(lambda _: not tenant.log.is_closed, pages):
            tenant.log.record_entities(page.entities())
            await give_way()
        tenant.log.close_gap(step, is_recorded=True)
