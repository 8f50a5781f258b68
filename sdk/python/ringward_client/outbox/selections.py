"""Turns marks into selections of rows, and reads the same selection from the application and from Ringward."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import date
from decimal import Decimal
from enum import Enum
from typing import NamedTuple
from uuid import UUID

from ..declarations import Declaration, InvalidDeclaration, Source
from ..keys import id_text
from ..rows import Row, StoredRows
from .tables import Database, Mark, Transaction, batches, by_type
from .wanted import FAULT, RowFault
from .watches import Column, Watch

BAD_VALUE = (ValueError, TypeError, LookupError, AttributeError, ArithmeticError)
"""What a column's type raises for a stored value that it cannot convert."""


class Selection(NamedTuple):
    """The rows of a declaration for some entities and subjects.

    Attributes:
        ids: The ids of the entities; None for all.
        subjects: The ids of the subjects, which are all of one type; None for all.
    """

    declaration: Declaration
    ids: Collection[str] | None = None
    subjects: Collection[str] | None = None

    def without(self, entities: Collection[str]) -> Selection:
        """Return the selection without some entities."""
        return self._replace(ids={each for each in self.ids or () if f"{self.declaration.type}:{each}" not in entities})

    def wanted(self, transaction: Transaction) -> Iterator[Row]:
        """Yield the rows that the application's tables produce, which ``merged`` reduces to one for each key."""
        kind = self.declaration.type
        ids = self.ids
        subjects = self.subjects
        for source in self.declaration.sources:
            for entity, value, *details in transaction.select(source, ids, subjects):
                # ``select`` may return more rows than were asked for.
                if entity is None or value is None or (ids is not None and id_text(entity) not in ids):
                    continue
                name = source.name
                text = details[0] if details else ""
                if isinstance(text, RowFault):
                    name = FAULT + name
                    text = text.reason
                if not source.subject_type:
                    # An empty list has no element type, and means the same as a missing attribute.
                    if value != []:
                        yield kind, id_text(entity), name, "", "", "", text or json.dumps(_plain(value), default=str)
                    continue
                subject = id_text(value)
                if subject and (subjects is None or subject in subjects):
                    yield kind, id_text(entity), name, source.subject_type, subject, source.subject_relation, text

    def undecided(self, transaction: Transaction) -> Iterator[tuple[Row, str]]:
        """Yield what the ``undecided`` sources would produce if all their rows counted, each row with the reason."""
        for source in (each for each in self.declaration.sources if each.undecided and each.keeps_hidden):
            whole = self.declaration._replace(sources=[source._replace(conditions=())])
            yield from ((row, source.undecided) for row in self._replace(declaration=whole).wanted(transaction))

    def stored(self, stored: StoredRows) -> Iterator[Row]:
        """Yield the rows that Ringward has. Raises CallFailed, with NOT_FOUND if a rename has dropped a name."""
        # In a filter, an empty list of ids would match all entities.
        if self.ids is not None and not self.ids:
            return
        declaration = self.declaration
        where = {"entity": {"type": declaration.type, "ids": [*(self.ids or ())]}}
        if self.subjects:
            where["subject"] = {"type": declaration.sources[0].subject_type, "ids": [*self.subjects]}
        relations = declaration.relations
        if self.subjects and len(relations) > 1:
            # A subject has few relationships with an entity, so one call for all relations is cheapest.
            rows = [*stored.relationships(**where)]
            # A row of another relation may be one of these under its new name.
            if any(row[2] not in relations for row in rows):
                stored.ensure_relations(declaration.type, relations)
            yield from (row for row in rows if row[2] in relations)
        else:
            for relation in relations:
                yield from stored.relationships(**where, relation=relation)
        if declaration.attributes:
            yield from stored.attributes(**where, attributes=declaration.attributes)


