"""The summary of request shapes shows the CPU time of both builds, the share and the target."""

from __future__ import annotations

from ringward.bench.report.shares import share_tables
from ringward.bench.report.targets import read_targets
from ringward.bench.results import ResultRow
from tests.support.bench_results import bench_run, row, sample


def new_check(schema: str, server_us: float, suffix: str = "") -> ResultRow:
    samples = [sample(server_us=server_us, database_us=10)]
    return row("new-check", f"ringward-postgres{suffix}", samples, parameters={"schema": schema, "tuples": 100_000})


def test_each_shape_is_compared_with_the_baseline_on_the_same_schema() -> None:
    baselines = new_check("roles", 70, "-baseline"), new_check("drive", 990, "-baseline")
    run = bench_run(new_check("drive", 90), new_check("roles", 90), *baselines, row("cached"))
    (table,) = share_tables(run, read_targets())
    assert table.title == "ringward-postgres tuples=100000"
    assert [" ".join(cells) for cells in table.rows] == [
        "new-check drive 100 10 1000 0.100 1.05 1000 1.0 met",
        "new-check roles 100 10 80 1.250 1.05 1000 1.0 missed",
    ]
