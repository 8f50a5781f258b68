"""Reads a store file of SpiceDB or OpenFGA as a validation file: what an import would write, and its assertions."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from time import time

from ringward.model.attributes import Attribute
from ringward.model.check import Context
from ringward.model.periods import Relationship
from ringward.schema.compiler import compile_schema
from ringward.schema.source import with_line_feeds
from ringward.text.field_reader import Field, FieldReader
from ringward.text.located_yaml import YamlMap, YamlNode
from ringward.tools.client.change_request import PatternChange
from ringward.tools.client.data_text import DataItem, without_times
from ringward.tools.documents.documents import SourceDocument, UnusableFile
from ringward.tools.transfer.file_source import FileSource
from ringward.tools.transfer.files.reading import FileOptions, FileReader, ReadContext
from ringward.tools.transfer.foreign.assertions import OpenFgaAssertions, SpiceDbAssertions
from ringward.tools.transfer.foreign.names import RowNames
from ringward.tools.transfer.opening import open_store, schema_key, store_of_schema
from ringward.tools.transfer.source import ImportSource, RowRules, has_ended
from ringward.tools.validation.file import ValidationFile
from ringward.tools.validation.reader import parse_yaml

# Cheap tests on the text, before it is parsed. A store file has one of the keys or a definition of _STORE, or an inline
# SpiceDB schema with imports or partials. A file with ``scenarios`` is a validation file of Ringward.
_STORE = re.compile(r"^(?:model|model_file|schemaFile)[ \t]*:|^[ \t]+definition[ \t]+[\w/]+[ \t]*\{", re.MULTILINE)
_INLINE_COMPOSABLE = re.compile(
    r"""\A(?>.*?^schema[ \t]*:).*?(?:import\s*\\?["']|partial\s+\w+\s*\{)""", re.MULTILINE | re.DOTALL
)
_NATIVE = re.compile(r"^scenarios[ \t]*:", re.MULTILINE)


def read_store(document: SourceDocument) -> ValidationFile | None:
    """Return the translated store; None if the document is no store file.

    Raises UnusableFile for all that an import would refuse or reject, and InvalidSchema.
    """
    context = ReadContext(FileOptions(), lambda *_: None)
    root = _root_of(document)
    store = open_store(document, root, context) if root else None
    return _StoreReader(document, store, context).read(Field("", root)) if root and store else None


def translated_schema(document: SourceDocument, warn: Callable[[str], None]) -> str | None:
    """Return the schema that an import would write, or None if the document has no model.

    Raises:
        UnusableFile: An import would refuse the document.
    """
    context = ReadContext(FileOptions(), lambda *_: None)
    root = _root_of(document)
    store = open_store(document, root, context) if root else None
    schemas = store.schemas() if store else ()
    for warning in context.warnings:
        warn(warning)
    return schemas[-1] if schemas else None


def _root_of(document: SourceDocument) -> YamlNode | None:
    text = with_line_feeds(document.text)
    key = "model_file" if Path(document.place).name == "fga.mod" else schema_key(text)
    may_be_store = key or _STORE.search(text) or _INLINE_COMPOSABLE.match(text)
    if not may_be_store or _NATIVE.search(text):
        return None
    return store_of_schema(document, key) if key else parse_yaml(document)


class _StoreReader:
    def __init__(self, document: SourceDocument, store: FileReader, context: ReadContext) -> None:
        self._document = document
        self._store = store
        self._context = context
        self._fields = FieldReader(document.place)
        self._source = FileSource(store, context, is_stored=False)
        schemas = self._source.schemas()
        if not schemas:
            raise UnusableFile(f"{document.place}: the schema is missing")
        self._text = schemas[-1]
        self._schema = compile_schema(self._text)

    def read(self, root: Field) -> ValidationFile:
        items = self._items(self._store)
        places = {without_times(item): place for item, place in items.items()}
        relationships = tuple(item for item in items if isinstance(item, Relationship))
        names = RowNames(self._schema, self._context.renamed, self._context.warnings.add)
        sections = self._fields.entries(root)
        if "scenarios" in sections:
            self._fields.warnings.append(
                f"{self._fields.place_of(sections['scenarios'])}: a store's scenarios do not run"
            )
        subject_types = sorted({key.subject_type for key, _ in relationships if not key.subject_relation})
        scenarios = [
            *SpiceDbAssertions(self._fields, names).scenarios(sections, subject_types=subject_types),
            *OpenFgaAssertions(self._fields, names).scenarios(sections.get("tests"), tuples_of=self._test_context),
        ]
        if self._fields.problems:
            raise UnusableFile(*self._fields.problems)
        return ValidationFile(
            schema=self._text,
            relationships=relationships,
            attributes=tuple(item for item in places if isinstance(item, Attribute)),
            scenarios=tuple(scenarios),
            places=places,
            warnings=(*self._context.warnings, *self._fields.warnings),
        )

    def _test_context(self, keys: YamlMap) -> Context:
        # Start with no opened files, since several tests may name the same tuple file.
        store = open_store(self._document, keys, replace(self._context, files=[]))
        items = self._items(store) if store else {}
        holding = (item.key for item in items if isinstance(item, Relationship) and item.period.holds_at(time()))
        return Context(tuples=tuple(holding), attributes=tuple(item for item in items if isinstance(item, Attribute)))

    def _items(self, store: ImportSource) -> dict[DataItem, str]:
        """Return the valid items of a store, each with its place, and record the others as problems."""
        self._source.use_schema(self._schema)
        rules = RowRules(self._schema)
        places: dict[DataItem, str] = {}
        for row in map(self._source.checked, store.rows(0)):
            place = f"{self._document.place}:{row.line or row.position}"
            for item in row.items:
                if fault := rules.fault_of(item):
                    self._fields.problems.append(f"{place}: {fault}")
                elif isinstance(item, PatternChange):
                    places |= dict.fromkeys(item.write, place)
                elif isinstance(item, DataItem) and not has_ended(item):
                    places.setdefault(item, place)
        return places
