"""Reads validation files, and reports all errors of a file at once, with line and path."""

from __future__ import annotations

import json
import re
from collections import ChainMap
from collections.abc import Callable, Iterator, Mapping, MutableMapping, Sequence
from dataclasses import replace
from functools import partial

from ringward.model.attributes import Attribute, list_warning
from ringward.model.check import NO_CONTEXT, Context
from ringward.model.errors import InvalidRequest
from ringward.model.identifiers import id_fault, name_fault
from ringward.model.periods import ALWAYS, Period, Relationship, parse_relationship, parse_time
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.text.field_reader import Field, FieldReader
from ringward.text.located_yaml import Plain, YamlList, YamlMap, YamlNode, YamlScalar, plain, read_yaml
from ringward.tools.client.change_request import PatternChange
from ringward.tools.client.data_text import DataItem, DataPattern, parse_stored
from ringward.tools.documents.documents import SourceDocument, UnusableFile, is_web_address, place_beside
from ringward.tools.documents.not_json import wrapped_json_problem
from ringward.tools.schemas.composition import ComposedSchema, SchemaFile
from ringward.tools.validation.file import (
    Case,
    ChangeCase,
    ChangeResult,
    CheckCase,
    EntityFilterCase,
    EveryoneExcept,
    Lines,
    Scenario,
    SubjectFilterCase,
    SubjectReference,
    ValidationFile,
)
from ringward.tools.validation.schema_files import read_schema_files

DEFAULT_DEPTH = 100
MIN_DEPTH = 3
_MAX_DEPTH = 1 << 30  # fits into a request, and no check gets that deep

_SECTIONS = ("tenant_id", "schema", "relationships", "attributes", "scenarios")

_KEY = re.compile(rf"^(?:{'|'.join(_SECTIONS)})[ \t]*:", re.MULTILINE)  # of a validation file; no schema has one
_BLOCK = re.compile(r"^schema[ \t]*:[ \t]*\|", re.MULTILINE)
_DEFINITION = re.compile(r"^[ \t]*(?:extend[ \t]+)?(?:entity|rule)[ \t]+\w+[ \t]*[({]", re.MULTILINE)

_Periods = MutableMapping[RelationTuple, Period]


def read_validation_file(document: SourceDocument, *, is_self_contained: bool = False) -> ValidationFile:
    """Read the validation file in a document.

    Raises UnusableFile with all of its problems, each with its line, and the same errors as ``ComposedSchema``.

    Args:
        is_self_contained: Never take the schema for a path or an address.
    """
    if not document.text.strip():
        raise UnusableFile(f"{document.place}: the file is empty, so the schema is missing")
    if _DEFINITION.search(document.text) and not _KEY.search(document.text):
        place = document.place
        raise UnusableFile(f"{place}: this is a schema, not a validation file; `ringward ast {place}` checks it")
    return _ValidationFileReader(document, is_self_contained=is_self_contained).read(parse_yaml(document))


def schema_of(document: SourceDocument) -> list[SchemaFile]:
    """Return the schema of a validation file, or of a file that is only a schema.

    Raises UnusableFile if the document has no usable schema.
    """
    if not document.text.strip():
        raise UnusableFile(f"{document.place}: the file is empty, so the schema has no entity")
    itself = [SchemaFile(document.place, document.text)]
    is_yaml = _KEY.search(document.text) is not None or (
        document.place.lower().endswith((".yaml", ".yml")) and not _DEFINITION.search(document.text)
    )
    try:
        root = parse_yaml(document)
    except UnusableFile:
        # A plain schema need not be valid YAML, so the error counts only if the document looks like YAML or JSON.
        if is_yaml or wrapped_json_problem(document.text):
            raise
        return itself
    if not (isinstance(root, YamlMap) and "schema" in root.entries):
        if is_yaml:
            raise UnusableFile(f"{document.place}: schema is missing")
        return itself
    fields = FieldReader(document.place)
    schema = _resolve_schema(document, fields, Field("schema", root.entries["schema"]))
    if fields.problems:
        raise UnusableFile(*fields.problems)
    return schema


def tenant_of(document: SourceDocument) -> str:
    """Return the ``tenant_id`` of a validation file or of a schema write's body; empty if there is none."""
    try:
        return _tenant_in(parse_yaml(document)) if "tenant_id" in document.text else ""
    except UnusableFile:
        return ""  # a schema alone


