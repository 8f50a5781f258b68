"""Prints the large responses of streams as lines of JSON, and bounds the memory of those that clients have not taken.

A line is several times as long as its message. So streams that send the same message share one line, which their
connections write piece by piece.
"""

from __future__ import annotations

import asyncio
from functools import partial
from weakref import WeakSet, WeakValueDictionary

from google.protobuf.message import Message

from ringward.api.limits.send_budget import LargeResponse
from ringward.api.rest.json_form import to_json
from ringward.cluster.invoker.single_flight import SingleFlight
from ringward.transport.http.request import HttpRequest

_MIN_BYTES = 64 * 2**20  # one slow client holds two lines, and must not lose its connection for that

_Key = tuple[type[Message], bytes]


def line_of(response: Message) -> bytes:
    """Return the line of JSON for a response in a stream."""
    return b'{"result":' + to_json(response) + b"}\n"


class _SharedLine(bytearray):
    """A line that can be referred to weakly.

    Attributes:
        requests: The requests that were given the line.
    """

    def __init__(self, text: bytes) -> None:
        super().__init__(text)
        self.requests: WeakSet[HttpRequest] = WeakSet()


class LongLines:
    """The long lines of one listener.

    If they exceed ``max_bytes``, the connections that still hold the oldest line are closed.
    """

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max(max_bytes, _MIN_BYTES)
        self._lines: WeakValueDictionary[_Key, _SharedLine] = WeakValueDictionary()  # oldest first
        self._printing: SingleFlight[_Key, _SharedLine] = SingleFlight()
        # One at a time: printing takes many times the memory of its line, and parallel threads would be no faster.
        self._printer = asyncio.Lock()

    async def line_for(self, request: HttpRequest, response: LargeResponse) -> bytearray:
        """Return the line of a response, and hand the response over.

        The line counts against the limit for as long as anything refers to it.
        """
        key = response.kind, response.raw
        line = self._lines.get(key)
        if not line:
            line = await self._printing.join(key, partial(self._print, key))
        line.requests.add(request)
        response.hand_over()
        return line

    async def _print(self, key: _Key) -> _SharedLine:
        kind, raw = key
        async with self._printer:
            line = _SharedLine(await asyncio.to_thread(lambda: line_of(kind.FromString(raw))))
        self._make_room(len(raw) + len(line))
        self._lines[key] = line
        return line

    def _make_room(self, size_bytes: int) -> None:
        lines = [*self._lines.items()]
        size_bytes += sum(len(raw) + len(line) for (_, raw), line in lines)
        for (kind, raw), line in lines:
            if size_bytes <= self._max_bytes:
                return
            size_bytes -= len(raw) + len(line)
            del self._lines[kind, raw]
            for request in line.requests:
                request.close_if_holding(line)
