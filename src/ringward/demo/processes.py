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
_LOOK_AGAIN_S = 0.05
_LAST_LINES = 5


class ChildProcess:
    """A process that was started. log: where its output goes."""

    def __init__(self, name: str, process: asyncio.subprocess.Process, log: Path) -> None:
        self.name = name
        self.process = process
        self.log = log
        self._is_told = False

    def __repr__(self) -> str:
        return f"<ChildProcess {self.name}, process {self.process.pid}>"

    def tell_to_stop(self) -> None:
        """Interrupt it once; a second interrupt would end it at once."""
        if not self._is_told:
            self._is_told = True
            with suppress(ProcessLookupError):
                self.process.send_signal(signal.SIGINT)

    async def stop(self) -> None:
        """Tell it to stop, and kill it if that takes too long, or if this is cancelled."""
        self.tell_to_stop()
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
        """Wait until a port accepts connections. Raises Unavailable, with the end of the log, if it does not."""
        try:
            async with asyncio.timeout(within_s):
                while not await _is_listening(port):
                    if self.process.returncode is not None:
                        raise Unavailable(f"{self.name} has ended: {self.last_lines()}")
                    await asyncio.sleep(_LOOK_AGAIN_S)
        except TimeoutError:
            raise Unavailable(f"{self.name} is not there after {within_s:g} s: {self.last_lines()}") from None

    def last_lines(self) -> str:
        """The end of its output, in one line."""
        lines = self.log.read_text(encoding="utf-8", errors="replace").splitlines()
        return " | ".join(lines[-_LAST_LINES:]) or "it has said nothing"


@asynccontextmanager
async def running(
    name: str, command: Sequence[str], folder: Path, *, through: Sequence[str] = ()
) -> AsyncIterator[ChildProcess]:
    """A process while the context lasts; at its end it is asked to stop (SIGINT), and killed if that takes too long.

    It does not outlive this process, however that ends. through: the start of its command, in the process itself.
    Raises Unavailable if it cannot be started.
    """
    log = folder / f"{name}.log"
    with log.open("ab") as output:
        process = await asyncio.create_subprocess_exec(
            *(*die_with_parent.command_prefix(), *through, *command),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            cwd=folder,
            start_new_session=True,  # an interrupt from the terminal is for us, and they stop in order
        )
    started = ChildProcess(name, process, log)
    try:
        yield started
    finally:
        await started.stop()


async def run_to_end(name: str, command: Sequence[str], folder: Path, *, through: Sequence[str] = ()) -> None:
    """Run a command that ends by itself. Raises Unavailable, with the end of its log, if it fails."""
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
    """The path of each program."""

    initdb: str
    postgres: str
    redis: str
    serf: str
    haproxy: str

    @classmethod
    def found(cls) -> Programs:
        """The programs of this machine. Raises Misconfigured, naming all that are missing."""
        newest = max(_POSTGRES_FOLDERS.glob("*/bin"), key=lambda folder: int(folder.parent.name), default=Path())
        places = {
            "initdb": _place_of("initdb", newest),
            "postgres": _place_of("postgres", newest),
            "redis-server": _place_of("redis-server"),
            "serf": _place_of("serf"),
            "haproxy": _place_of("haproxy"),
        }
        missing = [name for name, place in places.items() if not place]
        if missing:
            raise Misconfigured(
                f"not installed here: {', '.join(missing)}; on Debian and Ubuntu:"
                " apt-get install postgresql redis-server serf haproxy"
            )
        return cls(*places.values())


def as_plain_user() -> Sequence[str]:
    """A prefix that runs a command as nobody, since it refuses root; it ends with this process."""
    if os.geteuid() != 0:
        return ()
    import pwd  # noqa: PLC0415 - not there on Windows

    nobody = pwd.getpwnam("nobody")
    ids = (f"--reuid={nobody.pw_uid}", f"--regid={nobody.pw_gid}", "--clear-groups")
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
