"""Chooses the state at which a request is answered: database, snapshot and schema version.

This module holds all rules about snap tokens, staleness, the read lease, starts and ends, erasure and forwarded calls
(docs/reference/consistency.md). It does no I/O: ``snapshot_resolver.py`` does the read that ``choose_state`` names, and
calls it again. ``tests/cluster/invoker/state/test_state.py`` has the rules as tables.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from enum import Enum, auto
from math import inf
from typing import NamedTuple

from ringward.cluster.tenants import ClockUncertain, HeadNeed, HeadReading, TenantHead, Uncertainty
from ringward.model.check import value_class
from ringward.model.current_call import EXACT, StalenessBound
from ringward.model.errors import (
    AuthzError,
    ErrorCode,
    InvalidRequest,
    NotFound,
    SnapshotExpired,
    TokenFault,
    Unavailable,
)
from ringward.model.snapshot import LOST, DatabaseId, Snapshot, is_of_permify, is_of_store, parse_snap_token
from ringward.storage.versions import StoreHead

_MAX_TIMED_AGE_S = 1.0  # with an older head, a new read is quicker than waiting out the uncertainty of the time
_MAX_OWNER_WAIT_S = 0.2  # after a longer wait, the called node may take its owner for stalled


class TokenUse(Enum):
    """Which data a request asks for with its snap token."""

    AT_LEAST = auto()  # the newest data; in an outage that may be the token's
    FILTER = auto()  # as AT_LEAST, but only at a head
    QUESTION = auto()  # the token's data; the newest if that data is gone
    FURTHER_PAGE = auto()  # the token's data, unless a relationship has started or ended since
    PAST = auto()  # the token's data, whatever has happened since
    ROWS = auto()  # as PAST, for a read of the store that needs no schema
    CURRENT_ROWS = auto()  # as ROWS, unless a relationship has started or ended since


class TokenKind(Enum):
    """How a snap token relates to this database."""

    FOREIGN = auto()  # of another database
    UNCONFIRMED = auto()  # no head was read for the call, and the token may be of a later timeline
    LOST = auto()  # includes a write that a restore or a failover has lost
    OUTDATED = auto()  # a relationship may have started or ended since
    EXPIRED = auto()  # some of its rows may have been collected or erased
    VALID = auto()


ROW_USES = (TokenUse.ROWS, TokenUse.CURRENT_ROWS)
_NEWEST_USES = (TokenUse.AT_LEAST, TokenUse.FILTER)
_PAST_USES = (TokenUse.PAST, TokenUse.ROWS)
_STORED_USES = (TokenUse.PAST, *ROW_USES)  # stored rows and the history show a start or an end only once it is applied


class PeerTerms(NamedTuple):
    """What the called node has decided about a forwarded request.

    Attributes:
        head: The snapshot to answer at; None for that of the request's token.
        schema_version: Empty if the called node cannot read the head. The owner then chooses the state, by that node's
            ``bound`` and ``advances_tokens`` (docs/adr/0025).
        advances_tokens: Whether the request's snap token means "at least as new".
        accepts_lease: Whether the owner may use a leased head of its own that is earlier than ``head``.
        last_head: The called node's last head, if it has lost the writer and accepts a later timeline.
    """

    database: DatabaseId
    head: Snapshot | None
    schema_version: str
    bound: StalenessBound = EXACT
    advances_tokens: bool = False
    accepts_lease: bool = False
    last_head: Snapshot | None = None

    @property
    def is_cut_off(self) -> bool:
        """Whether the called node has lost the writer, and asks for an exact answer or the request's error."""
        return self.last_head is not None and self.bound == EXACT

    def accepts(self, database: DatabaseId, head: StoreHead | None) -> bool:
        """Return whether an owner may answer from a database, of which it has read this head."""
        if database == self.database:
            return True
        # A node that is cut off misses a restart or a failover. The new timeline must have all that it has seen.
        seen = self.last_head
        return seen is not None and head is not None and database.mark == self.database.mark and head.includes(seen)


