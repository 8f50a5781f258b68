"""Finds the permissions that can allow anything, given which relations and attributes have rows."""

from __future__ import annotations

from collections.abc import Collection

from ringward.schema.compiled import (
    Arrow,
    CompiledSchema,
    EntityDefinition,
    Rewrite,
    RewriteOperator,
    RuleCall,
    SetOperation,
    SubjectArrow,
)
from ringward.schema.dependencies import MemberKind


def satisfiable(schema: CompiledSchema, filled: Collection[MemberKind]) -> set[MemberKind]:
    """Return the members that may allow a subject, if only the ``filled`` relations and attributes have rows.

    The result is an upper bound: a rule may always hold, and a filled relation may hold for its own usersets.
    """
    found = set(filled)

    def may_hold(entity: EntityDefinition, rewrite: Rewrite) -> bool:
        match rewrite:
            case SetOperation(RewriteOperator.EXCLUSION, operands):
                return may_hold(entity, operands[0])
            case SetOperation(operator, operands):
                combine = any if operator is RewriteOperator.UNION else all
                return combine(may_hold(entity, each) for each in operands)
            case Arrow(relation, name):
                ends = entity.relations[relation]
                return (entity.name, relation) in found and any((end.type, name) in found for end in ends)
            case SubjectArrow(subject_type, name):
                return (subject_type, name) in found
            case RuleCall():
                return True
            case _:
                return (entity.name, rewrite.name) in found

    while further := {
        (entity.name, name)
        for entity in schema.entities.values()
        for name, rewrite in entity.permissions.items()
        if (entity.name, name) not in found and may_hold(entity, rewrite)
    }:
        found |= further
    return found
