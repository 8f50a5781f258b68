"""Chooses between answering a request on this node and forwarding it.

Each question has an owner (``placement.py``), whose cache has the answer if it was asked before. While an owner loads a
tenant, a node that holds it stands in (``handover.py``). Hot and cheap questions are answered where they arrive.
Without the writer no tenant can be loaded, so a node that lacks one tries each peer that it is placed on.
"""

from __future__ import annotations

from collections.abc import Sequence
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
"""How often a question is forwarded within the recent requests before it is answered and cached here.

A lower number means more copies in the cluster's caches.
"""

_MAX_FORWARDED_CONTEXT = 1_000  # tuples and attributes


@dataclass(slots=True)
class RoutingCounts:
    """Where checks were answered since the node started.

    Each check counts in exactly one of the first three.

    Attributes:
        owned: Answered here, by their owner.
        near: Answered here for another owner: the question was hot or cheap, or the owner was avoided or loading.
        passed_on: Forwarded to another node.
        unanswered: Forwarded, but then answered here because the peer gave no answer. Bad requests don't count.
    """

    owned: int = 0
    near: int = 0
    passed_on: int = 0
    unanswered: int = 0


class Router:
    """Chooses between this node and its peers.

    All questions of a request go to the owner of the first. They are mostly about one subject, whose sub-checks are
    cached there. Splitting the others would take a call to each owner, and before that a snapshot for all of them to
    answer at. Use it from one event loop.

    Args:
        me: The address of this node.
        forwards_all: Whether to forward even the checks that are cheap to answer here.

    Attributes:
        unanswered_rushed: How many of ``counts.unanswered`` had a deadline that even a healthy peer could miss.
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
        self.unanswered_rushed = 0
        self._me = me
        self._heads = heads
        self._indexes = indexes
        self._forwards_all = forwards_all
        self._passed_on_recently = RecentCounts[int]()

    def other_owner(self, request: CheckRequest) -> str | None:
        """Return the peer that currently answers for a request.

        Returns None if this node does, and then counts the request as owned or near.
        """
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
        """Return whether to try a request of another owner here first, in case it is cheap."""
        return not self._forwards_all and at.tenant is not None and self._indexes.is_complete(at.tenant)

    def should_forward(self, owner: str, request: CheckRequest) -> bool:
        """Return whether to forward a request: not if the owner is slow, or the question is hot."""
        return not self._avoids(owner) and (len(request.questions) > 1 or not self._is_hot(request))

    def holder_of(self, tenant: str, about: SubjectRef | EntityRef, context: Context) -> str | None:
        """Return a peer that holds the tenant, for a read that no cache answers; None to answer on this node."""
        known = self._heads.known(tenant)
        if _is_large(context) or (known is not None and self._indexes.is_complete(known)):
            return None
        holder = self.handover.node_for(self.placement.holder(tenant, about, me=self._me) or self._me, tenant, about)
        if holder == self._me:
            return next(iter(self.holders_in_outage(tenant, context)), None)
        return None if self._avoids(holder) else holder

    def other_holders(self, tenant: str) -> Sequence[str]:
        """Return the peers on which this node depends for a tenant in an outage; none if it holds all of it."""
        if self._indexes.holds_all_of(tenant):
            return ()
        return [each for each in self.placement.usual_holders(tenant) if each != self._me]

    def holders_in_outage(self, tenant: str, context: Context) -> Sequence[str]:
        """Return the peers to try before answering a request here; none unless the writer is lost."""
        if not self._heads.outage.is_lost or _is_large(context):
            return ()
        return self.other_holders(tenant)

    def count_replayed(self, request: CheckRequest) -> None:
        """Count a request whose response was sent again without ``Invoker.submit``."""
        if self.placement.place(request.tenant, request.questions[0]) == self._me:
            self.counts.owned += 1
        else:
            self.counts.near += 1

    def _avoids(self, owner: str) -> bool:
        """Return whether to skip a slow owner."""
        # Without the database, a slow owner is better than none.
        return self.peers.is_avoided(owner) and not self._heads.outage.is_lost

    def _is_hot(self, request: CheckRequest) -> bool:
        """Count a single question that would be forwarded, and return whether it is hot."""
        question = request.questions[0]
        # Two questions with one hash count as one, which at worst caches them here needlessly.
        hashed = hash((request.tenant, question.entity, question.permission, question.subject))
        return self._passed_on_recently.count(hashed) > _HOT_AT


def _is_large(context: Context) -> bool:
    """Return whether a context is too large to forward.

    It stays on this node, whose limit for request memory has admitted it. Sending it would cost more than a cache miss.
    """
    return len(context.tuples) + len(context.attributes) > _MAX_FORWARDED_CONTEXT
