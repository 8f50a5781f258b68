"""``make run`` and ``make setup`` build the native transport if they can, once, and go on without it otherwise.

The Makefile and its script are real. setup.py, cargo and the node are stand-ins; test_bare_machine.py has none.
"""

import os
import shutil
import subprocess
import sys

import pytest

from tests.support.programs import ROOT

PYTHON = f"""
[ "$1" = setup.py ] || exec {sys.executable} "$@"
echo built >>builds
cargo || exit 1
touch "src/ringward/_native$({sys.executable} -c 'import sysconfig; print(sysconfig.get_config_var("EXT_SUFFIX"))')"
"""
NODE = 'set -- src/ringward/_native*; if [ -e "$1" ]; then echo native; else echo grpcio; fi'
BROKEN_CARGO = "echo 'error: linker not found'; exit 1"


class Checkout:
    """A checkout whose libraries are installed, on a machine without Rust."""

    def __init__(self, folder):
        self.folder = folder
        for name in ("bin", ".venv/bin", "src/ringward", "native"):
            (folder / name).mkdir(parents=True)
        for name in ("builds", "native/Cargo.toml", "native/Cargo.lock"):
            (folder / name).touch()
        for name in ("Makefile", ".ci"):
            (folder / name).symlink_to(ROOT / name)
        for name in ("bash", "grep", "ln", "make", "rm", "touch"):
            (folder / "bin" / name).symlink_to(shutil.which(name))
        self.add_program(".venv/bin/python", PYTHON)
        self.add_program(".venv/bin/ringward", NODE)

    def add_program(self, name, script):
        (self.folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.folder / name).chmod(0o755)

    def make(self, *arguments, exit_code=0):
        command = ["make", "--old-file=.venv/.running", "--old-file=.venv/.libraries", *arguments]
        variables = {"PATH": str(self.folder / "bin"), "HOME": str(self.folder)}
        done = subprocess.run(command, cwd=self.folder, env=variables, capture_output=True, text=True, check=False)
        assert done.returncode == exit_code, done.stderr
        return done

    @property
    def builds(self):
        return len((self.folder / "builds").read_text().split())


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)


def test_run_builds_once_as_soon_as_rust_is_installed(checkout):
    assert (checkout.make("run").stdout, checkout.builds) == ("grpcio\n", 0)
    checkout.add_program("bin/cargo", "true")
    first = checkout.make("run")
    second = checkout.make("run")
    assert "about a minute" in first.stderr
    assert "about a minute" not in second.stderr
    checkout.make("setup")
    assert (first.stdout, second.stdout, checkout.builds) == ("native\n", "native\n", 1)


def test_after_a_failed_build_run_uses_grpcio_and_only_setup_tries_again(checkout):
    checkout.add_program("bin/cargo", BROKEN_CARGO)
    failed = checkout.make("run")
    assert failed.stdout == "grpcio\n"
    assert "error: linker not found" in failed.stderr
    checkout.add_program("bin/cargo", "true")
    assert "`make setup` tries again" in checkout.make("run").stderr
    assert checkout.builds == 1
    checkout.make("setup")
    assert checkout.make("run").stdout == "native\n"


def test_an_extension_that_is_older_than_its_sources_is_not_used(checkout):
    checkout.add_program("bin/cargo", "true")
    checkout.make("setup")
    os.utime(checkout.folder / ".venv/.native", (1, 1))
    checkout.add_program("bin/cargo", BROKEN_CARGO)
    assert checkout.make("run").stdout == "grpcio\n"


def test_a_variable_skips_the_build_or_requires_it(checkout):
    checkout.add_program("bin/cargo", BROKEN_CARGO)
    checkout.make("setup", "RINGWARD_NATIVE=0")
    assert checkout.builds == 0
    assert checkout.make("run", "RINGWARD_NATIVE=1", exit_code=2).stdout == ""
