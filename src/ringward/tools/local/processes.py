"""Reads the CPU time and the memory of processes from the kernel."""

from __future__ import annotations

import os
import resource
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

_TICKS_PER_S = os.sysconf("SC_CLK_TCK")


def process_tree(pid: int) -> list[int]:
    """Return the ids of a process and of all its descendants."""
    found = [pid]
    # The list grows while it is iterated, so the loop also visits the children that it finds.
    for parent in found:
        with suppress(OSError):  # a process can end while it is listed, and so can each of its threads
            for task in Path(f"/proc/{parent}/task").iterdir():
                with suppress(OSError):
                    found += map(int, (task / "children").read_text().split())
    return found


def cpu_s(pids: Iterable[int]) -> float:
    """Return the user and system time of the processes, including that of their children that have ended.

    Their own time is read from their CPU clocks: ``/proc`` counts in ticks of 10 ms, too coarse for short samples.
    """
    total_s = 0.0
    for pid in pids:
        with suppress(OSError):
            # The fields follow the command's name, which is in parentheses and may contain spaces.
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            clock = ~pid << 3 | 2  # what clock_getcpuclockid(3) returns; Python does not offer it
            # These two fields are cutime and cstime, the time of the children that have ended.
            total_s += time.clock_gettime(clock) + sum(map(int, fields[13:15])) / _TICKS_PER_S
    return total_s


def resident_bytes(pids: Iterable[int]) -> int:
    """Return the resident memory of the processes; shared memory counts for each of them."""
    pages = 0
    for pid in pids:
        with suppress(OSError):
            pages += int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    return pages * resource.getpagesize()


def peak_bytes(pids: Iterable[int]) -> int:
    """Return the sum of the processes' peak memory; shared memory, as PostgreSQL uses it, counts once."""
    own_kb = shared_kb = 0
    for pid in pids:
        with suppress(OSError):
            lines = Path(f"/proc/{pid}/status").read_text().splitlines()
            fields = {
                name: int(value.split()[0])
                for name, _, value in (line.partition(":") for line in lines)
                if "kB" in value
            }
            own_kb += max(0, fields.get("VmHWM", 0) - fields.get("RssShmem", 0))
            shared_kb = max(shared_kb, fields.get("RssShmem", 0))
    return (own_kb + shared_kb) * 1024


def reset_peak(pid: int) -> None:
    """Reset the peak memory of a process to its current resident memory."""
    # proc(5) defines the value 5 for this.
    Path(f"/proc/{pid}/clear_refs").write_text("5")
