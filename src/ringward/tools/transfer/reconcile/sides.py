"""Reads the declared relations and attributes from the application and from the tenant: all, or those of some keys.

During a rename both sides yield only the new names. The tenant has each row under the old name too, and deleting that
twin as a stray would delete both.
"""

from __future__ import annotations

import json
import logging
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import NamedTuple

from ringward.model.attributes import Attribute, AttributeKind, list_warning
from ringward.model.errors import AuthzError, InvalidRequest
from ringward.model.renames.log import NO_RENAMES, RenameLog
from ringward.model.renames.names import NO_TRANSLATION, NameTranslation
from ringward.model.tuples import WILDCARD
from ringward.schema.admission import altered_ban_fault
from ringward.schema.compiled import CompiledSchema
from ringward.schema.dependencies import MemberKind
from ringward.schema.restrictions import Restrictions
from ringward.sdk.rows import Row, StoredRows
from ringward.storage.renames.twins import names_in
from ringward.tools.client.data_text import DataItem
from ringward.tools.transfer.files.columns import Cells, RowTemplate, template_of
from ringward.tools.transfer.reconcile.database import ReadFailed, SqlDatabase
from ringward.tools.transfer.reconcile.queries import Query
from ringward.tools.transfer.reconcile.templates import Declared, declared_by
from ringward.tools.transfer.source import RowRules

_log = logging.getLogger(__name__)

Key = tuple[str, ...]
"""The first six fields of a ``Row``, whose value is at index 6.

They are 0 entity type, 1 entity id, 2 relation or attribute, 3 subject type, 4 subject id and 5 subject relation. The
last three are empty for an attribute.
"""

Refuse = Callable[[str, Sequence[MemberKind]], object]
"""Takes the message for a row that cannot be stored, and the relations and attributes that it may be meant for."""

INVALID = "~invalid"
"""The value of an attribute whose cell cannot be read. It sorts after all JSON, so a comparison keeps it."""

AMBIGUOUS = "~ambiguous"
"""The value of an attribute for which rows disagree."""

_EMPTY_VALUES = ('""', "[]")  # these count as absent, since a rule sees the same when nothing is stored
# When up to this many entities are read again, filter by subject too, since one entity may have very many subjects.
# With more entities, the two filters would match too many combinations.
_FEW_ENTITIES = 10
_IDS_PER_CALL = 1000
_MAX_QUOTED = 100


class _QuerySource(NamedTuple):
    query: Query
    columns: Sequence[str]
    templates: Sequence[tuple[Declared, RowTemplate]]


