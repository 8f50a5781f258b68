"""The company has its stated shape, its checks have the expected results, and none can come from a cache."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable
from itertools import dropwhile, islice

import pytest

from ringward.bench.operations import Check, Write
from ringward.bench.options import BenchOptions
from ringward.bench.workloads.catalogue import choose_workloads
from ringward.bench.workloads.company import ChangedCompanyData, CompanyData, TenfoldCompanyData
from ringward.bench.workloads.workload import Workload
from ringward.model.tuples import RelationTuple

WORKLOADS = choose_workloads(BenchOptions(("company*",), company=True))


def checks_of(workload: Workload) -> list[Check]:
    operations = (*workload.source.operations(0, 2), *workload.source.operations(1, 2))
    return [each for each in operations if isinstance(each, Check)]


class Graph:
    """The groups of each member, and the viewers of each folder."""

    def __init__(self, tuples: Iterable[RelationTuple]) -> None:
        self.parents: defaultdict[str, set[str]] = defaultdict(set)
        self.viewers: defaultdict[str, set[str]] = defaultdict(set)
        for row in tuples:
            if row.entity_type == "group":
                self.parents[row.subject_id].add(row.entity_id)
            else:
                self.viewers[row.entity_id].add(row.subject_id)

    def groups(self, member: str) -> set[str]:
        return self.parents[member].union(*map(self.groups, self.parents[member]))


@pytest.mark.parametrize(("data", "people"), [(CompanyData(), 20_000), (TenfoldCompanyData(), 200_000)])
def test_the_group_of_all_has_all_people_and_teams(data: CompanyData, people: int) -> None:
    graph = Graph(data.tuples())
    kinds = Counter(each.rstrip("0123456789") for each in list(graph.parents) if "all" in graph.groups(each))
    assert (kinds["u"], kinds["team"], kinds["xu"]) == (people, people // 10, 0)


@pytest.mark.parametrize("data", dict.fromkeys(each.dataset for each in WORKLOADS), ids=lambda it: type(it).__name__)
def test_half_of_the_checks_are_allowed_and_all_askers_have_groups(data: CompanyData) -> None:
    graph = Graph(data.tuples())
    for workload in (each for each in WORKLOADS if each.dataset == data):
        checks = checks_of(workload)
        assert len(checks) == workload.supply == 2 * sum(bool(each.expected) for each in checks)
        groups = {user: graph.groups(user) for user in {each.question.subject.id for each in checks}}
        assert min(map(len, groups.values())) >= max(4, int(workload.parameters.get("groups", 0)))
        for check in checks:
            viewers = graph.viewers[check.question.entity.id]
            assert len(viewers) == (500 if workload.parameters.get("shared") == "500-teams" else 1)
            assert bool(viewers & groups[check.question.subject.id]) is check.expected


def test_nobody_asks_twice_between_restarts_except_about_another_team() -> None:
    asked = Counter(
        (each.dataset, each.index_share, check.question if "busy" in user.id else user)
        for each in WORKLOADS
        for check in (*checks_of(each), *each.source.sample())
        if isinstance(check, Check) and (user := check.question.subject)
    )
    assert set(asked.values()) == {1}


def test_memberships_of_askers_change_after_the_last_token() -> None:
    writes = list(dropwhile(lambda write: not write.creates, ChangedCompanyData().writes()))
    later = list(dropwhile(lambda write: write.creates, writes))
    assert not any(write.creates for write in later)
    moved = {(write.deletes or write.tuples[0]).subject for write in later}
    for workload in (each for each in WORKLOADS if each.dataset == ChangedCompanyData()):
        checks = checks_of(workload)
        results = {each.expected for each in checks if each.question.subject in moved}
        if workload.name == "company-tokens":
            assert {each.question.entity for each in checks} <= {write.creates for write in writes}
            assert results == {True, False}
        else:
            assert not results


def test_one_operation_in_a_hundred_adds_or_removes_a_member() -> None:
    workload = next(each for each in WORKLOADS if each.name == "company-changes")
    writes = [each for each in islice(workload.source.operations(0, 1), 1_000) if isinstance(each, Write)]
    assert len(writes) == 10
    assert [each.tuples for each in writes[::2]] == [(each.deletes,) for each in writes[1::2]]


def test_peers_run_the_three_plain_workloads() -> None:
    assert [each.name for each in WORKLOADS if not each.needs] == 3 * ["company"]
