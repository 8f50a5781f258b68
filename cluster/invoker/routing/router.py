"""Chooses between answering a request on this node and forwarding it.

Each question has an owner (``placement.py``), whose cache has the answer if it was asked before. While an owner loads a
tenant, a node that holds it stands in (``handover.py``). Hot and cheap questions are answered where they arrive.

A node that has lost the writer first asks the peers that may still reach it (``exact_peers``). If none answers, the
call takes a route as usual. It prefers the peers that lost the writer later. And since no tenant can be loaded now, a
node that lacks one tries each peer that it is placed on.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum

from ringward.cluster.invoker.results import PeerChecks
from ringward.cluster.invoker.routing.connected_peers import ConnectedPeers
from ringward.cluster.invoker.routing.handover import Handover
from ringward.cluster.invoker.routing.placement import Placement
from ringward.cluster.invoker.routing.recent_counts import RecentCounts
from ringward.cluster.invoker.routing.route import Route, RouteReason
from ringward.cluster.invoker.state.offers import has_unread_write
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.tenants import Residency, Tenants
from ringward.model.check import NO_CONTEXT, CheckRequest, Context, PermissionsRequest
from ringward.model.current_call import EXACT, StalenessBound
from ringward.model.expand import ExpandRequest
from ringward.model.lookup import EntitiesRequest, SubjectsRequest
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.telemetry.spans import set_attribute

RoutedRequest = CheckRequest | PermissionsRequest | ExpandRequest | EntitiesRequest | SubjectsRequest

_IN_PLACE_OF_OWNER: frozenset[RouteReason] = frozenset(
    {"loading_owner", "slow_owner", "uncertain_time", "hot", "cheap"}
)

_HOT_AT = 4
"""How often a question is forwarded within the recent requests before it is answered and cached here.

