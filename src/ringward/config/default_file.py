"""Finds the configuration file in ``config/``, for commands that are given none.

Permify finds a file there under many names. Each of them is read or stops the command, since a file that is overlooked
may be the one that turns authentication on. Only a file that names none of our sections belongs to another program.
"""

from __future__ import annotations

import re
import stat
from pathlib import Path
from typing import NamedTuple

from ringward.config.settings_table import SETTINGS_BY_KEY
from ringward.model.errors import InvalidRequest
from ringward.text.encoding import decode_text
from ringward.text.limits import read_limited
from ringward.text.located_yaml import YamlMap, read_yaml

_READ_NAMES = ("config.yaml", "config.yml")
_OTHER_EXTENSIONS = ("json", "toml", "properties", "props", "prop", "hcl", "tfvars", "dotenv", "env", "ini")
FILE_NAMES = (*_READ_NAMES, *(f"config.{extension}" for extension in _OTHER_EXTENSIONS), "config")
"""The names that are looked for, in order. deploy/Dockerfile links each of them."""

_SECTIONS = frozenset(key.partition(".")[0] for key in SETTINGS_BY_KEY)


class ChosenFile(NamedTuple):
    """The configuration file to read, if any, a problem for each other file that may have settings, and warnings."""

    path: Path | None
    problems: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


def choose_file(named: Path | None, folder: Path = Path()) -> ChosenFile:
    """Return the named file, or else config/config.yaml below the folder, or else config/config.yml."""
    if named:
        return ChosenFile(named)
    chosen = None
    problems = []
    warnings = []
    for path in (folder / "config" / name for name in FILE_NAMES):
        try:
            is_regular = stat.S_ISREG(path.stat().st_mode)  # is_file() hides all errors
        except FileNotFoundError, NotADirectoryError:
            continue
        except OSError:
            if chosen:
                continue
            is_regular = True  # it may exist, so reading it must fail
        # Many applications have a config/config.yml or config.json of their own, and run Ringward in their folder.
        if is_regular and path.name != "config.yaml" and not _may_have_sections(path):
            warnings.append(f"{path}: ignored, since it has none of Ringward's sections, such as server or authn")
        elif reason := _reason_to_ignore(path, chosen=chosen, is_regular=is_regular):
            problems.append(f"{path}: would be ignored, since {reason}; remove it, or name a file with --config")
        else:
            chosen = path
    return ChosenFile(chosen, tuple(problems), tuple(warnings))


def _reason_to_ignore(path: Path, *, chosen: Path | None, is_regular: bool) -> str:
    if chosen:
        return f"{chosen} is read"
    if not is_regular:  # Docker mounts a folder in place of a missing file
        return "it is not a regular file"
    if path.name not in _READ_NAMES:
        return f"only {' and '.join(_READ_NAMES)} are read by default"
    return ""


def _may_have_sections(path: Path) -> bool:
    """Return False only if it is certain that the file has no section of the settings."""
    try:
        text = decode_text(read_limited(path))
    except InvalidRequest, OSError, ValueError:
        return True
    try:
        root = read_yaml(text, name=str(path))
    except InvalidRequest:
        root = None
    if isinstance(root, YamlMap):
        return any(key.lower().partition(".")[0].strip() in _SECTIONS for key in root.entries)
    # Without a map, any word of the text may have been meant as a key, or be part of a variable's name.
    return not _SECTIONS.isdisjoint(re.findall(r"[a-z]+", text.lower()))
