"""Turns the file and the tables that it names into the declarations and the watches of the outbox."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache, partial

from ringward.model.attributes import AttributeKind
from ringward.model.errors import InvalidRequest
from ringward.sdk.declarations import Declaration, Source
from ringward.sdk.outbox.tables import literal, quoted
from ringward.sdk.outbox.watches import Column, Watch, digest
from ringward.tools.sync.catalog import CatalogTable, read_table
from ringward.tools.sync.connections import BlockingConnection, StatementFailed
from ringward.tools.sync.file import SyncFile, SyncTemplate, TableEntry, WhereTest
from ringward.tools.sync.selects import ID_TYPES, TableRows, Term, select
from ringward.tools.transfer.files.columns import read_value
from ringward.tools.transfer.reconcile.templates import IdPattern

_KINDS = {
    "bool": "boolean",
    **dict.fromkeys(("int2", "int4", "int8"), "integer"),
    **dict.fromkeys(("float4", "float8", "numeric"), "double"),
}
_TIME_TYPES = ("timestamptz", "timestamp", "date")


@dataclass(frozen=True, slots=True)
class SyncMapping:
    """A file, resolved to the tables as they are.

    Attributes:
        templates: A template without columns in its names for each source, and its place in the file.
        warnings: About missing indexes, and about constants that may be meant as columns.
    """

    file: SyncFile
    declarations: Mapping[str, Declaration]
    watches: Sequence[Watch]
    templates: Mapping[str, str]
    warnings: Sequence[str]


def read_mapping(connection: BlockingConnection, file: SyncFile) -> SyncMapping:
    """Resolve a file, in the connection's transaction.

    Raises:
        InvalidRequest: The file does not fit the tables. The message begins with the line at fault.
    """
    resolver = _FileResolver(connection, file)
    for entry in file.tables:
        resolver.add(entry)
    declarations = {kind: each._replace(sources=resolver.sources[kind]) for kind, each in resolver.types.items()}
    watches = [watch for each in declarations.values() for watch in _watches(each, file.has_tenants)]
    indexes = sorted({each for declaration in declarations.values() for each in _missing_indexes(declaration)})
    warnings = [*resolver.warnings, *(f"deliveries scan a whole table without this index: {each}" for each in indexes)]
    return SyncMapping(file, declarations, watches, resolver.templates, warnings)


class _FileResolver:
    """Resolves the entries of a file.

    Attributes:
        types: The declarations, without their sources. Those of types that ``entities`` lacks have no table.
    """

    def __init__(self, connection: BlockingConnection, file: SyncFile) -> None:
        self._connection = connection
        self._file = file
        self._table = cache(partial(read_table, connection))
        self.sources: dict[str, list[Source]] = defaultdict(list)
        self.templates: dict[str, str] = {}
        self.warnings: list[str] = []
        self._tenants: dict[int, Term] = {}
        for entry in file.tables:
            self._add_tenant(entry)
        self.types = {kind: self._entity_type(kind) for kind in file.entities}

    def add(self, entry: TableEntry) -> None:
        """Add the sources of an entry."""
        with _at(entry.place):
            table = self._table(entry.table)
            for name in filter(None, (entry.starts, entry.ends)):
                if table.column(name).type not in _TIME_TYPES or table.column(name).is_array:
                    raise InvalidRequest(f"{table.name}.{name} must be a timestamp or a date")
            conditions = [_condition(table, each) for each in entry.where]
            rows = TableRows(table, conditions, self._tenants.get(table.id), starts=entry.starts, ends=entry.ends)
        for template in entry.templates:
            constants = {each.prefix for each in (template.entity, template.filled) if not each.column}
            for name in constants & table.columns.keys() - {each.column for each in entry.where}:
                self.warnings.append(f"{template.place}: {name!r} is a constant; for the column, write {{{name}}}")
            with _at(template.place):
                for source in self._sources(entry, template, rows):
                    # Running the query finds the values that don't fit their columns, and missing privileges.
                    [*select(self._connection, source, tenant="_" * self._file.has_tenants, ids=(), subjects=None)]
                    self.sources[template.parts.entity_type].append(source)
                    self.templates[_template_text(template, source)] = template.place

    def _add_tenant(self, entry: TableEntry) -> None:
        if entry.tenant:
            with _at(entry.place):
                table = self._table(entry.table)
                term = _id_term(table, entry.tenant)
                if self._tenants.setdefault(table.id, term) != term:
                    raise InvalidRequest(f"another entry gives {table.name} another tenant")

    def _entity_type(self, kind: str) -> Declaration:
        place, name, column = self._file.entities[kind]
        with _at(place):
            table = self._table(name)
            prefix, suffix = self._affixes(kind, table)
            key = _id_term(table, IdPattern(prefix, column, suffix))
        return Declaration(kind, TableRows(table, tenant=self._tenants.get(table.id)), key)

    def _affixes(self, kind: str, table: CatalogTable) -> tuple[str, str]:
        """Return the text around the key in the ids of a type, as the templates have it."""
        used = [(entry, each) for entry in self._file.tables for each in entry.templates]
        patterns = [each.entity for _, each in used if each.parts.entity_type == kind]
        subjects = [(entry, each) for entry, each in used if each.parts.subject_type == kind and each.filled.column]
        # Another column may hold ids of a second form, such as those of service accounts.
        keys = [each.filled for entry, each in subjects if self._refers_to(table, entry, each)]
        found = {(each.prefix, each.suffix) for each in patterns or keys or [one.filled for _, one in subjects]}
        if len(found) > 1 or not all(each.column for each in patterns):
            forms = " and ".join(sorted(f"{kind}:{prefix}{{…}}{suffix}" for prefix, suffix in found))
            raise InvalidRequest(
                f"each {kind} needs an id of the same form, with a column in it; the templates have {forms}"
            )
        return found.pop() if found else ("", "")

    def _refers_to(self, target: CatalogTable, entry: TableEntry, template: SyncTemplate) -> bool:
        with _at(entry.place):
            table = self._table(entry.table)
        with _at(template.place):
            return target.id in table.column(template.filled.column or "").references

    def _sources(self, entry: TableEntry, template: SyncTemplate, rows: TableRows) -> Iterator[Source]:
        table = rows.table
        parts = template.parts
        key = _id_term(table, template.entity, otherwise=template.filled.column)
        own = self.types.setdefault(parts.entity_type, Declaration(parts.entity_type, None, None))
        rows = self._with_tenant(rows, own)
        names = [*(each.column for each in entry.where), entry.starts, entry.ends, template.role]
        reads = [(table.column(each).name, None) for each in names if each]
        if not parts.subject:
            yield Source(parts.name, rows, key, _value_term(key, template), reads=reads)
            return
        value = _id_term(table, template.filled, otherwise=key.column.name)
        subjects = self.types.get(parts.subject_type)
        is_foreign_key = bool(
            subjects
            and subjects.table
            and subjects.table.table.id in value.column.references
            and subjects.key.pattern._replace(column=value.column.name) == value.pattern
        )
        source = Source(parts.name, rows, key, value, parts.subject_type, parts.userset, reads=reads)
        source = source._replace(is_foreign_key=is_foreign_key)
        yield from _by_role(source, template.role, entry.roles) if template.role else [source]

    def _with_tenant(self, rows: TableRows, own: Declaration) -> TableRows:
        """Return the rows with the way to their tenant."""
        table = rows.table
        has_entity_tenant = bool(own.table and own.table.tenant)
        if rows.tenant and rows.tenant.column.is_nullable and has_entity_tenant and own.table.table.id != table.id:
            raise InvalidRequest(
                f"{table.name}.{rows.tenant.column.name} may be NULL, and such a row would be lost; remove 'tenant'"
                f" from {table.name}, so that its rows get the tenant of their {own.type}"
            )
        if rows.tenant or not self._file.has_tenants:
            return rows
        if not (has_entity_tenant and own.key.column.is_unique):
            raise InvalidRequest(
                f"the tenant of the rows of {table.name} is unknown; give the table a 'tenant', or list {own.type} in"
                " 'entities' with a unique column of a table that has one"
            )
        return rows._replace(entities=(own.table, own.key))


@contextmanager
def _at(place: str) -> Iterator[None]:
    """Begin the message of an error with a place in the file, unless it has one."""
    try:
        yield
    except InvalidRequest as error:
        if str(error).startswith(place.rpartition(":")[0] + ":"):
            raise
        raise InvalidRequest(f"{place}: {error}") from error
    except StatementFailed as error:
        # Class 22 is a value that doesn't fit its column, and class 42 a missing operator or privilege.
        if not error.sqlstate.startswith(("22", "42")):
            raise
        raise InvalidRequest(f"{place}: {error.cause}") from error


def _id_term(table: CatalogTable, pattern: IdPattern, *, otherwise: str | None = None) -> Term:
    """Return the term for an id. A constant one depends on the column ``otherwise``."""
    column = table.column(pattern.column or otherwise or "")
    if column.type not in ID_TYPES or column.is_array or column.is_caseless:
        raise InvalidRequest(
            f"{table.name}.{column.name} cannot give an id: it must be an integer, a uuid, an enum, or a text that is"
            " compared exactly; add a generated column of such a type"
        )
    return Term(table, column, pattern)


def _value_term(key: Term, template: SyncTemplate) -> Term:
    pattern = template.filled
    if pattern.column is None:
        keyword = "boolean" if pattern.prefix in ("true", "false") else ""
        column = key.column
    else:
        column = key.table.column(pattern.column)
        keyword = "" if "json" in column.type else _KINDS.get(column.type, "string") + "[]" * column.is_array
    if not (template.parts.kind or keyword):
        raise InvalidRequest(f"give the kind of the value, as in ${template.parts.name}|string:{template.parts.value}")
    kind = AttributeKind.parse(template.parts.kind or keyword)
    if pattern.column is None:
        read_value("", pattern.prefix, kind)
    return Term(key.table, column, pattern, kind)


def _condition(table: CatalogTable, test: WhereTest) -> str:
    column = f"t.{quoted(table.column(test.column).name)}"
    if None in test.values and not table.column(test.column).is_nullable:
        raise InvalidRequest(f"{table.name}.{test.column} is never null")
    matches = " OR ".join(
        f"{column} IS NULL" if each is None else f"{column} = {literal(each)}" for each in test.values
    )
    return f"({matches}) IS NOT TRUE" if test.is_negated else f"({matches})"


def _by_role(source: Source, column: str, roles: Mapping[str, str | None]) -> Iterator[Source]:
    """Yield a source for each relation. The first also selects the rows whose role the file doesn't cover."""
    rows: TableRows = source.table
    # Compared as text, the file may name a value that an enum gets only later.
    role = f"t.{quoted(column)}::text"
    is_unknown = f"{role} NOT IN ({', '.join(map(literal, roles))})"
    for number, relation in enumerate(dict.fromkeys(filter(None, roles.values()))):
        test = f"{role} IN ({', '.join(literal(value) for value, each in roles.items() if each == relation)})"
        own = rows._replace(conditions=[*rows.conditions, test if number else f"({test} OR {is_unknown})"])
        yield source._replace(name=relation, table=own._replace(role=f"CASE WHEN {is_unknown} THEN {role} END"))


