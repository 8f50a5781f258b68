"""Unpacks earlier releases from the repository's history, to run them beside the current code."""

from __future__ import annotations

import subprocess
import sys
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import grpc
import pytest

from tests.support.client import Client
from tests.support.extended import if_extended, if_slow
from tests.support.forking import ROOT
from tests.support.needs import NotOnThisMachine
from tests.support.programs import FORKED, read_until, started

NO_HISTORY = "this checkout lacks the commits of earlier releases (git fetch --unshallow)"

RELEASES = {
    "0.1.0-1": "dc732357adea41f74fb35a8c72b4f61631b03962",
    "0.1.0-2": "920f6341d13e778da374cb5522840f4fe60001e4",
    "0.1.0-3": "e3069bca17104cd503d969a3d44fbec46b5d8658",
    "0.2.0": "2f9b74c1886292b9879dcf062b56ed64bd8394e8",
    "0.3.0": "acbe86e771d57bb1228edd3c2d6f00fe73376e7d",
    "0.4.0": "dc1b24797cd4d40c4c32914099db2d4b2ca406ed",
    "0.5.0": "a2c490d32effd165b41192f33365eec821040592",
    "0.6.0": "44095668e61a412415f1db6b9b8caa18634572a8",
    "0.7.0": "3e7766cd0e2c02295f43960088791f1a6b2bdb4f",
    "0.8.0": "14f7387ab54f25eb1708abf4ee1db2eafdd615ea",
    "0.9.0": "c0d8d66c19c3eac6cbc0b980724b56d4dc88240f",
    "0.10.0": "2adf07c76a00681098c10393fd9f14db775c9e07",
}
"""The commit of each release, oldest first. Three had the version 0.1.0."""

NEWEST = list(RELEASES)[-1]


def since(oldest: str) -> pytest.MarkDecorator:
    """Run a test with each ``release`` from this one on. CI runs only the oldest and the newest."""
    names = list(RELEASES)
    earlier = names[names.index(oldest) : -1]
    return pytest.mark.parametrize("release", [*if_slow(*earlier[:1]), *if_extended(*earlier[1:]), NEWEST])


def source_of(release: str) -> Path:
    """Return the folder with the files of a release. It is unpacked on first use, and kept with its bytecode."""
    commit = RELEASES[release]
    folder = Path(sys.prefix, "releases", commit)
    if not folder.exists():
        _unpack(commit, folder)
    return folder


def program_of(release: str) -> str:
    """Return the code for ``python -c`` that runs the ``ringward`` of a release.

    It uses the installed dependencies, and the grpcio transport, since the native one is not built.
    """
    folder = source_of(release)
    if not (folder / "src").exists():  # the first release has its packages at the top
        return f"import sys; sys.path.insert(0, {str(folder)!r}); from cli.main import main; main()"
    path = str(folder / "src")
    code = (
        f"import sys; sys.path.insert(0, {path!r}); import ringward; assert ringward.__file__.startswith({path!r});"
        " from ringward.cli.main import main; main()"
    )
    FORKED[code] = path
    return code


@asynccontextmanager
async def node_running(release, home, engine, uri):
    options = ("--grpc-port=0", "--http-enabled=false", "--server-host=127.0.0.1", "--log-level=error")
    database = (f"--database-engine={engine}", f"--database-uri={uri}")
    with started("serve", *options, *database, home=home, code=release) as process:
        async with grpc.aio.insecure_channel(read_until(process, "gRPC").split()[1]) as channel:
            yield Client(channel)


def _unpack(commit: str, folder: Path) -> None:
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        raise NotOnThisMachine(NO_HISTORY)
    folder.parent.mkdir(exist_ok=True)
    with TemporaryDirectory(dir=folder.parent) as temporary:
        unpacked = Path(temporary, "code")
        unpacked.mkdir()
        subprocess.run(["tar", "-xf", "-"], cwd=unpacked, input=archive.stdout, check=True)
        with suppress(OSError):  # another worker was faster
            unpacked.rename(folder)
