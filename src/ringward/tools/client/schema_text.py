"""Prints a SchemaDefinition as schema text: nodes answer with the compiled form of a schema."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from ringward.model.attributes import AttributeKind
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.proto.base.v1 import base_pb2 as pb
from ringward.tools.client.cel_text import NotPrintable, print_cel

_OPERATORS = {
    pb.Rewrite.OPERATION_UNION: "or",
    pb.Rewrite.OPERATION_INTERSECTION: "and",
    pb.Rewrite.OPERATION_EXCLUSION: "not",
}


class SchemaPart(NamedTuple):
    """One statement of a schema.

    Attributes:
        kind: One of entity, relation, attribute, permission and rule.
        entity: The entity that the statement is a member of; empty for entities and rules.
    """

    kind: str
    entity: str
    name: str
    text: str

    @property
    def title(self) -> str:
        """The kind and qualified name, such as ``permission document.view``."""
        return f"{self.kind} {self.entity}.{self.name}" if self.entity else f"{self.kind} {self.name}"


def parts_of(schema: pb.SchemaDefinition) -> Iterator[SchemaPart]:
    """Yield every statement: each entity before its members, and the rules last.

    They are sorted by name, since the message does not keep the order of the source.

    Raises:
        NotPrintable: A rule cannot be printed as CEL source.
    """
    for name, entity in sorted(schema.entity_definitions.items()):
        yield SchemaPart("entity", "", name, f"entity {name}")
        for member, relation in sorted(entity.relations.items()):
            targets = " ".join(print_target(target) for target in relation.relation_references)
            yield SchemaPart("relation", name, member, f"relation {member} {targets}")
        for member, attribute in sorted(entity.attributes.items()):
            yield SchemaPart("attribute", name, member, f"attribute {member} {AttributeKind(attribute.type).keyword}")
        for member, permission in sorted(entity.permissions.items()):
            text = _rewrite(permission.child)
            yield SchemaPart("permission", name, member, f"permission {member} = {text}")
    for name, rule in sorted(schema.rule_definitions.items()):
        parameters = ", ".join(f"{key} {AttributeKind(kind).keyword}" for key, kind in sorted(rule.arguments.items()))
        try:
            body = print_cel(rule.expression.expr)
        except NotPrintable as error:
            raise NotPrintable(f"rule {name} cannot be printed: {error}") from error
        yield SchemaPart("rule", "", name, f"rule {name}({parameters}) {{\n  {body}\n}}")


def print_definition(schema: pb.SchemaDefinition) -> str:
    """Return the schema as text that compiles to an equal schema.

    Raises:
        NotPrintable: A rule cannot be printed as CEL source.
    """
    entities: dict[str, list[SchemaPart]] = {}
    rules = []
    for part in parts_of(schema):
        match part.kind:
            case "entity":
                entities[part.name] = []
            case "rule":
                rules.append(part.text)
            case _:
                entities[part.entity].append(part)
    return "\n\n".join([*(_entity(name, members) for name, members in entities.items()), *rules]) + "\n"


def print_target(target: pb.RelationReference) -> str:
    """Return the text of a relation's target: ``@user``, ``@user:*`` or ``@group#member``."""
    return f"@{target.type}#{target.relation}" if target.relation else f"@{target.type}"


def declares_wildcard(schema: pb.SchemaDefinition, row: RelationTuple) -> bool:
    """Return whether a tuple's relation has the wildcard of the subject's type among its targets."""
    entity = schema.entity_definitions.get(row.entity_type)
    relation = entity.relations.get(row.relation) if entity else None
    targets = relation.relation_references if relation else ()
    return any(target.type == f"{row.subject_type}:{WILDCARD}" for target in targets)


def _entity(name: str, members: list[SchemaPart]) -> str:
    lines: list[str] = []
    for before, member in zip([None, *members], members, strict=False):
        if before and before.kind != member.kind:
            lines.append("")
        lines.append(f"  {member.text}")
    return "\n".join([f"entity {name} {{", *lines, "}"]) if lines else f"entity {name} {{}}"


def _rewrite(child: pb.Child) -> str:
    """Return the text of a permission's expression.

    Nested operations are put in parentheses, except at the start of a chain: ``a or b or c``.
    """
    if child.WhichOneof("type") == "leaf":
        return _leaf(child.leaf)
    own = child.rewrite.rewrite_operation
    operands = []
    for position, operand in enumerate(child.rewrite.children):
        is_chained = position == 0 and operand.rewrite.rewrite_operation == own
        is_plain = is_chained or operand.WhichOneof("type") == "leaf"
        operands.append(_rewrite(operand) if is_plain else f"({_rewrite(operand)})")
    return f" {_OPERATORS[own]} ".join(operands)


def _leaf(leaf: pb.Leaf) -> str:
    match leaf.WhichOneof("type"):
        case "computed_user_set":
            return leaf.computed_user_set.relation
        case "tuple_to_user_set":
            arrow = leaf.tuple_to_user_set
            return f"{arrow.tupleSet.relation}.{arrow.computed.relation}"
        case "computed_attribute":
            return leaf.computed_attribute.name
        case _:
            arguments = ", ".join(argument.computed_attribute.name for argument in leaf.call.arguments)
            return f"{leaf.call.rule_name}({arguments})"
