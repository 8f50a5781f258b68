"""Maps errors to gRPC and HTTP statuses, by one table for all transports.

The message of a status is what the contract promises its clients: the name of the error code where there is one, the
text where there is none. The explanation that quotes the offending value travels beside it, as a status detail.

Over gRPC a status travels in headers, which proxies and clients limit. ``grpc_status`` shortens its texts to fit.
"""

from __future__ import annotations

from functools import lru_cache
from math import ceil
from typing import NamedTuple

import structlog
from google.protobuf.any_pb2 import Any as PackedAny
from google.protobuf.message import Message
from google.rpc.error_details_pb2 import ErrorInfo, RequestInfo, RetryInfo
from google.rpc.status_pb2 import Status
from grpc import StatusCode

from ringward.api.observation.observation import RecordedCall
from ringward.model.current_call import current_call
from ringward.model.errors import (
    AuthzError,
    Conflict,
    DeadlineExceeded,
    FailedPrecondition,
    InvalidRequest,
    InvalidSchema,
    LimitExceeded,
    NotFound,
    NotServed,
    OutcomeUnknown,
    OutsideSchema,
    PermissionDenied,
    StorageFailed,
    TablesMismatch,
    Unauthenticated,
    Unavailable,
)
from ringward.transport.calls import ServerCall

log = structlog.get_logger(__name__)

ERROR_DOMAIN = "ringward"
_MAX_EXPLAINED = 1_000  # characters, of up to four bytes each
_MAX_TENANTS_NAMED = 10  # of up to 129 bytes each
_MAX_STATUS_BYTES = 3_900
"""The limit for the message and the details of a gRPC status, as they are encoded in headers.

With the other headers they fit into 4 KiB, which is nginx's default buffer. nginx takes a larger response for a failure
of the node, so a few bad requests would make it drop every node.
"""
_UNESCAPED = bytes(range(0x20, 0x7F)).replace(b"%", b"")  # Source: gRPC over HTTP/2, "Percent-Encoded"


class EdgeStatus(NamedTuple):
    """The gRPC code and the HTTP status of an error."""

    grpc: StatusCode
    http: int


INVALID = EdgeStatus(StatusCode.INVALID_ARGUMENT, 400)
NOT_FOUND = EdgeStatus(StatusCode.NOT_FOUND, 404)
INTERNAL = EdgeStatus(StatusCode.INTERNAL, 500)

STATUSES: dict[type[AuthzError], EdgeStatus] = {
    AuthzError: INTERNAL,
    InvalidRequest: INVALID,
    Unauthenticated: EdgeStatus(StatusCode.UNAUTHENTICATED, 401),
    PermissionDenied: EdgeStatus(StatusCode.PERMISSION_DENIED, 403),
    NotFound: NOT_FOUND,
    Conflict: INVALID,
    FailedPrecondition: EdgeStatus(StatusCode.FAILED_PRECONDITION, 409),  # 412 is for conditions in HTTP headers
    LimitExceeded: EdgeStatus(StatusCode.RESOURCE_EXHAUSTED, 429),
    DeadlineExceeded: EdgeStatus(StatusCode.DEADLINE_EXCEEDED, 504),
    # Not UNAVAILABLE, which clients retry by themselves. They know that a write may have been applied after
    # DEADLINE_EXCEEDED.
    OutcomeUnknown: EdgeStatus(StatusCode.DEADLINE_EXCEEDED, 504),
    NotServed: EdgeStatus(StatusCode.UNIMPLEMENTED, 501),
    Unavailable: EdgeStatus(StatusCode.UNAVAILABLE, 503),
    StorageFailed: INTERNAL,
}


def status_of(error: AuthzError) -> EdgeStatus:
    """Return the status of an error: by its code if that marks a client error, else by its nearest listed type.

    The contract derives the status from the code's number: 2xxx gives 400, and 4xxx gives 404. So some mistakes in a
    request give 404 (SUBJECT_TYPE_NOT_FOUND, ATTRIBUTE_TYPE_MISMATCH). Unauthenticated keeps its status whatever the
    number: the contract sends INVALID_KEY, 2022, as 401.
    """
    if error.code is not None and error.code // 1000 in (2, 4) and not isinstance(error, Unauthenticated):
        return INVALID if error.code // 1000 == 2 else NOT_FOUND
    return next(STATUSES[kind] for kind in type(error).__mro__ if kind in STATUSES)


def code_of(error: Exception) -> StatusCode:
    """Return the gRPC code for any exception; one that is not an AuthzError is a bug, and gives INTERNAL."""
    return status_of(error).grpc if isinstance(error, AuthzError) else StatusCode.INTERNAL


def message_of(error: AuthzError, max_characters: int = _MAX_EXPLAINED) -> str:
    """Return the status message of an error.

    Schema errors keep their ``line:col: text`` form.
    """
    if isinstance(error, InvalidSchema):
        return shorten(str(error), max_characters)
    if error.code is None:
        return shorten(explanation_of(error), max_characters)
    return error.code.wire_name


def explanation_of(error: AuthzError) -> str:
    """Return the text that a person needs to fix the request; several lines for a schema error.

    The text of a storage failure is for the operator: it names files, and goes only to the log.
    """
    if isinstance(error, TablesMismatch):
        return "the database lacks the tables of this node's release; in a rollback, call a node of the earlier release"
    if isinstance(error, StorageFailed):
        return "the store failed; the log of the node says why"
    return error.explain() if isinstance(error, InvalidSchema) else str(error)


