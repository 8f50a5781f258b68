"""The plugin that runs a test alone, in a pytest process of its own."""

import os
import subprocess
import sys

import pytest

from tests.support.patience import PATIENCE_S
from tests.support.programs import ROOT

TESTS = """
import time, pytest
from pathlib import Path

@pytest.mark.parametrize("name", [*"abcde", pytest.param("X", marks=pytest.mark.alone), *"fghijklmn"])
def test_it(name):
    for pause_s in (0.2, 0):
        with Path("order").open("a") as file:
            file.write(name)
        time.sleep(pause_s)
"""


@pytest.mark.extended
def test_no_test_runs_beside_a_marked_one(tmp_path):
    (tmp_path / "test_it.py").write_text(TESTS)
    plugins = ["--disable-plugin-autoload", "-p", "xdist.plugin", "-p", "tests.support.alone"]
    command = [sys.executable, "-m", "pytest", *plugins, "-n", "3", f"--basetemp={tmp_path / 'run'}"]
    subprocess.run(command, cwd=tmp_path, env=os.environ | {"PYTHONPATH": str(ROOT)}, check=True, timeout=PATIENCE_S)
    before, between, after = (tmp_path / "order").read_text().split("X")
    assert between == ""
    assert set(before).isdisjoint(after)
    assert len(before + after) == 28
