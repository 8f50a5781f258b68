"""Checks under the cluster's rate limit: they are resent, and wait only if the node has no token."""

from __future__ import annotations

import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from ringward.api.limits.admission import AdmissionControl
from tests.api.fake_pipeline import DEADLINE, EXHAUSTED, INVALID, OK, Counter, FakePipeline, ask, check, serving
from tests.api.fake_tokens import Tokens, frozen_limit
from tests.api.garbage import no_cycles
from tests.support import http2
from tests.support.eventually import wait_until
from tests.support.http2 import Wire

pytestmark = pytest.mark.native


@asynccontextmanager
async def limited_by(tokens: Tokens) -> AsyncIterator[tuple[Wire, FakePipeline, AdmissionControl]]:
    """Serve checks. At the end, each call must have been counted once, and hold no slot."""
    pipeline = FakePipeline()
    async with (
        frozen_limit(tokens) as limit,
        serving(pipeline, AdmissionControl(cluster_limit=limit), Counter()) as (wire, onlooker, admission),
    ):
        yield wire, pipeline, admission
    assert (admission.calls.taken, len(onlooker.codes)) == (0, onlooker.begun)
    assert limit.refused == onlooker.codes.count("RESOURCE_EXHAUSTED")


async def repeat(wire: Wire, *, bursts: int, size: int) -> list[int]:
    codes = []
    for burst in range(bursts):
        streams = [2 * (burst * size + number) + 1 for number in range(size)]
        await wire.send(*(check(stream, "cached") for stream in streams))
        codes += [(await wire.answer(stream)).code for stream in streams]
    return codes


async def test_repeated_checks_are_resent_and_each_takes_one_token() -> None:
    async with limited_by(Tokens(42)) as (wire, pipeline, _):
        codes = await repeat(wire, bursts=12, size=4)
    assert sorted(codes) == [OK] * 42 + [EXHAUSTED] * 6
    assert len(pipeline.resent) > len(pipeline.submitted)


async def test_repeated_checks_are_resent_while_redis_is_down() -> None:
    tokens = Tokens()
    async with limited_by(tokens) as (wire, pipeline, _):
        tokens.failures = math.inf
        assert await repeat(wire, bursts=4, size=1) == [OK] * 4
    assert len(pipeline.resent) == 3


async def test_a_burst_waits_for_tokens_and_refused_requests_are_not_parsed() -> None:
    async with limited_by(Tokens(3)) as (wire, _, _):
        codes = await ask(wire, *["not a name"] * 5)
    assert sorted(codes) == [INVALID] * 3 + [EXHAUSTED] * 2


async def test_a_check_that_times_out_while_it_waits_leaves_its_token_to_the_next() -> None:
    tokens = Tokens(1)
    async with limited_by(tokens) as (wire, pipeline, admission):
        tokens.is_open.clear()
        await wire.send(check(1, "new", (b"grpc-timeout", b"20m")))
        assert (await wire.answer(1)).code == DEADLINE
        await wait_until(lambda: admission.calls.taken == 0)
        await wire.send(check(3, "stored"))
        await wait_until(lambda: admission.calls.taken == 1)
        tokens.is_open.set()
        assert (await wire.answer(3)).code == OK
    assert pipeline.submitted == ["stored"]


async def test_stopping_ends_a_check_that_waits_for_a_token() -> None:
    tokens = Tokens(1)
    async with limited_by(tokens) as (wire, pipeline, _):
        tokens.is_open.clear()
        await wire.send(check(1, "new"))
        await wait_until(lambda: any(tokens.asked))
    assert not pipeline.submitted


async def begin_waiting_group(wire: Wire, tokens: Tokens, admission: AdmissionControl) -> range:
    """Send more repeated checks than the node has tokens for, while the bucket hangs. Return their streams."""
    assert await ask(wire, "cached") == [OK]
    tokens.is_open.clear()
    streams = range(3, 23, 2)
    await wire.send(*(check(stream, "cached") for stream in streams))
    await wait_until(lambda: admission.calls.taken >= 8)
    return streams


async def test_a_group_that_waits_for_tokens_is_still_resent() -> None:
    tokens = Tokens(100)
    async with limited_by(tokens) as (wire, pipeline, admission):
        streams = await begin_waiting_group(wire, tokens, admission)
        tokens.is_open.set()
        assert [(await wire.answer(stream)).code for stream in streams] == [OK] * 10
    assert len(pipeline.resent) == 10


async def test_a_waiting_group_uses_the_tokens_that_are_left_and_leaves_no_cycle() -> None:
    tokens = Tokens(5)
    async with limited_by(tokens) as (wire, _, admission):
        with no_cycles():
            streams = await begin_waiting_group(wire, tokens, admission)
            tokens.is_open.set()
            codes = [(await wire.answer(stream)).code for stream in streams]
    assert sorted(codes) == [OK] * 4 + [EXHAUSTED] * 6


async def test_cancelling_one_call_of_a_waiting_group_admits_no_other_without_a_token() -> None:
    tokens = Tokens(5)
    async with limited_by(tokens) as (wire, _, admission):
        with no_cycles():
            *streams, last = await begin_waiting_group(wire, tokens, admission)
            await wire.send(http2.reset(last), check(last + 2, "not a name", (b"grpc-timeout", b"20m")))
            await wire.answer(last + 2)
            tokens.is_open.set()
            codes = [(await wire.answer(stream)).code for stream in streams]
    assert set(codes) == {OK, EXHAUSTED}
    assert codes.count(OK) <= 4


async def test_stopping_ends_a_waiting_group() -> None:
    tokens = Tokens(100)
    async with limited_by(tokens) as (wire, _, admission):
        await begin_waiting_group(wire, tokens, admission)
