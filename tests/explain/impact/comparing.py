"""Runs a comparison over a reader, verifies its counts, and generates drafts."""

from __future__ import annotations

import re

from hypothesis import strategies as st

from ringward.engine.decisions import ALLOWED, DENIED, FAILED
from ringward.explain.impact.affected import AffectedMembers
from ringward.explain.impact.comparison import AccessComparison
from ringward.explain.impact.data import ComparedSide, TenantSnapshot
from ringward.explain.impact.name_pairs import NamePairs
from ringward.explain.replay.draft_rows import DraftRenames
from ringward.model.renames.log import NO_RENAMES
from ringward.model.snapshot import Snapshot
from ringward.proto.ringward.v1 import insight_pb2 as pb
from tests.support.cases import IDS, PERMISSIONS, RELATIONS, TYPES, cases, schemas

KINDS = {
    (DENIED, ALLOWED): pb.ACCESS_CHANGE_KIND_GAIN,
    (ALLOWED, DENIED): pb.ACCESS_CHANGE_KIND_LOSS,
    (DENIED, FAILED): pb.ACCESS_CHANGE_KIND_POSSIBLE_GAIN,
    (FAILED, ALLOWED): pb.ACCESS_CHANGE_KIND_POSSIBLE_GAIN,
    (ALLOWED, FAILED): pb.ACCESS_CHANGE_KIND_POSSIBLE_LOSS,
    (FAILED, DENIED): pb.ACCESS_CHANGE_KIND_POSSIBLE_LOSS,
    (FAILED, FAILED): pb.ACCESS_CHANGE_KIND_UNDECIDED,
}
SUBJECTS = (*IDS, "*", "")


@st.composite
def edits(draw):
    """A case, and two schemas that differ in some lines. The rule `within` fails exactly without context data."""
    case, (other, _) = draw(cases()), draw(schemas())
    draft = case.schema.replace("level > 1", draw(st.sampled_from(["level > 1", "level > 1", "level < 1"])))
    members = st.tuples(st.sampled_from(TYPES), st.sampled_from(RELATIONS + PERMISSIONS))
    for kind, name in draw(st.lists(members, min_size=1, max_size=4)):
        line = re.compile(rf"(?s:(entity {kind} .*?))((?:relation|permission) {name} .*)")
        draft = line.sub(rf"\1{line.search(other)[2]}", draft)
    if draw(st.booleans()):
        draft = draft.replace("entity doc {", "entity doc {\n  permission share = view not owner")
    return case, *draw(st.permutations([text.replace("flag || ", "") for text in (case.schema, draft)]))


async def compared(reader, before, after):
    """The results by names such as ``doc.view``."""
    data = TenantSnapshot(reader, "t1", Snapshot.at_commit(1))
    pairs = NamePairs(before.schema, DraftRenames(after.schema, NO_RENAMES), NO_RENAMES)
    schemas = ComparedSide(before, data, pairs.in_stored), ComparedSide(after, data, pairs.in_draft)
    comparison = AccessComparison(*schemas, difference=AffectedMembers(before, after, pairs), examples=5)
    await comparison.run()
    return {f"{one.entity_type}.{one.permission}": one for one in comparison.results("it was cancelled")}


def assert_counts(change, checks):
    """Verify a change by its checks: pairs of entity id and subject id, in which an empty id occurs in no row."""
    entities, subjects = map(set, zip(*checks, strict=True))
    assert (change.entities, change.unstored_entities) == (len(entities - {""}), "" in entities)
    assert change.everyone == ("" in subjects)
    assert change.subjects == len({*IDS} - subjects if change.everyone else subjects)
    assert {(one.entity_id, one.subject_id) for one in change.examples} <= checks
    assert change.everyone or sorted(one.subject_id for one in change.examples) == sorted(subjects)
