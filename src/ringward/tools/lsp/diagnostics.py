"""Compiles the schemas of the open files, and returns their errors and warnings."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from ringward.api.convert_schema import schema_to_proto
from ringward.model.errors import AuthzError, ErrorCode, InvalidSchema
from ringward.schema.faults import likely_cause
from ringward.schema.source import TextSpan
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.lsp.workspace import MARKER, Files, SchemaReader
from ringward.tools.schemas.composition import ComposedSchema, SchemaFile

_WORD = re.compile(r"(\w+|.?)")
_LINE = re.compile(r"[ \t]*(.*)")
_MISSING_DEFINITION = {
    ErrorCode.RELATION_REFERENCE_NOT_FOUND_IN_ENTITY_REFERENCES,
    ErrorCode.NO_ENTITY_REFERENCES_FOUND_IN_SCHEMA,
    ErrorCode.INVALID_RULE_REFERENCE,
}


class SchemaDiagnostic(NamedTuple):
    """An error or a warning about a span of a file."""

    file: SchemaFile
    span: TextSpan
    message: str
    is_warning: bool = False


class SchemaChecker:
    """Checks the schemas of the open files, compiling only those that changed since the last run.

    Attributes:
        schemas: The files of each open URI's schema, as of the last run.
    """

    def __init__(self) -> None:
        self.schemas: Mapping[str, Files] = {}
        self._results: dict[frozenset[SchemaFile], list[SchemaDiagnostic]] = {}

    def check(self, buffers: Files) -> dict[str, list[SchemaDiagnostic]]:
        """Return the diagnostics of each open file, and of the other files in their schemas that have any."""
        found: dict[str, list[SchemaDiagnostic]] = {uri: [] for uri in buffers}
        reader = SchemaReader(buffers)
        schemas = {}
        for uri, file in buffers.items():
            try:
                schemas[uri] = reader.schema_of(uri)
            except UnusableFile as error:
                found[uri].append(_diagnostic(file, error))
        self.schemas = schemas
        earlier = self._results
        self._results = {}
        # Reuse the earlier object for an unchanged file, since it has cached its syntax tree.
        parsed = {file: file for key in earlier for file in key}
        for files in schemas.values():
            uris = {parsed.get(file, file): uri for uri, file in files.items()}
            key = frozenset(uris)
            # Several open files may belong to one schema, which is reported once.
            if key not in self._results:
                self._results[key] = earlier[key] if key in earlier else _diagnose(list(uris))
                for each in self._results[key]:
                    found.setdefault(uris[each.file], []).append(each)
        return found


def _diagnose(files: Sequence[SchemaFile]) -> list[SchemaDiagnostic]:
    """Return the schema's errors, or else its warnings."""
    if errors := [error for file in files if (error := _unreadable(file))]:
        return errors
    try:
        composed = ComposedSchema(files)
        compiled = composed.compile()
        # A node also refuses a schema that does not fit into a message.
        schema_to_proto(compiled)
    except InvalidSchema as error:
        named = {file.name: file for file in files}
        return [_diagnostic(named[each.file], each, advice=_advice(files, each)) for each in error.faults]
    except AuthzError as error:
        return [_diagnostic(file, error) for file in files]
    return [
        SchemaDiagnostic(file, _span(_LINE, file, line=line), message, is_warning=True)
        for file, line, message in composed.warnings(compiled)
    ]


def _unreadable(file: SchemaFile) -> SchemaDiagnostic | None:
    if "\0" in file.text or re.search("[\ud800-\udfff]", file.text):  # the commands refuse such a file
        return SchemaDiagnostic(file, TextSpan(0, 0), "not text: the file has a NUL character or a lone surrogate")
    try:
        _ = file.source
    except AuthzError as error:
        return _diagnostic(file, error)
    return None


def _advice(files: Sequence[SchemaFile], error: InvalidSchema) -> str:
    """Return a hint about the marker file if the error may come from which files were taken as one schema."""
    if len(files) > 1:
        is_duplicate = error.message.startswith("duplication")
        return f"If these files are separate schemas, list those of one in {MARKER}." if is_duplicate else ""
    if os.path.isabs(files[0].name) and (error.code in _MISSING_DEFINITION or error.message.endswith("to extend")):
        return f"This file is checked alone. If its schema has more files, put an empty {MARKER} into their folder."
    return ""


def _diagnostic(file: SchemaFile, error: AuthzError, *, advice: str = "") -> SchemaDiagnostic:
    if not isinstance(error, InvalidSchema):
        return SchemaDiagnostic(file, TextSpan(0, 0), str(error))
    message = "\n".join(filter(None, [error.summary, error.advice, likely_cause(error), advice]))
    return SchemaDiagnostic(file, _span(_WORD, file, line=error.line, column=error.column), message)


def _span(pattern: re.Pattern[str], file: SchemaFile, *, line: int, column: int = 1) -> TextSpan:
    found = pattern.match(file.source.text, file.source.line_starts[line - 1] + column - 1)
    assert found is not None  # both patterns match an empty text
    return TextSpan(*found.span(1))
