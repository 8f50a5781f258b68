"""Concurrent calls are batched without changing their results."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from itertools import count
from types import SimpleNamespace
from typing import cast
from unittest.mock import Mock

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from ringward.api.checks.batched_call import CheckRoute
from ringward.api.checks.batches import CheckBatches
from ringward.api.checks.grpc_checks import GrpcChecks
from ringward.api.limits.admission import AdmissionControl
from ringward.api.observation.observation import EdgeTransport, Observation
from ringward.api.settings import LimitSettings
from ringward.auth.authenticator import Authenticator
from ringward.auth.keys import Keys
from ringward.model.caller import ANONYMOUS
from ringward.model.current_call import EXACT, StalenessBound
from ringward.model.errors import Unavailable
from ringward.model.pacer import Pacer
from tests.api.fake_pipeline import (
    CHECK,
    DEADLINE,
    EXHAUSTED,
    INTERNAL,
    INVALID,
    KEY,
    NO_LIMITS,
    NOT_FOUND,
    OK,
    UNAUTHENTICATED,
    Counter,
    FakePipeline,
    Onlooker,
    ask,
    check,
    count_of,
    has,
    message_of,
    serving,
    stalled,
)
from tests.support import http2
from tests.support.eventually import eventually
from tests.support.needs import HAS_NATIVE, native_transport

if HAS_NATIVE:
    from ringward import _native as native


@pytest.mark.parametrize("bound", [EXACT, StalenessBound(outage_s=60)])
async def test_calls_of_all_tenants_share_a_head_read_and_its_task(bound: StalenessBound) -> None:
    pipeline = FakePipeline()
    async with serving(pipeline, AdmissionControl(limits=NO_LIMITS, staleness=bound)) as (wire, onlooker, admission):
        await wire.send(*(check(2 * n + 1, "new", tenant=f"t{n}", entity=n) for n in range(20)))
        assert [count_of(await wire.answer(2 * n + 1)) for n in range(20)] == list(range(20))
    assert sum(map(len, pipeline.readings)) == 20
    assert len(pipeline.tasks) == len(pipeline.readings) < 5
    assert onlooker.codes == ["OK"] * 20
    assert admission.calls.taken == 0


async def test_externally_cancelled_head_read_leaves_no_call_unanswered() -> None:
    pipeline = FakePipeline()
    pipeline.error = asyncio.CancelledError()
    async with serving(pipeline) as (wire, _, admission):
        assert await ask(wire, "cached", "cached") == [OK, OK]
    assert sorted(pipeline.submitted) == ["cached", "cached"]
    assert admission.calls.taken == 0


async def test_each_call_is_observed_admitted_and_submitted_once() -> None:
    pipeline = FakePipeline()
    admission = AdmissionControl(limits=LimitSettings(calls_per_s=6))
    async with serving(pipeline, admission) as (wire, onlooker, _):
        names = ("cached", "new", "stored", "missing", "bug", "cached")
        assert await ask(wire, *names) == [OK, OK, OK, NOT_FOUND, INTERNAL, OK]
    assert sorted(pipeline.submitted) == sorted(names)
    assert sorted(pipeline.contexts) == [1, 2, 3, 4, 5, 6]  # each in the context of its own beginning
    assert onlooker.begun == 6
    assert sorted(onlooker.codes) == ["INTERNAL", "NOT_FOUND", *["OK"] * 4]
    assert (admission.bucket.refused, admission.calls.taken) == (0, 0)


async def test_the_rate_limit_counts_each_call_once_and_turns_away_the_rest() -> None:
    pipeline = FakePipeline()
    admission = AdmissionControl(limits=LimitSettings(calls_per_s=3))
    async with serving(pipeline, admission) as (wire, onlooker, _):
        assert sorted(await ask(wire, *["cached", "new"] * 3)) == [OK] * 3 + [EXHAUSTED] * 3
    assert (admission.bucket.refused, admission.calls.taken) == (3, 0)
    assert sorted(onlooker.codes) == ["OK"] * 3 + ["RESOURCE_EXHAUSTED"] * 3


async def test_places_are_held_while_a_batch_waits() -> None:
    pipeline = FakePipeline()
    pipeline.may_read.clear()
    admission = AdmissionControl(limits=LimitSettings(calls_per_s=0, calls_at_once=2))
    async with serving(pipeline, admission) as (wire, _, _):
        await wire.send(*(check(stream, "cached") for stream in (1, 3, 5)))
        assert (await wire.answer(5)).code == EXHAUSTED
        assert admission.calls.taken == 2
        pipeline.may_read.set()
        assert [(await wire.answer(stream)).code for stream in (1, 3)] == [OK, OK]
        assert admission.calls.taken == 0


async def test_unauthenticated_call_does_not_fail_the_batch() -> None:
    pipeline = FakePipeline()
    admission = AdmissionControl(Keys([KEY]), NO_LIMITS)
    good, bad = ((b"authorization", f"Bearer {key}".encode()) for key in (KEY, "none"))
    async with serving(pipeline, admission) as (wire, onlooker, _):
        await wire.send(check(1, "cached", good), check(3, "cached", bad), check(5, "cached"), check(7, "new", good))
        codes = [(await wire.answer(stream)).code for stream in (1, 3, 5, 7)]
    assert codes == [OK, UNAUTHENTICATED, UNAUTHENTICATED, OK]
    assert admission.unauthenticated == 2
    assert sorted(onlooker.codes) == ["OK", "OK", "UNAUTHENTICATED", "UNAUTHENTICATED"]


async def test_slow_authentication_delays_only_its_own_call() -> None:
    may_answer = asyncio.Event()

    class Doubt(Authenticator):
        def known(self, authorization: str | None):
            return ANONYMOUS if authorization == "known" else None

        async def authenticate(self, authorization: str | None):  # noqa: ARG002 - whatever is shown
            await may_answer.wait()
            return ANONYMOUS

        async def keep_current(self) -> None: ...

    async with serving(FakePipeline(), AdmissionControl(Doubt(), NO_LIMITS)) as (wire, _, admission):
        await wire.send(check(1, "cached"), check(3, "cached", (b"authorization", b"known")))
        assert (await wire.answer(3)).code == OK
        assert admission.calls.taken == 0
        may_answer.set()
        assert (await wire.answer(1)).code == OK


async def test_io_has_the_deadline_of_its_call_and_delays_no_other() -> None:
    pipeline = FakePipeline()
    async with serving(pipeline) as (wire, onlooker, admission):
        await wire.send(check(1, "hanging", (b"grpc-timeout", b"1H")), check(3, "stored"))
        assert (await wire.answer(3)).code == OK
        assert [left_s is not None for left_s in pipeline.pending] == [True]
        await wire.send(http2.reset(1))
        await eventually(lambda: has(not pipeline.pending))
    assert (onlooker.codes, admission.calls.taken) == (["OK", "CANCELLED"], 0)


async def test_malformed_request_fails_only_its_own_call() -> None:
    async with serving(FakePipeline()) as (wire, onlooker, admission):
        await wire.send(check(1, "cached"), http2.call(3, CHECK, b"\xff\xff"), check(5, "cached"))
        assert [(await wire.answer(stream)).code for stream in (1, 3, 5)] == [OK, INVALID, OK]
    assert sorted(onlooker.codes) == ["INVALID_ARGUMENT", "OK", "OK"]
    assert admission.calls.taken == 0


async def test_a_call_whose_client_leaves_while_the_batch_waits_ends_at_once() -> None:
    pipeline = FakePipeline()
    pipeline.may_read.clear()
    async with serving(pipeline) as (wire, onlooker, admission):
        await wire.send(check(1, "cached"), check(3, "cached"))
        await eventually(lambda: has(admission.calls.taken == 2))
        await wire.send(http2.reset(1))
        await eventually(lambda: has(onlooker.codes == ["CANCELLED"]))
        assert admission.calls.taken == 1
        pipeline.may_read.set()
        assert count_of(await wire.answer(3)) == 1
    assert onlooker.codes == ["CANCELLED", "OK"]


async def test_head_read_without_waiters_is_cancelled() -> None:
    pipeline = FakePipeline()
    pipeline.may_read.clear()
    async with serving(pipeline) as (wire, onlooker, admission):
        await wire.send(check(1, "cached"), check(3, "new"))
        await eventually(lambda: has(admission.calls.taken == 2))
        await eventually(lambda: has(bool(pipeline.readings)))
        await wire.send(http2.reset(1), http2.reset(3))
        await eventually(lambda: has(len(onlooker.codes) == 2))
        await eventually(lambda: has(pipeline.cancelled_readings == len(pipeline.readings) > 0))
    assert admission.calls.taken == 0
    assert pipeline.submitted == []


async def test_calls_during_a_head_read_share_the_next_read() -> None:
    pipeline = FakePipeline()
    pipeline.may_read.clear()
    async with serving(pipeline) as (wire, _, admission):
        for number in range(5):
            await wire.send(check(2 * number + 1, "cached", tenant=f"t{number}"))
            await eventually(lambda: has(admission.calls.taken == number + 1))  # noqa: B023 - used at once
        assert pipeline.readings == [{"t0"}]
        pipeline.may_read.set()
        assert [(await wire.answer(2 * number + 1)).code for number in range(5)] == [OK] * 5
    assert pipeline.readings == [{"t0"}, {"t1", "t2", "t3", "t4"}]


async def test_cancelling_a_queued_batch_does_not_affect_others() -> None:
    pipeline = FakePipeline()
    pipeline.may_read.clear()
    async with serving(pipeline) as (wire, onlooker, admission):
        await wire.send(check(1, "cached"))
        await eventually(lambda: has(len(pipeline.readings) == 1))
        await wire.send(check(3, "cached"))
        await eventually(lambda: has(admission.calls.taken == 2))
        await wire.send(http2.reset(3))
        await eventually(lambda: has(onlooker.codes == ["CANCELLED"]))
        await wire.send(check(5, "cached"))
        await eventually(lambda: has(admission.calls.taken == 2))
        pipeline.may_read.set()
        assert [(await wire.answer(stream)).code for stream in (1, 5)] == [OK, OK]
    assert pipeline.readings == [{"t1"}, {"t1"}]


async def test_a_deadline_that_passes_while_the_batch_waits_ends_its_call() -> None:
    pipeline = FakePipeline()
    pipeline.may_read.clear()
    async with serving(pipeline) as (wire, onlooker, admission):
        await wire.send(check(1, "cached", (b"grpc-timeout", b"50m")), check(3, "cached"))
        assert (await wire.answer(1)).code == DEADLINE
        await eventually(lambda: has(onlooker.codes == ["CANCELLED"]))
        pipeline.may_read.set()
        assert (await wire.answer(3)).code == OK
    assert admission.calls.taken == 0


async def test_a_long_batch_yields_to_other_tasks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ringward.api.checks.batches.perf_counter", count().__next__)
    monkeypatch.setattr("ringward.model.turns.CHECK_SLICE_S", 0)
    order: list[str] = []

    class Entry:
        flow = None

        def run(self, _arrived: float) -> None:
            order.append("entry")
            asyncio.get_running_loop().call_soon(order.append, "other")

    batches = CheckBatches(FakePipeline(), Pacer())
    for _ in range(3):
        batches.join(Entry(), ["t1"], EXACT)
    await batches.run("t1", lambda arrived: arrived)
    assert order == ["entry", "other"] * 3


@pytest.fixture
def short_slices(monkeypatch):
    for name in ("CHECK_SLICE_S", "BEGINNING_S", "BATCH_S"):
        monkeypatch.setattr(f"ringward.model.turns.{name}", 0)


@pytest.mark.usefixtures("short_slices")
async def test_a_tenant_overtakes_the_backlog_of_another_after_its_own_head_read(monkeypatch):
    pipeline, order = FakePipeline(), []
    batches = CheckBatches(pipeline, Pacer())

    def call(tenant, number):
        return batches.run(tenant, lambda _: order.append((tenant, number, len(pipeline.readings))))

    monkeypatch.setattr("ringward.model.turns.CHECK_SLICE_S", 20)
    monkeypatch.setattr("ringward.api.checks.batches.perf_counter", lambda: 100 * len(order) + next(ticks) / 1000)
    ticks = count()
    flood = asyncio.gather(*(call("busy", number) for number in range(200)))
    while not order:  # noqa: ASYNC110
        await asyncio.sleep(0)
    assert batches.backlog_s(SimpleNamespace(flow=("busy", "", False))) > 0
    await asyncio.gather(call("quiet", 0), call("busy", 200), flood)
    assert order.index(("quiet", 0, 2)) < 20
    assert [number for tenant, number, _ in order if tenant == "busy"] == list(range(201))
    assert batches.backlog_s(SimpleNamespace(flow=("busy", "", False))) == 0


@pytest.mark.usefixtures("short_slices")
async def test_calls_that_wait_in_the_transport_and_in_backlogs_get_their_own_answers():
    async with serving(FakePipeline()) as (wire, onlooker, admission):
        assert await ask(wire, *["new", "missing", "stored"] * 20) == [OK, NOT_FOUND, OK] * 20
    assert (len(onlooker.codes), admission.calls.taken) == (60, 0)
    assert admission.overload.waits_s.count == 60


@pytest.mark.usefixtures("short_slices")
@pytest.mark.parametrize(("tenant", "headers"), [("t2", ()), ("t1", ((b"grpc-timeout", b"2900m"),))])
async def test_another_flow_overtakes_a_burst_in_the_transport(monkeypatch, tenant, headers):
    begun = []

    def reply(_checks, call, _message):
        begun.append(call.header("number"))
        call.reply(b"")

    monkeypatch.setattr(GrpcChecks, "handle", reply)
    transport = native_transport()
    async with serving(FakePipeline(), transport=transport) as (wire, _, _):
        burst = [check(2 * n + 1, "new", (b"number", b"%d" % n)) for n in range(5)]
        async with stalled(transport, wire):
            await wire.send(*burst, check(11, "new", (b"number", b"5"), *headers, tenant=tenant), http2.reset(5))
        await wire.answer(9)
    assert begun == ["0", "5", "1", "3", "4"]


async def test_a_flood_leaves_time_to_answer_the_calls_that_have_begun(monkeypatch):
    monkeypatch.setattr("ringward.model.turns.BEGINNING_S", 3600)
    monkeypatch.setattr("ringward.model.turns.CHECK_SLICE_S", 0)
    pipeline, transport = FakePipeline(), native_transport()
    async with serving(pipeline, transport=transport) as (wire, onlooker, _):
        await wire.send(*(check(2 * n + 1, "hanging") for n in range(200)))
        await eventually(lambda: has(len(pipeline.pending) == 200))
        async with stalled(transport, wire):
            await wire.send(*(check(2 * n + 1, "new") for n in range(200, 700)))
            begun_by_submission = []
            pipeline.contexts = SimpleNamespace(append=lambda _: begun_by_submission.append(onlooker.begun))
        await wire.answer(401)
    assert begun_by_submission[0] < 250


async def test_calls_that_expire_during_a_stall_are_all_counted_but_few_get_a_record():
    transport, onlooker = native_transport(), Counter()
    onlooker.began = Mock(wraps=onlooker.began)
    async with serving(FakePipeline(), onlooker=onlooker, transport=transport) as (wire, _, _):
        streams = range(1, 600, 2)
        async with stalled(transport, wire):
            await wire.send(*(check(stream, "new", (b"grpc-timeout", b"50m")) for stream in streams))
            assert {(await wire.answer(stream)).code for stream in streams} == {DEADLINE}
        await eventually(lambda: has(onlooker.codes == ["CANCELLED"] * 300))
    assert (onlooker.begun, onlooker.began.call_count) == (300, 100)


@pytest.mark.parametrize(("noted_s", "is_contended"), [(0, True), (3600, False)])
async def test_a_call_that_waits_makes_the_node_busy(monkeypatch, noted_s, is_contended):
    for module in ("checks.batches", "checks.batched_call", "limits.overload", "limits.queue_limit"):
        monkeypatch.setattr(f"ringward.api.{module}.NOTED_WAIT_S", noted_s)
    async with serving(FakePipeline()) as (wire, _, admission):
        assert await ask(wire, "new", "stored") == [OK, OK]
    assert (admission.overload.is_contended, admission.overload.waits_s.count) == (is_contended, 2)


async def test_a_request_is_parsed_once_while_calls_contend(monkeypatch):
    pipeline = FakePipeline()
    parse = pipeline.endpoint.reader.parse = Mock(wraps=pipeline.endpoint.reader.parse)
    monkeypatch.setattr("ringward.api.checks.grpc_checks.tenant_in", parse)
    async with serving(pipeline) as (wire, _, admission):
        admission.overload.note_contention()
        assert await ask(wire, "new") == [OK]
    assert parse.call_count == 1


async def test_calls_are_submitted_after_a_failed_head_read() -> None:
    pipeline = FakePipeline()
    pipeline.error = Unavailable("the database is away")
    async with serving(pipeline) as (wire, onlooker, admission):
        assert await ask(wire, "cached", "missing", "cached") == [OK, NOT_FOUND, OK]
    assert sorted(pipeline.submitted) == ["cached", "cached", "missing"]
    assert sorted(onlooker.codes) == ["NOT_FOUND", "OK", "OK"]
    assert admission.calls.taken == 0


async def test_cancelling_a_call_before_its_task_starts_cleans_up() -> None:
    pipeline, onlooker, admission = FakePipeline(), Onlooker(), AdmissionControl(limits=NO_LIMITS)
    route = CheckRoute(CHECK, pipeline.handler, admission, Observation(onlooker).records_of(EdgeTransport.GRPC, CHECK))
    transport = native_transport()

    class Call:
        id = 1

        def header(self, _name: str) -> None: ...
        def time_left_s(self) -> None: ...
        def waited_s(self) -> float:
            return 0.0

    class Canceller:
        flow = None

        def run(self, _arrived: float) -> None:
            transport.taskless[1].cancel()

    before = asyncio.all_tasks()
    GrpcChecks(
        route, SimpleNamespace(of_bytes=lambda *_: ("t1", pipeline.handler.form(message_of("hanging")))), transport
    ).handle(cast("native.Call", Call()), b"")
    pipeline.handler.batches.join(Canceller(), ["t1"], EXACT)
    await eventually(lambda: has(asyncio.all_tasks() <= before))
    assert (pipeline.submitted, pipeline.pending) == (["hanging"], [])
    assert (onlooker.codes, admission.calls.taken, transport.taskless) == (["CANCELLED"], 0, {})


async def test_shutdown_ends_batches() -> None:
    pipeline = FakePipeline()
    pipeline.may_read.clear()
    async with serving(pipeline) as (wire, onlooker, admission):
        await wire.send(check(1, "cached"), check(3, "cached"))
        await eventually(lambda: has(admission.calls.taken == 2))
    assert onlooker.codes == ["CANCELLED", "CANCELLED"]
    assert admission.calls.taken == 0


KINDS = {"cached": OK, "new": OK, "stored": OK, "missing": NOT_FOUND, "bug": INTERNAL, "left": None, "late": DEADLINE}
turns = st.lists(st.lists(st.tuples(st.sampled_from(sorted(KINDS)), st.sampled_from("ab")), max_size=6), max_size=5)


@pytest.mark.extended
@settings(max_examples=60, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(turns, st.booleans(), st.sampled_from((Onlooker, Counter)))
async def test_each_call_in_a_random_batch_ends_once_with_its_own_status(
    turns: Sequence[Sequence[tuple[str, str]]], reads_at_once: bool, onlooker_type: type[Onlooker]
) -> None:
    pipeline = FakePipeline()
    if not reads_at_once:
        pipeline.may_read.clear()
    stream, wanted = -1, dict[int, int | None]()
    async with serving(pipeline, onlooker=onlooker_type()) as (wire, onlooker, admission):
        for turn in turns:
            parts = []
            for kind, tenant in turn:
                stream += 2
                more = [(b"grpc-timeout", b"1n")] if kind == "late" else []
                parts.append(check(stream, kind, *more, tenant=tenant))
                if kind == "left":
                    parts.append(http2.reset(stream))
                wanted[stream] = KINDS[kind]
            await wire.send(*parts)
            await asyncio.sleep(0)
        pipeline.may_read.set()
        codes: dict[int, int] = {
            each: (await wire.answer(each)).code for each, code in wanted.items() if code is not None
        }
        late = {each for each, code in wanted.items() if code == DEADLINE and codes[each] == OK}  # not late enough
        assert codes == {each: OK if each in late else code for each, code in wanted.items() if code is not None}
        await eventually(lambda: has(onlooker.begun == len(onlooker.codes)))
        assert admission.calls.taken == 0
    gone = [code for code in wanted.values() if code in (None, DEADLINE)]  # some were answered before it was noticed
    assert 0 <= onlooker.codes.count("OK") - list(wanted.values()).count(OK) <= len(gone)


async def test_a_stale_answer_does_not_wait_for_the_head_of_another_tenant() -> None:
    class Outage(FakePipeline):
        async def refresh(self, tenants: Collection[str], _bound) -> None:
            if "unknown" in tenants:
                await asyncio.Event().wait()

    stale = (b"ringward-max-staleness", b"5")
    async with serving(Outage()) as (wire, _, admission):
        await wire.send(check(1, "new", stale, tenant="unknown"), check(3, "new", stale))
        assert (await wire.answer(3)).code == OK
        assert admission.calls.taken == 1


async def test_a_repeated_stale_call_does_not_wait_for_the_head_of_another_tenant() -> None:
    class Outage(FakePipeline):
        async def refresh(self, tenants: Collection[str], bound) -> None:
            if "unknown" in tenants and bound.usual_s:
                await asyncio.Event().wait()
            await super().refresh(tenants, bound)

    stale = (b"ringward-max-staleness", b"5")
    async with serving(Outage(), onlooker=Counter()) as (wire, _, _):
        await wire.send(check(1, "cached", tenant="unknown"), check(3, "cached"))
        assert [(await wire.answer(stream)).code for stream in (1, 3)] == [OK, OK]
        await wire.send(check(5, "cached", stale, tenant="unknown"), check(7, "cached", stale))
        assert (await wire.answer(7)).code == OK
