"""Runs a PostgreSQL server in a temporary folder, on a free port of the loopback interface."""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from ringward.storage.postgres.admin.migrating import Migrations
from ringward.storage.postgres.admin.readiness import open_connection
from ringward.storage.postgres.settings import PostgresSettings
from ringward.tools.local.ports import free_port
from ringward.tools.local.processes import process_tree
from ringward.tools.local.programs import as_plain_user, give_to_plain_user

PROGRAMS = Path("/usr/lib/postgresql")
"""The folder in which Debian installs each version."""

SUPERUSER = "postgres"
"""The user of all connections, who needs no password."""

INITDB_OPTIONS = ("-U", SUPERUSER, "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync")

_FAST_SETTINGS = {
    "fsync": "off",
    "synchronous_commit": "off",
    "full_page_writes": "off",
    "max_connections": "600",
    "autovacuum": "off",
}


class PostgresMissing(Exception):
    """PostgreSQL is not installed; the message says how to install it."""


@dataclass(frozen=True)
class PostgresServer:
    """A PostgreSQL server, running or not, that accepts connections without a password.

    Attributes:
        folder: Holds its data directory and the log of its messages.
        host: The address that it listens on.
        through: A command prefix for its programs, for example to enter a network namespace. It runs before the
            switch to ``plain_user``, so it keeps this process's privileges.
        environment: Environment variables for its programs, each as ``NAME=value``.
    """

    folder: Path
    port: int
    host: str = "127.0.0.1"
    through: tuple[str, ...] = ()
    environment: tuple[str, ...] = ()

    def uri(self, database: str = "postgres") -> str:
        """Return the connection URI of a database."""
        return f"postgresql://{SUPERUSER}@{self.host}:{self.port}/{database}"

    @property
    def version(self) -> str:
        """Its major version."""
        return (self.folder / "data" / "PG_VERSION").read_text(encoding="ascii").strip()

    @property
    def pid(self) -> int:
        """The id of the postmaster, which is the parent of all other processes of the running server."""
        return int((self.folder / "data" / "postmaster.pid").read_text(encoding="ascii").split()[0])

    @property
    def is_running(self) -> bool:
        """Whether it was started and has neither stopped nor crashed on its own."""
        return (self.folder / "data" / "postmaster.pid").exists()

    def execute(self, statement: str, database: str = "postgres") -> None:
        """Run a statement without results."""
        self.run("psql", "-X", "-q", "-v", "ON_ERROR_STOP=1", "-d", self.uri(database), "-c", statement)

    def run(self, program: str, *arguments: object) -> None:
        """Run one of PostgreSQL's programs as the user of the server."""
        _run(program, *arguments, through=self.through, environment=self.environment)

    def initialize(self, log_at: Path | None = None) -> None:
        """Create the data directory.

        Args:
            log_at: An empty folder for the write-ahead log; see ``postgres_server``.
        """
        data = self.folder / "data"
        log = ("-X", log_at, "--wal-segsize=1") if log_at else ()
        _run("initdb", "-D", data, *INITDB_OPTIONS, *log)
        # Accept clients from directly connected networks too, for a ``host`` other than the loopback address.
        with (data / "pg_hba.conf").open("a", encoding="ascii") as rules:
            rules.write("host all all samenet trust\n")
        if log_at:
            self.configure(min_wal_size="2MB", max_wal_size="4MB")

    @contextmanager
    def running(self, **settings: str) -> Iterator[None]:
        """Run the server while the context lasts, by default fast and without durability."""
        chosen = {**_FAST_SETTINGS, "listen_addresses": self.host, **settings}
        self.configure(port=str(self.port), unix_socket_directories="", **chosen)
        self.start()
        try:
            yield
        finally:
            self.stop("immediate")

    def start(self) -> None:
        """Start the server, and wait until it accepts connections."""
        self.run("pg_ctl", "-D", self.folder / "data", "-l", self.folder / "log", "-w", "-t", "60", "start")

    def stop(self, mode: str = "fast") -> None:
        """Stop the server; ``immediate`` is like a crash."""
        self.run("pg_ctl", "-D", self.folder / "data", "-m", mode, "-w", "stop")

    @contextmanager
    def frozen(self) -> Iterator[None]:
        """Pause its processes: the kernel still accepts connections, but nothing is answered."""
        os.kill(self.pid, signal.SIGSTOP)  # first, so that it starts no further process
        processes = process_tree(self.pid)
        for process in processes:
            with suppress(ProcessLookupError):
                os.kill(process, signal.SIGSTOP)
        try:
            yield
        finally:
            for process in processes:
                with suppress(ProcessLookupError):
                    os.kill(process, signal.SIGCONT)

    def configure(self, **settings: str) -> None:
        """Write settings, which take effect at the next start."""
        with (self.folder / "data" / "postgresql.conf").open("a", encoding="utf-8") as file:
            file.writelines(f"{name} = '{value}'\n" for name, value in settings.items())


@contextmanager
def postgres_server(
    *,
    host: str = "127.0.0.1",
    through: tuple[str, ...] = (),
    environment: tuple[str, ...] = (),
    log_at: Path | None = None,
    **settings: str,
) -> Iterator[PostgresServer]:
    """Run a new server while the context lasts, by default fast and without durability.

    ``PostgresServer`` explains ``host``, ``through`` and ``environment``.

    Args:
        log_at: An empty folder for the write-ahead log, which then has segments of 1 MiB and stays small.
        **settings: Settings for ``postgresql.conf``.
    """
    with server_folder() as folder:
        server = PostgresServer(folder, free_port(), host, through, environment)
        server.initialize(log_at)
        with server.running(**settings):
            yield server


@contextmanager
def server_folder(parent: str = "/tmp") -> Iterator[Path]:  # noqa: S108 - the parent of a new folder
    """Create a temporary folder that the server's user may write to, and remove it at the end of the context."""
    folder = Path(tempfile.mkdtemp(prefix="ringward-pg-", dir=parent))
    try:
        give_to_plain_user(folder)
        yield folder
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def migrate(uri: str) -> None:
    """Create Ringward's tables, or migrate them to the current version; raise as ``Migrations.up``."""
    migrations = Migrations(partial(open_connection, PostgresSettings(uri)))
    # The caller may be inside an event loop, where asyncio.run() fails, so use another thread.
    with ThreadPoolExecutor(1) as thread:
        thread.submit(asyncio.run, migrations.up()).result()


def _run(program: str, *arguments: object, through: tuple[str, ...] = (), environment: tuple[str, ...] = ()) -> None:
    """Run one of PostgreSQL's programs as a plain user: initdb and the server refuse root."""
    command = [*through, *as_plain_user(), "env", *environment, str(programs_folder() / program), *map(str, arguments)]
    result = subprocess.run(  # noqa: S603 - a program of PostgreSQL
        command,
        capture_output=True,
        text=True,
        check=False,
        cwd="/tmp",  # noqa: S108 - any user can read it
        start_new_session=True,  # Ctrl-C on the terminal interrupts this process, which then stops the server
    )
    if result.returncode != 0:
        raise RuntimeError(f"{' '.join(command)}: {result.stdout}{result.stderr}")


def programs_folder() -> Path:
    """Return the folder with the programs of the newest installed version, or raise PostgresMissing."""
    found = sorted(PROGRAMS.glob("*/bin/initdb"), key=lambda path: int(path.parts[-3]))
    if found:
        return found[-1].parent
    if on_path := shutil.which("initdb"):
        return Path(on_path).resolve().parent
    raise PostgresMissing("PostgreSQL 13 or newer is not installed (apt-get install postgresql)")
