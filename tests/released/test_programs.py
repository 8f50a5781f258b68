"""Runs the example programs of each release on that release, which proves them correct, and on the current code.

A program is a Bash or Python file that exits with 0 if all is well. It starts in an empty folder, with a new node at
``$GRPC``, ``$REST`` and ``$METRICS``, which is also the current context of ``ringward``. In Bash, any failing command
ends it, and ``exits CODE COMMAND…`` and ``prints PATTERN COMMAND…`` assert. A program named ``upgraded_…`` runs on its
own release first, and then again on the data that it has left.

A program that names one of these variables gets it: ``$DATABASE`` is the address of an empty PostgreSQL database,
``$GO_CLIENT`` the folder of the Go module, and ``$TYPESCRIPT_CLIENT`` the packed npm package. ``$PORTS`` has four
unused ports.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from ringward.local.postgres_server import programs_folder
from tests.support import releases, toolchains
from tests.support.forking import ROOT
from tests.support.processes import free_ports
from tests.support.programs import RINGWARD, read_until, started
from tests.support.typescript_projects import TOOLS, pack

HERE = Path(__file__).parent
COMMITS = {
    "0.1.0-1": releases.FIRST_RELEASE,
    "0.1.0-2": releases.PREVIOUS_RELEASE,
    "0.1.0-3": releases.LAST_RELEASE,
    "0.2.0": releases.RELEASE_0_2,
    "0.3.0": releases.RELEASE_0_3,
    "0.4.0": releases.RELEASE_0_4,
    "0.5.0": releases.RELEASE_0_5,
    "0.6.0": releases.RELEASE_0_6,
    "0.7.0": releases.RELEASE_0_7,
}
PROGRAMS = sorted(str(path.relative_to(HERE)) for path in HERE.glob("[0-9]*/*") if path.is_file())
CURRENT = ""
KNOWN_BREAKS = {  # the one failure that a program reports on the current code; each is in docs/reference/upgrades.md
    # Checks rows one by one after get_queryset(), which by then has had to choose between view and change.
    "0.3.0/django_views.py": "post /documents/each/ as guest: [], expected [1]",
}
ASSERTIONS = """
exits() { local code=0; "${@:2}" || code=$?; test "$code" = "$1"; }
prints() { local output; output=$("${@:2}"); grep -Eq -- "$1" <<<"$output"; }
"""


def code_of(commit):
    return releases.program_of(commit) if commit else RINGWARD


@contextmanager
def node_of(commit, home):
    """Yield the variables with the addresses of a new node."""
    grpc, rest, metrics = free_ports(3)
    ports = (f"--grpc-port={grpc}", f"--http-port={rest}", "--metrics-enabled", f"--metrics-port={metrics}")
    options = ("--server-host=127.0.0.1", "--database-engine=memory", "--log-level=error")
    with started("serve", *ports, *options, home=home, code=code_of(commit)) as process:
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
        settings = toolchains.run("go", "env", "-json", "GOCACHE", "GOMODCACHE", "GOPATH", "GOPROXY", "GOSUMDB")
        return json.loads(settings.stdout) | {"GO_CLIENT": str(sdk / "go")}
    if needs(program, "TYPESCRIPT_CLIENT"):
        toolchains.built(toolchains.TYPESCRIPT_DRIVER)  # installs the compiler
        package = shutil.copytree(
            sdk / "typescript", home / ".client", ignore=shutil.ignore_patterns("node_modules", "*.tgz")
        )
        (package / "node_modules").symlink_to(TOOLS.parent)
        return {"TYPESCRIPT_CLIENT": str(pack(package))}
    return {}


def run(program, *, commit, home, addresses):
    """Run a program with the command and the client of a commit."""
    ringward = home / ".bin" / "ringward"
    ringward.parent.mkdir(exist_ok=True)
    ringward.write_text(f'#!/bin/sh\nexec python -c {shlex.quote(code_of(commit))} "$@"\n')
    ringward.chmod(0o755)
    sdk = (releases.source_of(commit) if commit else ROOT) / "sdk"
    path = (ringward.parent, Path(sys.executable).parent, os.environ["PATH"], programs_folder())
    script = ASSERTIONS
    if program.endswith(".sh") and commit != releases.FIRST_RELEASE:  # which has no client commands
        script += 'ringward context set test --address "$GRPC"; ringward context use test\n'
    script += 'set -x; source "$0"' if program.endswith(".sh") else 'exec python "$0"'
    variables = {
        "HOME": str(home),
        "PATH": os.pathsep.join(map(str, path)),
        "PYTHONPATH": str(sdk / "python"),
        **client_variables(program, sdk, home),
    }
    command = ["bash", "-euo", "pipefail", "-c", script, HERE / program]
    done = subprocess.run(
        command, cwd=home, env=variables | addresses, input="", capture_output=True, text=True, check=False
    )
    if commit == CURRENT and program in KNOWN_BREAKS:
        assert [line for line in done.stderr.splitlines() if ", expected " in line] == [KNOWN_BREAKS[program]]
    elif done.returncode:
        pytest.fail(f"{done.stdout[-4000:]}\n{done.stderr[-4000:]}", pytrace=False)


def case(program, on):
    is_extended = on == "own-release" or (on == "new-server" and program.endswith(".sh"))
    is_extended |= needs(program, "DATABASE", "GO_CLIENT", "TYPESCRIPT_CLIENT")
    return pytest.param(program, on, marks=pytest.mark.extended if is_extended else pytest.mark.slow)


@pytest.mark.parametrize(
    ("program", "on"), [case(program, on) for program in PROGRAMS for on in ("own-release", "new-server", "current")]
)
def test_a_released_program_works(program, on, tmp_path, request):
    release = COMMITS[Path(program).parent.name]
    with node_of(release if on == "own-release" else CURRENT, tmp_path) as addresses:
        if needs(program, "DATABASE"):
            uri = addresses["DATABASE"] = request.getfixturevalue("database")
            request.getfixturevalue("databases").server.execute("DROP SCHEMA ringward CASCADE", uri.rpartition("/")[2])
        if needs(program, "PORTS"):
            addresses["PORTS"] = " ".join(map(str, free_ports(4)))
        if Path(program).name.startswith("upgraded_"):
            run(program, commit=release, home=tmp_path, addresses=addresses)
        run(program, commit=CURRENT if on == "current" else release, home=tmp_path, addresses=addresses)


@pytest.mark.slow
def test_each_program_is_as_it_was_first_committed():
    def git(*words):
        return subprocess.run(["git", *words], cwd=ROOT, capture_output=True, text=True, check=True).stdout

    added = git("log", "--format=", "--raw", "--no-abbrev", "--no-renames", "--diff-filter=A", "--", f"{HERE}/[0-9]*")
    first = {path: checksum for *_, checksum, _, path in map(str.split, added.splitlines())}
    assert first
    assert {path: git("hash-object", path).strip() for path in first if (ROOT / path).exists()} == first
