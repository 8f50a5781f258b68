"""Opens gRPC channels and performs the steps of operations on them, blocking or with asyncio."""

from __future__ import annotations

import asyncio
import gc
import logging
import math
import os
import re
import sys
import time
from collections.abc import AsyncGenerator, Callable, Generator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from importlib import import_module
from typing import Any, cast
from urllib.parse import quote
from weakref import WeakSet

import grpc

from .errors import CallFailed, Unavailable, failure_of
from .idle_timer import IdleTimer
from .instrumented import InstrumentedStream
from .steps import Call, Items, Pause, Receive, Steps
from .tokens import TokenFunction, await_token, fetch_token

log = logging.getLogger("ringward_client")

DEFAULT_ADDRESS = "localhost:3478"
DEFAULT_TENANT = "t1"

DEPTH = 100
"""How many levels deep a check may go."""

PING_INTERVAL_MS = 6_000
"""After this much silence a connection is pinged. Nodes on grpcio disconnect clients that ping twice within 5 s."""

PING_TIMEOUT_MS = 3_000
"""If a ping gets no answer within this time, the connection is closed, and its calls fail as unavailable."""

_GEVENT_THREADS = 1_000  # one for each connection that a Gunicorn worker accepts

Options = Sequence[tuple[str, int | str]]
Metadata = tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class NodeAccess:
    """A node's address, and the credentials for it.

    Attributes:
        is_encrypted: Whether to use TLS.
        ca: The authorities to trust, as PEM; None for gRPC's defaults.
        certificate: The client's certificate, as PEM, for a node that asks for one.
        key: The private key of that certificate, as PEM.
        server_name: The name in the node's certificate, if it is not the host.
        timeout_s: The timeout of each call, except for streams.
        reason: Recorded in the history with every change.
        request_id: Sent as ``x-request-id`` with every call. If it is empty, the node gives each call an id of its own.
        allow: Sent as ``ringward-allow`` with every call: the risky effects that the caller asks for.
    """

    address: str = DEFAULT_ADDRESS
    token: str = field(default="", repr=False)
    tenant: str = DEFAULT_TENANT
    is_encrypted: bool = False
    ca: bytes | None = None
    certificate: bytes | None = None
    key: bytes | None = field(default=None, repr=False)
    server_name: str = ""
    timeout_s: float = 30.0
    reason: str = ""
    request_id: str = ""
    allow: str = ""


def channel_options(access: NodeAccess) -> Options:
    """Return the options of a gRPC channel to the node."""
    options: list[tuple[str, int | str]] = [
        ("grpc.enable_http_proxy", 0),
        ("grpc.max_receive_message_length", -1),
        # A name is resolved again when a connection fails. By default gRPC does that at most every 30 s, and its pauses
        # between connection attempts grow to two minutes. All nodes may be replaced in less time.
        ("grpc.dns_min_time_between_resolutions_ms", 1_000),
        ("grpc.initial_reconnect_backoff_ms", 100),
        ("grpc.max_reconnect_backoff_ms", 2_000),
    ]
    if access.server_name:  # gRPC also sends this name as the authority
        options.append(("grpc.ssl_target_name_override", access.server_name))
    elif listed := re.match(r"ipv[46]:/*([^,]+),", access.address):
        # gRPC would send the whole list as ``:authority``, which is malformed. Strict servers reset such a call.
        options.append(("grpc.default_authority", listed[1]))
    return options


def keepalive_options() -> Options:
    """Return the channel options that close a silent connection.

    Permify refuses such frequent pings.
    """
    return [
        ("grpc.keepalive_time_ms", PING_INTERVAL_MS),
        ("grpc.keepalive_timeout_ms", PING_TIMEOUT_MS),
        # With keepalive_timeout_ms alone, gRPC would still wait a minute for the answer to a ping.
        ("grpc.http2.ping_timeout_ms", PING_TIMEOUT_MS),
        # Ping idle connections too. Otherwise the first call after a pause would be sent on a dead one.
        ("grpc.keepalive_permit_without_calls", 1),
        ("grpc.http2.max_pings_without_data", 0),  # a watch sends nothing after its request
        # Despite its name, this is the timeout for connecting. A frozen node accepts connections, and never answers.
        ("grpc.min_reconnect_backoff_ms", 5_000),
    ]


