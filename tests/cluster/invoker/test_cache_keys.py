"""Keys are equal exactly where answers are."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.cluster.invoker.cache import question_key, scope_of
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.invoker.state.state import State
from ringward.model.attributes import Attribute
from ringward.model.check import NO_CONTEXT, Context, Question
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef

NAMES = st.text(st.characters(exclude_characters="\0"), max_size=3)
QUESTIONS = st.builds(
    Question,
    st.builds(EntityRef, st.text("ab_", max_size=3), NAMES),
    NAMES,
    st.builds(SubjectRef, NAMES, NAMES, NAMES),
    st.lists(NAMES, max_size=2).map(tuple),
)
ONE, TWO = RelationTuple.parse("doc:1#viewer@user:ann"), RelationTuple.parse("doc:2#viewer@user:ann")
YES, NO = Attribute.parse("doc:1$public|boolean:true"), Attribute.parse("doc:1$public|boolean:false")


@given(NAMES, NAMES, QUESTIONS)
def test_a_key_determines_its_request(tenant, version, question):
    head, older = (ResolvedRequest(State(None, Snapshot.at_commit(1), version), None) for _ in range(2))
    head.step = 0
    scopes = scope_of(tenant, head, ""), scope_of(tenant, head, "digest"), scope_of(tenant, older, "")
    assert len(set(scopes)) == 3
    parts = [tenant, version, "", "", *question.subject, ":".join(question.entity), question.permission]
    assert question_key(scopes[0], question).split("\0") == [*parts, *question.arguments]


def test_older_snapshots_have_short_and_distinct_scopes():
    snapshots = [Snapshot(1, xmax, frozenset(range(1, count))) for xmax in (6_000, 6_001) for count in (0, 9, 5_000)]
    scopes = {scope_of("t1", ResolvedRequest(State(None, snapshot, "v1"), None), "") for snapshot in snapshots}
    assert len(scopes) == len(snapshots)
    assert max(map(len, scopes)) < 50


def test_an_empty_context_has_no_digest() -> None:
    assert NO_CONTEXT.digest == Context().digest == ""


@pytest.mark.parametrize(
    ("one", "other"),
    [
        (Context((ONE, TWO)), Context((TWO, ONE))),
        (Context((ONE, ONE)), Context((ONE,))),
        (Context(attributes=(NO, YES)), Context(attributes=(YES,))),
        (Context(data={"a": 1.0, "b": [True]}), Context(data={"b": [True], "a": 1.0})),
    ],
)
def test_equivalent_contexts_have_equal_digests(one: Context, other: Context) -> None:
    assert one.digest == other.digest != ""


@pytest.mark.parametrize(
    ("one", "other"),
    [
        (Context((ONE,)), Context((TWO,))),
        (Context(attributes=(YES, NO)), Context(attributes=(NO, YES))),
        (Context(attributes=(YES,)), Context(attributes=(Attribute.parse("doc:1$public|string:true"),))),
        (
            Context(attributes=(Attribute.parse("doc:1$level|integer:1"),)),
            Context(attributes=(Attribute.parse("doc:1$level|double:1.0"),)),
        ),
        (Context(data={"a": 1.0}), Context(data={"a": True})),
        (Context(data={"a": "1"}), Context(data={"a": 1.0})),
        (Context(data={"a": None}), Context(data={})),
    ],
)
def test_different_contexts_have_different_digests(one: Context, other: Context) -> None:
    assert one.digest != other.digest
