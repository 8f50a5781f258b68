"""Chooses the state at which a request is answered: database, snapshot and schema version.

This module holds all rules about snap tokens, staleness, starts and ends, erasure and forwarding
(docs/design/consistency.md). It does no I/O: ``snapshot_resolver.py`` does the read that ``choose_state`` names, and
calls it again.
``tests/cluster/invoker/state/test_state.py`` has the rules as tables.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from enum import Enum, auto
from typing import NamedTuple

from ringward.cluster.invoker.state.head_tracker import HeadReading, HeadTracker, TenantHead
from ringward.model.check import value_class
from ringward.model.current_call import EXACT, StalenessBound
from ringward.model.errors import AuthzError, ErrorCode, InvalidRequest, NotFound, SnapshotExpired, Unavailable
from ringward.model.snapshot import LOST, DatabaseId, Snapshot, is_of_permify, is_of_store, parse_snap_token


class TokenUse(Enum):
    """What a request means by its snap token."""

    QUESTION = auto()  # its data, or the newest if the node advances tokens or its data is gone
    FURTHER_PAGE = auto()  # its data, unless a relationship has started or ended since
    AT_LEAST = auto()  # the newest data
    PAST = auto()  # its data, whatever has happened since
    ROWS = auto()  # as PAST, for a read of the store that needs no schema
    CURRENT_ROWS = auto()  # as ROWS, unless a relationship has started or ended since


class TokenKind(Enum):
    """What a snap token is to this database."""

    FOREIGN = auto()  # of another database
    UNCONFIRMED = auto()  # no head was read for the call, and the token may be of a later timeline
    LOST = auto()  # includes a write that a restore or a failover has lost
    OUTDATED = auto()  # a relationship may have started or ended since
    EXPIRED = auto()  # some of its rows may have been collected or erased
    VALID = auto()


OF_ROWS = (TokenUse.ROWS, TokenUse.CURRENT_ROWS)
_OF_PAST = (TokenUse.PAST, TokenUse.ROWS)


class PeerTerms(NamedTuple):
    """What the called node has decided about a forwarded request.

    head: None for the snapshot of the request's token. schema_version: empty if that node cannot read the head; the
    owner then chooses the state, by that node's bound and ``advances_tokens``.
    """

    database: DatabaseId
    head: Snapshot | None
    schema_version: str
    bound: StalenessBound = EXACT
    advances_tokens: bool = False


@value_class
class StateRequest:
    """What a call says about its state. is_token_expired, is_retry: see ``retry_of``."""

    tenant: str
    snap_token: str = ""
    schema_version: str = ""
    bound: StalenessBound = EXACT
    terms: PeerTerms | None = None
    use: TokenUse = TokenUse.QUESTION
    is_token_expired: bool = False
    is_retry: bool = False

    @property
    def is_decided(self) -> bool:
        """Whether the called node has chosen the state, and this one answers as the owner."""
        return bool(self.terms and self.terms.schema_version)

    @property
    def outlasts_writer(self) -> bool:
        """Whether the call has another way to an answer if the writer is lost: an older head, or the called node."""
        return bool(self.bound.outage_s or self.terms)


@value_class
class Known:
    """What a node knows for a request. is_fresh: the tenant's head was read after the call arrived.

    earlier: a reading before the tenant's, to use since only that can be answered from the replica or from memory. The
    last three are the outcomes of the request's reads.
    """

    database: DatabaseId
    tenant: TenantHead | None
    is_fresh: bool
    now: float = 0.0
    is_writer_lost: bool = False
    earlier: HeadReading | None = None
    head_error: Unavailable | None = None
    has_times: bool | None = None
    has_waited: bool = False


@value_class
class State:
    """The state of an answer.

    database: None for a token that no head confirms, which may be of another timeline. age_s: of a head that was not
    read for the call. is_writer_lost: nothing of the call should wait for the writer.
    """

    database: DatabaseId | None
    snapshot: Snapshot
    schema_version: str
    is_token_replaced: bool = False
    age_s: float | None = None
    is_writer_lost: bool = False
    is_at_token: bool = False


class Offer(NamedTuple):
    """The terms on which an owner is asked. state: that of this node, if the terms name it.

    max_age_s: of a state that the owner chooses.
    """

    terms: PeerTerms
    state: State | None
    max_age_s: float = 0.0


class BatchHead(Enum):
    """The head that the calls of a batch need."""

    KNOWN = auto()  # the last one is new enough
    FRESH_OR_KNOWN = auto()  # the last one will do if the writer turns out to be lost
    FRESH_OR_PEERS = auto()  # without the writer, the owners may answer
    FRESH = auto()


class Missing(Enum):
    """What must be read before the state can be chosen."""

    HEAD = auto()
    HEAD_OR_OUTAGE = auto()  # the head, unless the writer turns out to be lost
    TIMES = auto()  # whether the token's snapshot has timed relationships
    TRANSITION = auto()  # see ``HeadTracker.after_transition``
    ALL_TRANSITIONS = auto()  # see ``HeadTracker.without_due``


def head_for_batch(bound: StalenessBound, tenant: TenantHead | None, now: float, *, has_peers: bool) -> BatchHead:
    """The head for calls with one bound. tenant: theirs, if they accept an older head and one is known."""
    if tenant and tenant.is_within(bound.usual_s, now):
        return BatchHead.KNOWN
    if tenant and tenant.is_within(bound.outage_s, now):
        return BatchHead.FRESH_OR_KNOWN
    return BatchHead.FRESH_OR_PEERS if has_peers else BatchHead.FRESH


def choose_state(wanted: StateRequest, known: Known, *, advances_tokens: bool) -> State | Missing:
    """The state for a request, or what must be read first. advances_tokens: a token means "at least as new".

    Raises InvalidRequest for a bad token, SnapshotExpired, NotFound (SCHEMA_NOT_FOUND), and Unavailable.
    """
    if (terms := wanted.terms) is not None:
        database = known.tenant.database if known.tenant else known.database
        if database != terms.database:
            if known.is_fresh:
                raise Unavailable(f"it uses {database}, and the called node {terms.database}")
            return _missing_head(wanted, known)
        if terms.schema_version:
            return _on_terms(wanted, terms, known)
        advances_tokens = terms.advances_tokens
    if wanted.snap_token and not wanted.is_token_expired:
        advances = wanted.use is TokenUse.AT_LEAST or (advances_tokens and wanted.use is TokenUse.QUESTION)
        chosen = _for_token(wanted, known, advances=advances)
    else:
        chosen = _at_head(wanted, known, is_token_replaced=wanted.is_token_expired)
    if not isinstance(chosen, State) or chosen.schema_version or wanted.use in OF_ROWS:
        return chosen
    if known.is_fresh:
        raise no_schema(wanted.tenant)
    return _missing_head(wanted, known)


def retry_of(wanted: StateRequest, state: State | None, error: AuthzError, is_writer_lost: bool) -> StateRequest | None:
    """The request to try after a read has failed, as when the tenant was deleted meanwhile; None for none.

    A read that fails without the writer runs again as an exact call, since a writer that counts as lost may be slow.
    """
    is_expired = isinstance(error, SnapshotExpired)
    if wanted.is_decided:
        return None
    if state and state.is_at_token and is_expired:
        return replace(wanted, is_token_expired=True) if wanted.use is TokenUse.QUESTION else None
    # The head's snapshot has expired meanwhile, or an older head names a schema that was deleted since.
    is_gone = state and (is_expired or (isinstance(error, NotFound) and state.age_s is not None))
    # A writer that counts as lost may only be slow, so an exact call can still succeed.
    needs_writer = is_writer_lost and isinstance(error, Unavailable)
    if (is_gone or needs_writer) and not wanted.is_retry:
        return replace(wanted, bound=EXACT, is_retry=True)
    return None


def is_overtaken_by_outage(wanted: StateRequest, state: State, *, is_writer_lost: bool) -> bool:
    """Whether a state must be chosen again, since its reads would wait for a writer that was lost after the choice."""
    return wanted.outlasts_writer and is_writer_lost and not state.is_writer_lost


def skips_writer(wanted: StateRequest, known: Known) -> bool:
    """Whether the reads of a call at an unconfirmed token must not wait for the writer."""
    return known.is_writer_lost and wanted.bound != EXACT


def replica_age_s(
    wanted: StateRequest, tenant: TenantHead, *, is_writer_lost: bool, is_in_memory: Callable[[TenantHead], object]
) -> float:
    """How old a head may be so that the replica can answer at it; 0 if the call needs the newest, or reads no rows."""
    limit_s = wanted.bound.limit_s(is_writer_lost)
    return limit_s if limit_s and (wanted.use in OF_ROWS or not is_in_memory(tenant)) else 0.0


def no_schema(tenant: str) -> NotFound:
    """The error for a tenant that never wrote a schema."""
    return NotFound(f"tenant {tenant!r} has no schema", ErrorCode.SCHEMA_NOT_FOUND)


# --- the rules of forwarding ---


def offer_for(
    wanted: StateRequest,
    state: State | None,
    heads: HeadTracker,
    *,
    is_in_memory: Callable[[TenantHead], object],
    advances_tokens: bool,
) -> Offer | None:
    """The offer to an owner; None if it must not be asked. state: None if this node cannot read the head."""
    if state is not None and not state.is_writer_lost:
        head = None if state.is_at_token else state.snapshot
        bound = EXACT if state.age_s is None else wanted.bound
        return state.database and Offer(PeerTerms(state.database, head, state.schema_version, bound), state)
    tenant = heads.known(wanted.tenant)
    written_at = heads.written_at(wanted.tenant)
    if written_at >= heads.read_at:  # the write may have gone to a promoted standby, which the owner doesn't use yet
        return None
    own_age_s = state.age_s if state and state.database and tenant and is_in_memory(tenant) else None
    terms = PeerTerms(heads.database, None, "", wanted.bound, advances_tokens)
    return Offer(terms, None, heads.now() - written_at if own_age_s is None else own_age_s)


def state_of_answer(offer: Offer, reported: State | None) -> State | None:
    """The state of an owner's answer, given the one that it reports; None if that is older than the offer accepts."""
    if offer.state is not None:
        return offer.state if reported is None else replace(offer.state, snapshot=reported.snapshot)
    return reported if reported is not None and (reported.age_s or 0.0) <= offer.max_age_s else None


