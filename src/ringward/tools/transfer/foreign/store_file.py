"""Reads the YAML files in which SpiceDB and OpenFGA keep a schema and relationships, and the files that they name."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence, Set

from ringward.model.errors import InvalidRequest
from ringward.model.periods import Relationship
from ringward.model.tuples import WILDCARD
from ringward.text.field_reader import Field, FieldReader
from ringward.text.located_yaml import YamlList, YamlMap, YamlNode, YamlScalar
from ringward.tools.documents.documents import SourceDocument, UnusableFile, is_web_address, place_beside, read_document
from ringward.tools.documents.not_json import wrapped_json_problem
from ringward.tools.documents.text_file import TextFile
from ringward.tools.transfer.files.condition_cells import parse_limited_item
from ringward.tools.transfer.files.json_file import JsonMapper
from ringward.tools.transfer.files.reading import FileReader, ReadContext, with_unique_positions
from ringward.tools.transfer.foreign.expressions import ForeignTarget
from ringward.tools.transfer.foreign.names import local_name
from ringward.tools.transfer.foreign.openfga import translate_modules, translate_openfga
from ringward.tools.transfer.foreign.spicedb import SPICEDB_START, read_spicedb
from ringward.tools.transfer.foreign.translation import Translated, Translation
from ringward.tools.transfer.source import Conditional, Rejected, Row, RowItem
from ringward.tools.validation.reader import parse_yaml

OpenFile = Callable[[str], FileReader]
_Expiring = Mapping[tuple[str, str], Set[ForeignTarget]]

_SPICEDB_SCHEMA = re.compile(
    r"^\s*(/\*.*\*/\s*)?(definition|caveat|use)\s+[\w/]+"
    rf"|\A(?>\s|//[^\n]*|/\*(?s:.*?)\*/)*+(?:{SPICEDB_START})",
    re.MULTILINE,
)
_SPICEDB_KEYS = ("schema", "schemaFile", "relationships", "attributes")
_OPENFGA_KEYS = ("model", "model_file", "tuples", "tuple_file", "tuple_files")
_KEYS_WITHOUT_DATA = ("name", "tests", "assertions", "validation", "scenarios")
_FGA_EXPORT_LIMIT = 100
_NO_END = (
    "{} is declared `with expiration`, but a relationship has no end; SpiceDB would refuse it, and here it is"
    " permanent; add [expiration:TIME]"
)


class _StoreFile(FileReader):
    """A store file, which is a YAML map with the given keys.

    A misspelt key raises UnusableFile, and any other unknown key gives a warning.
    """

    def __init__(self, document: SourceDocument, root: YamlMap, context: ReadContext, *, keys: Sequence[str]) -> None:
        reader = FieldReader(document.place)
        fields = reader.section(Field("", root), (*keys, *_KEYS_WITHOUT_DATA))
        if reader.problems:
            raise UnusableFile(*reader.problems)
        for warning in reader.warnings:
            context.warnings.add(warning)
        self._entries: Mapping[str, YamlNode] = {key: field.node for key, field in fields.items()}
        self._document = document
        self._context = context

    def has_schema(self) -> bool:
        """See ``FileReader``."""
        return not self._entries.keys().isdisjoint(("schema", "schemaFile", "model", "model_file"))

    def _schema(self, key: str, file_key: str) -> tuple[SourceDocument, int] | None:
        """Return the text under a key, or in the file that another key names, with its first line."""
        node = self._entries.get(key)
        file = self._entries.get(file_key)
        text = _text(self._document, node, key) if node else ""
        if node and text:
            if file:
                self._context.warnings.add(f"{file_key} is not read, because the file has a {key} of its own")
            # A text of several lines begins in the line after its key.
            return SourceDocument(self._document.place, text), node.line + ("\n" in text)
        if not file:
            return None
        document = self._read(place_beside(self._document, _text(self._document, file, file_key)))
        if not document.text.strip():
            raise UnusableFile(f"{document.place}: the file is empty, so the schema has no entity")
        return document, 1

    def _read(self, place: str) -> SourceDocument:
        """Read a file of the schema, and record it, so that an import does not resume after it has changed."""
        if not is_web_address(place):
            self._context.files.append(TextFile(place))
        return read_document(place)

    def _value_in(self, document: SourceDocument, key: str, *, harmless: Sequence[str] = ()) -> YamlNode:
        """Return the value of one key of a named YAML file, and warn of its other keys."""
        root = parse_yaml(document)
        if not (isinstance(root, YamlMap) and key in root.entries):
            raise UnusableFile(f"{document.place}: {key} is missing")
        for other, line in root.lines.items():
            if other not in (key, *harmless):
                self._context.warnings.add(f"{document.place}:{line}: {other} is not read; only {key} is")
        return root.entries[key]

    def _report_translation(self, schema: Translated) -> Sequence[str]:
        """Return the text of a translated schema, and record the names that have changed."""
        self._context.renamed.update(schema.renamed)
        if changes := ", ".join(f"{name} is {local}" for name, local in schema.renamed.items()):
            self._context.warnings.add(f"applications must use these new names: {changes}")
        for warning in schema.warnings:
            self._context.warnings.add(warning)
        return [schema.text]


class SpiceDbFile(_StoreFile):
    """Reads a file in the format of ``zed import``, or one with data and no schema."""

    _expiring: _Expiring | None = None  # ``Translation.expiring``, once the schema is read

    def schemas(self) -> Sequence[str]:
        """Return the translated schema, or raise UnusableFile for what is not supported."""
        translation = self._read_schema()
        if translation is None:
            return []
        schemas = self._report_translation(translation.finish(allows_dangling_arrows=True))
        expiring = ", ".join(map("#".join, translation.expiring))
        if expiring and "relationships" not in self._entries:  # later imports see only the translated schema
            self._context.warnings.add(
                f"SpiceDB requires an expiration in {expiring}, but here a relationship that is imported or written"
                " without an end is accepted, and permanent"
            )
        return schemas

    def _read_schema(self) -> Translation | None:
        found = self._schema("schema", "schemaFile")
        if found is None:
            return None
        document, line = found
        if re.search(r"^schema:", document.text, re.MULTILINE):  # schemaFile may name another YAML file
            node = self._value_in(document, "schema")
            document = SourceDocument(document.place, _text(document, node, "schema"))
            line = node.line + 1
        translation = read_spicedb(document.text, document.place, line, read=self._read)
        self._expiring = translation.expiring
        return translation

    def rows(self, after: int) -> Iterator[Row]:
        """See ``ImportSource``."""
        return with_unique_positions(self._rows(), after)

    def _rows(self) -> Iterator[Row]:
        # ``schemas`` is not called if the tenant keeps its own schema, but the file's still says what must expire.
        if self._expiring is None:
            try:
                self._read_schema()
            except UnusableFile as error:
                self._context.warnings.add(f"required expirations are not checked: {error.problems[0]}")
        for key in ("relationships", "attributes"):
            for node in _items(self._entries.get(key)):
                block = _text(self._document, node, key)
                for number, line in enumerate(block.split("\n"), node.line + ("\n" in block)):
                    text = line.strip()
                    if not text or text.startswith("//"):
                        continue
                    item = _item_of(text)
                    relation = _lacks_required_end(item, self._expiring) if self._expiring else ""
                    if relation:
                        self._context.warnings.add(_NO_END.format(relation), number, text)
                    yield Row(number, [item], [text])


class OpenFgaFile(_StoreFile):
    """Reads a file in the format of ``fga store export``.

    Its tuple files are opened before anything is written.
    """

    columns: Sequence[str] = ("json",)

    def __init__(self, document: SourceDocument, root: YamlMap, context: ReadContext, *, open_file: OpenFile) -> None:
        super().__init__(document, root, context, keys=_OPENFGA_KEYS)
        names = [
            _text(document, node, key)
            for key in ("tuple_file", "tuple_files")
            for node in _items(self._entries.get(key))
        ]
        self._tuple_files = {name: open_file(place_beside(document, name)) for name in dict.fromkeys(names)}

    def check_columns(self) -> Sequence[str]:
        """See ``FileReader``."""
        texts = ((node.line, json.dumps(_as_written(node))) for node in _items(self._entries.get("tuples")))
        errors = JsonMapper(self._context).check(texts, self._document.place)
        return [*errors, *(error for file in self._tuple_files.values() for error in file.check_columns())]

    def schemas(self) -> Sequence[str]:
        """Return the translated model, or raise UnusableFile for what is not supported."""
        found = self._schema("model", "model_file")
        if found is None:
            return []
        document, line = found
        if not document.text.strip():
            raise UnusableFile(f"{document.place}: the model is empty, so the schema has no entity")
        if problem := wrapped_json_problem(document.text):
            raise UnusableFile(f"{document.place}: {problem}")
        if not document.place.endswith(".mod"):
            return self._report_translation(translate_openfga(document.text, document.place, line))
        contents = self._value_in(document, "contents", harmless=["schema"])  # the version of the language
        names = [_text(document, node, "contents") for node in _items(contents)]
        modules = [self._read(place_beside(document, name)) for name in names]
        return self._report_translation(translate_modules(modules, document.place))

    def rows(self, after: int) -> Iterator[Row]:
        """See ``ImportSource``."""
        return with_unique_positions(self._rows(), after)

    def _rows(self) -> Iterator[Row]:
        tuples = _items(self._entries.get("tuples"))
        if len(tuples) == _FGA_EXPORT_LIMIT:
            self._context.warnings.add(
                f"{self._document.place} has exactly {_FGA_EXPORT_LIMIT} tuples, where `fga store export` stops by "
                "default; if the store has more, export it with a higher --max-tuples"
            )
        mapper = JsonMapper(self._context)
        for node in tuples:
            yield mapper.row(_as_written(node), node.line)
        for name, source in self._tuple_files.items():
            row = None
            for row in source.rows(0):
                cell = _as_json(source.columns, row.cells)
                yield Row(row.position, row.items, [cell], f"{row.line or row.position} of {name}")
            if row is None:
                self._context.warnings.add(f"{name} is empty: it has no rows")
            if source.has_schema():
                self._context.warnings.add(f"the schema in {name} is not read: a tuple file gives only its rows")


def store_file_of(
    document: SourceDocument, root: YamlNode, context: ReadContext, *, open_file: OpenFile
) -> FileReader | None:
    """Return a reader for a store file, or None if it may be a validation file."""
    # A bare list, or an empty file, is a tuple file of OpenFGA.
    if isinstance(root, YamlList) or (isinstance(root, YamlScalar) and root.value is None):
        root = YamlMap({"tuples": root}, {"tuples": root.line}, root.line)
    if not isinstance(root, YamlMap):
        return None
    if root.entries.keys() & _OPENFGA_KEYS:
        return OpenFgaFile(document, root, context, open_file=open_file)
    schema = root.entries.get("schema")
    # Validation files have the keys ``schema`` and ``relationships`` too, so the schema's language decides.
    has_other_schema = isinstance(schema, YamlScalar) and schema.text and not _SPICEDB_SCHEMA.search(schema.text)
    if has_other_schema or isinstance(schema, YamlList) or not root.entries.keys() & _SPICEDB_KEYS:
        return None
    return SpiceDbFile(document, root, context, keys=_SPICEDB_KEYS)


def context_value(node: YamlNode) -> object:
    """Return the values of a condition as OpenFGA reads YAML, where ``no`` and ``9:30`` are strings."""
    if isinstance(node, YamlList):
        return [context_value(item) for item in node.items]
    if isinstance(node, YamlMap):
        return {key: context_value(item) for key, item in node.entries.items()}
    return node.text if ":" in node.text or node.text.lower() in ("yes", "no", "on", "off") else node.value


def _item_of(text: str) -> RowItem:
    try:
        return parse_limited_item(text)
    except InvalidRequest as error:
        return Rejected(str(error))


def _lacks_required_end(item: RowItem, expiring: _Expiring) -> str:
    """Return the relation of an item, as ``type#relation``, if that requires an end which the item lacks."""
    condition = ""
    if isinstance(item, Conditional):
        condition = item.condition
        item = item.relationship
    if not isinstance(item, Relationship) or item.period.ends_at is not None:
        return ""
    row = item.key
    names = (row.entity_type, row.relation, row.subject_type, row.subject_relation, condition)
    type_, relation, subject_type, subject_relation, condition = map(local_name, names)
    target = ForeignTarget(subject_type, subject_relation, row.subject_id == WILDCARD, condition)
    return f"{row.entity_type}#{row.relation}" if target in expiring.get((type_, relation), ()) else ""


def _text(document: SourceDocument, node: YamlNode, key: str) -> str:
    if not isinstance(node, YamlScalar):
        raise UnusableFile(f"{document.place}:{node.line}: {key}: expected a text")
    return node.text


def _items(node: YamlNode | None) -> Sequence[YamlNode]:
    """Return the items of a list; any other value is a list of one."""
    if node is None:
        return ()
    return node.items if isinstance(node, YamlList) else (node,)


def _as_written(node: YamlNode) -> object:
    """Return plain values with scalars as text, so that ``007`` and ``no`` stay what they are."""
    if isinstance(node, YamlScalar):
        return None if node.value is None else node.text
    if isinstance(node, YamlList):
        return [_as_written(item) for item in node.items]
    return {
        key: (context_value if key.endswith("context") else _as_written)(item) for key, item in node.entries.items()
    }


def _as_json(columns: Sequence[str], cells: Sequence[str]) -> str:
    """Return a row of a tuple file as JSON; as a list if an object could not hold all its cells."""
    if tuple(columns) == ("json",) and len(cells) == 1:
        return cells[0]
    fits = len(set(columns)) == len(columns) == len(cells)
    return json.dumps(dict(zip(columns, cells, strict=True)) if fits else list(cells), ensure_ascii=False)
