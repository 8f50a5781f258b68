"""``--lease`` measures what its targets name, and fails if a check does not show a write."""

from dataclasses import replace

import pytest
from click.testing import CliRunner

from ringward.bench.operations import Write
from ringward.bench.report.targets import Outcome, compare_with_targets, read_targets
from ringward.bench.results import from_json
from ringward.bench.systems.permify import PermifyEndpoint
from ringward.cli.bench_commands.bench import bench

SHORT = ("--lease", "--runs=1", "--duration=1", "--warm-up=0", "--rate=50")


def measure(folder, *arguments):
    result = CliRunner().invoke(bench, [*SHORT, *arguments, "-o", str(folder)])
    assert result.exit_code == 0, result.output
    return from_json((folder / "results.json").read_text(encoding="utf-8"))


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("-s ringward", "got ringward"),
        ("-s ringward-postgres-away", "got ringward-postgres-away"),
        ("-w cached", "no workload fits 'cached'"),
        ("--tuples 100 --tuples 200", "takes one size"),
        ("--database-delay 5", "--lease excludes --database-delay"),
        ("--large", "--lease excludes --large"),
    ],
)
def test_invalid_options_are_rejected(arguments, message):
    result = CliRunner().invoke(bench, ["--lease", *arguments.split(), "--list"])
    assert result.exit_code
    assert message in result.output


@pytest.mark.extended
def test_a_run_measures_every_target(tmp_path):
    run = measure(tmp_path, "--system=ringward-postgres", "--workload=10ms", "--workload=import", "--tuples=1000")
    compared = compare_with_targets(run, read_targets().of_benchmark("lease"))
    assert Outcome.NOT_MEASURED not in {each.outcome for each in compared}
    leased = {name.split(": ")[1] for name in run.measures if "despite the lease" in name}
    assert leased == {"distance=0ms lease=50ms", "distance=10ms lease=50ms"}


@pytest.mark.extended
def test_a_ring_with_many_tenants_counts_the_statements_of_checks_apart_from_those_of_writes(tmp_path):
    run = measure(tmp_path, "--system=ringward-cluster", "--tenants=20")
    side = "ringward-cluster nodes=3: distance=0ms lease=50ms"
    for_checks = run.measures[f"{side}: statements for checks a second and node"]
    assert 0 < for_checks < run.measures[f"{side}: all statements a second and node"]


@pytest.mark.extended
def test_a_run_fails_if_a_revocation_does_not_show(tmp_path, monkeypatch):
    encode = PermifyEndpoint.request

    def revoke_another_user(endpoint, operation):
        if isinstance(operation, Write) and operation.deletes:
            operation = replace(operation, deletes=operation.deletes._replace(subject_id="another"))
        return encode(endpoint, operation)

    monkeypatch.setattr(PermifyEndpoint, "request", revoke_another_user)
    result = CliRunner().invoke(bench, [*SHORT, "--system=ringward-postgres", "--workload=local", "-o", str(tmp_path)])
    assert result.exit_code == 1
    assert "did not show the acknowledged change" in result.output
