"""Describes a server's own API, so that tools such as grpcurl and ghz need no files."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from functools import cache
from typing import Any

from google.protobuf import descriptor_pool, text_format
from google.protobuf.descriptor import FileDescriptor
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.message import DecodeError, Message
from grpc_reflection.v1alpha import reflection
from grpc_reflection.v1alpha.reflection_pb2 import DESCRIPTOR, ServerReflectionRequest

from ringward.api.limits.admission import AdmissionControl, CallOrigin
from ringward.model.errors import InvalidRequest
from ringward.transport.calls import Handle, ServerCall

IDLE_S = 60.0
_V1_FILE = "grpc/reflection/v1/reflection.proto"


class Reflection:
    """Handles reflection streams for the services of these names.

    A stream is admitted like any call when it opens. From then on it mostly waits, so it releases its slot at once, and
    ends after IDLE_S without a request.
    """

    def __init__(self, names: Sequence[str], admission: AdmissionControl) -> None:
        # Typed as Any, since the library has no types for its asynchronous servicer.
        self._servicer: Any = reflection.aio.ReflectionServicer(names, pool=_Symbols())
        self._admission = admission

    def handler(self, rpc: str) -> Handle:
        """Return the handler of the reflection method, under one of its full names.

        The handler raises as ``AdmissionControl.admitted``, and InvalidRequest.
        """

        async def handle(call: ServerCall) -> None:
            async with self._admission.admitted(CallOrigin(rpc, call.header("authorization"))):
                pass
            async with (
                aclosing(_requests(call)) as requests,
                aclosing(self._servicer.ServerReflectionInfo(requests, None)) as responses,
            ):
                async for response in responses:
                    await call.send(response.SerializeToString())

        return handle


async def _requests(call: ServerCall) -> AsyncGenerator[Message]:
    raw = call.take_message()
    while raw is not None:
        try:
            request = ServerReflectionRequest.FromString(raw)
        except DecodeError as error:
            raise InvalidRequest("the body is not a ServerReflectionRequest message") from error
        yield request
        try:
            async with asyncio.timeout(IDLE_S):
                raw = await call.next()
        except TimeoutError:
            return


class _Symbols:
    """The default descriptor pool, extended with version 1 of reflection, and to find methods by name.

    The library's own pool does not find methods. ghz asks for them, and servers in other languages answer.
    """

    def __init__(self) -> None:
        self._pool = descriptor_pool.Default()
        self._v1_pool = _reflection_v1_pool()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._pool, name)

    def FindFileByName(self, name: str) -> FileDescriptor:  # noqa: N802 - the pool's name
        """Return the file of this name, or raise KeyError."""
        return (self._v1_pool if name == _V1_FILE else self._pool).FindFileByName(name)

    def FindFileContainingSymbol(self, symbol: str) -> FileDescriptor:  # noqa: N802 - the pool's name
        """Return the file that defines a type, a member of one, a service or a method.

        Raises KeyError if there is none.
        """
        pool = self._v1_pool if symbol.startswith("grpc.reflection.v1.") else self._pool
        try:
            return pool.FindFileContainingSymbol(symbol)
        except KeyError:
            service, _, method = symbol.rpartition(".")
            found = pool.FindServiceByName(service)
            if method not in found.methods_by_name:
                raise
            return found.file


@cache
def _reflection_v1_pool() -> descriptor_pool.DescriptorPool:
    """Return a pool that describes ``grpc.reflection.v1``.

    The library has only v1alpha, which has the same messages. In the default pool, this copy would conflict with a
    library that brings its own.
    """
    alpha = text_format.MessageToString(FileDescriptorProto.FromString(DESCRIPTOR.serialized_pb))
    file = text_format.Parse(alpha.replace("v1alpha", "v1"), FileDescriptorProto())
    file.name = _V1_FILE
    file.ClearField("options")
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return pool
