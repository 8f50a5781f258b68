"""``--telemetry`` measures what its targets name."""

import pytest
from click.testing import CliRunner

from ringward.bench.report.targets import Outcome, compare_with_targets, read_targets
from ringward.bench.results import from_json
from ringward.cli.bench_commands.bench import bench


@pytest.mark.parametrize(
    ("arguments", "message"),
    [("-s ringward", "got ringward"), ("--lease", "excludes --lease"), ("--tuples 1000 --tuples 2000", "one size")],
)
def test_invalid_options_are_rejected(arguments, message):
    result = CliRunner().invoke(bench, ["--telemetry", *arguments.split(), "--list"])
    assert result.exit_code
    assert message in result.output


@pytest.mark.extended
def test_a_run_measures_each_target(tmp_path):
    pytest.importorskip("ringward._native")
    sizes = ["--tuples=5000", "--runs=1", "--duration=1", "--warm-up=0", "--rate=200"]
    result = CliRunner().invoke(bench, ["--telemetry", *sizes, "-o", str(tmp_path)])
    assert result.exit_code == 0, result.output
    run = from_json((tmp_path / "results.json").read_text(encoding="utf-8"))
    compared = compare_with_targets(run, read_targets().of_benchmark("telemetry"))
    assert [each.outcome is Outcome.NOT_MEASURED for each in compared] == [False] * 3
