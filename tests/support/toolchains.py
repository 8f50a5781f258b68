"""Builds the clients in TypeScript and Go, and runs their tools."""

import fcntl
import os
import subprocess

from tests.support.programs import ROOT

TYPESCRIPT, GO = ROOT / "sdk" / "typescript", ROOT / "sdk" / "go"
TYPESCRIPT_DRIVER, GO_DRIVER = "sdk/typescript/build/test/driver.js", "build/go-driver"


def run(*command, cwd=ROOT, env=None, check=True):
    """Run a program, with its errors in ``stdout``. env: further variables. check: assert that it succeeds."""
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    done = subprocess.run(command, cwd=cwd, env=os.environ | (env or {}), text=True, check=False, **streams)
    assert not (check and done.returncode), done.stdout
    return done


def built(target):
    """Bring a file of the Makefile up to date, one process at a time, and return its path."""
    with (ROOT / ".venv" / f"{os.path.basename(target)}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        run("make", "--no-print-directory", target)
    return ROOT / target