@value_class
class StateRequest:
    """The state that a call asks for.

    Attributes:
        terms: Set if another node has forwarded the call.
        is_token_expired: Set by ``request_to_retry`` when the token's snapshot is gone, so that the head is used.
        is_retry: Set by ``request_to_retry`` when it repeats the call as an exact one, which happens only once.
    """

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
    def has_outage_fallback(self) -> bool:
        """Whether the call has a fallback if the writer is lost: an older head, or the called node."""
        return bool(self.bound.outage_s or self.terms)


@value_class
class Known:
    """What a node knows when it chooses the state of a request.

    Attributes:
        is_fresh: Whether the tenant's head was read after the call arrived.
        earlier: A reading before the tenant's, to use because the replica or memory can answer only at that one.
        is_leased: The result of ``lease_covers`` at the first attempt of a check or a lookup; False for all else.
            Such a head answers as a fresh one does. But it proves no absence, so it never justifies a refusal.
        head_error: The error of the request's head read, if that failed.
        has_times: The result of the read for ``Missing.TIMES``; None before that read.
    """

    database: DatabaseId
    tenant: TenantHead | None
    is_fresh: bool
    now: float = 0.0
    is_writer_lost: bool = False
    earlier: HeadReading | None = None
    is_leased: bool = False
    head_error: Unavailable | None = None
    has_times: bool | None = None


@value_class
class State:
    """The state at which a request is answered.

    Attributes:
        database: None for a token that no head confirms, which may be of another timeline.
        is_token_replaced: Whether the head is used because the call's token is unusable.
        age_s: The age of the head; None unless an older head was accepted.
        is_writer_lost: If set, no read of the call should wait for the writer.
        is_at_token: Whether the snapshot is that of the call's token.
        is_leased: Whether the read lease covers the call, so that its owner need not read the head either.
    """

    database: DatabaseId | None
    snapshot: Snapshot
    schema_version: str
    is_token_replaced: bool = False
    age_s: float | None = None
    is_writer_lost: bool = False
    is_at_token: bool = False
    is_leased: bool = False
    uncertainty: Uncertainty | None = None


class Missing(Enum):
    """What must be read before the state can be chosen."""

    HEAD = auto()
    HEAD_OR_OUTAGE = auto()  # the head, unless the writer turns out to be lost
    TIMES = auto()  # whether the token's snapshot has timed relationships
    ALL_TRANSITIONS = auto()  # see ``HeadTracker.without_due``


def lease_covers(tenant: TenantHead, *, arrived: float, now: float) -> bool:
    """Return whether the read lease makes a tenant's head exact for a call."""
    reading = tenant.reading
    if arrived >= reading.leased_until:
        return False
    if not tenant.may_be_due(now) or tenant.has_read_ahead(now):
        return True
    # The store or an owner can show the starts and ends too, if this node knows the second.
    return int(reading.earliest_time(now)) == int(reading.latest_time(now))


def head_for_batch(bound: StalenessBound, tenant: TenantHead | None, now: float, *, has_peers: bool) -> HeadNeed:
    """Return which head a batch of calls with one staleness bound needs.

    Args:
        tenant: The tenant of the calls, if a head of it is known.
    """
    if tenant and (lease_covers(tenant, arrived=now, now=now) or tenant.is_within(bound.usual_s, now)):
        return HeadNeed.KNOWN
    if tenant and tenant.is_within(bound.outage_s, now):
        return HeadNeed.FRESH_OR_KNOWN
    return HeadNeed.FRESH_OR_PEERS if has_peers else HeadNeed.FRESH


