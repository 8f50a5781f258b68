"""``--jobs`` measures what its targets name, beside each job, and draws it."""

import asyncio
import sys
from collections import Counter
from pathlib import Path

import asyncpg
import pytest
from click.testing import CliRunner

from ringward.bench.report.plots import draw_overview
from ringward.bench.report.targets import Outcome, compare_with_targets, read_targets
from ringward.bench.results import BenchRun, from_json
from ringward.bench.suites.beside_jobs import JobSamples
from ringward.bench.suites.job_callers import rate_for_half_a_core
from ringward.bench.suites.jobs import JOBS
from ringward.bench.suites.large_database import TENANT, large_database
from ringward.bench.systems.permify import PermifyEndpoint
from ringward.bench.systems.ringward import RingwardSystem
from ringward.bench.workloads.large import LargeData
from ringward.cli.bench_commands.bench import bench
from ringward.tools.local.postgres_server import server_folder
from tests.support.releases import NEWEST, program_of

MEASURES = {"ringward-postgres: export: p99, ms": 12.0, "ringward-postgres: import: p99, ms": 31.0}


def test_jobs_are_selected_by_name():
    result = CliRunner().invoke(bench, ["--jobs", "--list", "-w", "delete*", "-w", "rates"])
    assert result.output.splitlines() == ["delete", "delete-watched", "delete-all-types", "rates"]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--jobs -w cached", "no workload fits 'cached'"),
        ("--jobs -s ringward", "got ringward"),
        ("--jobs --tuples 1000 --tuples 2000", "got 2"),
        ("--jobs --large", "--jobs excludes"),
    ],
)
def test_invalid_options_are_rejected(arguments, message):
    result = CliRunner().invoke(bench, [*arguments.split(), "--list"])
    assert result.exit_code
    assert message in result.output


def test_one_target_limits_each_job_and_the_chart_has_each():
    run = BenchRun("a machine", "", "", measures=MEASURES)
    compared = compare_with_targets(run, read_targets().of_benchmark("jobs"))
    assert [each.outcome for each in compared[:3]] == [Outcome.MET, Outcome.MISSED, Outcome.NOT_MEASURED]
    assert all(f">{text}<" in draw_overview(run) for text in ("export", "import", "12", "31"))


@pytest.mark.parametrize("expected", [100, 500, 3_000])
def test_the_chosen_rate_takes_half_of_a_core_although_checks_get_cheaper_with_it(expected):
    async def cores_at(rate_per_s):
        return 0.5 * (rate_per_s / expected) ** 0.5

    assert asyncio.run(rate_for_half_a_core(cores_at)) == pytest.approx(expected, rel=0.05)


def test_latency_is_judged_by_the_median_run_and_failures_by_the_worst():
    run = BenchRun("a machine", "", "")
    samples = JobSamples(run.measures)
    for p99_ms, failed in ((90, 0), (10, 5), (20, 0)):
        samples.add("ringward-postgres: import", {"p99, ms": p99_ms, "failed checks, %": failed})
    assert next(samples.summary()) == "ringward-postgres: import: p99, ms 20.00 (10.00 to 90.00)"
    compared = compare_with_targets(run, read_targets().of_benchmark("jobs"))
    assert {each.figure: each.outcome for each in compared if each.outcome is not Outcome.NOT_MEASURED} == {
        "import: p99, ms": Outcome.MET,
        "import: failed checks, % (highest)": Outcome.MISSED,
    }


def test_latency_is_compared_with_the_baseline_of_the_same_shape():
    measures = {}
    node, cluster = (RingwardSystem(has_postgres=True, cluster_size=size) for size in (0, 3))
    baseline = RingwardSystem(has_postgres=True, baseline=Path("ringward"))
    JobSamples(measures).add_turn("import", {node: {"p99, ms": 30}, baseline: {"p99, ms": 20}, cluster: {"p99, ms": 9}})
    ratios = {name: value for name, value in measures.items() if name.endswith("relative to the baseline")}
    assert ratios == {"ringward-postgres: import: p99, relative to the baseline": 1.5}


@pytest.mark.extended
async def test_a_baseline_gets_its_own_tables(tmp_path):
    baseline = tmp_path / "ringward"
    baseline.write_text(f"#!{sys.executable}\n{program_of(NEWEST)}")
    baseline.chmod(0o755)
    data = LargeData(1_000)
    check = next(check for check in data.checks() if check.expected)
    with server_folder() as parent:
        async with (
            large_database(parent, data),
            large_database(parent, data, baseline=baseline) as database,
            RingwardSystem(has_postgres=True, baseline=baseline).start_on(database.server, tmp_path) as node,
            (endpoint := PermifyEndpoint(node.addresses, TENANT)).connect(1) as connection,
        ):
            assert endpoint.answer(check, await connection.call(endpoint.request(check))) is True


@pytest.mark.extended
def test_prepared_rows_have_the_size_asked_for_and_reach_each_type():
    data = LargeData(5_000)

    async def prepare(parent):
        async with large_database(parent, data) as database:
            await database.insert(100, offset=0)
            await database.remove_added_rows()
            await database.add_to_all_types("leaver", rows=300)
            await database.add_tenant("other", rows=2_000)
            connection = await asyncpg.connect(database.server.uri())
            rows = await connection.fetch("SELECT tenant, entity_type, subject_id FROM ringward.tuples")
            await connection.close()
            return rows

    with server_folder() as parent:
        rows = asyncio.run(prepare(parent))
    added = Counter(row["entity_type"] for row in rows if row["subject_id"] == "leaver")
    assert added.total() == 300
    assert set(added) == {row.entity_type for row in data.drive.tuples()}
    assert Counter(row["tenant"] for row in rows) == {"t1": data.relationships + 300, "other": 2_000}


@pytest.mark.extended
def test_a_run_measures_each_job(tmp_path):
    arguments = ["--jobs", "--tuples=20000", "--runs=1", "--rate=100", "-s", "ringward-postgres", "-o", str(tmp_path)]
    result = CliRunner().invoke(bench, arguments)
    assert result.exit_code == 0, result.output
    run = from_json((tmp_path / "results.json").read_text(encoding="utf-8"))
    assert {name.split(": ")[1] for name in run.measures} == {*JOBS, "import alone", "export alone", "load alone"}
    with_rate = {name.split(": ")[1] for name in run.measures if name.endswith(" a second")}
    assert set(JOBS) - with_rate == {"nothing", "busy-loops"}
    compared = compare_with_targets(run, read_targets().of_benchmark("jobs"))
    missing = [each.figure for each in compared if each.outcome is Outcome.NOT_MEASURED]
    assert missing == ["import: p99, relative to the baseline", "* alone: time, relative to the baseline"]
    assert (tmp_path / "overview.svg").exists()


@pytest.mark.extended
def test_each_run_loads_the_tenants_again_and_the_chosen_rate_is_reported(tmp_path):
    arguments = "--jobs --tuples=20000 --runs=2 -s ringward-postgres -w load-other-tenant -w rates"
    result = CliRunner().invoke(bench, [*arguments.split(), "-o", str(tmp_path)])
    assert result.exit_code == 0, result.output
    assert "run 2: ringward-postgres: load-other-tenant: p99, ms" in result.output
    assert "run 2: ringward-postgres: load alone: rows a second" in result.output
    run = from_json((tmp_path / "results.json").read_text(encoding="utf-8"))
    assert "half of a core" in run.conditions["checks"]
