"""Finds the programs of the demo cluster, runs them, and stops them."""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from ringward import die_with_parent
from ringward.model.errors import Misconfigured, Unavailable

_STOPPING_S = 15.0
_POLL_INTERVAL_S = 0.05
_LAST_LINES = 5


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
            async with asyncio.timeout(_STOPPING_S):
                await self.process.wait()
        except TimeoutError:
            pass
        finally:
            with suppress(ProcessLookupError):
                self.process.kill()
        await self.process.wait()

    async def wait_until_listening(self, port: int, *, within_s: float) -> None:
        """Wait until a port accepts connections.

        Raises:
            Unavailable: The process has ended or the time is up. The message has the end of the log.
        """
        try:
            async with asyncio.timeout(within_s):
                while not await _is_listening(port):
                    if self.process.returncode is not None:
                        raise Unavailable(f"{self.name} has ended: {self.last_lines()}")
                    await asyncio.sleep(_POLL_INTERVAL_S)
        except TimeoutError:
            raise Unavailable(f"{self.name} is not there after {within_s:g} s: {self.last_lines()}") from None

    def last_lines(self) -> str:
        """Return the end of the process's output, as one line."""
        lines = self.log.read_text(encoding="utf-8", errors="replace").splitlines()
        return " | ".join(lines[-_LAST_LINES:]) or "it has said nothing"


@asynccontextmanager
async def running(
    name: str, command: Sequence[str], folder: Path, *, through: Sequence[str] = ()
) -> AsyncIterator[ChildProcess]:
    """Run a process for the duration of the block, then stop it with SIGINT, or kill it if that takes too long.

    The process does not outlive this one, however this one ends.

    Args:
        name: For messages and for the log file.
        folder: The working folder, which also gets the log file.
        through: A wrapper to put before the command, such as ``as_plain_user()``. It must exec the command, not fork.
    """
    log = folder / f"{name}.log"
    with log.open("ab") as output:
        process = await asyncio.create_subprocess_exec(
            *(*die_with_parent.command_prefix(), *through, *command),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            cwd=folder,
            start_new_session=True,  # Ctrl-C must reach only this process, which stops the children in order
        )
    started = ChildProcess(name, process, log)
    try:
        yield started
    finally:
        await started.stop()


async def run_to_end(name: str, command: Sequence[str], folder: Path, *, through: Sequence[str] = ()) -> None:
    """Run a command that ends by itself.

    Raises:
        Unavailable: The command fails. The message has the end of its log.
    """
    async with running(name, command, folder, through=through) as started:
        if await started.process.wait() != 0:
            raise Unavailable(f"{name} has failed: {started.last_lines()}")


async def _is_listening(port: int) -> bool:
    try:
        _, writer = await asyncio.open_connection("127.0.0.1", port)
    except OSError:
        return False
    writer.close()
    with suppress(OSError):
        await writer.wait_closed()
    return True


_POSTGRES_FOLDERS = Path("/usr/lib/postgresql")
_ALSO_IN = "/usr/sbin:/usr/local/sbin:/sbin"  # not every user has these on the path


@dataclass(frozen=True, slots=True)
class Programs:
    """The path of each program. That of serf, and that of one of the two load balancers, may be empty."""

    initdb: str
    postgres: str
    redis: str
    serf: str
    haproxy: str
    traefik: str

    @classmethod
    def found(cls) -> Programs:
        """Find the programs on this machine.

        Raises:
            Misconfigured: Programs are missing. The message names them all.
        """
        newest = max(_POSTGRES_FOLDERS.glob("*/bin"), key=lambda folder: int(folder.parent.name), default=Path())
        places = {
            "initdb": _place_of("initdb", newest),
            "postgres": _place_of("postgres", newest),
            "redis-server": _place_of("redis-server"),
        }
        haproxy = _place_of("haproxy")
        traefik = _place_of("traefik")
        missing = [name for name, place in places.items() if not place]
        if not haproxy and not traefik:
            missing.append("haproxy or traefik")
        if missing:
            raise Misconfigured(
                f"not installed here: {', '.join(missing)}; on Debian and Ubuntu:"
                " apt-get install postgresql redis-server serf haproxy"
            )
        return cls(places["initdb"], places["postgres"], places["redis-server"], _place_of("serf"), haproxy, traefik)


def as_plain_user() -> Sequence[str]:
    """Return the wrapper that runs a command as the user nobody, or an empty one unless this process runs as root.

    PostgreSQL refuses to run as root.
    """
    if os.geteuid() != 0:
        return ()
    import pwd  # noqa: PLC0415 - not there on Windows

    nobody = pwd.getpwnam("nobody")
    ids = (f"--reuid={nobody.pw_uid}", f"--regid={nobody.pw_gid}", "--clear-groups")
    # Changing the user clears the parent-death signal, so set it again.
    return (shutil.which("setpriv") or "setpriv", *ids, "--pdeathsig=INT")


def give_to_plain_user(folder: Path) -> None:
    """Let programs that run as nobody write to a folder."""
    if os.geteuid() == 0:
        shutil.chown(folder, "nobody")


def _place_of(name: str, folder: Path | None = None) -> str:
    if folder is not None:
        found = shutil.which(name, path=str(folder))
        if found:
            return found
    return shutil.which(name) or shutil.which(name, path=_ALSO_IN) or ""
