"""Chooses the state at which a request is answered: database, snapshot and schema version.

``choose_state`` holds all rules about snap tokens, staleness, starts and ends, erasure and forwarding
(docs/design/consistency.md). It does no I/O: ``snapshot_resolver.py`` does the read that it names, and calls it again.
"""

from __future__ import annotations

from dataclasses import replace
from enum import Enum, auto
from functools import lru_cache
from typing import NamedTuple

from ringward.cluster.invoker.head_tracker import HeadReading, TenantHead
from ringward.model.check import value_class
from ringward.model.current_call import EXACT, StalenessBound
from ringward.model.errors import AuthzError, ErrorCode, InvalidRequest, NotFound, SnapshotExpired, Unavailable
from ringward.model.snapshot import DatabaseId, Snapshot, decode_snap_token, is_of_permify, is_of_store

_MAX_CACHED_TOKEN = 200  # characters


class TokenUse(Enum):
    """What a request means by its snap token."""

    QUESTION = auto()  # its data, or the newest if the node advances tokens or its data is gone
    FURTHER_PAGE = auto()  # its data, unless a relationship has started or ended since
    AT_LEAST = auto()  # the newest data
    PAST = auto()  # its data, whatever has happened since
    ROWS = auto()  # as PAST, for a read of the store that needs no schema
    CURRENT_ROWS = auto()  # as ROWS, unless a relationship has started or ended since


_OF_ROWS = (TokenUse.ROWS, TokenUse.CURRENT_ROWS)
_OF_STORED = (TokenUse.PAST, *_OF_ROWS)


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


@value_class
class Known:
    """What a node knows for a request. is_fresh: the tenant's head was read after the call arrived.

    replicated: see ``HeadTracker.shown_by_replica``. The last three are the outcomes of the request's reads.
    """

    database: DatabaseId
    tenant: TenantHead | None
    is_fresh: bool
    now: float = 0.0
    is_writer_lost: bool = False
    replicated: HeadReading | None = None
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


class Missing(Enum):
    """What must be read before the state can be chosen."""

    HEAD = auto()
    HEAD_OR_OUTAGE = auto()  # the head, unless the writer turns out to be lost
    TIMES = auto()  # whether the token's snapshot has timed relationships
    TRANSITION = auto()  # see ``HeadTracker.after_transition``
    ALL_TRANSITIONS = auto()  # see ``HeadTracker.without_due``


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
    chosen = None
    if wanted.snap_token and not wanted.is_token_expired:
        chosen = _for_token(wanted, known, advances_tokens=advances_tokens)
    if chosen is None:
        chosen = _at_head(wanted, known, is_token_replaced=bool(wanted.snap_token))
    if not isinstance(chosen, State) or chosen.schema_version or wanted.use in _OF_ROWS:
        return chosen
    if known.is_fresh:
        raise no_schema(wanted.tenant)
    return _missing_head(wanted, known)


def retry_of(wanted: StateRequest, state: State, error: AuthzError) -> StateRequest | None:
    """The request to try after work at a state has failed, as when the tenant was deleted meanwhile; None for none.

    Work that fails without the writer runs again as an exact call, since a writer that counts as lost may be just slow.
    """
    is_expired = isinstance(error, SnapshotExpired)
    if wanted.terms is not None and wanted.terms.schema_version:
        return None
    if is_expired and state.is_at_token:
        return replace(wanted, is_token_expired=True) if wanted.use is TokenUse.QUESTION else None
    is_gone = is_expired or (isinstance(error, NotFound) and state.age_s is not None)
    needs_writer = state.is_writer_lost and isinstance(error, Unavailable)
    return replace(wanted, bound=EXACT, is_retry=True) if (is_gone or needs_writer) and not wanted.is_retry else None


def has_reached(tenant: TenantHead, terms: PeerTerms, snap_token: str) -> bool:
    """Whether an owner knows a tenant at the snapshot that the called node has chosen, or at a later one."""
    if tenant.database != terms.database or not terms.schema_version:
        return False
    return tenant.reading.head.snapshot.covers(terms.head or _parse(snap_token, terms.database.mark)[0])


def no_schema(tenant: str) -> NotFound:
    """The error for a tenant that never wrote a schema."""
    return NotFound(f"tenant {tenant!r} has no schema", ErrorCode.SCHEMA_NOT_FOUND)


def _at_head(wanted: StateRequest, known: Known, *, is_token_replaced: bool = False) -> State | Missing:
    tenant, is_lost = known.tenant, known.is_writer_lost
    if tenant is None or not (known.is_fresh or tenant.is_within(wanted.bound.limit_s(is_lost), known.now)):
        return _missing_head(wanted, known)
    version = wanted.schema_version or tenant.schema_version
    if not known.is_fresh:
        reading = known.replicated or tenant.reading
        age_s = known.now - reading.read_at
        return State(tenant.database, reading.head.snapshot, version, is_token_replaced, age_s, is_lost)
    snapshot = tenant.reading.head.snapshot
    if tenant.is_due:
        if wanted.use in _OF_STORED:  # stored rows and the history show a start or an end once it is applied
            return Missing.ALL_TRANSITIONS
        if not known.has_waited:
            return Missing.TRANSITION
        snapshot = snapshot._replace(time=int(tenant.reading.time))
    return State(tenant.database, snapshot, version, is_token_replaced)


