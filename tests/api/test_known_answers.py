"""Requests that were answered before are answered together, without a look at each, and never by what has changed."""

from __future__ import annotations

from typing import Any

import pytest

from ringward.api.admission import AdmissionControl
from ringward.api.auth.authenticator import PresharedKeys
from ringward.api.headers import MAX_STALENESS
from ringward.api.settings import LimitSettings, PresharedSettings
from ringward.api.traces import CallTraces
from ringward.telemetry.sampling import Sampler, Sampling
from ringward.telemetry.tracing import Tracer
from tests.api.test_batches import (
    DEADLINE,
    EXHAUSTED,
    INVALID,
    KEY,
    NO_LIMITS,
    OK,
    UNAUTHENTICATED,
    Answers,
    Counter,
    create,
    has,
    serving,
    told,
)
from tests.support import http2
from tests.support.eventually import eventually


@pytest.fixture(params=[True, False], ids=["confirmed", "read"])
def answers(request: pytest.FixtureRequest) -> Answers:
    """The newest state is found to be the same as before, or it is always read."""
    return Answers(confirms=request.param)


async def test_an_answer_is_searched_once_while_nothing_changes(answers: Answers) -> None:
    async with serving(answers, onlooker=Counter()) as (wire, onlooker, admission):
        for stream in range(1, 21, 4):
            await wire.send(create(stream, "cached a"), create(stream + 2, "cached b", tenant="t2"))
            assert told(await wire.answer(stream)) == ("head of t1", "cached a")
            assert told(await wire.answer(stream + 2)) == ("head of t2", "cached b")
    assert sorted(answers.searched) == ["cached a", "cached b"]
    assert sorted(answers.given) == ["cached a"] * 4 + ["cached b"] * 4
    assert len(answers.readings) == 10  # of the newest state, for each
    assert (onlooker.begun, onlooker.codes, admission.calls.taken) == (10, ["OK"] * 10, 0)


async def test_a_single_call_after_a_burst_is_answered_at_the_newest_state(answers: Answers) -> None:
    async with serving(answers, onlooker=Counter()) as (wire, _, _):
        for streams in ([1], range(3, 103, 2), [103]):
            await wire.send(*(create(stream, "cached") for stream in streams))
            assert {told(await wire.answer(stream)) for stream in streams} == {("head of t1", "cached")}
        assert len(answers.searched) == 1
        answers.state = object()
        await wire.send(create(105, "cached"))
        await wire.answer(105)
    assert len(answers.searched) == 2


async def test_after_a_change_it_is_searched_again(answers: Answers) -> None:
    async with serving(answers, onlooker=Counter()) as (wire, onlooker, admission):
        await wire.send(create(1, "cached"))
        await wire.answer(1)
        answers.state = object()
        await wire.send(*(create(stream, "cached") for stream in (3, 5)))
        assert {told(await wire.answer(stream)) for stream in (3, 5)} == {("head of t1", "cached")}
        await wire.send(create(7, "cached"))
        await wire.answer(7)
    assert 2 <= len(answers.searched) <= 3
    assert len(answers.searched) + len(answers.given) == 4
    assert (onlooker.begun, onlooker.codes, admission.calls.taken) == (4, ["OK"] * 4, 0)


async def test_a_client_that_leaves_ends_its_call_only(answers: Answers) -> None:
    async with serving(answers, onlooker=Counter()) as (wire, onlooker, admission):
        await wire.send(create(1, "cached"))
        await wire.answer(1)
        answers.may_read.clear()
        await wire.send(create(3, "cached"), create(5, "cached"))
        await eventually(lambda: has(admission.calls.taken == 2))
        await wire.send(http2.reset(3))
        await eventually(lambda: has(onlooker.codes == ["OK", "CANCELLED"]))
        assert admission.calls.taken == 1
        answers.may_read.set()
        assert told(await wire.answer(5)) == ("head of t1", "cached")
    assert (onlooker.begun, onlooker.codes) == (3, ["OK", "CANCELLED", "OK"])


async def test_the_end_of_the_node_ends_them(answers: Answers) -> None:
    async with serving(answers, onlooker=Counter()) as (wire, onlooker, admission):
        await wire.send(create(1, "cached"))
        await wire.answer(1)
        answers.may_read.clear()
        await wire.send(create(3, "cached"), create(5, "cached"))
        await eventually(lambda: has(admission.calls.taken == 2))
    assert (onlooker.codes, admission.calls.taken) == (["OK", "CANCELLED", "CANCELLED"], 0)


async def test_when_the_reading_fails_each_is_served_alone(answers: Answers) -> None:
    async with serving(answers, onlooker=Counter()) as (wire, onlooker, admission):
        await wire.send(create(1, "cached"))
        await wire.answer(1)
        answers.error = ConnectionError("there is no database")
        await wire.send(create(3, "cached"), create(5, "cached"))
        assert [told(await wire.answer(stream)) for stream in (3, 5)] == [("alone", "cached")] * 2
    assert (onlooker.begun, onlooker.codes, admission.calls.taken) == (3, ["OK"] * 3, 0)


