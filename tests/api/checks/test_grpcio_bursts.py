"""Checks that wait inside grpcio share head reads."""

from __future__ import annotations

import asyncio

import pytest

from ringward.transport import grpcio_bursts
from ringward.transport.grpcio import GrpcioTransport
from ringward.transport.grpcio_bursts import BurstGate
from tests.api.fake_pipeline import CHECK, OK, FakePipeline, check, count_of, has, message_of, serving
from tests.support import http2
from tests.support.eventually import eventually, wait_until
from tests.support.patience import NEVER_S, PATIENCE_S


@pytest.fixture
def no_timer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(grpcio_bursts, "MAX_HOLD_S", NEVER_S)


class CountingGate(BurstGate):
    accepted = 0
    read = 0

    def accept(self) -> int:
        self.accepted += 1
        return super().accept()

    async def wait(self, number: int) -> None:
        self.read += 1
        await super().wait(number)


@pytest.mark.usefixtures("no_timer")
async def test_accepted_checks_start_together_and_share_a_head_read(monkeypatch: pytest.MonkeyPatch) -> None:
    gate = CountingGate()
    monkeypatch.setattr("ringward.transport.grpcio.BurstGate", lambda: gate)
    pipeline = FakePipeline()
    calls = range(5)
    async with serving(pipeline, transport=GrpcioTransport()) as (wire, onlooker, admission):
        # Await each step, since the operating system decides how soon grpcio's thread hands over the next call.
        for n in calls:
            await wire.send(http2.head(2 * n + 1, http2.request(CHECK)))
            await wait_until(lambda n=n: gate.accepted > n)
        for n in calls:
            assert onlooker.begun == 0
            request = message_of("cached", tenant="t1", entity=n).SerializeToString()
            await wire.send(http2.data(2 * n + 1, http2.message(request)))
            await wait_until(lambda n=n: gate.read > n)
        assert [count_of(await wire.answer(2 * n + 1)) for n in calls] == list(calls)
    assert pipeline.readings == [{"t1"}]
    assert onlooker.codes == ["OK"] * len(calls)
    assert admission.calls.taken == 0


@pytest.mark.usefixtures("no_timer")
async def test_a_burst_waits_for_the_iterations_that_grpcio_needs_to_accept_a_queued_call() -> None:
    gate = BurstGate()
    gate.accept()  # a call in progress, so that the next is no lone caller
    calls = []
    for _ in range(10):
        calls.append(asyncio.create_task(gate.wait(gate.accept())))
        for _ in range(5):  # one to start the task, and four for grpcio
            await asyncio.sleep(0)
        assert not any(call.done() for call in calls)
    await asyncio.wait_for(asyncio.gather(*calls), PATIENCE_S)


@pytest.mark.usefixtures("no_timer")
async def test_a_check_that_arrives_during_a_head_read_gets_a_later_one() -> None:
    pipeline = FakePipeline()
    pipeline.may_read.clear()
    async with serving(pipeline, transport=GrpcioTransport()) as (wire, onlooker, _):
        await wire.send(check(1, "cached", tenant="early"))
        await eventually(lambda: has(bool(pipeline.readings)))
        await wire.send(check(3, "cached", tenant="late"))
        await eventually(lambda: has(onlooker.begun == 2))
        pipeline.may_read.set()
        assert [(await wire.answer(stream)).code for stream in (1, 3)] == [OK, OK]
    assert pipeline.readings == [{"early"}, {"late"}]


async def test_a_request_that_never_arrives_does_not_hold_the_others() -> None:
    async with serving(FakePipeline(), transport=GrpcioTransport()) as (wire, _, _):
        await wire.send(*(check(stream, "cached") for stream in (1, 3, 5)), http2.head(7, http2.request(CHECK)))
        assert [(await wire.answer(stream)).code for stream in (1, 3, 5)] == [OK] * 3


def test_a_lone_caller_is_never_suspended() -> None:
    gate = BurstGate()
    for _ in range(3):
        number = gate.accept()
        with pytest.raises(StopIteration):
            gate.wait(number).send(None)
        gate.end(number)


@pytest.mark.usefixtures("no_timer")
@pytest.mark.parametrize("cancelled", range(3))
async def test_a_cancelled_call_leaves_the_others_of_its_burst_alone(cancelled: int) -> None:
    gate = BurstGate()
    calls = [asyncio.create_task(gate.wait(gate.accept())) for _ in range(3)]
    await asyncio.sleep(0)
    assert calls.pop(cancelled).cancel()
    await asyncio.wait_for(asyncio.gather(*calls), PATIENCE_S)
