"""Runs the example programs of each release on that release, which proves them correct, and on the current code.

A program is a Bash or Python file that exits with 0 if all is well. It starts in an empty folder, with a new node at
``$GRPC``, ``$REST`` and ``$METRICS``, which is also the current context of ``ringward``. In Bash, any failing command
ends it, and ``exits CODE COMMAND…`` and ``prints PATTERN COMMAND…`` assert. A program named ``upgraded_…`` runs on its
own release first, and then again on the data that it has left.
"""

import os
import shlex
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support import releases
from tests.support.forking import ROOT
from tests.support.processes import free_ports
from tests.support.programs import RINGWARD, read_until, started

HERE = Path(__file__).parent
COMMITS = {
    "0.1.0-1": releases.FIRST_RELEASE,
    "0.1.0-2": releases.PREVIOUS_RELEASE,
    "0.1.0-3": releases.LAST_RELEASE,
    "0.2.0": releases.RELEASE_0_2,
    "0.3.0": releases.RELEASE_0_3,
    "0.4.0": releases.RELEASE_0_4,
    "0.5.0": releases.RELEASE_0_5,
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


def run(program, *, commit, home, addresses):
    """Run a program with the command and the client of a commit."""
    script = f'{ASSERTIONS}\nringward() {{ python -c {shlex.quote(code_of(commit))} "$@"; }}\n'
    if program.endswith(".sh") and commit != releases.FIRST_RELEASE:  # which has no client commands
        script += 'ringward context set test --address "$GRPC"; ringward context use test\n'
    script += 'set -x; source "$0"' if program.endswith(".sh") else 'exec python "$0"'
    variables = {
        "HOME": str(home),
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "PYTHONPATH": str((releases.source_of(commit) if commit else ROOT) / "sdk" / "python"),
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
    return pytest.param(program, on, marks=pytest.mark.extended if is_extended else pytest.mark.slow)


@pytest.mark.parametrize(
    ("program", "on"), [case(program, on) for program in PROGRAMS for on in ("own-release", "new-server", "current")]
)
def test_a_released_program_works(program, on, tmp_path):
    release = COMMITS[Path(program).parent.name]
    with node_of(release if on == "own-release" else CURRENT, tmp_path) as addresses:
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
