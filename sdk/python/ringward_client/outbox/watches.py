"""Derives from the declarations which columns of which tables the triggers watch, and what their marks say.

A mark names an entity, as ``team:7``. Where a trigger can't tell the entity, the mark is *unresolved*:

- ``team/key:KEY``: the key's text in SQL is not the id, as with a UUID on SQLite.
- ``team/replaced:KEY``: SQLite's REPLACE may delete this row. It counts as deleted if it no longer exists.
- ``team/WATCH:KEY``: a row of another table has changed, such as a user. It stands for the teams that refer to it.
- ``team/unplaced:7``: the outbox serves several tenants, as ``ringward sync`` can, and the row names none.
- ``team/all:``: any team may have changed.

A mark's *scope* says what to deliver:

- ``*``, or an unknown version: the whole entity.
- ``VERSION``: the relations and attributes of the watch that has this version.
- ``VERSION:KEY``: the same, but only for the subject with this key.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from hashlib import sha256
from typing import Any, NamedTuple, Protocol

from ..declarations import Declaration, Source
from ..keys import id_text

WHOLE = "*"
ALL = "all"
KEY = "key"
REPLACED = "replaced"
UNPLACED = "unplaced"


class IdForm(NamedTuple):
    """How ``ringward sync`` makes an id from the text of a column.

    Attributes:
        is_constant: Whether the id is the prefix alone, for any row in which the column has a value.
        tenant: The column of the same row that names the tenant, with a form of its own.
        is_unplaced: Whether there are several tenants, and the row names none.
    """

    prefix: str = ""
    suffix: str = ""
    is_constant: bool = False
    tenant: Column | None = None
    is_unplaced: bool = False


class Column(NamedTuple):
    """A column as the database names it.

    Attributes:
        schema: Empty for the search path.
        is_id: Whether the column's text in SQL is the id.
        mapped: The ORM's column.
        is_caseless: Whether different texts may name the same row.
        form: None for the column of an ORM.
    """

    schema: str
    table: str
    name: str
    is_id: bool
    mapped: Any
    is_caseless: bool
    form: IdForm | None = None


class Catalog(Protocol):
    """Describes the columns of an ORM."""

    def column(self, column: Any) -> Column:
        """Return the database's description of an ORM column."""

    def primary_key(self, column: Any) -> Any:
        """Return the primary key of the table in which a column is stored."""


class Watch(NamedTuple):
    """The columns of one table that decide some relations and attributes of a type.

    Attributes:
        name: Stays the same as long as the type, the key and the subject do.
        version: Changes with any part of the declaration.
        key: The column whose value a mark names.
        subject: The column with the subject's key, if a mark can be limited to one subject.
        is_own: Whether a row is the entity itself.
        via: If the key is not the entity's, the column of the sources that refers to it.
    """

    name: str
    version: str
    type: str
    key: Column
    subject: Column | None
    columns: Sequence[str]
    is_own: bool
    via: Any
    sources: Sequence[Source]

    @property
    def prefix(self) -> str:
        """The text that precedes the key in a mark."""
        if self.via is not None:
            return f"{self.type}/{self.name}:"
        if self.key.form and self.key.form.is_unplaced:
            return f"{self.type}/{UNPLACED}:"
        return f"{self.type}:" if self.key.is_id else f"{self.type}/{KEY}:"

    def restricted(self, existing: Collection[str]) -> Watch:
        """Return the watch for a table that may lack columns, as it does between migrations."""
        if {*self.columns} <= {*existing}:
            return self
        return self._replace(version=WHOLE, subject=None, columns=[each for each in self.columns if each in existing])


def watches_of(declarations: Iterable[Declaration], catalog: Catalog) -> list[Watch]:
    """Return the watches of all types, with that of each type's own table first."""
    return [watch for declaration in declarations for watch in _watches(declaration, catalog)]


def comparison_marks(kind: str, watches: Iterable[Watch]) -> tuple[str, str]:
    """Return the two marks that make a worker compare all entities of a type.

    Any worker accepts the first. The second ends in a digest, so only a worker with the same declaration accepts it.
    """
    start = f"{kind}/{ALL}:"
    return start, start + digest(sorted(each.version for each in watches if each.type == kind))


def parts_of(entity: str) -> tuple[str, str, str]:
    """Split a mark's entity into the type, the kind of unresolved mark, and the key.

    ``team/key:7`` gives ``("team", "key", "7")``, and ``team:7`` gives ``("team", "", "7")``.
    """
    start, _, key = entity.partition(":")
    kind, _, how = start.partition("/")
    return kind, how, key


def digest(*parts: object) -> str:
    """Return twelve hexadecimal digits that are the same in each process."""
    return sha256(repr(parts).encode()).hexdigest()[:12]


def _watches(declaration: Declaration, catalog: Catalog) -> Iterator[Watch]:
    """Yield the watches of a declaration, by grouping its columns by key, subject and ``via``."""
    # The entity's own table comes first. It is watched even without sources, so that deletions are marked.
    own = (declaration.key, None, None)
    found: dict[tuple[Any, Any, Any], list[tuple[Source, Any]]] = defaultdict(list, {own: []})
    for source in declaration.sources:
        columns = (source.key, source.value, *(each[0] for each in source.where))
        for column, via in (*((each, None) for each in columns), *source.reads):
            found[_watch_group(source, column, via, catalog)].append((source, column))
    for number, ((key, subject, via), uses) in enumerate(found.items()):
        is_own = number == 0
        stored = [None if each is None else catalog.column(each) for each in (key, subject, via)]
        # Installed triggers contain both digests, so their inputs must stay the same in every release.
        name = digest(declaration.type, is_own, [each and (each.table, each.name, each.is_id) for each in stored])
        names = sorted({catalog.column(each).name for each in (key, *(column for _, column in uses))})
        sources = [*{id(source): source for source, _ in uses}.values()]
        version = digest(name, names, sorted(_fingerprint(each, catalog) for each in sources))
        yield Watch(name, version, declaration.type, catalog.column(key), stored[1], names, is_own, via, sources)


def _watch_group(source: Source, column: Any, via: Any, catalog: Catalog) -> tuple[Any, Any, Any]:
    """Return the key, the subject and the ``via`` of the watch for a column of a source.

    If a team's members are rows of ``memberships``, the column ``memberships.role`` gives
    ``(team_id, user_id, None)``, and ``users.is_active`` gives ``(users.id, users.id, user_id)``.
    """
    table = catalog.column(source.key)[:2]  # the schema and the name
    row = catalog.primary_key(source.key)
    # A subject that may be spelled differently cannot be named in a mark.
    is_exact = not catalog.column(source.value).is_caseless
    if via is None and catalog.column(column)[:2] == table:
        has_subject = is_exact and source.key is not row and catalog.column(source.value)[:2] == table
        return source.key, source.value if has_subject else None, None
    key = catalog.primary_key(column)
    if via is None:
        # The column is in a parent or child table, which shares its keys with the source's table.
        via = row
    if via is source.key:
        return key, None, None
    subject = key if is_exact and via is source.value else None
    return key, subject, via


def _fingerprint(source: Source, catalog: Catalog) -> str:
    """Return the parts of a source that go into the version of a watch, as a text."""
    where = [(catalog.column(column).name, sorted(map(id_text, values))) for column, values in source.where]
    return repr((source.name, source.subject_type, source.subject_relation, catalog.column(source.value).name, where))
