"""A run measures small servers in turns, reports what it can't measure, and keeps results when interrupted."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import NoReturn

import pytest
from rich.progress import Progress

from ringward.bench.load.latency import percentiles_ms
from ringward.bench.load.load import Schedule
from ringward.bench.operations import Dataset, RequestFailed, RequestStyle
from ringward.bench.options import BenchOptions
from ringward.bench.report.figures import medians_of
from ringward.bench.results import BenchRun, Parameter
from ringward.bench.runner import Runner, schedule_of
from ringward.bench.systems.system import RunningSystem, StartPostgres
from ringward.bench.workloads.workload import Workload
from ringward.cli.bench_commands.bench_run import ProgressBar
from ringward.tools.local.programs import NotStarted
from tests.support.patience import NEVER_S
from tests.support.stub_system import BROKEN, WRONG, StubEndpoint, StubServer, stub_workload

QUICK = BenchOptions(runs=2, duration=0.15, warm_up=0.05)


@dataclass(eq=False)
class StubSystem:
    """A server in this process. is_full: it fails to store data."""

    name: str
    server: StubServer = field(default_factory=StubServer)
    is_full: bool = False
    parameters: Mapping[str, Parameter] = field(default_factory=dict)
    folders: list[Path] = field(default_factory=list)
    is_running: bool = False

    @asynccontextmanager
    async def start(self, folder: Path, start_postgres: StartPostgres) -> AsyncIterator[RunningSystem]:
        del start_postgres
        self.folders.append(folder)
        async with self.server.serving():
            self.is_running = True
            try:
                yield RunningSystem("7", "small", self.load, measures={"start to ready, s": 0.5})
            finally:
                self.is_running = False

    async def load(self, dataset: Dataset) -> StubEndpoint:
        del dataset
        if self.is_full:
            raise RequestFailed("UNAVAILABLE", "no room")
        return StubEndpoint((self.server.address,))


class Session:
    """A run over stub systems."""

    def __init__(self, folder: Path, *systems: StubSystem, options: BenchOptions = QUICK) -> None:
        self.results = BenchRun("a machine", "now", "ringward bench")
        self.problems: list[str] = []
        self.progress = Progress(disable=True)
        self._systems = systems
        self._runner = Runner(options, self.results, self.problems, ProgressBar(self.progress), folder)

    async def run(self, *workloads: Workload) -> None:
        await self._runner.run(workloads, self._systems)


async def test_systems_alternate_in_rotating_order(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    turns: list[str] = []
    add_sample = Runner._add_sample
    monkeypatch.setattr(
        Runner, "_add_sample", lambda self, row, sample: (turns.append(row.system), add_sample(self, row, sample))
    )
    systems = StubSystem("a"), StubSystem("b")
    session = Session(tmp_path, *systems, options=BenchOptions(runs=3, duration=0.1, warm_up=0.0))
    await session.run(stub_workload())
    assert "".join(turns) == "abbaab"
    assert (session.progress.tasks[0].completed, session.progress.tasks[0].total) == (6, 6)
    assert not any(system.is_running for system in systems)
    assert systems[0].folders != systems[1].folders


@pytest.mark.slow
async def test_a_search_adds_the_highest_rate_to_the_samples_of_a_closed_loop(tmp_path):
    options = BenchOptions(runs=1, duration=0.1, warm_up=0.0, callers=1, generators=1, p99=NEVER_S * 1e3)
    session = Session(tmp_path, StubSystem("a"), options=options)
    await session.run(stub_workload())
    assert session.problems == []
    figures = medians_of(session.results.rows[0])
    assert figures["within_p99_per_s"] == pytest.approx(figures["per_s"] * 15 / 16)


async def test_a_curve_ends_at_the_first_overload_and_repeats_no_check(tmp_path, monkeypatch):
    monkeypatch.setattr("ringward.bench.runner.CURVE_RATES", (50, 100, 200))
    monkeypatch.setattr("ringward.bench.report.figures.MAX_MEDIAN_MS", NEVER_S * 1e3)
    strong, weak = StubSystem("strong"), StubSystem("weak")
    add_sample = Runner._add_sample

    def fail_after_the_first_rate(runner, row, sample):
        add_sample(runner, row, sample)
        weak.server.is_broken |= row.system == "weak"

    monkeypatch.setattr(Runner, "_add_sample", fail_after_the_first_rate)
    options = BenchOptions(curve=True, database_delay=0, runs=1, duration=0.1, warm_up=0.0, generators=1)
    session = Session(tmp_path, strong, weak, options=options)
    await session.run(stub_workload())
    assert session.problems == []
    measured = [(row.system, row.rate_per_s) for row in session.results.rows]
    assert measured == [("strong", 50), ("weak", 50), ("strong", 100), ("weak", 100), ("strong", 200)]
    assert len(set(strong.server.seen)) == len(strong.server.seen)
    assert session.progress.finished


async def test_results_have_rows_samples_systems_and_measures(tmp_path: Path) -> None:
    session = Session(tmp_path, StubSystem("a", parameters={"nodes": 2}))
    assert not session.results.complete
    began_s = time.monotonic()
    await session.run(stub_workload("w", {"depth": 3}, rate_per_s=100.0, items=5), stub_workload("v"))
    took_s = time.monotonic() - began_s
    run = session.results
    assert run.complete
    assert [(system.name, system.version, system.note) for system in run.systems] == [("a", "7", "small")]
    assert run.measures == {"a: start to ready, s": 0.5}
    first, second = run.rows
    assert (first.workload, first.system, first.parameters) == ("w", "a", {"depth": 3, "nodes": 2})
    assert (first.loop, first.rate_per_s, first.callers, first.items) == ("open", 100.0, 0, 5)
    assert (second.loop, second.rate_per_s, second.callers, second.items) == ("closed", None, 4, 1)
    assert first.generator == second.generator == "ringward bench"
    for sample in (*first.samples, *second.samples):
        assert sample.completed == sample.sent > 0
        assert percentiles_ms(sample.latency, [50])[0] > 0
        assert (sample.errors, sample.dropped, list(sample.processes)) == ({}, 0, [])
        assert sample.elapsed_s > 0
    assert sum(sample.elapsed_s for sample in (*first.samples, *second.samples)) < took_s


async def test_peaks_are_measured_by_h2load(tmp_path: Path) -> None:
    session = Session(tmp_path, StubSystem("a"))
    await session.run(stub_workload("cached-peak", warm=("plan",), uses_h2load=True))
    (peak,) = session.results.rows
    assert (peak.workload, peak.loop, peak.callers) == ("cached-peak", "closed", 4)
    assert peak.generator.startswith("h2load nghttp2/")
    assert [sample.errors for sample in peak.samples] == [{}, {}]
    assert session.problems == []


async def test_wrong_answers_are_not_measured(tmp_path: Path) -> None:
    session = Session(tmp_path, StubSystem("a"), StubSystem("b", StubServer(answer=WRONG)))
    await session.run(stub_workload("w", {"depth": 3}))
    assert session.results.rows == []
    (problem,) = session.problems
    assert problem.startswith("w depth=3: ")
    assert "a answers True, b answers False" in problem


async def test_a_system_that_cannot_be_loaded_does_not_affect_the_others(tmp_path: Path) -> None:
    session = Session(tmp_path, StubSystem("a", is_full=True), StubSystem("b"))
    await session.run(stub_workload("w"))
    assert [row.system for row in session.results.rows] == ["b"]
    assert session.problems == ["a could not be loaded for w: UNAVAILABLE: no room"]
    assert session.results.complete


async def test_a_workload_that_runs_out_of_operations_is_a_problem_and_the_next_is_measured(tmp_path: Path) -> None:
    session = Session(tmp_path, StubSystem("a"))
    await session.run(stub_workload("w", most=3), stub_workload("v"))
    assert [row.workload for row in session.results.rows] == ["v"]
    assert session.problems == ["w tuples=0 on a: the workload has no operations left that were not sent before"]


async def test_a_request_that_fails_has_no_peak(tmp_path: Path) -> None:
    session = Session(tmp_path, StubSystem("a"))
    await session.run(stub_workload("cached-peak", warm=(BROKEN.decode(),), uses_h2load=True))
    assert session.results.rows == []
    assert session.problems == ["cached-peak tuples=0 on a: RESOURCE_EXHAUSTED: no"]


async def test_a_system_that_does_not_start_ends_the_run_and_stops_the_others(tmp_path: Path) -> None:
    class Missing(StubSystem):
        def start(self, folder: Path, start_postgres: StartPostgres) -> NoReturn:
            del folder, start_postgres
            raise NotStarted("no such program")

    running = StubSystem("a")
    session = Session(tmp_path, running, Missing("b"))
    await session.run(stub_workload())
    assert session.problems == ["no such program"]
    assert len(running.folders) == 1
    assert not running.is_running
    assert not session.results.complete


async def test_an_interrupted_run_has_the_results_so_far(tmp_path: Path) -> None:
    system = StubSystem("a")
    session = Session(tmp_path, system, options=BenchOptions(runs=500, duration=0.1, warm_up=0.0))
    task = asyncio.ensure_future(session.run(stub_workload()))
    while not session.results.rows:  # noqa: ASYNC110 - results are a plain list
        await asyncio.sleep(0.01)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert not session.results.complete
    assert 1 <= len(session.results.rows[0].samples) < 500
    assert not system.is_running


@pytest.mark.parametrize(
    ("own_rate", "options", "expected"),
    [
        (None, BenchOptions(), Schedule(3.0, callers=4)),
        (None, BenchOptions(callers=9), Schedule(3.0, callers=9)),
        (20.0, BenchOptions(callers=9), Schedule(3.0, rate_per_s=20.0)),
        (20.0, BenchOptions(rate=30, arrivals="constant"), Schedule(3.0, rate_per_s=30, arrivals="constant")),
    ],
)
def test_options_override_the_schedule_of_a_workload(
    own_rate: float | None, options: BenchOptions, expected: Schedule
) -> None:
    assert schedule_of(stub_workload(rate_per_s=own_rate), options) == expected


def test_a_peak_is_a_closed_loop_whatever_the_rate() -> None:
    peak = stub_workload(callers=7, uses_h2load=True)
    assert schedule_of(peak, BenchOptions(rate=50)) == Schedule(3.0, callers=7)


def test_each_turn_has_other_arrivals() -> None:
    schedules: Sequence[Schedule] = [
        schedule_of(stub_workload(rate_per_s=90.0), BenchOptions(), turn) for turn in range(3)
    ]
    assert len({tuple(schedule.starts_s()) for schedule in schedules}) == 3


async def test_samples_share_a_limited_supply_of_operations(tmp_path: Path) -> None:
    session = Session(tmp_path, StubSystem("a"), options=BenchOptions(runs=3, duration=60, warm_up=60, generators=1))
    await session.run(stub_workload(most=100, supply=100))
    assert [sample.completed for sample in session.results.rows[0].samples] == [30, 30, 30]
    assert session.problems == []


async def test_a_system_skips_workloads_that_need_a_feature_it_lacks(tmp_path: Path) -> None:
    session = Session(tmp_path, StubSystem("a", is_full=True))
    await session.run(stub_workload(style=RequestStyle("http")))
    assert (session.results.rows, session.problems, session.results.complete) == ([], [], True)


async def test_a_multiple_of_the_capacity_is_sent_after_measuring_it(tmp_path: Path) -> None:
    session = Session(tmp_path, StubSystem("a"), options=BenchOptions(runs=1, duration=0.1, warm_up=0, generators=1))
    await session.run(stub_workload("overload", {"offered": 0.5}))
    (row,) = session.results.rows
    schedule = Schedule(0.1, rate_per_s=row.samples[0].figures["capacity_per_s"] / 2)
    assert (row.loop, row.samples[0].sent) == ("open", len(list(schedule.starts_s())))


async def test_workloads_of_a_series_take_turns(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    turns: list[str] = []
    monkeypatch.setattr(Runner, "_add_sample", lambda _, row, __: turns.append(f"{row.system}{row.parameters['n']}"))
    options = BenchOptions(runs=2, duration=0.1, warm_up=0.0, generators=1)
    session = Session(tmp_path, StubSystem("a"), StubSystem("b"), options=options)
    await session.run(*(stub_workload(name, {"n": number}, alternates=True) for number, name in enumerate("wwv")))
    assert " ".join(turns) == "a0 a1 b0 b1 b1 b0 a1 a0 a2 b2 b2 a2"
