"""Reads the file that says which rows of which tables are which relationships and attributes."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from ringward.model.errors import InvalidRequest
from ringward.text.located_yaml import YamlMap, YamlNode, YamlScalar, read_yaml
from ringward.tools.documents.documents import SourceDocument
from ringward.tools.documents.yaml_fields import items_of, map_of, text_of
from ringward.tools.transfer.files.columns import references_in
from ringward.tools.transfer.reconcile.templates import IdPattern, TemplateParts, id_pattern, split_template


class EntityTable(NamedTuple):
    """The table that has one row for each entity of a type.

    Attributes:
        place: The file and the line, for messages.
    """

    place: str
    table: str
    column: str


class WhereTest(NamedTuple):
    """An entry of ``where``.

    Attributes:
        values: The values as they are written, of which the column must have one; None stands for NULL.
        is_negated: Whether it must have none of them instead.
    """

    column: str
    values: Sequence[str | None]
    is_negated: bool


class SyncTemplate(NamedTuple):
    """An entry of ``rows``.

    Attributes:
        filled: The subject's id, or the attribute's value.
        role: The column that decides the relation; empty if the template names it.
    """

    place: str
    parts: TemplateParts
    entity: IdPattern
    filled: IdPattern
    role: str


@dataclass(frozen=True, slots=True)
class TableEntry:
    """An entry of ``tables``.

    Attributes:
        roles: The relation for each value of a role column; None for a value that produces nothing.
        starts: The column with the start of each relationship; empty if there is none. Likewise ``ends``.
    """

    place: str
    table: str
    templates: Sequence[SyncTemplate]
    where: Sequence[WhereTest]
    roles: Mapping[str, str | None]
    starts: str
    ends: str
    tenant: IdPattern | None


@dataclass(frozen=True, slots=True)
class SyncFile:
    """The content of a file."""

    document: SourceDocument
    entities: Mapping[str, EntityTable]
    tables: Sequence[TableEntry]

    @property
    def has_tenants(self) -> bool:
        """Whether the tables name the tenants. Otherwise the worker's options name the only one."""
        return any(each.tenant for each in self.tables)


def read_sync_file(document: SourceDocument) -> SyncFile:
    """Parse a file, or raise InvalidRequest with the line at fault."""
    name = document.place
    root = map_of(read_yaml(document.text, name=name), name, required=("tables",), optional=("entities",))
    entities = {kind: _entity_table(node, name) for kind, node in _entries(root, "entities", name).items()}
    tables = [_table_entry(each, name) for each in items_of(root, "tables", name)]
    if not any(each.templates for each in tables):
        raise InvalidRequest(f"{name}:{root.lines['tables']}: no table has 'rows'")
    return SyncFile(document, entities, tables)


def abandoned_by(file: SyncFile, earlier: SyncFile) -> list[str]:
    """Return the templates of an earlier file whose rows no template of a file is responsible for."""
    present = {key for _, key in _coverage(file)}
    return [*dict.fromkeys(text for text, key in _coverage(earlier) if present.isdisjoint((key, (*key[:3], None))))]


def _coverage(file: SyncFile) -> Iterator[tuple[str, tuple[object, ...]]]:
    """Yield each template for each of its relations, with the forms of its ids. None stands for any subject."""

    def form(pattern: IdPattern) -> tuple[str, bool, str]:
        return pattern.prefix, bool(pattern.column), pattern.suffix

    for entry in file.tables:
        for _, parts, entity, filled, role in entry.templates:
            subject = (parts.subject_type, form(filled)) if parts.subject and (filled.prefix or filled.suffix) else None
            for name in filter(None, entry.roles.values()) if role else [parts.name]:
                rest = f"#{name}@{parts.subject}" if parts.subject else f"${name}"
                yield f"{parts.entity_type}:{parts.entity_id}{rest}", (parts.entity_type, name, form(entity), subject)


def _entity_table(node: YamlNode, name: str) -> EntityTable:
    table, _, column = text_of(node, name, "TABLE.COLUMN").rpartition(".")
    if not (table and column):
        raise InvalidRequest(f"{name}:{node.line}: expected TABLE.COLUMN, such as User.id")
    return EntityTable(f"{name}:{node.line}", table, column)