def is_token_replaced(call: Call, headers: Mapping[str, object]) -> bool:
    """Return whether the node answered at its newest state in place of the call's snap token."""
    return headers.get("ringward-snap-token") == "replaced" and _has_snap_token(call)


class Channels:
    """Opens a channel on first use.

    Each process and event loop gets its own, since a channel works only where it was opened.
    """

    def __init__(self, access: NodeAccess, options: Options = ()) -> None:
        self._access = access
        self._extra_options = options
        # Maps (process id, loop) to a channel and its stubs. The loop is None for the blocking channel.
        self._open: dict[tuple[int, asyncio.AbstractEventLoop | None], tuple[Any, dict[object, Any]]] = {}
        self._stream_channels: set[Channels] = set()

    def stub(self, call: Call, loop: asyncio.AbstractEventLoop | None, kind: str = "unary_unary") -> Any:
        """Return the callable for a method; a blocking one if there is no loop."""
        channel, stubs = self._channel_and_stubs(loop)
        kind = "stream_unary" if call.further else kind
        if (stub := stubs.get((call.method, call.response, kind))) is None:
            stub = getattr(channel, kind)(call.method, _serialized, call.response.FromString)
            stubs[call.method, call.response, kind] = stub
        return stub

    def stream(
        self, call: Call, loop: asyncio.AbstractEventLoop | None, metadata: Metadata, timeout_s: float | None = None
    ) -> Any:
        """Open the stream of a call. The caller must cancel it when it is done."""
        # gRPC's own channels return streams that can be cancelled; one that instrumentation has wrapped may not.
        if loop or type(self._channel_and_stubs(None)[0]).__module__ == "grpc._channel":
            return self.stub(call, loop, "unary_stream")(call.request, timeout=timeout_s, metadata=metadata)
        own = Channels(self._access, self._extra_options)
        messages = own.stub(call, None, "unary_stream")(call.request, timeout=timeout_s, metadata=metadata)
        self._stream_channels.add(own)

        def close_channel() -> None:
            self._stream_channels.discard(own)
            own.close_blocking()

        return InstrumentedStream(messages, close_channel)

    def close_blocking(self) -> None:
        """Close this process's blocking channel and those of its streams, which cancels their calls."""
        for each in list(self._stream_channels):
            each.close_blocking()
        if channel := self.remove(None):
            channel.close()

    def remove(self, loop: asyncio.AbstractEventLoop | None) -> Any:
        """Remove and return the channel of this process and loop, or None if there is none.

        The caller closes it, or else it closes when it is collected. A channel inherited from the parent process is
        never returned.
        """
        return self._open.pop((os.getpid(), loop), (None, None))[0]

    def drop_finished(self) -> None:
        """Drop the channels of event loops that are closed."""
        for _, loop in list(self._open):
            if loop and loop.is_closed():
                self.remove(loop)

    def has_inherited_loop(self) -> bool:
        """Return whether the parent process had an asyncio channel open when it forked."""
        return any(loop and pid != os.getpid() for pid, loop in list(self._open))

    def _channel_and_stubs(self, loop: asyncio.AbstractEventLoop | None) -> tuple[Any, dict[object, Any]]:
        key = (os.getpid(), loop)
        return self._open.get(key) or self._open.setdefault(key, (self._connect(loop), {}))

    def _connect(self, loop: asyncio.AbstractEventLoop | None) -> Any:
        if any(each.has_inherited_loop() for each in list(_async_channels)):
            raise RuntimeError("gRPC cannot work after a fork from a running event loop; use the start method 'spawn'")
        if loop:
            _async_channels.add(self)
            self.drop_finished()
        elif _is_patched_by_gevent():
            _cooperate_with_gevent()
        access = self._access
        # A new channel must not share the sockets of an earlier one: they may be silent, or the parent process's.
        options = [*channel_options(access), ("grpc.use_local_subchannel_pool", 1), *self._extra_options]
        library: Any = grpc.aio if loop else grpc
        if not access.is_encrypted:
            return library.insecure_channel(access.address, options)
        credentials = grpc.ssl_channel_credentials(access.ca, access.key, access.certificate)
        return library.secure_channel(access.address, credentials, options)


