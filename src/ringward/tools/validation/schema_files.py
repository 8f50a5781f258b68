"""Finds and reads the ``.perm`` files of a schema, and finds validation files."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable, Iterator

from ringward.tools.documents.documents import STANDARD_INPUT, UnusableFile, read_document
from ringward.tools.schemas.composition import SchemaFile


def read_schema_files(sources: Iterable[str]) -> list[SchemaFile]:
    """Read the files of ``schema_paths``, or raise UnusableFile."""
    return [SchemaFile(each.place, each.text) for each in map(read_document, schema_paths(sources))]


def schema_paths(sources: Iterable[str]) -> list[str]:
    """Return the paths of the sources, sorted and each file once; a folder stands for the ``.perm`` files below it.

    Raises the same errors as ``files_in``, and UnusableFile for a pipe, socket or device in a folder.
    """
    paths = []
    for source in sources:
        for path in files_in(source, (".perm",)):
            if path != source:
                refuse_special_file(path)
            paths.append(path)
    return sorted({os.path.realpath(path): path for path in sorted(paths)}.values())


def files_in(source: str, suffixes: tuple[str, ...]) -> list[str]:
    """Return the source itself, or for a folder the files below it that have one of the suffixes.

    Hidden files and folders are left out, such as editors' copies and the versions in a mounted ConfigMap. Raises
    UnusableFile for a folder that has no such file or cannot be read completely.
    """
    if not is_folder(source):
        return [source]
    if not (found := [path for path in _files_below(source, set()) if path.lower().endswith(suffixes)]):
        raise UnusableFile(f"{source}: this folder has no {' or '.join(suffixes)} file")
    return found


def is_folder(source: str) -> bool:
    """Return whether an argument names a folder."""
    return source != STANDARD_INPUT and os.path.isdir(source)


def refuse_special_file(path: str) -> None:
    """Raise UnusableFile for a pipe, socket or device that the user has not named, since reading it may never end."""
    if os.path.exists(path) and not (os.path.isfile(path) or os.path.isdir(path)):
        raise UnusableFile(f"{path}: not a regular file; remove it, or name it as an argument if it is a pipe to read")


def _files_below(folder: str, visited: set[str]) -> Iterator[str]:
    visited.add(os.path.realpath(folder))
    try:
        for path in sorted(os.path.join(folder, name) for name in os.listdir(folder) if not name.startswith(".")):
            if not stat.S_ISDIR(os.stat(path).st_mode):  # raises for a broken link, which may be a team's folder
                yield path
            elif os.path.realpath(path) not in visited:
                yield from _files_below(path, visited)
    except OSError as error:
        raise UnusableFile(f"{error.filename}: cannot read: {error.strerror}") from error
