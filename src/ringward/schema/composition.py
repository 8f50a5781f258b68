"""Composes the files of a schema into one plain text, and maps positions in that text back to the files.

The files are joined in order of their paths. The body of each ``extend entity`` moves to the end of its entity. Text is
only cut and pasted, so comments stay, and each piece remembers where it came from.
"""

from __future__ import annotations

import os
import re
import unicodedata
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import accumulate
from pathlib import Path
from typing import NamedTuple

from ringward.model.errors import ErrorCode, InvalidSchema
from ringward.schema.ast import EntityNode, Name, SchemaNode
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.schema.parser import parse_module
from ringward.schema.source import SchemaText, TextSpan, did_you_mean
from ringward.schema.tokens import comments_in
from ringward.schema.warnings import warnings_by_line


@dataclass(frozen=True)
class SchemaFile:
    """A schema, or a part of one.

    name: its path, for messages. first_line: where the text begins in that file; None if their lines do not correspond,
    as for a translated model.
    """

    name: str
    text: str
    first_line: int | None = 1

    @cached_property
    def source(self) -> SchemaText:
        """The text with its coordinates. Raises as ``SchemaText.of``."""
        return SchemaText.of(self.text)

    @cached_property
    def tree(self) -> SchemaNode:
        """The syntax tree. Raises as ``parse_module``."""
        try:
            return parse_module(self.text)
        except InvalidSchema as error:
            self.claim(error)
            raise

    def place(self, line: int) -> str:
        """Return ``file:line`` for a line of the text; empty if that is unknown."""
        return f"{self.name}:{self.first_line + line - 1}" if self.first_line else ""

    def claim(self, error: InvalidSchema) -> InvalidSchema:
        """Name this file in an error about its text."""
        error.file, error.place = self.name, self.place(error.line)
        return error

    def fault(self, offset: int, message: str, hint: str, code: ErrorCode | None = None) -> InvalidSchema:
        """Return the error for what stands at the offset."""
        return self.claim(self.source.fault(offset, message, code=code or ErrorCode.SCHEMA_PARSE, hint=hint))


class SchemaWarning(NamedTuple):
    """A warning about a line of a file's text."""

    file: SchemaFile
    line: int
    message: str

    def __str__(self) -> str:
        return f"{self.message} (at {place})" if (place := self.file.place(self.line)) else self.message


class _Piece(NamedTuple):
    """A part of the composed text. offset: in its file; an added comment or line end has that of its neighbour."""

    text: str
    file: SchemaFile
    offset: int


class ComposedSchema:
    """The files of a schema as the one text that a node stores. A single file without extensions stays as it is.

    Raises InvalidSchema if the files cannot be composed, and LimitExceeded. Every other error is left to ``compile``.
    """

    def __init__(self, files: Iterable[SchemaFile]) -> None:
        labels = _labels(list(files))
        self.files = sorted(labels, key=labels.__getitem__)
        first = self.files[0]
        self.is_verbatim = len(self.files) == 1 and not _has_extensions(first)
        self._pieces = [_Piece(first.text, first, 0)] if self.is_verbatim else [*_pieces(self.files, labels)]
        self._starts = [0, *accumulate(len(each.text) for each in self._pieces[:-1])]
        self.text = "".join(each.text for each in self._pieces)

    def compile(self) -> CompiledSchema:
        """As ``compile_schema``, but an InvalidSchema names a file and has its position in that."""
        try:
            return compile_schema(self.text)
        except InvalidSchema as error:
            if self.is_verbatim:
                self.files[0].claim(error)
                raise
            file, offset = self._origin(error.line, error.column)
            raise file.fault(offset, error.message, error.hint, error.code) from None

    def warnings(self, compiled: CompiledSchema) -> Iterator[SchemaWarning]:
        """Yield the warnings about the result of ``compile``."""
        for line, message in warnings_by_line(compiled):
            file, offset = self._origin(line, 1)
            yield SchemaWarning(file, file.source.position(offset)[0], message)

    @cached_property
    def _line_starts(self) -> Sequence[int]:
        return SchemaText.of(self.text).line_starts

    def _origin(self, line: int, column: int) -> tuple[SchemaFile, int]:
        offset = self._line_starts[line - 1] + column - 1
        number = bisect_right(self._starts, offset) - 1
        piece = self._pieces[number]
        return piece.file, piece.offset + offset - self._starts[number]