async def test_limits_count_each_of_them(answers: Answers) -> None:
    admission = AdmissionControl(limits=LimitSettings(calls_per_s=5, calls_at_once=100))
    async with serving(answers, admission, Counter()) as (wire, onlooker, _):
        await wire.send(create(1, "cached"))
        await wire.answer(1)
        await wire.send(*(create(stream, "cached") for stream in range(3, 15, 2)))
        codes = [(await wire.answer(stream)).code for stream in range(3, 15, 2)]
    assert sorted(codes) == [OK] * 4 + [EXHAUSTED] * 2
    assert (onlooker.begun, admission.bucket.refused, admission.calls.taken) == (7, 2, 0)


async def test_what_a_caller_may_know_depends_on_the_caller(answers: Answers) -> None:
    admission = AdmissionControl(PresharedKeys(PresharedSettings((KEY,))), NO_LIMITS)
    good, bad = ((b"authorization", f"Bearer {key}".encode()) for key in (KEY, "none"))
    async with serving(answers, admission, Counter()) as (wire, _, _):
        await wire.send(create(1, "cached", good))
        await wire.answer(1)
        await wire.send(create(3, "cached", bad), create(5, "cached", good), create(7, "cached"))
        codes = [(await wire.answer(stream)).code for stream in (3, 5, 7)]
    assert codes == [UNAUTHENTICATED, OK, UNAUTHENTICATED]
    assert answers.given == ["cached"]


async def test_a_bound_that_is_no_number_is_refused_by_itself(answers: Answers) -> None:
    async with serving(answers, onlooker=Counter()) as (wire, _, _):
        await wire.send(create(1, "cached"))
        await wire.answer(1)
        await wire.send(create(3, "cached", (MAX_STALENESS.encode(), b"soon")), create(5, "cached"))
        assert [(await wire.answer(stream)).code for stream in (3, 5)] == [INVALID, OK]


async def test_as_many_are_traced_as_if_each_had_come_alone(answers: Answers) -> None:
    """Of calls without a trace by a random number for each, and all that belong to a trace that is recorded."""
    spans = list[Any]()
    draws = iter([0.9, *[0.9, 0.9, 0.001, 0.9, 0.9], *[0.9] * 20])
    tracer = Tracer(Sampling(Sampler.PARENT, 0.01, lambda: next(draws)), {}, "1", spans.append)
    parent = (b"traceparent", b"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
    async with serving(answers, onlooker=CallTraces(tracer)) as (wire, _, admission):
        await wire.send(create(1, "cached"))
        await wire.answer(1)
        await wire.send(*(create(stream, "cached") for stream in range(3, 13, 2)))
        assert {(await wire.answer(stream)).code for stream in range(3, 13, 2)} == {OK}
        await wire.send(create(13, "cached", parent), create(15, "cached"))
        assert {(await wire.answer(stream)).code for stream in (13, 15)} == {OK}
        await eventually(lambda: has(len(spans) == 2))
    assert [span.parent is None for span in spans] == [True, False]
    assert answers.given
    assert admission.calls.taken == 0


async def begin_to_confirm(wire: http2.Wire, answers: Answers) -> None:
    """Have call 3 wait until it is found out whether anything was committed since call 1."""
    await wire.send(create(1, "cached"))
    await wire.answer(1)
    answers.may_read.clear()
    await wire.send(create(3, "cached"))
    await eventually(lambda: has(len(answers.readings) == 2))


async def test_calls_that_come_while_it_is_found_out_are_answered_after_it() -> None:
    answers = Answers(confirms=True)
    async with serving(answers, onlooker=Counter()) as (wire, onlooker, admission):
        await begin_to_confirm(wire, answers)
        await wire.send(create(5, "cached"), create(7, "cached"))
        answers.may_read.set()
        assert {told(await wire.answer(stream)) for stream in (3, 5, 7)} == {("head of t1", "cached")}
    assert sum(callers for _, callers in answers.readings) == 4
    assert (onlooker.begun, onlooker.codes, admission.calls.taken) == (4, ["OK"] * 4, 0)


async def test_other_calls_do_not_wait_for_that() -> None:
    answers = Answers(confirms=True)
    async with serving(answers, onlooker=Counter()) as (wire, onlooker, admission):
        await begin_to_confirm(wire, answers)
        await wire.send(create(5, "cached"), create(7, "never cached"), create(9, "cached", (b"grpc-timeout", b"50m")))
        assert told(await wire.answer(7)) == ("alone", "never cached")
        assert (await wire.answer(9)).code == DEADLINE
        await wire.send(http2.reset(3))
        await eventually(lambda: has(onlooker.codes.count("CANCELLED") >= 1))
        answers.may_read.set()
        assert told(await wire.answer(5)) == ("head of t1", "cached")
    assert onlooker.begun == len(onlooker.codes)
    assert admission.calls.taken == 0