def choose_state(wanted: StateRequest, known: Known) -> State | Missing:
    """Return the state for a request, or what must be read first.

    Raises InvalidRequest for a bad token, SnapshotExpired, NotFound (SCHEMA_NOT_FOUND), and Unavailable.
    """
    if (terms := wanted.terms) is not None:
        database = known.tenant.database if known.tenant else known.database
        if database != terms.database and not (known.tenant and terms.accepts(database, known.tenant.reading.head)):
            # Refuse only after a fresh read: the called node may have noticed a failover before this one.
            if known.is_fresh:
                raise Unavailable(f"it uses {database}, and the called node {terms.database}")
            return _missing_head(wanted, known)
        if terms.schema_version:
            return _on_terms(wanted, terms, known)
    if wanted.snap_token and not wanted.is_token_expired:
        chosen = _for_token(wanted, known)
    else:
        chosen = _at_head(wanted, known, is_token_replaced=wanted.is_token_expired)
    if not isinstance(chosen, State) or chosen.schema_version or wanted.use in ROW_USES:
        return chosen
    # The request needs a schema, and none is known. Only a fresh head proves that the tenant has none.
    if known.is_fresh:
        raise no_schema(wanted.tenant)
    return _missing_head(wanted, known)


def request_to_retry(
    wanted: StateRequest, state: State | None, error: AuthzError, *, may_be_slow: bool
) -> StateRequest | None:
    """Return the request to retry after a failed read, as when the tenant was deleted meanwhile; None to give up.

    Args:
        may_be_slow: Whether the read has skipped a writer that counts as lost, but may only be slow.
    """
    is_expired = isinstance(error, SnapshotExpired)
    # An owner must not choose another state. The called node gets the error, and takes over.
    if wanted.is_decided:
        return None
    # The token's snapshot was removed after it was accepted. Only a check or lookup may move on to the head.
    if state and state.is_at_token and is_expired:
        return replace(wanted, is_token_expired=True) if wanted.use in (TokenUse.AT_LEAST, TokenUse.QUESTION) else None
    # The head's snapshot has expired meanwhile, or an older head names a schema that was deleted since.
    is_gone = state and (is_expired or (isinstance(error, NotFound) and state.age_s is not None))
    if isinstance(error, ClockUncertain):
        # A fresh head has no uncertainty. Without the writer, trying to read one would use up the deadline.
        needs_writer = state is not None and not state.is_writer_lost
    else:
        needs_writer = may_be_slow and isinstance(error, Unavailable)
    if (is_gone or needs_writer) and not wanted.is_retry:
        return replace(wanted, bound=EXACT, is_retry=True)
    return None


def is_overtaken_by_outage(wanted: StateRequest, state: State, *, is_writer_lost: bool) -> bool:
    """Return whether a state must be chosen again, because the writer was lost after it was chosen."""
    return wanted.has_outage_fallback and is_writer_lost and not state.is_writer_lost


def skips_writer(wanted: StateRequest, known: Known) -> bool:
    """Return whether the reads of a call at an unconfirmed token must not wait for the writer."""
    return known.is_writer_lost and wanted.bound != EXACT


def replica_age_s(
    wanted: StateRequest, tenant: TenantHead, *, is_writer_lost: bool, is_in_memory: Callable[[TenantHead], object]
) -> float:
    """Return how old a head may be so that the replica can answer at it.

    Returns 0 if the call needs the newest head, or reads no rows from the store.
    """
    limit_s = wanted.bound.limit_s(is_writer_lost)
    return limit_s if limit_s and (wanted.use in ROW_USES or not is_in_memory(tenant)) else 0.0


def no_schema(tenant: str) -> NotFound:
    """Return the error for a tenant that never wrote a schema."""
    return NotFound(f"tenant {tenant!r} has no schema", ErrorCode.SCHEMA_NOT_FOUND)


# --- the rules of an owner ---


def has_reached(tenant: TenantHead, terms: PeerTerms, snap_token: str) -> bool:
    """Return whether an owner's head includes the snapshot that the called node has chosen."""
    if tenant.database != terms.database or not terms.schema_version:
        return False
    return tenant.reading.head.includes(terms.head or parse_snap_token(snap_token, terms.database.mark)[0])


