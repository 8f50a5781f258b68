"""Responses to repeated requests are resent while the revision is unchanged."""

from __future__ import annotations

from typing import Any

import pytest

from ringward.api.headers import MAX_STALENESS
from ringward.api.limits.admission import AdmissionControl
from ringward.api.observation.traces import CallTraces
from ringward.api.settings import LimitSettings
from ringward.auth.keys import Keys
from ringward.telemetry.sampling import BusyLimit, Sampler, Sampling
from ringward.telemetry.tracing import Tracer
from tests.api.fake_pipeline import (
    DEADLINE,
    EXHAUSTED,
    INVALID,
    KEY,
    NO_LIMITS,
    OK,
    UNAUTHENTICATED,
    Counter,
    FakePipeline,
    check,
    count_of,
    has,
    serving,
)
from tests.support import http2
from tests.support.eventually import eventually


@pytest.fixture
def pipeline() -> FakePipeline:
    return FakePipeline()


async def test_repeated_request_is_evaluated_once_while_nothing_changes(pipeline: FakePipeline) -> None:
    async with serving(pipeline, onlooker=Counter()) as (wire, onlooker, admission):
        for stream in range(1, 21, 4):
            await wire.send(check(stream, "cached"), check(stream + 2, "cached", tenant="t2", entity=2))
            assert count_of(await wire.answer(stream)) == 1
            assert count_of(await wire.answer(stream + 2)) == 2
    assert sorted(pipeline.submitted) == ["cached", "cached"]
    assert sorted(pipeline.resent) == ["t1"] * 4 + ["t2"] * 4
    assert sum(map(len, pipeline.readings)) == 10  # of the newest state, for each
    assert (onlooker.begun, onlooker.codes, admission.calls.taken) == (10, ["OK"] * 10, 0)


async def test_a_single_call_after_a_burst_is_answered_at_the_newest_state(pipeline: FakePipeline) -> None:
    async with serving(pipeline, onlooker=Counter()) as (wire, _, _):
        for streams in ([1], range(3, 103, 2), [103]):
            await wire.send(*(check(stream, "cached") for stream in streams))
            assert {count_of(await wire.answer(stream)) for stream in streams} == {1}
        assert len(pipeline.submitted) == 1
        pipeline.state = object()
        await wire.send(check(105, "cached"))
        await wire.answer(105)
    assert len(pipeline.submitted) == 2


async def test_request_is_evaluated_again_after_a_change(pipeline: FakePipeline) -> None:
    async with serving(pipeline, onlooker=Counter()) as (wire, onlooker, admission):
        await wire.send(check(1, "cached"))
        await wire.answer(1)
        pipeline.state = object()
        await wire.send(*(check(stream, "cached") for stream in (3, 5)))
        assert {count_of(await wire.answer(stream)) for stream in (3, 5)} == {1}
        await wire.send(check(7, "cached"))
        await wire.answer(7)
    assert 2 <= len(pipeline.submitted) <= 3
    assert len(pipeline.submitted) + len(pipeline.resent) == 4
    assert (onlooker.begun, onlooker.codes, admission.calls.taken) == (4, ["OK"] * 4, 0)


async def test_client_cancellation_ends_only_its_own_call(pipeline: FakePipeline) -> None:
    async with serving(pipeline, onlooker=Counter()) as (wire, onlooker, admission):
        await wire.send(check(1, "cached"))
        await wire.answer(1)
        pipeline.may_read.clear()
        await wire.send(check(3, "cached"), check(5, "cached"))
        await eventually(lambda: has(admission.calls.taken == 2))
        await wire.send(http2.reset(3))
        await eventually(lambda: has(onlooker.codes == ["OK", "CANCELLED"]))
        assert admission.calls.taken == 1
        pipeline.may_read.set()
        assert count_of(await wire.answer(5)) == 1
    assert (onlooker.begun, onlooker.codes) == (3, ["OK", "CANCELLED", "OK"])


async def test_the_others_are_still_resent_after_one_call_of_a_group_is_cancelled(pipeline: FakePipeline) -> None:
    async with serving(pipeline, onlooker=Counter()) as (wire, onlooker, admission):
        await wire.send(check(1, "cached"))
        await wire.answer(1)
        pipeline.may_read.clear()
        streams = range(3, 43, 2)
        await wire.send(*(check(stream, "cached") for stream in streams))
        await eventually(lambda: has(admission.calls.taken == 20))
        await wire.send(http2.reset(3))
        await eventually(lambda: has("CANCELLED" in onlooker.codes))
        pipeline.may_read.set()
        assert {count_of(await wire.answer(stream)) for stream in streams[1:]} == {1}
    assert (len(pipeline.submitted), len(pipeline.resent), admission.calls.taken) == (1, 19, 0)


