"""A value that one task polls for many subscribers."""

from __future__ import annotations

import asyncio
from contextlib import aclosing

import pytest

from ringward.transport.health import PolledValue


class Source:
    """Has a value, and counts how often it is read."""

    def __init__(self) -> None:
        self.value = "first"
        self.reads = 0
        self.fails = False

    async def read(self) -> str:
        self.reads += 1
        if self.fails:
            raise ZeroDivisionError
        return self.value


async def test_all_followers_share_the_reads_and_see_each_change() -> None:
    source = Source()
    polled = PolledValue(source.read, interval_s=0.001)
    followers = [polled.follow() for _ in range(100)]
    assert {await anext(follower) for follower in followers} == {"first"}
    assert source.reads < 100
    source.value = "second"
    assert set(await asyncio.gather(*(anext(follower) for follower in followers))) == {"second"}
    for follower in followers:
        await follower.aclose()


async def test_nothing_is_read_without_followers() -> None:
    source = Source()
    polled = PolledValue(source.read, interval_s=0)
    for value in ("first", "second"):
        source.value = value
        async with aclosing(polled.follow()) as follower:
            assert await anext(follower) == value
        await asyncio.sleep(0)
        reads = source.reads
        await asyncio.sleep(0.01)
        assert source.reads == reads


async def test_a_failed_read_ends_all_followers_and_the_next_one_starts_anew() -> None:
    source = Source()
    polled = PolledValue(source.read, interval_s=0.001)
    followers = [polled.follow() for _ in range(2)]
    for follower in followers:
        await anext(follower)
    source.fails = True
    for follower in followers:
        with pytest.raises(ZeroDivisionError):
            await anext(follower)
    source.fails = False
    async with aclosing(polled.follow()) as follower:
        assert await anext(follower) == "first"
