"""Finds the version and the origin of the installed package."""

from __future__ import annotations

import json
import shlex
import sys
from importlib.metadata import PackageNotFoundError, distribution
from pathlib import Path
from urllib.parse import unquote, urlsplit

# Not read from the metadata, which is stale in an editable installation after a `git pull`.
_VERSION = "0.10.0"


def installed_version() -> str:
    """Return the version of this code."""
    return _VERSION


def install_command(extra: str) -> str:
    """Return the command that adds an extra to this installation, from the folder that it was installed from.

    Ringward is in no package index, so with its name alone pip would fetch somebody else's package.
    """
    pip = [sys.executable, "-m", "pip", "install"]
    try:
        origin = json.loads(distribution("ringward").read_text("direct_url.json") or "{}")  # PEP 610
    except PackageNotFoundError:
        origin = {}
    folder = Path(unquote(urlsplit(origin.get("url", "")).path))
    if "dir_info" not in origin or not (folder / "pyproject.toml").is_file():
        return f"{shlex.join([*pip, f'.[{extra}]'])} in a checkout of Ringward"
    editable = ["-e"] if origin["dir_info"].get("editable") else []
    return shlex.join([*pip, *editable, f"{folder}[{extra}]"])