class ApplicationSide:
    """Reads the rows that the queries yield.

    The constructor and the methods raise InvalidRequest and ReadFailed, naming the query.

    Args:
        renames: The tenant's, so that a name that was dropped is refused as such.
        literal_values: Whether a list that looks mistyped is taken as it is even if it may be a ban.

    Attributes:
        declared: What each template declares.
        new_names: Translates the old names of the live renames.
    """

    def __init__(
        self,
        database: SqlDatabase,
        queries: Sequence[Query],
        schema: CompiledSchema,
        renames: RenameLog = NO_RENAMES,
        *,
        literal_values: bool = False,
    ) -> None:
        self.new_names = schema.new_names
        self._renames = renames
        self._database = database
        self.schema = schema
        self._rules = RowRules(schema)
        self._restrictions = Restrictions(schema)
        self._literal_values = literal_values
        self._matches: Counter[tuple[str, str]] = Counter()
        self._warned: set[tuple[str, str]] = set()
        with database.snapshot():
            self._sources = [self._source(query) for query in queries]
        self.declared = [each for source in self._sources for each, _ in source.templates]

    def read_all(self, refuse: Refuse) -> Iterator[Row]:
        """Yield the rows of one snapshot."""
        with self._database.snapshot():
            for source in self._sources:
                with _naming(source.query):
                    yield from self._read_source(source, refuse)

    def read(self, keys: Collection[Key]) -> dict[Key, str]:
        """Return the values of the keys that exist, from a new snapshot."""
        found: dict[Key, str] = {}
        groups = _by_name(keys)
        with self._database.snapshot():
            for source in self._sources:
                with _naming(source.query):
                    for row in self._read_some(source, groups):
                        key = row[:6]
                        if key in keys:
                            first_value = found.setdefault(key, row[6])
                            if first_value != row[6]:
                                found[key] = AMBIGUOUS
        return found

    def unmatched_templates(self) -> list[tuple[Query, Declared]]:
        """Return the templates that matched no valid row in ``read_all``."""
        return [
            (source.query, each)
            for source in self._sources
            for each, _ in source.templates
            if not self._matches[source.query.sql, each.template]
        ]

    def _source(self, query: Query) -> _QuerySource:
        with _naming(query):
            declared = [declared_by(text, self.schema, self._renames) for text in query.templates]
            columns = self._database.columns(query.sql)
            templates = [template_of(text, columns, self._kind_of) for text in query.templates]
            used = {place for template in templates for place in template.used}
            if unused := [name for place, name in enumerate(columns) if place not in used]:
                raise InvalidRequest(
                    f"no template uses the column {unused[0]!r}; leave it out, and if it restricts access, test it in"
                    " WHERE; starts and ends cannot be reconciled"
                )
        return _QuerySource(query, columns, [*zip(declared, templates, strict=True)])

    def _kind_of(self, entity_type: str, attribute: str) -> AttributeKind | None:
        return self.schema.entities[entity_type].attributes.get(self.new_names.name(entity_type, attribute))

    def _read_source(self, source: _QuerySource, refuse: Refuse) -> Iterator[Row]:
        for cells in self._database.rows(source.query.sql, {}):
            is_matched = source.query.skip_unmatched  # with that option, no row is refused as unmatched
            for declared, template in source.templates:
                try:
                    row = self._checked_row(template, cells)
                except InvalidRequest as error:
                    refuse(f"{_described(source, cells)}: {error}", [(declared.entity_type, declared.name)])
                    yield from _placeholder(source, declared, cells)
                    is_matched = True
                    continue
                if row is not None:
                    is_matched = True
                    self._matches[source.query.sql, declared.template] += 1
                    if row[6] not in _EMPTY_VALUES:
                        yield row
            if not is_matched:
                members = [(each.entity_type, each.name) for each, _ in source.templates]
                refuse(f"{_described(source, cells)}: matches no template; --skip-unmatched skips such rows", members)

    def _read_some(self, source: _QuerySource, groups: Mapping[tuple[str, str], Sequence[Key]]) -> Iterator[Row]:
        for declared, template in source.templates:
            keys = groups.get((declared.entity_type, declared.name))
            if not keys:
                continue
            ids = {key[1] for key in keys}
            where = declared.entity_id.condition(ids, source.columns)
            if declared.subject_id and len(ids) <= _FEW_ENTITIES:
                where |= declared.subject_id.condition({key[4] for key in keys}, source.columns)
            for cells in self._database.rows(source.query.sql, where):
                # No checks here: the keys either passed them in ``read_all``, or are stored.
                try:
                    if item := self._item_of(template, cells):
                        row = _row_of(item)
                        if row[6] not in _EMPTY_VALUES:
                            yield row
                except InvalidRequest:
                    yield from _placeholder(source, declared, cells)

    def _item_of(self, template: RowTemplate, cells: Cells) -> DataItem | None:
        item = template.item_of(cells)
        if item is None or not self.new_names:
            return item
        if isinstance(item, Attribute):
            return self.new_names.attribute(item)
        return item._replace(key=self.new_names.relation_tuple(item.key))

    def _checked_row(self, template: RowTemplate, cells: Cells) -> Row | None:
        """Return the row that a template makes of the cells, or None if it does not match.

        Raises:
            InvalidRequest: The row cannot be stored.
            NotFound: It has a name that a rename has dropped.
        """
        item = self._item_of(template, cells)
        if item is None:
            return None
        if fault := self._rules.fault_of(item):
            # Refusing only this row would let a repair delete it under its new name.
            self._renames.ensure_not_dropped(names_in(item.key))
            raise InvalidRequest(fault)
        if isinstance(item, Attribute):
            name = (item.entity_type, item.name)
            warning = list_warning(item)
            if warning and not self._literal_values and self._restrictions.may_be_ban(item):
                raise InvalidRequest(altered_ban_fault(warning, option="--literal-values"))
            if warning and name not in self._warned:
                self._warned.add(name)
                _log.warning(f"{warning} (only the first such row is shown)")
        elif item.key.subject_id == WILDCARD:
            key = item.key
            entity = self.schema.entities[key.entity_type]
            if not entity.is_wildcard(key.relation, key.subject):
                raise InvalidRequest("'*' is a wildcard only where the relation declares it, as in @user:*")
        return _row_of(item)


