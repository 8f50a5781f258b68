"""Runs programs as child processes that do not outlive this one."""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from ringward import die_with_parent
from ringward.model.errors import Unavailable
from ringward.tools.local.ports import wait_for_port

type Command = Sequence[str | Path]

_STOP_TIMEOUT_S = 15.0
_LAST_LINES = 5


class NotStarted(Unavailable):
    """A program failed to start, or ended with an error; the message includes the end of its output."""


class ChildProcess:
    """A running program.

    Attributes:
        log: The file that receives its output.
    """

    def __init__(self, name: str, process: asyncio.subprocess.Process, log: Path) -> None:
        self.name = name
        self.process = process
        self.log = log
        self._is_stop_requested = False

    def __repr__(self) -> str:
        return f"<ChildProcess {self.name}, process {self.process.pid}>"

    def request_stop(self) -> None:
        """Send SIGINT unless it was sent already, since a second one would end the process at once."""
        if not self._is_stop_requested:
            self._is_stop_requested = True
            with suppress(ProcessLookupError):
                self.process.send_signal(signal.SIGINT)

    async def stop(self) -> None:
        """Ask the process to stop, and kill it if that takes too long or if this call is cancelled."""
        self.request_stop()
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(_STOP_TIMEOUT_S):
                    await self.process.wait()
        finally:
            with suppress(ProcessLookupError):
                self.process.kill()
            await self.process.wait()

    async def wait_until_listening(self, port: int, *, within_s: float) -> None:
        """Wait until a loopback port accepts connections; raise NotStarted if the process ends or the time is up."""
        try:
            await wait_for_port(port, within_s=within_s, until=lambda: self.process.returncode is not None)
        except TimeoutError:
            raise NotStarted(f"{self.name} does not serve after {within_s:g} s: {last_lines(self.log)}") from None
        if self.process.returncode is not None:
            raise NotStarted(f"{self.name} does not serve: {last_lines(self.log)}")

    async def wait_for_success(self, *, within_s: float) -> None:
        """Wait until the process ends by itself; raise NotStarted if it fails or the time is up."""
        try:
            async with asyncio.timeout(within_s):
                code = await self.process.wait()
        except TimeoutError:
            raise NotStarted(f"{self.name} did not end within {within_s:g} s: {last_lines(self.log)}") from None
        if code:
            raise NotStarted(f"{self.name} failed: {last_lines(self.log)}")


@asynccontextmanager
async def running(
    name: str, command: Command, *, log: Path, folder: Path | None = None, environment: Mapping[str, str] | None = None
) -> AsyncIterator[ChildProcess]:
    """Run a process while the context lasts, and then ``stop`` it.

    Args:
        name: For messages.
        command: May begin with wrappers, such as ``as_plain_user()``. They must exec the program, not fork.
        log: The file for its output.
        folder: Its working folder; by default that of this process.
        environment: All its variables; by default those of this process.
    """
    program = shutil.which(command[0]) or command[0]  # die_with_parent does not search the path
    with log.open("wb") as output:
        process = await asyncio.create_subprocess_exec(
            *(*die_with_parent.command_prefix(), program, *command[1:]),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            cwd=folder,
            env=environment,
            start_new_session=True,  # Ctrl-C must reach only this process, which stops its children in order
        )
    started = ChildProcess(name, process, log)
    try:
        yield started
    finally:
        await started.stop()


def last_lines(log: Path) -> str:
    """Return the end of a program's output, as one line."""
    lines = log.read_text(encoding="utf-8", errors="replace").splitlines()
    return " | ".join(lines[-_LAST_LINES:]) or "no output"


def plain_user() -> str | None:
    """Return the unprivileged user for programs that refuse root, or None if this process does not run as root."""
    return "nobody" if os.geteuid() == 0 else None


def as_plain_user() -> tuple[str, ...]:
    """Return a command prefix that switches to ``plain_user``; empty if this process does not run as root.

    The ``user`` argument of subprocess would make it fork, and gRPC crashes a forked child.
    """
    if not (user := plain_user()):
        return ()
    import pwd  # noqa: PLC0415 - not there on Windows

    ids = (f"--reuid={user}", f"--regid={pwd.getpwnam(user).pw_gid}", "--clear-groups")
    # Changing the user clears the parent-death signal, so set it again.
    return ("setpriv", *ids, "--pdeathsig=INT")


def give_to_plain_user(folder: Path) -> None:
    """Let ``plain_user`` write to a folder."""
    folder.chmod(0o755)
    if user := plain_user():
        shutil.chown(folder, user)