A lower number means more copies in the cluster's caches.
"""

_MAX_FORWARDED_CONTEXT = 1_000  # tuples and attributes


class Forwarding(StrEnum):
    """The values of ``distributed.forward``: which checks go to their owners."""

    AUTO = "auto"  # all, but while the node is busy only the costly ones
    ALL = "all"
    COSTLY = "costly"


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
        other_nodes: See ``ConnectedPeers``. By default, the other members of the ring.

    Attributes:
        reasons: The number of calls, by where they were tried first ("here" or "peer"), and why.
        unanswered_rushed: How many of ``counts.unanswered`` had a deadline that even a healthy peer could miss.
    """

    def __init__(
        self,
        me: str,
        *,
        placement: Placement,
        handover: Handover,
        peers: PeerChecks,
        tenants: Tenants,
        forwarding: Forwarding,
        other_nodes: Callable[[], Sequence[str]] | None = None,
    ) -> None:
        self.placement = placement
        self.handover = handover
        self.peers = peers
        self.connected = ConnectedPeers(other_nodes or self.other_members, peers, tenants)
        self.counts = RoutingCounts()
        self.reasons: defaultdict[tuple[str, RouteReason], int] = defaultdict(int)
        self.unanswered_rushed = 0
        self._me = me
        self._tenants = tenants
        self._forwarding = forwarding
        self._passed_on_recently = RecentCounts[int]()

    def route(  # noqa: C901, PLR0911, PLR0912 - the policy, on one screen
        self, request: RoutedRequest, bound: StalenessBound, at: ResolvedRequest | None = None
    ) -> Route:
        """Return where to try a call, and why. Pass the route that is taken to ``record``.

        Args:
            at: The state of a check, unless this node cannot resolve it. Other reads are routed before they have one.
        """
        is_writer_lost = self._tenants.is_writer_lost if at is None else at.state.is_writer_lost
        if is_writer_lost and bound != EXACT and (ahead := self.connected.ahead()):
            return Route("outage", [*dict.fromkeys([*ahead, *self.other_holders(request.tenant)])])
        if request.context is not NO_CONTEXT and _is_large(request.context):
            return Route("large_context")

        if isinstance(request, CheckRequest):
            about: SubjectRef | EntityRef = request.questions[0].subject
            owner, reason = self.placement.place(request.tenant, request.questions[0])
        elif self._tenants.residency(request.tenant) is Residency.CURRENT:
            # No owner's cache has the answer to a lookup, so any holder is as good as another.
            return Route("holder")
        else:
            self._tenants.want(request.tenant)
            about = _about(request)
            owner = self.placement.holder(request.tenant, about, me=self._me) or self._me
            reason = "holder"

        node = self.handover.node_for(owner, request.tenant, about)
        if node != owner:
            reason = "loading_owner"
        if is_writer_lost and (at is None or self.other_holders(request.tenant)):
            return Route("outage", self._peers_in_outage(node, request.tenant, bound))
        if node == self._me:
            return Route(reason)
        if self._avoids(node):
            return Route("slow_owner")
        if at is None or not isinstance(request, CheckRequest):
            return Route(reason, (node,))

        # The terms for an owner cannot say that the time is uncertain. In an outage, the owner chooses its own.
        if at.state.uncertainty is not None and not at.state.is_writer_lost:
            return Route("uncertain_time")
        if len(request.questions) == 1 and self._is_hot(request):
            return Route("hot")
        return Route(reason, (node,), self._tries_cheaply_first(request.tenant))

    def needs_peers(self, request: RoutedRequest, bound: StalenessBound) -> bool:
        """Return whether this node has lost the writer, and a peer may have a better answer than its memory."""
        tenants = self._tenants
        name = request.tenant
        if not tenants.is_writer_lost or has_unread_write(name, tenants):
            return False
        own = tenants.head(name)
        # Such a call would get the same answer from a node that reaches the writer.
        accepts_own = own and not request.snap_token and own.is_within(bound.usual_s, tenants.now())
        return not (accepts_own and tenants.residency(name) is Residency.CURRENT)

    def exact_peers(self, request: RoutedRequest, bound: StalenessBound) -> Sequence[str]:
        """Return the peers to ask for an exact answer, in order; none unless this node has lost the writer."""
        if not (self.needs_peers(request, bound) and (peers := self.connected.candidates())):
            return ()
        name = request.tenant
        owner = self.placement.place(name, request.questions[0])[0] if isinstance(request, CheckRequest) else None
        holders = self.placement.usual_holders(name)
        about = _about(request)
        # The hash spreads this node's own share over its peers, and keeps each subject with one of them.
        peers.sort(key=lambda one: (self.peers.is_avoided(one), one != owner, one not in holders, hash((one, about))))
        return peers

    def record(self, route: Route) -> None:
        """Count the route of a call, and add its reason to the call's span."""
        self.reasons["peer" if route.peers else "here", route.reason] += 1
        set_attribute("ringward.route", route.reason)

    def record_check(self, route: Route) -> None:
        """Do as ``record`` does, and add a check to ``counts``."""
        self.record(route)
        if route.peers:
            self.counts.passed_on += 1
        elif route.reason in _IN_PLACE_OF_OWNER:
            self.counts.near += 1
            set_attribute("ringward.cache", "near")
        else:
            self.counts.owned += 1

    def record_resent(self, requests: Sequence[CheckRequest]) -> None:
        """Count requests whose responses were sent again without ``route``."""
        self.reasons["here", "replayed"] += len(requests)
        for request in requests:
            owner, _ = self.placement.place(request.tenant, request.questions[0])
            if owner == self._me:
                self.counts.owned += 1
            else:
                self.counts.near += 1

    def other_members(self) -> Sequence[str]:
        """Return all peers in the ring."""
        return [each for each in self.placement.members() if each != self._me]

    def other_holders(self, tenant: str) -> Sequence[str]:
        """Return the peers on which this node depends for a tenant in an outage; none if it holds all of it."""
        if self._tenants.residency(tenant) >= Residency.ALL_TYPES:
            return ()
        return [each for each in self.placement.usual_holders(tenant) if each != self._me]

    def _peers_in_outage(self, owner: str, tenant: str, bound: StalenessBound) -> Sequence[str]:
        """Return the peers that may have a stale answer: the owner, and then the tenant's other holders."""
        if bound == EXACT:
            return ()
        return [*dict.fromkeys(each for each in (owner, *self.other_holders(tenant)) if each != self._me)]

    def _tries_cheaply_first(self, tenant: str) -> bool:
        if self._forwarding is Forwarding.COSTLY:
            # Such a node gains from each tenant that it has, also from one whose owners are elsewhere.
            self._tenants.want(tenant)
        elif self._forwarding is Forwarding.ALL or not self._tenants.pacer.is_busy:
            return False
        return self._tenants.residency(tenant) is Residency.CURRENT

    def _avoids(self, owner: str) -> bool:
        """Return whether to skip a slow owner."""
        # Without the database, a slow owner is better than none.
        return self.peers.is_avoided(owner) and not self._tenants.is_writer_lost

    def _is_hot(self, request: CheckRequest) -> bool:
        """Count a single question that would be forwarded, and return whether it is hot."""
        question = request.questions[0]
        # Two questions with one hash count as one, which at worst caches them here needlessly.
        hashed = hash((request.tenant, question.entity, question.permission, question.subject))
        return self._passed_on_recently.count(hashed) > _HOT_AT


def _about(request: RoutedRequest) -> SubjectRef | EntityRef:
    """Return what a request is placed by."""
    if isinstance(request, CheckRequest):
        return request.questions[0].subject
    return request.subject if isinstance(request, EntitiesRequest | PermissionsRequest) else request.entity


def _is_large(context: Context) -> bool:
    """Return whether a context is too large to forward.

    It stays on this node, whose limit for request memory has admitted it. Sending it would cost more than a cache miss.
    """
    return len(context.tuples) + len(context.attributes) > _MAX_FORWARDED_CONTEXT
