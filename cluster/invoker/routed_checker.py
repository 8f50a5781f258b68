"""Answers checks through the node that owns them.

Each question has an owner (``placement.py``), whose cache has the answer if anybody asked before. If the owner gives no
answer, this node does. So owners that are gone, or about which nodes disagree, cost cache hits and never an answer.
A node that cannot read the head still forwards checks, since their owners may reach the database.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from math import inf

from ringward.cluster.invoker.head_tracker import HeadTracker
from ringward.cluster.invoker.placement import Placement, RingSource
from ringward.cluster.invoker.recent_counts import RecentCounts
from ringward.cluster.invoker.results import Checker, CheckResults, NoAnswer, PeerChecker, Pending, completed
from ringward.cluster.invoker.snapshot_resolver import ResolvedRequest
from ringward.cluster.invoker.stages import CACHE
from ringward.model.check import NO_CONTEXT, CheckRequest, Verdict
from ringward.model.current_call import (
    CallStaleness,
    answer_age_s,
    note_staleness,
    staleness_bound,
    time_left_s,
    wants_reasons,
)
from ringward.storage.versions import StoreHead
from ringward.telemetry.spans import set_attribute

PATIENCE_S = 1.0
"""How long an owner may take before this node answers itself; half of the caller's time if that is less.

Longer spares work when owners are slow under load, shorter spares callers waiting for an owner that hangs.
"""
_HOT_AT = 4
"""How often a question is recently passed on before it is answered and cached here. Fewer means more copies."""

_MAX_FORWARDED_CONTEXT = 1_000  # tuples and attributes
_HEAD_TIMEOUT_S = 1.5  # longer than ``outage.PATIENCE_S``, which must expire first
_HEAD_RETRY_S = 10.0


@dataclass(frozen=True, slots=True)
class RoutingCounts:
    """What became of requests since the node started; each is in one of the first three.

    owned: this node is the owner. near: another one is, but the question is hot. passed_on: another one was
    asked; unanswered: how many of these it gave no answer to, so that this node did.
    """

    owned: int = 0
    near: int = 0
    passed_on: int = 0
    unanswered: int = 0


class RoutedChecker:
    """Answers checks, each by the node that owns it. Used from one event loop.

    Questions asked together go together, to the owner of the first. Mostly they are about one subject, whose sub-checks
    are there. If they are about several, dividing them would take a request to each owner, and before that a snapshot
    for all of them to answer at. me: the address of this node.
    """

    def __init__(self, local: Checker, owners: PeerChecker, rings: RingSource, me: str, heads: HeadTracker) -> None:
        self.placement = Placement(rings)
        self._local = local
        self._owners = owners
        self._me = me
        self._passed_on_recently = RecentCounts[int]()
        self._heads = heads
        self._head_failed_at = -inf
        self._owned = self._near = self._passed_on = self._unanswered = 0

    @property
    def counts(self) -> RoutingCounts:
        """The figures at this moment."""
        return RoutingCounts(self._owned, self._near, self._passed_on, self._unanswered)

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
            self._owned += 1
            return None
        self._passed_on += 1
        return await self._ask(owner, request, None)

    def check(self, request: CheckRequest, at: ResolvedRequest) -> CheckResults | Pending:
        """See ``Checker``."""
        owner = self._owner_of(request)
        if owner == self._me:
            self._owned += 1
            return self._local.check(request, at)
        if len(request.questions) == 1 and self._is_hot(request):
            self._near += 1
            results = self._local.check(request, at)
            set_attribute(CACHE, "near")
            return results
        self._passed_on += 1
        return partial(self._forward, owner, request, at)

    def count_replayed(self, request: CheckRequest) -> None:
        """Count a request whose response was sent again without ``check``."""
        if self.placement.place(request.tenant, request.questions[0]) == self._me:
            self._owned += 1
        else:
            self._near += 1

    async def _forward(self, owner: str, request: CheckRequest, at: ResolvedRequest) -> CheckResults:
        fresh_head = at.tenant.reading.head if at.tenant is not None and answer_age_s() is None else None
        return await self._ask(owner, request, fresh_head) or await completed(self._local.check(request, at))

    async def _ask(self, owner: str, request: CheckRequest, head: StoreHead | None) -> CheckResults | None:
        """The owner's results; None if there are none, or they may miss a write that this node has acknowledged."""
        since_write_s = self._heads.now() - self._heads.written_at(request.tenant)
        try:
            with CallStaleness(staleness_bound()) as staleness:
                results = await self._owners.ask(owner, request, timeout_s=_patience_s(), head=head)
        except NoAnswer:
            self._unanswered += 1
            return None
        if wants_reasons() and _lacks_reasons(results):  # the first release sends none
            return None
        if staleness.age_s is not None:
            if staleness.age_s > since_write_s:
                return None
            note_staleness(staleness.age_s)
        return results

    def _owner_of(self, request: CheckRequest) -> str:
        """A large context stays here, inside the request memory that admitted it; sending it costs more than a miss."""
        context = request.context
        if context is not NO_CONTEXT and len(context.tuples) + len(context.attributes) > _MAX_FORWARDED_CONTEXT:
            return self._me
        return self.placement.place(request.tenant, request.questions[0])

    def _is_hot(self, request: CheckRequest) -> bool:
        """Count a single question that is passed on. Two that share a hash count as one, and may be kept needlessly."""
        question = request.questions[0]
        hashed = hash((request.tenant, question.entity, question.permission, question.subject))
        return self._passed_on_recently.count(hashed) > _HOT_AT


def _lacks_reasons(results: CheckResults) -> bool:
    return any(
        isinstance(answer.outcome, Verdict) and results.reason(number) is None
        for number, answer in enumerate(results.answers)
    )


def _patience_s() -> float:
    left_s = time_left_s()
    return PATIENCE_S if left_s is None else min(PATIENCE_S, left_s / 2)
