"""Explains a check over data that is given as text."""

from __future__ import annotations

import asyncio

from ringward.engine.plan import Plan
from ringward.explain.explain import explain
from ringward.explain.explanation import ExplainRequest, Paths
from ringward.model.attributes import Attribute
from ringward.model.check import CheckRequest, Context, Question
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.schema.compiler import compile_schema
from tests.support.memory_reader import MemoryReader

SCHEMA = """
entity user {}
entity group {
  relation member @user @group#member
}
entity folder {
  relation parent @folder
  relation viewer @user @group#member
  relation owner @user
  relation closed @user
  permission view = viewer or parent.view
  permission open = (viewer or parent.open) not closed
  permission edit = owner or parent.edit
  permission change = viewer or edit or parent.change
}
entity document {
  relation parent @folder
  relation owner @user
  relation blocked @user @group#member
  attribute public boolean
  attribute closes integer
  permission view = (owner or public or parent.view) not blocked
  permission own = owner
  permission open = owner or parent.open
  permission edit = owner or parent.edit
  permission change = edit or parent.change
  permission print = view and is_open(closes)
}
entity note {
  relation owner @user
  relation blocked @user
  relation viewer @user
  permission read = (owner not blocked) or viewer
}
rule is_open(closes integer) {
  context.data.hour < closes
}
"""
DATA = """
document:plan#owner@user:ann
document:plan#blocked@user:ann
document:plan#parent@folder:work
folder:work#parent@folder:all
folder:all#viewer@group:staff#member
group:staff#member@group:sales#member
group:sales#member@user:ben
document:plan#owner@user:eva
"""


def explained(
    question, data=DATA, *, attributes=(), paths=Paths.SHORTEST, context=None, without=(), depth=20, schema=SCHEMA
):
    subject, permission, entity = question.split()
    asked = Question(EntityRef.parse(entity), permission, SubjectRef.parse(subject))
    check = CheckRequest("t1", (asked,), depth, context=context or Context())
    reader = MemoryReader(map(RelationTuple.parse, data.split()), map(Attribute.parse, attributes))
    request = ExplainRequest(check, paths, without=tuple(map(RelationTuple.parse, without)))
    return asyncio.run(explain(reader, Plan(compile_schema(schema)), Snapshot.at_commit(1), request))
