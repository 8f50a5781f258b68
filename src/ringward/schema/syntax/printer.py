"""Prints a parsed schema: for people, and in the canonical form.

A schema is stored and shown as its author wrote it. Earlier releases and Permify stored a generated text instead, with
every operation in parentheses: ``((a or b) or c)``. ``readable_text`` recognizes such a text and removes the needless
ones. No line moves, so a line number holds for the stored text and for the shown one.

All operators have one precedence and associate to the left, so ``(a or b) and c`` would compile without its
parentheses. They stay, since readers expect ``and`` to bind more tightly.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from ringward.model.errors import InvalidSchema, LimitExceeded
from ringward.model.turns import give_way_on_thread
from ringward.schema.compiled import MemberSource
from ringward.schema.source import TextSpan
from ringward.schema.syntax.ast import (
    AttributeNode,
    Binary,
    EntityNode,
    Expression,
    Member,
    Path,
    PermissionNode,
    RelationNode,
    RuleCallNode,
    RuleNode,
    SchemaNode,
    SubjectPath,
)
from ringward.schema.syntax.parser import parse_schema
from ringward.schema.tokens import split_at_strings

_BLANKS = re.compile(r"\s+")


def readable_text(schema: SchemaNode) -> str:
    """Return the text that a schema was parsed from; without needless parentheses if a program generated it."""
    if not _is_generated(schema):
        return schema.source.text
    return schema.source.edited((one.expression.span, _plain(one.expression)) for one in _permissions(schema))


def shown_text(stored: str) -> str:
    """Return the ``readable_text`` of a stored text, or the text itself if it does not parse."""
    try:
        return readable_text(parse_schema(stored))
    except InvalidSchema, LimitExceeded:  # the canonical text of a large schema may be over the limit
        return stored


def source_lines(schema: SchemaNode) -> dict[tuple[str, str], MemberSource]:
    """Return the line and definition of each member in ``readable_text``, by entity type and name.

    Entities and rules are listed under the empty type.
    """
    is_generated = _is_generated(schema)
    source = schema.source

    def line_of(node: Member | EntityNode | RuleNode) -> MemberSource:
        give_way_on_thread()
        definition = ""
        if isinstance(node, RuleNode):
            definition = _on_one_line(node.body.text)
        elif isinstance(node, PermissionNode):
            definition = _plain(node.expression) if is_generated else _on_one_line(source.at(node.expression.span))
        return MemberSource(source.position(node.span.start)[0], definition)

    members = {(entity.name.text, one.name.text): line_of(one) for entity in schema.entities for one in entity.members}
    return members | {("", one.name.text): line_of(one) for one in schema.definitions}


def print_schema(schema: SchemaNode) -> str:
    """Return the canonical text, which earlier releases store.

    It has no comments, except in rule bodies. Definitions keep their order, and members are grouped: relations,
    attributes, permissions.
    """
    return "\n".join(_canonical_definition(node) for node in schema.definitions)


def rename_clause(node: RelationNode | AttributeNode) -> str:
    """Return the text that follows the targets or the kind of a member; empty unless the member is renamed."""
    return f" renamed from {node.renamed_from.text}" if node.renamed_from else ""


def _canonical_definition(node: EntityNode | RuleNode) -> str:
    if isinstance(node, RuleNode):
        parameters = ", ".join(f"{parameter.name.text} {parameter.kind.text}" for parameter in node.parameters)
        return f"rule {node.name.text}({parameters}) {{\n\t{node.body.text}\n}}\n"
    sections = (node.relations, node.attributes, node.permissions)
    members = "\n".join("".join(f"\t{_canonical_member(one)}\n" for one in section) for section in sections if section)
    return f"entity {node.name.text} {{\n{members}}}\n"


def _canonical_member(node: Member) -> str:
    match node:
        case RelationNode(name, targets):
            return f"relation {name.text} {' '.join(map(str, targets))}{rename_clause(node)}"
        case AttributeNode(name, kind):
            return f"attribute {name.text} {kind.text}{rename_clause(node)}"
        case _:
            return f"permission {node.name.text} = {''.join(_pieces(node.expression, groups_all=True))}"


def _is_generated(schema: SchemaNode) -> bool:
    """Return whether each permission is a line of the canonical text, and only rules have comments."""
    source = schema.source
    for one in _permissions(schema):
        # The span is widened by the line break and tab before the permission, and by the line break after it.
        if source.at(TextSpan(one.span.start - 2, one.span.end + 1)) != f"\n\t{_canonical_member(one)}\n":
            return False
    # Outside rule bodies, only comments contain a slash.
    return "/" not in source.edited((rule.body.span, "") for rule in schema.rules)


def _permissions(schema: SchemaNode) -> Iterable[PermissionNode]:
    return (one for entity in schema.entities for one in entity.permissions)


def _plain(expression: Expression) -> str:
    return "".join(_pieces(expression, groups_all=False, is_bare=True))


def _pieces(expression: Expression, *, groups_all: bool, is_bare: bool = False) -> Iterator[str]:
    """Yield the pieces of an expression's text.

    Recursive: the parser bounds the depth.

    Args:
        groups_all: If False, leave out the parentheses inside a chain of one operator.
        is_bare: Leave out the parentheses around the whole.
    """
    match expression:
        case Path(names):
            yield ".".join(name.text for name in names)
        case SubjectPath(kind, name):
            yield f"@{kind.text}.{name.text}"
        case RuleCallNode(rule, arguments):
            printed = ", ".join(".".join(name.text for name in argument.names) for argument in arguments)
            yield f"{rule.text}({printed})"
        case Binary(operator, left, right):
            is_chain = not groups_all and isinstance(left, Binary) and left.operator is operator
            yield "" if is_bare else "("
            yield from _pieces(left, groups_all=groups_all, is_bare=is_chain)
            yield f" {operator.value} "
            yield from _pieces(right, groups_all=groups_all)
            yield "" if is_bare else ")"


def _on_one_line(code: str) -> str:
    """Return an expression or a rule's body without comments, and with single spaces outside of strings."""
    pieces = (_BLANKS.sub(" ", between) + string.replace("\n", r"\n") for between, string in split_at_strings(code))
    return "".join(pieces).strip()