def reason_of(error: AuthzError) -> str:
    """Return the machine-readable name of an error: that of its code, or else of its class."""
    return error.code.wire_name if error.code is not None else type(error).__name__


def shorten(text: str, max_characters: int = _MAX_EXPLAINED) -> str:
    """Cut the middle out of a long text: an error starts with what is wrong, and ends with what to do."""
    if len(text) <= max_characters:
        return text
    half = max_characters // 2
    return f"{text[:half]} … {text[len(text) - half :]}"


def rich_status(error: AuthzError, max_characters: int = _MAX_EXPLAINED) -> Status:
    """Return the google.rpc.Status of an error, with an ErrorInfo and, where waiting helps, a RetryInfo."""
    info = ErrorInfo(
        reason=reason_of(error),
        domain=ERROR_DOMAIN,
        metadata={"explanation": shorten(explanation_of(error), max_characters)},
    )
    if status_of(error) is NOT_FOUND:
        # Without a code, clients would match the explanation, which may quote the request.
        info.metadata["code"] = "OUTSIDE_SCHEMA" if isinstance(error, OutsideSchema) else "OTHER"
    if isinstance(error, InvalidRequest) and error.token_fault:
        info.metadata["code"] = error.token_fault.value
    if isinstance(error, PermissionDenied) and error.tenants:
        ids_first = sorted(error.tenants, key=lambda pattern: (pattern.endswith("*"), pattern))
        info.metadata["tenants"] = " ".join(ids_first[:_MAX_TENANTS_NAMED])
    details = [_packed(info)]
    if isinstance(error, LimitExceeded) and error.retry_after_s is not None:
        retry = RetryInfo()
        retry.retry_delay.FromNanoseconds(round(error.retry_after_s * 1e9))
        details.append(_packed(retry))
    if isinstance(error, StorageFailed):
        details += _request_info()
    number: int = status_of(error).grpc.value[0]
    return Status(code=number, message=message_of(error, max_characters), details=details)


def grpc_status(error: AuthzError) -> tuple[str, bytes]:
    """Return the message and the serialized google.rpc.Status of an error, within ``_MAX_STATUS_BYTES``.

    One character can take over 20 bytes there: it is percent-encoded in the message, and twice in the base64 details.
    """
    max_characters = _MAX_EXPLAINED
    while True:
        status = rich_status(error, max_characters)
        details: bytes = status.SerializeToString()
        if not max_characters or _header_bytes(status.message, details) <= _MAX_STATUS_BYTES:
            return status.message, details
        max_characters = max_characters * 3 // 4


class LimitRefusal(NamedTuple):
    """A LimitExceeded in hashable form, so that its status can be cached.

    Building the status would cost half as much as answering a check.
    """

    text: str
    retry_after_ms: int

    @property
    def error(self) -> LimitExceeded:
        """The equivalent error."""
        return LimitExceeded(self.text, retry_after_s=self.retry_after_ms / 1000)


def refusal_of(error: Exception) -> LimitRefusal | None:
    """Return the refusal for a LimitExceeded that says when to retry and has no code, else None."""
    if type(error) is LimitExceeded and error.retry_after_s is not None and error.code is None:
        return LimitRefusal(shorten(str(error)), ceil(error.retry_after_s * 1000))
    return None


def details_of(refusal: LimitRefusal) -> bytes:
    """Return the serialized google.rpc.Status of a refusal."""
    return _refusal_status(refusal)[1]


def fail_call(rpc: str, call: ServerCall, record: RecordedCall, error: Exception) -> None:
    """End a gRPC call with the status of an error.

    A bug is logged, and its traceback is not sent to the client.
    """
    if refusal := refusal_of(error):
        record.failed(StatusCode.RESOURCE_EXHAUSTED, error)
        call.fail(StatusCode.RESOURCE_EXHAUSTED, *_refusal_status(refusal), refusal.retry_after_ms)
        return
    if isinstance(error, AuthzError):
        if isinstance(error, StorageFailed):
            log.error("the store failed", method=rpc, error=str(error))
        code = status_of(error).grpc
        text, details = grpc_status(error)
    else:
        log.error("call failed", method=rpc, exc_info=error)
        status = status_of_bug()
        code = StatusCode.INTERNAL
        text = status.message
        details = status.SerializeToString()
    record.failed(code, error)
    call.fail(code, text, details)


def status_of_bug() -> Status:
    """Return the status for an unexpected exception, with the request id under which the log has the details."""
    number: int = StatusCode.INTERNAL.value[0]
    return Status(code=number, message="internal error", details=_request_info())


@lru_cache(256)
def _refusal_status(refusal: LimitRefusal) -> tuple[str, bytes]:
    return grpc_status(refusal.error)


def _header_bytes(message: str, details: bytes) -> int:
    """Return the size of the percent-encoded message and the base64 details."""
    text = message.encode()
    escaped = len(text.translate(None, _UNESCAPED))
    return len(text) + 2 * escaped + ceil(len(details) * 4 / 3)


def _request_info() -> list[PackedAny]:
    """Return the current request id as a RequestInfo detail, if there is one."""
    request_id = current_call().request_id
    return [_packed(RequestInfo(request_id=request_id))] if request_id else []


def _packed(message: Message) -> PackedAny:
    packed = PackedAny()
    packed.Pack(message)
    return packed
