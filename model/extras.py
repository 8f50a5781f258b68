"""Builds the command that installs an optional part of the project."""

from __future__ import annotations

import shlex
import sys
from pathlib import Path


def install_command(extra: str) -> str:
    """The shell command that adds an extra of ``pyproject.toml`` to this environment.

    It names the checkout if the program runs from one, and a placeholder for it otherwise.
    """
    root = Path(__file__).resolve().parents[1]
    source = ("-e", f"{root}[{extra}]") if (root / "pyproject.toml").is_file() else (f"PATH-TO-CHECKOUT[{extra}]",)
    return shlex.join((sys.executable, "-m", "pip", "install", *source))
