"""Unpacks earlier releases from the repository's history, to run them beside the current code."""

from __future__ import annotations

import os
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
from tests.support.programs import FORKED, read_until, started

FIRST_RELEASE = "dc732357adea41f74fb35a8c72b4f61631b03962"
PREVIOUS_RELEASE = "920f6341d13e778da374cb5522840f4fe60001e4"
LAST_RELEASE = "e3069bca17104cd503d969a3d44fbec46b5d8658"
RELEASE_0_2 = "2f9b74c1886292b9879dcf062b56ed64bd8394e8"
RELEASE_0_3 = "acbe86e771d57bb1228edd3c2d6f00fe73376e7d"
RELEASE_0_4 = "dc1b24797cd4d40c4c32914099db2d4b2ca406ed"
RELEASE_0_5 = "a2c490d32effd165b41192f33365eec821040592"
RELEASE_0_6 = "44095668e61a412415f1db6b9b8caa18634572a8"
RELEASE_0_7 = "3e7766cd0e2c02295f43960088791f1a6b2bdb4f"

since_0_2 = pytest.mark.parametrize(
    "release",
    [*if_slow(RELEASE_0_2), RELEASE_0_3, *if_slow(RELEASE_0_4), *if_extended(RELEASE_0_5, RELEASE_0_6, RELEASE_0_7)],
    ids=["0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0"],
)
"""Runs a test with the commit of each of these releases."""


def source_of(commit: str) -> Path:
    """Return the folder with the files of a commit. It is unpacked on first use, and kept with its bytecode."""
    folder = Path(sys.prefix, "releases", commit)
    if not folder.exists():
        _unpack(commit, folder)
    return folder


def program_of(commit: str) -> str:
    """Return the code for ``python -c`` that runs the ``ringward`` of a commit.

    It uses the installed dependencies, and the grpcio transport, since the native one is not built.
    """
    folder = source_of(commit)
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
    if archive.returncode and not os.environ.get("CI"):
        pytest.skip(f"this checkout lacks commit {commit}; run git fetch --unshallow")
    assert archive.returncode == 0, f"cannot read {commit}; try git fetch --unshallow: {archive.stderr.decode()}"
    folder.parent.mkdir(exist_ok=True)
    with TemporaryDirectory(dir=folder.parent) as temporary:
        unpacked = Path(temporary, "code")
        unpacked.mkdir()
        subprocess.run(["tar", "-xf", "-"], cwd=unpacked, input=archive.stdout, check=True)
        with suppress(OSError):  # another worker was faster
            unpacked.rename(folder)
