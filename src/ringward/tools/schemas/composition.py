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
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.schema.faults import Faults, combined
from ringward.schema.source import SchemaText, Suggester, TextSpan
from ringward.schema.syntax.ast import EVERYTHING, EntityNode, Name, SchemaNode
from ringward.schema.syntax.parser import parse_module
from ringward.schema.tokens import comments_in
from ringward.schema.warnings import warnings_by_line


@dataclass(frozen=True)
class SchemaFile:
    """A schema, or a part of one.

    Attributes:
        name: The path of the file, for messages.
        first_line: The line of that file on which the text begins; None if their lines do not correspond, as for a
            translated model.
    """

    name: str
    text: str
    first_line: int | None = 1

    @cached_property
    def source(self) -> SchemaText:
        """The text with its line positions.

        Raises the same errors as ``SchemaText.of``.
        """
        return SchemaText.of(self.text)

    @cached_property
    def parsed(self) -> tuple[SchemaNode, Sequence[InvalidSchema]]:
        """The syntax tree of what parses, and the syntax errors.

        Raises LimitExceeded for a text that is too long.
        """
        faults = Faults()
        try:
            tree = parse_module(self.text, faults)
        except InvalidSchema as error:  # too many errors, or not text
            tree = SchemaNode(SchemaText.of(""), (), frozenset({EVERYTHING}))
            faults.found = faults.found or [error]
        return tree, [self.claim(each) for each in faults.found]

    @property
    def tree(self) -> SchemaNode:
        """The syntax tree of what parses."""
        return self.parsed[0]

    def place(self, line: int) -> str:
        """Return ``file:line`` for a line of the text; empty if that is unknown."""
        return f"{self.name}:{self.first_line + line - 1}" if self.first_line else ""

    def claim(self, error: InvalidSchema) -> InvalidSchema:
        """Set this file as the location of an error and all its faults, and return the error."""
        for each in (error, *error.faults):
            each.file = self.name
            each.place = self.place(each.line)
        return error

    def fault(self, offset: int, message: str, hint: str) -> InvalidSchema:
        """Return an error that points at an offset of this file."""
        return self.claim(self.source.fault(offset, message, code=ErrorCode.SCHEMA_PARSE, hint=hint))


class SchemaWarning(NamedTuple):
    """A warning about a line of a file's text."""

    file: SchemaFile
    line: int
    message: str

    def __str__(self) -> str:
        place = self.file.place(self.line)
        return f"{self.message} (at {place})" if place else self.message


class _Piece(NamedTuple):
    """A part of the composed text.

    Attributes:
        offset: Where the text begins in its file. An added comment or line end has the offset of its neighbour.
    """

    text: str
    file: SchemaFile
    offset: int


class ComposedSchema:
    """The files of a schema, joined into the one text that a node stores.

    A single file without extensions stays as it is.

    Raises InvalidSchema if the files cannot be composed, and LimitExceeded. Every other error is left to ``compile``.
    An InvalidSchema has all errors, each with its file and its position in that.
    """

    def __init__(self, files: Iterable[SchemaFile]) -> None:
        labels = _labels(list(files))
        self.files = sorted(labels, key=labels.__getitem__)
        first = self.files[0]
        self.is_verbatim = len(self.files) == 1 and not _has_extensions(first)
        with Faults() as faults:
            self._pieces = [_Piece(first.text, first, 0)] if self.is_verbatim else _compose(self.files, labels, faults)
            self._starts = [0, *accumulate(len(each.text) for each in self._pieces[:-1])]
            self.text = "".join(each.text for each in self._pieces)
            if faults.found and self._pieces:
                self._add_other_errors(faults)

    def compile(self) -> CompiledSchema:
        """Compile the text as ``compile_schema`` does, and report all errors at their positions in the files."""
        try:
            return compile_schema(self.text, all_errors=True)
        except InvalidSchema as error:
            if self.is_verbatim:
                self.files[0].claim(error)
                raise
            raise combined([*map(self._map_to_file, error.faults)]) from None

    def warnings(self, compiled: CompiledSchema) -> Iterator[SchemaWarning]:
        """Yield the warnings about the result of ``compile``."""
        for line, message in warnings_by_line(compiled):
            file, offset = self._origin(line, 1)
            yield SchemaWarning(file, file.source.position(offset)[0], message)

    def _add_other_errors(self, faults: Faults) -> None:
        """Add the compiler's errors to those of composing.

        The compiler finds the known errors again, so only those on other lines are added.
        """
        known = {(each.file, each.line) for each in faults.found}
        try:
            self.compile()
        except InvalidSchema as error:
            faults.add(*(each for each in error.faults if (each.file, each.line) not in known))

    def _map_to_file(self, error: InvalidSchema) -> InvalidSchema:
        file, offset = self._origin(error.line, error.column)
        moved = file.fault(offset, error.message, error.hint)
        moved.code = error.code
        moved.summary = error.summary
        moved.advice = error.advice
        return moved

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
    """Return whether a file has ``extend entity``, or a syntax error that may hide one."""
    if not re.search(r"\bextend[ \t/]", file.text):
        return False
    return EVERYTHING in file.tree.unread or any(each.is_extension for each in file.tree.entities)


