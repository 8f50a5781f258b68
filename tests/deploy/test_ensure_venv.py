"""``make`` replaces a wrong ``.venv``, and keeps a good one."""

import os
import subprocess
import sys

import pytest

from tests.support.programs import ROOT

pytestmark = pytest.mark.extended  # creating an environment takes seconds

# This Python, posing as one that lacks wheels.
NEWER = f"""#!/bin/sh
exec '{sys.executable}' -c "import sys; sys.version_info = (3, 15); sys._base_executable = '/bin/echo'; $2"
"""


def ensure(folder, *python):
    variables = {"PATH": f"{folder}:{os.environ['PATH']}"}
    command = [ROOT / ".ci" / "ensure-venv", *python]
    return subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, check=False)


@pytest.fixture
def venv(tmp_path):
    """An environment that was made while ``python3`` lacked wheels."""
    (tmp_path / "python3").write_text(NEWER)
    (tmp_path / "python3").chmod(0o755)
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


def test_a_broken_or_moved_environment_is_replaced(venv):
    (venv / "bin" / "python").unlink()
    assert "broken" in ensure(venv.parent).stderr
    (venv / "bin" / "ringward").write_text("#!/elsewhere/.venv/bin/python\n")
    assert "another folder" in ensure(venv.parent).stderr
    assert (venv / "bin" / "python").exists()
