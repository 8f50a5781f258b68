"""Decides which nodes hold a tenant in memory, and which of them owns a question.

A tenant has three *placement keys* on the ring, and the hash of a question's subject selects one. So a question and its
sub-checks have one owner, and a tenant is on at most three nodes, however many the cluster has.

Two bounds keep load even (``subject_spread.py``). A tenant with a large share of the requests gets 6, 12 or more
placement keys, and finally none: its subjects are then keys on the ring themselves, as are all in a ring of up to three
members. The questions about a popular subject are divided into parts by entity, and each part is placed like a subject.
Doubling placement keys or parts leaves half of the questions where they are.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache, partial
from itertools import count
from typing import Protocol

from ringward.cluster.hashring.ring import Ring, position_of
from ringward.cluster.invoker.routing.recent_counts import RecentCounts
from ringward.cluster.invoker.routing.route import RouteReason
from ringward.cluster.invoker.routing.subject_spread import EVERYWHERE, SubjectSpread
from ringward.model.check import Question
from ringward.model.tuples import EntityRef, SubjectRef

PLACEMENT_KEYS = 3
"""The number of placement keys of a tenant with few requests.

More would balance load better, and fewer would take less memory.
"""

_MAX_ZONE_SHARE = 0.65  # a larger zone may own all keys of a tenant, or the others would be overloaded
_MAX_CACHED_TENANTS = 50_000


def routing_key(tenant: str, subject: SubjectRef | EntityRef) -> bytes:
    """Return the key that decides the owner of a question.

    It has only the tenant and the subject, so that a question and its sub-checks have the same owner.
    """
    return "\0".join((tenant, *subject)).encode(errors="surrogatepass")


class RingSource(Protocol):
    """Knows the members of the cluster."""

    @property
    def ring(self) -> Ring:
        """The current ring, which is replaced as a whole when the members change."""


class Placement:
    """Places questions on the members of a ring.

    Args:
        spread: Decides which subjects are divided, by the requests that this node gets.
    """

    def __init__(self, rings: RingSource, spread: SubjectSpread | None = None) -> None:
        self._rings = rings
        self._subjects = SubjectSpread() if spread is None else spread
        self._tenants = SubjectSpread()
        self._received = RecentCounts[str]()
        self._cache_for(rings.ring)

    def place(self, tenant: str, question: Question) -> tuple[str, RouteReason]:
        """Count a caller's question, and return the address of its owner, with the rule that has chosen it."""
        ring = self._rings.ring
        # The second argument is the share of all requests that the owners of the first placement keys should get.
        tenant_parts = self._tenants.count(tenant, PLACEMENT_KEYS / len(ring.members))
        owners = self._owners(ring, tenant, tenant_parts)
        subject = routing_key(tenant, question.subject)
        owner = _owner_of(subject, ring, owners)
        parts = self._subjects.count(subject, ring.fair_share(owner))
        if parts > 1:
            return _owner_of(_part_key(subject, question.entity, parts), ring, owners), "busy_subject"
        is_spread = tenant_parts > 1 and len(ring.members) > PLACEMENT_KEYS
        return owner, "busy_tenant" if is_spread else "owner"

    def owner(self, tenant: str, question: Question, ring: Ring) -> str:
        """Return the address of the member of a ring that owns a question, without counting the question."""
        owners = self._present_owners(ring, tenant)
        subject = routing_key(tenant, question.subject)
        parts = self._subjects.parts(subject, ring.fair_share(_owner_of(subject, ring, owners)))
        return _owner_of(_part_key(subject, question.entity, parts), ring, owners)

    def holder(self, tenant: str, about: SubjectRef | EntityRef, *, me: str) -> str | None:
        """Return a node that a tenant is placed on, for a read about a subject or an entity.

        Returns None if the tenant is placed on this node.
        """
        if self.is_placed_here(tenant, me=me):
            return None
        ring = self._rings.ring
        holder = _owner_of(routing_key(tenant, about), ring, self._present_owners(ring, tenant))
        self.count_unrouted(tenant)
        return holder

    def members(self) -> Sequence[str]:
        """Return the addresses of all members of the ring."""
        return [member.address for member in self._rings.ring.members]

    def usual_holders(self, tenant: str) -> Sequence[str]:
        """Return the up to three nodes on which a tenant is placed however few requests it has."""
        return [*dict.fromkeys(self._owners(self._rings.ring, tenant, 1))] or self.members()

    def count_unrouted(self, tenant: str) -> None:
        """Count a request that has no owner, such as a lookup, towards its tenant's share."""
        self._tenants.count(tenant, PLACEMENT_KEYS / len(self._rings.ring))

    def count_received(self, tenant: str) -> None:
        """Count a question that a peer has placed on this node.

        The peer may see other shares or another ring, so this node's own counts may place the tenant elsewhere.
        """
        self._received.count(tenant)

    def is_placed_here(self, tenant: str, *, me: str) -> bool:
        """Return whether this node owns questions of a tenant, by its own counts or by what peers recently sent."""
        return self.is_placed_on(tenant, me, self._rings.ring) or self._received.recent(tenant) > 0

    def is_placed_on(self, tenant: str, address: str, ring: Ring) -> bool:
        """Return whether a member of a ring owns questions of a tenant, by the counts of this node."""
        owners = self._present_owners(ring, tenant)
        return not owners or address in owners

    def _present_owners(self, ring: Ring, tenant: str) -> Sequence[str]:
        return self._owners(ring, tenant, self._tenants.parts(tenant, PLACEMENT_KEYS / len(ring)))

    def _owners(self, ring: Ring, tenant: str, parts: int) -> Sequence[str]:
        """Return the owners of a tenant's placement keys; empty if the tenant is on all members."""
        if parts == EVERYWHERE or len(ring.members) <= PLACEMENT_KEYS:
            return ()
        if ring is not self._cached_ring:
            # Warm-up and admin calls ask about other rings, which must not displace the cache of this one.
            if ring is not self._rings.ring:
                return _placement_owners(ring, tenant, parts)
            self._cache_for(ring)
        return self._cached_owners(tenant, parts)

    def _cache_for(self, ring: Ring) -> None:
        self._cached_ring = ring
        self._cached_owners = lru_cache(_MAX_CACHED_TENANTS)(partial(_placement_owners, ring))


def _placement_owners(ring: Ring, tenant: str, parts: int) -> Sequence[str]:
    """Return the owner of each placement key.

    If the first three are in one zone, the third moves to another zone, unless that first zone is most of the ring.
    """
    name = tenant.encode(errors="surrogatepass")
    owners = [ring.owner(b"%b\0%d" % (name, number)) for number in range(PLACEMENT_KEYS * parts)]
    zone, *others = {ring.zone(owner) for owner in owners[:PLACEMENT_KEYS]}
    if not others and ring.zone_share(zone) <= _MAX_ZONE_SHARE:
        candidates = (ring.owner(b"%b\0-%d" % (name, attempt)) for attempt in count())
        owners[PLACEMENT_KEYS - 1] = next(owner for owner in candidates if ring.zone(owner) != zone)
    return owners


def _owner_of(key: bytes, ring: Ring, owners: Sequence[str]) -> str:
    return owners[position_of(key) % len(owners)] if owners else ring.owner(key)


def _part_key(subject: bytes, entity: EntityRef, parts: int) -> bytes:
    """Return the routing key of the part that has a subject's questions about an entity.

    The first part keeps the subject's own key.
    """
    part = position_of("\0".join(entity).encode(errors="surrogatepass")) % parts
    return b"%b\0%d" % (subject, part) if part else subject
