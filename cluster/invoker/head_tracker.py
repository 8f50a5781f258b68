"""Reads the newest snapshot of a tenant and applies the changes since the last read to its invalidation log.

A request at head must see every write acknowledged before it arrived, so each request asks the store anew; the store
reads once for all who wait. The first caller that runs applies what was read, and the others find it applied.

Under load it is cheaper to ask whether anything was committed at all (``StateSource``). Each head is kept with a state
of the store that was found before the head was read. If the same state is found again, nothing was committed between
the two, so the head is still the newest. If the head was read after the state was found again, it is newer still.

A call may accept an older head (``model/current_call.py``). It is then answered at the newest one known, without any
reading, if the reading that found it began at most so long ago. Hence the promise: an answer that may be N seconds old
shows every write that was acknowledged N seconds before the call arrived, or earlier. Heads known while the writer is
lost are used in the same way, within a bound of their own.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain
from math import inf
from typing import NamedTuple, Protocol, TypeVar

from cachetools import LRUCache

from ringward.cluster.invoker.invalidation_log import InvalidationLog
from ringward.cluster.invoker.outage import WriterOutage
from ringward.engine.dependencies import keys_changed_by
from ringward.model.attributes import EntityAttribute
from ringward.model.current_call import EXACT, note_staleness, staleness_bound
from ringward.model.errors import AuthzError, Unavailable
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.storage.base import Head, HeadListener, HeadSource, HeadUpdate, StateSource, StoreState
from ringward.telemetry.spans import current_span

T = TypeVar("T")

_MOST_TENANTS = 10_000  # with an invalidation log; a tenant that loses its log loses its cached answers too
_ITEMS_PER_TURN = 100  # whose keys are computed without yielding; some 3 µs each
_PROBE_PAUSE_S = 0.25  # between two attempts to reach a lost writer
_PROBE_TIMEOUT_S = 1.0

# Time spent suspended counts: a machine that wakes up must not take the heads it knows for new.
_clock = partial(time.clock_gettime, time.CLOCK_BOOTTIME) if hasattr(time, "CLOCK_BOOTTIME") else time.monotonic


class Replica(Protocol):
    """A copy of the store that answers reads, and is a little behind."""

    @property
    def view(self) -> Snapshot | None:
        """The newest snapshot it was seen to show; None if it was never asked."""

    async def look(self) -> None:
        """Ask it what it shows now. Raises Unavailable or StorageFailed."""


class KnownHead(NamedTuple):
    """What a request is answered at.

    log: of the tenant. snapshot: its newest head, or an older one that the replica shows. is_new: the head was read for
    this request.
    """

    log: InvalidationLog
    snapshot: Snapshot
    is_new: bool


class HeadTracker:
    """The invalidation logs of all tenants this node is asked about. Used from one event loop.

    replica: where data is read, if not from the writer. states: tell whether anything was committed; without them heads
    are always read. clock: gives seconds that never go back. requests: how many heads were asked for. reused,
    reused_in_outage: how many of these were known already and accepted, at any time and since the writer was lost.
    """

    def __init__(
        self,
        source: HeadSource,
        *,
        replica: Replica | None = None,
        states: StateSource | None = None,
        clock: Callable[[], float] = _clock,
    ) -> None:
        self._source = source
        self._states = states
        self._replica = replica
        self._clock = clock
        self._outage = WriterOutage()
        self._read_at = -inf  # when the latest successful reading for any tenant began
        self.reused = self.reused_in_outage = 0
        self.requests = 0
        self._logs: LRUCache[str, InvalidationLog] = LRUCache(_MOST_TENANTS)
        self._bulk = asyncio.Lock()

    @property
    def is_writer_lost(self) -> bool:
        """True while calls that accept an older head are answered without the writer."""
        return self._outage.is_lost

    def age_within(self, limit_s: float) -> float | None:
        """The age of the newest head known of any tenant; None if it is above the limit, or there is none."""
        age_s = self._clock() - self._read_at
        return age_s if limit_s and age_s <= limit_s else None

    async def head(self, tenant: str) -> Head:
        """The tenant's head, read after the call, for callers that need no cached answer. Raises as ``latest``."""
        self.requests += 1
        began_at = self._clock()
        news = await self._source.head_since(tenant, None)
        self._succeeded(began_at)
        return news.head

    async def latest(self, tenant: str) -> InvalidationLog:
        """The tenant's log, with a head that was read after the call, or is as young as the call accepts.

        Raises as ``HeadSource.head_since``.
        """
        log, limit_s = await self._accepted(tenant, accepts_known=True)
        if limit_s is not None:
            self._note_age(log.read_at, limit_s)
        return log

    def confirm(self, tenant: str, callers: int, tell: Callable[[InvalidationLog | None], None]) -> bool:
        """Have it found out whether the head known is still the newest, for so many callers that want an exact answer.

        Calls ``tell``, at once or later, with the tenant's log if its head is the newest, or was read after the call;
        with None if it may not be. False if it doesn't pay to find out: then ``tell`` is not called.
        """
        states = self._states
        if states is None or self._outage.is_lost or not states.expects_same_state():
            return False
        log = self._logs.get(tenant)
        if log is None or log.state is None or log.state != states.state:
            return False
        began_at = self._clock()

        def found(state: StoreState | None) -> None:
            if state is None or state != log.state:
                tell(None)
                return
            self.requests += callers
            self._succeeded(began_at)
            log.confirm(began_at)
            tell(log)

        states.find_state(found)
        return True

    async def known_head(self, tenant: str, *, is_pinned: bool = False) -> KnownHead:
        """As ``latest``, with the snapshot to answer at: where an older head is accepted, one that the replica shows.

        is_pinned: the request names its snapshot. Then a head that is known already is used in an outage only: the
        snapshot may be of a history that began since.
        """
        log, limit_s = await self._accepted(tenant, accepts_known=not is_pinned)
        if limit_s is None:
            return KnownHead(log, log.head.snapshot, is_new=True)
        snapshot, read_at = self._readable(log, limit_s)
        self._note_age(read_at, limit_s)
        return KnownHead(log, snapshot, is_new=False)

    def now(self) -> float:
        """The time by which ``InvalidationLog.read_at`` is told."""
        return self._clock()

    def known(self, tenant: str) -> InvalidationLog | None:
        """The tenant's log, however old its head is."""
        return self._logs.get(tenant)

    def see(self, tenant: str) -> HeadListener:
        """Take note that a statement begins which will show the tenant's head; see ``storage.base.HeadReporter``."""
        began_at, state = self._clock(), self._states.state if self._states else None

        def seen(head: Head, history: str) -> None:
            log = self._logs.get(tenant)
            if log is not None and log.history == history and log.head == head:
                log.confirm(began_at, state)

        return seen

    def despite_outage(self, work: Callable[[], Awaitable[T]]) -> Awaitable[T]:
        """What the work gives; done again, at a head known before, if the writer is lost meanwhile.

        Only for calls that accept such a head. The work must change nothing.
        """
        return self._outage.done_despite(work) if staleness_bound().outage_s else work()

    def spare_writer(self) -> None:
        """If the writer is lost, have the reads of the present call not wait for it; for calls that need no head."""
        if self._outage.is_lost and staleness_bound() != EXACT:
            note_staleness(None, is_writer_lost=True)

    async def watch_writer(self) -> None:
        """Find out, whenever the writer is lost, when it is back, and meanwhile what the replica shows. Never ends."""
        while True:
            await self._outage.begins()
            with suppress(AuthzError, TimeoutError):
                async with asyncio.timeout(_PROBE_TIMEOUT_S):
                    if self._replica is not None:
                        await self._replica.look()
            await asyncio.sleep(_PROBE_PAUSE_S)
            with suppress(AuthzError, TimeoutError):
                async with asyncio.timeout(_PROBE_TIMEOUT_S):
                    await self.head("")

    def __repr__(self) -> str:
        return f"HeadTracker({len(self._logs)} tenants)"

    async def _accepted(self, tenant: str, *, accepts_known: bool) -> tuple[InvalidationLog, float | None]:
        """The log to answer by, and how old its head may be; None if that was read for this call."""
        self.requests += 1
        usual_s, outage_s = staleness_bound()
        if not usual_s and not outage_s:
            return await self._read(tenant), None
        if accepts_known and (known := self._known_within(tenant, usual_s)):
            self.reused += 1
            return known, usual_s
        known = self._known_within(tenant, outage_s)
        if known and not self._outage.is_lost:
            try:
                return await self._outage.read(self._read(tenant)), None
            except Unavailable:
                known = self._known_within(tenant, outage_s)  # it may have become too old meanwhile
        if known is None:
            return await self._read(tenant), None
        self.reused_in_outage += 1
        return known, outage_s

    def _known_within(self, tenant: str, limit_s: float) -> InvalidationLog | None:
        """The tenant's log if its head is at most so old."""
        known = self._logs.get(tenant)
        return known if known and limit_s and self._clock() - known.read_at <= limit_s else None

    def _readable(self, log: InvalidationLog, limit_s: float) -> tuple[Snapshot, float]:
        """The newest head within the limit that the replica was seen to show, else the newest; and its ``read_at``."""
        view = self._replica.view if self._replica else None
        if view and not view.covers(log.head.snapshot):
            shown = log.newest_shown_by(view)
            if shown and self._clock() - shown[1] <= limit_s:
                return shown
        return log.head.snapshot, log.read_at

    def _note_age(self, read_at: float, limit_s: float) -> None:
        """Note how old the head was when it was found to be young enough, a moment ago."""
        note_staleness(min(self._clock() - read_at, limit_s), is_writer_lost=self._outage.is_lost)

    def _succeeded(self, began_at: float) -> None:
        self._read_at = max(self._read_at, began_at)
        if self._outage.is_lost:
            self._outage.ended()

    async def _read(self, tenant: str) -> InvalidationLog:
        """The tenant's log, with a head that was read or confirmed after the call."""
        if (confirmed := await self._confirmed(tenant)) is not None:
            return confirmed
        began_at = self._clock()
        known = self._logs.get(tenant)
        since = known.head.snapshot if known else None
        state = self._states.state if self._states else None
        news = await self._source.head_since(tenant, since)
        self._succeeded(began_at)
        log = await self._advanced(tenant, since, news)
        log.take_schema_version(news.head, began_at)
        log.confirm(began_at, state)
        return log

    async def _confirmed(self, tenant: str) -> InvalidationLog | None:
        """The tenant's log if its head was found to be the newest; None if that was not tried, or may not be so."""
        if current_span() is not None:  # a trace shows how the head is read
            return None
        found: asyncio.Future[InvalidationLog | None] = asyncio.get_running_loop().create_future()

        def tell(log: InvalidationLog | None) -> None:
            if not found.done():
                found.set_result(log)

        return await found if self.confirm(tenant, 0, tell) else None

    async def _advanced(self, tenant: str, since: Snapshot | None, news: HeadUpdate) -> InvalidationLog:
        """The tenant's log, whose head covers that of the news."""
        known = self._logs.get(tenant)
        if known and known.includes(news):
            return known
        if known is None or not known.is_relied_on or news.transactions is None:
            return self._apply(tenant, since, news, None)  # no cached answer depends on what was changed
        items = list(chain.from_iterable(touch.items for touch in news.transactions))
        if len(items) <= _ITEMS_PER_TURN:
            return self._apply(tenant, since, news, keys_changed_by(items))
        async with self._bulk:  # one caller computes the keys; those that wait for the same find it done
            known = self._logs.get(tenant)
            if known and known.includes(news):
                return known
            return self._apply(tenant, since, news, await _keys_in_turns(items))

    def _apply(
        self, tenant: str, since: Snapshot | None, news: HeadUpdate, changed: set[int] | None
    ) -> InvalidationLog:
        """Advance the log to the news, whatever other callers have applied since these were asked for."""
        known = self._logs.get(tenant)
        if known and known.includes(news):
            return known
        if known and known.can_advance_to(news):
            present = known.head.snapshot
            # Read since an earlier head, they repeat some changes, which does no harm. Read since a later one, they
            # lack some.
            is_whole = since is not None and present.covers(since)
            known.advance(news.head, changed if is_whole else None)
            if not is_whole or news.transactions is None:
                known.incarnation = object()
            return known
        log = self._logs[tenant] = InvalidationLog(news.head, news.history)
        return log


async def _keys_in_turns(items: Sequence[RelationTuple | EntityAttribute]) -> set[int]:
    keys: set[int] = set()
    for start in range(0, len(items), _ITEMS_PER_TURN):
        keys |= keys_changed_by(items[start : start + _ITEMS_PER_TURN])
        await asyncio.sleep(0)
    return keys
