"""Long lines of streams: shared, written in pieces, and bounded for clients that do not read."""

import asyncio
import json
from contextlib import AsyncExitStack

import aiohttp
import pytest

from ringward.api.limits.send_budget import LargeResponse, SendBudget, StreamAllowance
from ringward.api.rest import long_lines
from ringward.api.streams import StreamOpened
from ringward.model.errors import Unavailable
from ringward.proto.base.v1.service_pb2 import WatchResponse
from tests.support.patience import PATIENCE_S
from tests.support.rest import WATCH, client_of, host_of, watch_by

LENGTH = 12_000_000  # more than sockets buffer


class Watchers:
    """Each stream gets one long line, made of its request's token, and then an error."""

    def __init__(self, rest, stack, sent):
        self._rest, self._stack, self._sent = rest, stack, sent

    async def stalled(self, letter):
        request = self._rest.session.post(self._rest.url + WATCH, json={"snap_token": letter})
        stream = await self._stack.enter_async_context(request)
        await self._sent.acquire()
        return stream


@pytest.fixture
async def watchers(monkeypatch):
    monkeypatch.setattr(long_lines, "_MIN_BYTES", 0)
    monkeypatch.setattr("ringward.api.rest.host.LongLines", lambda _: long_lines.LongLines(5 * LENGTH))
    sent = asyncio.Semaphore(0)

    async def watch(request):
        yield StreamOpened(PATIENCE_S)
        raw = WatchResponse(changes={"snap_token": request.snap_token * LENGTH}).SerializeToString()
        yield LargeResponse(WatchResponse, raw, StreamAllowance(SendBudget(), "t1"))
        sent.release()
        raise Unavailable("the end")

    host = host_of(watch_by(watch))
    await host.start()
    async with client_of(host.url) as rest, AsyncExitStack() as stack:
        yield Watchers(rest, stack, sent)
    await host.stop(0.0)


async def is_whole(stream, letter):
    result, error = map(json.loads, (await stream.read()).splitlines())
    return result["result"]["changes"]["snap_token"] == letter * LENGTH and error["error"]["message"] == "the end"


@pytest.mark.slow
async def test_stalled_clients_share_a_line_and_each_gets_it_whole(watchers, monkeypatch):
    printed, line_of = [], long_lines.line_of
    monkeypatch.setattr(long_lines, "line_of", lambda message: printed.append(1) or line_of(message))
    async with asyncio.timeout(PATIENCE_S):
        for stream in [await watchers.stalled("a") for _ in range(4)]:
            assert await is_whole(stream, "a")
    assert len(printed) == 1


@pytest.mark.extended
async def test_the_oldest_line_gives_way_and_only_those_who_wait_with_it_lose_their_connection(watchers):
    async with asyncio.timeout(PATIENCE_S):
        stalled, reading = await watchers.stalled("a"), await watchers.stalled("a")
        assert await is_whole(reading, "a")
        later = {letter: await watchers.stalled(letter) for letter in "bc"}
        with pytest.raises(aiohttp.ClientPayloadError):
            await stalled.read()
        for letter, stream in later.items():
            assert await is_whole(stream, letter)
