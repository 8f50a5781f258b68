"""Implements a client for the RPC protocol of serf agents.

Requests and replies are msgpack values on one TCP stream: a header, ``{Command, Seq}`` or ``{Seq, Error}``, and where
the command has one, a body. Events arrive in between, with the number of the request that subscribed to them. A value
that is neither a header nor follows one means that this is no serf agent.
Source: serf.io, docs/agent/rpc.

The connection uses callbacks rather than a task, so that a generator can own it.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from typing import Any, cast

import msgpack

from ringward.model.errors import Unavailable

_VERSION = 1
_MAX_REPLY_BYTES = 64 << 20  # a member takes some 400 bytes
_WITH_BODY = frozenset({"join", "members-filtered", "stats"})
_EVENTS = "member-join,member-leave,member-failed,member-update,member-reap"

type Value = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class SerfMember:
    """An agent as another agent lists it.

    Attributes:
        name: Unique among all agents.
    """

    name: str
    tags: Mapping[str, str]


@asynccontextmanager
async def connected(host: str, port: int, *, auth: str, reply_s: float) -> AsyncIterator[SerfRpc]:
    """Provide a connection to an agent while the context lasts.

    Raises Unavailable, also for a wrong key.

    Args:
        auth: The agent's RPC key; empty for none.
        reply_s: How long the agent may take to answer.
    """
    try:
        async with asyncio.timeout(reply_s):
            _, rpc = await asyncio.get_running_loop().create_connection(lambda: SerfRpc(reply_s), host, port)
    except (OSError, TimeoutError) as error:
        raise Unavailable(f"the agent can't be reached: {str(error) or 'no answer in time'}") from error
    try:
        await rpc.ask("handshake", {"Version": _VERSION})
        if auth:
            await rpc.ask("auth", {"AuthKey": auth})
        yield rpc
    finally:
        rpc.disconnect("closed")


class SerfRpc(asyncio.Protocol):
    """A connection to an agent.

    Calls raise Unavailable if the connection is lost, or if the agent refuses or does not answer in time.
    """

    def __init__(self, reply_s: float) -> None:
        self._reply_s = reply_s
        self._transport: asyncio.Transport | None = None
        self._unpacker = msgpack.Unpacker(max_buffer_size=_MAX_REPLY_BYTES, unicode_errors="surrogateescape")
        self._sequence = 0
        self._waiting: dict[int, tuple[str, asyncio.Future[Value]]] = {}
        self._last_header: int | None = None  # the number of the last header, whose body may come next
        self._subscription: int | None = None  # the number of the request for events
        self._has_event = asyncio.Event()
        self._is_lost = asyncio.Event()
        self._loss: str | None = None

    def __repr__(self) -> str:
        return f"<SerfRpc {self._loss or 'open'}, {len(self._waiting)} requests waiting>"

    @property
    def is_open(self) -> bool:
        """False once the connection is lost."""
        return self._loss is None

    async def members(self, *, tag: tuple[str, str] | None = None, name: str | None = None) -> Sequence[SerfMember]:
        """Return the agents that are alive, optionally only those with a tag (name and value) or a name."""
        filters: dict[str, Any] = {"Status": "alive"}
        if tag is not None:
            filters["Tags"] = {tag[0]: _pattern_of(tag[1])}
        if name is not None:
            filters["Name"] = _pattern_of(name)
        body = await self.ask("members-filtered", filters)
        with _checked_reply():
            return [SerfMember(str(member["Name"]), dict(member["Tags"])) for member in body["Members"]]

    async def own_name(self) -> str:
        """Return the name of the agent."""
        body = await self.ask("stats")
        with _checked_reply():
            return str(body["agent"]["name"])

    async def tag(self, tags: Mapping[str, str]) -> None:
        """Set tags of the agent; it keeps its others."""
        await self.ask("tags", {"Tags": dict(tags), "DeleteTags": []})

    async def untag(self, names: Sequence[str]) -> None:
        """Delete tags of the agent, if it has them."""
        await self.ask("tags", {"Tags": {}, "DeleteTags": list(names)})

    async def join(self, address: str, *, within_s: float) -> None:
        """Have the agent join the one at an address."""
        await self.ask("join", {"Existing": [address], "Replay": False}, within_s=within_s)

    async def subscribe(self) -> None:
        """Subscribe to events of agents that join, leave, fail or change; see ``wait_for_event``."""
        # Events carry the number of the request below, and may arrive before ``ask`` returns.
        self._subscription = self._sequence + 1
        await self.ask("stream", {"Type": _EVENTS})

    async def wait_for_event(self, within_s: float) -> None:
        """Wait for at most ``within_s`` until there has been an event since the last call."""
        if await _is_set(self._has_event, within_s):
            self._has_event.clear()
        self._ensure_open()

    async def sleep(self, for_s: float) -> None:
        """Sleep for ``for_s``, but raise Unavailable as soon as the connection is lost."""
        await _is_set(self._is_lost, for_s)
        self._ensure_open()

    async def ask(self, command: str, body: Value | None = None, *, within_s: float | None = None) -> Value:
        """Send a command, and return the body of the reply; empty if it has none.

        Args:
            within_s: The timeout, by default ``reply_s``.
        """
        transport = self._ensure_open()
        self._sequence += 1
        number = self._sequence
        reply: asyncio.Future[Value] = asyncio.get_running_loop().create_future()
        self._waiting[number] = command, reply
        head = msgpack.packb({"Command": command, "Seq": number})
        transport.write(head if body is None else head + msgpack.packb(body))
        timeout_s = self._reply_s if within_s is None else within_s
        try:
            async with asyncio.timeout(timeout_s):
                return await reply
        except TimeoutError as error:
            raise Unavailable(f"no answer to {command} within {timeout_s:g} s") from error
        finally:
            self._waiting.pop(number, None)

    def disconnect(self, reason: str) -> None:
        """Close the connection, and fail the calls in progress with Unavailable and this reason."""
        if self._loss is not None:
            return
        self._loss = reason
        if self._transport is not None:
            self._transport.abort()
        for command, reply in self._waiting.values():
            if not reply.done():
                reply.set_exception(Unavailable(f"no answer to {command}: {reason}"))
        self._has_event.set()
        self._is_lost.set()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """See ``asyncio.Protocol``."""
        self._transport = cast("asyncio.Transport", transport)  # uvloop's has the methods, but not the type

    def connection_lost(self, exc: Exception | None) -> None:
        """See ``asyncio.Protocol``."""
        self.disconnect(f"the connection was lost: {exc}" if exc else "the agent closed the connection")

    def data_received(self, data: bytes) -> None:
        """See ``asyncio.Protocol``."""
        try:
            self._unpacker.feed(data)
            for value in self._unpacker:
                self._take(value)
        except (msgpack.UnpackException, KeyError, TypeError, ValueError) as error:
            self.disconnect(f"this is no serf agent: {error!r}")

    def _ensure_open(self) -> asyncio.Transport:
        if self._loss is not None or self._transport is None:
            raise Unavailable(self._loss or "not connected")
        return self._transport

    def _take(self, value: Any) -> None:
        if not isinstance(value, dict):
            raise TypeError(f"it sent {value!r:.60}")
        if value.keys() == {"Seq", "Error"}:
            self._take_header(int(value["Seq"]), str(value["Error"]))
        elif self._last_header is None:
            raise ValueError("a body without a header")
        else:
            self._take_body(self._last_header, value)

    def _take_header(self, number: int, error: str) -> None:
        self._last_header = number
        command, reply = self._waiting.get(number, ("", None))
        if reply is None or reply.done():
            return
        if error:
            reply.set_exception(Unavailable(f"it refused {command}: {error}"))
        elif command not in _WITH_BODY:
            reply.set_result({})

    def _take_body(self, number: int, body: Value) -> None:
        self._last_header = None
        if number == self._subscription:
            self._has_event.set()
        elif number in self._waiting and not self._waiting[number][1].done():
            self._waiting[number][1].set_result(body)


@contextmanager
def _checked_reply() -> Iterator[None]:
    try:
        yield
    except (KeyError, TypeError, ValueError) as error:
        raise Unavailable(f"this is no serf agent: its reply has another form ({error!r})") from error


async def _is_set(event: asyncio.Event, within_s: float) -> bool:
    try:
        async with asyncio.timeout(within_s):
            return await event.wait()
    except TimeoutError:
        return False


def _pattern_of(text: str) -> str:
    """Return a regular expression in Go's syntax that matches exactly this text."""
    return "".join(char if char.isascii() and char.isalnum() else f"\\x{{{ord(char):x}}}" for char in text)
