"""The data of the benchmarks has the given size, and its questions have different answers."""

from __future__ import annotations

import itertools

import pytest

from ringward.bench.workloads.drive import DRIVE_SCHEMA, DriveData, folder_chain, wide_group
from ringward.engine.check.check import check
from ringward.engine.decisions import ALLOWED, DENIED
from ringward.engine.plan import Plan
from ringward.model.check import CheckRequest, Question, Verdict
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.schema.admission import admit_tuple
from ringward.schema.compiler import compile_schema
from tests.support.memory_reader import MemoryReader
from tests.support.naive import NaiveEvaluator

SMALL = DriveData(size=300, seed=5)
SCHEMA = compile_schema(DRIVE_SCHEMA)


def questions_of(data: DriveData, count: int) -> list[Question]:
    return list(itertools.islice(data.questions(), count))


def test_equal_seeds_give_equal_data_and_equal_questions() -> None:
    one, other = DriveData(size=2_000, seed=3), DriveData(size=2_000, seed=3)
    assert list(one.tuples()) == list(other.tuples())
    assert questions_of(one, 200) == questions_of(other, 200)


def test_another_seed_gives_other_data_and_other_questions() -> None:
    one, other = DriveData(size=2_000, seed=3), DriveData(size=2_000, seed=4)
    assert set(one.tuples()) != set(other.tuples())
    assert questions_of(one, 50) != questions_of(other, 50)


@pytest.mark.parametrize("size", [1_000, 5_000, 30_000])
@pytest.mark.parametrize("seed", [1, 2])
def test_there_are_about_as_many_tuples_as_asked_for_and_none_twice(size: int, seed: int) -> None:
    tuples = list(DriveData(size, seed).tuples())
    assert len(tuples) == pytest.approx(size, rel=0.1)
    assert len(tuples) == len(set(tuples))


@pytest.mark.parametrize("size", [1, 300, 5_000])
def test_the_schema_admits_all_tuples(size: int) -> None:
    for row in (*DriveData(size).tuples(), *folder_chain(10), *wide_group(10)):
        admit_tuple(SCHEMA, row)


def test_questions_are_unique_and_refer_to_existing_documents() -> None:
    documents = {row.entity for row in SMALL.tuples() if row.entity_type == "document"}
    questions = questions_of(SMALL, 300)
    assert {question.entity for question in questions} <= documents
    assert {question.permission for question in questions} == {"view", "edit", "sign"}
    assert len({(question.entity, question.subject) for question in questions}) == len(questions) == 300


async def test_engine_and_naive_evaluator_allow_some_and_deny_some_and_agree() -> None:
    tuples, questions = list(SMALL.tuples()), questions_of(SMALL, 150)
    naive = NaiveEvaluator(SCHEMA, tuples)
    expected = [naive.outcome(question) for question in questions]
    assert await outcomes(tuples, questions) == expected
    for permission in ("view", "edit", "sign"):
        seen = {outcome for outcome, asked in zip(expected, questions, strict=True) if asked.permission == permission}
        assert seen == {ALLOWED, DENIED}, permission


async def test_the_root_folder_owner_may_edit_the_innermost_of_a_chain() -> None:
    tuples = list(folder_chain(20))
    assert len(tuples) == 21
    questions = [Question(EntityRef("folder", "deep20"), "edit", SubjectRef("user", user)) for user in ("top", "other")]
    assert await outcomes(tuples, questions) == [ALLOWED, DENIED]


async def test_every_member_of_the_wide_group_may_view_its_document() -> None:
    tuples = list(wide_group(50))
    assert len(tuples) == 51
    users = ("m0", "m49", "m50")
    questions = [Question(EntityRef("document", "wide"), "view", SubjectRef("user", user)) for user in users]
    assert await outcomes(tuples, questions) == [ALLOWED, ALLOWED, DENIED]


async def outcomes(tuples: list[RelationTuple], questions: list[Question]) -> list[int]:
    """What the engine answers, without any bound on depth."""
    request = CheckRequest("t1", questions, depth=10_000)
    answers = await check(MemoryReader(tuples), Plan(SCHEMA), Snapshot.at_commit(1), request)
    return [ALLOWED if answer.verdict() is Verdict.ALLOWED else DENIED for answer in answers]


def test_half_of_the_questions_are_about_owned_documents() -> None:
    data = DriveData(2_000)
    rows = list(data.tuples())
    owners = {row.entity: row.subject_id for row in rows if row.relation == "owner"}
    parents = {row.entity: EntityRef("folder", row.subject_id) for row in rows if row.relation == "parent"}

    def is_owned(question: Question) -> bool:
        place: EntityRef | None = question.entity
        while place is not None and owners[place] != question.subject.id:
            place = parents.get(place)
        return place is not None

    questions = questions_of(data, 1_000)
    assert sum(map(is_owned, questions)) / len(questions) == pytest.approx(0.5, abs=0.1)


def test_parts_have_questions_about_different_documents() -> None:
    parts = [{question.entity for question in itertools.islice(SMALL.questions(part, 3), 200)} for part in range(3)]
    assert len(set().union(*parts)) == sum(map(len, parts)) == SMALL.documents
