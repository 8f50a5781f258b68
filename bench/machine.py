"""Describes the machine of a benchmark run, and measures what its processes use."""

from __future__ import annotations

import os
import platform
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from ringward.bench.results import ProcessUse
from ringward.tools.local.processes import cpu_s, peak_bytes, process_tree
from ringward.version import installed_version

_ROOT = Path(__file__).resolve().parents[1]


def machine() -> str:
    """Describe Ringward's version, the processor, its cores and Python on one line.

    In a checkout, the commit takes the place of the version.
    """
    name = f"version {installed_version()}"
    if (_ROOT / ".git").exists():
        command = ["git", "-C", str(_ROOT), "describe", "--always", "--dirty", "--abbrev=10"]
        found = subprocess.run(command, capture_output=True, text=True, check=False)  # noqa: S603 - a fixed command
        name = f"commit {found.stdout.strip() or 'unknown'}"
    lines = Path("/proc/cpuinfo").read_text().splitlines()
    processor = next((line.split(": ")[1] for line in lines if line.startswith("model name")), platform.machine())
    return f"{name}, {processor}, {os.cpu_count()} cores, Python {platform.python_version()}"


def machine_state() -> str:
    """Describe the operating system, its memory and its load average on one line."""
    memory_gb = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 1e9
    system = f"{platform.system()} {platform.release()} {platform.machine()}"
    return f"{system}, {memory_gb:.0f} GB of memory, load average {os.getloadavg()[0]:.2f} at the start"


def idle_s() -> float:
    """Return the total idle time of all cores since the machine was started."""
    return float(Path("/proc/uptime").read_text().split()[1])


class CpuMeter:
    """Measures the CPU time and memory of named processes and their children; the time starts with the meter."""

    def __init__(self, processes: Mapping[str, int]) -> None:
        self._processes = processes
        self._before_s = {name: cpu_s(process_tree(pid)) for name, pid in processes.items()}

    def read(self) -> Sequence[ProcessUse]:
        """Return each process's CPU time since the meter's creation and its peak memory; 0 if it has ended."""
        return [
            ProcessUse(name, max(0.0, cpu_s(process_tree(pid)) - self._before_s[name]), peak_bytes(process_tree(pid)))
            for name, pid in self._processes.items()
        ]
