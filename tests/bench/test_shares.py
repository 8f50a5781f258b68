"""The summary of request shapes shows the CPU time of both builds, the share and the target."""

from __future__ import annotations

from ringward.bench.results import ResultRow
from ringward.bench.shares import share_tables
from ringward.bench.targets import Outcome, compare_with_targets, read_targets
from tests.support.bench_results import bench_run, row, sample


def new_check(schema: str, server_us: float, suffix: str = "", tuples: int = 100_000) -> ResultRow:
    samples = [sample(server_us=server_us, database_us=10)]
    return row("new-check", f"ringward-postgres{suffix}", samples, parameters={"schema": schema, "tuples": tuples})


def test_each_shape_is_compared_with_the_baseline_on_the_same_schema() -> None:
    baselines = new_check("roles", 190, "-baseline"), new_check("drive", 990, "-baseline")
    run = bench_run(new_check("drive", 90), new_check("roles", 90), *baselines, row("cached"))
    (table,) = share_tables(run, read_targets())
    assert table.title == "ringward-postgres tuples=100000"
    assert [" ".join(cells) for cells in table.rows] == [
        "new-check drive 100 10 1000 0.100 0.20 1000 1.0 met",
        "new-check roles 100 10 200 0.500 0.20 1000 1.0 missed",
    ]


def test_ten_million_tuples_are_compared_with_the_base_size_if_they_were_measured() -> None:
    def outcomes(*rows: ResultRow) -> list[Outcome]:
        results = compare_with_targets(bench_run(new_check("drive", 90), *rows), read_targets())
        large = [each for each in results if "10000000" in "".join(each.subject.split())]
        return [each.outcome for each in large if "baseline" not in each.limit]

    assert outcomes() == [Outcome.NOT_COMPARED]
    assert outcomes(new_check("drive", 130, tuples=10_000_000)) == [Outcome.MET]
    assert outcomes(new_check("drive", 150, tuples=10_000_000)) == [Outcome.MISSED]