class TenantSide:
    """Reads the stored rows of the declared relations and attributes.

    The methods raise CallFailed.

    Args:
        new_names: Translates the old names of the live renames, whose rows are left out.
        after_read: Called after each read, to raise if the renames have changed.
    """

    def __init__(
        self,
        stored: StoredRows,
        declared: Sequence[Declared],
        *,
        new_names: NameTranslation = NO_TRANSLATION,
        after_read: Callable[[], object] = lambda: None,
    ) -> None:
        self._old_names = new_names.names.keys()
        self._after_read = after_read
        self._stored = stored
        self._declared: dict[tuple[str, str], list[Declared]] = {}
        for each in declared:
            self._declared.setdefault((each.entity_type, each.name), []).append(each)

    def read_all(self) -> Iterator[Row]:
        """Yield the rows that a template covers."""
        for (entity_type, name), templates in self._declared.items():
            patterns = {each.entity_id for each in templates}
            # If every template names a constant entity id, read only those entities.
            is_constant = len(patterns) <= _IDS_PER_CALL and not any(each.column for each in patterns)
            rows = self._rows(entity_type, name, ids=[each.prefix for each in patterns] if is_constant else ())
            yield from (row for row in rows if any(each.covers(row) for each in templates))
        self._after_read()

    def read(self, keys: Collection[Key]) -> dict[Key, str]:
        """Return the values of the keys that exist."""
        found: dict[Key, str] = {
            key: row[6]
            for (entity_type, name), group in _by_name(keys).items()
            for ids, subject in _selections(group)
            for row in self._rows(entity_type, name, ids=ids, subject=subject)
            if (key := row[:6]) in keys
        }
        self._after_read()
        return found

    def _rows(self, entity_type: str, name: str, *, ids: Sequence[str] = (), subject: object = None) -> Iterator[Row]:
        entity = {"type": entity_type, "ids": ids}
        if self._declared[entity_type, name][0].is_attribute:
            return (
                row for row in self._stored.attributes(entity=entity, attributes=[name]) if row[6] not in _EMPTY_VALUES
            )
        rows = self._stored.relationships(entity=entity, relation=name, subject=subject)
        return (row for row in rows if (row[3], row[5]) not in self._old_names) if self._old_names else rows


@contextmanager
def _naming(query: Query) -> Iterator[None]:
    """Add the place of a query to its errors."""
    try:
        yield
    except ReadFailed as error:
        raise ReadFailed(f"{query.place}: {error}") from error
    except AuthzError as error:
        raise InvalidRequest(f"{query.place}: {error}") from error


def _row_of(item: DataItem) -> Row:
    if isinstance(item, Attribute):
        return item.entity_type, item.entity_id, item.name, "", "", "", json.dumps(item.value.value)
    return (*item.key, "")


def _described(source: _QuerySource, cells: Cells) -> str:
    row = ", ".join(f"{name}={cell[:_MAX_QUOTED]!r}" for name, cell in zip(source.columns, cells, strict=True))
    return f"{source.query.place}: row {row}"


def _placeholder(source: _QuerySource, declared: Declared, cells: Cells) -> Iterator[Row]:
    """Yield a row for an attribute that cannot be read, so that its stored value does not count as extra."""
    if declared.is_attribute:
        yield declared.entity_type, declared.entity_id.id_in(cells, source.columns), declared.name, "", "", "", INVALID


def _by_name(keys: Collection[Key]) -> dict[tuple[str, str], list[Key]]:
    groups = defaultdict(list)
    for key in keys:
        groups[key[0], key[2]].append(key)
    return groups


def _selections(keys: Sequence[Key]) -> Iterator[tuple[Sequence[str], object]]:
    """Yield pairs of entity ids and a ``SubjectFilter`` or None, which together cover the keys of one name."""
    ids = sorted({key[1] for key in keys})
    # Attributes have no subject type, and so nothing to filter by.
    if len(ids) > _FEW_ENTITIES or not keys[0][3]:
        yield from ((part, None) for part in _parts(ids))
        return
    for subject_type in {key[3] for key in keys}:
        subjects = sorted({key[4] for key in keys if key[3] == subject_type})
        yield from ((ids, {"type": subject_type, "ids": part}) for part in _parts(subjects))


def _parts(ids: Sequence[str]) -> Iterator[Sequence[str]]:
    return (ids[start : start + _IDS_PER_CALL] for start in range(0, len(ids), _IDS_PER_CALL))
