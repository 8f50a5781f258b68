"""Defines a route, which says where to try a call and why, and sends a call along one.

Usually a route has one peer, which answers at the state that this node has chosen. In an outage it may have several,
and each chooses a state itself. One may be far behind: it was cut off earlier, or is not set to follow the database.
Its answer is within the call's bound, but could bring back access that this node has just denied. So it is used only if
no other is newer.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from math import inf
from typing import Literal, NamedTuple, Protocol

from ringward.cluster.invoker.results import PeerCall, PendingResult, peer_answer
from ringward.cluster.invoker.routing.connected_peers import MAX_LAG_S
from ringward.cluster.invoker.state.offers import Offer
from ringward.cluster.invoker.state.snapshot_resolver import SnapshotResolver
from ringward.cluster.invoker.state.state import State, StateRequest
from ringward.cluster.tenants import Residency, Tenants

RouteReason = Literal[
    "owner",
    "busy_subject",
    "busy_tenant",
    "holder",
    "loading_owner",
    "slow_owner",
    "hot",
    "cheap",
    "replayed",
    "large_context",
    "uncertain_time",
    "exact_peer",
    "outage",
]
"""Why a call takes its route. Metrics and spans show these values, and docs/reference/scaling.md lists them."""


class Route(NamedTuple):
    """Where to try a call: on a peer, and last on this node. Only in an outage does it have several peers.

    Attributes:
        tries_cheaply_first: Whether to search a few steps in this node's memory before asking a peer.
    """

    reason: RouteReason
    peers: Sequence[str] = ()
    tries_cheaply_first: bool = False


class _HasState(Protocol):
    @property
    def state(self) -> State: ...


def forward[T: _HasState](
    route: Route,
    resolver: SnapshotResolver,
    *,
    wanted: StateRequest,
    state: State | None,
    call: Callable[[str, Offer | None], PeerCall[T]],
    here: Callable[[], Awaitable[T]],
) -> PendingResult[T]:
    """Return the pending answer of a route's peers, or else of this node.

    Args:
        state: The state that this node has chosen, if it could.
        call: Creates the call to the peer at an address.
    """
    if not route.peers:
        return PendingResult(here)
    if route.reason != "outage":
        return PendingResult(here, call(route.peers[0], resolver.offer(wanted, state)))
    calls = (call(peer, resolver.offer(wanted, None)) for peer in route.peers)
    return PendingResult(partial(_newest_answer, calls, resolver.tenants, tenant=wanted.tenant, here=here))


async def _newest_answer[T: _HasState](
    calls: Iterable[PeerCall[T]], tenants: Tenants, *, tenant: str, here: Callable[[], Awaitable[T]]
) -> T:
    """Send one call after another until an answer is recent, and return the newest, which may be this node's."""
    newest = None
    own = tenants.head(tenant)
    newest_at = own.reading.read_at if own and tenants.residency(tenant) is Residency.CURRENT else -inf
    for call in calls:
        answer = await peer_answer(call)
        if answer is None:
            continue
        read_at = tenants.now() - (answer.state.age_s or 0.0)
        if read_at > newest_at:
            has_known_changes = own is None or answer.state.snapshot.covers(own.changed_at)
            if has_known_changes and read_at >= tenants.read_at - MAX_LAG_S:
                return answer
            newest = answer
            newest_at = read_at
    return newest or await here()
