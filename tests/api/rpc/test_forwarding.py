"""Forwarded checks and reads get the responses that the called node would give, with all that a call carries."""

import asyncio
import contextvars
from dataclasses import replace
from functools import cache
from itertools import count

import pytest
from structlog.testing import capture_logs

from ringward.api.checks.batched_call import BatchedCall
from ringward.api.headers import SNAP_TOKEN
from ringward.api.rpc import permission
from ringward.api.rpc.grants import GrantService
from ringward.api.rpc.pages import cursor_of
from ringward.api.rpc.permission import LookupService, PermissionService
from ringward.cluster.hashring.ring import Ring
from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.invoker.routing.route import Route
from ringward.cluster.member import Member
from ringward.engine.grants.values import GrantsRequest
from ringward.model.attributes import Attribute
from ringward.model.check import CheckRequest, Context, PermissionsRequest, Verdict
from ringward.model.current_call import (
    EXACT,
    CurrentCall,
    StalenessBound,
    current_call,
    set_call,
)
from ringward.model.errors import NotFound, OutsideSchema
from ringward.model.expand import ExpandRequest
from ringward.model.lookup import EntitiesRequest, PageOf, SubjectsRequest
from ringward.model.snapshot import Snapshot, encode_snap_token
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.storage.sqlite import SqliteStorage
from tests.support.current_call import in_call
from tests.support.eventually import wait_until
from tests.support.pipeline import GRANT, MEMBERSHIP, SCHEMA, question, request, write
from tests.support.two_stacks import ME, PEER, TwoStacks

ANN, DOC = SubjectRef("user", "ann"), EntityRef("doc", "1")
CONTEXT = Context(
    (RelationTuple.parse("doc:9#viewer@user:ann"),), (Attribute.parse("doc:9$level|integer:1"),), {"clearance": 2.0}
)


@pytest.fixture
async def storage():
    storage = await SqliteStorage.open(None)
    await storage.schemas.write("t1", SCHEMA)
    await write(storage, GRANT, MEMBERSHIP, "doc:1#viewer@user:bob", "doc:1$level|integer:1")
    await write(storage, *(f"doc:{n}#viewer@user:ann" for n in range(2, 7)))
    yield storage
    await storage.close()


@cache
def ring_of_five(name):
    return Ring.of([Member(ME), *(Member(f"{name}-{n}:5000") for n in range(4))])


@pytest.fixture
async def node(storage):
    """A node on which the tenant is not placed."""
    async with TwoStacks(storage).connected() as node:
        for name in count():
            node.ring = ring_of_five(name)
            if not node.routed.placement.is_placed_here("t1", me=ME):
                break
        await node.invoker.resolver.plan("t1", "")
        yield node


def is_idle(node):
    """Whether the node has evaluated and read nothing itself."""
    return node.local.evaluator.rounds.count == 0 and node.local.indexes.budget.entities.size_bytes == 0


class Check(BatchedCall):
    """A call without a task. message: as if it had come over gRPC."""

    def __init__(self, handler, asked, message=None):
        self._context, self._request, self._began_s, self._message = contextvars.Context(), asked, 0.0, message
        self.outcome = None
        self._call = CurrentCall()
        self._open(handler)
        self._batch = handler.batches.join(self, ("t1",), StalenessBound())

    def _received_message(self):
        return self._message

    def _reply(self, results, _arrived):
        self.outcome = [answer.outcome for answer in results.answers]

    def _fail(self, error):
        self.outcome = error


async def test_a_batch_is_forwarded_without_a_task_for_any_call(node):
    await node.invoker.check(request("ann"))
    loop, tasks = asyncio.get_running_loop(), []
    loop.set_task_factory(lambda loop, work, **options: tasks.append(work) or asyncio.Task(work, loop=loop, **options))
    try:
        calls = [Check(node.permission.check, request(f"u{n}", member="doc:1#view")) for n in range(30)]
        await wait_until(lambda: all(call.outcome for call in calls))
    finally:
        loop.set_task_factory(None)
    assert [call.outcome for call in calls] == [[Verdict.DENIED]] * 30
    assert len(tasks) < 10, [task.__qualname__ for task in tasks]
    assert (len(node.sent), is_idle(node)) == (31, True)


