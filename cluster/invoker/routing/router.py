"""Decides which node answers a request.

Each question has an owner (``placement.py``), whose cache has the answer if anybody asked before. While an owner loads
a tenant, a node that holds it stands in (``handover.py``). Hot and cheap questions are answered where they arrive.
"""

from __future__ import annotations

from dataclasses import dataclass

from ringward.cluster.invoker.index.indexes import Indexes
from ringward.cluster.invoker.results import (
    PeerChecks,
)
from ringward.cluster.invoker.routing.handover import Handover
from ringward.cluster.invoker.routing.placement import Placement
from ringward.cluster.invoker.routing.recent_counts import RecentCounts
from ringward.cluster.invoker.state.head_tracker import HeadTracker
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.model.check import NO_CONTEXT, CheckRequest, Context
from ringward.model.tuples import EntityRef, SubjectRef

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


class Router:
    """Chooses between this node and its peers. Used from one event loop.

    Questions asked together go together, to the owner of the first. Mostly they are about one subject, whose sub-checks
    are there. If they are about several, dividing them would take a request to each owner, and before that a snapshot
    for all of them to answer at. me: the address of this node. forwards_all: also what is cheap to answer here.
    """

    def __init__(
        self,
        me: str,
        *,
        placement: Placement,
        handover: Handover,
        peers: PeerChecks,
        heads: HeadTracker,
        indexes: Indexes,
        forwards_all: bool = True,
    ) -> None:
        self.placement = placement
        self.handover = handover
        self.peers = peers
        self.counts = RoutingCounts()
        self._me = me
        self._heads = heads
        self._indexes = indexes
        self._forwards_all = forwards_all
        self._passed_on_recently = RecentCounts[int]()

    def other_owner(self, request: CheckRequest) -> str | None:
        """The peer that answers for a request now. None if this node does; the request is then counted."""
        if request.context is not NO_CONTEXT and _is_large(request.context):
            owner = node = self._me
        else:
            question = request.questions[0]
            owner = self.placement.place(request.tenant, question)
            node = self.handover.node_for(owner, request.tenant, question.subject)
        if node != self._me:
            return node
        if owner == node:
            self.counts.owned += 1
        else:
            self.counts.near += 1
        return None

    def tries_here_first(self, at: ResolvedRequest) -> bool:
        """Whether a request of another owner is answered here if that turns out to be cheap."""
        return not self._forwards_all and at.tenant is not None and self._indexes.is_complete(at.tenant)

    def should_forward(self, owner: str, request: CheckRequest) -> bool:
        """False if the owner is slow, or the question is so hot that this node should cache it too."""
        return not self._avoids(owner) and (len(request.questions) > 1 or not self._is_hot(request))

    def holder_of(self, tenant: str, about: SubjectRef | EntityRef, context: Context) -> str | None:
        """The node for a read that no cache answers: one that holds its tenant; None if that is this one."""
        known = self._heads.known(tenant)
        if _is_large(context) or (known is not None and self._indexes.is_complete(known)):
            return None
        holder = self.handover.node_for(self.placement.holder(tenant, about, me=self._me) or self._me, tenant, about)
        return None if holder == self._me or self._avoids(holder) else holder

    def count_replayed(self, request: CheckRequest) -> None:
        """Count a request whose response was sent again without ``Invoker.submit``."""
        if self.placement.place(request.tenant, request.questions[0]) == self._me:
            self.counts.owned += 1
        else:
            self.counts.near += 1

    def _avoids(self, owner: str) -> bool:
        """Without the database a slow owner is better than none."""
        return self.peers.is_avoided(owner) and not self._heads.outage.is_lost

    def _is_hot(self, request: CheckRequest) -> bool:
        """Count a single question that is passed on. Two that share a hash count as one, and may be kept needlessly."""
        question = request.questions[0]
        hashed = hash((request.tenant, question.entity, question.permission, question.subject))
        return self._passed_on_recently.count(hashed) > _HOT_AT


def _is_large(context: Context) -> bool:
    """A large context stays here, inside the request memory that admitted it; sending it costs more than a miss."""
    return len(context.tuples) + len(context.attributes) > _MAX_FORWARDED_CONTEXT