def parse_yaml(document: SourceDocument) -> YamlNode:
    """Parse a document of YAML or JSON, or raise UnusableFile."""
    problem = wrapped_json_problem(document.text)
    # Comments and --- are valid YAML. Any other text around JSON might be read as a key, so refuse it here.
    if problem and not document.text.lstrip().startswith(("#", "---")):
        raise UnusableFile(f"{document.place}: {problem}")
    try:
        return read_yaml(document.text, name=document.place)
    except InvalidRequest as error:
        raise UnusableFile(str(error)) from error


def _tenant_in(root: YamlNode) -> str:
    node = root.entries.get("tenant_id") if isinstance(root, YamlMap) else None
    return node.text if isinstance(node, YamlScalar) and node.value is not None else ""


def _resolve_schema(document: SourceDocument, fields: FieldReader, field: Field) -> list[SchemaFile]:
    """Return the schema in a field, or the files that the field names by paths or addresses."""
    if isinstance(field.node, YamlList) and field.node.items:
        names = [fields.text(item).strip() for item in fields.items(field)]
    else:
        text = fields.text(field)
        names = [text.strip()]
        # A path is one line without braces. Any other text is the schema itself.
        is_inline = not names[0] or "\n" in names[0] or "{" in text
        if not is_web_address(names[0]) and is_inline:
            # Only a literal block keeps the lines of the file; other YAML styles may fold them.
            is_block = _BLOCK.search(document.text)
            return [SchemaFile(document.place, text, field.node.line + 1 if is_block else None)]
    if not all(names):
        raise UnusableFile(f"{document.place}: each item of the list must be a path")
    return read_schema_files(name if is_web_address(name) else place_beside(document, name) for name in names)


