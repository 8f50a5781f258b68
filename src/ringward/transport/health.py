"""Serves grpc.health.v1.Health to clients and peers.

Load balancers and probes call it without a token, and name a service. All services of a port work or fail together.
Source: gRPC Health Checking Protocol.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Collection
from contextlib import aclosing
from contextvars import Context

from google.protobuf.message import DecodeError
from grpc_health.v1.health_pb2 import DESCRIPTOR, HealthCheckRequest, HealthCheckResponse

from ringward.model.errors import InvalidRequest, NotFound
from ringward.transport.calls import ServerCall

HEALTH_SERVICE: str = DESCRIPTOR.services_by_name["Health"].full_name
CHECK_HEALTH = f"/{HEALTH_SERVICE}/Check"
WATCH_HEALTH = f"/{HEALTH_SERVICE}/Watch"

_WATCH_INTERVAL_S = 1.0
_MAX_QUOTED = 100


class HealthService:
    """Handles the calls of the health service.

    Args:
        services: The full names of the services that are served. The empty name always stands for the whole node.
        ends_streams: Whether to end watches once the node is not serving, because it will never serve again.
    """

    def __init__(
        self, is_serving: Callable[[], Awaitable[bool]], services: Collection[str], *, ends_streams: bool = False
    ) -> None:
        self._is_serving = is_serving
        self._services = frozenset({"", *services})
        self._ends_streams = ends_streams
        self._polled = PolledValue(is_serving, interval_s=_WATCH_INTERVAL_S)

    async def check(self, call: ServerCall) -> None:
        """Reply with the current status.

        Raises NotFound for a service that is not served here, and InvalidRequest for a malformed request.
        """
        service = _requested_service(call)
        if service not in self._services:
            raise NotFound(f"no service {service[:_MAX_QUOTED]!r} is served here")
        call.reply(_response(is_serving=await self._is_serving()))

    async def watch(self, call: ServerCall) -> None:
        """Send the status now and after each change, within a second, until the client leaves.

        A service that is not served here is SERVICE_UNKNOWN, and stays so. Raises InvalidRequest.
        """
        is_known = _requested_service(call) in self._services
        if not is_known:
            await call.send(HealthCheckResponse(status=HealthCheckResponse.SERVICE_UNKNOWN).SerializeToString())
        async with aclosing(self._polled.follow()) as statuses:
            async for is_serving in statuses:
                if is_known:
                    await call.send(_response(is_serving=is_serving))
                if self._ends_streams and not is_serving:
                    return


def _requested_service(call: ServerCall) -> str:
    try:
        return HealthCheckRequest.FromString(call.take_message() or b"").service
    except DecodeError as error:
        raise InvalidRequest("the body is not a HealthCheckRequest message") from error


def _response(*, is_serving: bool) -> bytes:
    status = HealthCheckResponse.SERVING if is_serving else HealthCheckResponse.NOT_SERVING
    return HealthCheckResponse(status=status).SerializeToString()


class PolledValue[V]:
    """A value that is polled while it has followers, once for all of them."""

    def __init__(self, read: Callable[[], Awaitable[V]], *, interval_s: float) -> None:
        self._read = read
        self._interval_s = interval_s
        self._followers = 0
        self._value: V | None = None
        self._change: asyncio.Future[None]
        self._polling: asyncio.Task[None]

    def __repr__(self) -> str:
        return f"<PolledValue {self._value} for {self._followers}>"

    async def follow(self) -> AsyncGenerator[V]:
        """Yield the value now and after each change.

        It never ends, so close the iterator to stop (``aclosing``). Raises what reading the value raises.
        """
        self._followers += 1
        try:
            if self._followers == 1:
                self._start()
            last = None
            while True:
                value = self._value
                if value is None or value == last:
                    # Shielded, since all followers wait for the same future.
                    await asyncio.shield(self._change)
                else:
                    yield value
                    last = value
        finally:
            self._followers -= 1
            if not self._followers:
                self._polling.cancel()

    def _start(self) -> None:
        loop = asyncio.get_running_loop()
        self._value = None
        self._change = loop.create_future()
        # An empty context, since the task serves all followers and not only the first.
        self._polling = loop.create_task(self._poll(), context=Context())

    async def _poll(self) -> None:
        try:
            while True:
                value = await self._read()
                if value != self._value:
                    self._value = value
                    self._change.set_result(None)
                    self._change = asyncio.get_running_loop().create_future()
                await asyncio.sleep(self._interval_s)
        except Exception as error:
            self._value = None
            self._change.set_exception(error)
            self._change.exception()  # marks it as retrieved: all followers may be leaving