async def test_shutdown_cancels_calls_waiting_for_resend(pipeline: FakePipeline) -> None:
    async with serving(pipeline, onlooker=Counter()) as (wire, onlooker, admission):
        await wire.send(check(1, "cached"))
        await wire.answer(1)
        pipeline.may_read.clear()
        await wire.send(check(3, "cached"), check(5, "cached"))
        await eventually(lambda: has(admission.calls.taken == 2))
    assert (onlooker.codes, admission.calls.taken) == (["OK", "CANCELLED", "CANCELLED"], 0)


async def test_nothing_is_resent_after_a_failed_head_read(pipeline: FakePipeline) -> None:
    async with serving(pipeline, onlooker=Counter()) as (wire, onlooker, admission):
        await wire.send(check(1, "cached"))
        await wire.answer(1)
        pipeline.error = ConnectionError("there is no database")
        await wire.send(check(3, "cached"), check(5, "cached"))
        assert [count_of(await wire.answer(stream)) for stream in (3, 5)] == [1, 1]
    assert (len(pipeline.submitted), pipeline.resent) == (3, [])
    assert (onlooker.begun, onlooker.codes, admission.calls.taken) == (3, ["OK"] * 3, 0)


async def test_limits_count_each_resent_call(pipeline: FakePipeline) -> None:
    admission = AdmissionControl(limits=LimitSettings(calls_per_s=5, calls_at_once=100))
    async with serving(pipeline, admission, Counter()) as (wire, onlooker, _):
        await wire.send(check(1, "cached"))
        await wire.answer(1)
        await wire.send(*(check(stream, "cached") for stream in range(3, 15, 2)))
        codes = [(await wire.answer(stream)).code for stream in range(3, 15, 2)]
    assert sorted(codes) == [OK] * 4 + [EXHAUSTED] * 2
    assert (onlooker.begun, admission.bucket.refused, admission.calls.taken) == (7, 2, 0)


async def test_resend_requires_authentication(pipeline: FakePipeline) -> None:
    admission = AdmissionControl(Keys([KEY]), NO_LIMITS)
    good, bad = ((b"authorization", f"Bearer {key}".encode()) for key in (KEY, "none"))
    async with serving(pipeline, admission, Counter()) as (wire, _, _):
        await wire.send(check(1, "cached", good))
        await wire.answer(1)
        await wire.send(check(3, "cached", bad), check(5, "cached", good), check(7, "cached"))
        codes = [(await wire.answer(stream)).code for stream in (3, 5, 7)]
    assert codes == [UNAUTHENTICATED, OK, UNAUTHENTICATED]
    assert pipeline.resent == ["t1"]


async def test_invalid_staleness_bound_fails_only_its_own_call(pipeline: FakePipeline) -> None:
    async with serving(pipeline, onlooker=Counter()) as (wire, _, _):
        await wire.send(check(1, "cached"))
        await wire.answer(1)
        await wire.send(check(3, "cached", (MAX_STALENESS.encode(), b"soon")), check(5, "cached"))
        assert [(await wire.answer(stream)).code for stream in (3, 5)] == [INVALID, OK]


