"""Calls a node by gRPC or in the same process, for validation and quickstart."""

from __future__ import annotations

from typing import Protocol

import grpc.aio
from google.protobuf import message_factory
from google.protobuf.message import Message

from ringward.api.services import Services
from ringward.model.errors import AuthzError, InvalidRequest, Unavailable
from ringward.proto.served import SERVICE_FILES

CHECK = "/base.v1.Permission/Check"
LOOKUP_ENTITY = "/base.v1.Permission/LookupEntity"
LOOKUP_SUBJECT = "/base.v1.Permission/LookupSubject"
LOOKUP_SUBJECTS = "/ringward.v1.Lookup/Subjects"
WRITE_SCHEMA = "/base.v1.Schema/Write"
WRITE_DATA = "/base.v1.Data/Write"

_TIMEOUT_S = 30.0


class ServiceClient(Protocol):
    """A server, behind a socket or in this process."""

    async def answer(self, method: str, request: Message) -> Message:
        """Call a method named ``/base.v1.Service/Method``, and return its response.

        Raises NotImplementedError for a method the server does not have, else AuthzError.
        """
        ...


class InProcessClient:
    """Services in this process, without any transport."""

    def __init__(self, services: Services) -> None:
        self._services = services

    async def answer(self, method: str, request: Message) -> Message:
        """See ``ServiceClient``."""
        if method not in self._services.endpoints:
            raise NotImplementedError(method)
        return await self._services.answer(method, request)


class GrpcClient:
    """A server behind a gRPC channel, which the caller opens and closes."""

    def __init__(self, channel: grpc.aio.Channel) -> None:
        self._channel = channel

    async def answer(self, method: str, request: Message) -> Message:
        """See ``ServiceClient``; a refusal by the server becomes an InvalidRequest with its text."""
        call = self._channel.unary_unary(
            method,
            request_serializer=type(request).SerializeToString,
            response_deserializer=_response_type(method).FromString,
        )
        try:
            response: Message = await call(request, timeout=_TIMEOUT_S, wait_for_ready=True)
        except grpc.aio.AioRpcError as error:
            raise _error_of(error, method) from error
        return response


def _response_type(method: str) -> type[Message]:
    _, service, name = method.split("/")
    services = {found.full_name: found for file in SERVICE_FILES for found in file.services_by_name.values()}
    descriptor = services[service].methods_by_name[name]
    return message_factory.GetMessageClass(descriptor.output_type)


def _error_of(error: grpc.aio.AioRpcError, method: str) -> AuthzError | NotImplementedError:
    text = error.details() or error.code().name
    if error.code() is grpc.StatusCode.UNIMPLEMENTED:
        return NotImplementedError(method)
    kind = Unavailable if error.code() is grpc.StatusCode.UNAVAILABLE else InvalidRequest
    return kind(f"{method}: {text}")
