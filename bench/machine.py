"""Describes the machine of a benchmark run, and measures what its processes use."""

from __future__ import annotations

import os
import platform
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from ringward.bench.results import ProcessUse
from ringward.local.processes import cpu_s, family, peak_bytes
from ringward.version import installed_version

_ROOT = Path(__file__).resolve().parents[1]


def machine() -> str:
    """Version, processor, cores and Python, on one line. In a checkout the version is the commit."""
    name = f"version {installed_version()}"
    if (_ROOT / ".git").exists():
        command = ["git", "-C", str(_ROOT), "describe", "--always", "--dirty", "--abbrev=10"]
        found = subprocess.run(command, capture_output=True, text=True, check=False)  # noqa: S603 - a fixed command
        name = f"commit {found.stdout.strip() or 'unknown'}"
    lines = Path("/proc/cpuinfo").read_text().splitlines()
    processor = next((line.split(": ")[1] for line in lines if line.startswith("model name")), platform.machine())
    return f"{name}, {processor}, {os.cpu_count()} cores, Python {platform.python_version()}"


def machine_state() -> str:
    """Operating system, memory and load average, on one line."""
    memory_gb = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 1e9
    system = f"{platform.system()} {platform.release()} {platform.machine()}"
    return f"{system}, {memory_gb:.0f} GB of memory, load average {os.getloadavg()[0]:.2f} at the start"


def idle_s() -> float:
    """The time for which the machine's cores have been idle, all added up."""
    return float(Path("/proc/uptime").read_text().split()[1])


class CpuMeter:
    """Measures what named processes use from now on, each with its children."""

    def __init__(self, processes: Mapping[str, int]) -> None:
        self._processes = processes
        self._before_s = {name: cpu_s(family(pid)) for name, pid in processes.items()}

    def read(self) -> Sequence[ProcessUse]:
        """CPU time since the start, and the highest memory so far; 0 for a process that has ended."""
        return [
            ProcessUse(name, max(0.0, cpu_s(family(pid)) - self._before_s[name]), peak_bytes(family(pid)))
            for name, pid in self._processes.items()
        ]
