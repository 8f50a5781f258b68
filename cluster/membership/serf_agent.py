"""Starts a serf agent and stops it.

The agent reads its configuration from a pipe, so that its keys are on no command line and no disk. At the end it is
asked to leave the cluster (SIGINT), and killed if that takes too long. If the node itself is killed, the kernel sends
that signal (``die_with_parent.py``).
"""

from __future__ import annotations

import asyncio
import json
import logging
import os
import re
import shutil
import signal
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field

import structlog

from ringward import die_with_parent
from ringward.model.errors import Misconfigured

log = structlog.get_logger(__name__)

_LEAVING_S = 5.0  # the wait after SIGINT; serf gives itself 3
_DYING_S = 1.0  # the wait after SIGKILL
_REJOINING_S = 15.0  # for this long after its start, the agent may have to refute that it is dead
_LINES_KEPT = 3
_MAX_LINE_BYTES = 8192
_LOG_LINE = re.compile(r"\S+ \S+ \[(?P<level>[A-Z]+)\] (?P<text>.*)")
_LEVELS: Mapping[str, int] = {"WARN": logging.WARNING, "ERR": logging.ERROR}  # all others are logged as debug


@dataclass(frozen=True, slots=True)
class AgentSettings:
    """How an agent is started.

    Attributes:
        binary: The serf program.
        bind: The ``host:port`` for gossip.
        rpc: The ``host:port`` of its RPC.
        advertise: Where other agents reach ``bind``; empty for the same address.
        auth: The key that protects the RPC; empty for none.
        encrypt: The gossip key of all agents: 16, 24 or 32 bytes in base64; empty for none.
        snapshot: A file in which it remembers the other agents; empty for none.
        profile: The timing of the gossip: lan, wan or local.
    """

    binary: str
    bind: str
    rpc: str
    advertise: str = ""
    auth: str = field(default="", repr=False)
    encrypt: str = field(default="", repr=False)
    snapshot: str = ""
    profile: str = "lan"


class SerfAgent(asyncio.SubprocessProtocol):
    """The process of an agent, whose log lines are forwarded to our log."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._started_at_s = clock()
        self._ended = asyncio.Event()
        self._unfinished_line = b""
        self._last_lines: list[str] = []

    def __repr__(self) -> str:
        return f"<SerfAgent {'ended' if self.has_ended else 'running'}>"

    @property
    def has_ended(self) -> bool:
        """Whether it has ended and its whole log has been read."""
        return self._ended.is_set()

    @property
    def last_lines(self) -> str:
        """The last lines of its log."""
        return " | ".join(self._last_lines)

    async def wait_ended(self, within_s: float) -> None:
        """Wait until it has ended, for at most ``within_s``."""
        with suppress(TimeoutError):
            async with asyncio.timeout(within_s):
                await self._ended.wait()

    def pipe_data_received(self, fd: int, data: bytes) -> None:  # noqa: ARG002 - both streams are treated alike
        """See ``asyncio.SubprocessProtocol``."""
        *lines, self._unfinished_line = (self._unfinished_line + data).split(b"\n")
        self._unfinished_line = self._unfinished_line[-_MAX_LINE_BYTES:]
        for line in lines:
            self._log(line.decode(errors="replace").strip())

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - the reason does not matter
        """See ``asyncio.SubprocessProtocol``; the last call."""
        self._log(self._unfinished_line.decode(errors="replace").strip())
        self._ended.set()

    def _log(self, line: str) -> None:
        if not line:
            return
        self._last_lines = [*self._last_lines, line][-_LINES_KEPT:]
        match = _LOG_LINE.fullmatch(line)
        if match is None or self._is_routine(match["text"]):
            log.debug("serf agent", says=line)
        else:
            log.log(_LEVELS.get(match["level"], logging.DEBUG), "serf agent", says=match["text"])

    def _is_routine(self, text: str) -> bool:
        if text.startswith("memberlist: Refuting"):  # after a restart, the others still list the agent as dead
            return self._clock() - self._started_at_s < _REJOINING_S
        return text.startswith("agent: error joining")  # serf.py reports it, with address and reason


@asynccontextmanager
async def running_agent(settings: AgentSettings, name: str) -> AsyncIterator[SerfAgent]:
    """Run an agent with this name while the context lasts.

    It may not accept connections yet when the context is entered. Raises Misconfigured if there is no serf program.
    """
    program = shutil.which(settings.binary)
    if program is None:
        raise Misconfigured(f"no program {settings.binary!r} to start a serf agent with: install serf, or give binary=")
    with _piped(json.dumps(_configuration(settings, name)).encode()) as configuration:
        transport, agent = await asyncio.get_running_loop().subprocess_exec(
            SerfAgent,
            *die_with_parent.command_prefix(),
            *(program, "agent", "-config-file=/dev/stdin"),
            stdin=configuration,
            stderr=asyncio.subprocess.STDOUT,
            start_new_session=True,  # so that an interrupt from the terminal reaches this process only
        )
    try:
        yield agent
    finally:
        await _stop(transport, agent)


def _configuration(settings: AgentSettings, name: str) -> Mapping[str, object]:
    return {
        "node_name": name,
        "bind": settings.bind,
        "advertise": settings.advertise,
        "rpc_addr": settings.rpc,
        "rpc_auth": settings.auth,
        "encrypt_key": settings.encrypt,
        "snapshot_path": settings.snapshot,
        "rejoin_after_leave": bool(settings.snapshot),
        "profile": settings.profile,
    }


@contextmanager
def _piped(content: bytes) -> Iterator[int]:
    """Provide the read end of a pipe with this content, which must be smaller than a pipe's buffer (64 kB)."""
    read_end, write_end = os.pipe()
    try:
        os.write(write_end, content)
        os.close(write_end)
        yield read_end
    finally:
        os.close(read_end)


async def _stop(transport: asyncio.SubprocessTransport, agent: SerfAgent) -> None:
    """Ask the agent to leave the cluster and end, and kill it if it doesn't.

    If this is cancelled, the agent is killed at once.
    """
    try:
        with suppress(ProcessLookupError):
            transport.send_signal(signal.SIGINT)
        await agent.wait_ended(_LEAVING_S)
    finally:
        with suppress(ProcessLookupError):
            transport.kill()
        await agent.wait_ended(_DYING_S)
        transport.close()
