"""Finds the reasons why a cascade may not do what its caller wants."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ringward.corrections.bans import EntityContents
from ringward.corrections.cascade.search import CascadeScope, FoundCascade
from ringward.engine.plan import Plan
from ringward.model.tuples import EntityRef

_MAX_NAMED = 5  # entities in one warning


def warnings_of(found: FoundCascade, scope: CascadeScope, plan: Plan) -> list[str]:
    """Return the warnings of a cascade, each a sentence."""
    return [*_warnings_of_roots(scope, found), *_unused_relations(scope, plan), *_permissions_without_rows(found, plan)]


def _warnings_of_roots(scope: CascadeScope, found: FoundCascade) -> Iterator[str]:
    if empty := [root for root in scope.roots if root not in found.owners_of_roots]:
        yield f"Nothing is stored of {_listed(empty)}."
    if shared := [root for root in scope.roots if len(found.owners_of_roots.get(root, ())) > 1]:
        yield f"These have several owners, and are removed all the same because they are named: {_listed(shared)}."


def _unused_relations(scope: CascadeScope, plan: Plan) -> Iterator[str]:
    """Yield a warning for each relation whose entities cannot belong to the named ones, by the schema."""
    entities = plan.schema.entities
    types = {root.type for root in scope.roots}
    unused = set(scope.belongs_to)
    while reached := {
        entity_type
        for entity_type, relation in unused
        if entity_type in types or any(target.type in types for target in entities[entity_type].relations[relation])
    }:
        types |= reached
        unused = {each for each in unused if each[0] not in types}
    for entity_type, relation in sorted(unused):
        yield f"{entity_type}#{relation} removes nothing: no given relation leads from there to a named entity."


def _permissions_without_rows(found: FoundCascade, plan: Plan) -> Iterator[str]:
    """Yield a warning if a removed entity, which has lost its restrictions too, can still allow something."""
    removed = {EntityRef(name, "") for name, count in found.counts.items() if count.entities}
    emptied = EntityContents(plan.schema, removed)
    names = [
        f"{entity.type}.{name}"
        for entity in sorted(removed)
        for name in plan.schema.entities[entity.type].permissions
        if emptied.may_hold(entity, name)
    ]
    if names:
        yield f"These permissions need no stored row, so they may allow a removed entity: {', '.join(names)}."


def _listed(items: Sequence[EntityRef]) -> str:
    rest = len(items) - _MAX_NAMED
    return ", ".join(map(str, items[:_MAX_NAMED])) + (f" and {rest} more" if rest > 0 else "")