async def test_request_bytes_are_forwarded_unchanged_if_the_method_matches(node):
    item = {"entity": DOC._asdict(), "permission": "view", "subject": ANN._asdict()}
    fields = {"tenant_id": "t1", "metadata": {"depth": 20}}
    for handler, message, is_same in (
        (node.permission.check, pb.PermissionCheckRequest(**fields, **item), True),
        (node.permission.bulk_check, pb.PermissionBulkCheckRequest(**fields, items=[item] * 2), True),
        (node.permission.bulk_check, pb.PermissionBulkCheckRequest(**fields, items=[item]), False),
    ):
        raw = message.SerializeToString()
        call = Check(handler, handler.form(message), raw)
        await wait_until(lambda call=call: call.outcome)
        assert (set(call.outcome), node.sent[-1][0].request is raw) == ({Verdict.ALLOWED}, is_same)
    assert is_idle(node)


async def test_call_without_a_task_is_answered_locally_if_the_owner_is_gone(node):
    node.fails = NoAnswer("gone")
    call = Check(node.permission.check, request("ann"))
    await wait_until(lambda: call.outcome)
    assert (call.outcome, node.routed.counts.unanswered) == ([Verdict.ALLOWED], 1)


async def test_cancelling_a_call_stops_it_at_the_owner(node):
    node.peer_store.trouble = "hangs"
    call = Check(node.permission.check, request("ann"))
    await wait_until(lambda: node.peer_store.reads)
    call._stop()
    await wait_until(lambda: node.peer.heads._batcher.is_idle)
    assert (call.outcome, node.connection.state.given_up) == (None, 1)


async def test_contexts_and_reasons_are_forwarded(node):
    set_call(CurrentCall())
    current_call().wants_reasons = True
    asked = CheckRequest("t1", (question("doc:9#open@user:ann"), question("doc:8#view@user:ann")), 20, context=CONTEXT)
    forwarded, again = await node.invoker.check(asked), await node.invoker.check(asked)
    assert is_idle(node)
    own = await node.local.invoker().check(asked)
    assert [each.outcome for each in forwarded.answers] == [Verdict.ALLOWED, Verdict.DENIED]
    assert forwarded[:3] == own[:3]
    assert (forwarded.cached, again.cached) == ([False, False], [True, True])


async def test_forwarded_batch_keeps_the_error_of_a_single_item(node):
    asked = CheckRequest("t1", (question("doc:1#view@user:ann"), question("doc:1#fly@user:ann")), 20)
    allowed, unknown = (await node.invoker.check(asked)).answers
    assert (allowed.outcome, type(unknown.outcome), len(node.sent)) == (Verdict.ALLOWED, OutsideSchema, 1)


@pytest.mark.parametrize("levels", [200, 100_000])
async def test_deeply_nested_context_is_answered_without_opening_the_breaker(node, levels):
    data = {}
    for _ in range(levels):
        data = {"a": data}
    assert (await node.invoker.check(request("ann", context=Context(data=data)))).answers[0].outcome is Verdict.ALLOWED
    assert node.connection.state.breaker.value == "closed"


@pytest.mark.parametrize(
    "response", [b"\xff", b"", pb.PermissionBulkCheckResponse(results=[{"can": 1}]).SerializeToString()]
)
async def test_invalid_peer_response_is_ignored(node, monkeypatch, response):
    monkeypatch.setattr(type(node.permission.bulk_check), "encode", lambda *_: response)
    answers = (await node.invoker.check(request("eve", "ann"))).answers
    assert [each.outcome for each in answers] == [Verdict.DENIED, Verdict.ALLOWED]