async def test_resend_keeps_the_trace_sampling_rate(pipeline: FakePipeline) -> None:
    """Of calls without a trace by a random number for each, and all that belong to a trace that is recorded."""
    spans = list[Any]()
    draws = iter([0.9, *[0.9, 0.9, 0.001, 0.9, 0.9], *[0.9] * 20])
    tracer = Tracer(Sampling(Sampler.PARENT, 0.01, lambda: next(draws)), {}, "1", spans.append)
    parent = (b"traceparent", b"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
    async with serving(pipeline, onlooker=CallTraces(tracer)) as (wire, _, admission):
        await wire.send(check(1, "cached"))
        await wire.answer(1)
        await wire.send(*(check(stream, "cached") for stream in range(3, 13, 2)))
        assert {(await wire.answer(stream)).code for stream in range(3, 13, 2)} == {OK}
        await wire.send(check(13, "cached", parent), check(15, "cached"))
        assert {(await wire.answer(stream)).code for stream in (13, 15)} == {OK}
        await eventually(lambda: has(len(spans) == 2))
    assert [span.parent is None for span in spans] == [True, False]
    assert pipeline.resent
    assert admission.calls.taken == 0


async def begin_head_read(wire: http2.Wire, pipeline: FakePipeline) -> None:
    """Have call 3 wait for the head; it repeats call 1."""
    await wire.send(check(1, "cached"))
    await wire.answer(1)
    pipeline.may_read.clear()
    await wire.send(check(3, "cached"))
    await eventually(lambda: has(len(pipeline.readings) == 2))


async def test_calls_that_come_during_a_head_read_wait_for_the_next() -> None:
    pipeline = FakePipeline()
    async with serving(pipeline, onlooker=Counter()) as (wire, onlooker, admission):
        await begin_head_read(wire, pipeline)
        await wire.send(check(5, "cached"), check(7, "cached"))
        pipeline.may_read.set()
        assert {count_of(await wire.answer(stream)) for stream in (3, 5, 7)} == {1}
    assert len(pipeline.readings) >= 3
    assert (onlooker.begun, onlooker.codes, admission.calls.taken) == (4, ["OK"] * 4, 0)


async def test_a_hanging_head_read_delays_neither_stale_answers_nor_deadlines() -> None:
    pipeline = FakePipeline()
    async with serving(pipeline, onlooker=Counter()) as (wire, onlooker, admission):
        await begin_head_read(wire, pipeline)
        await wire.send(check(5, "cached"), check(7, "cached", (MAX_STALENESS.encode(), b"5")))
        assert count_of(await wire.answer(7)) == 1
        await wire.send(check(9, "cached", (b"grpc-timeout", b"50m")))
        assert (await wire.answer(9)).code == DEADLINE
        await wire.send(http2.reset(3))
        await eventually(lambda: has(onlooker.codes.count("CANCELLED") >= 1))
        pipeline.may_read.set()
        assert count_of(await wire.answer(5)) == 1
    assert onlooker.begun == len(onlooker.codes)
    assert admission.calls.taken == 0


@pytest.mark.parametrize("kind", ["new", "stored", "replaced"])
async def test_only_cached_responses_without_io_or_headers_are_resent(pipeline: FakePipeline, kind: str) -> None:
    async with serving(pipeline, onlooker=Counter()) as (wire, _, _):
        for stream in (1, 3):
            await wire.send(check(stream, kind))
            assert (await wire.answer(stream)).code == OK
    assert (pipeline.submitted, pipeline.resent) == ([kind, kind], [])


async def test_a_change_of_one_tenant_leaves_the_others_resent() -> None:
    class Changing(FakePipeline):
        def revision(self, tenant: str, arrived: float) -> object | None:
            return object() if tenant == "t2" else super().revision(tenant, arrived)

    pipeline = Changing()
    async with serving(pipeline, onlooker=Counter()) as (wire, onlooker, admission):
        for first in (1, 7):
            await wire.send(*(check(first + 2 * n, "cached", tenant=f"t{n}", entity=n) for n in (1, 2, 3)))
            assert [count_of(await wire.answer(first + 2 * n)) for n in (1, 2, 3)] == [1, 2, 3]
    assert (sorted(pipeline.resent), len(pipeline.submitted)) == (["t1", "t3"], 4)
    assert (onlooker.codes, admission.calls.taken) == (["OK"] * 6, 0)


@pytest.mark.parametrize(("is_busy", "traced"), [(False, [5, 11]), (True, [5])])
async def test_only_traced_calls_leave_their_group(pipeline, is_busy, traced):
    spans = []
    sampling = Sampling(Sampler.PARENT, 0.0)
    sampling.limit = BusyLimit(1, lambda: 0.0)
    sampling.limit.is_busy = lambda: is_busy
    headers = {n: (b"traceparent", b"00-%032x-%016x-0%d" % (n, n, n in (5, 11))) for n in range(3, 15, 2)}
    async with serving(pipeline, onlooker=CallTraces(Tracer(sampling, {}, "1", spans.append))) as (wire, _, admission):
        await wire.send(check(1, "cached"))
        await wire.answer(1)
        await wire.send(*(check(stream, "cached", header) for stream, header in headers.items()))
        assert {(await wire.answer(stream)).code for stream in headers} == {OK}
    assert [span.context.trace_id for span in spans] == traced
    assert (len(pipeline.resent), sampling.limit.left_out) == (6 - len(traced), 2 - len(traced))
    assert admission.calls.taken == 0