_async_channels: WeakSet[Channels] = WeakSet()


def _is_patched_by_gevent() -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return bool(monkey and monkey.is_module_patched("threading"))


@cache
def _cooperate_with_gevent() -> None:
    """Make gRPC wait in gevent's thread pool, so that other greenlets run meanwhile.

    Each waiting call takes a thread. The pool has 10 by default, which name lookups need too; it starts more on demand.
    Running whole calls in a pool instead would deadlock: gRPC's locks are gevent's then.
    """
    import_module("grpc.experimental.gevent").init_gevent()
    import_module("gevent").get_hub().threadpool.maxsize += _GEVENT_THREADS


def _before_fork() -> None:
    """End the thread of grpc.aio, since gRPC aborts in the child if that thread runs during a fork.

    The thread lives as long as any object of grpc.aio, so unused channels are dropped and collected.
    """
    if channels := list(_async_channels):
        for each in channels:
            each.drop_finished()
        gc.collect()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork)


class _ConnectionBase:
    """The part that blocking and asyncio connections share: metadata, timeouts and errors.

    Args:
        token_function: Returns the token for each call, in place of the one in ``access``.
    """

    def __init__(self, channels: Channels, access: NodeAccess, token_function: TokenFunction | None = None) -> None:
        self.channels = channels
        self.access = access
        self._token_function = token_function
        self._metadata = self._metadata_with(access.token, access.reason)
        self._has_warned = False

    def _wants_headers(self, call: Call) -> bool:
        """Return whether to read the response headers, which only serve the warning about a replaced snap token.

        Reading them takes time, so most checks skip it.
        """
        return not self._has_warned and _has_snap_token(call)

    def _read_headers(self, call: Call, headers: Mapping[str, Any]) -> None:
        if warning := headers.get("ringward-warning"):
            log.warning("%s", warning)
        if is_token_replaced(call, headers):
            self._has_warned = True
            log.warning(
                "%s answered at the newest state, since it cannot use the snap token of a call; this is logged once",
                self.access.address,
            )

    def _metadata_with(self, token: str, reason: str) -> Metadata:
        headers = {
            "authorization": token and f"Bearer {token}",
            "ringward-change-reason": reason and quote(reason.strip(), safe=" ", errors="surrogateescape"),
            # For a rolling upgrade: during a rename, a node of 0.9.0 refuses the deletions of a repair without this
            # header. It recognizes a repair by its reason.
            "ringward-knows-renames": reason and "true",
            "x-request-id": self.access.request_id,
        }
        return tuple((name, value) for name, value in headers.items() if value)

    def _metadata_of(self, call: Call, token: str) -> Metadata:
        metadata = self._metadata
        if token or call.reason:
            metadata = self._metadata_with(token or self.access.token, call.reason or self.access.reason)
        if allow := call.allow or self.access.allow:
            metadata = (*metadata, ("ringward-allow", allow))
        if call.is_background:
            metadata = (*metadata, ("ringward-background", "true"))
        return (*metadata, ("ringward-max-staleness", call.max_staleness)) if call.max_staleness else metadata

    def _timeout_of(self, call: Call) -> float:
        return self.access.timeout_s if call.timeout_s is None else call.timeout_s

    def _start(self, send: Any, call: Call, token: str, spent_s: float) -> Any:
        """Send a call with the rest of its timeout, of which the token function has used ``spent_s``."""
        left_s = self._timeout_of(call) - spent_s
        timeout_s = None if left_s == math.inf else left_s
        request = iter((call.request, *call.further)) if call.further else call.request
        return send(request, timeout=timeout_s, metadata=self._metadata_of(call, token))

    def _open(self, call: Call, loop: asyncio.AbstractEventLoop | None, token: str) -> Any:
        """Open the stream of a call, without a timeout."""
        return self.channels.stream(call, loop, self._metadata_of(call, token))

    def _open_joined(self, call: Call, loop: asyncio.AbstractEventLoop | None, token: str, spent_s: float) -> Any:
        """Open the stream of a call with the rest of its timeout, as ``_start`` does."""
        left_s = self._timeout_of(call) - spent_s
        return self.channels.stream(call, loop, self._metadata_of(call, token), None if left_s == math.inf else left_s)

    def _with_summary(self, joined: Any) -> Any:
        """Return the merged messages of a stream, or raise Unavailable if the last one is missing."""
        if not joined.HasField("summary"):
            raise Unavailable(f"{self.access.address} ended its answer without a summary", grpc.StatusCode.UNAVAILABLE)
        return joined

    def _idle_timeout_error(self, step: Receive) -> CallFailed:
        text = f"{self.access.address} sent no heartbeat for {step.idle_s:g} s"
        return Unavailable(text, grpc.StatusCode.DEADLINE_EXCEEDED)

    def _failure(self, error: grpc.RpcError, step: object) -> CallFailed:
        timeout_s = step.timeout_s if isinstance(step, Call) else None
        return failure_of(error, address=self.access.address, timeout_s=timeout_s or self.access.timeout_s)


