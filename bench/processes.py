"""Measures processes by what the kernel says of them, reserves ports, and describes the machine."""

from __future__ import annotations

import asyncio
import os
import platform
import random
import resource
import socket
import subprocess
import threading
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path

from ringward.bench.results import ProcessUse
from ringward.version import installed_version

_PORTS = range(12_000, 32_000)  # below the default ephemeral ranges of Linux and macOS
_BLOCK_SIZE = 50
_EPHEMERAL_RANGE = Path("/proc/sys/net/ipv4/ip_local_port_range")
_TICKS_PER_S = os.sysconf("SC_CLK_TCK")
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


def family(pid: int) -> list[int]:
    """A process and all of its descendants."""
    found = [pid]
    for parent in found:
        with suppress(OSError):  # a process can end while it is listed, and so can each of its threads
            for task in Path(f"/proc/{parent}/task").iterdir():
                with suppress(OSError):
                    found += map(int, (task / "children").read_text().split())
    return found


def cpu_s(pids: Iterable[int]) -> float:
    """User and system time of the processes and of their children that have ended.

    Their own time is read from their CPU clocks: ``/proc`` counts in ticks of 10 ms, too coarse for short samples.
    """
    total_s = 0.0
    for pid in pids:
        with suppress(OSError):
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            clock = ~pid << 3 | 2  # what clock_getcpuclockid(3) returns; Python does not offer it
            total_s += time.clock_gettime(clock) + sum(map(int, fields[13:15])) / _TICKS_PER_S
    return total_s


def resident_bytes(pids: Iterable[int]) -> int:
    """Memory that the processes hold now; what they share counts for each."""
    pages = 0
    for pid in pids:
        with suppress(OSError):
            pages += int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    return pages * resource.getpagesize()


def peak_bytes(pids: Iterable[int]) -> int:
    """The sum of the highest memory of each process. Shared memory, as PostgreSQL uses it, counts once."""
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
    """Lower the highest memory of a process to what it holds now."""
    Path(f"/proc/{pid}/clear_refs").write_text("5")


def is_port_free(port: int) -> bool:
    """Whether a server could bind this loopback port now, for both TCP and UDP."""
    with socket.socket() as stream, socket.socket(type=socket.SOCK_DGRAM) as datagram, suppress(OSError):
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # as servers do, to ignore TIME_WAIT
        stream.bind(("127.0.0.1", port))
        datagram.bind(("127.0.0.1", port))
        return True
    return False


def _ephemeral_ports() -> range:
    """The ports that the kernel assigns to outgoing connections and to port 0; empty if unknown."""
    try:
        low, high = map(int, _EPHEMERAL_RANGE.read_text().split())
    except OSError:
        return range(0)
    return range(low, high + 1)


def _reserve_ports() -> Iterator[int]:
    """Yield free ports, block by block. A UDP socket on a block's first port locks it against other processes."""
    blocks = [range(first, first + _BLOCK_SIZE) for first in _PORTS[::_BLOCK_SIZE]]
    random.SystemRandom().shuffle(blocks)  # avoids the ports of a process that has just ended
    ephemeral = _ephemeral_ports()
    for block in sorted(blocks, key=lambda block: block[0] in ephemeral or block[-1] in ephemeral):
        with socket.socket(type=socket.SOCK_DGRAM) as lock:
            try:
                lock.bind(("127.0.0.1", block[0]))
            except OSError:
                continue
            lock.detach()  # stays bound until the process ends
        yield from filter(is_port_free, block[1:])


_reserved_ports = _reserve_ports()
_reserving = threading.Lock()


def free_ports(count: int) -> list[int]:
    """Reserve loopback ports for TCP and UDP until this process ends. Raises OSError if too few are left.

    No other call returns them, in any process, so a server can start late or restart on its port. They are outside the
    kernel's ephemeral range as long as such ports are left.
    """
    with _reserving:
        ports = list(islice(_reserved_ports, count))
    if len(ports) < count:
        raise OSError(f"no free port left between {_PORTS[0]} and {_PORTS[-1]}")
    return ports


def free_port() -> int:
    """One of ``free_ports``."""
    return free_ports(1)[0]


async def port_open(port: int, *, within_s: float = 30.0) -> None:
    """Wait until a server listens on a port of the loopback interface. Raises TimeoutError."""
    async with asyncio.timeout(within_s):
        while True:
            try:
                _, writer = await asyncio.open_connection("127.0.0.1", port)
            except OSError:
                await asyncio.sleep(0.05)
            else:
                writer.close()
                return
