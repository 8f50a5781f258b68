"""Decides on which terms a request is forwarded, and which answers of its owner are accepted.

The owner's side of these terms is in ``state.py``.
"""

from __future__ import annotations

from dataclasses import replace
from typing import NamedTuple

from ringward.cluster.invoker.state.state import PeerTerms, State, StateRequest, TokenUse
from ringward.cluster.tenants import Residency, Tenants
from ringward.model.current_call import EXACT


class Offer(NamedTuple):
    """The terms on which a request is forwarded to its owner.

    Attributes:
        state: The state that this node has chosen; None if the owner chooses.
        max_age_s: The greatest age that this node accepts for a state that the owner chooses.
        same_as: An older state is accepted too if it covers this one, with the same schema version. It then shows all
            that this node knows of the tenant.
        has_fallback: Whether this node has lost the writer, and has another source if this peer gives no answer.
    """

    terms: PeerTerms
    state: State | None
    max_age_s: float = 0.0
    same_as: State | None = None
    has_fallback: bool = False


def offer_for(wanted: StateRequest, state: State | None, tenants: Tenants) -> Offer | None:
    """Return the terms on which to forward a request; None if it must not be forwarded.

    Args:
        state: The state that this node has chosen; None if it cannot read the head.
    """
    if state is not None and not state.is_writer_lost:
        # A token that no head confirms has no database for the owner to compare, so it is not forwarded.
        # An owner would take an uncertain time for certain.
        if state.database is None or state.uncertainty is not None:
            return None
        head = None if state.is_at_token else state.snapshot
        bound = EXACT if state.age_s is None else wanted.bound
        return Offer(PeerTerms(state.database, head, state.schema_version, bound, accepts_lease=state.is_leased), state)
    tenant = tenants.head(wanted.tenant)
    written_at = tenants.written_at(wanted.tenant)
    if has_unread_write(wanted.tenant, tenants):
        return None
    # The owner's state must be no older than one that this node can answer at from memory. Without such a state, it
    # must at least show this node's last write.
    own_age_s = (
        state.age_s if state and state.database and tenants.residency(wanted.tenant) is Residency.CURRENT else None
    )
    # A peer that kept the writer for longer may have seen a restart or a failover.
    seen = tenants.last_head.snapshot if tenants.last_head and wanted.bound != EXACT else None
    terms = PeerTerms(tenants.database, None, "", wanted.bound, wanted.use is TokenUse.AT_LEAST, last_head=seen)
    if own_age_s is not None:
        return Offer(terms, None, own_age_s, has_fallback=True)
    # The tenant has no schema, as after its deletion. An owner that is behind must not answer from before that.
    if tenant and not tenant.schema_version:
        return Offer(terms, None, tenants.now() - max(written_at, tenant.reading.read_at))
    # The owner measures its age later than this node does. So by age alone, a head that it has read just after this
    # node's write would seem too old. A write of times may change no row, and is not found in ``changed_at``.
    same_as = None
    if tenant and tenant.reading.read_at >= written_at and not tenant.has_times:
        same_as = State(tenant.database, tenant.changed_at, wanted.schema_version or tenant.schema_version)
    return Offer(terms, None, tenants.now() - written_at, same_as)


def exact_offer(tenants: Tenants, *, advances_tokens: bool = False) -> Offer:
    """Return the terms on which a node that has lost the writer asks a peer for an exact answer."""
    head = tenants.last_head
    terms = PeerTerms(tenants.database, None, "", EXACT, advances_tokens, last_head=head.snapshot if head else None)
    return Offer(terms, None, has_fallback=True)


def has_unread_write(tenant: str, tenants: Tenants) -> bool:
    """Return whether this node has acknowledged a write since its last head read, so that no peer may choose a state.

    That write may have gone to a promoted standby, which the peer doesn't use yet.
    """
    return tenants.written_at(tenant) >= tenants.read_at


def state_of_answer(offer: Offer, reported: State | None) -> State | None:
    """Return the state of an owner's answer, given the state that it reports; None if the offer doesn't accept it."""
    if offer.state is not None:
        return offer.state if reported is None else replace(offer.state, snapshot=reported.snapshot)
    if reported is None or (reported.age_s or 0.0) <= offer.max_age_s:
        return reported
    own = offer.same_as
    is_same = own and reported.snapshot.covers(own.snapshot) and reported.schema_version == own.schema_version
    return reported if is_same else None
