"""``--large`` asks the same at every size, measures what its targets name, and leaves its databases reusable."""

from __future__ import annotations

from itertools import islice
from pathlib import Path

import pytest
from click.testing import CliRunner

from ringward.bench.large_database import LargeDatabase, large_database
from ringward.bench.postgres_server import server_folder
from ringward.bench.results import from_json
from ringward.bench.systems.system import NotStarted
from ringward.bench.targets import read_targets
from ringward.bench.workloads.large import LargeData
from ringward.cli.bench import bench


@pytest.mark.extended
def test_checks_have_the_same_answers_in_other_copies() -> None:
    small, large = (list(islice(LargeData(size).checks(), 100)) for size in (100_000, 50_000_000))
    assert [each.expected for each in small] == [each.expected for each in large]
    assert len({*small, *large}) > 190


def test_parts_are_selected_by_name_and_size() -> None:
    result = CliRunner().invoke(bench, ["--large", "--list", "-w", "import", "-w", "check tuples=50000000"])
    assert result.output.splitlines() == ["import tuples=5000000", "check tuples=50000000"]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--large -w cached", "no workload fits 'cached'"),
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
    result = CliRunner().invoke(bench, ["--large", "--tuples=1000", "--tuples=2000", "--runs=1", "-o", str(tmp_path)])
    assert result.exit_code == 0, result.output
    measures = from_json((tmp_path / "results.json").read_text(encoding="utf-8")).measures
    wanted = {each.measure.rpartition(": ")[2] for each in read_targets().of_benchmark("large").measure}
    missing = wanted - {name.rpartition(": ")[2] for name in measures}
    assert missing == {"time to load, relative to the baseline", "peak bytes a relationship in a merge"}
