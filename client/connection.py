"""Connects to a node over gRPC, calls its methods, and turns their errors into ``CallFailed``."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import TypeVar

import grpc
from google.protobuf.message import DecodeError, Message
from google.rpc.error_details_pb2 import ErrorInfo
from google.rpc.status_pb2 import Status
from grpc_health.v1 import health_pb2

from ringward.model.history import CHANGE_REASON, encode_reason

DEFAULT_ADDRESS = "localhost:3478"
DEFAULT_TENANT = "t1"

DEPTH = 100
"""How many levels a check may go down."""


_M = TypeVar("_M", bound=Message)


class CallFailed(Exception):
    """A call that a node refused or did not answer. The text is for people.

    reason: the name of the error, such as ``ENTITY_TYPE_NOT_FOUND``; empty if the node has not told one.
    """

    def __init__(self, text: str, code: grpc.StatusCode, reason: str = "") -> None:
        super().__init__(text)
        self.code = code
        self.reason = reason


@dataclass(frozen=True, slots=True)
class NodeAccess:
    """Where a node is, and what opens it.

    is_encrypted: use TLS, with the authorities of this system if ``ca`` is None. certificate, key: what to show to a
    node that asks for it. All three are in PEM form. server_name: whom the node's certificate is made out to, if not to
    the host. timeout_s: for each call that is no stream. reason: recorded in the history with every change.
    """

    address: str = DEFAULT_ADDRESS
    token: str = ""
    tenant: str = DEFAULT_TENANT
    is_encrypted: bool = False
    ca: bytes | None = None
    certificate: bytes | None = None
    key: bytes | None = None
    server_name: str = ""
    timeout_s: float = 30.0
    reason: str = ""


class NodeClient:
    """Calls methods of one node. tenant: the one that requests are for."""

    def __init__(self, channel: grpc.Channel, access: NodeAccess) -> None:
        self.access = access
        self.tenant = access.tenant
        self.address = access.address
        self._channel = channel
        self._timeout_s = access.timeout_s
        headers = {
            "authorization": access.token and f"Bearer {access.token}",
            CHANGE_REASON: encode_reason(access.reason),
        }
        self._metadata = tuple((name, value) for name, value in headers.items() if value)

    def acting_for(self, token: str, tenant: str) -> NodeClient:
        """A client over the same connection that shows another token, and is about another tenant."""
        return NodeClient(self._channel, replace(self.access, token=token, tenant=tenant))

    def call(self, method: str, request: Message, response: type[_M]) -> _M:
        """The answer of a method such as ``/base.v1.Permission/Check``. Raises CallFailed."""
        ask: grpc.UnaryUnaryMultiCallable[Message, _M] = self._channel.unary_unary(
            method, request_serializer=_serialized, response_deserializer=response.FromString
        )
        try:
            return ask(request, timeout=self._timeout_s, metadata=self._metadata)
        except grpc.RpcError as error:
            raise self._failure(error) from error

    def stream(self, method: str, request: Message, response: type[_M]) -> Iterator[_M]:
        """The answers of a method that streams them; there is no time limit. Raises CallFailed, also between two."""
        ask: grpc.UnaryStreamMultiCallable[Message, _M] = self._channel.unary_stream(
            method, request_serializer=_serialized, response_deserializer=response.FromString
        )
        answers = ask(request, metadata=self._metadata)
        try:
            yield from answers
        except grpc.RpcError as error:
            raise self._failure(error) from error
        finally:
            answers.cancel()

    def is_ringward(self) -> bool:
        """True for Ringward, False for Permify, which reports any service as healthy. Raises CallFailed."""
        request = health_pb2.HealthCheckRequest(service="ringward.none")
        try:
            self.call("/grpc.health.v1.Health/Check", request, health_pb2.HealthCheckResponse)
        except CallFailed as error:
            if error.code is not grpc.StatusCode.NOT_FOUND:
                raise
            return True
        return False

    def _failure(self, error: grpc.RpcError) -> CallFailed:
        code, text = error.code(), error.details() or ""
        if info := _error_info(error):
            return CallFailed(info.metadata["explanation"] or text, code, info.reason)
        match code:
            case grpc.StatusCode.UNAVAILABLE:
                text = f"{self.address} cannot be reached: {text}"
            case grpc.StatusCode.DEADLINE_EXCEEDED:
                text = f"{self.address} gave no answer within {self._timeout_s:g} s"
            case grpc.StatusCode.UNIMPLEMENTED:
                text = f"{self.address} does not have this call: {text or 'it runs another release'}"
        is_reason = text.startswith("ERROR_CODE_") and text.isidentifier()  # Permify sends the name alone
        return CallFailed(text or code.name, code, text if is_reason else "")


def channel_options(access: NodeAccess) -> Sequence[tuple[str, int | str]]:
    """The options of a gRPC channel to the node."""
    return [
        ("grpc.enable_http_proxy", 0),
        ("grpc.max_receive_message_length", -1),
        *([("grpc.ssl_target_name_override", access.server_name)] if access.server_name else []),
    ]


@contextmanager
def connected(access: NodeAccess) -> Iterator[NodeClient]:
    """A client while the context lasts. Nothing is sent before its first call."""
    options = channel_options(access)
    if access.is_encrypted:
        credentials = grpc.ssl_channel_credentials(access.ca, access.key, access.certificate)
        channel = grpc.secure_channel(access.address, credentials, options)
    else:
        channel = grpc.insecure_channel(access.address, options)
    with channel:
        yield NodeClient(channel, access)


def _serialized(message: Message) -> bytes:
    return message.SerializeToString()


def _error_info(error: grpc.RpcError) -> ErrorInfo | None:
    """What a Ringward node says of an error beside its status."""
    metadata: dict[str, bytes] = dict(error.trailing_metadata() or ())  # type: ignore[arg-type]  # pairs, untyped
    info = ErrorInfo()
    try:
        details = Status.FromString(metadata.get("grpc-status-details-bin", b"")).details
        return info if any(packed.Unpack(info) for packed in details) else None
    except DecodeError:
        return None
