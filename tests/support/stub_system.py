"""A server that can stall or fail, and a workload for it, to test load generators with."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, field
from typing import Any, Literal

import grpc.aio

from ringward.bench.operations import Answer, BenchConnection, Check, Operation, Reply, Request
from ringward.bench.systems.connections import connect_grpc
from ringward.bench.workloads.drive import DRIVE_SCHEMA
from ringward.bench.workloads.workload import Workload
from ringward.model.check import Question
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef

METHOD = "/test.Stub/Check"
RIGHT = b"right"
WRONG = b"wrong"
BROKEN = b"broken"
"""A request that fails."""


class StubServer(grpc.GenericRpcHandler):
    """Answers over gRPC. answer: to all requests but BROKEN. is_broken: all fail. seen: all requests in order.

    held_until: no request is answered before so many have arrived.
    """

    def __init__(self, *, answer: bytes = RIGHT, held_until: int = 0) -> None:
        self.answer = answer
        self.is_broken = False
        self.seen: list[bytes] = []
        self.is_called = asyncio.Event()
        self.address = ""
        self._held_until = held_until
        self._may_answer = asyncio.Event()

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[StubServer]:
        """Serve while the context lasts."""
        server = grpc.aio.server()
        server.add_generic_rpc_handlers((self,))
        self.address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        await server.start()
        try:
            yield self
        finally:
            await server.stop(None)

    def service(self, _: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler[bytes, bytes]:
        return grpc.unary_unary_rpc_method_handler(self._check)

    async def _check(self, body: bytes, context: grpc.aio.ServicerContext[bytes, bytes]) -> bytes:
        self.seen.append(body)
        self.is_called.set()
        if len(self.seen) >= self._held_until:
            self._may_answer.set()
        await self._may_answer.wait()
        if self.is_broken or body == BROKEN:
            await context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, "no")
        return self.answer


@dataclass(frozen=True)
class StubEndpoint:
    """The endpoint of a StubServer. Its only correct answer is RIGHT."""

    addresses: Sequence[str]
    transport: Literal["grpc", "http"] = "grpc"
    headers: Mapping[str, str] = field(default_factory=dict)

    def connect(self, connections: int) -> AbstractAsyncContextManager[BenchConnection]:
        return connect_grpc(self.addresses, connections, self.headers)

    def request(self, operation: Operation) -> Request:
        assert isinstance(operation, Check)
        return Request(METHOD, operation.question.entity.id.encode())

    def answer(self, operation: Operation, reply: Reply) -> Answer:
        del operation
        return tuple(reply) == (RIGHT,)


@dataclass(frozen=True)
class EmptyDataset:
    """A dataset without tuples."""

    schema: str = DRIVE_SCHEMA

    def tuples(self) -> Iterator[RelationTuple]:
        return iter(())


@dataclass(frozen=True)
class StubSource:
    """Checks of documents 0, 1, 2 …, each once. most: the number of documents. warm: those of the warm-up."""

    most: int | None = None
    warm: tuple[str, ...] = ()

    def warm_up(self) -> Iterator[Operation]:
        return map(stub_check, self.warm)

    def operations(self, process: int, processes: int) -> Iterator[Operation]:
        if self.most is None:
            return (stub_check(str(number)) for number in itertools.count(process, processes))
        return (stub_check(str(number)) for number in range(process, self.most, processes))

    def sample(self) -> Iterator[Operation]:
        return iter((stub_check("sample"),))


def stub_workload(
    name: str = "stub",
    parameters: Mapping[str, str | int | float] | None = None,
    *,
    most: int | None = None,
    warm: tuple[str, ...] = (),
    **others: Any,
) -> Workload:
    """A workload of stub checks for four callers."""
    parameters = {"tuples": 0} if parameters is None else parameters
    return Workload(name, parameters, EmptyDataset(), StubSource(most, warm), **{"callers": 4, **others})


def stub_check(document: str) -> Check:
    """May ann view the document? She may."""
    return Check(Question(EntityRef("document", document), "view", SubjectRef("user", "ann")), expected=True)
