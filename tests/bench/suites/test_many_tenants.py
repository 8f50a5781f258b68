"""``--tenants`` measures what its targets name, under the conditions that make the comparison fair."""

import pytest
from click.testing import CliRunner

from ringward.bench.report.targets import Outcome, compare_with_targets, read_targets
from ringward.bench.results import from_json
from ringward.cli.bench_commands.bench import bench


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--tenants 1", "not in the range"),
        ("--tenants 5 -s ringward", "got ringward"),
        ("--tenants 5 -s ringward-cluster", "got ringward-cluster"),
        ("--tenants 5 -w cached", "--tenants excludes --workload"),
        ("--tenants 5 --large", "--tenants excludes --large"),
    ],
)
def test_invalid_options_are_rejected(arguments, message):
    result = CliRunner().invoke(bench, [*arguments.split(), "--list"])
    assert result.exit_code
    assert message in result.output


@pytest.mark.extended
def test_a_run_measures_uncached_checks_on_both_nodes(tmp_path):
    sizes = ["--tenants=20", "--runs=2", "--duration=2", "--warm-up=0", "--rate=50"]
    result = CliRunner().invoke(bench, [*sizes, "-o", str(tmp_path)])
    assert result.exit_code == 0, result.output
    run = from_json((tmp_path / "results.json").read_text(encoding="utf-8"))
    compared = compare_with_targets(run, read_targets().of_benchmark("tenants"))
    assert Outcome.NOT_MEASURED not in {each.outcome for each in compared}
    for side in ("ringward-postgres: tenants=1", "ringward-postgres: tenants=20"):
        assert run.measures[f"{side}: cached answers, %"] == 0
        assert run.measures[f"{side}: tenants reloaded or not in memory"] == 0
        assert run.measures[f"{side}: statements a second"] > 0


@pytest.mark.extended
def test_a_run_fails_if_the_tenants_are_not_in_memory(tmp_path):
    no_index = "--serve-option=--service-permission-index-max-size=0"
    result = CliRunner().invoke(bench, ["--tenants=5", no_index, "-o", str(tmp_path)])
    assert result.exit_code == 1
    assert "5 of 5 tenants were not loaded into memory" in result.output
