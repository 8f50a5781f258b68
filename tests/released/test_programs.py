"""Runs the example programs of each release on the current code.

A new program also runs on its own release, which proves it correct. Neither changes later, so that is not repeated.

A program is a Bash or Python file that exits with 0 if all is well. It starts in an empty folder, with a new node at
``$GRPC``, ``$REST`` and ``$METRICS``, which is also the current context of ``ringward``. In Bash, any failing command
ends it, and ``exits CODE COMMAND…`` and ``prints PATTERN COMMAND…`` assert.

A program that names one of these variables gets it: ``$DATABASE`` is the address of an empty PostgreSQL database,
``$GO_CLIENT`` the folder of the Go module, and ``$TYPESCRIPT_CLIENT`` the packed npm package. ``$PORTS`` has four
unused ports.
"""

import json
import os
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from ringward.local.postgres_server import programs_folder
from tests.support import releases, toolchains
from tests.support.forked_command import forked_ringward
from tests.support.forking import ROOT
from tests.support.processes import free_ports
from tests.support.programs import RINGWARD, read_until, started
from tests.support.typescript_projects import TOOLS, pack

HERE = Path(__file__).parent
PROGRAMS = sorted(str(path.relative_to(HERE)) for path in HERE.glob("[0-9]*/*") if path.is_file())
CURRENT = ""
IN_CI = ("0.1.0-1", "0.1.0-2", *list(releases.RELEASES)[-2:])  # the oldest and the newest
ASSERTIONS = """
exits() { local code=0; "${@:2}" || code=$?; test "$code" = "$1"; }
prints() { local output; output=$("${@:2}"); grep -Eq -- "$1" <<<"$output"; }
"""


def code_of(release):
    return releases.program_of(release) if release else RINGWARD


@contextmanager
def node_of(release, home):
    """Yield the variables with the addresses of a new node."""
    grpc, rest, metrics = free_ports(3)
    ports = (f"--grpc-port={grpc}", f"--http-port={rest}", "--metrics-enabled", f"--metrics-port={metrics}")
    options = ("--server-host=127.0.0.1", "--database-engine=memory", "--log-level=error")
    with started("serve", *ports, *options, home=home, code=code_of(release)) as process:
        read_until(process, "gRPC")
        yield {
            "GRPC": f"127.0.0.1:{grpc}",
            "REST": f"http://127.0.0.1:{rest}",
            "METRICS": f"http://127.0.0.1:{metrics}",
        }


def needs(program, *variables):
    return any(f"${name}" in (HERE / program).read_text() for name in variables)


def client_variables(program, sdk, home):
    """Return the variables for a program in Go or TypeScript."""
    if needs(program, "GO_CLIENT"):
        settings = toolchains.run(
            "go", "env", "-json", "GOCACHE", "GOFLAGS", "GOMODCACHE", "GOPATH", "GOPROXY", "GOSUMDB"
        )
        return json.loads(settings.stdout) | {"GO_CLIENT": str(sdk / "go")}
    if needs(program, "TYPESCRIPT_CLIENT"):
        toolchains.built(toolchains.TYPESCRIPT_DRIVER)  # installs the compiler
        package = shutil.copytree(
            sdk / "typescript", home / ".client", ignore=shutil.ignore_patterns("node_modules", "*.tgz")
        )
        (package / "node_modules").symlink_to(TOOLS.parent)
        return {"TYPESCRIPT_CLIENT": str(pack(package))}
    return {}


def run(program, *, release, home, addresses):
    """Run a program with the command and the client of a release."""
    sdk = (releases.source_of(release) if release else ROOT) / "sdk"
    path = (home / ".bin", Path(sys.executable).parent, os.environ["PATH"], programs_folder())
    script = ASSERTIONS
    if program.endswith(".sh") and release != "0.1.0-1":  # which has no client commands
        script += 'ringward context set test --address "$GRPC"; ringward context use test\n'
    script += 'set -x; source "$0"' if program.endswith(".sh") else 'exec python "$0"'
    variables = {
        "HOME": str(home),
        "PATH": os.pathsep.join(map(str, path)),
        # A release's command starts some processes of its own, which must run the same release.
        "PYTHONPATH": os.pathsep.join(map(str, (sdk / "python", *([sdk.parent / "src"] if release else ())))),
        **client_variables(program, sdk, home),
    }
    command = ["bash", "-euo", "pipefail", "-c", script, HERE / program]
    with forked_ringward(home / ".bin", code_of(release)):
        done = subprocess.run(
            command, cwd=home, env=variables | addresses, input="", capture_output=True, text=True, check=False
        )
    if done.returncode:
        pytest.fail(f"{done.stdout[-4000:]}\n{done.stderr[-4000:]}", pytrace=False)


def case(program, on):
    is_extended = on == "own-release" or (on == "new-server" and program.endswith(".sh"))
    is_extended |= needs(program, "DATABASE", "GO_CLIENT", "TYPESCRIPT_CLIENT")
    is_extended |= Path(program).parent.name not in IN_CI
    return pytest.param(program, on, marks=pytest.mark.extended if is_extended else pytest.mark.slow)


def unproven_programs():
    """Return those of the newest release, and those that aren't committed yet."""
    listing = ["git", "ls-tree", "-r", "--name-only", "HEAD"]
    committed = subprocess.run(listing, cwd=HERE, capture_output=True, text=True, check=False).stdout.split()
    return [each for each in PROGRAMS if Path(each).parent.name == releases.NEWEST or each not in committed]


CASES = [case(program, on) for program in PROGRAMS for on in ("new-server", "current")]
CASES += [case(program, "own-release") for program in unproven_programs()]


@pytest.mark.parametrize(("program", "on"), CASES)
def test_a_released_program_works(program, on, tmp_path, request):
    release = Path(program).parent.name
    with node_of(release if on == "own-release" else CURRENT, tmp_path) as addresses:
        if needs(program, "DATABASE"):
            uri = addresses["DATABASE"] = request.getfixturevalue("database")
            request.getfixturevalue("databases").server.execute("DROP SCHEMA ringward CASCADE", uri.rpartition("/")[2])
        if needs(program, "PORTS"):
            addresses["PORTS"] = " ".join(map(str, free_ports(4)))
        run(program, release=CURRENT if on == "current" else release, home=tmp_path, addresses=addresses)


@pytest.mark.slow
def test_each_program_is_as_it_was_first_committed():
    def git(*words):
        return subprocess.run(["git", *words], cwd=ROOT, capture_output=True, text=True, check=True).stdout

    added = git("log", "--format=", "--raw", "--no-abbrev", "--no-renames", "--diff-filter=A", "--", f"{HERE}/[0-9]*")
    first = {path: checksum for *_, checksum, _, path in map(str.split, added.splitlines())}
    kept = {path: checksum for path, checksum in first.items() if (ROOT / path).exists()}
    assert kept
    assert {path: git("hash-object", path).strip() for path in kept} == kept
