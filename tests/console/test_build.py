"""The source of the console passes its type check and lint, and the files in the package are built from it."""

import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
STATIC = Path("src/ringward/api/rest/console/static")


@pytest.mark.extended
@pytest.mark.timeout(900)
def test_the_source_is_clean_and_the_built_files_are_current(tmp_path):
    npm = shutil.which("npm") or pytest.fail("npm is not on the PATH; install Node.js 26 or newer")
    shutil.copytree(ROOT / "console", tmp_path / "console", ignore=shutil.ignore_patterns("node_modules"))
    shutil.copytree(ROOT / STATIC, tmp_path / STATIC)
    shutil.copytree(ROOT / "examples", tmp_path / "examples")
    for arguments in (["ci", "--prefer-offline"], ["run", "check"]):
        done = subprocess.run([npm, *arguments], cwd=tmp_path / "console", capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr


def test_the_lock_file_names_no_registry():
    assert '"resolved"' not in (ROOT / "console" / "package-lock.json").read_text(encoding="utf-8")
