"""Bounds the memory of the large messages that the streams of a node are building and sending.

A stream takes *room* before it builds a large message, and waits while there is none. Once the message is built, the
room shrinks to its size. The room is free again when the client has taken the message.

A client that is slow must not keep the others waiting, so its room is also free ``PATIENCE_S`` after the transport got
the message. The transport then has the only copy, and its limit of unsent responses applies.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict, deque

from google.protobuf.message import Message

SMALL_RESPONSE_BYTES = 64 * 1024
"""A message of at most this size takes no room. Transports buffer as much for any stream."""

MAX_BYTES = 16 * 2**20
PATIENCE_S = 0.5


class SendBudget:
    """The memory that one node allows for large streamed responses.

    Tenants take turns, and the streams of a tenant get room in order of arrival.
    """

    def __init__(self) -> None:
        self._taken_bytes = 0
        self._waiting: OrderedDict[str, deque[tuple[int, asyncio.Future[None]]]] = OrderedDict()

    def __repr__(self) -> str:
        return f"<SendBudget {self._taken_bytes} taken, {len(self._waiting)} tenants waiting>"

    async def take(self, tenant: str, size_bytes: int) -> None:
        """Wait for room.

        A message that is larger than the budget gets it alone.
        """
        granted = asyncio.get_running_loop().create_future()
        self._waiting.setdefault(tenant, deque()).append((size_bytes, granted))
        self._grant()
        try:
            await granted
        except asyncio.CancelledError:
            # The room may have been granted just before the cancellation. If not, releasing 0 still lets the streams
            # behind this one go on.
            self.release(0 if granted.cancelled() else size_bytes)
            raise

    def release(self, size_bytes: int) -> None:
        """Release room, and grant it to the waiting streams that now fit."""
        self._taken_bytes -= size_bytes
        self._grant()

    def _grant(self) -> None:
        while self._waiting:
            tenant, queue = next(iter(self._waiting.items()))
            size_bytes, granted = queue[0]
            if not granted.cancelled():
                if self._taken_bytes and self._taken_bytes + size_bytes > MAX_BYTES:
                    return
                self._taken_bytes += size_bytes
                granted.set_result(None)
            queue.popleft()
            self._waiting.move_to_end(tenant)
            if not queue:
                del self._waiting[tenant]


class StreamAllowance:
    """One stream's share of the budget.

    A stream never waits for room while it holds some, so streams cannot deadlock.
    """

    def __init__(self, budget: SendBudget, tenant: str) -> None:
        self._budget = budget
        self._tenant = tenant
        self._size_bytes = 0
        self._timer: asyncio.TimerHandle | None = None

    async def take(self, size_bytes: int) -> None:
        """Wait for room, unless the stream has it already."""
        if not self._size_bytes:
            await self._budget.take(self._tenant, size_bytes)
            self._size_bytes = size_bytes

    def shrink(self, size_bytes: int) -> None:
        """Release all room beyond this size."""
        if (spare_bytes := self._size_bytes - size_bytes) > 0:
            self._size_bytes = size_bytes
            self._budget.release(spare_bytes)

    def release(self) -> None:
        """Release all room."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self.shrink(0)

    def release_soon(self) -> None:
        """Release all room after ``PATIENCE_S`` at the latest."""
        self._timer = asyncio.get_running_loop().call_later(PATIENCE_S, self.release)


class LargeResponse:
    """A serialized response that holds room in the budget.

    Attributes:
        kind: The type of the message.
        raw: The serialized message; empty after ``hand_over``.
    """

    def __init__(self, kind: type[Message], raw: bytes, room: StreamAllowance) -> None:
        self.kind = kind
        self.raw = raw
        self._room = room
        room.shrink(len(raw))

    def hand_over(self) -> bytes:
        """Return the bytes, and drop this object's reference to them.

        Call it once, when only the client is left to wait for.
        """
        raw = self.raw
        self.raw = b""
        self._room.release_soon()
        return raw