async def test_the_age_of_a_stale_answer_comes_back(node):
    await node.peer.heads.read(["t1"])
    node.now_s += 3
    with in_call(bound=StalenessBound(5.0)) as staleness:
        await node.permission.expand(ExpandRequest("t1", DOC, "view"))
    assert staleness.age_s == pytest.approx(3, abs=0.01)


async def test_a_bug_of_the_owner_is_logged_there_with_the_request_id(node, monkeypatch):
    seen = []

    def fail(*_):
        seen.append(current_call().request_id)
        raise ZeroDivisionError("secret")

    monkeypatch.setattr(node.peer.evaluator, "evaluate", fail)
    set_call(CurrentCall(type("Headers", (), {"header": lambda *_: "r1"})()))
    with capture_logs() as logs:
        assert (await node.invoker.check(request("ann"))).answers[0].outcome is Verdict.ALLOWED
    assert (seen, node.sent[0][0].failure) == (["r1"], "ZeroDivisionError")
    assert "a forwarded call failed" in [entry["event"] for entry in logs]
    assert current_call().waits_s()["peer"] > 0


async def test_one_trace_shows_both_nodes(node):
    with node.traces.call():
        await node.invoker.check(request("ann"))
    spans = {span.name: span for span in node.traces.ended}
    assert spans["peer.answer"].parent.span_id == spans["peer.ask"].get_span_context().span_id
    assert node.traces.notes("peer.answer") == {"ringward.node": PEER, "ringward.cache": "miss"}
    notes = {"network.peer.address": node.asked[0], "ringward.questions": 1, "ringward.outcome": "answered"}
    assert node.traces.notes("peer.ask") == notes


async def test_spans_of_refused_and_cancelled_calls_end(node):
    with node.traces.call():
        await node.invoker.check(request("ann", member="doc:1#fly"))
    refused = [span.status.description for span in node.traces.ended if span.name.startswith("peer.")]
    assert ["fly" in each for each in refused] == [True, True]
    node.traces.ended.clear()
    node.peer_store.trouble, reads = "hangs", node.peer_store.reads
    with node.traces.call():
        task = asyncio.create_task(node.invoker.check(request("ann")))
        await wait_until(lambda: node.peer_store.reads > reads)
        task.cancel()
        await wait_until(lambda: {"peer.ask", "peer.answer"} <= set(node.traces.names))
    assert node.traces.notes("peer.ask")["ringward.cancelled"]
    assert node.traces.notes("peer.answer")["ringward.cancelled"]


READS = [
    ("expand", ExpandRequest("t1", DOC, "view")),
    ("expand", ExpandRequest("t1", EntityRef("doc", "9"), "view", context=CONTEXT)),
    ("subject_permission", PermissionsRequest("t1", DOC, ANN, 20, with_relations=True, context=CONTEXT)),
    ("subject_permission", PermissionsRequest("t1", EntityRef("group", "g"), ANN, 20, with_relations=True)),
    ("lookup_entity", PageOf(EntitiesRequest("t1", "doc", "open", ANN, 20, context=CONTEXT), 2)),
    ("lookup_entity", PageOf(EntitiesRequest("t1", "doc", "view", ANN, 20, scope={"doc": {"2", "4", "8"}}), 1)),
    ("lookup_entity", PageOf(EntitiesRequest("t1", "doc", "view", SubjectRef("group", "g", "member"), 20), 5)),
    ("lookup_subject", PageOf(SubjectsRequest("t1", DOC, "view", "user"), 1)),
    ("lookup_subject", PageOf(SubjectsRequest("t1", DOC, "view", "group", "member"), 5)),
    ("subjects", PageOf(SubjectsRequest("t1", DOC, "view", "user"), 1)),
    ("list", PageOf(GrantsRequest("t1", DOC, "open", depth=20), 1)),
    ("list", PageOf(GrantsRequest("t1", EntityRef("doc", "9"), "open", context=CONTEXT, subject=ANN, depth=20), 1)),
]


