"""Finds the deletions that no trigger has recorded, among the differences of a delivery or a comparison.

Both see only what is declared. If they removed only that of a deleted row, a declared ban would go and an undeclared
grant would stay. So a repair removes both, and a delivery keeps the ban.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from ..rows import Difference
from .selections import without_rows
from .tables import Database, awaited_deletions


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


def unrecorded_deletions(database: Database, removals: Collection[Difference]) -> list[tuple[Difference, str]]:
    """Return the removals with each entity or subject that has lost its row, unless that deletion is in the outbox."""
    named = [(each, each.entity) for each in removals]
    named += ((each, each.subject) for each in with_foreign_keys(database, removals))
    with database.transaction(is_snapshot=True) as transaction:
        missing = without_rows(database, transaction, {name for _, name in named})
        missing -= awaited_deletions(transaction, missing)
    return [(each, name) for each, name in named if name in missing]
