"""Unpacks earlier releases from the repository's history, to run them beside the current code."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

FIRST_RELEASE = "dc732357adea41f74fb35a8c72b4f61631b03962"
PREVIOUS_RELEASE = "920f6341d13e778da374cb5522840f4fe60001e4"
LAST_RELEASE = "e3069bca17104cd503d969a3d44fbec46b5d8658"

_ROOT = Path(__file__).parents[2]


def program_of(commit: str, folder: Path) -> str:
    """Unpack a commit into a new folder, and return the code for ``python -c`` that runs its ``ringward``.

    It uses the installed dependencies, and the grpcio transport, since the native one is not built.
    """
    archive = subprocess.run(["git", "archive", commit], cwd=_ROOT, capture_output=True, check=False)
    if archive.returncode and not os.environ.get("CI"):
        pytest.skip(f"this checkout lacks commit {commit}; run git fetch --unshallow")
    assert archive.returncode == 0, f"cannot read {commit}; try git fetch --unshallow: {archive.stderr.decode()}"
    folder.mkdir()
    subprocess.run(["tar", "-xf", "-"], cwd=folder, input=archive.stdout, check=True)
    if not (folder / "src").exists():  # the first release has its packages at the top
        return f"import sys; sys.path.insert(0, {str(folder)!r}); from cli.main import main; main()"
    path = str(folder / "src")
    return (
        f"import sys; sys.path.insert(0, {path!r}); import ringward; assert ringward.__file__.startswith({path!r});"
        " from ringward.cli.main import main; main()"
    )
