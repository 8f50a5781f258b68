"""Request shapes on the three applications: valid data, new questions, and the intended mixture."""

from __future__ import annotations

import pickle
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import islice

import pytest

from ringward.bench.operations import BulkCheck, Check, Operation, SubjectPermission, Write
from ringward.bench.options import BenchOptions
from ringward.bench.workloads.applications import Application, DriveApplication, ProjectsApplication, RolesApplication
from ringward.bench.workloads.catalogue import all_workloads
from ringward.bench.workloads.requests import BULK, LookupRequests, NewRequests, RepeatedChecks, first_checks
from ringward.model.check import Question

SIZE = 5_000
ROLES = RolesApplication(SIZE)
WORKLOADS = [each for each in all_workloads(BenchOptions(tuples=(SIZE,))) if "schema" in each.parameters]

for_each = pytest.mark.parametrize(
    "data", [DriveApplication(SIZE), ProjectsApplication(SIZE), ROLES], ids=lambda data: data.name
)


def questions_of(operations: Iterable[Operation]) -> Iterator[tuple[int, Question]]:
    for each in operations:
        match each:
            case Check(question):
                yield each.tenant, question
            case BulkCheck(questions):
                yield from ((each.tenant, question) for question in questions)
            case SubjectPermission(entity, subject):
                yield each.tenant, Question(entity, "view", subject)


@for_each
def test_writes_store_each_fact_once(data: Application) -> None:
    writes = list(data.writes())
    stored = Counter((write.tenant, fact) for write in writes for fact in (*write.tuples, *write.attributes))
    assert stored == {(tenant, fact): 1 for tenant in range(data.tenants) for fact in data.facts(tenant)}
    assert sum(len(write.tuples) for write in writes) == pytest.approx(SIZE, rel=0.1)


@for_each
def test_each_created_resource_has_its_own_write(data: Application) -> None:
    writes = [write for write in data.writes() if write.creates]
    assert len({(write.tenant, write.creates) for write in writes}) == len(writes) == data.tenants * len(data.created)
    assert all(row.entity == write.creates for write in writes for row in write.tuples)


@for_each
def test_no_workload_or_process_repeats_a_new_question(data: Application) -> None:
    workloads = [each for each in WORKLOADS if each.dataset == data and each.index_share is None]
    sources = [each.source for each in workloads if isinstance(each.source, NewRequests)]
    new = [
        question
        for source in sources
        for process in range(2)
        for question in islice(questions_of(source.operations(process, 2)), 300)
    ]
    earlier = [*first_checks(data), *(each for source in sources for each in source.sample())]
    assert len(set(new) - set(questions_of(earlier))) == len(new) == 600 * len(sources) > 0


def test_new_checks_end_when_nearly_all_were_asked() -> None:
    data = RolesApplication(100)
    sent = list(NewRequests(data, "created").operations(0, 1))
    assert len(set(sent)) == len(sent) > 0.7 * len(data.created) * data.users * len(data.permissions)


@for_each
def test_a_bulk_check_has_different_entities(data: Application) -> None:
    bulk = next(NewRequests(data, "bulk", part=1).operations(0, 1))
    assert len({question.entity for _, question in questions_of([bulk])}) == BULK


def test_the_first_checks_reach_all_tenants() -> None:
    assert Counter(check.tenant for check in first_checks(ROLES, 50)) == dict.fromkeys(range(ROLES.tenants), 50)
    assert RolesApplication(100_000).tenants == 1_000


def test_repeated_checks_are_warmed_up_and_one_operation_in_a_hundred_writes() -> None:
    source = RepeatedChecks(ROLES, writes=0.01)
    others = set(islice(source.operations(0, 1), 1_000)) - set(source.warm_up())
    assert [isinstance(each, Write) and each.in_background for each in others] == [True] * 10


def test_context_data_changes_with_each_check() -> None:
    sent = islice(RepeatedChecks(ROLES, has_context=True).operations(0, 1), 1_000)
    assert len({each.context.data["amount"] for each in sent if isinstance(each, Check)}) == 1_000


def test_lookups_cover_all_users_of_all_tenants() -> None:
    count = ROLES.tenants * ROLES.users
    assert len(set(islice(LookupRequests(ROLES, "entities").operations(0, 1), count))) == count


def test_a_pickled_workload_generates_the_same_operations() -> None:
    for workload in WORKLOADS:
        copy = pickle.loads(pickle.dumps(workload))
        assert next(copy.source.operations(0, 1)) == next(workload.source.operations(0, 1))
