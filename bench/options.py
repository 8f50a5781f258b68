"""Holds the options of ``ringward bench``, which choose what is measured and how."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path

from ringward.bench.load.load import Arrivals

CURVE_RATES = tuple(10 * 2**step for step in range(12))
"""The requests a second that ``--curve`` sends."""


@dataclass(frozen=True, slots=True)
class BenchOptions:
    """The options of the command line, by name; ``ringward bench run --help`` explains them."""

    workloads: Sequence[str] = ()
    systems: Sequence[str] = ()
    tuples: Sequence[int] = (100_000,)
    depths: Sequence[int] = (1, 2, 5, 10, 20, 30)
    members: Sequence[int] = (10, 100, 1_000, 10_000)
    widths: Sequence[int] = (10, 100, 1_000)
    nodes: Sequence[int] = (1, 2, 3)
    baseline: Path | None = None
    database_delay: float = 1.0
    postgres_settings: Mapping[str, str] = field(default_factory=dict)
    openfga: str = ""
    spicedb: str = ""
    spicedb_key: str = ""
    permify: str = ""
    transport: str = ""
    serve_options: Sequence[str] = ()
    runs: int = 3
    duration: float = 3.0
    min_requests: int = 0
    warm_up: float = 1.0
    rate: float | None = None
    callers: int | None = None
    p99: float | None = None
    arrivals: Arrivals = "poisson"
    generators: int = 2
    peaks: bool = True
    scale_out: bool = False
    overload: bool = False
    curve: bool = False
    company: bool = False
    writes: bool = False
    large: bool = False
    jobs: bool = False
    lease: bool = False
    telemetry: bool = False
    aged: bool = False
    tenants: int = 0
    keep: Path | None = None
    cpu_limit: float = 0.0

    @property
    def delays_all_systems(self) -> bool:
        """Whether ``database_delay`` applies to every system, and not only to those named ``-away``."""
        return self.writes or self.curve

    @property
    def benchmark(self) -> str | None:
        """The name of the special benchmark that was chosen, such as ``overload``; None for the default one."""
        chosen = {
            "scale-out": self.scale_out,
            "overload": self.overload,
            "curve": self.curve,
            "company": self.company,
            "writes" if self.database_delay else "local-writes": self.writes,
            "large": self.large,
            "jobs": self.jobs,
            "lease": self.lease,
            "telemetry": self.telemetry,
            "aged": self.aged,
            "tenants": bool(self.tenants),
        }
        return next((name for name, is_chosen in chosen.items() if is_chosen), None)


def select_parts(parts: Sequence[str], patterns: Sequence[str], *, suite: str) -> list[str]:
    """Return the parts of a suite that match any pattern; raise ValueError for a pattern that matches none."""
    for pattern in patterns:
        if not any(fnmatchcase(part, pattern) for part in parts):
            raise ValueError(f"no workload fits {pattern!r}; ringward bench {suite} --list shows them")
    return [part for part in parts if any(fnmatchcase(part, pattern) for pattern in patterns)]