class _ValidationFileReader:
    def __init__(self, document: SourceDocument, *, is_self_contained: bool) -> None:
        self._document = document
        self._is_self_contained = is_self_contained
        self._fields = FieldReader(document.place)
        self._places: dict[RelationTuple | Attribute, str] = {}
        self._periods: dict[RelationTuple, Period] = {}

    def read(self, root: YamlNode) -> ValidationFile:
        if isinstance(root, YamlList):
            problem = "schema is missing, and the file is a list; if these are tuples, name it in a store's tuple_file"
            raise UnusableFile(f"{self._document.place}:{root.line}: {problem}")
        sections = self._fields.section(Field("", root), _SECTIONS)
        schema = self._schema(Field("", root), sections.get("schema"))
        file = ValidationFile(
            schema="",
            relationships=self._relationships(sections.get("relationships"), self._periods),
            attributes=self._parsed_items(sections.get("attributes"), _parse_attribute),
            scenarios=tuple(self._scenario(field) for field in self._fields.items(sections.get("scenarios"))),
            places=self._places,
            tenant=_tenant_in(root),
        )
        self._warn_of_replaced_values(file.attributes)
        if self._fields.problems:
            raise UnusableFile(*self._fields.problems)
        composed = ComposedSchema(schema)
        return replace(file, schema=composed.text, composed=composed, warnings=tuple(self._fields.warnings))

    def _schema(self, root: Field, field: Field | None) -> list[SchemaFile]:
        if field is None:
            self._fields.complain(root, "schema is missing")
            return []
        if self._is_self_contained:
            return [SchemaFile(self._document.place, self._fields.text(field), None)]
        try:
            return _resolve_schema(self._document, self._fields, field)
        except UnusableFile as error:
            self._fields.complain(field, str(error))
            return []

    def _warn_of_replaced_values(self, attributes: Sequence[Attribute]) -> None:
        last = {each.key: each for each in attributes}
        for each in attributes:
            if last[each.key] != each:
                later = self._places[last[each.key]]
                self._fields.warnings.append(f"{self._places[each]}: {each} has no effect: {later} sets another value")

    def _parsed_items[D: (RelationTuple, Relationship, Attribute)](
        self, field: Field | None, parse: Callable[[str], D]
    ) -> tuple[D, ...]:
        values = []
        for item in self._fields.items(field):
            value = self._parsed_item(item, parse)
            if value is not None:
                self._places.setdefault(
                    value.key if isinstance(value, Relationship) else value, self._fields.place_of(item)
                )
                values.append(value)
        return tuple(values)

    def _parsed_item[T](self, field: Field, parse: Callable[[str], T]) -> T | None:
        item = self._fields.parsed(field, parse)
        if warning := list_warning(item):
            self._fields.warnings.append(f"{self._fields.place_of(field)}: {warning}")
        return item

    def _relationships(self, field: Field | None, periods: _Periods) -> tuple[Relationship, ...]:
        return self._parsed_items(field, partial(_parse_timed_relationship, periods=periods))

    def _scenario(self, field: Field) -> Scenario:
        kinds: dict[str, Callable[[Field], Case | None]] = {
            "checks": self._check,
            "entity_filters": self._entity_filter,
            "subject_filters": self._subject_filter,
        }
        sections = self._fields.section(field, ("name", "description", "at", "relationships", "changes", *kinds))
        if isinstance(field.node, YamlMap) and "assertions" in field.node.entries:
            self._fields.complain(field, f"these assertions would not run; put them below {' or '.join(kinds)}")
        # Their times must agree with the file's, but not with those of another scenario.
        relationships = self._relationships(sections.get("relationships"), ChainMap({}, self._periods))
        changes = tuple(self._change(item) for item in self._fields.items(sections.get("changes")))
        cases = [read(item) for kind, read in kinds.items() for item in self._fields.items(sections.get(kind))]
        name, description = (self._optional_text(sections.get(key)) for key in ("name", "description"))
        at = self._fields.parsed(sections["at"], parse_time) if "at" in sections else None
        found = tuple(case for case in cases if case is not None)
        return Scenario(name or field.path, description, found, changes, at.timestamp() if at else None, relationships)

    def _change(self, field: Field) -> ChangeCase:
        sections = self._fields.section(field, ("require", "forbid", "delete", "write", "expect"))

        def listed[T](key: str, parse: Callable[[str], T]) -> list[T]:
            values = (self._parsed_item(item, parse) for item in self._fields.items(sections.get(key)))
            return [value for value in values if value is not None]

        problems = len(self._fields.problems)
        require, forbid, delete = (listed(key, DataPattern.parse) for key in ("require", "forbid", "delete"))
        change = PatternChange(require, forbid, delete, listed("write", _parse_written))
        # A change that is empty because its items are invalid has been reported already.
        if change.is_empty and len(self._fields.problems) == problems:
            self._fields.complain(field, "a change needs require, forbid, delete or write")
        expected = self._fields.parsed(sections["expect"], _parse_change_result) if "expect" in sections else None
        return ChangeCase(change, expected or ChangeResult.APPLIED, field.node.line)

    def _optional_text(self, field: Field | None) -> str:
        return self._fields.text(field) if field is not None else ""

    def _check(self, field: Field) -> CheckCase | None:
        sections = self._fields.section(field, ("entity", "subject", "depth", "context", "assertions"))
        entity = self._fields.required(field, sections.get("entity"), "entity", _parse_entity)
        subject = self._fields.required(field, sections.get("subject"), "subject", _parse_subject)
        assertions = self._assertions(field, sections.get("assertions"), self._fields.boolean)
        depth = self._depth(sections.get("depth"))
        context = self._context(sections.get("context"))
        lines = _lines(sections.get("assertions"))
        return CheckCase(entity, subject, assertions, depth, context, lines) if entity and subject else None

    def _entity_filter(self, field: Field) -> EntityFilterCase | None:
        sections = self._fields.section(field, ("entity_type", "subject", "depth", "context", "assertions"))
        entity_type = self._fields.required(field, sections.get("entity_type"), "entity_type", str)
        subject = self._fields.required(field, sections.get("subject"), "subject", _parse_subject)
        assertions = self._assertions(field, sections.get("assertions"), self._ids)
        depth = self._depth(sections.get("depth"))
        context = self._context(sections.get("context"))
        lines = _lines(sections.get("assertions"))
        if not (entity_type and subject):
            return None
        return EntityFilterCase(entity_type, subject, assertions, depth, context, lines)

    def _subject_filter(self, field: Field) -> SubjectFilterCase | None:
        sections = self._fields.section(field, ("subject_reference", "entity", "depth", "context", "assertions"))
        entity = self._fields.required(field, sections.get("entity"), "entity", _parse_entity)
        reference = self._fields.required(
            field, sections.get("subject_reference"), "subject_reference", SubjectReference.parse
        )
        assertions: Mapping[str, frozenset[str] | EveryoneExcept]
        assertions = self._assertions(field, sections.get("assertions"), self._subjects)
        depth = self._depth(sections.get("depth"))
        context = self._context(sections.get("context"))
        lines = _lines(sections.get("assertions"))
        return SubjectFilterCase(entity, reference, assertions, depth, context, lines) if entity and reference else None

    def _assertions[T](self, section: Field, field: Field | None, read: Callable[[Field], T | None]) -> dict[str, T]:
        entries = self._fields.entries(field) if field is not None else {}
        if not entries:
            self._fields.complain(section, "assertions are missing, so nothing would be checked")
        values = {permission: read(entry) for permission, entry in entries.items()}
        return {permission: value for permission, value in values.items() if value is not None}

    def _ids(self, field: Field) -> frozenset[str]:
        return frozenset(self._fields.text(item) for item in self._fields.items(field))

    def _subjects(self, field: Field) -> frozenset[str] | EveryoneExcept | None:
        if not isinstance(field.node, YamlMap):
            return self._ids(field)
        entries = self._fields.entries(field)
        if entries.keys() != {"everyone_except"}:
            self._fields.complain(field, f"expected a list or the one key everyone_except, got the keys {[*entries]}")
            return None
        return EveryoneExcept(self._ids(entries["everyone_except"]))

    def _depth(self, field: Field | None) -> int:
        depth = self._fields.integer(field) if field is not None else 0
        if field is not None and depth is not None and depth != 0 and depth < MIN_DEPTH:
            self._fields.complain(field, f"expected 0 (meaning {DEFAULT_DEPTH}) or at least {MIN_DEPTH}, got {depth}")
        return min(depth or DEFAULT_DEPTH, _MAX_DEPTH)

    def _context(self, field: Field | None) -> Context:
        if field is None:
            return NO_CONTEXT
        sections = self._fields.section(field, ("tuples", "attributes", "data"))
        return Context(
            tuples=self._parsed_items(sections.get("tuples"), _parse_relationship),
            attributes=self._parsed_items(sections.get("attributes"), _parse_attribute),
            data=self._data(sections.get("data")),
        )

    def _data(self, field: Field | None) -> Mapping[str, Plain]:
        data = plain(field.node) if field is not None else {}
        if field is not None and not isinstance(data, dict):
            self._fields.complain(field, "expected keys with values")
        for one in dict.fromkeys(_surprising_values(field.node)) if field is not None else ():
            advice = f"YAML reads {one.text} as {json.dumps(one.value)}; put it in quotes if it is text"
            self._fields.warnings.append(f"{self._document.place}:{one.line}: {advice}")
        return data if isinstance(data, dict) else {}


