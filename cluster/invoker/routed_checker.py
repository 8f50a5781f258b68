"""Answers checks through the node that owns them.

Each question has an owner (``placement.py``), whose cache has the answer if anybody asked before. If the owner gives no
answer, this node does. So owners that are gone, or about which nodes disagree, cost cache hits and never an answer.
A node that cannot read the head still forwards checks, since their owners may reach the database.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from math import inf

from ringward.cluster.invoker.head_tracker import HeadTracker
from ringward.cluster.invoker.index.indexes import Indexes
from ringward.cluster.invoker.placement import Placement, RingSource
from ringward.cluster.invoker.recent_counts import RecentCounts
from ringward.cluster.invoker.results import (
    OF_THE_REQUEST,
    Checker,
    CheckResults,
    PeerChecker,
    Pending,
    SentCheck,
    completed,
)
from ringward.cluster.invoker.snapshot_resolver import ResolvedRequest
from ringward.cluster.invoker.stages import CACHE
from ringward.model.check import NO_CONTEXT, CheckRequest, Context
from ringward.model.current_call import answer_age_s, time_left_s
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.telemetry.spans import set_attribute

CHEAP_STEPS = 100
"""The steps of a search that take about as long as forwarding a check and answering it from the owner's cache."""

_HOT_AT = 4
"""How often a question is recently passed on before it is answered and cached here. Fewer means more copies."""

_MAX_FORWARDED_CONTEXT = 1_000  # tuples and attributes
_HEAD_TIMEOUT_S = 1.5  # longer than ``outage.PATIENCE_S``, which must expire first
_HEAD_RETRY_S = 10.0


@dataclass(slots=True)
class RoutingCounts:
    """What became of checks since the node started; each is in one of the first three.

    owned: this node is the owner. near: another one is, but the question is hot or cheap. passed_on: another one was
    asked; unanswered: how many of these it gave no answer to, so that this node did; bad requests aside.
    """

    owned: int = 0
    near: int = 0
    passed_on: int = 0
    unanswered: int = 0


