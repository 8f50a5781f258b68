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
BROKEN_BUILD = "echo 'error: linker not found'; exit 1"


class Checkout:
    """A checkout whose libraries are installed, on a machine without Rust."""

    def __init__(self, folder):
        self.folder = folder
        for name in ("bin", ".venv/bin", "src/ringward", "native"):
            (folder / name).mkdir(parents=True)
        for name in ("builds", "native/Cargo.lock"):
            (folder / name).touch()
        (folder / "native/Cargo.toml").write_text('rust-version = "1.100"\n')
        for name in ("Makefile", ".ci"):
            (folder / name).symlink_to(ROOT / name)
        for name in ("bash", "grep", "ln", "make", "rm", "touch"):
            (folder / "bin" / name).symlink_to(shutil.which(name))
        self.add_program(".venv/bin/python", PYTHON)
        self.add_program(".venv/bin/ringward", NODE)

    def add_program(self, name, script):
        (self.folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.folder / name).chmod(0o755)

    def install_rust(self, version="1.100.0", *, build="true"):
        self.add_program("bin/cargo", f'if [ "$1" = --version ]; then echo "cargo {version}"; else {build}; fi')
        self.add_program("bin/cc", "true")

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
    checkout.install_rust()
    first = checkout.make("run")
    second = checkout.make("run")
    assert "about a minute" in first.stderr
    assert "about a minute" not in second.stderr
    checkout.make("setup")
    assert (first.stdout, second.stdout, checkout.builds) == ("native\n", "native\n", 1)


@pytest.mark.parametrize(
    ("version", "removed", "said"),
    [
        ("1.100.0", "cargo", "Rust 1.100 or newer (https://rustup.rs), and none is installed."),
        ("1.99.1", None, "Rust 1.100 or newer (https://rustup.rs), and this machine has 1.99."),
        ("1.100.0", "cc", "a C compiler"),
    ],
)
def test_without_a_usable_toolchain_make_says_what_is_missing_and_goes_on(checkout, version, removed, said):
    checkout.install_rust(version, build=BROKEN_BUILD)
    if removed:
        (checkout.folder / "bin" / removed).unlink()
    ran = checkout.make("run")
    assert (ran.stdout, checkout.builds) == ("grpcio\n", 0)
    assert said in ran.stderr
    assert said in checkout.make("check-rust").stderr.partition("native/ is not checked")[2]
    assert said in checkout.make("setup", "RINGWARD_NATIVE=1", exit_code=2).stderr


def test_after_a_failed_build_run_uses_grpcio_and_only_setup_tries_again(checkout):
    checkout.install_rust(build=BROKEN_BUILD)
    failed = checkout.make("run")
    assert failed.stdout == "grpcio\n"
    assert "error: linker not found" in failed.stderr
    checkout.install_rust()
    assert "`make setup` tries again" in checkout.make("run").stderr
    assert checkout.builds == 1
    checkout.make("setup")
    assert checkout.make("run").stdout == "native\n"


def test_an_extension_that_is_older_than_its_sources_is_not_used(checkout):
    checkout.install_rust()
    checkout.make("setup")
    os.utime(checkout.folder / ".venv/.native", (1, 1))
    checkout.install_rust(build=BROKEN_BUILD)
    assert checkout.make("run").stdout == "grpcio\n"


def test_a_variable_skips_the_build_or_requires_it(checkout):
    checkout.install_rust(build=BROKEN_BUILD)
    checkout.make("setup", "RINGWARD_NATIVE=0")
    assert checkout.builds == 0
    assert checkout.make("run", "RINGWARD_NATIVE=1", exit_code=2).stdout == ""