def _on_terms(wanted: StateRequest, terms: PeerTerms, known: Known) -> State | Missing:
    """Return the state for a request whose called node has decided it, or what must be read first."""
    tenant = known.tenant
    version = terms.schema_version
    if tenant and known.is_leased and _accepts_leased_head(wanted, terms, tenant, known.now):
        state = State(tenant.database, tenant.reading.head.snapshot, version, is_leased=True)
        return _with_time(state, wanted, known, tenant) if _may_be_due(tenant, known) else state
    if tenant is None or known.is_writer_lost or not has_reached(tenant, terms, wanted.snap_token):
        # The called node may just have read the head later, so refuse only after a fresh read.
        if known.is_fresh:
            raise Unavailable("its database is behind the snapshot of the called node")
        return _missing_head(wanted, known)
    snapshot = terms.head or parse_snap_token(wanted.snap_token, terms.database.mark)[0]
    has_same_schema = wanted.schema_version or tenant.schema_version == version
    # For a call at the head, prefer this node's later head: under steady writes, the cache would miss at the called
    # node's. That needs the same schema version, no start or end that is due, and data that can be read at this head.
    if terms.head and has_same_schema and not (snapshot.time or known.earlier or tenant.may_be_due(known.now)):
        return State(tenant.database, tenant.reading.head.snapshot, version)
    if tenant.expiry_of(snapshot):
        raise tenant.expiry_error(snapshot)
    return State(tenant.database, snapshot, version, is_at_token=terms.head is None, is_leased=known.is_leased)


def _accepts_leased_head(wanted: StateRequest, terms: PeerTerms, tenant: TenantHead, now: float) -> bool:
    """Return whether an owner's leased head will do, even if it is behind that of the called node."""
    if not terms.accepts_lease or (wanted.schema_version or tenant.schema_version) != terms.schema_version:
        return False
    # After a failover, the called node may still count by the former primary's clock.
    if terms.head and terms.head.time > tenant.reading.latest_time(now):
        return False
    if not wanted.snap_token:
        return True
    # A token may come from a read that showed a write before it was acknowledged.
    token, is_ours = parse_snap_token(wanted.snap_token, terms.database.mark)
    return not is_ours or tenant.reading.head.includes(token)


# --- the rules of heads and tokens ---


def _at_head(wanted: StateRequest, known: Known, *, is_token_replaced: bool = False) -> State | Missing:
    """Return the state at the tenant's head, or what must be read first."""
    tenant = known.tenant
    is_lost = known.is_writer_lost
    is_exact = known.is_fresh or known.is_leased
    if tenant is None or not (is_exact or tenant.is_within(wanted.bound.limit_s(is_lost), known.now)):
        return _missing_head(wanted, known)
    if is_exact:
        version = wanted.schema_version or tenant.schema_version
        state = State(
            tenant.database, tenant.reading.head.snapshot, version, is_token_replaced, is_leased=known.is_leased
        )
    else:
        state = _stale_state(wanted, known, tenant, is_token_replaced=is_token_replaced)
    if tenant.due_at == inf or not _may_be_due(tenant, known):
        return state
    if wanted.use in _STORED_USES:
        if not known.is_fresh:
            return _missing_head(wanted, known)
        if tenant.can_apply_due:
            return Missing.ALL_TRANSITIONS
        if wanted.use in ROW_USES:
            return state
    if not (is_exact or is_lost) and known.now - tenant.reading.read_at > _MAX_TIMED_AGE_S:
        return _missing_head(wanted, known)
    return _with_time(state, wanted, known, tenant)


def _stale_state(wanted: StateRequest, known: Known, tenant: TenantHead, *, is_token_replaced: bool = False) -> State:
    reading = known.earlier or tenant.reading
    version = wanted.schema_version or tenant.version_at(reading)
    age_s = known.now - reading.read_at
    return State(tenant.database, reading.head.snapshot, version, is_token_replaced, age_s, known.is_writer_lost)


