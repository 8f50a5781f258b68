"""Replaces unresolved marks by marks of the entities that they stand for.

An unresolved mark has a key from which Python must still find the entity. watches.py lists the kinds.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from ..declarations import Source
from ..keys import id_text
from .remaining_marks import marks_of_refused
from .selections import BAD_VALUE, existing, ids_of
from .tables import Database, Mark, Transaction, add_marks, batches, take_marks
from .watches import ALL, KEY, REPLACED, parts_of


def resolve(database: Database, entities: Iterable[str]) -> bool:
    """Resolve the marks of those entities that need it; return whether there were any."""
    groups = defaultdict(list)
    for entity in entities:
        kind, how, _ = parts_of(entity)
        if how not in ("", ALL) and kind in database.declarations:
            groups[kind, how].append(entity)
    if groups:
        # One transaction, so that all marks of an entity appear together.
        with database.transaction() as transaction:
            for part in (part for group in sorted(groups) for part in batches(sorted(groups[group]))):
                for marks in batches(take_marks(transaction, part)):
                    add_marks(transaction, _resolved_or_refused(database, transaction, marks))
    return bool(groups)


def resolved_marks(database: Database, transaction: Transaction, marks: Iterable[Mark]) -> Iterator[Mark]:
    """Yield the marks of the entities that some unresolved ones stand for, as far as those are known."""
    groups = defaultdict(list)
    for mark in marks:
        groups[parts_of(mark.entity)[:2]].append(mark)
    for part in (part for group in groups.values() for part in batches(group)):
        yield from (each for each in _resolved_or_refused(database, transaction, part) if not parts_of(each.entity)[1])


def _resolved_or_refused(database: Database, transaction: Transaction, marks: Sequence[Mark]) -> list[Mark]:
    try:
        return _resolved(database, transaction, [mark._replace(due_at=0.0, error="") for mark in marks])
    except BAD_VALUE as error:
        # Retry the marks one by one, so that only the one with the bad key is refused.
        if len(marks) > 1:
            return [each for mark in marks for each in _resolved_or_refused(database, transaction, [mark])]
        return [*marks_of_refused({marks[0].entity: f"cannot read the key of {marks[0].entity}: {error!r}"}, marks)]


def _resolved(database: Database, transaction: Transaction, marks: Sequence[Mark]) -> list[Mark]:
    """Return the resolved marks for unresolved ones, which must all be of one kind and one entity type."""
    kind, how, _ = parts_of(marks[0].entity)
    declaration = database.declarations[kind]
    keys = [parts_of(mark.entity)[2] for mark in marks]
    watches = [each for each in database.watches if each.type == kind]
    if how in (KEY, REPLACED):
        # The first watch of a type is that of its own table.
        stored_as = watches[0].key if how == REPLACED else watches[0].key._replace(is_id=False)
        ids = [*ids_of(transaction, stored_as, keys)]
        # The trigger marks a conflicting row before the statement, so only now is it known whether it was deleted.
        kept = existing(transaction, declaration, ids) if how == REPLACED else {*ids}
        return [
            mark._replace(entity=f"{kind}:{name}", is_deleted=mark.is_deleted or name not in kept)
            for name, mark in zip(ids, marks, strict=True)
        ]
    watch = next((each for each in watches if each.name == how), None)
    # The trigger belongs to another version of the declaration, so any entity of the type may have changed.
    if watch is None:
        return [Mark(f"{kind}/{ALL}:", marks[0].changed_at)]
    # The marks name rows of another table, such as users. Mark each entity that has a source row referring to one.
    by_id = dict(zip(ids_of(transaction, watch.key, keys), marks, strict=True))
    return [
        by_id[id_text(key)]._replace(entity=f"{kind}:{id_text(entity)}")
        for table, column in {(each.table, each.key) for each in watch.sources}
        for key, entity in transaction.select(Source("", table, watch.via, column), by_id)
        if entity is not None and id_text(key) in by_id
    ]