def _compose(files: Sequence[SchemaFile], labels: Mapping[SchemaFile, str], faults: Faults) -> list[_Piece]:
    """Return the pieces of the composed text; none if an error leaves it unclear what belongs where."""
    for file in files:
        faults.add(*file.parsed[1])
    if any(EVERYTHING in file.tree.unread for file in files):
        return []
    extensions = _extensions(files, faults)
    earlier = len(faults.found)
    known = {entity.name.text for file in files for entity in file.tree.entities if not entity.is_extension}
    did_you_mean = Suggester()
    for name in sorted(extensions.keys() - known):
        for file, extension in extensions[name]:
            hint = "; ".join(filter(None, ["give all files of the schema", did_you_mean(name, known)]))
            faults.add(file.fault(extension.name.span.start, f"there is no entity {name} to extend", hint))
    for file in files:
        with faults.catching():
            _refuse_open_comment(file)
    return [] if len(faults.found) > earlier else [*_pieces(files, labels, extensions)]


def _pieces(files: Sequence[SchemaFile], labels: Mapping[SchemaFile, str], extensions: _Extensions) -> Iterator[_Piece]:
    for number, file in enumerate(files):
        text = file.source.text
        done = 0
        blank_line = "\n" if number else ""
        yield _Piece(f"{blank_line}// --- {labels[file]} ---\n", file, 0)
        for entity in file.tree.entities:
            closing = entity.span.end - 1
            if entity.is_extension:
                yield _Piece(text[done : entity.span.start], file, done)
                comments = map(file.source.at, comments_in(file.source, TextSpan(entity.span.start, entity.body_start)))
                yield _Piece(" ".join([*comments, f"// extends {entity.name.text}\n"]), file, closing)
                # Continue after the extension, and after its line end if one follows directly.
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


def _extensions(files: Sequence[SchemaFile], faults: Faults) -> _Extensions:
    """Return the extensions by entity, and report each name that is defined twice."""
    reported = {(each.file, each.line, each.column) for each in faults.found}
    defined: dict[str, tuple[SchemaFile, Name]] = {}

    def define(label: str, file: SchemaFile, name: Name, advice: str = "") -> None:
        other, first = defined.setdefault(label, (file, name))
        # The parser has already reported duplicates within one definition or file.
        if first is not name and (file.name, *file.source.position(name.span.start)) not in reported:
            line = other.source.position(first.span.start)[0]
            hint = f"{name.text!r} is also defined at {other.place(line) or f'line {line}'}{advice}"
            error = file.fault(name.span.start, f"duplication found for {label}", hint)
            error.summary = f"`{label}` is defined twice"
            faults.add(error)

    entities = [(file, entity) for file in files for entity in file.tree.entities]
    extensions: dict[str, list[tuple[SchemaFile, EntityNode]]] = {}
    # Definitions come before extensions, so that a duplicate member is reported in the extension.
    for file, entity in sorted(entities, key=lambda each: each[1].is_extension):
        name = entity.name
        if entity.is_extension:
            extensions.setdefault(name.text, []).append((file, entity))
        else:
            define(name.text, file, name, f"; to add members, write `extend entity {name.text}`")
            if defined[name.text][1] is not name:
                # The whole entity is a duplicate, so don't report each of its members too.
                continue
        for member in entity.members:
            define(f"{name.text}#{member.name.text}", file, member.name)
    for file in files:
        for rule in file.tree.rules:
            define(rule.name.text, file, rule.name)
    return extensions


def _refuse_open_comment(file: SchemaFile) -> None:
    """Raise InvalidSchema if a file ends in an unterminated comment.

    A single text may do so, but here the comment would swallow the next file.
    """
    start = file.tree.definitions[-1].span.end if file.tree.definitions else 0
    for span in comments_in(file.source, TextSpan(start, len(file.source.text))):
        comment = file.source.at(span)
        if comment.startswith("/*") and not comment[2:].endswith("*/"):
            raise file.fault(span.start, "comment is not terminated", "end it with */")