def has_reached(tenant: TenantHead, terms: PeerTerms, snap_token: str) -> bool:
    """Whether an owner knows a tenant at the snapshot that the called node has chosen, or at a later one."""
    if tenant.database != terms.database or not terms.schema_version:
        return False
    return tenant.reading.head.includes(terms.head or parse_snap_token(snap_token, terms.database.mark)[0])


def _on_terms(wanted: StateRequest, terms: PeerTerms, known: Known) -> State | Missing:
    """The called node's state, or for a call at the head the owner's later head, at which its cache hits."""
    tenant = known.tenant
    version = terms.schema_version
    if tenant is None or known.is_writer_lost or not has_reached(tenant, terms, wanted.snap_token):
        if known.is_fresh:
            raise Unavailable("its database is behind the snapshot of the called node")
        return _missing_head(wanted, known)
    snapshot = terms.head or parse_snap_token(wanted.snap_token, terms.database.mark)[0]
    has_same_schema = wanted.schema_version or tenant.schema_version == version
    if terms.head and has_same_schema and not (snapshot.time or known.earlier or tenant.may_be_due(known.now)):
        return State(tenant.database, tenant.reading.head.snapshot, version)
    if expiry := tenant.expiry_of(snapshot):
        raise SnapshotExpired(expiry)
    return State(tenant.database, snapshot, version, is_at_token=terms.head is None)


