"""Decision records match their message definition and may contain any text."""

from __future__ import annotations

import weakref
from datetime import UTC, datetime, timedelta
from time import perf_counter

import pytest

from ringward.cluster.invoker.results import CheckResults
from ringward.cluster.invoker.state.state import State
from ringward.decision_log.records import DecisionEncoder, context_text
from ringward.decision_log.search import LineFilter, as_decision
from ringward.engine.check.reads import Tally
from ringward.model.attributes import Attribute
from ringward.model.check import CheckAnswer, CheckRequest, Context, Question, Verdict
from ringward.model.decision_log import DecisionQuery, second_of_id
from ringward.model.errors import NotFound
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.proto.base.v1 import base_pb2
from ringward.proto.ringward.v1.insight_pb2 import Decision

ODD = 'a"\\\n\0\u2028é😀'
MARK = 7


def request(entity_id: str = "plan") -> CheckRequest:
    question = Question(EntityRef("document", entity_id), "view", SubjectRef("group", "g", "member"), ("size",))
    return CheckRequest("t1", (question,), 20)


def results(verdict: Verdict = Verdict.ALLOWED, *, reason: tuple[str, ...] = (), cached: bool = True) -> CheckResults:
    tally = None if cached else Tally(rounds=2, reads=2, entities_read=3)
    return CheckResults((CheckAnswer(verdict, 4),), State(None, Snapshot(2, 2), "v1"), (reason,), (cached,), tally)


def record(encoder: DecisionEncoder, answer: str, rest: str = "") -> Decision:
    return as_decision(encoder.record(answer, rest, perf_counter()))


def test_every_field_arrives_whatever_characters_it_has() -> None:
    encoder = DecisionEncoder(ODD, MARK)
    before = datetime.now(UTC)
    found = record(encoder, encoder.answer("Check", request(ODD), 0, results(reason=(ODD,), cached=False), 0.25))
    assert (found.node, found.entity, found.subject) == (ODD, f"document:{ODD}", "group:g#member")
    assert (found.tenant_id, found.method, found.permission, found.depth) == ("t1", "Check", "view", 20)
    assert (list(found.evidence), list(found.arguments)) == ([ODD], ["size"])
    assert (found.can, found.error, found.cached) == (base_pb2.CHECK_RESULT_ALLOWED, "", False)
    assert (found.cost.check_count, found.cost.rounds, found.cost.entities_read) == (4, 2, 3)
    assert (found.schema_version, found.sampling_rate) == ("v1", 0.25)
    assert found.snap_token
    assert before - timedelta(milliseconds=1) <= found.time.ToDatetime(UTC) <= datetime.now(UTC)
    assert second_of_id(found.id) == found.time.ToDatetime(UTC).replace(microsecond=0)


def test_a_failure_has_its_code_and_no_result() -> None:
    encoder = DecisionEncoder("n", MARK)
    found = record(encoder, encoder.answer("Check", request(), 0, NotFound("there is none"), 1))
    assert (found.can, found.error) == (base_pb2.CHECK_RESULT_UNSPECIFIED, "NOT_FOUND: there is none")


def test_a_repeated_check_is_recorded_with_its_current_result() -> None:
    encoder = DecisionEncoder("n", MARK)
    asked = request()
    allowed, denied = results(reason=("x",)), results(Verdict.DENIED)
    texts = [encoder.cached_answer(asked, given, 1) for given in (allowed, allowed, denied, denied, allowed)]
    found = [record(encoder, text) for text in texts]
    assert [one.can for one in found] == [1, 1, 2, 2, 1]
    assert [list(one.evidence) for one in found] == [["x"], ["x"], [], [], ["x"]]
    assert len({one.id for one in found}) == len(found)


DATA = {"user": {"email": "a@b", "age": 3.0}, "ip": "::1", "tags": ["x"]}


@pytest.mark.parametrize(
    ("mask", "left"),
    [
        ((), DATA),
        (("ip", "user.email", "user.none", "none", "ip.x"), {"user": {"age": 3.0}, "tags": ["x"]}),
        (("*",), {}),
        (("user.*",), {"user": {}, "ip": "::1", "tags": ["x"]}),
    ],
)
def test_fields_of_the_context_can_be_left_out(mask: tuple[str, ...], left: object) -> None:
    encoder = DecisionEncoder("n", MARK)
    given = Context((RelationTuple.parse("a:1#b@c:2"),), (Attribute.parse("a:1$size|integer:3"),), DATA)
    answer = encoder.answer("Check", request(), 0, results(), 1)
    found = record(encoder, answer, context_text(given, mask))
    assert dict(found.context.data) == left
    assert (len(found.context.tuples), len(found.context.attributes)) == (1, 1)
    assert found.masked == (left != DATA)
    assert DATA["ip"] == "::1"


@pytest.mark.parametrize(
    "data", [{"a": "x" * 20_000}, {"a": [1.0] * 20_000}, {"x" * 20_000: 1.0}, {"a": float("nan")}, {"a": "é" * 10_000}]
)
def test_a_context_that_is_too_long_or_no_json_is_left_out(data: dict[str, object]) -> None:
    assert context_text(Context(data=data), ()) == ',"masked":true'


def test_search_ignores_matches_inside_the_context() -> None:
    encoder = DecisionEncoder("n", MARK)
    told = context_text(Context(data={"subject": "user:ann", "id": "1", "can": "CHECK_RESULT_DENIED"}), ())
    line = encoder.record(encoder.answer("Check", request(), 0, results(), 1), told, perf_counter()).encode()
    assert LineFilter(DecisionQuery("t1", subject="group:g#member", entity="document", verdict=Verdict.ALLOWED))(line)
    assert not LineFilter(DecisionQuery("t1", subject="user:ann"))(line)
    assert not LineFilter(DecisionQuery("t1", subject="user"))(line)
    assert not LineFilter(DecisionQuery("t1", verdict=Verdict.DENIED))(line)
    assert not LineFilter(DecisionQuery("t1", entity="doc"))(line)
    assert not LineFilter(DecisionQuery("t1", only_failed=True))(line)
    assert not LineFilter(DecisionQuery("t2"))(line)
    now = datetime.now(UTC)
    hour = timedelta(hours=1)
    assert LineFilter(DecisionQuery("t1", since=now - hour, until=now + hour))(line)
    assert not LineFilter(DecisionQuery("t1", since=now + hour))(line)
    assert not LineFilter(DecisionQuery("t1", until=now - hour))(line)


def test_the_encoder_does_not_keep_contexts_in_memory() -> None:
    encoder, context = DecisionEncoder("n", MARK), Context(data=DATA)
    question = Question(EntityRef("document", "1"), "view", SubjectRef("user", "ann"))
    encoder.cached_answer(CheckRequest("t1", (question,), 20, context=context), results(), 1)
    alive = weakref.ref(context)
    del context
    assert alive() is None
