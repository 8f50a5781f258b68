"""The reason of a check names the wildcard that decided it, in the search and in the walk."""

import pytest

import ringward.engine.check.check
from ringward.engine.check.check import CheckRun
from ringward.engine.decisions import ALLOWED, DENIED
from ringward.engine.plan import Plan
from ringward.model.check import CheckRequest, Question
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.schema.compiler import compile_schema
from tests.support.memory_reader import MemoryReader

SCHEMA = """
entity user {}
entity team { relation member @user:* }
entity doc { relation viewer @user @team#member  relation banned @user:*  permission view = viewer not banned }
"""
GRANT = ("doc:1#viewer@team:a#member", "team:a#member@user:*")
BAN = ("doc:1#banned@user:*",)


@pytest.mark.parametrize("evaluator", ["search", "walk"])
@pytest.mark.parametrize(("rows", "outcome", "reason"), [(GRANT, ALLOWED, GRANT), (GRANT + BAN, DENIED, BAN)])
async def test_the_reason_names_the_wildcard(evaluator, rows, outcome, reason, monkeypatch):
    if evaluator == "walk":
        monkeypatch.setattr(ringward.engine.check.check.UnionSearch, "decide", lambda *_: None)
    request = CheckRequest("t1", (Question(EntityRef("doc", "1"), "view", SubjectRef("user", "ann")),), 20)
    reader = MemoryReader(map(RelationTuple.parse, rows))
    run = CheckRun(reader, Plan(compile_schema(SCHEMA)), Snapshot.at_commit(1), request, wants_reasons=True)
    (decision,) = run.start() or await run.finish()
    assert (decision.outcome, decision.reason) == (outcome, reason)
