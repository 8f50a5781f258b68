"""Builds and installs packages of the working tree, outside the checkout."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.support.programs import ROOT

RUST = {  # as of `make setup`, whose compiled crates are used again
    "CARGO_TARGET_DIR": os.environ.get("CARGO_TARGET_DIR", str(ROOT / "native" / "target")),
    "PYO3_PYTHON": sys.executable,
    "PATH": f"{os.environ['PATH']}:{Path.home()}/.cargo/bin",
}
INSTALL_TIMEOUT_S = 900  # for one command that downloads or builds


def _attempt(*command, **environment):
    variables = os.environ | environment
    return subprocess.run(
        command, capture_output=True, text=True, env=variables, cwd="/", check=False, timeout=INSTALL_TIMEOUT_S
    )


def run(*command, **environment):
    done = _attempt(*command, **environment)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def pip(*arguments, python=sys.executable, native=False):
    wanted = "1" if native else "0"
    run(python, "-m", "pip", "--quiet", "--disable-pip-version-check", *arguments, RINGWARD_NATIVE=wanted, **RUST)


def install(environment, *arguments):
    """Install into a virtual environment with uv, which has cached the libraries in `make setup`, or else with pip."""
    python = str(environment / "bin" / "python")
    uv = Path(sys.executable).with_name("uv")
    if _attempt(uv, "pip", "install", "--python", python, *arguments).returncode != 0:
        pip("--python", python, "install", "--no-compile", *arguments)  # uv's settings may name no registry here


def committed_copy(folder):
    """The working tree as a repository of its own, with what is not committed yet."""
    files = run("git", "-C", str(ROOT), "ls-files", "--cached", "--others", "--exclude-standard", "-z").split("\0")
    for name in filter(None, files):
        if (ROOT / name).is_symlink() or (ROOT / name).exists():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / name, folder / name, follow_symlinks=False)
    git = ("git", "-C", str(folder), "-c", "user.name=test", "-c", "user.email=test@example.com")
    run(*git, "init", "--quiet")
    run(*git, "add", "--all")
    run(*git, "commit", "--quiet", "--no-verify", "--message", "all")
    return folder