def _template_text(template: SyncTemplate, source: Source) -> str:
    parts = template.parts
    start = f"{parts.entity_type}:{parts.entity_id}"
    if parts.subject:
        return f"{start}#{source.name}@{parts.subject}"
    return f"{start}${source.name}|{source.value.kind.keyword}:{parts.value}"


def _watches(declaration: Declaration, has_tenants: bool) -> Iterator[Watch]:
    """Yield a watch for each key and subject of a type's sources, with that of the type's own table first."""

    def key_of(rows: TableRows, key: Term) -> Column:
        return key.watched(tenant=rows.tenant, is_unplaced=has_tenants and not rows.tenant)

    own = key_of(declaration.table, declaration.key) if declaration.table else None
    groups: dict[tuple[Column, Column | None], list[Source]] = defaultdict(list, {(own, None): []} if own else {})
    for source in declaration.sources:
        key = key_of(source.table, source.key)
        has_subject = source.subject_type and key != own
        groups[key, source.value.watched() if has_subject else None].append(source)
    for (key, subject), sources in groups.items():
        assert key.form
        columns = {key.name, *(each.value.column.name for each in sources)}
        columns |= {name for each in sources for name, _ in each.reads}
        columns |= {key.form.tenant.name} if key.form.tenant else set()
        name = digest(declaration.type, key == own, key, subject)
        version = digest(name, sorted(columns), sorted((each.name, each.subject_type) for each in sources))
        yield Watch(name, version, declaration.type, key, subject, sorted(columns), key == own, None, sources)


def _missing_indexes(declaration: Declaration) -> Iterator[str]:
    read = [(each.table, each.key if each.key.pattern.column else each.value) for each in declaration.sources]
    for rows, key in [*read, *([(declaration.table, declaration.key)] if declaration.table else ())]:
        leading = {key.column.name, *([rows.tenant.column.name] if rows.tenant else ())}
        if leading.isdisjoint(key.column.indexed_after):
            yield f"CREATE INDEX ON {rows.table.sql} ({quoted(key.column.name)})"
        if rows.tenant and rows.tenant.column.name not in rows.tenant.column.indexed_after:
            yield f"CREATE INDEX ON {rows.table.sql} ({quoted(rows.tenant.column.name)})"