_Extensions = Mapping[str, Sequence[tuple[SchemaFile, EntityNode]]]


def _labels(files: Sequence[SchemaFile]) -> dict[SchemaFile, str]:
    """Return each path below the common folder, which is the same on any machine and from any working folder."""
    paths = {file: Path(os.path.abspath(file.name)) for file in files}
    folder = os.path.commonpath([path.parent for path in paths.values()])
    labels = {file: unicodedata.normalize("NFC", path.relative_to(folder).as_posix()) for file, path in paths.items()}
    return {file: label if label.isprintable() else ascii(label) for file, label in labels.items()}


def _has_extensions(file: SchemaFile) -> bool:
    return bool(re.search(r"\bextend[ \t/]", file.text) and any(each.is_extension for each in file.tree.entities))


def _pieces(files: Sequence[SchemaFile], labels: Mapping[SchemaFile, str]) -> Iterator[_Piece]:
    extensions = _extensions(files)
    for number, file in enumerate(files):
        text, done = file.source.text, 0
        _refuse_open_comment(file)
        yield _Piece("\n" * bool(number) + f"// --- {labels[file]} ---\n", file, 0)
        for entity in file.tree.entities:
            closing = entity.span.end - 1
            if entity.is_extension:
                yield _Piece(text[done : entity.span.start], file, done)
                comments = map(file.source.at, comments_in(file.source, TextSpan(entity.span.start, entity.body_start)))
                yield _Piece(" ".join([*comments, f"// extends {entity.name.text}\n"]), file, closing)
                done = entity.span.end + text.startswith("\n", entity.span.end)
            elif entity.name.text in extensions:
                yield _Piece(text[done:closing].rstrip() + "\n", file, done)
                for other, extension in extensions[entity.name.text]:
                    yield _Piece(f"\n  // from {labels[other]}\n", file, closing)
                    yield _body(other, extension)
                done = closing
        if rest := text[done:].rstrip():
            yield _Piece(rest + "\n", file, done)


def _body(file: SchemaFile, extension: EntityNode) -> _Piece:
    text = file.source.text
    start = extension.body_start + text.startswith("\n", extension.body_start)
    return _Piece(text[start : extension.span.end - 1].rstrip() + "\n", file, start)


def _extensions(files: Sequence[SchemaFile]) -> _Extensions:
    """Return them by entity. Raises InvalidSchema for a name that is defined twice, and for an unknown entity."""
    defined: dict[str, tuple[SchemaFile, Name]] = {}

    def define(label: str, file: SchemaFile, name: Name, advice: str = "") -> None:
        other, first = defined.setdefault(label, (file, name))
        if first is not name:
            line = other.source.position(first.span.start)[0]
            hint = f"{name.text!r} is also defined at {other.place(line) or f'line {line}'}{advice}"
            raise file.fault(name.span.start, f"duplication found for {label}", hint)

    entities = [(file, entity) for file in files for entity in file.tree.entities]
    known = {entity.name.text for _, entity in entities if not entity.is_extension}
    extensions: dict[str, list[tuple[SchemaFile, EntityNode]]] = {}
    for file, entity in sorted(entities, key=lambda each: each[1].is_extension):
        name = entity.name
        if not entity.is_extension:
            define(name.text, file, name, f"; to add members, write `extend entity {name.text}`")
        elif name.text in known:
            extensions.setdefault(name.text, []).append((file, entity))
        else:
            hint = "; ".join(filter(None, ["give all files of the schema", did_you_mean(name.text, known)]))
            raise file.fault(name.span.start, f"there is no entity {name.text} to extend", hint)
        for member in entity.members:
            define(f"{name.text}#{member.name.text}", file, member.name)
    for file in files:
        for rule in file.tree.rules:
            define(rule.name.text, file, rule.name)
    return extensions


def _refuse_open_comment(file: SchemaFile) -> None:
    """A single text may end in an open comment, which here would swallow the next file."""
    start = file.tree.definitions[-1].span.end if file.tree.definitions else 0
    for span in comments_in(file.source, TextSpan(start, len(file.source.text))):
        if (comment := file.source.at(span)).startswith("/*") and not comment[2:].endswith("*/"):
            raise file.fault(span.start, "comment is not terminated", "end it with */")
