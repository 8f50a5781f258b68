"""Builds results of benchmarks with given figures."""

from __future__ import annotations

import random
from collections.abc import Mapping, Sequence
from typing import Literal

from ringward.bench.load.latency import encode_latencies
from ringward.bench.results import BenchRun, CheckCounts, Parameter, ProcessUse, ResultRow, Sample, SystemRecord


def sample(
    *,
    p50_ms: float = 1.0,
    spread: float = 0.0,
    per_s: float = 1_000.0,
    server_us: float = 50.0,
    database_us: float = 25.0,
    items: int = 1,
    completed: int = 1_000,
    errors: Mapping[str, int] | None = None,
    dropped: int = 0,
    late_ms: float = 0.05,
    server_mb: float = 80.0,
    seed: int = 0,
    checks: CheckCounts | None = None,
) -> Sample:
    """A sample of requests with log-normal latencies around ``p50_ms``, each with this CPU time."""
    chance = random.Random(seed)
    latency = encode_latencies(p50_ms / 1e3 * chance.lognormvariate(0, spread) for _ in range(completed))
    errors = errors or {}
    uses = [
        ProcessUse("server", server_us * items * completed / 1e6, int(server_mb * 1e6)),
        ProcessUse("database", database_us * items * completed / 1e6, 300_000_000),
    ]
    return Sample(
        sent=completed + sum(errors.values()) + dropped,
        completed=completed,
        errors=errors,
        dropped=dropped,
        elapsed_s=completed / per_s,
        latency=latency,
        lateness_p99_ms=late_ms,
        processes=uses,
        checks=checks,
    )


def row(
    workload: str = "cached",
    system: str = "ringward",
    samples: Sequence[Sample] = (),
    *,
    parameters: Mapping[str, Parameter] | None = None,
    loop: Literal["open", "closed"] = "closed",
    rate_per_s: float | None = None,
    callers: int = 32,
    items: int = 1,
    generator: str = "ringward bench",
) -> ResultRow:
    """A row, by default with one ordinary sample."""
    samples = samples or (sample(items=items),)
    callers = 0 if loop == "open" else callers
    return ResultRow(workload, system, parameters or {}, loop, rate_per_s, callers, items, generator, list(samples))


def bench_run(
    *rows: ResultRow,
    measures: Mapping[str, float] | None = None,
    complete: bool = True,
    machine: str = "commit 1111111111, AMD EPYC, 2 cores, Python 3.11.7",
) -> BenchRun:
    """A run of these rows and their systems."""
    systems = [SystemRecord(name, "1.0", f"{name} as it is") for name in dict.fromkeys(each.system for each in rows)]
    command, began = "ringward bench --runs 3", "2026-01-02T03:04:05Z"
    return BenchRun(machine, began, command, complete, systems, list(rows), dict(measures or {}))
