"""``--aged`` measures what its targets name."""

import pytest
from click.testing import CliRunner

from ringward.bench.report.targets import Outcome, compare_with_targets, read_targets
from ringward.bench.results import from_json
from ringward.cli.bench_commands.bench import bench


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--aged -s ringward-cluster", "got ringward-cluster"),
        ("--aged --tuples 100", "one --tuples of at least 1000"),
        ("--aged --duration 5", "--aged excludes --duration"),
        ("--aged --telemetry", "--aged excludes --telemetry"),
    ],
)
def test_invalid_options_are_rejected(arguments, message):
    result = CliRunner().invoke(bench, [*arguments.split(), "--list"])
    assert result.exit_code
    assert message in result.output


@pytest.mark.extended
def test_a_run_measures_every_target_on_both_stores(tmp_path):
    result = CliRunner().invoke(bench, ["--aged", "--tuples=1000", "--runs=1", "-o", str(tmp_path)])
    assert result.exit_code == 0, result.output
    run = from_json((tmp_path / "results.json").read_text(encoding="utf-8"))
    compared = compare_with_targets(run, read_targets().of_benchmark("aged"))
    assert compared
    assert Outcome.NOT_MEASURED not in {each.outcome for each in compared}
    assert run.measures["ringward-postgres: aged: collection, rows removed"] > 4_000
