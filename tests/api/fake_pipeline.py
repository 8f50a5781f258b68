"""A check pipeline that tests control, and a gRPC listener in front of it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Collection, Sequence
from contextlib import asynccontextmanager
from contextvars import ContextVar
from functools import partial
from itertools import count
from typing import Any

from ringward.api.checks.batches import CheckBatches
from ringward.api.checks.check_handler import CheckHandler
from ringward.api.context import ApiContext
from ringward.api.grpc_host import GrpcHost, client_bounds
from ringward.api.health import Health
from ringward.api.limits.admission import AdmissionControl
from ringward.api.observation.observation import EdgeTransport, Ended, Observation
from ringward.api.rpc.permission import check_request_of
from ringward.api.services import Services
from ringward.api.settings import LimitSettings
from ringward.cluster.invoker.results import CheckResults, PendingResult
from ringward.cluster.invoker.state.state import State
from ringward.cluster.tenants import HeadNeed
from ringward.model.check import CheckAnswer, CheckRequest, Verdict
from ringward.model.current_call import CallHeaders, current_call
from ringward.model.errors import NotFound
from ringward.model.pacer import Pacer
from ringward.model.snapshot import Snapshot
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.base.v1.base_pb2 import Entity, Subject
from ringward.transport.calls import Transport
from tests.support import http2
from tests.support.http2 import Wire, connected
from tests.support.needs import native_transport
from tests.support.patience import PATIENCE_S
from tests.support.rest import check_by

CHECK = "/base.v1.Permission/Check"
KEY = "a-key-for-batches"
OK, INVALID, DEADLINE, NOT_FOUND, EXHAUSTED, INTERNAL, UNAVAILABLE, UNAUTHENTICATED = 0, 3, 4, 5, 8, 13, 14, 16
LAST_STREAM = 99_999
NO_LIMITS = LimitSettings(calls_per_s=0)

call_number: ContextVar[int] = ContextVar("call_number", default=0)


class FakePipeline:
    """A ``CheckPipeline`` and ``HeadRefresher``. An answer's check count is the id of the request's entity.

    The permission says what happens: ``cached`` and ``new`` are answered at once, ``replaced`` with a header,
    ``stored`` after I/O, ``hanging`` never; ``missing`` and ``bug`` raise.
    """

    def __init__(self) -> None:
        self.readings: list[set[str]] = []
        self.cancelled_readings = 0
        self.submitted: list[str] = []
        self.resent: list[str] = []
        self.contexts: list[int] = []
        self.tasks: set[object] = set()
        self.pending: list[float | None] = []  # the time left of each request that waits for I/O
        self.may_read = asyncio.Event()
        self.may_read.set()
        self.error: BaseException | None = None
        self.state = object()
        self.handler = CheckHandler(check_request_of, batches=CheckBatches(self, Pacer()), pipeline=self)
        self.endpoint = check_by(self.handler)
        self._ticks = count(1)
        self._read_at = 0.0

    def now(self) -> float:
        return next(self._ticks)

    def head_needed(self, tenant: str, _bound) -> HeadNeed:
        return HeadNeed.FRESH if tenant == "unknown" else HeadNeed.FRESH_OR_KNOWN

    async def refresh(self, tenants: Collection[str], bound) -> None:
        if bound.usual_s:
            return
        began_at = self.now()
        self.readings.append(set(tenants))
        try:
            await asyncio.sleep(0)
            await self.may_read.wait()
        except asyncio.CancelledError:
            self.cancelled_readings += 1
            raise
        if self.error:
            raise self.error
        self._read_at = began_at

    def submit(self, request: CheckRequest, arrived: float, _bound, _terms) -> CheckResults | PendingResult:
        (question,) = request.questions
        kind = question.permission
        self.submitted.append(kind)
        self.contexts.append(call_number.get())
        self.tasks.add(asyncio.current_task())
        if kind == "missing":
            raise NotFound("there is none")
        if kind == "bug":
            raise ZeroDivisionError
        state = State(None, Snapshot(2, 2), "v", kind == "replaced", 1.0 if self._read_at < arrived else None)
        answers = [CheckAnswer(Verdict.ALLOWED, int(question.entity.id))]
        results = CheckResults(answers, state, cached=[kind != "new"])
        return (
            PendingResult(partial(self._later, results, hangs=kind == "hanging"))
            if kind in ("stored", "hanging")
            else results
        )

    def revision(self, _tenant: str, arrived: float) -> object | None:
        return self.state if self._read_at > arrived else None

    def count_resent(self, requests: Sequence[CheckRequest], _arrived) -> None:
        self.resent += [request.tenant for request in requests]

    async def _later(self, results: CheckResults, *, hangs: bool) -> CheckResults:
        self.pending.append(current_call().time_left_s())
        try:
            await (asyncio.Event().wait() if hangs else asyncio.sleep(0))
        finally:
            self.pending.pop()
        return results


class Onlooker:
    """Notes the code of each call that has ended, and numbers calls in their contexts."""

    def __init__(self) -> None:
        self.begun = 0
        self.codes: list[str] = []

    def of(self, _transport: EdgeTransport, _rpc: str) -> Onlooker:
        return self

    def began(self, _call: CallHeaders) -> Ended:
        self.begun += 1
        call_number.set(self.begun)
        return lambda code, _error, _taken_s: self.codes.append(code)


class Counter(Onlooker):
    """Needs nothing of a call, so that calls with the same request can be answered as one."""

    def began(self, _call: CallHeaders) -> Ended:
        return self.began_together(1)

    def began_together(self, calls: int) -> Ended:
        self.begun += calls
        return lambda code, _error, _taken_s: self.codes.append(code)

    def answered_together(self, calls: int, _taken_s: float, _by_tenant: object) -> None:
        self.codes += ["OK"] * calls

    def failed_together(self, calls: int, code: str, _taken_s: float) -> None:
        self.begun += calls
        self.codes += [code] * calls


@asynccontextmanager
async def serving(
    pipeline: FakePipeline,
    admission: AdmissionControl | None = None,
    onlooker: Any = None,
    transport: Transport | None = None,
) -> AsyncIterator[tuple[Wire, Onlooker, AdmissionControl]]:
    """A connection to a listener that serves one RPC."""
    admission, onlooker = admission or AdmissionControl(limits=NO_LIMITS), onlooker or Onlooker()

    async def ping() -> None: ...

    edge = ApiContext(Services({CHECK: pipeline.endpoint}), Health(ping), admission, Observation(onlooker))
    host = GrpcHost(edge, transport or native_transport(), host="127.0.0.1", port=0, bounds=client_bounds(2**20))
    await host.start()
    try:
        async with asyncio.timeout(PATIENCE_S), connected(host.address) as wire:
            await wire.send(http2.opened())
            await wire.until_settled()
            yield wire, onlooker, admission
    finally:
        await host.stop(0)


@asynccontextmanager
async def stalled(transport: Any, wire: Wire) -> AsyncIterator[None]:
    """Keep the calls that are sent meanwhile from the event loop, which then finds them all at once."""
    loop = asyncio.get_running_loop()
    loop.remove_reader(transport._native.fileno())
    try:
        yield
        # The transport's thread answers this by itself, after it has taken the earlier calls.
        await wire.send(http2.call(LAST_STREAM, "/no/Method", b""))
        await wire.answer(LAST_STREAM)
    finally:
        loop.add_reader(transport._native.fileno(), transport._drain)


def message_of(kind: str, *, tenant: str = "t1", entity: int = 1) -> pb.PermissionCheckRequest:
    return pb.PermissionCheckRequest(
        tenant_id=tenant,
        metadata=pb.PermissionCheckRequestMetadata(depth=20),
        entity=Entity(type="doc", id=str(entity)),
        permission=kind,
        subject=Subject(type="user", id="ann"),
    )


def check(stream: int, kind: str, *more: tuple[bytes, bytes], tenant: str = "t1", entity: int = 1) -> bytes:
    return http2.call(stream, CHECK, message_of(kind, tenant=tenant, entity=entity).SerializeToString(), *more)


async def ask(wire: Wire, *names: str, tenant: str = "t1") -> list[int]:
    """Make calls in one go; their codes."""
    streams = [2 * number + 1 for number in range(len(names))]
    calls = [check(stream, name, tenant=tenant) for stream, name in zip(streams, names, strict=True)]
    await wire.send(*calls)
    return [(await wire.answer(stream)).code for stream in streams]


def count_of(answer: http2.Answer) -> int:
    return pb.PermissionCheckResponse.FromString(answer.body[5:]).metadata.check_count


async def has(claim: bool) -> bool:
    return claim
