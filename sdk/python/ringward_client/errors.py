"""The client's exceptions, and their translation from gRPC statuses."""

from __future__ import annotations

import math
import re
from contextlib import suppress
from enum import Enum
from typing import Any

import grpc
from google.protobuf.message import DecodeError

from .contract import message

TRANSIENT = frozenset({
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.RESOURCE_EXHAUSTED,
    grpc.StatusCode.ABORTED,
    grpc.StatusCode.CANCELLED,
    grpc.StatusCode.INTERNAL,
})  # fmt: skip
"""The status codes of failures that may be temporary."""

# The wire has no codes for these cases, only texts: of nodes, of gRPC and, as HTTP statuses, of proxies.
_is_oversized = re.compile(r"larger than max|metadata size exceeds|header with status: (413|431)").search
_is_broken = re.compile(r"Stream removed|header with status: 5\d\d").search
_is_malformed_reference = re.compile(
    r"(invalid \S+: embedded message failed validation \| caused by: )*"
    r"invalid ((Entity|Subject|Tuple|RelationReference)(Filter)?\.(Id|Type|Relation)|\w+\.EntityType): "
).match
_resume_point = re.compile(r"; go on from the snap token (\S+)$").search


class TokenRefusal(Enum):
    """Why a node has refused a snap token; the values are detail codes."""

    LOST = "TOKEN_LOST"
    FOREIGN = "TOKEN_FOREIGN"
    EXPIRED = "TOKEN_EXPIRED"
    ERASED = "TOKEN_ERASED"


class Denied(Exception):
    """``require`` was answered with a denial."""


class InvalidReference(ValueError):
    """The text of an entity, subject or relationship is malformed, so nothing was written."""


class TooMany(Exception):
    """A lookup has more results than its limit."""


class CallFailed(Exception):
    """A node refused a call or did not answer it.

    This is never a verdict.

    Attributes:
        reason: The name of the error, such as ``ERROR_CODE_SCHEMA_NOT_FOUND``; empty if the node sent none.
        retry_after_s: Set if the node refused the call because it is busy.
        detail_code: Narrows the reason, as ``OUTSIDE_SCHEMA`` does; empty if the node sent none.
    """

    detail_code = ""

    def __init__(self, text: str, code: grpc.StatusCode, reason: str = "", retry_after_s: float | None = None) -> None:
        super().__init__(text)
        self.code = code
        self.reason = reason
        self.retry_after_s = retry_after_s

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (str(self), self.code, self.reason, self.retry_after_s), {"detail_code": self.detail_code}


class Unavailable(CallFailed):
    """The service is unreachable, overloaded, failing or too slow.

    A change may have been applied all the same.
    """


class PreconditionFailed(CallFailed):
    """A precondition of a change does not hold, so nothing was written."""


class TooLarge(CallFailed):
    """The request, or the work it takes, exceeds a limit of the node or of a proxy.

    Retrying does not help.
    """


class RefusedReference(CallFailed, InvalidReference):
    """An ``InvalidReference`` that the node found."""


def failure_of(error: grpc.RpcError, *, address: str, timeout_s: float) -> CallFailed:
    """Return the exception for a failed call, with the node's explanation if it sent one."""
    code = error.code()
    text = error.details() or ""
    if info := _detail(error, "google.rpc.ErrorInfo"):
        retry = _detail(error, "google.rpc.RetryInfo")
        retry_after_s = retry.retry_delay.seconds + retry.retry_delay.nanos / 1e9 if retry else None
        text = info.metadata["explanation"] or text
        # RESOURCE_EXHAUSTED is temporary if the node says when to retry or where to resume a watch. Otherwise the
        # request itself exceeds a limit.
        is_over_limit = code is grpc.StatusCode.RESOURCE_EXHAUSTED and not retry and not _resume_point(text)
        is_over_limit |= info.reason.startswith("ERROR_CODE_MAX_")
        failure = (TooLarge if is_over_limit else _class_of(code, text))(text, code, info.reason, retry_after_s)
        failure.detail_code = info.metadata["code"]
        return failure
    # Without the node's details the status may come from gRPC or a proxy, so add the address to the text.
    match code:
        case grpc.StatusCode.UNAVAILABLE:
            text = f"{address} cannot be reached: {text}"
        case grpc.StatusCode.DEADLINE_EXCEEDED:
            text = f"{address} gave no answer " + (f"within {timeout_s:g} s" if timeout_s < math.inf else "in time")
        case grpc.StatusCode.UNIMPLEMENTED:
            text = f"{address} does not have this call: {text or 'it runs another release'}"
    is_reason = text.startswith("ERROR_CODE_") and text.isidentifier()  # Permify sends the name alone
    return _class_of(code, text)(text or code.name, code, text if is_reason else "")


def is_outside_schema(error: CallFailed) -> bool:
    """Return whether a check, lookup or filter failed because the schema lacks its type or permission.

    It is False if the tenant has no schema at all.
    """
    return error.detail_code == "OUTSIDE_SCHEMA"


def token_refusal(error: CallFailed) -> TokenRefusal | None:
    """Return why a node refused a snap token; None for any other failure, or a cause that this client doesn't know."""
    return next((each for each in TokenRefusal if each.value == error.detail_code), None)


def is_lost_token(error: CallFailed) -> bool:
    """Return whether a node refused a snap token because its database lacks writes that the token includes."""
    return token_refusal(error) is TokenRefusal.LOST


def resume_token(error: CallFailed) -> str:
    """Return the snap token with which a node has ended a watch that it had accepted; empty for any other failure."""
    found = _resume_point(str(error))
    return found[1] if found else ""


def _class_of(code: grpc.StatusCode, text: str) -> type[CallFailed]:
    match code:
        case grpc.StatusCode.FAILED_PRECONDITION:
            return PreconditionFailed
        case grpc.StatusCode.INVALID_ARGUMENT if _is_malformed_reference(text):
            return RefusedReference
        case grpc.StatusCode.RESOURCE_EXHAUSTED | grpc.StatusCode.UNKNOWN if _is_oversized(text):
            return TooLarge
        case grpc.StatusCode.UNKNOWN if _is_broken(text):
            return Unavailable
    return Unavailable if code in TRANSIENT else CallFailed


def _detail(error: Any, name: str) -> Any:
    """Return the status detail of that type, or None."""
    encoded = next((value for key, value in error.trailing_metadata() or () if key == "grpc-status-details-bin"), b"")
    with suppress(DecodeError):
        for packed in message("google.rpc.Status").FromString(encoded).details:
            if packed.type_url.endswith(f"/{name}"):
                return message(name).FromString(packed.value)
    return None
