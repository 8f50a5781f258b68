"""The scale-out workloads, and the table that compares nodes with and without a ring."""

from dataclasses import replace
from itertools import islice

from ringward.bench.load.latency import encode_latencies
from ringward.bench.options import BenchOptions
from ringward.bench.report import scale_out
from ringward.bench.report.targets import compare_with_targets, read_targets
from ringward.bench.results import ProcessUse, ResultRow, Sample
from ringward.bench.runner import schedule_of
from ringward.bench.systems.choice import choose_systems
from ringward.bench.workloads.catalogue import choose_workloads
from tests.support.bench_results import bench_run, sample

OPTIONS = BenchOptions(scale_out=True, systems=scale_out.SYSTEMS, nodes=(3, 6), tuples=(2_000,))


def row(system, cpu_us, workload="scale-new", **parameters):
    sample = Sample(1, 1, {}, 0, 1.0, encode_latencies([0.001]), 0.0, [ProcessUse("server", cpu_us / 1e6, 0)])
    return ResultRow(workload, system, parameters, "closed", None, 16, 1, "", [sample])


def test_efficiency_is_relative_to_one_node_and_to_as_many_without_a_ring():
    rows = [
        row("ringward-postgres", 100),
        row("ringward-no-ring", 125, nodes=3),
        row("ringward-cluster", 250, nodes=3),
        row("ringward-cluster", 400, nodes=6),
        row("ringward-cluster", 1, "new-check", nodes=3),
    ]
    (table,) = scale_out.scale_out_tables(rows)
    assert [(line[1], *line[4:]) for line in table.rows] == [
        ("ringward-no-ring, 3 nodes", "125", "0.80", "1.00"),
        ("ringward-cluster, 3 nodes", "250", "0.40", "0.50"),
        ("ringward-cluster, 6 nodes", "400", "0.25", "\N{EN DASH}"),
    ]
    assert not list(scale_out.scale_out_tables(rows[:1]))


def test_clusters_are_compared_with_one_node_of_the_same_turn_and_a_full_ring_by_its_lowest():
    def limited(system, rates, **parameters):
        samples = [replace(sample(per_s=rate), cpu_limit=0.2, ring={"failed": 7}) for rate in rates]
        return replace(row(system, 0, **parameters), samples=samples)

    rings = [limited(name, (300, 600, 150), nodes=3) for name in scale_out.SYSTEMS[2:]]
    rows = [limited("ringward-postgres", (100, 200, 100)), *rings]
    for turn in range(3):
        scale_out.add_carried(rows, turn)
    summary, samples = scale_out.scale_out_tables(rows)
    assert summary.rows[0][2:4] == ("3.00", "1.50")
    assert [line[samples.columns.index("failed")] for line in samples.rows] == ["7"] * 12
    results = compare_with_targets(bench_run(*rows), read_targets().of_benchmark("scale-out"))
    assert {each.measured: each.outcome.value for each in results if each.measured} == {"3.00": "met", "1.50": "missed"}


def test_only_rings_get_the_options_of_peers():
    options = {(each.name, each.cluster_size): each._peer_options(["a:1"], 0) for each in choose_systems(OPTIONS)}
    assert len(options) == 9
    assert options["ringward-no-ring", 6] == ()
    assert set(options["ringward-cluster-auto", 3]) - set(options["ringward-cluster", 3]) == {
        "--distributed-forward=auto"
    }


def test_each_node_has_sixteen_callers_and_expensive_answers_overflow_one_cache_but_not_three():
    *others, expensive = choose_workloads(OPTIONS)
    assert [schedule_of(each, OPTIONS, nodes=6).callers for each in others] == [96] * 4
    questions = {each.question for each in islice(expensive.source.operations(0, 1), 10_000)}
    assert expensive.cached_answers < len(questions) < 3 * expensive.cached_answers
    assert questions <= {each.question for each in expensive.source.warm_up()}