# --- the rules of heads and tokens ---


def _at_head(wanted: StateRequest, known: Known, *, is_token_replaced: bool = False) -> State | Missing:
    tenant = known.tenant
    is_lost = known.is_writer_lost
    if tenant is None or not (known.is_fresh or tenant.is_within(wanted.bound.limit_s(is_lost), known.now)):
        return _missing_head(wanted, known)
    version = wanted.schema_version or tenant.schema_version
    if not known.is_fresh:
        reading = known.earlier or tenant.reading
        age_s = known.now - reading.read_at
        return State(tenant.database, reading.head.snapshot, version, is_token_replaced, age_s, is_lost)
    snapshot = tenant.reading.head.snapshot
    if tenant.is_due:
        if wanted.use in (TokenUse.PAST, *OF_ROWS):  # rows and the history show a start or an end once it is applied
            return Missing.ALL_TRANSITIONS
        if not known.has_waited:
            return Missing.TRANSITION
        snapshot = snapshot._replace(time=int(tenant.reading.time))
    return State(tenant.database, snapshot, version, is_token_replaced)


def _for_token(wanted: StateRequest, known: Known, *, advances: bool) -> State | Missing:
    use = wanted.use
    tenant = known.tenant
    token, kind = _classify(wanted, known, advances=advances)
    if kind is TokenKind.VALID and tenant and not advances:
        return State(tenant.database, token, wanted.schema_version or tenant.schema_version, is_at_token=True)
    if kind is TokenKind.UNCONFIRMED:
        return _without_head(wanted, known, token, advances=advances)
    is_permify_read = use in OF_ROWS and kind is TokenKind.FOREIGN and is_of_permify(wanted.snap_token)
    if advances or use is TokenUse.QUESTION or kind is TokenKind.OUTDATED or is_permify_read:
        return _at_head(wanted, known, is_token_replaced=kind is not TokenKind.VALID)
    if kind is TokenKind.EXPIRED and tenant:
        raise SnapshotExpired(tenant.expiry_of(token))
    error: type[AuthzError]
    if kind is TokenKind.LOST:
        error = SnapshotExpired
        cause = LOST
    else:
        error = InvalidRequest
        cause = "was given by another database"
    if use is TokenUse.FURTHER_PAGE:
        raise error(f"the continuous token {cause}; begin the list anew", ErrorCode.INVALID_CONTINUOUS_TOKEN)
    raise error(f"the snap token {cause}; leave it out to read the newest state")


