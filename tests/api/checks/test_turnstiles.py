"""Under overload, the native transport refuses the excess calls by itself."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from ringward.api.checks.grpc_checks import GrpcChecks
from ringward.api.grpc_host import CALLS_PER_CONNECTION
from ringward.api.limits import overload
from ringward.api.limits.admission import AdmissionControl
from ringward.api.limits.overload import Flow, flow_key
from ringward.api.limits.queue_limit import QueueLimit
from ringward.auth.keys import Keys
from tests.api.fake_pipeline import (
    CHECK,
    EXHAUSTED,
    KEY,
    NO_LIMITS,
    OK,
    UNAUTHENTICATED,
    Counter,
    FakePipeline,
    check,
    has,
    serving,
    stalled,
)
from tests.support import http2
from tests.support.eventually import eventually
from tests.support.needs import native_transport
from tests.support.patience import NEVER_S

pytestmark = pytest.mark.native

GOOD = (b"authorization", f"Bearer {KEY}".encode())


class Overloaded:
    """A listener whose tenant t1 may have two calls in progress, has them, and was refused a third."""

    def __init__(self, wire, *, pipeline, transport, onlooker, admission):
        self.wire, self.pipeline, self.transport = wire, pipeline, transport
        self.onlooker, self.admission = onlooker, admission
        self.streams = iter(range(1, 9_999, 2))
        self.flow = Flow(flow_key("t1", CHECK, None), None)

    async def start(self):
        assert await self.ask("cached", GOOD) == OK
        limit = self.flow.limit = QueueLimit(0.0, min_calls=2)
        limit.max_calls, limit.since_s = 2, 0.0
        limit.observe = Mock()
        self.admission.overload._flows[self.flow.key] = self.flow
        self.admission.overload.note_contention()
        self.hanging = [await self.hang(), await self.hang()]
        self.refusal = await self.answer("new", GOOD)
        # The turnstile counts only calls that have passed it.
        await self.end_hanging()
        self.hanging = [await self.hang(), await self.hang()]

    async def hang(self):
        stream, before = next(self.streams), len(self.pipeline.pending)
        await self.wire.send(check(stream, "hanging", GOOD))
        await eventually(lambda: has(len(self.pipeline.pending) > before))
        return stream

    async def end_hanging(self):
        await self.wire.send(*map(http2.reset, self.hanging))
        await eventually(lambda: has(not self.pipeline.pending))

    async def answer(self, kind, *headers, tenant="t1"):
        stream = next(self.streams)
        await self.wire.send(check(stream, kind, *headers, tenant=tenant))
        return await self.wire.answer(stream)

    async def ask(self, kind, *headers, tenant="t1"):
        return (await self.answer(kind, *headers, tenant=tenant)).code


@pytest.fixture
async def node(monkeypatch):
    monkeypatch.setattr(overload, "TICK_S", NEVER_S)
    pipeline, transport = FakePipeline(), native_transport()
    async with serving(pipeline, AdmissionControl(Keys([KEY]), NO_LIMITS), Counter(), transport) as served:
        wire, onlooker, admission = served
        node = Overloaded(wire, pipeline=pipeline, transport=transport, onlooker=onlooker, admission=admission)
        await node.start()
        yield node


async def test_excess_calls_are_refused_without_the_event_loop_and_counted_later(node):
    node.flow.limit.life_s = 0
    async with stalled(node.transport, node.wire):
        answers = [await node.answer("new", GOOD) for _ in range(5)]
    assert node.refusal.code == EXHAUSTED
    assert answers == [node.refusal] * 5
    await eventually(lambda: has(node.onlooker.codes.count("RESOURCE_EXHAUSTED") == 6))
    assert node.admission.overload.refused == 6
    assert node.flow.limit.life_s > 0


async def test_other_tenants_deadlines_and_credentials_are_not_refused(node):
    assert await node.ask("new", GOOD, tenant="t2") == OK
    assert await node.ask("new", GOOD, (b"grpc-timeout", b"2900m")) == OK
    assert await node.ask("new", (b"authorization", b"Bearer none")) == UNAUTHENTICATED
    assert await node.ask("new") == UNAUTHENTICATED


async def test_calls_pass_again_when_others_end(node):
    await node.end_hanging()
    assert [await node.ask("new", GOOD) for _ in range(5)] == [OK] * 5


@pytest.mark.parametrize("has_ended", [False, True])
async def test_calls_pass_when_the_limit_has_risen_or_ended(node, has_ended):
    node.flow.limit.max_calls = 3
    if has_ended:
        node.flow.limit = None

    async def passes():
        return await node.ask("new", GOOD) == OK

    await eventually(passes)


async def test_a_revoked_key_is_not_told_to_retry(node):
    node.admission.authenticator = Keys(["another-key-for-batches"])

    async def is_told_so():
        return await node.ask("new", GOOD) == UNAUTHENTICATED

    await eventually(is_told_so)


async def test_repeated_requests_pass_until_one_has_to_be_refused(node):
    assert await node.ask("cached", GOOD) == OK
    node.pipeline.state = object()
    assert await node.ask("cached", GOOD) == EXHAUSTED
    async with stalled(node.transport, node.wire):
        assert await node.ask("cached", GOOD) == EXHAUSTED


async def test_only_the_last_streams_of_a_connection_fill_it(monkeypatch):
    calls = []
    monkeypatch.setattr(GrpcChecks, "handle", lambda _, call, _message: calls.append(call))
    async with serving(FakePipeline()) as (wire, _, _):
        await wire.send(*(check(2 * number + 1, "new") for number in range(CALLS_PER_CONNECTION)))
        await eventually(lambda: has(len(calls) == CALLS_PER_CONNECTION))
        for number, call in enumerate(calls):
            call.reply(b"")
            await wire.answer(2 * number + 1)
        await wire.send(check(9_999, "new"))
        await eventually(lambda: has(len(calls) > CALLS_PER_CONNECTION))
        calls[-1].reply(b"")
    assert [call.fills_connection for call in calls] == [False] * 991 + [True] * 33 + [False]
