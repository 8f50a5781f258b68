"""Workloads for all systems: data fits its schema, checks have the expected results, and new ones are not repeated."""

from __future__ import annotations

import pickle
from collections.abc import Sequence
from itertools import groupby, islice

import pytest

from ringward.bench.operations import Check, Dataset, LookupEntities, Operation, Write
from ringward.bench.options import BenchOptions
from ringward.bench.workloads.catalogue import PEAK, all_workloads, choose_workloads
from ringward.bench.workloads.workload import Workload
from ringward.engine.check.check import check
from ringward.engine.plan import Plan
from ringward.model.check import CheckRequest, Verdict
from ringward.model.snapshot import Snapshot
from ringward.schema.admission import admit_tuple
from ringward.schema.compiler import compile_schema
from tests.support.memory_reader import MemoryReader

TINY = BenchOptions(tuples=(600,), depths=(1, 4), members=(10, 50), widths=(10, 20))
ALL = [each for each in all_workloads(TINY) if not each.needs]  # test_requests.py has the others
NEW_EACH_TIME = [each for each in ALL if each.name in {"never-seen", "sessions", "nesting", "wide-group", "fan-out"}]

for_each = pytest.mark.parametrize("workload", ALL, ids=str)


def operations_of(workload: Workload, count: int, process: int = 0, processes: int = 1) -> list[Operation]:
    return list(islice(workload.source.operations(process, processes), count))


def test_names_and_parameters_identify_workloads() -> None:
    assert len(set(map(str, ALL))) == len(ALL)
    assert {workload.name for workload in ALL} == {
        *("cached", "never-seen", "lookup-entities", "mixed", "cached-beside-writes", "single-write", "bulk-write"),
        *("sessions", "nesting", "wide-group", "fan-out", "beside-lookups"),
    }


def test_workloads_with_equal_data_are_together_and_those_that_write_are_last() -> None:
    groups = [list(group) for _, group in groupby(ALL, key=lambda workload: workload.dataset)]
    assert len(groups) == len({workload.dataset for workload in ALL}) == 3
    for group in groups:
        writes = [any(isinstance(each, Write) for each in operations_of(workload, 300)) for workload in group]
        assert writes == sorted(writes)


@for_each
def test_a_workload_can_be_sent_to_another_process(workload: Workload) -> None:
    copy: Workload = pickle.loads(pickle.dumps(workload))
    assert (copy, hash(copy.dataset)) == (workload, hash(workload.dataset))
    assert operations_of(copy, 20) == operations_of(workload, 20)


@for_each
def test_only_workloads_about_latency_have_a_rate(workload: Workload) -> None:
    assert workload.rate_per_s == {"mixed": 1_000, "beside-lookups": 200}.get(workload.name)
    assert (workload.callers, workload.requests) == ((4, 1_500) if workload.name == "sessions" else (32, None))


@for_each
def test_items_are_the_tuples_of_a_write(workload: Workload) -> None:
    measured = (each for each in operations_of(workload, 300) if not (isinstance(each, Write) and each.in_background))
    operation = next(measured)
    assert workload.items == (len(operation.tuples) if isinstance(operation, Write) else 1)


@for_each
def test_a_sample_has_no_side_effects_and_is_always_the_same(workload: Workload) -> None:
    sample = list(workload.source.sample())
    assert not any(isinstance(operation, Write) for operation in sample)
    assert sample == list(workload.source.sample())
    assert bool(sample) == (workload.name not in {"single-write", "bulk-write"})


@pytest.mark.parametrize("workload", NEW_EACH_TIME, ids=str)
def test_checks_that_must_be_new_are_sent_once_by_all_processes_together(workload: Workload) -> None:
    sent = [each for process in range(3) for each in operations_of(workload, 400, process, 3)]
    keys = keys_of([*sent, *workload.source.sample()])
    assert len(set(keys)) == len(keys) > 100


def test_workloads_with_the_same_data_send_different_new_checks() -> None:
    """They run one after the other, and the server still has the answers of the first in its cache."""
    workloads = [workload for workload in ALL if workload.dataset == ALL[0].dataset]
    repeated = set(keys_of([each for workload in workloads for each in workload.source.warm_up()]))
    new = [
        set(keys_of(operations_of(workload, 200))) - repeated
        for workload in workloads
        if workload.name in {"never-seen", "mixed"}
    ]
    assert len(new) == 4
    assert len(set().union(*new)) == sum(map(len, new))


