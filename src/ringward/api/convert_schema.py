"""Converts a compiled schema to the contract's SchemaDefinition message."""

from __future__ import annotations

from ringward.model.attributes import AttributeKind
from ringward.model.errors import LimitExceeded
from ringward.proto.base.v1 import base_pb2 as pb
from ringward.proto.google.api.expr.v1alpha1.checked_pb2 import CheckedExpr
from ringward.schema.both_names import with_both_names
from ringward.schema.compiled import (
    Arrow,
    CompiledSchema,
    ComputedAttribute,
    ComputedUserset,
    EntityDefinition,
    Rewrite,
    RewriteLeaf,
    RewriteOperator,
    RuleCall,
    SetOperation,
    SubjectArrow,
    depth_of,
)
from ringward.schema.rules.rules import Rule

_MAX_DEPTH = 45  # protobuf reads messages 100 deep: two for each operation, and ten around them

_OPERATIONS = {
    RewriteOperator.UNION: pb.Rewrite.OPERATION_UNION,
    RewriteOperator.INTERSECTION: pb.Rewrite.OPERATION_INTERSECTION,
    RewriteOperator.EXCLUSION: pb.Rewrite.OPERATION_EXCLUSION,
}

_ATTRIBUTE_TYPES = {
    AttributeKind.BOOLEAN: pb.ATTRIBUTE_TYPE_BOOLEAN,
    AttributeKind.BOOLEAN_ARRAY: pb.ATTRIBUTE_TYPE_BOOLEAN_ARRAY,
    AttributeKind.STRING: pb.ATTRIBUTE_TYPE_STRING,
    AttributeKind.STRING_ARRAY: pb.ATTRIBUTE_TYPE_STRING_ARRAY,
    AttributeKind.INTEGER: pb.ATTRIBUTE_TYPE_INTEGER,
    AttributeKind.INTEGER_ARRAY: pb.ATTRIBUTE_TYPE_INTEGER_ARRAY,
    AttributeKind.DOUBLE: pb.ATTRIBUTE_TYPE_DOUBLE,
    AttributeKind.DOUBLE_ARRAY: pb.ATTRIBUTE_TYPE_DOUBLE_ARRAY,
}


def schema_to_proto(schema: CompiledSchema, *, old_names: bool = True) -> pb.SchemaDefinition:
    """Convert a whole schema to one message.

    Raises LimitExceeded for a permission that nests too deep for protobuf.

    Args:
        old_names: Also list the old name of each renamed member, for applications that still use it. The contract has
            no field for the clause, so the message then looks like that of a schema which declares both names.
    """
    entities = with_both_names(schema, schema.renames) if old_names else schema.entities
    return pb.SchemaDefinition(
        entity_definitions={name: _entity(entity) for name, entity in entities.items()},
        rule_definitions={name: _rule(rule) for name, rule in schema.rules.items()},
        references={
            **dict.fromkeys(schema.entities, pb.SchemaDefinition.REFERENCE_ENTITY),
            **dict.fromkeys(schema.rules, pb.SchemaDefinition.REFERENCE_RULE),
        },
    )


def _entity(entity: EntityDefinition) -> pb.EntityDefinition:
    return pb.EntityDefinition(
        name=entity.name,
        relations={
            name: pb.RelationDefinition(
                name=name,
                relation_references=[
                    pb.RelationReference(type=type_, relation=relation)
                    for type_, relation in entity.targets_with_wildcards(name)
                ],
            )
            for name in entity.relations
        },
        permissions={name: _permission(name, rewrite) for name, rewrite in entity.permissions.items()},
        attributes={
            name: pb.AttributeDefinition(name=name, type=_ATTRIBUTE_TYPES[kind])
            for name, kind in entity.attributes.items()
        },
        references={
            **dict.fromkeys(entity.relations, pb.EntityDefinition.REFERENCE_RELATION),
            **dict.fromkeys(entity.attributes, pb.EntityDefinition.REFERENCE_ATTRIBUTE),
            **dict.fromkeys(entity.permissions, pb.EntityDefinition.REFERENCE_PERMISSION),
        },
    )


def _rule(rule: Rule) -> pb.RuleDefinition:
    return pb.RuleDefinition(
        name=rule.name,
        arguments={name: _ATTRIBUTE_TYPES[kind] for name, kind in rule.parameters.items()},
        expression=CheckedExpr.FromString(rule.checked_expr),
    )


def _permission(name: str, rewrite: Rewrite) -> pb.PermissionDefinition:
    """Convert a permission.

    Operations have two children, as in Permify. Where that would nest too deep, a chain becomes one operation.
    """
    is_binary = depth_of(rewrite, is_binary=True) <= _MAX_DEPTH
    if not is_binary:
        depth = depth_of(rewrite, is_binary=False)
        if depth > _MAX_DEPTH:
            raise LimitExceeded(
                f"permission {name!r} nests {depth} operations, and its compiled form can hold {_MAX_DEPTH}; "
                "split it into several permissions"
            )
    return pb.PermissionDefinition(name=name, child=_child(rewrite, is_binary=is_binary))


def _child(rewrite: Rewrite, *, is_binary: bool) -> pb.Child:
    if isinstance(rewrite, SetOperation):
        children = [_child(side, is_binary=is_binary) for side in (rewrite.sides if is_binary else rewrite.operands)]
        return pb.Child(rewrite=pb.Rewrite(rewrite_operation=_OPERATIONS[rewrite.operator], children=children))
    return pb.Child(leaf=_leaf(rewrite))


def _leaf(rewrite: RewriteLeaf) -> pb.Leaf:
    match rewrite:
        case ComputedUserset(name):
            return pb.Leaf(computed_user_set=pb.ComputedUserSet(relation=name))
        case ComputedAttribute(name):
            return pb.Leaf(computed_attribute=pb.ComputedAttribute(name=name))
        case Arrow(relation, name):
            return _arrow(relation, name)
        case SubjectArrow(kind, name):
            return _arrow(f"@{kind}", name)
        case RuleCall(rule, names):
            arguments = [pb.Argument(computed_attribute=pb.ComputedAttribute(name=name)) for name in names]
            return pb.Leaf(call=pb.Call(rule_name=rule, arguments=arguments))


def _arrow(relation: str, name: str) -> pb.Leaf:
    arrow = pb.TupleToUserSet(tupleSet=pb.TupleSet(relation=relation), computed=pb.ComputedUserSet(relation=name))
    return pb.Leaf(tuple_to_user_set=arrow)