def _for_token(wanted: StateRequest, known: Known) -> State | Missing:
    """Return the state for a request with a snap token, or what must be read first."""
    use = wanted.use
    tenant = known.tenant
    advances = use in _NEWEST_USES
    token, kind = _classify(wanted, known, advances=advances)
    if kind is TokenKind.VALID and tenant and not advances:
        if known.is_fresh or known.is_leased:
            return State(tenant.database, token, wanted.schema_version or tenant.schema_version, is_at_token=True)
        return replace(_stale_state(wanted, known, tenant), snapshot=token, is_at_token=True)
    if kind is TokenKind.UNCONFIRMED:
        return _without_head(wanted, known, token, advances=advances)
    # Applications that moved from Permify still send its tokens. A read of rows ignores them, as checks do.
    is_permify_read = use in ROW_USES and kind is TokenKind.FOREIGN and is_of_permify(wanted.snap_token)
    if advances or use is TokenUse.QUESTION or kind is TokenKind.OUTDATED or is_permify_read:
        return _at_head(wanted, known, is_token_replaced=kind is not TokenKind.VALID)
    # The remaining calls need the token's own data, so the head is no substitute.
    if kind is TokenKind.EXPIRED and tenant:
        if not known.is_fresh:
            return _missing_head(wanted, known)
        raise tenant.expiry_error(token)
    raise _unknown_token(kind, use)


def _unknown_token(kind: TokenKind, use: TokenUse) -> InvalidRequest:
    """Return the error for a token that is lost or foreign."""
    error: type[InvalidRequest]
    if kind is TokenKind.LOST:
        error = SnapshotExpired
        cause = LOST
        fault = TokenFault.LOST
    else:
        error = InvalidRequest
        cause = "was given by another database"
        fault = TokenFault.FOREIGN
    if use is TokenUse.FURTHER_PAGE:
        message = f"the continuous token {cause}; begin the list anew"
        return error(message, ErrorCode.INVALID_CONTINUOUS_TOKEN, token_fault=fault)
    return error(f"the snap token {cause}; leave it out to read the newest state", token_fault=fault)


def _classify(wanted: StateRequest, known: Known, *, advances: bool) -> tuple[Snapshot, TokenKind]:
    """Return the snapshot of a request's token, and how it relates to this database.

    Args:
        advances: Whether the token's own rows are not needed, so that it is neither outdated nor expired.
    """
    tenant = known.tenant
    mark = known.database.mark
    token, is_ours = parse_snap_token(wanted.snap_token, mark)
    if not (is_ours or (wanted.use is TokenUse.PAST and is_of_store(wanted.snap_token, mark, accepts_short=True))):
        return token, TokenKind.FOREIGN
    if tenant is None or not (known.is_fresh or _older_head_confirms(wanted, known, tenant, token)):
        return token, TokenKind.UNCONFIRMED
    head = tenant.reading.head
    if not head.includes(token):
        # Behind the horizon the token's whole epoch may have been collected, which does not mean that it was lost.
        return token, TokenKind.LOST if token.covers(head.horizon) else TokenKind.EXPIRED
    if advances:
        return token, TokenKind.VALID
    # A token must not keep a grant alive that has ended since (docs/adr/0020).
    times_matter = tenant.has_times and wanted.use not in _PAST_USES
    if times_matter and (token.time or _may_be_due(tenant, known) or tenant.is_outdated(token)):
        return token, TokenKind.OUTDATED
    return token, TokenKind.EXPIRED if tenant.expiry_of(token) else TokenKind.VALID


def _older_head_confirms(wanted: StateRequest, known: Known, tenant: TenantHead, token: Snapshot) -> bool:
    """Return whether a head that was not read for the call may judge its token.

    It must include the token. Any other token may be of a later write, or of a timeline that began after the head.
    """
    is_usable = known.is_leased or (wanted.use not in ROW_USES and _serves_in_outage(wanted, known, tenant))
    return is_usable and (known.earlier or tenant.reading).head.includes(token)