class Connection(_ConnectionBase):
    """A thread-safe connection that performs steps by blocking."""

    def perform(self, step: Call | Pause | Receive, sleep: Callable[[float], object] = time.sleep) -> Any:
        """Perform one step and return its result, or raise CallFailed."""
        try:
            if isinstance(step, Call):
                return self._join(step) if step.is_joined else self._call(step)
            if isinstance(step, Pause):
                return sleep(step.seconds)
            if step.stream is None:
                step.stream = self._open(step.call, None, self._token()[0])
            return self._receive(step)
        except grpc.RpcError as error:
            raise self._failure(error, step) from error

    def _call(self, call: Call) -> Any:
        token, spent_s = self._token()
        stub = self.channels.stub(call, None)
        if not self._wants_headers(call):
            return self._start(stub, call, token, spent_s)
        response, finished = self._start(stub.with_call, call, token, spent_s)
        self._read_headers(call, dict(finished.initial_metadata() or ()))
        return response

    def _join(self, call: Call) -> Any:
        stream = self._open_joined(call, None, *self._token())
        joined = call.response()
        try:
            while (part := next(stream, None)) is not None:
                joined.MergeFrom(part)
        finally:
            stream.cancel()
        return self._with_summary(joined)

    def _receive(self, step: Receive) -> Any:
        if step.idle_s is None:
            return next(step.stream, None)
        if step.timer is None:
            step.timer = IdleTimer(step.cancel, poll_s=min(step.idle_s, 1.0))
        deadline = time.monotonic() + step.idle_s
        step.timer.deadline = deadline
        try:
            return next(step.stream, None)
        finally:
            step.timer.deadline = math.inf
            # Raise even if a message has arrived: the timer may have cancelled the stream just after it.
            if time.monotonic() >= deadline:
                raise self._idle_timeout_error(step)

    def _token(self) -> tuple[str, float]:
        """Return the token function's token, if there is one, and the seconds that it took."""
        if self._token_function is None:
            return "", 0
        start = time.monotonic()
        return fetch_token(self._token_function), time.monotonic() - start

    def run[T](self, steps: Steps[T], sleep: Callable[[float], object] = time.sleep) -> T:
        """Run an operation and return its result."""
        try:
            step = next(steps)
            while True:
                try:
                    result = self.perform(step, sleep)
                except CallFailed as error:
                    step = steps.throw(error)
                else:
                    step = steps.send(result)
        except StopIteration as done:
            return cast("T", done.value)

    def iterate[T](self, steps: Items[T]) -> Generator[T]:
        """Run an operation and yield its results."""
        try:
            step = next(steps)
            while True:
                if isinstance(step, list):
                    yield from step
                try:
                    result = None if isinstance(step, list) else self.perform(step)
                except CallFailed as error:
                    step = steps.throw(error)
                else:
                    step = steps.send(result)
        except StopIteration:
            return
        finally:
            steps.close()

    def close(self) -> None:
        """Close the channel, which cancels its calls.

        A later call opens a new channel.
        """
        self.channels.close_blocking()


