"""``make`` replaces a wrong ``.venv``, and keeps a good one."""

import os
import subprocess
import sys

import pytest

from tests.support.programs import ROOT

pytestmark = pytest.mark.extended  # creating an environment takes seconds


def pose_as(file, version):
    """Make a file run this Python, posing as another version. It prints its arguments instead of making a .venv."""
    code = f"import sys; sys.version_info = {version}; sys._base_executable = '/bin/echo'; $2"
    file.write_text(f"#!/bin/sh\nexec '{sys.executable}' -c \"{code}\"\n")
    file.chmod(0o755)


def ensure(folder, *python):
    variables = {"PATH": f"{folder}:{os.environ['PATH']}"}
    command = [ROOT / ".ci" / "ensure-venv", *python]
    return subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, check=False)


@pytest.fixture
def venv(tmp_path):
    """An environment that was made while ``python3`` was 3.15."""
    pose_as(tmp_path / "python3", (3, 15))
    (tmp_path / "python3.14").symlink_to(sys.executable)
    ensure(tmp_path).check_returncode()
    (tmp_path / ".venv" / "mark").touch()
    return tmp_path / ".venv"


def test_an_environment_is_kept_until_another_usable_python_is_asked_for(venv):
    for python, code in (((), 0), ((sys.executable,), 0), ((".venv/bin/python",), 0), (("pyhton",), 1)):
        assert ensure(venv.parent, *python).returncode == code
        assert (venv / "mark").exists()
    replaced = ensure(venv.parent, "python3")
    assert ("another Python" in replaced.stderr, replaced.stdout) == (True, "-m venv .venv\n")


def test_a_newer_python_is_used_if_there_is_no_other_and_an_older_one_is_refused(tmp_path):
    for name in ("python3.14", "python3", "python3.15"):
        pose_as(tmp_path / name, (3, 13))
    refused = ensure(tmp_path)
    assert (refused.returncode, "Python 3.14 or newer" in refused.stderr) == (1, True)
    pose_as(tmp_path / "python3.15", (3, 15))
    assert ensure(tmp_path).stdout == "-m venv .venv\n"


def test_a_broken_or_moved_environment_is_replaced(venv):
    (venv / "bin" / "python").unlink()
    assert "broken" in ensure(venv.parent).stderr
    (venv / "bin" / "ringward").write_text("#!/elsewhere/.venv/bin/python\n")
    assert "another folder" in ensure(venv.parent).stderr
    assert (venv / "bin" / "python").exists()
