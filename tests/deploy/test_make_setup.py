"""``make setup`` builds the native transport if an earlier run could not, as the banner promises."""

import os
import subprocess

import pytest

from tests.support.programs import ROOT


@pytest.mark.parametrize(
    ("arguments", "is_built", "builds"),
    [
        (["setup"], False, True),
        (["setup"], True, False),
        (["setup", "RINGWARD_NATIVE=0"], False, False),
        (["cluster"], False, False),
    ],
)
def test_only_setup_retries_a_missing_native_transport(tmp_path, arguments, is_built, builds):
    sources = ["requirements-dev.txt", "pyproject.toml", "setup.py", "native/Cargo.toml", "native/Cargo.lock"]
    built = ["src/ringward/_native.abi3.so"] if is_built else []
    for name in (*sources, *built, ".venv/.set-up"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    command = ["make", "--dry-run", "--file", ROOT / "Makefile", "--old-file", ".venv/.tools", *arguments]
    planned = subprocess.check_output(command, cwd=tmp_path, env={"PATH": os.environ["PATH"]}, text=True)
    assert ("building the native transport" in planned) is builds