def _surprising_values(node: YamlNode) -> Iterator[YamlScalar]:
    """Yield the values that look like text but are booleans or numbers, such as ``no``, ``17:30`` and ``01234``."""
    if not isinstance(node, YamlScalar):
        for item in node.entries.values() if isinstance(node, YamlMap) else node.items:
            yield from _surprising_values(item)
    elif not isinstance(node.value, str) and re.fullmatch(r"yes|no|on|off|0\d+|.*:.*", node.text.lower()):
        yield node


def _lines(assertions: Field | None) -> Lines:
    return assertions.node.lines if assertions is not None and isinstance(assertions.node, YamlMap) else {}


def _parse_relationship(text: str) -> RelationTuple:
    relationship = RelationTuple.parse(text)
    _check_identifiers(text, relationship.entity, relationship.relation)
    _check_identifiers(text, relationship.subject, relationship.subject_relation)
    return relationship


def _parse_timed_relationship(text: str, *, periods: _Periods) -> Relationship:
    """Parse a relationship with its times, and add them to ``periods``.

    Raises InvalidRequest if it is invalid, or has other times there.
    """
    key, period = parse_relationship(text)
    # Only for its errors: this validates the names and ids.
    _parse_relationship(text if period == ALWAYS else str(key))
    if periods.setdefault(key, period) != period:
        raise InvalidRequest(f"{key} is given twice, with different times")
    return Relationship(key, period)


def _parse_attribute(text: str) -> Attribute:
    attribute = Attribute.parse(text)
    _check_identifiers(text, EntityRef(attribute.entity_type, attribute.entity_id))
    return attribute


def _parse_written(text: str) -> DataItem:
    if isinstance(parse_stored(text), Attribute):
        return _parse_attribute(text)
    return Relationship(_parse_relationship(text))


def _parse_change_result(text: str) -> ChangeResult:
    try:
        return ChangeResult(text)
    except ValueError as error:
        raise InvalidRequest(f"expected {' or '.join(ChangeResult)}, got {text!r}") from error


def _parse_entity(text: str) -> EntityRef:
    entity = EntityRef.parse(text)
    _check_identifiers(text, entity)
    return entity


def _parse_subject(text: str) -> SubjectRef:
    subject = SubjectRef.parse(text)
    _check_identifiers(text, subject, subject.relation)
    return subject


def _check_identifiers(text: str, owner: EntityRef | SubjectRef, relation: str = "") -> None:
    """Raise InvalidRequest, quoting the text, if a node would refuse a name or the id in it."""
    if fault := name_fault(owner.type) or id_fault(owner.id) or (relation and name_fault(relation)):
        raise InvalidRequest(f"{fault}; got {text!r}")
