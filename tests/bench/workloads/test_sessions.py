"""Sessions check the documents of whole folders, mostly by users who can view them, and none twice."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from itertools import islice, pairwise

import pytest

from ringward.bench.operations import Check
from ringward.bench.workloads.drive import DriveData
from ringward.bench.workloads.sessions import CONCURRENT_USERS, Sessions
from ringward.engine.check.check import check
from ringward.engine.plan import Plan
from ringward.model.check import CheckRequest, Question, Verdict
from ringward.model.snapshot import Snapshot
from ringward.schema.compiler import compile_schema
from tests.support.memory_reader import MemoryReader

DRIVE = DriveData(5_000, seed=3)
SESSIONS = Sessions(DRIVE)


def questions(count: int, process: int = 0, processes: int = 1) -> Sequence[Question]:
    operations = islice(SESSIONS.operations(process, processes), count)
    return [each.question for each in operations if isinstance(each, Check)]


@pytest.fixture(scope="module")
def folder_of() -> dict[str, str]:
    rows = DRIVE.tuples()
    return {row.entity_id: row.subject_id for row in rows if row.entity_type == "document" and row.relation == "parent"}


def test_operations_are_deterministic_per_seed() -> None:
    again = Sessions(DriveData(5_000, seed=3))
    assert list(islice(again.operations(0, 1), 300)) == list(islice(SESSIONS.operations(0, 1), 300))
    other = Sessions(DriveData(5_000, seed=4))
    assert list(islice(other.operations(0, 1), 300)) != list(islice(SESSIONS.operations(0, 1), 300))


def test_a_session_visits_a_folder_and_then_a_sibling(folder_of: dict[str, str]) -> None:
    parent_of = {
        row.entity_id: row.subject_id
        for row in DRIVE.tuples()
        if row.entity_type == "folder" and row.relation == "parent"
    }
    person = questions(40 * CONCURRENT_USERS)[::CONCURRENT_USERS]
    visits = [(question.subject.id, folder_of[question.entity.id]) for question in person]
    folders = list(dict.fromkeys(visits))
    assert len(folders) < len(visits) / 2
    assert [place for place, before in zip(visits[1:], visits, strict=False) if place != before] == folders[1:]
    beside = [
        parent_of.get(one[1]) == parent_of.get(other[1]) for one, other in pairwise(folders) if one[0] == other[0]
    ]
    assert any(beside)


def test_processes_and_the_sample_use_disjoint_questions() -> None:
    asked = [question for process in range(3) for question in questions(500, process, 3)]
    asked += [each.question for each in SESSIONS.sample() if isinstance(each, Check)]
    assert len(set(asked)) == len(asked) > 1_500


def test_few_users_ask_most_of_the_questions() -> None:
    counts = Counter(question.subject for question in questions(3_000))
    assert sum(count for _, count in counts.most_common(10)) > 0.25 * 3_000


def test_operations_end_when_questions_are_exhausted() -> None:
    tiny = Sessions(DriveData(100))
    asked = list(tiny.operations(0, 1))
    assert 50 < len(set(asked)) == len(asked) <= tiny.data.documents * tiny.data.users


async def test_most_opened_documents_are_viewable() -> None:
    drive = DriveData(20_000)
    reader, plan = MemoryReader(drive.tuples()), Plan(compile_schema(drive.schema))
    allowed = 0
    for each in islice(Sessions(drive).operations(0, 1), 500):
        assert isinstance(each, Check)
        (answer,) = await check(reader, plan, Snapshot.at_commit(1), CheckRequest("t1", [each.question], depth=100))
        allowed += answer.verdict() is Verdict.ALLOWED
    assert 0.5 < allowed / 500 < 0.95