@pytest.mark.parametrize("dataset", dict.fromkeys(each.dataset for each in ALL), ids=lambda it: type(it).__name__)
def test_data_fits_its_schema_and_has_the_expected_size_without_duplicates(dataset: Dataset) -> None:
    schema, tuples = compile_schema(dataset.schema), list(dataset.tuples())
    assert tuples == list(dataset.tuples())
    for row in tuples:
        admit_tuple(schema, row)
    assert len(set(tuples)) == len(tuples)
    if (size := getattr(dataset, "size", None)) is not None:
        assert len(tuples) == pytest.approx(size, rel=0.25)


@for_each
async def test_checks_have_the_expected_results_and_some_of_each(workload: Workload) -> None:
    operations = [*workload.source.sample(), *operations_of(workload, 100, 1, 2)]
    checks = [operation for operation in operations if isinstance(operation, Check)]
    if not checks:
        assert workload.name in {"lookup-entities", "single-write", "bulk-write"}
        return
    results = await results_of(workload.dataset, checks)
    assert 0.05 < sum(results) / len(results) < 0.95
    expected = [
        (each.expected, found) for each, found in zip(checks, results, strict=True) if each.expected is not None
    ]
    assert all(wanted is found for wanted, found in expected)
    assert bool(expected) == (workload.name in {"nesting", "wide-group", "fan-out"})


async def results_of(dataset: Dataset, checks: Sequence[Check]) -> list[bool]:
    reader, plan = MemoryReader(dataset.tuples()), Plan(compile_schema(dataset.schema))
    results = []
    for each in checks:
        request = CheckRequest("t1", [each.question], depth=100)
        (answer,) = await check(reader, plan, Snapshot.at_commit(1), request)
        results.append(answer.verdict() is Verdict.ALLOWED)
    return results


def keys_of(operations: Sequence[Operation]) -> list[object]:
    """Entity and subject of each check."""
    return [(each.question.entity, each.question.subject) for each in operations if isinstance(each, Check)]


def test_patterns_choose_workloads_by_name_or_by_name_and_sizes() -> None:
    def chosen(*patterns: str) -> list[str]:
        return list(map(str, choose_workloads(BenchOptions(patterns, tuples=(600,), depths=(1, 4), peaks=False))))

    assert chosen("nest*") == ["nesting depth=1", "nesting depth=4"]
    assert chosen("nesting depth=4", "never-seen") == ["never-seen tuples=600", "nesting depth=4"]
    with pytest.raises(ValueError, match="no workload fits 'nothing'"):
        chosen("never-seen", "nothing")


def test_repeated_checks_have_one_peak_for_each_dataset() -> None:
    options = BenchOptions(("cached",), tuples=(600, 700))
    assert list(map(str, choose_workloads(options))) == [
        "cached tuples=600 popularity=uniform",
        f"{PEAK} tuples=600",
        "cached tuples=600 popularity=zipf",
        "cached tuples=700 popularity=uniform",
        f"{PEAK} tuples=700",
        "cached tuples=700 popularity=zipf",
    ]


def test_lookups_are_of_all_users_before_they_repeat() -> None:
    (workload,) = (workload for workload in ALL if workload.name == "lookup-entities")
    users = workload.dataset.users  # type: ignore[attr-defined]
    lookups = operations_of(workload, users + 1)
    assert all(isinstance(each, LookupEntities) for each in lookups)
    assert len(set(lookups)) == users
    assert lookups[users] == lookups[0]


def test_each_workload_can_be_selected_by_its_listed_name():
    for listed in choose_workloads(BenchOptions()):
        assert listed in choose_workloads(BenchOptions(workloads=(str(listed),)))


def test_the_supply_is_the_number_of_operations() -> None:
    (workload,) = choose_workloads(BenchOptions(("wide-group",), members=(2,)))
    assert workload.supply == len(list(workload.source.operations(0, 1)))


async def test_an_expensive_denial_reads_all_teams_of_its_folder() -> None:
    (workload,) = choose_workloads(BenchOptions(("scale-expensive",), scale_out=True))
    allowed, denied = islice(workload.source.sample(), 2)
    assert await results_of(workload.dataset, [allowed, denied]) == [True, False]
    reader, plan = MemoryReader(workload.dataset.tuples()), Plan(compile_schema(workload.dataset.schema))
    await check(reader, plan, Snapshot.at_commit(1), CheckRequest("t1", [denied.question], depth=100))
    assert workload.parameters["width"] < sum(map(len, reader.batches))