class RoutedChecker:
    """Answers checks, each by the node that owns it. Used from one event loop.

    Questions asked together go together, to the owner of the first. Mostly they are about one subject, whose sub-checks
    are there. If they are about several, dividing them would take a request to each owner, and before that a snapshot
    for all of them to answer at. me: the address of this node. forwards_all: also what is cheap to answer here.
    """

    def __init__(
        self,
        local: Checker,
        owners: PeerChecker,
        rings: RingSource,
        me: str,
        *,
        heads: HeadTracker,
        indexes: Indexes,
        forwards_all: bool = True,
    ) -> None:
        self.placement = Placement(rings)
        self.local = local
        self.owners = owners
        self.counts = RoutingCounts()
        self._me = me
        self._heads = heads
        self._indexes = indexes
        self._forwards_all = forwards_all
        self._passed_on_recently = RecentCounts[int]()
        self._head_failed_at = -inf

    @property
    def lacks_head(self) -> bool:
        """Whether ``read_head`` failed recently, and no head was read since."""
        failed_s = self._heads.now() - self._head_failed_at
        return failed_s < _HEAD_RETRY_S and self._heads.age_within(failed_s) is None

    async def read_head(self, tenants: Sequence[str]) -> None:
        """Read the head for a batch, without holding up the checks of other owners while the database hangs.

        Raises TimeoutError, and as ``HeadTracker.read``. Does nothing while ``lacks_head``; own checks then read it.
        """
        if self.lacks_head:
            return
        try:
            async with asyncio.timeout(_HEAD_TIMEOUT_S):
                await self._heads.read_unless_lost(tenants)
        except BaseException:  # cancellation too: the deadlines of all calls may be shorter than the timeout
            self._head_failed_at = self._heads.now()
            raise

    async def forward_without_head(self, request: CheckRequest) -> CheckResults | None:
        """The owner's results for a request that is not resolved; None if this node must answer."""
        owner = self._owner_of(request)
        if owner == self._me:
            self.counts.owned += 1
            return None
        results = await Forward(self, owner, request, None).ask()
        self.counts.unanswered += results is None
        return results

    def check(self, request: CheckRequest, at: ResolvedRequest) -> CheckResults | Pending:
        """See ``Checker``. What is pending at another node is a ``Forward``."""
        owner = self._owner_of(request)
        if owner == self._me:
            self.counts.owned += 1
            return self.local.check(request, at)
        results: CheckResults | Pending | None = None if self._forwards_all else self._cheap_results(request, at)
        if results is None:
            if len(request.questions) > 1 or not self._is_hot(request):
                return Forward(self, owner, request, at)
            results = self.local.check(request, at)
        self.counts.near += 1
        set_attribute(CACHE, "near")
        return results

    def holder_of(self, tenant: str, about: SubjectRef | EntityRef, context: Context) -> str | None:
        """The node for a read that no cache answers: one that holds its tenant; None if that is this one."""
        known = self._heads.known(tenant)
        if _is_large(context) or (known is not None and self._indexes.find(known) is not None):
            return None
        return self.placement.holder(tenant, about, me=self._me)

    def count_replayed(self, request: CheckRequest) -> None:
        """Count a request whose response was sent again without ``check``."""
        if self.placement.place(request.tenant, request.questions[0]) == self._me:
            self.counts.owned += 1
        else:
            self.counts.near += 1

    def _cheap_results(self, request: CheckRequest, at: ResolvedRequest) -> CheckResults | None:
        """The results, if this node holds the tenant and finds them within ``CHEAP_STEPS``."""
        if at.tenant is None or self._indexes.find(at.tenant) is None:
            return None
        at.max_steps = CHEAP_STEPS
        results = self.local.check(request, at)
        at.max_steps = None
        return results if isinstance(results, CheckResults) else None

    def _owner_of(self, request: CheckRequest) -> str:
        if request.context is not NO_CONTEXT and _is_large(request.context):
            return self._me
        return self.placement.place(request.tenant, request.questions[0])

    def _is_hot(self, request: CheckRequest) -> bool:
        """Count a single question that is passed on. Two that share a hash count as one, and may be kept needlessly."""
        question = request.questions[0]
        hashed = hash((request.tenant, question.entity, question.permission, question.subject))
        return self._passed_on_recently.count(hashed) > _HOT_AT


class Forward:
    """A check for another node. It is a ``Pending``; a call without a task takes the steps ``send`` and ``here``."""

    __slots__ = ("_at", "_owner", "_router", "request")

    def __init__(self, router: RoutedChecker, owner: str, request: CheckRequest, at: ResolvedRequest | None) -> None:
        self._router = router
        self._owner = owner
        self._at = at
        self.request = request
        router.counts.passed_on += 1

    async def __call__(self) -> CheckResults:
        """The owner's results, or else this node's."""
        return await self.ask() or await self.here()

    def send(self, on_end: Callable[[], object], left_s: float | None, message: bytes | None = None) -> SentCheck:
        """See ``PeerChecker.send``."""
        tenant = self._at.tenant if self._at else None
        head = tenant.reading.head if tenant is not None and answer_age_s() is None else None
        return self._router.owners.send(self._owner, self.request, on_end, left_s=left_s, head=head, message=message)

    async def ask(self) -> CheckResults | None:
        """The owner's results; None if there are none."""
        has_ended = asyncio.Event()
        sent = self.send(has_ended.set, time_left_s())
        try:
            await has_ended.wait()
        except BaseException:
            sent.cancel()
            raise
        return sent.results()

    async def here(self) -> CheckResults:
        """Answer on this node, since the owner has not."""
        assert self._at is not None, "only a resolved request can be answered"
        results = await completed(self._router.local.check(self.request, self._at))
        self._router.counts.unanswered += not any(isinstance(each.outcome, OF_THE_REQUEST) for each in results.answers)
        return results


def _is_large(context: Context) -> bool:
    """A large context stays here, inside the request memory that admitted it; sending it costs more than a miss."""
    return len(context.tuples) + len(context.attributes) > _MAX_FORWARDED_CONTEXT
