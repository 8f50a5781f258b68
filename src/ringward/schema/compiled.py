"""Defines the compiled form of a schema: entity types, userset rewrites and rules, with all names resolved."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import NamedTuple

from ringward.model.attributes import AttributeKind
from ringward.model.errors import ErrorCode, OutsideSchema
from ringward.model.renames.names import DataName, NameTranslation, NameUse, Rename
from ringward.model.tuples import WILDCARD, SubjectRef
from ringward.schema.rules.rules import Rule


class RewriteOperator(Enum):
    """How a rewrite combines its operands; EXCLUSION takes all others from the first."""

    UNION = "or"
    INTERSECTION = "and"
    EXCLUSION = "not"


@dataclass(frozen=True, slots=True)
class SetOperation:
    """A union, intersection or exclusion of two operands or more: ``a or b or c`` is one union of three."""

    operator: RewriteOperator
    operands: tuple[Rewrite, ...]

    @property
    def sides(self) -> tuple[Rewrite, Rewrite]:
        """The two operands of the operation in the wire contract, where chains nest to the left."""
        *first, last = self.operands
        return first[0] if len(first) == 1 else SetOperation(self.operator, tuple(first)), last


@dataclass(frozen=True, slots=True)
class ComputedUserset:
    """A relation or permission of the same entity."""

    name: str


@dataclass(frozen=True, slots=True)
class Arrow:
    """Tuple to userset, ``relation.name``: a relation or permission of every entity that the relation points at."""

    relation: str
    name: str


@dataclass(frozen=True, slots=True)
class SubjectArrow:
    """``@type.name``: a member of the subject's own entity.

    It allows no userset, and no subject of another type.
    """

    type: str
    name: str


@dataclass(frozen=True, slots=True)
class ComputedAttribute:
    """A boolean attribute of the same entity."""

    name: str


@dataclass(frozen=True, slots=True)
class RuleCall:
    """A rule over attributes of the same entity; arguments bind to the parameters of equal name, in any order."""

    rule: str
    arguments: tuple[str, ...]


RewriteLeaf = ComputedUserset | Arrow | SubjectArrow | ComputedAttribute | RuleCall
Rewrite = SetOperation | RewriteLeaf


def leaves_of(rewrite: Rewrite) -> Iterator[RewriteLeaf]:
    """Yield the leaves of a rewrite, in order."""
    stack = [rewrite]
    while stack:
        node = stack.pop()
        if isinstance(node, SetOperation):
            stack += reversed(node.operands)
        else:
            yield node


def negated_leaves(rewrite: Rewrite, negations: int = 0) -> Iterator[tuple[RewriteLeaf, int]]:
    """Yield the leaves of a rewrite, each with the number of ``not`` that it stands behind."""
    if not isinstance(rewrite, SetOperation):
        yield rewrite, negations
        return
    for number, operand in enumerate(rewrite.operands):
        is_excluded = rewrite.operator is RewriteOperator.EXCLUSION and number > 0
        yield from negated_leaves(operand, negations + is_excluded)


def depth_of(rewrite: Rewrite, *, is_binary: bool) -> int:
    """Return how deep the operations of a rewrite nest.

    Args:
        is_binary: Count chains as nested pairs, as ``SetOperation.sides`` splits them.
    """
    deepest = 0
    stack = [(rewrite, 0)]
    while stack:
        node, depth = stack.pop()
        deepest = max(deepest, depth)
        if isinstance(node, SetOperation):
            stack += [(operand, depth + 1) for operand in (node.sides if is_binary else node.operands)]
    return deepest


def text_of(rewrite: Rewrite) -> str:
    """Return the text of a rewrite, with parentheses around nested operations."""
    match rewrite:
        case SetOperation(operator, operands):
            texts = (f"({text_of(one)})" if isinstance(one, SetOperation) else text_of(one) for one in operands)
            return f" {operator.value} ".join(texts)
        case Arrow(relation, name):
            return f"{relation}.{name}"
        case SubjectArrow(kind, name):
            return f"@{kind}.{name}"
        case RuleCall(rule, arguments):
            return f"{rule}({', '.join(arguments)})"
        case ComputedUserset(name) | ComputedAttribute(name):
            return name


class RelationTarget(NamedTuple):
    """What a relation may hold: subjects of a type, or with a relation the usersets of that relation."""

    type: str
    relation: str = ""


@dataclass(frozen=True, slots=True)
class EntityDefinition:
    """One entity type.

    Each map is in order of declaration. Relations, attributes and permissions share no name.

    Attributes:
        relations: The targets of each relation, without the wildcards.
        wildcards: The types declared as ``@type:*``, for each relation that has any.
    """

    name: str
    relations: Mapping[str, tuple[RelationTarget, ...]]
    attributes: Mapping[str, AttributeKind]
    permissions: Mapping[str, Rewrite]
    wildcards: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    def admits(self, relation: str, subject: SubjectRef) -> bool:
        """Return whether a relation has a target that fits the subject."""
        targets = self.relations.get(relation, ())
        return (subject.type, subject.relation) in targets or self.is_wildcard(relation, subject)

    def is_wildcard(self, relation: str, subject: SubjectRef) -> bool:
        """Return whether the subject stands for all subjects of its type in a relation."""
        return subject.id == WILDCARD and not subject.relation and subject.type in self.wildcards.get(relation, ())

    def targets_with_wildcards(self, relation: str) -> tuple[RelationTarget, ...]:
        """Return all targets of a relation, for display and for the wire; a wildcard has the type ``type:*``."""
        wildcards = (RelationTarget(f"{kind}:{WILDCARD}") for kind in self.wildcards.get(relation, ()))
        return (*self.relations[relation], *wildcards)

    def has_member(self, name: str) -> bool:
        """Return whether there is a relation, permission or attribute of that name."""
        return name in self.relations or name in self.permissions or name in self.attributes


class Reach(NamedTuple):
    """An upper bound on the subjects that a relation or permission can allow, whatever tuples are stored.

    Attributes:
        targets: The types of subject.
        anyone: Whether an attribute or rule may allow every subject.
    """

    targets: frozenset[RelationTarget]
    anyone: bool


class MemberSource(NamedTuple):
    """The source of a member or rule.

    Attributes:
        number: The line on which it begins, from 1.
        definition: Its expression or body on one line; empty if it has none.
    """

    number: int
    definition: str


@dataclass(frozen=True, slots=True)
class CompiledSchema:
    """A whole schema version.

    Attributes:
        reach: The reach of each relation and permission, by entity type and name.
        text: The text that is stored and shown; see ``readable_text`` in ``syntax/printer.py``.
        lines: The source of each member and definition; see ``source_lines`` there.
        wildcard_types: The types that any relation declares as ``@type:*``.
        subject_arrow_types: The types that any permission names as ``@type.name``.
        renames: The ``renamed from`` clauses, sorted. Everything else in the schema has only the new names.
        new_names: Translates their old names.
    """

    entities: Mapping[str, EntityDefinition]
    rules: Mapping[str, Rule]
    reach: Mapping[tuple[str, str], Reach]
    text: str = field(compare=False)
    lines: Mapping[tuple[str, str], MemberSource] = field(default_factory=dict, compare=False)
    wildcard_types: frozenset[str] = frozenset()
    subject_arrow_types: frozenset[str] = frozenset()
    renames: tuple[Rename, ...] = ()
    new_names: NameTranslation = field(init=False, compare=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "new_names", NameTranslation.to_new_names(self.renames))

    def declares(self, entity_type: str, name: str, *, is_attribute: bool) -> bool:
        """Return whether an entity type has a relation, or an attribute, of a name."""
        definition = self.entities.get(entity_type)
        return definition is not None and name in (definition.attributes if is_attribute else definition.relations)

    def has_name(self, name: DataName) -> bool:
        """See SchemaNames."""
        definition = self.entities.get(name.entity_type)
        if definition is not None and name.use is NameUse.USERSET and name.name in definition.permissions:
            return True
        return self.declares(name.entity_type, name.name, is_attribute=name.use is NameUse.ATTRIBUTE)

    def has_subject_type(self, subject_type: str, relation: str) -> bool:
        """Return whether there is a type of subjects, such as ``user`` or ``team#member``."""
        definition = self.entities.get(subject_type)
        return definition is not None and (not relation or definition.has_member(relation))

    def definition(self, entity_type: str) -> EntityDefinition:
        """Return the definition of an entity type, or raise OutsideSchema if there is none."""
        if entity_type in self.rules:
            raise OutsideSchema(f"{entity_type!r} is a rule, not an entity type", ErrorCode.ENTITY_DEFINITION_NOT_FOUND)
        definition = self.entities.get(entity_type)
        if definition is None:
            raise OutsideSchema(f"entity type {entity_type!r} is not in the schema", ErrorCode.SCHEMA_NOT_FOUND)
        return definition

    def unknown_member(self, entity_type: str, name: str) -> OutsideSchema:
        """Return the error for a name that is neither a member of the type nor a rule."""
        if name in self.entities:
            return OutsideSchema(f"{name!r} is an entity type, not a permission", ErrorCode.RULE_DEFINITION_NOT_FOUND)
        return OutsideSchema(f"entity type {entity_type!r} has no permission {name!r}", ErrorCode.SCHEMA_NOT_FOUND)
