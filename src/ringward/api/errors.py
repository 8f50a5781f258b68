"""Maps errors to gRPC and HTTP statuses, by one table for all transports.

The message of a status is what the contract promises its clients: the name of the error code where there is one, the
text where there is none. The explanation that quotes the offending value travels beside it, as a status detail.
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

from ringward.api.observation.observation import CallRecord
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
    Unauthenticated,
    Unavailable,
)
from ringward.transport.calls import ServerCall

log = structlog.get_logger(__name__)

ERROR_DOMAIN = "ringward"
_MAX_EXPLAINED = 1_000  # characters, of up to four bytes each
_MAX_TENANTS_NAMED = 10  # of up to 129 bytes each


class EdgeStatus(NamedTuple):
    """How an error looks from outside: the gRPC code and the HTTP status."""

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
    # As for a deadline that ends while a write commits: clients know that it may have been applied, and do not repeat
    # the call by themselves, as they do after UNAVAILABLE.
    OutcomeUnknown: EdgeStatus(StatusCode.DEADLINE_EXCEEDED, 504),
    NotServed: EdgeStatus(StatusCode.UNIMPLEMENTED, 501),
    Unavailable: EdgeStatus(StatusCode.UNAVAILABLE, 503),
    StorageFailed: INTERNAL,
}


def status_of(error: AuthzError) -> EdgeStatus:
    """The status of an error: by its type, nearest ancestor first, unless its code belongs to a client's mistake.

    The contract derives the status from the code's number, and some of its codes say 404 for what is a mistake in the
    request (SUBJECT_TYPE_NOT_FOUND, ATTRIBUTE_TYPE_MISMATCH). Who is not known stays unknown whatever the number: the
    contract sends INVALID_KEY, 2022, as 401.
    """
    if error.code is not None and error.code // 1000 in (2, 4) and not isinstance(error, Unauthenticated):
        return INVALID if error.code // 1000 == 2 else NOT_FOUND
    return next(STATUSES[kind] for kind in type(error).__mro__ if kind in STATUSES)


def code_of(error: Exception) -> StatusCode:
    """The gRPC code a call fails with, whatever it fails with: what is no error of ours is a bug, and INTERNAL."""
    return status_of(error).grpc if isinstance(error, AuthzError) else StatusCode.INTERNAL


def message_of(error: AuthzError) -> str:
    """The status message. Schema errors keep their ``line:col: text`` form."""
    if isinstance(error, InvalidSchema):
        return shorten(str(error))
    if error.code is None:
        return shorten(explanation_of(error))
    return error.code.wire_name


def explanation_of(error: AuthzError) -> str:
    """What a person needs to mend the request; several lines for a schema error.

    A failing store is the operator's to mend: its text names files, and goes to the log only.
    """
    if isinstance(error, StorageFailed):
        return "the store failed; the log of the node says why"
    return error.explain() if isinstance(error, InvalidSchema) else str(error)


def reason_of(error: AuthzError) -> str:
    """The name by which a program tells errors apart: the code, or else the class."""
    return error.code.wire_name if error.code is not None else type(error).__name__


def shorten(text: str) -> str:
    """The text, its middle left out if it is longer than a client takes in trailing metadata (8 KiB in all)."""
    if len(text) <= _MAX_EXPLAINED:
        return text
    return f"{text[: _MAX_EXPLAINED // 2]} … {text[-_MAX_EXPLAINED // 2 :]}"


def rich_status(error: AuthzError) -> Status:
    """The google.rpc.Status of an error: its explanation as an ErrorInfo and, where waiting helps, a RetryInfo."""
    info = ErrorInfo(
        reason=reason_of(error),
        domain=ERROR_DOMAIN,
        metadata={"explanation": shorten(explanation_of(error))},
    )
    if status_of(error) is NOT_FOUND:  # without a code, clients match the explanation, which may quote the request
        info.metadata["code"] = "OUTSIDE_SCHEMA" if isinstance(error, OutsideSchema) else "OTHER"
    if isinstance(error, PermissionDenied) and error.tenants:
        ids_first = sorted(error.tenants, key=lambda pattern: (pattern.endswith("*"), pattern))
        info.metadata["tenants"] = " ".join(ids_first[:_MAX_TENANTS_NAMED])
    details = [_packed(info)]
    if isinstance(error, LimitExceeded) and error.retry_after_s is not None:
        retry = RetryInfo()
        retry.retry_delay.FromNanoseconds(round(error.retry_after_s * 1e9))
        details.append(_packed(retry))
    if isinstance(error, StorageFailed):
        details += _where_to_look()
    number: int = status_of(error).grpc.value[0]
    return Status(code=number, message=message_of(error), details=details)


class LimitRefusal(NamedTuple):
    """A LimitExceeded as the key of a cache: building its status would cost half as much as answering a check."""

    text: str
    retry_after_ms: int

    @property
    def error(self) -> LimitExceeded:
        """An equal error."""
        return LimitExceeded(self.text, retry_after_s=self.retry_after_ms / 1000)


def refusal_of(error: Exception) -> LimitRefusal | None:
    """None unless the error is that of a limit, after which the call may be retried."""
    if type(error) is LimitExceeded and error.retry_after_s is not None and error.code is None:
        return LimitRefusal(shorten(str(error)), ceil(error.retry_after_s * 1000))
    return None


@lru_cache(256)
def details_of(refusal: LimitRefusal) -> bytes:
    """The serialized google.rpc.Status."""
    serialized: bytes = rich_status(refusal.error).SerializeToString()
    return serialized


def fail_call(rpc: str, call: ServerCall, record: CallRecord, error: Exception) -> None:
    """End a gRPC call with the status of an error. A bug is logged: its traceback is not for clients."""
    if refusal := refusal_of(error):
        record.failed(StatusCode.RESOURCE_EXHAUSTED, error)
        call.fail(StatusCode.RESOURCE_EXHAUSTED, refusal.text, details_of(refusal), refusal.retry_after_ms)
        return
    if isinstance(error, AuthzError):
        if isinstance(error, StorageFailed):
            log.error("the store failed", method=rpc, error=str(error))
        code = status_of(error).grpc
        text = message_of(error)
        status = rich_status(error)
    else:
        log.error("call failed", method=rpc, exc_info=error)
        status = status_of_bug()
        code = StatusCode.INTERNAL
        text = status.message
    record.failed(code, error)
    call.fail(code, text, status.SerializeToString())


def status_of_bug() -> Status:
    """The status for an unexpected exception, with the request id under which the log has the details."""
    number: int = StatusCode.INTERNAL.value[0]
    return Status(code=number, message="internal error", details=_where_to_look())


def _where_to_look() -> list[PackedAny]:
    """The id by which the log names the call, as a RequestInfo."""
    call = current_call()
    return [_packed(RequestInfo(request_id=call.request_id))] if call and call.request_id else []


def _packed(message: Message) -> PackedAny:
    packed = PackedAny()
    packed.Pack(message)
    return packed
