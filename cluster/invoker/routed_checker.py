"""Answers checks through the node that owns them.

Each question has an owner (``placement.py``), whose cache has the answer if anybody asked before. If the owner gives no
answer, this node does. So owners that are gone, or about which nodes disagree, cost cache hits and never an answer.
A node that cannot read the head still forwards checks, since their owners may reach the database.
While an owner loads a tenant, a node that holds it answers instead (``handover.py``).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from ringward.cluster.invoker.handover import Handover
from ringward.cluster.invoker.head_tracker import HeadTracker
from ringward.cluster.invoker.index.indexes import Indexes
from ringward.cluster.invoker.placement import Placement, RingSource
from ringward.cluster.invoker.recent_counts import RecentCounts
from ringward.cluster.invoker.results import (
    OF_THE_REQUEST,
    Checked,
    Checker,
    CheckResults,
    NewPeerCheck,
    Pending,
    completed,
)
from ringward.cluster.invoker.snapshot_resolver import ResolvedRequest
from ringward.cluster.invoker.stages import CACHE
from ringward.cluster.invoker.state import State, StateRequest
from ringward.model.check import NO_CONTEXT, CheckRequest, Context
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.model.turns import give_way
from ringward.telemetry.spans import set_attribute

CHEAP_STEPS = 100
"""The steps of a search that take about as long as forwarding a check and answering it from the owner's cache."""

_HOT_AT = 4
"""How often a question is recently passed on before it is answered and cached here. Fewer means more copies."""

_MAX_FORWARDED_CONTEXT = 1_000  # tuples and attributes


@dataclass(slots=True)
class RoutingCounts:
    """What became of checks since the node started; each is in one of the first three.

    owned: this node is the owner. near: another one is, but the question is hot or cheap, or the owner is avoided
    or loading. passed_on: another one was asked.
    unanswered: how many of these it gave no answer to, so that this node did; bad requests aside.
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
    is_avoided: whether the node at an address is too slow to be asked.
    """

    def __init__(
        self,
        local: Checker,
        new_call: NewPeerCheck,
        rings: RingSource,
        me: str,
        *,
        heads: HeadTracker,
        indexes: Indexes,
        forwards_all: bool = True,
    ) -> None:
        self.placement = Placement(rings)
        self.handover = Handover(rings, me, heads=heads, indexes=indexes)
        self.counts = RoutingCounts()
        self.is_avoided: Callable[[str], bool] = lambda _: False
        self._local = local
        self._new_call = new_call
        self._me = me
        self._heads = heads
        self._indexes = indexes
        self._forwards_all = forwards_all
        self._passed_on_recently = RecentCounts[int]()

    def check(self, request: CheckRequest, wanted: StateRequest, at: ResolvedRequest) -> Checked:
        """As ``Checker.check``."""
        owner, node = self._route(request)
        if node == self._me:
            if owner == node:
                self.counts.owned += 1
            else:
                self.counts.near += 1
            return self._local.check(request, at)
        results: Checked | None = None if self._forwards_all else self._cheap_results(request, at)
        if results is None:
            if not self._avoids(node) and (len(request.questions) > 1 or not self._is_hot(request)):
                return self.forward(node, request, wanted, at.state, partial(self._local.check, request, at))
            results = self._local.check(request, at)
        self.counts.near += 1
        set_attribute(CACHE, "near")
        return results

    def check_without_head(self, request: CheckRequest, wanted: StateRequest, here: Pending[CheckResults]) -> Checked:
        """As ``check``, for a request that this node cannot resolve now."""
        owner, _ = self._route(request)
        if owner != self._me:
            return self.forward(owner, request, wanted, None, lambda: here)
        self.counts.owned += 1
        return here

    def forward(
        self, owner: str, request: CheckRequest, wanted: StateRequest, state: State | None, here: Callable[[], Checked]
    ) -> Pending[CheckResults]:
        """The results of another node, or else those of ``here``."""
        self.counts.passed_on += 1
        return Pending(partial(self._unanswered, here), self._new_call(owner, request, wanted, state))

    def holder_of(self, tenant: str, about: SubjectRef | EntityRef, context: Context) -> str | None:
        """The node for a read that no cache answers: one that holds its tenant; None if that is this one."""
        known = self._heads.known(tenant)
        if _is_large(context) or (known is not None and self._indexes.find(known) is not None):
            return None
        holder = self.handover.node_for(self.placement.holder(tenant, about, me=self._me) or self._me, tenant, about)
        return None if holder == self._me or self._avoids(holder) else holder

    def count_replayed(self, request: CheckRequest) -> None:
        """Count a request whose response was sent again without ``check``."""
        if self.placement.place(request.tenant, request.questions[0]) == self._me:
            self.counts.owned += 1
        else:
            self.counts.near += 1

    async def _unanswered(self, here: Callable[[], Checked]) -> CheckResults:
        await give_way()  # all calls in flight may have ended at once
        results = await completed(here())
        self.counts.unanswered += not any(isinstance(each.outcome, OF_THE_REQUEST) for each in results.answers)
        return results

    def _cheap_results(self, request: CheckRequest, at: ResolvedRequest) -> CheckResults | None:
        """The results, if this node holds the tenant and finds them within ``CHEAP_STEPS``."""
        if at.tenant is None or self._indexes.find(at.tenant) is None:
            return None
        at.max_steps = CHEAP_STEPS
        results = self._local.check(request, at)
        at.max_steps = None
        return results if isinstance(results, CheckResults) else None

    def _avoids(self, owner: str) -> bool:
        """Without the database a slow owner is better than none."""
        return self.is_avoided(owner) and not self._heads.outage.is_lost

    def _route(self, request: CheckRequest) -> tuple[str, str]:
        """The owner of a request, and the node that answers for it now."""
        if request.context is not NO_CONTEXT and _is_large(request.context):
            return self._me, self._me
        question = request.questions[0]
        owner = self.placement.place(request.tenant, question)
        return owner, self.handover.node_for(owner, request.tenant, question.subject)

    def _is_hot(self, request: CheckRequest) -> bool:
        """Count a single question that is passed on. Two that share a hash count as one, and may be kept needlessly."""
        question = request.questions[0]
        hashed = hash((request.tenant, question.entity, question.permission, question.subject))
        return self._passed_on_recently.count(hashed) > _HOT_AT


def _is_large(context: Context) -> bool:
    """A large context stays here, inside the request memory that admitted it; sending it costs more than a miss."""
    return len(context.tuples) + len(context.attributes) > _MAX_FORWARDED_CONTEXT