def _table_entry(node: YamlNode, name: str) -> TableEntry:
    entry = map_of(node, name, required=("table",), optional=("rows", "where", "roles", "starts", "ends", "tenant"))
    place = f"{name}:{entry.line}"
    given = entry.entries
    # Without rows, an entry can only say where the tenant of an entity type is.
    if "rows" not in given and given.keys() != {"table", "tenant"}:
        raise InvalidRequest(f"{place}: missing key 'rows'")
    templates = [_template(each, name) for each in (items_of(entry, "rows", name) if "rows" in given else ())]
    roles = {value: _relation(each, name) for value, each in _entries(entry, "roles", name).items()}
    if any(each.role for each in templates) != any(roles.values()):
        raise InvalidRequest(
            f"{place}: 'roles' and a template with a column as its relation, as in #{{role}}, go together"
        )
    starts, ends = (text_of(given[key], name, "a column") if key in given else "" for key in ("starts", "ends"))
    if (starts or ends) and not all(each.parts.subject for each in templates):
        raise InvalidRequest(f"{place}: an attribute cannot start or end; give it an entry of its own in 'tables'")
    tenant = _tenant(given["tenant"], name) if "tenant" in given else None
    table = text_of(given["table"], name, "the name of a table")
    return TableEntry(place, table, templates, [*_tests(entry, name)], roles, starts, ends, tenant)


def _template(node: YamlNode, name: str) -> SyncTemplate:
    place = f"{name}:{node.line}"
    text = text_of(node, name, "a template, in quotes")
    try:
        parts = split_template(text)
    except InvalidRequest as error:
        raise InvalidRequest(f"{place}: {error}") from error
    role = id_pattern(parts.name)
    names = [parts.entity_type, parts.subject_type, parts.userset, parts.kind, "" if parts.subject else parts.name]
    if references_in(names) or (parts.subject and not parts.subject_type) or not role or _has_affixes(role):
        raise InvalidRequest(
            f"{place}: in {text!r}, only the ids, the whole relation and the value can come from a column; for other"
            " columns, write one entry with 'where' for each value"
        )
    entity = id_pattern(parts.entity_id)
    filled = id_pattern(parts.subject_id or parts.value)
    if not (entity and filled):
        raise InvalidRequest(
            f"{place}: in {text!r}, an id or value has several columns; join them in a generated column"
        )
    if not parts.subject and _has_affixes(filled):
        raise InvalidRequest(f"{place}: the value of {text!r} must be a column or a constant")
    if not (entity.column or (parts.subject and filled.column)):
        raise InvalidRequest(f"{place}: no id of {text!r} comes from a column")
    return SyncTemplate(place, parts, entity, filled, role.column or "")


def _has_affixes(pattern: IdPattern) -> bool:
    return bool(pattern.column and (pattern.prefix or pattern.suffix))


def _tenant(node: YamlNode, name: str) -> IdPattern:
    expected = "a column, or a text with one column such as 'org-{orgId}'"
    text = text_of(node, name, expected)
    pattern = id_pattern(text if "{" in text else f"{{{text}}}")
    if pattern is None:
        raise InvalidRequest(f"{name}:{node.line}: expected {expected}")
    return pattern


def _relation(node: YamlNode, name: str) -> str | None:
    return None if _value(node, name) is None else text_of(node, name, "a relation, or null")


def _tests(entry: YamlMap, name: str) -> Iterator[WhereTest]:
    for column, node in _entries(entry, "where", name).items():
        where = entry.entries["where"]
        assert isinstance(where, YamlMap)
        if isinstance(node, YamlMap):
            items = items_of(map_of(node, name, required=("not",)), "not", name)
        else:
            items = items_of(where, column, name)
        yield WhereTest(column, [_value(each, name) for each in items], isinstance(node, YamlMap))


def _value(node: YamlNode, name: str) -> str | None:
    """Return a value as it is written, since the column's type decides what it means."""
    # A value that was forgotten must not count as null.
    if not isinstance(node, YamlScalar) or (node.value is None and not node.text):
        raise InvalidRequest(f"{name}:{node.line}: expected a single value, or null, after a colon and a space")
    return None if node.value is None else node.text


def _entries(parent: YamlMap, key: str, name: str) -> Mapping[str, YamlNode]:
    node = parent.entries.get(key)
    if node is None:
        return {}
    if not isinstance(node, YamlMap):
        raise InvalidRequest(f"{name}:{node.line}: expected a map for {key!r}")
    return node.entries
