"""Defines the syntax tree of a schema, which has its nodes in source order, each with its span.

Spans take no part in comparison, so two texts that differ in blanks, comments and parentheses alone have equal trees.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from ringward.schema.compiled import RewriteOperator
from ringward.schema.source import SchemaText, TextSpan

EVERYTHING = "*"
"""In ``SchemaNode.unread``: after an error, it is unknown which definitions there are, or where they end."""


@dataclass(frozen=True, slots=True)
class Name:
    """An identifier, or a kind such as ``integer[]``."""

    text: str
    span: TextSpan = field(compare=False)


@dataclass(frozen=True, slots=True)
class Path:
    """Names joined by dots, at least one."""

    names: tuple[Name, ...]
    span: TextSpan = field(compare=False)


@dataclass(frozen=True, slots=True)
class SubjectPath:
    """``@type.name``."""

    type: Name
    name: Name
    span: TextSpan = field(compare=False)


@dataclass(frozen=True, slots=True)
class RuleCallNode:
    """``rule(argument, …)``, possibly without arguments."""

    rule: Name
    arguments: tuple[Path, ...]
    span: TextSpan = field(compare=False)


@dataclass(frozen=True, slots=True)
class Binary:
    """``left operator right``; depth is 1 over two leaves and at most tokens.MAX_NESTING."""

    operator: RewriteOperator
    left: Expression
    right: Expression
    span: TextSpan = field(compare=False)
    depth: int = field(compare=False)


Expression = Path | SubjectPath | RuleCallNode | Binary


@dataclass(frozen=True, slots=True)
class TargetNode:
    """``@type``, ``@type#relation``, or the wildcard ``@type:*``."""

    type: Name
    relation: Name | None
    span: TextSpan = field(compare=False)
    is_wildcard: bool = False

    def __str__(self) -> str:
        """Return the text form."""
        if self.relation:
            return f"@{self.type.text}#{self.relation.text}"
        return f"@{self.type.text}:*" if self.is_wildcard else f"@{self.type.text}"


@dataclass(frozen=True, slots=True)
class RelationNode:
    """``relation name @type …``, at least one target, and perhaps ``renamed from name``."""

    name: Name
    targets: tuple[TargetNode, ...]
    span: TextSpan = field(compare=False)
    renamed_from: Name | None = None


@dataclass(frozen=True, slots=True)
class AttributeNode:
    """``attribute name kind``, and perhaps ``renamed from name``."""

    name: Name
    kind: Name
    span: TextSpan = field(compare=False)
    renamed_from: Name | None = None


@dataclass(frozen=True, slots=True)
class PermissionNode:
    """``permission name = expression``, or ``action``, which is the same."""

    name: Name
    expression: Expression
    span: TextSpan = field(compare=False)


Member = RelationNode | AttributeNode | PermissionNode


def new_name_of(name: str, members: Iterable[Member]) -> str:
    """Return the name of the member that is renamed from a name; empty if there is none."""
    stored = (member for member in members if not isinstance(member, PermissionNode))
    return next((each.name.text for each in stored if each.renamed_from and each.renamed_from.text == name), "")


@dataclass(frozen=True, slots=True)
class EntityNode:
    """``entity name { member … }``; member names are distinct.

    Attributes:
        body_start: The offset after the opening brace.
        is_extension: Whether it begins with ``extend``; see ``parse_module``.
    """

    name: Name
    members: tuple[Member, ...]
    span: TextSpan = field(compare=False)
    body_start: int = field(default=0, compare=False)
    is_extension: bool = False

    @property
    def relations(self) -> tuple[RelationNode, ...]:
        """The relations, in order."""
        return tuple(member for member in self.members if isinstance(member, RelationNode))

    @property
    def attributes(self) -> tuple[AttributeNode, ...]:
        """The attributes, in order."""
        return tuple(member for member in self.members if isinstance(member, AttributeNode))

    @property
    def permissions(self) -> tuple[PermissionNode, ...]:
        """The permissions, in order."""
        return tuple(member for member in self.members if isinstance(member, PermissionNode))


@dataclass(frozen=True, slots=True)
class ParameterNode:
    """``name kind`` in a rule's head."""

    name: Name
    kind: Name
    span: TextSpan = field(compare=False)


@dataclass(frozen=True, slots=True)
class RuleNode:
    """``rule name(parameter, …) { body }``; the body is raw CEL without the blanks around it, its span says where."""

    name: Name
    parameters: tuple[ParameterNode, ...]
    body: Name
    span: TextSpan = field(compare=False)


@dataclass(frozen=True, slots=True)
class SchemaNode:
    """A whole text: its entities and rules, in order.

    Their names are distinct, unless the parser has reported errors.

    Attributes:
        unread: The names whose definitions are unknown because of these errors: ``entity#member``, the name of an
            entity or rule, or EVERYTHING.
    """

    source: SchemaText = field(compare=False, repr=False)
    definitions: tuple[EntityNode | RuleNode, ...]
    unread: frozenset[str] = frozenset()

    @property
    def entities(self) -> tuple[EntityNode, ...]:
        """The entities, in order."""
        return tuple(node for node in self.definitions if isinstance(node, EntityNode))

    @property
    def rules(self) -> tuple[RuleNode, ...]:
        """The rules, in order."""
        return tuple(node for node in self.definitions if isinstance(node, RuleNode))