def _for_token(wanted: StateRequest, known: Known, *, advances_tokens: bool) -> State | Missing | None:
    """None if the head replaces the token."""
    use, tenant, token = wanted.use, known.tenant, _own_token(wanted, known.database.mark)
    if token is None:
        return None
    advances = use is TokenUse.AT_LEAST or (advances_tokens and use is TokenUse.QUESTION)
    if tenant is None or not known.is_fresh:
        return _for_unconfirmed_token(wanted, known, token, advances=advances)
    is_covered = tenant.reading.head.snapshot.covers(token)
    if advances and is_covered:
        return _at_head(wanted, known)
    is_outdated = tenant.has_times and (token.time or tenant.is_due or tenant.is_outdated(token) or not is_covered)
    if use is TokenUse.AT_LEAST or (is_outdated and use not in (TokenUse.PAST, TokenUse.ROWS)):
        return None
    if is_covered and (expiry := tenant.expiry_of(token)):
        if use is TokenUse.QUESTION:
            return None
        raise SnapshotExpired(expiry)
    version = wanted.schema_version or tenant.schema_version
    return State(tenant.database if is_covered else None, token, version, is_at_token=True)


def _for_unconfirmed_token(wanted: StateRequest, known: Known, token: Snapshot, *, advances: bool) -> State | Missing:
    """An older head serves in an outage only, since the token may be of a timeline that began after it."""
    use, tenant, version, age_s = wanted.use, known.tenant, wanted.schema_version, None
    if use not in _OF_ROWS:
        if known.is_writer_lost and tenant is not None and tenant.is_within(wanted.bound.outage_s, known.now):
            if advances and (known.replicated or tenant.reading).head.snapshot.covers(token):
                return _at_head(wanted, known)
            version, age_s = version or tenant.schema_version, known.now - tenant.reading.read_at
        elif advances or not (version and known.head_error):  # with both given, a replica can answer without a head
            return _missing_head(wanted, known)
    if use not in (TokenUse.PAST, TokenUse.ROWS):
        has_times = (tenant is not None and tenant.has_times) or known.has_times
        if has_times is None:
            return Missing.TIMES
        if has_times and age_s is not None:
            raise Unavailable("the writer cannot be reached, which a snap token needs in a tenant with times")
        if has_times or use is TokenUse.AT_LEAST:
            return _missing_head(wanted, known)
    is_lost = known.is_writer_lost and wanted.bound != EXACT
    return State(None, token, version, age_s=age_s, is_writer_lost=is_lost, is_at_token=True)


def _on_terms(wanted: StateRequest, terms: PeerTerms, known: Known) -> State | Missing:
    """The called node's state, or for a call at the head the owner's later head, at which its cache hits."""
    tenant, version = known.tenant, terms.schema_version
    if tenant is None or known.is_writer_lost or not has_reached(tenant, terms, wanted.snap_token):
        if known.is_fresh:
            raise Unavailable("its database is behind the snapshot of the called node")
        return _missing_head(wanted, known)
    snapshot = terms.head or _parse(wanted.snap_token, terms.database.mark)[0]
    has_same_schema = wanted.schema_version or tenant.schema_version == version
    if terms.head and has_same_schema and not (snapshot.time or known.replicated or tenant.may_be_due(known.now)):
        return State(tenant.database, tenant.reading.head.snapshot, version)
    if expiry := tenant.expiry_of(snapshot):
        raise SnapshotExpired(expiry)
    return State(tenant.database, snapshot, version, is_at_token=terms.head is None)


def _missing_head(wanted: StateRequest, known: Known) -> Missing:
    """Only a call with no other way to an answer waits for a writer that is lost."""
    if known.head_error is not None:
        raise known.head_error
    if wanted.terms is not None and known.is_writer_lost:
        raise Unavailable("it cannot reach the writer")
    has_fallback = wanted.terms or (known.tenant and known.tenant.is_within(wanted.bound.outage_s, known.now))
    return Missing.HEAD_OR_OUTAGE if has_fallback and not known.is_writer_lost else Missing.HEAD


def _own_token(wanted: StateRequest, mark: int) -> Snapshot | None:
    """The snapshot of the token; None for that of another database, if the head may replace it."""
    text, use = wanted.snap_token, wanted.use
    token, is_ours = _parse(text, mark)
    if is_ours or (use is TokenUse.PAST and is_of_store(text, mark, accepts_short=True)):
        return token
    if use is TokenUse.FURTHER_PAGE:
        message = "the continuous token was given by another database; begin the list anew"
        raise InvalidRequest(message, ErrorCode.INVALID_CONTINUOUS_TOKEN)
    if use is TokenUse.PAST or (use in _OF_ROWS and not is_of_permify(text)):
        raise InvalidRequest("the snap token was given by another database; leave it out to read the newest state")
    return None


def _parse(snap_token: str, mark: int) -> tuple[Snapshot, bool]:
    return (_parse_cached if len(snap_token) <= _MAX_CACHED_TOKEN else _parse_cached.__wrapped__)(snap_token, mark)


@lru_cache(4_096)
def _parse_cached(snap_token: str, mark: int) -> tuple[Snapshot, bool]:
    return decode_snap_token(snap_token), is_of_store(snap_token, mark)
