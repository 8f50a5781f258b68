"""Finds the configuration file in ``config/``, for commands that are given none.

Permify finds a file there under many names. Each of them is read or causes a warning, since a file that is overlooked
may be the one that turns authentication on.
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
    """The configuration file to read, if any, and a warning for each file that is ignored."""

    path: Path | None
    warnings: tuple[str, ...] = ()


def choose_file(named: Path | None, folder: Path = Path()) -> ChosenFile:
    """Return the named file, or else config/config.yaml below the folder, or else config/config.yml."""
    if named:
        return ChosenFile(named)
    chosen = None
    warnings = []
    for path in (folder / "config" / name for name in FILE_NAMES):
        try:
            is_regular = stat.S_ISREG(path.stat().st_mode)  # is_file() hides all errors since Python 3.14
        except (FileNotFoundError, NotADirectoryError):
            continue
        except OSError:
            if chosen:
                continue
            is_regular = True  # it may exist, so reading it must fail
        if reason := _reason_to_ignore(path, chosen=chosen, is_regular=is_regular):
            warnings.append(f"{path}: ignored, since {reason}")
        else:
            chosen = path
    return ChosenFile(chosen, tuple(warnings))


def _reason_to_ignore(path: Path, *, chosen: Path | None, is_regular: bool) -> str:
    if chosen:
        return f"{chosen} is read"
    if not is_regular:  # Docker mounts a folder in place of a missing file
        return "it is not a regular file"
    if path.name not in _READ_NAMES:
        return f"only {' and '.join(_READ_NAMES)} are read; if it has settings for Ringward, move them there"
    # Many applications have a config/config.yml of their own, and run Ringward in their folder.
    if path.name == "config.yml" and not _may_have_sections(path):
        return "it has none of Ringward's sections, such as server or authn"
    return ""


def _may_have_sections(path: Path) -> bool:
    """Return False only if it is certain that the file has no section of the settings."""
    try:
        text = decode_text(read_limited(path))
    except (InvalidRequest, OSError, ValueError):
        return True
    try:
        root = read_yaml(text, name=str(path))
    except InvalidRequest:
        root = None
    if isinstance(root, YamlMap):
        return any(key.lower().partition(".")[0].strip() in _SECTIONS for key in root.entries)
    # Without a map, any word of the text may have been meant as a key.
    return not _SECTIONS.isdisjoint(re.findall(r"\w+", text.lower()))
