"""Fetches the named programs from conda-forge into the virtual environment, unless they are installed already.

It needs no root. Each program gets a folder in ``.venv/programs``, and its commands are linked into
``.venv/programs/bin``, which make and the tests put first on the PATH. A program that can't be fetched gives only a
warning, since the tests that need it are then skipped.
"""

from __future__ import annotations

import argparse
import asyncio
import fcntl
import json
import os
import shutil
import signal
import stat
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import rattler

FOLDER = Path(sys.prefix, "programs")
LINKS = FOLDER / "bin"
LOCK = Path(__file__).with_name("programs.lock")
CHANNEL = "conda-forge"
LOCKED_PLATFORM = rattler.Subdir("linux-64")
# The virtual packages of the oldest systems that we support, as for the wheels of our libraries.
OLDEST_LINUX = {"__unix": "0", "__linux": "4.18", "__glibc": "2.28"}
OLDEST_MACOS = {"__unix": "0", "__osx": "11.0"}

Packages = dict[str, str]
"""The SHA-256 of each package, by its path in the channel."""


def find_installed(command: str) -> str | None:
    """Return the path of a command of this machine, ignoring those that were fetched."""
    folders = [folder for folder in os.get_exec_path() if os.path.realpath(folder) != os.path.realpath(LINKS)]
    return shutil.which(command, path=os.pathsep.join(folders))


def has_postgresql() -> bool:
    """Return whether a server is installed. Debian's is not on the PATH."""
    return any(Path("/usr/lib/postgresql").glob("*/bin/initdb")) or bool(find_installed("initdb"))


@dataclass(frozen=True)
class Program:
    """A program that can be fetched. Run ``make lock-programs`` after changing its specifications.

    Attributes:
        specifications: The packages to ask conda-forge for.
        commands: What to put on the PATH.
        is_installed: Says whether this machine has its own.
    """

    specifications: list[str]
    commands: list[str]
    is_installed: Callable[[], object]


PROGRAMS = {
    "postgresql": Program(["postgresql==17.10"], ["initdb", "postgres", "psql"], has_postgresql),
    "redis": Program(["redis-server==7.2.11"], ["redis-server", "redis-cli"], lambda: find_installed("redis-server")),
    # `make cluster` prefers HAProxy, which conda-forge lacks.
    "traefik": Program(["traefik==3.7.1"], ["traefik"], lambda: find_installed("haproxy") or find_installed("traefik")),
}


async def provide(name: str) -> None:
    """Link the commands of a program, after fetching it if necessary, or unlink them if the machine has its own."""
    program = PROGRAMS[name]
    if program.is_installed():
        unlink_commands(program)
        return
    if name == "postgresql":
        require_access_for_nobody()
    packages = json.loads(LOCK.read_text(encoding="utf-8"))[name]
    receipt = FOLDER / name / "fetched.json"
    if not receipt.exists() or receipt.read_text(encoding="utf-8") != json.dumps(packages):
        unlink_commands(program)
        await fetch(name, packages)
        receipt.write_text(json.dumps(packages), encoding="utf-8")
    for command in program.commands:
        if not (LINKS / command).is_symlink():
            (LINKS / command).symlink_to(FOLDER / name / "bin" / command)


def unlink_commands(program: Program) -> None:
    """Take the fetched commands of a program off the PATH."""
    for command in program.commands:
        (LINKS / command).unlink(missing_ok=True)


def require_access_for_nobody() -> None:
    """Raise PermissionError if root could not use a fetched PostgreSQL, which it has to run as another user."""
    if os.geteuid() != 0:
        return
    for folder in FOLDER.resolve().parents:
        if not folder.stat().st_mode & stat.S_IXOTH:
            raise PermissionError(f"root runs it as the user nobody, who may not enter {folder}; move the checkout")


async def fetch(name: str, packages: Packages) -> None:
    """Install a program into its folder, which is emptied first. A package with another checksum is refused."""
    print(f"fetching {name} from {CHANNEL} into {os.path.relpath(FOLDER)}, only this once", file=sys.stderr)
    platform = rattler.Subdir.current()
    if str(platform) != str(LOCKED_PLATFORM):
        print(f"{LOCK.name} is not for {platform}, so the libraries of {name} are not locked", file=sys.stderr)
        packages = await solve(PROGRAMS[name], platform)
    downloads = FOLDER / f"{name}.downloads"
    for leftover in (FOLDER / name, downloads):
        shutil.rmtree(leftover, ignore_errors=True)
    records = [record_of(path, checksum) for path, checksum in packages.items()]
    await rattler.install(records, FOLDER / name, cache_dir=downloads, show_progress=False)
    shutil.rmtree(downloads)


def record_of(path: str, checksum: str) -> rattler.RepoDataRecord:
    """Describe a package by its path, such as ``linux-64/redis-server-7.2.11-h35e630c_0.conda``."""
    platform, file = path.split("/")
    name, version, build = file.removesuffix(".conda").removesuffix(".tar.bz2").rsplit("-", 2)
    package = rattler.PackageRecord(
        name, version, rattler.BuildString(build), build_number=0, subdir=platform, sha256=bytes.fromhex(checksum)
    )
    channel = rattler.Channel(CHANNEL).base_url
    return rattler.RepoDataRecord(package, file, channel + path, channel)


async def solve(program: Program, platform: rattler.Subdir) -> Packages:
    """Choose the packages of a program, so that it runs on the oldest system that we support."""
    oldest = OLDEST_MACOS if str(platform).startswith("osx-") else OLDEST_LINUX
    system = [
        rattler.GenericVirtualPackage(rattler.PackageName(name), rattler.Version(version), rattler.BuildString("0"))
        for name, version in oldest.items()
    ]
    records = await rattler.solve(
        [CHANNEL], program.specifications, platforms=[platform, "noarch"], virtual_packages=system
    )
    packages = {}
    for record in records:
        assert record.sha256, f"{record.file_name} has no checksum"
        packages[f"{record.subdir}/{record.file_name}"] = record.sha256.hex()
    return packages


async def write_lock() -> None:
    """Choose the packages of all programs anew."""
    locked = {name: await solve(program, LOCKED_PLATFORM) for name, program in PROGRAMS.items()}
    LOCK.write_text(json.dumps(locked, indent=2, sort_keys=True) + "\n", encoding="utf-8")


def main() -> None:
    """Fetch the programs that the command line names, or write the lock."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="+", choices=[*PROGRAMS, "lock"], help=f"'lock' writes {LOCK.name}")
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # an exception would not stop rattler's threads
    LINKS.mkdir(parents=True, exist_ok=True)
    for name in parser.parse_args().names:
        if name == "lock":
            asyncio.run(write_lock())
            continue
        with (FOLDER / f"{name}.lock").open("w") as turn:
            fcntl.flock(turn, fcntl.LOCK_EX)  # `make test` and `make cluster` may start together
            try:
                asyncio.run(provide(name))
            except Exception as error:  # rattler's errors have no base class of their own
                print(f"warning: {name} is not installed, and can't be fetched: {error}", file=sys.stderr)
    # rattler's threads may still be using Python objects, and would crash the process if the interpreter shut down.
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(0)


if __name__ == "__main__":
    main()
