"""Answers from and for other nodes in traces: who was asked, what came of it, and on whose behalf one is given."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from functools import partial

import pytest

from ringward.cluster.invoker.results import CheckResults, NoAnswer
from ringward.cluster.invoker.traced import TracedPeerChecker, answer_span
from ringward.cluster.peers.request_handler import PeerRequestHandler
from ringward.cluster.peers.settings import PeerSettings
from ringward.model.check import CheckAnswer, CheckRequest, Question, Verdict
from ringward.model.errors import NotFound
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.storage.versions import StoreHead
from ringward.telemetry.spans import current_span
from tests.cluster.peers.test_request_handler import an_ask, over, turns
from tests.cluster.peers.two_nodes import FakeOwn
from tests.cluster.peers.wire import Wire
from tests.support.traces import KeptTraces

QUESTION = Question(EntityRef("doc", "1"), "view", SubjectRef("user", "ann"))
REQUEST = CheckRequest("t1", (QUESTION,), 20)
HEAD = StoreHead("history", Snapshot.at_commit(1), Snapshot.at_commit(0), "1")
ANSWERED = CheckResults((CheckAnswer(Verdict.ALLOWED, 1),), Snapshot.at_commit(1), "v1")


class FakeNode:
    """A PeerChecker. fails_by: raised in place of an answer."""

    def __init__(self, fails_by: Exception | None = None) -> None:
        self._fails_by = fails_by
        self.traceparents: list[str] = []

    async def ask(
        self, address: str, request: CheckRequest, *, timeout_s: float, head: StoreHead | None = None
    ) -> CheckResults:
        assert (address, request, timeout_s, head) == ("b:5000", REQUEST, 0.5, HEAD)
        span = current_span()
        self.traceparents.append(span.traceparent if span else "")
        if self._fails_by:
            raise self._fails_by
        return ANSWERED


def ask(node: FakeNode) -> asyncio.Future[CheckResults]:
    return asyncio.ensure_future(TracedPeerChecker(node).ask("b:5000", REQUEST, timeout_s=0.5, head=HEAD))


async def test_a_peer_is_asked_within_a_span_of_its_own() -> None:
    traces, node = KeptTraces(), FakeNode()
    with traces.call():
        assert await ask(node) is ANSWERED
    notes = {"network.peer.address": "b:5000", "ringward.questions": 1, "ringward.outcome": "answered"}
    assert traces.notes("peer.ask") == notes
    asked = traces.ended[0].get_span_context()
    assert asked
    assert node.traceparents == [f"00-{asked.trace_id:032x}-{asked.span_id:016x}-01"]


async def test_a_peer_that_gives_no_answer_is_a_failure_and_one_that_refuses_is_one_too() -> None:
    traces = KeptTraces()
    with traces.call() as call:
        assert call
        with pytest.raises(NoAnswer):
            await ask(FakeNode(NoAnswer("b:5000 is away")))
        with pytest.raises(NotFound):
            await ask(FakeNode(NotFound("no schema")))
    silent, refusing, whole = traces.ended
    assert silent.attributes
    assert silent.attributes["ringward.outcome"] == "no answer"
    assert silent.status.description == "b:5000 is away"
    assert refusing.status.description == "no schema"
    assert whole.status.is_unset


async def test_a_call_that_is_not_traced_is_asked_for_all_the_same() -> None:
    node = FakeNode()
    assert await ask(node) is ANSWERED
    assert node.traceparents == [""]


async def answer_for(traceparent: str, own: FakeOwn, traces: KeptTraces, permission: str = "view") -> None:
    """Have the node answer one ask, or cancel it if it waits."""
    wire = Wire()
    pipeline = replace(own.pipeline, resume=partial(answer_span, traces.tracer, "me:5000"))
    async with over(wire, PeerRequestHandler(pipeline, wire, PeerSettings(), lambda: None)):
        wire.says(an_ask(1, permission, traceparent=traceparent, tracestate="vendor=a"))
        await turns()
    assert own.began == 1


async def test_an_answer_for_a_traced_call_goes_on_with_its_trace() -> None:
    traces = KeptTraces()
    asking = traces.begin()
    await answer_for(asking.traceparent, FakeOwn(), traces)
    (span,) = traces.ended
    context = span.get_span_context()
    assert context
    assert span.parent
    assert (f"{context.trace_id:032x}", f"{span.parent.span_id:016x}") == (asking.trace_id, asking.span_id)
    assert context.trace_state.to_header() == "vendor=a"
    assert traces.notes("peer.answer") == {"ringward.node": "me:5000"}


async def test_spans_of_failed_and_cancelled_answers_end() -> None:
    traces = KeptTraces()
    await answer_for(traces.begin().traceparent, FakeOwn(error=NotFound("no schema")), traces)
    await answer_for(traces.begin().traceparent, FakeOwn(), traces, "wait")
    failed, cancelled = traces.ended
    assert failed.status.description == "no schema"
    assert cancelled.attributes == {"ringward.node": "me:5000", "ringward.cancelled": True}


@pytest.mark.parametrize("traceparent", ["", "nonsense"])
async def test_an_answer_for_any_other_is_no_part_of_a_trace(traceparent: str) -> None:
    traces = KeptTraces()
    await answer_for(traceparent, FakeOwn(), traces)
    assert not traces.ended
