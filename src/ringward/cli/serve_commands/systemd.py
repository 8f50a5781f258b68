"""Tells systemd when a node is ready, that it still responds, and when it stops, as sd_notify(3) describes."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager

import structlog

from ringward.cluster.task_group import kept_running

log = structlog.get_logger(__name__)

_PINGS_PER_TIMEOUT = 3


@asynccontextmanager
async def reported_as_ready(environment: Mapping[str, str]) -> AsyncIterator[None]:
    """Report the node as ready, and as stopping at the end of the context; without systemd, do nothing.

    The watchdog's pings come from the event loop, so they show what ``/livez`` shows. They don't depend on the
    database, since a restart would not help a node that has lost it.
    """
    path = environment.get("NOTIFY_SOCKET", "")
    if not path:
        yield
        return

    async def keep_pinging() -> None:
        pause_s = _watchdog_s(environment) / _PINGS_PER_TIMEOUT
        while pause_s:
            await asyncio.sleep(pause_s)
            _notify(path, "WATCHDOG=1")

    _notify(path, "READY=1")
    try:
        async with kept_running(keep_pinging):
            yield
    finally:
        _notify(path, "STOPPING=1")


def _watchdog_s(environment: Mapping[str, str]) -> float:
    """Return the watchdog's timeout; 0 if it is off, or meant for another process."""
    microseconds = environment.get("WATCHDOG_USEC", "")
    is_ours = environment.get("WATCHDOG_PID", "") in ("", str(os.getpid()))
    return int(microseconds) / 1e6 if is_ours and microseconds.isdecimal() else 0


def _notify(path: str, state: str) -> None:
    # A leading @ stands for the abstract namespace.
    address = f"\0{path[1:]}" if path.startswith("@") else path
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notifier:
            notifier.setblocking(False)
            notifier.sendto(state.encode(), address)
    except OSError as error:
        log.warning("notifying systemd failed", state=state, socket=path, reason=str(error))
