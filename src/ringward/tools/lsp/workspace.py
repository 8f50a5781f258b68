"""Decides which files form one schema, and reads them from the editor's buffers or the disk.

The parent folders of an open file are searched, nearest first, stopping before the home folder:

1. If one has the marker file ``.ringward-schema``, the schema is what that lists, or the whole folder if it is empty.
2. Else the nearest folder named ``schema`` is one schema, unless it has a file ``schema.perm``.
3. Else the file is a schema by itself.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from itertools import takewhile
from pathlib import Path
from urllib.parse import quote, unquote_to_bytes

from ringward.tools.documents.documents import UnusableFile, read_document
from ringward.tools.schemas.composition import SchemaFile
from ringward.tools.validation.schema_files import schema_paths

MARKER = ".ringward-schema"
MAX_ENTRIES = 10_000
"""The maximum number of files and folders, of any kind, that are searched for one schema."""

Files = Mapping[str, SchemaFile]
"""Files by ``canonical_uri``. The name of each is its absolute path, or its URI if it has none."""

_FILE_URI = re.compile(r"file:(?://(?:localhost(?=/)|([^/]*)))?(/.*)", re.IGNORECASE | re.DOTALL)
_DRIVE = re.compile(rb"^/[A-Z]:")


def canonical_uri(uri: str) -> str:
    """Return one spelling for all URIs of a file.

    Editors differ in what they escape, and in the case of a drive letter.
    """
    if not (found := _FILE_URI.fullmatch(uri)):
        return uri
    path = _DRIVE.sub(lambda drive: drive[0].lower(), unquote_to_bytes(found[2]))
    return f"file://{(found[1] or '').lower()}{quote(path, safe='/:')}"


class SchemaReader:
    """Reads schemas as they are at one moment, each only once.

    Args:
        buffers: The open files, which take precedence over the disk.
    """

    def __init__(self, buffers: Files) -> None:
        self._buffers = buffers
        self._uris = {os.path.realpath(file.name): uri for uri, file in buffers.items() if os.path.isabs(file.name)}
        self._schemas: dict[tuple[Path, ...], Files] = {}

    def schema_of(self, uri: str) -> Files:
        """Return the files of an open file's schema, including the file itself.

        Raises:
            UnusableFile: The schema's files cannot be found or read.
        """
        sources = _sources(Path(self._buffers[uri].name))
        if sources not in self._schemas:
            self._schemas[sources] = self._read(sources)
        files = self._schemas[sources]
        # A file that is not among its folder's schema files, such as one that the marker leaves out, stands alone.
        return files if uri in files else {uri: self._buffers[uri]}

    def _read(self, sources: tuple[Path, ...]) -> Files:
        paths = [file.name for file in self._buffers.values() if any(_includes(one, file.name) for one in sources)]
        paths += schema_paths(str(one) for one in sources if not os.path.isdir(one) or _has_schema_files(one))
        files = {}
        for path in paths:
            if uri := self._uris.get(os.path.realpath(path)):
                files[uri] = self._buffers[uri]
            else:
                files[canonical_uri(Path(path).as_uri())] = SchemaFile(path, _text_of(path))
        return files


def _sources(path: Path) -> tuple[Path, ...]:
    """Return the files and folders of the schema that a path may belong to."""
    if not path.is_absolute():
        return ()
    folders = list(takewhile(lambda folder: not _contains_home(folder), path.parents))
    for folder in folders:
        if os.path.lexists(folder / MARKER):
            return _listed_in(folder / MARKER) or (folder,)
    named = next((folder for folder in folders if folder.name == "schema"), None)
    return (named,) if named and os.path.isdir(named) and not os.path.exists(named / "schema.perm") else ()


def _listed_in(marker: Path) -> tuple[Path, ...]:
    lines = map(str.strip, _text_of(str(marker)).splitlines())
    paths = [Path(line) for line in lines if line and not line.startswith("#")]
    for path in paths:
        if path.anchor or ".." in path.parts:
            raise UnusableFile(f"{marker}: {str(path)!r} must be a relative path without '..'")
    return tuple(marker.parent / path for path in paths)


def _includes(source: Path, name: str) -> bool:
    """Return whether the commands would find a file below the source once it is saved."""
    if not Path(name).is_relative_to(source) or not name.lower().endswith(".perm"):
        return False
    return not any(part.startswith(".") for part in Path(name).relative_to(source).parts)


def _contains_home(folder: Path) -> bool:
    return Path(os.path.realpath(os.path.expanduser("~"))).is_relative_to(os.path.realpath(folder))


def _has_schema_files(source: Path) -> bool:
    """Return whether there is any .perm file below a folder.

    Raises:
        UnusableFile: The folder cannot be read, or is too large to search while the user types.
    """
    visited: set[str] = set()
    count = 0
    found = False
    for folder, folders, names in os.walk(source, followlinks=True, onerror=_refuse):
        count += len(folders) + len(names)
        if count > MAX_ENTRIES or _contains_home(Path(folder)):
            problem = f"more than {MAX_ENTRIES} entries" if count > MAX_ENTRIES else "a link to the home folder"
            raise UnusableFile(f"{source} has {problem}; list the schema's files and folders in {MARKER}")
        real = os.path.realpath(folder)
        # Don't descend from a folder that was visited before: symbolic links may form a cycle.
        folders[:] = [name for name in folders if not name.startswith(".") and real not in visited]
        visited.add(real)
        found = found or any(name.lower().endswith(".perm") and not name.startswith(".") for name in names)
    return found


def _refuse(error: OSError) -> None:
    raise UnusableFile(f"{error.filename}: cannot read: {error.strerror}") from error


def _text_of(path: str) -> str:
    if os.path.exists(path) and not os.path.isfile(path):  # reading a pipe would block
        raise UnusableFile(f"{path}: not a regular file")
    return read_document(path).text
