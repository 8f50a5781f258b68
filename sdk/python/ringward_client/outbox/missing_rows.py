"""Finds the deletions that no trigger has recorded, among the differences of a comparison.

A comparison sees only what is declared. If a repair removed only that of a deleted row, a declared ban would go and an
undeclared grant would stay.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby

from ..rows import Comparison, Difference
from .delivery import Delivery
from .selections import without_rows


def entities_of(found: Iterable[Difference]) -> Iterator[str]:
    """Yield each entity of some differences once. They must be in order of entity."""
    return (entity for entity, _ in groupby(each.entity for each in found))


def missing_entities(delivery: Delivery, candidates: Comparison) -> set[str]:
    """Return the entities that differ and have no row."""
    with delivery.database.transaction(is_snapshot=True) as transaction:
        return without_rows(delivery.database, transaction, entities_of(candidates))


def bans_of_missing_subjects(delivery: Delivery, candidates: Comparison) -> list[Difference]:
    """Return the extra relationships that may be bans, and whose subject has lost its row.

    Only a foreign key shows that there was a row. Any other column may name a subject that never had one.
    """
    if not candidates.deletions:
        return []
    database = delivery.database
    bans, mixed = delivery.stored.bans()
    has_foreign_keys: dict[tuple[str, str, str], bool] = {}
    for declaration in database.declarations.values():
        for source in declaration.sources:
            key = (declaration.type, source.name, source.subject_type)
            has_foreign_keys[key] = source.is_foreign_key and has_foreign_keys.get(key, True)
    lifted = [
        each
        for each in candidates
        if each.wanted is None
        and (each.is_of(bans) or each.is_of(mixed))
        and has_foreign_keys.get((each.entity_type, each.name, each.subject_type))
    ]
    kinds = {each.subject_type for each in lifted} & database.declarations.keys()
    here = {kind for kind in kinds if database.stores(database.declarations[kind])}
    with database.transaction(is_snapshot=True) as transaction:
        missing = without_rows(database, transaction, {each.subject for each in lifted if each.subject_type in here})
    return [each for each in lifted if each.subject in missing]


def undeclared_rows(delivery: Delivery, missing: Iterable[str], *, wait_s: float) -> set[Difference]:
    """Return what a repair of entities without rows deletes besides the declared, unless a mark accounts for it."""
    declared = {
        f"{kind}.{source.name}" for kind, each in delivery.database.declarations.items() for source in each.sources
    }
    results = delivery.deliver_waiting(sorted(missing), wait_s=wait_s, compares_all=True, is_dry=True)
    return {each for result in results for each in result.unmarked_differences() if not each.is_of(declared)}
