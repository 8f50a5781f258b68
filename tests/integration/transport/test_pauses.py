"""Calls that time out while a node is paused don't end the other calls of their connection."""

import asyncio
import signal
from contextlib import contextmanager

import grpc
import pytest

from ringward.api.grpc_host import CALLS_PER_CONNECTION
from tests.support import http2
from tests.support.client import Client
from tests.support.http2 import connected

pytestmark = pytest.mark.slow

LIST = "/base.v1.Tenancy/List"


@contextmanager
def paused(victim):
    victim.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        victim.process.send_signal(signal.SIGCONT)


async def test_the_other_calls_of_a_channel_survive(victim):
    async with grpc.aio.insecure_channel(victim.address, [("grpc.enable_retries", 0)]) as channel:
        client = Client(channel)
        assert await client.can("doc:1#view@user:1")
        with paused(victim):
            patient = asyncio.create_task(client.can("doc:1#view@user:1"))
            for _ in range(6):
                calls = [client.within(0.2).can("doc:1#view@user:1") for _ in range(CALLS_PER_CONNECTION // 2)]
                errors = await asyncio.gather(*calls, return_exceptions=True)
                assert {error.code() for error in errors} == {grpc.StatusCode.DEADLINE_EXCEEDED}
        assert await patient
        assert await client.can("doc:1#view@user:1")


async def test_any_number_of_cancelled_calls_takes_bounded_memory(victim):
    last = 200_001
    async with connected(victim.address) as wire:
        await wire.send(http2.opened(), http2.head(1, http2.request(LIST)))
        await wire.until_settled()
        fields = http2.block(http2.request(LIST))
        heads = (http2.frame(http2.Kind.HEADERS, http2.END_HEADERS, n, fields) for n in range(3, last, 2))
        cancelled = b"".join(head + http2.reset(n) for head, n in zip(heads, range(3, last, 2), strict=True))
        before_mb = victim.memory_mb
        with paused(victim):
            wire.writer.write(cancelled)
        await wire.send(http2.data(1, http2.message(b"")), http2.call(last, LIST, b""))
        assert [(await wire.answer(stream)).code for stream in (1, last)] == [0, 0]
        assert victim.memory_mb - before_mb < 20
