"""Resolves the names of a schema, and checks that the targets of relations exist."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from types import MappingProxyType

from ringward.model.attributes import AttributeKind
from ringward.model.errors import ErrorCode, InvalidRequest, InvalidSchema
from ringward.schema.faults import Faults
from ringward.schema.source import SchemaText, Suggester, did_you_mean
from ringward.schema.syntax.ast import (
    EVERYTHING,
    AttributeNode,
    Member,
    Name,
    PermissionNode,
    RelationNode,
    RuleNode,
    SchemaNode,
    TargetNode,
    new_name_of,
)


@dataclass(frozen=True, slots=True)
class Names:
    """Every name of a schema.

    Attributes:
        members: The members by entity type and name.
        unread: As in ``SchemaNode``.
    """

    source: SchemaText
    members: Mapping[str, Mapping[str, Member]]
    rules: Mapping[str, RuleNode]
    unread: frozenset[str]
    did_you_mean: Suggester = field(default_factory=Suggester)

    @classmethod
    def of(cls, schema: SchemaNode) -> Names:
        """Collect the names of a parsed schema."""
        members = {
            entity.name.text: {member.name.text: member for member in entity.members} for entity in schema.entities
        }
        return cls(schema.source, members, {rule.name.text: rule for rule in schema.rules}, schema.unread)

    def is_unread(self, definition: str, member: str = "") -> bool:
        """Return whether a syntax error hides the definition of a name.

        An error about the use of such a name could be a mere consequence of that one.
        """
        return bool(self.unread) and not self.unread.isdisjoint((EVERYTHING, definition, f"{definition}#{member}"))

    def member(self, entity: str, name: str) -> Member | None:
        """Return a member of an entity type; None if either is unknown."""
        return self.members.get(entity, _NO_MEMBERS).get(name)

    def rename_hint(self, entity: str, name: str) -> str:
        """Return the hint for a use of a member's old name; empty for any other name."""
        new_name = new_name_of(name, self.members.get(entity, _NO_MEMBERS).values())
        return new_name and f"{name!r} is renamed to {new_name!r}; the schema itself uses only the new name"

    def kind(self, entity: str, attribute: str) -> AttributeKind | None:
        """Return the kind of an attribute; None if there is no such attribute or its kind is invalid."""
        node = self.member(entity, attribute)
        return kind_of(node.kind) if isinstance(node, AttributeNode) else None


_NO_MEMBERS: Mapping[str, Member] = MappingProxyType({})


def check_references(schema: SchemaNode, names: Names, faults: Faults) -> None:
    """Report a schema without entities, and each target that names nothing."""
    if not names.members and not names.unread:
        message = "no entity references found in schema"
        code = ErrorCode.NO_ENTITY_REFERENCES_FOUND_IN_SCHEMA
        hint = "a schema declares at least one entity"
        summary = "the schema has no entity"
        faults.add(schema.source.fault(0, message, code=code, hint=hint, summary=summary))
    for entity in schema.entities:
        for relation in entity.relations:
            for target in relation.targets:
                if fault := _target_fault(target, names):
                    faults.add(fault)


def declared_kind(kind: Name, source: SchemaText) -> AttributeKind:
    """Return the kind that a declaration names, or raise InvalidSchema for any other word."""
    found = kind_of(kind)
    if found is None:
        known = [kind.keyword for kind in AttributeKind]
        hint = did_you_mean(kind.text, known) or f"known kinds: {', '.join(known)}"
        summary = f"`{kind.text}` is not a type of attribute"
        code = ErrorCode.INVALID_ARGUMENT
        raise source.fault(kind.span.start, "invalid argument", code=code, hint=hint, summary=summary)
    return found


def kind_of(kind: Name) -> AttributeKind | None:
    """Return the kind that a word names; None for any other word."""
    try:
        return AttributeKind.parse(kind.text)
    except InvalidRequest:
        return None


def _target_fault(target: TargetNode, names: Names) -> InvalidSchema | None:
    entity = target.type.text
    relation = target.relation
    if entity not in names.members and not names.is_unread(entity):
        return _dangling(
            target.type, names, f"entity `{entity}` is not defined", names.did_you_mean(entity, names.members)
        )
    if relation is None or names.is_unread(entity, relation.text):
        return None
    member = names.member(entity, relation.text)
    if isinstance(member, RelationNode | PermissionNode):
        return None
    if member is not None:
        hint = f"{relation.text!r} is an attribute; a userset target names a relation or permission"
    elif not (hint := names.rename_hint(entity, relation.text)):
        members = names.members[entity].values()
        hint = names.did_you_mean(relation.text, [m.name.text for m in members if not isinstance(m, AttributeNode)])
    return _dangling(relation, names, f"entity `{entity}` has no relation or permission `{relation.text}`", hint)


def _dangling(name: Name, names: Names, summary: str, hint: str) -> InvalidSchema:
    message = "relation reference not found in entity references"
    code = ErrorCode.RELATION_REFERENCE_NOT_FOUND_IN_ENTITY_REFERENCES
    return names.source.fault(name.span.start, message, code=code, hint=hint, summary=summary)