def read_wanted(
    database: Database, transaction: Transaction, marks: Collection[Mark]
) -> tuple[list[Selection], list[Row], dict[str, str]]:
    """Return the selections for some marks, the application's rows for them, and why any entity is unreadable."""
    entities = sorted({mark.entity for mark in marks})
    if by_type(entities).keys() <= database.declarations.keys():
        try:
            selections = [*selections_of(database, transaction, marks)]
            return selections, [row for each in selections for row in each.wanted(transaction)], {}
        except (*BAD_VALUE, InvalidDeclaration) as error:
            reason = f"cannot read the rows of {entities[0]}: {error!r}"
    else:  # a newer release of the application may have marked it
        reason = f"no model declares the type of {entities[0]}"
    if len(entities) == 1:
        return [], [], {entities[0]: reason}
    # Bisect to find the unreadable entities, so that they block no others.
    middle = entities[len(entities) // 2]
    low = read_wanted(database, transaction, [mark for mark in marks if mark.entity < middle])
    high = read_wanted(database, transaction, [mark for mark in marks if mark.entity >= middle])
    return low[0] + high[0], low[1] + high[1], low[2] | high[2]


def selections_of(database: Database, transaction: Transaction, marks: Collection[Mark]) -> Iterator[Selection]:
    """Yield selections that together cover some marks, and that may overlap."""
    watches = {each.version: each for each in database.watches}
    whole = whole_entities(database, marks)
    yield from (Selection(database.declarations[kind], ids) for kind, ids in by_type(whole).items())
    scoped = defaultdict(set)
    for mark in marks:
        if mark.entity not in whole:
            version, _, subject = mark.scope.partition(":")
            scoped[version].add((mark.entity.partition(":")[2], subject))
    for version, pairs in scoped.items():
        watch = watches[version]
        for part in batches(sorted(pairs)):
            yield from _scoped(transaction, database.declarations[watch.type], watch, part)


def whole_entities(database: Database, marks: Iterable[Mark]) -> set[str]:
    """Return the entities that are delivered whole: the deleted ones, and those with a scope of no current watch."""
    versions = {each.version for each in database.watches}
    return {mark.entity for mark in marks if mark.is_deleted or mark.scope.partition(":")[0] not in versions}


def within_schema(
    selections: Iterable[Selection], wanted: Iterable[Row], members: Collection[str]
) -> tuple[list[Selection], list[Row]]:
    """Return the selections and their wanted rows, with a fault in place of each source that is not among ``members``.

    After a rename, such a name has no rows, so a revocation would look delivered.
    """
    rows = [row for row in wanted if f"{row[0]}.{row[2].removeprefix(FAULT)}" in members]
    readable = []
    for selection in selections:
        kind, _, _, sources = selection.declaration
        if known := [each for each in sources if f"{kind}.{each.name}" in members]:
            readable.append(selection._replace(declaration=selection.declaration._replace(sources=known)))
        for source in (each for each in sources if f"{kind}.{each.name}" not in members):
            fault = FAULT + source.name, source.subject_type, "", "", f"the schema has no {kind}.{source.name}"
            rows += ((kind, each, *fault) for each in selection.ids or ())
    return readable, rows


def existing(transaction: Transaction, declaration: Declaration, ids: Collection[str]) -> set[str]:
    """Return those of up to ``BATCH_SIZE`` ids that have a row; all of them for a type without a table."""
    _, table, key, _ = declaration
    if table is None:
        return {*ids}
    return {id_text(row[0]) for row in transaction.select(Source("", table, key, key), ids)}


def without_rows(database: Database, transaction: Transaction, entities: Iterable[str]) -> set[str]:
    """Return those of the entities that have no row. Their types must be stored in this database."""
    return {
        f"{kind}:{name}"
        for part in batches(entities)
        for kind, ids in by_type(part).items()
        for name in ids - existing(transaction, database.declarations[kind], ids)
    }


def ids_of(transaction: Transaction, column: Column, texts: Sequence[str]) -> Iterable[str]:
    """Return the ids for the keys that a trigger wrote."""
    if column.is_id:
        return texts
    return map(id_text, transaction.loaded(column.mapped, [*map(_unquoted, texts)] if transaction.is_sqlite else texts))


def _scoped(
    transaction: Transaction, declaration: Declaration, watch: Watch, pairs: Sequence[tuple[str, str]]
) -> Iterator[Selection]:
    """Yield the selections for marks of one watch.

    Another table may hold the same relationship, so all sources of a relation are read.

    Args:
        pairs: The entity's id and the subject's key of each mark.
    """
    ids = {entity for entity, _ in pairs}
    names = {each.name for each in watch.sources}
    sources = [each for each in declaration.sources if each.name in names]
    subjects = None
    if watch.subject is not None:
        # If a subject's key cannot be converted, as when its row is gone, read all subjects instead.
        with suppress(*BAD_VALUE):
            subjects = {*ids_of(transaction, watch.subject, [text for _, text in pairs])}
    if subjects is None:
        yield Selection(declaration._replace(sources=sources), ids)
        return
    for kind in {each.subject_type for each in watch.sources}:
        same = [each for each in sources if each.subject_type == kind]
        yield Selection(declaration._replace(sources=same), ids, subjects)


def _unquoted(text: str) -> object:
    """Return the value of a literal that SQLite's ``quote`` has produced."""
    if text.startswith("X'"):
        return bytes.fromhex(text[2:-1])
    return text[1:-1].replace("''", "'") if text.startswith("'") else json.loads(text)


def _plain(value: object) -> object:
    match value:
        case Enum():
            return _plain(value.value)
        case Decimal():
            return float(value)
        case date():
            return value.isoformat()
        case UUID():
            return str(value)
        case list() | tuple():
            return [*map(_plain, value)]
    return value
