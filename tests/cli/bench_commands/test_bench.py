"""``ringward bench`` against real nodes: full runs, interrupts and cleanup."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner, Result

from ringward.bench.cpu_limit import CpuLimitUnavailable
from ringward.bench.load.latency import encode_latencies, percentiles_ms
from ringward.bench.report.figures import row_text
from ringward.bench.results import BenchRun, ProcessUse, ResultRow, Sample, from_json, to_json
from ringward.cli.main import main
from ringward.version import install_command
from tests.support.patience import PATIENCE_S
from tests.support.programs import RINGWARD, ROOT, finished, read_until, started

SMALL = ("bench", "--tuples=300", "--system=ringward", "--warm-up=0.1")
SLOW_FONTS = f"import threading; timer = threading.Timer; threading.Timer = lambda _, call: timer(0, call); {RINGWARD}"
"""The program where matplotlib warns at once that it still looks for fonts, as it does after 5 s on a slow machine."""
CACHED = "--workload=cached tuples=* popularity=uniform"


def invoke(*arguments: str) -> Result:
    return CliRunner().invoke(main, ["bench", *arguments])


def run_of(folder: Path) -> BenchRun:
    return from_json((folder / "results.json").read_text(encoding="utf-8"))


def left_over(mark: str) -> Sequence[str]:
    """Commands of processes whose environment has what only ours has."""
    found = []
    for entry in Path("/proc").iterdir():
        try:
            if mark.encode() in (entry / "environ").read_bytes():
                found.append((entry / "cmdline").read_text(errors="replace"))
        except OSError:
            continue
    return found


@pytest.mark.extended  # a whole benchmark run
def test_full_run_measures_a_real_node_and_leaves_only_a_report(tmp_path: Path) -> None:
    place = tmp_path / "place"
    place.mkdir()
    options = (CACHED, "--workload=nesting depth=2", "--runs=2", "--duration=0.4")
    with started(*SMALL, *options, home=tmp_path, environment={"TMPDIR": str(place)}) as process:
        out, errors = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 0, out + errors
    assert errors == ""
    run = run_of(tmp_path / "bench-results")
    assert run.complete
    assert [(row.workload, row.system, row.generator.split()[0]) for row in run.rows] == [
        ("cached", "ringward", "ringward"),
        ("cached-peak", "ringward", "h2load"),
        ("nesting", "ringward", "ringward"),
    ]
    for row in run.rows:
        assert len(row.samples) == 2
        assert f"{row.workload} (" in out
        for sample in row.samples:
            assert sample.completed > 0 < percentiles_ms(sample.latency, [50])[0]
            assert (sample.errors, sample.dropped) == ({}, 0)
            (server,) = sample.processes
            assert server.name == "server"
            assert 0.02 < server.cpu_s < 1.5  # it has done something, within half a second
            assert server.peak_bytes > 20_000_000
    assert run.systems[0].version
    assert run.command.startswith("ringward bench") or run.command.endswith("--duration=0.4")
    assert {name.partition(":")[0] for name in run.measures} == {"ringward"}
    assert sorted(each.name for each in (tmp_path / "bench-results").iterdir()) == [
        "overview.svg",
        "report.html",
        "report.md",
        "results.json",
    ]
    assert list(place.iterdir()) == []
    assert left_over(str(place)) == []


@pytest.mark.extended  # a whole benchmark run
def test_interrupt_stops_all_processes_and_writes_partial_results(tmp_path: Path) -> None:
    place = tmp_path / "place"
    place.mkdir()
    options = ("--workload=cached", "--runs=1", "--duration=1.0", "-o", "out")
    with started(*SMALL, *options, home=tmp_path, environment={"TMPDIR": str(place)}) as process:
        read_until(process, "cached (")
        while not any("ringward.bench.generator" in each or "h2load" in each for each in left_over(str(place))):
            assert process.poll() is None
        process.send_signal(signal.SIGINT)
        out, errors = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 130, out + errors
    assert errors == "stopping; once more to end at once\n"
    run = run_of(tmp_path / "out")
    assert not run.complete
    assert run.rows[0].workload == "cached"
    assert run.rows[0].samples[0].completed > 0
    assert len(run.rows) < 3
    assert list(place.iterdir()) == []
    assert left_over(str(place)) == []


@pytest.mark.extended
def test_an_interrupt_before_anything_was_measured_leaves_an_older_report_alone(tmp_path: Path) -> None:
    (tmp_path / "bench-results").mkdir()
    (tmp_path / "bench-results" / "results.json").write_text("older")
    with started(*SMALL, "--duration=60", home=tmp_path, environment={"TMPDIR": str(tmp_path)}) as process:
        while not any("serve" in each for each in left_over(str(tmp_path))):
            assert process.poll() is None
        process.send_signal(signal.SIGINT)
        assert process.wait(PATIENCE_S) == 130
    assert (tmp_path / "bench-results" / "results.json").read_text() == "older"
    assert left_over(str(tmp_path)) == []


@pytest.mark.extended  # a whole benchmark run
def test_check_reports_missed_targets_and_fails(tmp_path: Path) -> None:
    targets = tmp_path / "targets.toml"
    targets.write_text(
        "[[target]]\nworkload = 'cached'\nsystem = 'ringward'\nat_most = { p50_ms = 60_000 }\nsource = 'here'\n"
        "[[target]]\nworkload = 'cached'\nsystem = 'ringward'\nat_most = { p50_ms = 0.000_1 }\nsource = 'here'\n"
        "[[target]]\nworkload = 'nesting'\nsystem = 'ringward'\nat_most = { p50_ms = 1 }\nsource = 'here'\n"
    )
    options = (CACHED, "--no-peaks", "--runs=1", "--duration=0.3", f"--targets={targets}", "--check")
    with started(*SMALL, *options, home=tmp_path, code=SLOW_FONTS) as process:
        out, errors = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 1, out + errors
    assert "met: cached" in out
    missed, not_measured = errors.splitlines()
    assert missed.startswith("error: missed: cached")
    assert not_measured.startswith("error: not measured: nesting")


def test_a_list_shows_workloads_load_and_systems_and_starts_nothing() -> None:
    result = invoke("--list", "--workload=nest*", "--workload=cached", "--depth=3", "--tuples=500")
    assert result.exit_code == 0, result.output
    heading, *rows = result.output.splitlines()
    assert heading.split() == ["WORKLOAD", "LOAD", "SYSTEMS"]
    assert [row.split("  ")[0] for row in rows] == [
        "cached tuples=500 popularity=uniform",
        "cached-peak tuples=500",
        "cached tuples=500 popularity=zipf",
        "nesting depth=3",
    ]
    assert all(row.endswith("ringward, ringward-postgres") for row in rows)


@pytest.mark.slow
def test_given_peer_is_added_to_the_selected_systems() -> None:
    result = invoke("--list", "--workload=nesting", "--depth=1", "--system=ringward", "--openfga=127.0.0.1:1")
    assert result.output.splitlines()[1].endswith("ringward, openfga")


def test_overload_has_a_baseline_for_each_system() -> None:
    result = invoke("--list", "--overload", "-w", "*=1.3", "--nodes=2", f"--baseline={sys.executable}")
    _, line = result.output.splitlines()
    assert "1.3 times the capacity" in line
    assert line.endswith("ringward-cluster-auto nodes=2, ringward-cluster-auto-baseline nodes=2")


@pytest.mark.parametrize(
    "option", ["--scale-out", "--company", "--writes", "--rate=5", "--cpu-limit=0.001", "--cpu-limit=nan"]
)
def test_overload_rejects_options_that_cannot_apply(option: str) -> None:
    assert invoke("--list", "--overload", option).exit_code == 2


def test_a_curve_compares_a_node_with_and_without_the_lease():
    _, line = invoke("--list", "--curve").output.splitlines()
    assert "10 to 20480 a second" in line
    assert line.endswith("ringward-postgres, ringward-postgres-lease")


@pytest.mark.parametrize("options", ["--lease", "--rate=5", "--check", "--tuples=100 --tuples=200"])
def test_a_curve_refuses_options_that_it_would_ignore(options):
    result = invoke("--list", "--curve", *options.split())
    assert result.exit_code == 2
    assert options.partition("=")[0] in result.stderr


def test_without_cgroups_a_run_warns_and_has_no_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "ringward.cli.bench_commands.bench_run.try_cpu_limit", Mock(side_effect=CpuLimitUnavailable("read-only"))
    )
    monkeypatch.setattr("ringward.cli.bench_commands.bench_run._measure", measure := Mock(return_value=True))
    result = invoke("--scale-out")
    assert (result.exit_code, measure.call_args.args[0].cpu_limit) == (0, 0)
    assert "warning: measuring without a CPU limit" in result.stderr


def test_run_is_the_default_subcommand() -> None:
    named, unnamed = invoke("run", "--list", "-w", "nesting"), invoke("--list", "-w", "nesting")
    assert named.output == unnamed.output
    assert named.exit_code == unnamed.exit_code == 0


@pytest.mark.extended
@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        (("--workload=nothing*",), "no workload fits 'nothing*'; ringward bench --list shows them"),
        (("--system=oracle",), "there is no system 'oracle'"),
        (("--system=openfga",), "openfga is measured if its program or its address is given"),
        (("--targets=/nowhere",), "/nowhere"),
        pytest.param(("--openfga=/no/such/program",), "error: /no/such/program", marks=pytest.mark.extended),  # a run
    ],
)
def test_invalid_run_exits_1_without_a_traceback(arguments: tuple[str, ...], complaint: str, tmp_path: Path) -> None:
    result = finished(*SMALL, *arguments, home=tmp_path)
    assert result.returncode == 1
    assert complaint in result.stderr
    assert "Traceback" not in result.stderr
    assert not (tmp_path / "bench-results").exists()


def test_row_text_includes_the_failure_rate() -> None:
    latency = encode_latencies([0.0025])
    sample = Sample(2, 1, {"UNAVAILABLE": 1}, 0, 0.5, latency, 0.0, [ProcessUse("server", 0.0001, 0)])
    row = ResultRow("w", "ringward", {"depth": 3}, "open", 4.0, 0, 1, "ringward bench", [sample])
    line = row_text(row).replace("\N{NO-BREAK SPACE}", " ")
    assert line.startswith("w (depth 3, 4 a second) on ringward: p50, ms 2.50; p99, ms 2.50; ")
    assert line.endswith("µs 100; 50.00% failed or dropped")


def test_two_runs_are_compared_by_folder_or_file(tmp_path: Path) -> None:
    run = BenchRun("a machine", "2026-11-22T16:00:00+00:00", "ringward bench", complete=True)
    for name in ("before", "after"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "results.json").write_text(to_json(run))
    result = invoke("compare", str(tmp_path / "before"), str(tmp_path / "after" / "results.json"))
    assert result.exit_code == 0, result.output
    assert result.output.startswith("#")


def test_results_that_cannot_be_read_are_all_named(tmp_path: Path) -> None:
    (tmp_path / "results.json").write_text("{}")
    other = tmp_path / "empty"
    other.mkdir()
    result = invoke("compare", str(tmp_path), str(other))
    assert result.exit_code == 1
    assert f"{tmp_path / 'results.json'}: results: expected a table with format 1" in result.stderr
    assert f"{other / 'results.json'}: " in result.stderr


def test_cli_import_does_not_load_bench_modules() -> None:
    code = "import ringward.cli.main, sys; print([n for n in sys.modules if n.startswith(('ringward.bench', 'hdrh'))])"
    found = subprocess.run([sys.executable, "-c", code], cwd=ROOT, capture_output=True, text=True, check=True)
    assert found.stdout == "[]\n"


@pytest.mark.extended
def test_missing_extra_is_reported(tmp_path: Path) -> None:
    code = "import sys; sys.modules['hdrh'] = None; from ringward.cli.main import main; main()"
    with started("bench", home=tmp_path, code=code) as process:
        _, errors = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 1
    assert errors == f"error: benchmarks need hdrh.histogram, which is not installed: {install_command('bench')}\n"
