"""Spells out the renames of a schema, so that both names of each appear as members.

The engine never sees the result. It is for code that lists names: the wire form, generated types, and the search for
orphans.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

from ringward.model.renames.names import Rename
from ringward.schema.compiled import (
    Arrow,
    CompiledSchema,
    ComputedUserset,
    EntityDefinition,
    RelationTarget,
    Rewrite,
    RewriteLeaf,
    RewriteOperator,
    SetOperation,
    SubjectArrow,
)

_OtherNames = Mapping[tuple[str, str], str]  # the other name of a member, by entity type and name


def with_both_names(schema: CompiledSchema, renames: Iterable[Rename]) -> Mapping[str, EntityDefinition]:
    """Return the entity types of a schema, with the other name of each renamed member beside the declared one.

    A userset target gets its other name too, and a permission names both, as in ``viewer not (banned or blocked)``.
    So a client that looks for the uses of the old name still finds out that it is a ban.

    Args:
        renames: Those of the schema, or of a neighbouring version. A name that the schema declares stays as it is.
    """
    relations: dict[tuple[str, str], str] = {}
    attributes: dict[tuple[str, str], str] = {}
    for rename in renames:
        for name in rename.declared_in(schema):
            (attributes if rename.is_attribute else relations)[rename.entity_type, name] = rename.other(name)
    if not relations and not attributes:
        return schema.entities
    doubler = _NameDoubler(schema, relations, attributes)
    return {name: doubler.entity(entity) for name, entity in schema.entities.items()}


class _NameDoubler:
    def __init__(self, schema: CompiledSchema, relations: _OtherNames, attributes: _OtherNames) -> None:
        self._entities = schema.entities
        self._relations = relations
        self._attributes = attributes

    def entity(self, entity: EntityDefinition) -> EntityDefinition:
        relations = {name: self._targets(targets) for name, targets in entity.relations.items()}
        return replace(
            entity,
            relations=_with_others(entity.name, relations, self._relations, declared=relations),
            wildcards=_with_others(entity.name, entity.wildcards, self._relations, declared=relations),
            attributes=_with_others(entity.name, entity.attributes, self._attributes, declared=entity.attributes),
            permissions={name: self._rewrite(entity, rewrite) for name, rewrite in entity.permissions.items()},
        )

    def _targets(self, targets: tuple[RelationTarget, ...]) -> tuple[RelationTarget, ...]:
        others = (RelationTarget(each.type, self._relations[each]) for each in targets if each in self._relations)
        return (*targets, *(each for each in dict.fromkeys(others) if each not in targets))

    def _rewrite(self, entity: EntityDefinition, rewrite: Rewrite) -> Rewrite:
        """Return a rewrite with both names. Recursive: the parser bounds the depth."""
        if isinstance(rewrite, SetOperation):
            return replace(rewrite, operands=tuple(self._rewrite(entity, each) for each in rewrite.operands))
        others = tuple(self._other_leaves(entity, rewrite))
        return SetOperation(RewriteOperator.UNION, (rewrite, *others)) if others else rewrite

    def _other_leaves(self, entity: EntityDefinition, leaf: RewriteLeaf) -> Iterator[RewriteLeaf]:
        match leaf:
            case ComputedUserset(name) if other := self._relations.get((entity.name, name)):
                yield ComputedUserset(other)
            case SubjectArrow(kind, name) if other := self._relations.get((kind, name)):
                yield SubjectArrow(kind, other)
            case Arrow(relation, name):
                if other := self._relations.get((entity.name, relation)):
                    yield Arrow(other, name)
                ends = [self._entities[target.type] for target in entity.relations[relation]]
                for other in sorted({self._relations.get((end.name, name), "") for end in ends} - {""}):
                    # An arrow is valid only if each type that it leads to has the name.
                    if all(self._has(end, other, other_of=name) for end in ends):
                        yield Arrow(relation, other)

    def _has(self, entity: EntityDefinition, name: str, *, other_of: str) -> bool:
        is_declared = name in entity.relations or name in entity.permissions
        return is_declared or self._relations.get((entity.name, other_of)) == name


def _with_others[T](
    entity_type: str, members: Mapping[str, T], others: _OtherNames, *, declared: Mapping[str, object]
) -> dict[str, T]:
    """Return the members, followed by a copy of each renamed one under its other name, unless that is declared."""
    copies = {others[entity_type, name]: value for name, value in members.items() if (entity_type, name) in others}
    return {**members, **{name: value for name, value in copies.items() if name not in declared}}
