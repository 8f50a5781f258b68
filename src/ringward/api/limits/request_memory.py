"""Bounds the memory of large requests in progress.

A parsed request takes several times its size on the wire, so the budget has two parts: bytes that were received, and
requests that are parsed. A large request waits, in order of arrival, until there is room to parse it; running more of
them at once would not finish any sooner. It is refused if there is no room even for its bytes. Small requests never
wait; the limit of concurrent calls bounds them.
"""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Self

from ringward.model.errors import LimitExceeded

SMALL_REQUEST_BYTES = 4 * 1024

_EXPANSION = 12  # a parsed and indexed context, relative to its protobuf or JSON
_MIN_STREAMED_BYTES = 4 * 2**20  # what one message may have
_MAX_WAIT_S = 30.0
_RETRY_S = 1.0


class RequestBudget:
    """The memory that one node allows for large requests.

    Attributes:
        max_streamed: The most bytes that the messages of one streamed request may have together.
        refused: How many requests found no room.
    """

    def __init__(self, max_bytes: int) -> None:
        self.max_received = max_bytes * 2 // 3
        self.max_streamed = max(max_bytes // _EXPANSION, _MIN_STREAMED_BYTES)
        self.refused = 0
        self._max_parsed = max_bytes - self.max_received
        self._received = 0
        self._parsed = 0
        self._waiting: deque[tuple[int, asyncio.Future[None]]] = deque()

    def __repr__(self) -> str:
        return f"<RequestBudget {self._received} received, {self._parsed} parsed, {len(self._waiting)} waiting>"

    def take_received(self, size: int, *, held: int) -> None:
        """Count further received bytes of a request.

        Raises LimitExceeded if they exceed the budget, unless this is the only large request.

        Args:
            held: The bytes that are already counted for this request.
        """
        if self._received > held and self._received + size > self.max_received:
            raise self._refusal()
        self._received += size

    async def take_parsed(self, size: int) -> None:
        """Wait for room to parse a request.

        A request that is larger than the budget runs alone. Raises LimitExceeded if the wait takes too long.
        """
        granted = asyncio.get_running_loop().create_future()
        self._waiting.append((size, granted))
        self._grant()
        try:
            async with asyncio.timeout(_MAX_WAIT_S):
                await granted
        except BaseException as error:
            # The room may have been granted just before the cancellation. If not, releasing 0 still lets the requests
            # behind this one go on.
            self.release(parsed=0 if granted.cancelled() else size)
            if isinstance(error, TimeoutError):
                raise self._refusal() from None
            raise

    def release(self, *, received: int = 0, parsed: int = 0) -> None:
        """Release bytes, and grant room to the waiting requests that now fit."""
        self._received -= received
        self._parsed -= parsed
        self._grant()

    def _grant(self) -> None:
        while self._waiting:
            size, granted = self._waiting[0]
            if not granted.cancelled():
                if self._parsed and self._parsed + size > self._max_parsed:
                    return
                self._parsed += size
                granted.set_result(None)
            self._waiting.popleft()

    def _refusal(self) -> LimitExceeded:
        self.refused += 1
        text = "the large requests in progress use all of server.max_request_memory; please retry later"
        return LimitExceeded(text, retry_after_s=_RETRY_S)


class Reservation:
    """The memory of one request, as a context that releases it."""

    __slots__ = ("_memory", "_parsed", "_received", "_size")

    def __init__(self, memory: RequestBudget) -> None:
        self._memory = memory
        # _size is what has arrived. The other two are what the budget has counted: 0 while the request is small.
        self._size = self._received = self._parsed = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._received:
            self._memory.release(received=self._received, parsed=self._parsed)

    def receive(self, size: int) -> None:
        """Count a piece of the request that has arrived.

        Raises LimitExceeded if there is no room for it.
        """
        self._size += size
        if self._size > SMALL_REQUEST_BYTES:
            self._memory.take_received(self._size - self._received, held=self._received)
            self._received = self._size

    async def wait_to_parse(self) -> None:
        """Wait until the complete request may be parsed.

        Raises LimitExceeded if that takes too long.
        """
        if self._received:
            await self._memory.take_parsed(self._received * _EXPANSION)
            self._parsed = self._received * _EXPANSION
