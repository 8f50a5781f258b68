"""Finds what a deleted row leaves in Ringward, and the deletions that no trigger has recorded.

A delivery and a comparison see only what is declared. If they removed only that of a deleted row, a declared ban would
go and an undeclared grant would stay. So after an unrecorded deletion, a repair removes both, and a delivery keeps the
ban.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable

from ..declarations import members_of
from ..rows import Difference, Row, StoredRows
from .denials import Denials, member_of
from .selections import without_rows
from .tables import Database, Mark, Transaction, by_type, undelivered_marks


def deleted_entities(database: Database, transaction: Transaction, marks: Collection[Mark]) -> set[str]:
    """Return the entities of some marks that count as deleted.

    The mark of a repair, or of a repeat delivery, records no change. Only the table shows a deletion then.
    """
    unknown = {mark.entity for mark in marks if mark.changed_at is None}
    return {mark.entity for mark in marks if mark.is_deleted} | without_rows(database, transaction, unknown)


def rows_of_deleted(database: Database, stored: StoredRows, entities: Collection[str]) -> tuple[list[Row], list[Row]]:
    """Return the stored rows to remove with deleted entities, and then the other rows that name them.

    If ``user:7`` is deleted, its own relationships and attributes go, and so does ``document:1#viewer@user:7`` if
    ``viewer`` is not declared. If it is declared, the application's rows decide: a cascade that removes one fires a
    trigger of its own.
    """
    declared = members_of(database.declarations.values())
    removed: list[Row] = []
    others: list[Row] = []
    for kind, ids in by_type(entities).items():
        removed += stored.relationships(entity={"type": kind, "ids": [*ids]})
        removed += stored.attributes(entity={"type": kind, "ids": [*ids]})
        # The id ``*`` would match wildcard grants, and an empty list would match every subject of the type.
        for row in stored.relationships(subject={"type": kind, "ids": [*ids - {"*"}] or [""]}):
            (others if member_of(row) in declared else removed).append(row)
    return removed, others


def unrecorded_bans(
    database: Database,
    denials: Denials,
    removals: Collection[Difference],
    *,
    removed_with: Callable[[Collection[str]], Iterable[Row]],
) -> list[Row]:
    """Return a fault for each ban that would go with a row whose deletion is unrecorded, while its grants stay.

    Args:
        removed_with: Returns the stored rows that the deletion of some entities would remove.
    """
    lifted = [(each, name) for each, name in _unrecorded_deletions(database, removals) if denials.may_deny(each)]
    if not lifted:
        return []
    harmless = {*members_of(database.declarations.values()), *denials.bans}
    grants = (row for row in removed_with({name for _, name in lifted}) if member_of(row) not in harmless)
    named = {f"{kind}:{name}" for row in grants for kind, name in (row[:2], row[3:5])}
    reason = "has no row, but no trigger has recorded its deletion; run reconcile --repair"
    return [(*each[:6], f"{name} {reason}") for each, name in lifted if name in named]


def with_foreign_keys(database: Database, removals: Iterable[Difference]) -> list[Difference]:
    """Return those of the removals whose subject has had a row in this database.

    Only a foreign key shows that there was a row. Any other column may name a subject that never had one.
    """
    has_foreign_keys: dict[tuple[str, str, str], bool] = {}
    for declaration in database.declarations.values():
        for source in declaration.sources:
            key = (declaration.type, source.name, source.subject_type)
            has_foreign_keys[key] = source.is_foreign_key and has_foreign_keys.get(key, True)
    referring = [each for each in removals if has_foreign_keys.get((each.entity_type, each.name, each.subject_type))]
    kinds = {each.subject_type for each in referring} & database.declarations.keys()
    here = {kind for kind in kinds if database.stores(database.declarations[kind])}
    return [each for each in referring if each.subject_type in here]


def _unrecorded_deletions(database: Database, removals: Collection[Difference]) -> list[tuple[Difference, str]]:
    """Return the removals with each entity or subject that has lost its row, unless that deletion is on its way."""
    if not removals:
        return []
    named = [(each, each.entity) for each in removals]
    named += ((each, each.subject) for each in with_foreign_keys(database, removals))
    with database.transaction(is_snapshot=True) as transaction:
        missing = without_rows(database, transaction, {name for _, name in named})
        marks = undelivered_marks(transaction, missing)
    missing -= {each.entity for each in marks if each.is_deleted and not each.error}
    return [(each, name) for each, name in named if name in missing]