def _classify(wanted: StateRequest, known: Known, *, advances: bool) -> tuple[Snapshot, TokenKind]:
    """advances: the token's own rows are not needed, so it is neither outdated nor expired."""
    tenant = known.tenant
    mark = known.database.mark
    token, is_ours = parse_snap_token(wanted.snap_token, mark)
    if not (is_ours or (wanted.use is TokenUse.PAST and is_of_store(wanted.snap_token, mark, accepts_short=True))):
        return token, TokenKind.FOREIGN
    if tenant is None or not known.is_fresh:
        return token, TokenKind.UNCONFIRMED
    head = tenant.reading.head
    if not head.includes(token):  # the horizon may have passed its whole epoch
        return token, TokenKind.LOST if token.covers(head.horizon) else TokenKind.EXPIRED
    if advances:
        return token, TokenKind.VALID
    if tenant.has_times and wanted.use not in _OF_PAST and (token.time or tenant.is_due or tenant.is_outdated(token)):
        return token, TokenKind.OUTDATED
    return token, TokenKind.EXPIRED if tenant.expiry_of(token) else TokenKind.VALID


# --- the rules of an outage ---


def _without_head(wanted: StateRequest, known: Known, token: Snapshot, *, advances: bool) -> State | Missing:
    """The state for an unconfirmed token. The store or its replica can answer at it, given the schema version."""
    use = wanted.use
    tenant = known.tenant
    version = wanted.schema_version
    age_s = None
    if use not in OF_ROWS:
        if known.is_writer_lost and tenant and tenant.is_within(wanted.bound.outage_s, known.now):
            if advances and (known.earlier or tenant.reading).head.includes(token):
                return _at_head(wanted, known)
            version = version or tenant.schema_version
            age_s = known.now - tenant.reading.read_at
        elif advances or not (version and known.head_error):
            return _missing_head(wanted, known)
    state = State(None, token, version, age_s=age_s, is_writer_lost=skips_writer(wanted, known), is_at_token=True)
    return state if use in _OF_PAST else _unless_timed(wanted, known, state)


def _unless_timed(wanted: StateRequest, known: Known, state: State) -> State | Missing:
    """Only a head tells whether a relationship has started or ended since a token."""
    has_times = (known.tenant and known.tenant.has_times) or known.has_times
    if has_times is None:
        return Missing.TIMES
    if has_times and state.age_s is not None:
        raise Unavailable("the writer cannot be reached, which a snap token needs in a tenant with times")
    return _missing_head(wanted, known) if has_times or wanted.use is TokenUse.AT_LEAST else state


def _missing_head(wanted: StateRequest, known: Known) -> Missing:
    """Only a call with no other way to an answer waits for a writer that is lost."""
    if known.head_error is not None:
        raise known.head_error
    if wanted.terms is not None and known.is_writer_lost:
        raise Unavailable("it cannot reach the writer")
    has_fallback = wanted.terms or (known.tenant and known.tenant.is_within(wanted.bound.outage_s, known.now))
    return Missing.HEAD_OR_OUTAGE if has_fallback and not known.is_writer_lost else Missing.HEAD
