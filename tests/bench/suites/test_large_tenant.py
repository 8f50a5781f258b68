"""``--large`` asks the same at every size, measures what its targets name, and leaves its databases reusable."""

from __future__ import annotations

import fnmatch
import sys
from itertools import islice
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from ringward.bench.operations import expected_answer
from ringward.bench.report.targets import read_targets
from ringward.bench.results import from_json
from ringward.bench.suites import large_tenant
from ringward.bench.suites.large_database import LargeDatabase, large_database
from ringward.bench.workloads.large import LargeData
from ringward.cli.bench_commands.bench import bench
from ringward.config import loading
from ringward.tools.local.postgres_server import server_folder
from ringward.tools.local.programs import NotStarted

INDEX_SIZE = "--serve-option=--service-permission-index-max-size"


@pytest.mark.extended
def test_checks_have_the_same_answers_in_other_copies() -> None:
    small, large = (list(islice(LargeData(size).checks(), 100)) for size in (100_000, 50_000_000))
    assert [each.expected for each in small] == [each.expected for each in large]
    assert len({*small, *large}) > 190


def test_a_bulk_check_asks_for_one_user_about_50_documents() -> None:
    pages = list(islice(LargeData(2_000).bulk_checks(), 20))
    for page in pages:
        assert len({each.subject for each in page.questions}) == 1
        assert len({each.entity for each in page.questions}) == 50
        assert expected_answer(page) == page.expected
    assert {answer for page in pages for answer in page.expected or ()} == {True, False}


def test_the_budgets_of_4_gib_are_a_nodes_defaults() -> None:
    defaults = loading.load_configuration(flags={"server.memory_limit": ["4GiB"]}, file=None, environment={}).values
    assert {key: defaults[key] for key in large_tenant.BUDGETS_OF_4_GIB} == large_tenant.BUDGETS_OF_4_GIB


def test_parts_depend_on_the_size_and_on_a_baseline() -> None:
    patterns = ("-w", "memory-limit", "-w", "baseline-2* tuples=5000000")
    result = CliRunner().invoke(bench, ["--large", "--list", f"--baseline={sys.executable}", *patterns])
    listed = ["baseline-20 tuples=5000000", "baseline-200 tuples=5000000", "memory-limit tuples=50000000"]
    assert result.output.splitlines() == listed


def test_parts_are_selected_by_name_and_size() -> None:
    result = CliRunner().invoke(bench, ["--large", "--list", "-w", "import", "-w", "check tuples=50000000"])
    assert result.output.splitlines() == ["import tuples=5000000", "check tuples=50000000"]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--large -w cached", "no workload fits 'cached'"),
        ("--large -w baseline-20", "no workload fits 'baseline-20'"),
        ("--large -s ringward", "got ringward"),
        ("--large --tuples 1000", "got only 1000"),
        ("--large --writes", "--large excludes"),
        ("--keep folder", "--keep needs --large"),
    ],
)
def test_invalid_options_are_rejected(arguments: str, message: str) -> None:
    result = CliRunner().invoke(bench, [*arguments.split(), "--list"])
    assert result.exit_code
    assert message in result.output


async def test_an_incomplete_database_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "1000").mkdir()
    with pytest.raises(NotStarted, match="no completely filled database"):
        await large_database(tmp_path, LargeData(1_000)).__aenter__()


@pytest.mark.extended
async def test_a_kept_database_is_restored() -> None:
    def assert_live_rows(database: LargeDatabase, change: int) -> None:
        database.server.execute(f"""DO $$ BEGIN ASSERT (SELECT count(*) + {change} FROM drive) = (
            SELECT count(*) FROM ringward.tuples JOIN ringward.transactions ON transactions.id = created
            WHERE expired > pg_current_xact_id()
        ); END $$""")

    with server_folder() as folder:
        for _ in range(2):
            async with large_database(folder, LargeData(1_000)) as database:
                assert_live_rows(database, 0)
                await database.delete(300, offset=0)
                await database.insert(100, offset=0)
                assert_live_rows(database, -200)


@pytest.mark.extended
def test_a_run_measures_the_figures_of_the_targets(tmp_path: Path) -> None:
    baseline = Path(sys.executable).with_name("ringward")
    result, measures = run(tmp_path, f"--baseline={baseline}", f"{INDEX_SIZE}=64MiB")
    assert result.exit_code == 0, result.output
    assert measures["incomplete tenants after a load"] == measures["merges"] == 0
    wanted = {each.measure.split(": ", 2)[2] for each in read_targets().of_benchmark("large").measure}
    missing = {each for each in wanted if not fnmatch.filter(measures, each) and "memory-limit" not in each}
    assert missing == {each for each in wanted if each.endswith("a merge")}  # too few rows for one


@pytest.mark.extended
def test_the_part_with_a_memory_limit_measures_its_targets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(large_tenant, "_MEDIUM_SIZE", 1_000)
    result, measures = run(tmp_path, "--workload=memory-limit")
    assert result.exit_code == 0, result.output
    wanted = {each.measure.split(": ", 2)[2] for each in read_targets().of_benchmark("large").measure}
    assert {each for each in wanted if "memory-limit" in each} < measures.keys()


@pytest.mark.extended
def test_a_tenant_that_does_not_fit_misses_its_targets(tmp_path: Path) -> None:
    result, measures = run(tmp_path, "--workload=load", "--workload=merge", "--check", f"{INDEX_SIZE}=16KiB")
    assert result.exit_code
    assert "tuples=2000: load: the node does not hold the whole tenant with 8 bytes a relationship" in result.output
    assert "resident bytes a relationship" not in measures
    for event in ("a load", "a merge"):
        assert f"missed: ringward-postgres: tuples=2000: incomplete tenants after {event}" in result.output


def run(folder: Path, *options: str) -> tuple[Result, dict[str, float]]:
    """The result of a tiny run, and its figures without system and size."""
    sizes = ("--tuples=1000", "--tuples=2000", "--runs=1")
    result = CliRunner().invoke(bench, ["--large", *sizes, "-o", str(folder), *options])
    assert (folder / "results.json").exists(), result.output
    measures = from_json((folder / "results.json").read_text(encoding="utf-8")).measures
    return result, {name.split(": ", 2)[2]: value for name, value in measures.items()}
