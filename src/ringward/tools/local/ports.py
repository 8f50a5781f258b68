"""Reserves ports on the loopback interface, and waits for servers to listen on them."""

from __future__ import annotations

import asyncio
import random
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

_PORTS = range(12_000, 32_000)  # below the default ephemeral ranges of Linux and macOS
_BLOCK_SIZE = 50
_EPHEMERAL_RANGE = Path("/proc/sys/net/ipv4/ip_local_port_range")


def is_port_free(port: int) -> bool:
    """Return whether a server could bind this loopback port now, for both TCP and UDP."""
    with socket.socket() as stream, socket.socket(type=socket.SOCK_DGRAM) as datagram, suppress(OSError):
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # as servers do, to ignore TIME_WAIT
        stream.bind(("127.0.0.1", port))
        datagram.bind(("127.0.0.1", port))
        return True
    return False


def _ephemeral_ports() -> range:
    """Return the ports that the kernel assigns to outgoing connections and to port 0; empty if unknown."""
    try:
        low, high = map(int, _EPHEMERAL_RANGE.read_text().split())
    except OSError:
        return range(0)
    return range(low, high + 1)


def _reserve_ports() -> Iterator[int]:
    """Yield free ports, block by block.

    A UDP socket on a block's first port locks the block against other processes.
    """
    blocks = [range(first, first + _BLOCK_SIZE) for first in _PORTS[::_BLOCK_SIZE]]
    random.SystemRandom().shuffle(blocks)  # avoids the ports of a process that has just ended
    ephemeral = _ephemeral_ports()
    # Use blocks in the ephemeral range last: the kernel may give their ports to any other socket.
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
    """Reserve loopback ports for TCP and UDP until this process ends.

    No other call returns them, in any process, so a server can start late or restart on its port. They are outside the
    kernel's ephemeral range as long as such ports are left.

    Raises:
        OSError: Too few ports are left.
    """
    with _reserving:
        ports = list(islice(_reserved_ports, count))
    if len(ports) < count:
        raise OSError(f"no free port left between {_PORTS[0]} and {_PORTS[-1]}")
    return ports


def free_port() -> int:
    """Reserve one port, as ``free_ports`` does."""
    return free_ports(1)[0]


async def wait_for_port(port: int, *, within_s: float = 30.0, until: Callable[[], bool] = lambda: False) -> None:
    """Wait until a server listens on a port of the loopback interface, or raise TimeoutError.

    Args:
        until: Ends the wait early by returning true, for example because the server has ended.
    """
    async with asyncio.timeout(within_s):
        while not until():
            try:
                _, writer = await asyncio.open_connection("127.0.0.1", port)
            except OSError:
                await asyncio.sleep(0.05)
            else:
                writer.close()
                return