class AsyncConnection(_ConnectionBase):
    """A connection that performs steps on the running event loop, with the methods of ``Connection``."""

    async def perform(self, step: Call | Pause | Receive) -> Any:
        """Perform one step and return its result, or raise CallFailed."""
        loop = asyncio.get_running_loop()
        try:
            if isinstance(step, Call):
                return await (self._join(step, loop) if step.is_joined else self._call(step, loop))
            if isinstance(step, Pause):
                return await asyncio.sleep(step.seconds)
            if step.stream is None:
                step.stream = self._open(step.call, loop, (await self._token(step.call))[0])
            with suppress(TimeoutError):
                async with asyncio.timeout(step.idle_s):
                    return await step.stream.read() or None  # grpc.aio.EOF is false
            raise self._idle_timeout_error(step)
        except grpc.RpcError as error:
            raise self._failure(error, step) from error

    async def _call(self, call: Call, loop: asyncio.AbstractEventLoop) -> Any:
        token, spent_s = await self._token(call)
        started = self._start(self.channels.stub(call, loop), call, token, spent_s)
        response = await started
        if self._wants_headers(call):
            self._read_headers(call, dict(iter(await started.initial_metadata())))
        return response

    async def _join(self, call: Call, loop: asyncio.AbstractEventLoop) -> Any:
        stream = self._open_joined(call, loop, *await self._token(call))
        joined = call.response()
        try:
            while part := await stream.read():  # grpc.aio.EOF is false
                joined.MergeFrom(part)
        finally:
            stream.cancel()
        return self._with_summary(joined)

    async def _token(self, call: Call) -> tuple[str, float]:
        if self._token_function is None:
            return "", 0
        start = time.monotonic()
        return await await_token(self._token_function, self._timeout_of(call)), time.monotonic() - start

    async def run[T](self, steps: Steps[T]) -> T:
        """Run an operation and return its result."""
        try:
            step = next(steps)
            while True:
                try:
                    result = await self.perform(step)
                except CallFailed as error:
                    step = steps.throw(error)
                else:
                    step = steps.send(result)
        except StopIteration as done:
            return cast("T", done.value)

    async def iterate[T](self, steps: Items[T]) -> AsyncGenerator[T]:
        """Run an operation and yield its results."""
        try:
            step = next(steps)
            while True:
                for item in step if isinstance(step, list) else ():
                    yield item
                try:
                    result = None if isinstance(step, list) else await self.perform(step)
                except CallFailed as error:
                    step = steps.throw(error)
                else:
                    step = steps.send(result)
        except StopIteration:
            return
        finally:
            steps.close()

    async def close(self) -> None:
        """Close the channel, which cancels its calls.

        A later call opens a new channel.
        """
        if channel := self.channels.remove(asyncio.get_running_loop()):
            await channel.close()


def _has_snap_token(call: Call) -> bool:
    """Return whether the request has a snap token, either in its ``metadata`` or as a field of its own."""
    return bool(getattr(getattr(call.request, "metadata", call.request), "snap_token", ""))


def _serialized(request: Any) -> Any:
    return request.SerializeToString()
