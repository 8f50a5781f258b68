"""Compiles schema text: parses it, checks references, and compiles each definition.

The phases are Permify's: a syntax error anywhere is found before a dangling target, and that before an error inside a
definition. Within a phase errors are found in source order. The API stops at the first; tools for people go on.
"""

from __future__ import annotations

import re

from ringward.model.attributes import AttributeKind
from ringward.model.errors import ErrorCode, InvalidSchema, LimitExceeded
from ringward.model.turns import give_way_on_thread
from ringward.schema.compiled import CompiledSchema, EntityDefinition, RelationTarget, Rewrite, SubjectArrow, leaves_of
from ringward.schema.faults import Faults
from ringward.schema.names import Names, check_references, declared_kind
from ringward.schema.reach import relation_reach, schema_reach
from ringward.schema.renames import renames_of
from ringward.schema.rewrites import Resolver
from ringward.schema.rules.rules import Rule
from ringward.schema.source import SchemaText
from ringward.schema.syntax.ast import AttributeNode, EntityNode, PermissionNode, RelationNode, RuleNode, SchemaNode
from ringward.schema.syntax.parser import parse_schema
from ringward.schema.syntax.printer import readable_text, source_lines
from ringward.schema.syntax.syntax_errors import invisible_character

MAX_RULES = 1_000
"""How many rules one schema may have; checking one costs about half a millisecond."""


def compile_schema(text: str, *, all_errors: bool = False) -> CompiledSchema:
    """Compile the text of a schema.

    Args:
        all_errors: Continue after the first error, and list all in the ``faults`` of the one that is raised.

    Raises:
        InvalidSchema: For the first error, with its position, code and a hint.
        LimitExceeded: For a text that is too long or has too many rules.
        RulesUnavailable: For a rule without the CEL library.
    """
    with Faults(all_errors=all_errors) as faults:
        schema = parse_schema(text, faults)
        entities, rules = _definitions(schema, faults)
        renames = renames_of(schema, faults)
    wildcard_types = frozenset(kind for one in entities.values() for kinds in one.wildcards.values() for kind in kinds)
    leaves = (leaf for one in entities.values() for rewrite in one.permissions.values() for leaf in leaves_of(rewrite))
    arrow_types = frozenset(leaf.type for leaf in leaves if isinstance(leaf, SubjectArrow))
    text = readable_text(schema)
    lines = source_lines(schema)
    reach = schema_reach(entities)
    return CompiledSchema(entities, rules, reach, text, lines, wildcard_types, arrow_types, renames)


def _definitions(schema: SchemaNode, faults: Faults) -> tuple[dict[str, EntityDefinition], dict[str, Rule]]:
    if len(schema.rules) > MAX_RULES:
        raise LimitExceeded(f"the schema has {len(schema.rules)} rules, at most {MAX_RULES} are accepted")
    names = Names.of(schema)
    check_references(schema, names, faults)
    relations = {
        (entity.name.text, relation.name.text): _targets(relation)
        for entity in schema.entities
        for relation in entity.relations
    }
    reach = relation_reach(relations)
    entities: dict[str, EntityDefinition] = {}
    rules: dict[str, Rule] = {}
    for node in schema.definitions:
        give_way_on_thread()
        if isinstance(node, EntityNode):
            entities[node.name.text] = _entity(node, Resolver(node.name.text, names, reach, faults))
        elif (parameters := _parameters(node, schema.source, faults)) is not None:
            with faults.catching():
                rules[node.name.text] = _rule(node, parameters, schema.source)
    return entities, rules


def _entity(node: EntityNode, resolver: Resolver) -> EntityDefinition:
    relations: dict[str, tuple[RelationTarget, ...]] = {}
    attributes: dict[str, AttributeKind] = {}
    permissions: dict[str, Rewrite] = {}
    wildcards: dict[str, tuple[str, ...]] = {}
    for member in node.members:
        match member:
            case RelationNode(name):
                relations[name.text] = _targets(member)
                if kinds := tuple(target.type.text for target in member.targets if target.is_wildcard):
                    wildcards[name.text] = kinds
            case AttributeNode(name, kind):
                with resolver.faults.catching():
                    attributes[name.text] = declared_kind(kind, resolver.names.source)
            case PermissionNode(name, expression):
                permissions[name.text] = resolver.rewrite(expression)
    return EntityDefinition(node.name.text, relations, attributes, permissions, wildcards)


def _targets(node: RelationNode) -> tuple[RelationTarget, ...]:
    named = (target for target in node.targets if not target.is_wildcard)
    return tuple(RelationTarget(t.type.text, t.relation.text if t.relation else "") for t in named)


def _rule(node: RuleNode, parameters: dict[str, AttributeKind], source: SchemaText) -> Rule:
    if not node.body.text:
        hint = "a rule body is one CEL expression, such as size < 10"
        raise source.fault(node.body.span.start, "rule body is empty", code=ErrorCode.SCHEMA_COMPILE, hint=hint)
    try:
        return Rule.compile(node.name.text, parameters, node.body.text)
    except InvalidSchema as error:
        offset = source.offset(error.line, error.column, within=node.body.span)
        summary, advice = _in_plain_words(error, source.text[offset : offset + 1], node)
        code = ErrorCode.SCHEMA_COMPILE
        raise source.fault(offset, error.message, code=code, hint=error.hint, summary=summary, advice=advice) from error


def _in_plain_words(error: InvalidSchema, character: str, rule: RuleNode) -> tuple[str, str]:
    """Return summary and advice for an error of the CEL library.

    Args:
        character: The character that the error points at.
    """
    if not character.isprintable() and character not in "\t\n":
        return invisible_character(character)
    if found := re.match(r"undeclared reference to '(\w+)'", error.message):
        return f"`{found[1]}` is not defined in rule `{rule.name.text}`", error.hint
    return error.message.partition(" expecting {")[0], error.hint


def _parameters(node: RuleNode, source: SchemaText, faults: Faults) -> dict[str, AttributeKind] | None:
    """Return the parameters of a rule; None if one has an error, since the body cannot be checked then."""
    parameters: dict[str, AttributeKind] = {}
    for parameter in node.parameters:
        name = parameter.name.text
        rule = node.name.text
        with faults.catching():
            if name in parameters:
                raise source.fault(
                    parameter.span.start,
                    f"duplication found for {rule}#{name}",
                    code=ErrorCode.SCHEMA_COMPILE,
                    hint=f"{name!r} stands twice among the parameters of {rule!r}",
                    summary=f"rule `{rule}` has two parameters named `{name}`",
                    advice="",
                )
            parameters[name] = declared_kind(parameter.kind, source)
    return parameters if len(parameters) == len(node.parameters) else None
