"""Finds the files of a folder that ``validate`` runs, as opposed to the files that these refer to."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cache
from typing import NamedTuple

from ringward.text.located_yaml import YamlList, YamlMap, YamlNode, YamlScalar
from ringward.tools.documents.documents import SourceDocument, UnusableFile, place_beside, read_document
from ringward.tools.validation.reader import parse_yaml
from ringward.tools.validation.schema_files import files_in

_PATH_KEYS = ("tuple_file", "tuple_files", "model_file", "schemaFile", "schema", "contents")  # the last of fga.mod
_RUNNABLE_KEYS = ("schema", "schemaFile", "model", "model_file", "scenarios", "tests", "assertions", "validation")
_MAY_HAVE_KEYS = re.compile("|".join(_PATH_KEYS + _RUNNABLE_KEYS))  # saves parsing most files of tuples


class _FileOutline(NamedTuple):
    """What a YAML file contains, as far as finding the files to run needs it.

    Attributes:
        is_runnable: Whether the file has a schema or assertions.
        named: The files that it names.
    """

    is_runnable: bool = False
    named: Sequence[str] = ()


def validation_files_in(folder: str) -> dict[str, list[str]]:
    """Return the YAML files to run, each with the files that it reads, including itself.

    A file that only holds data for another one, such as a file of tuples, is left out. A file without a schema or
    assertions that no runnable file names is returned, so that it fails instead of being skipped silently. This raises
    as ``files_in`` does.
    """
    outline_of = cache(_outline)
    paths = files_in(folder, (".yaml", ".yml"))
    reads: dict[str, list[str]] = {}
    named: set[str] = set()
    for path in paths:
        reads[path] = [path]
        seen = {os.path.realpath(path)}
        for each in reads[path]:  # grows, since a named file may name others
            for other in outline_of(each).named:
                if (real := os.path.realpath(other)) not in seen:
                    seen.add(real)
                    reads[path].append(other)
        if outline_of(path).is_runnable:
            named |= seen
    to_run = (path for path in paths if outline_of(path).is_runnable or os.path.realpath(path) not in named)
    return {path: reads[path] for path in to_run}


def _outline(path: str) -> _FileOutline:
    """Return a file's outline, which is empty if it cannot be read: running the file reports that error."""
    if not os.path.isfile(path):
        return _FileOutline()
    try:
        document = read_document(path)
        root = parse_yaml(document) if _MAY_HAVE_KEYS.search(document.text) else None
    except UnusableFile:
        return _FileOutline()
    if not isinstance(root, YamlMap):
        return _FileOutline()
    sections = [root, *_items(root.entries.get("tests"))]
    places = [place for section in sections if isinstance(section, YamlMap) for place in _places(document, section)]
    return _FileOutline(not root.entries.keys().isdisjoint(_RUNNABLE_KEYS), places)


def _places(document: SourceDocument, section: YamlMap) -> Iterator[str]:
    """Yield the existing files that a section names, which leaves out the text of an inline schema."""
    for key in _PATH_KEYS:
        for node in _items(section.entries.get(key)):
            if not isinstance(node, YamlScalar):
                continue
            with suppress(UnusableFile):
                place = place_beside(document, node.text.strip())
                if os.path.exists(place):
                    yield place


def _items(node: YamlNode | None) -> tuple[YamlNode | None, ...]:
    return node.items if isinstance(node, YamlList) else (node,)
