"""The native transport's own tests, in Rust."""

from __future__ import annotations

import os
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

NATIVE = Path(__file__).parents[2] / "native"


@pytest.mark.extended
@pytest.mark.timeout(900)  # downloads and builds
def test_the_tests_in_rust_pass() -> None:
    rust = subprocess.run([".ci/require-rust"], cwd=NATIVE.parent, capture_output=True, text=True, check=False)
    if rust.returncode:
        pytest.skip(rust.stderr.strip())
    command = ["cargo", "test", "--locked", "--quiet", "--lib"]
    # PyO3 would look for a static library if Python is linked statically, but conda-forge ships only the shared one.
    version, folder = sysconfig.get_config_vars("VERSION", "LIBDIR")
    settings = Path(sys.prefix, "pyo3.txt")
    settings.write_text(f"version={version}\nshared=true\nlib_name=python{version}\nlib_dir={folder}\n")
    variables = os.environ | {"PYO3_CONFIG_FILE": str(settings), "LD_LIBRARY_PATH": folder}
    ran = subprocess.run(command, cwd=NATIVE, env=variables, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    assert "0 failed" in ran.stdout
