"""Converts terms and errors to messages between nodes, and back."""

from __future__ import annotations

from functools import lru_cache

from ringward.cluster.invoker.state.state import PeerTerms
from ringward.model.current_call import StalenessBound
from ringward.model.errors import (
    AuthzError,
    ErrorCode,
    FailedPrecondition,
    InvalidRequest,
    LimitExceeded,
    NotFound,
    OutsideSchema,
    RuleFailed,
    StorageFailed,
    TokenFault,
    Unavailable,
)
from ringward.model.snapshot import DatabaseId, Snapshot
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb

_KINDS: dict[str, type[AuthzError]] = {
    "FailedPrecondition": FailedPrecondition,
    "InvalidRequest": InvalidRequest,
    "LimitExceeded": LimitExceeded,
    "NotFound": NotFound,
    "StorageFailed": StorageFailed,
}
_CODES = {code.value: code for code in ErrorCode}
_TOKEN_FAULTS = {fault.value: fault for fault in TokenFault}
_CACHED_TERMS = 1_000  # the calls of one tenant at one head share theirs


@lru_cache(_CACHED_TERMS)
def encode_terms(terms: PeerTerms) -> bytes:
    """Serialize terms."""
    return pb.Terms(
        database=terms.database._asdict(),
        head=snapshot_to_proto(terms.head) if terms.head else None,
        schema_version=terms.schema_version,
        max_staleness_s=terms.bound.usual_s,
        max_outage_staleness_s=terms.bound.outage_s,
        advances_tokens=terms.advances_tokens,
        accepts_lease=terms.accepts_lease,
        last_head=snapshot_to_proto(terms.last_head) if terms.last_head else None,
    ).SerializeToString()


@lru_cache(_CACHED_TERMS)
def decode_terms(raw: bytes) -> PeerTerms:
    """Parse serialized terms, or raise DecodeError."""
    terms = pb.Terms.FromString(raw)
    return PeerTerms(
        DatabaseId(terms.database.mark, terms.database.timeline),
        snapshot_from_proto(terms.head) if terms.HasField("head") else None,
        terms.schema_version,
        StalenessBound(terms.max_staleness_s, terms.max_outage_staleness_s),
        terms.advances_tokens,
        terms.accepts_lease,
        snapshot_from_proto(terms.last_head) if terms.HasField("last_head") else None,
    )


def snapshot_to_proto(snapshot: Snapshot) -> pb.Snapshot:
    """Convert a snapshot to a message. Its ``erasures`` are left out, so a peer would refuse to read across them."""
    return pb.Snapshot(
        xmin=snapshot.xmin,
        xmax=snapshot.xmax,
        in_progress=snapshot.in_progress,
        time=snapshot.time,
        epoch=snapshot.epoch,
        late=snapshot.late,
    )


def snapshot_from_proto(snapshot: pb.Snapshot) -> Snapshot:
    """Convert a message to a snapshot."""
    return Snapshot(
        snapshot.xmin,
        snapshot.xmax,
        frozenset(snapshot.in_progress),
        snapshot.time,
        snapshot.epoch,
        tuple(snapshot.late),
    )


def error_to_proto(error: AuthzError) -> pb.Error:
    """Convert an error to a message, replacing characters that are not valid Unicode."""
    kind = next((name for name, known in _KINDS.items() if isinstance(error, known)), "Unavailable")
    fault = error.token_fault if isinstance(error, InvalidRequest) else None
    return pb.Error(
        kind=kind,
        message=str(error).encode(errors="replace").decode(),
        code=error.code or 0,
        is_outside_schema=isinstance(error, OutsideSchema),
        is_rule_failure=isinstance(error, RuleFailed),
        token_fault=fault.value if fault else "",
    )


def error_from_proto(message: pb.Error) -> AuthzError:
    """Convert a message to an error; an unknown kind becomes Unavailable."""
    kind = _KINDS.get(message.kind, Unavailable)
    if message.is_outside_schema:
        kind = OutsideSchema
    elif message.is_rule_failure:
        kind = RuleFailed
    error = kind(message.message, _CODES.get(message.code))
    if isinstance(error, InvalidRequest):
        error.token_fault = _TOKEN_FAULTS.get(message.token_fault)
    return error