# --- the rules of starts and ends ---


def _may_be_due(tenant: TenantHead, known: Known) -> bool:
    return tenant.is_due if known.is_fresh else tenant.may_be_due(known.now)


def _with_time(state: State, wanted: StateRequest, known: Known, tenant: TenantHead) -> State:
    """Return a state that shows the due starts and ends as if they were applied.

    Its time is the latest possible, so nothing takes effect late. ``clock_wait_s`` ensures that nothing does so early.
    """
    reading = tenant.reading
    if known.is_fresh:
        return replace(state, snapshot=state.snapshot._replace(time=int(reading.time)))
    earliest = int(reading.earliest_time(known.now))
    latest = int(reading.latest_time(known.now))
    uncertainty = Uncertainty(earliest, _MAX_OWNER_WAIT_S if wanted.terms else inf) if earliest < latest else None
    return replace(state, snapshot=state.snapshot._replace(time=latest), uncertainty=uncertainty)


# --- the rules of an outage ---


def _serves_in_outage(wanted: StateRequest, known: Known, tenant: TenantHead) -> bool:
    return known.is_writer_lost and tenant.is_within(wanted.bound.outage_s, known.now)


def _without_head(wanted: StateRequest, known: Known, token: Snapshot, *, advances: bool) -> State | Missing:
    """Return the state for a token that no head confirms, or what must be read first.

    The store or its replica can answer at such a token, provided that the schema version is known.
    """
    use = wanted.use
    tenant = known.tenant
    version = wanted.schema_version
    age_s = None
    # A read of rows needs no schema, and so no head.
    if use not in ROW_USES:
        if tenant and _serves_in_outage(wanted, known, tenant):
            # An advancing token stands in for the head only if it misses no change that this node would show.
            if advances and not token.covers(known.earlier.head.snapshot if known.earlier else tenant.changed_at):
                return _missing_head(wanted, known)
            # During an outage, a head within the bound supplies the schema version.
            version = version or tenant.schema_version
            age_s = known.now - tenant.reading.read_at
        elif advances or not (version and known.head_error):
            # A head is needed to advance the token or to find the version. And even a request that names its version
            # tries one first, since index and cache serve only confirmed tokens.
            return _missing_head(wanted, known)
    state = State(None, token, version, age_s=age_s, is_writer_lost=skips_writer(wanted, known), is_at_token=True)
    return state if use in _PAST_USES else _unless_timed(wanted, known, state)


def _unless_timed(wanted: StateRequest, known: Known, state: State) -> State | Missing:
    """Return the state at an unconfirmed token, unless the call needs a head after all.

    It does if the tenant has timed relationships: only a head shows whether one has started or ended since the token.
    """
    # None means unknown: no head has shown times for the tenant, and the store has not been asked yet.
    has_times = (known.tenant and known.tenant.has_times) or known.has_times
    if has_times is None:
        return Missing.TIMES
    if has_times and state.age_s is not None:
        raise Unavailable("the writer cannot be reached, and the node's last head does not include the snap token")
    return _missing_head(wanted, known) if has_times or wanted.use is TokenUse.FILTER else state


def _missing_head(wanted: StateRequest, known: Known) -> Missing:
    """Return the kind of head read that a request needs, or raise if reading cannot help.

    Only a call without a fallback waits for a lost writer.
    """
    if known.head_error is not None:
        raise known.head_error.copy()
    # An owner refuses at once, so that the called node can answer instead.
    if wanted.terms is not None and known.is_writer_lost:
        raise Unavailable("it cannot reach the writer")
    has_fallback = wanted.terms or (known.tenant and known.tenant.is_within(wanted.bound.outage_s, known.now))
    return Missing.HEAD_OR_OUTAGE if has_fallback and not known.is_writer_lost else Missing.HEAD