async def all_pages(services, name, asked):
    handler, responses = next(getattr(each, name) for each in services if hasattr(each, name)), []
    while True:
        responses.append(await handler(asked))
        if not (token := getattr(responses[-1], "continuous_token", "")):
            return responses
        asked = PageOf(replace(asked.of, **cursor_of(token, None)._asdict()), asked.size)


@pytest.mark.parametrize("is_gone", [False, True])
@pytest.mark.parametrize(("name", "asked"), READS)
async def test_a_read_goes_to_a_node_that_holds_its_tenant(node, storage, name, asked, is_gone):
    node.fails = NoAnswer("gone") if is_gone else None
    responses = await all_pages((node.permission, node.lookup, node.grants), name, asked)
    assert len(node.sent) == len(responses)
    assert is_gone or (is_idle(node) and not any(ask.failure for ask, _ in node.sent))
    alone = node.local.invoker()
    services = (PermissionService(alone), LookupService(alone), GrantService(storage, alone))
    assert responses == await all_pages(services, name, asked)


@pytest.mark.parametrize(("name", "asked"), READS)
async def test_a_read_stays_on_a_node_that_holds_its_tenant(node, name, asked):
    node.ring = Ring.of([Member(ME), Member(PEER)])
    assert await all_pages((node.permission, node.lookup, node.grants), name, asked)
    assert node.sent == []


@pytest.mark.parametrize("size", [1, 4, 5, 100])
@pytest.mark.parametrize("answered_parts", [0, 1, 100])
async def test_stream_is_fetched_in_parts_and_continues_locally_if_the_peer_fails(
    node, monkeypatch, size, answered_parts
):
    monkeypatch.setattr(permission, "MAX_ITEMS", 2)
    asked = pb.PermissionLookupEntityRequest(
        tenant_id="t1",
        metadata={"depth": 20},
        entity_type="doc",
        permission="view",
        subject=ANN._asdict(),
        page_size=size,
    )
    responses = []
    node.fails = None if answered_parts else NoAnswer("gone")
    async for response in node.permission.lookup_entity_stream(asked):
        responses.append(response)
        node.fails = None if len(node.sent) < answered_parts else NoAnswer("gone")
    assert answered_parts < 100 or is_idle(node)
    assert len(responses) == min(size, 6)
    assert responses == [each async for each in PermissionService(node.local.invoker()).lookup_entity_stream(asked)]


async def test_read_reports_a_token_that_was_replaced(node, storage):
    foreign = encode_snap_token(Snapshot.at_commit(1), storage.mark + 1)
    set_call(CurrentCall())
    await node.permission.expand(ExpandRequest("t1", DOC, "view", snap_token=foreign))
    assert (current_call().response_headers, is_idle(node)) == (((SNAP_TOKEN, "replaced"),), True)


async def test_a_bad_read_fails_as_on_one_node(node):
    with pytest.raises(NotFound, match="fly"):
        await node.permission.lookup_subject(PageOf(SubjectsRequest("t1", DOC, "fly", "user"), 5))


async def test_an_overloaded_owner_evaluates_nothing_and_is_then_avoided(node, monkeypatch):
    monkeypatch.setattr(node.calls.check.batches, "backlog_s", lambda _flow: 1.0)
    monkeypatch.setattr(node.connection, "_clock", lambda: 0.0)
    node.avoids_slow_peer = True
    set_call(CurrentCall())
    with capture_logs() as logs:
        results = [await node.invoker.check(request(user)) for user in ("ann", "eve", "bob", "zoe")]
    assert [each.answers[0].outcome for each in results] == [Verdict.ALLOWED, Verdict.DENIED] * 2
    assert (len(node.sent), node.peer.evaluator.rounds.count) == (2, 0)
    assert [line["reason"] for line in logs if line["log_level"] == "warning"] == ["it is overloaded"]
    assert current_call().peer == node.asked[-1]
    assert node.routed.route(EntitiesRequest("t1", "doc", "view", ANN, 20), EXACT) == Route("slow_owner")
