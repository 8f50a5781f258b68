"""Gives each renamed member the same name in a stored version and in a draft, so that a rename is no change.

The draft is rewritten to the names of the stored version, whose rows exist already. This is exact: a rename copies the
rows, and keeps both names equal while it is live. The results are translated back to the draft's names.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, fields, replace
from typing import Any, NamedTuple, TypeVar

from ringward.engine.plan import Plan
from ringward.model.attributes import PlainValue
from ringward.model.renames.log import RenameStep
from ringward.model.renames.names import NO_TRANSLATION, NameTranslation, Rename
from ringward.schema.both_names import with_both_names
from ringward.schema.compiled import (
    Arrow,
    CompiledSchema,
    ComputedAttribute,
    ComputedUserset,
    EntityDefinition,
    RelationTarget,
    Rewrite,
    RuleCall,
    SetOperation,
    SubjectArrow,
)
from ringward.schema.dependencies import MemberKind
from ringward.schema.reach import schema_reach
from ringward.schema.rules.rules import Rule, with_aliases

_T = TypeVar("_T")


class AlignedSchemas(NamedTuple):
    """The plans to compare, both of which run on the stored rows.

    Attributes:
        draft_names: Translates the names in the plans to those that the results show.
        helpers: The permissions of ``after`` that neither schema has, and that the results leave out.
    """

    before: Plan
    after: Plan
    draft_names: NameTranslation = NO_TRANSLATION
    helpers: Set[MemberKind] = frozenset()


def align_schemas(stored: Plan, draft: Plan, *, live: Sequence[Rename], step: RenameStep | None) -> AlignedSchemas:
    """Return the plans to compare for a stored version and a draft.

    For long schemas this takes a while, so call it on a thread.

    Args:
        live: The tenant's live renames.
        step: What storing the draft would do.
    """
    unfilled = [change for change in (step.filled if step else ()) if draft.schema.has_name(change.name)]
    names = {change.name[1:]: change.twin.name for change in unfilled}
    split = [rename for rename in live if _has_both_names(draft.schema, rename)]
    for rename in set(live).difference(split):
        for name in rename.declared_in(draft.schema):
            if rename.other(name) in rename.declared_in(stored.schema):
                names[rename.entity_type, name] = rename.other(name)
    if split:
        # The stored version answers for both names, so neither is new in the draft.
        stored = Plan(_with_entities(stored.schema, with_both_names(stored.schema, split)))
    if not names:
        return AlignedSchemas(stored, draft)
    # The stored version may have the new name too, as in ``permission banned = blocked``. Each name is then compared,
    # and shown, by itself.
    shared = {member for member in names if member in stored.schema.reach}
    rewriter = _DraftRewriter(draft.schema, NameTranslation(names), aliases=shared)
    after = Plan(rewriter.schema())
    shown = {(kind, other): name for (kind, name), other in names.items() if (kind, name) not in shared}
    return AlignedSchemas(stored, after, NameTranslation(shown), rewriter.aliases - shared)


class _DraftRewriter:
    """Replaces names of relations and attributes throughout a schema.

    Attributes:
        aliases: The replaced names that stay, as permissions that equal the member.
    """

    def __init__(self, schema: CompiledSchema, names: NameTranslation, *, aliases: Set[MemberKind]) -> None:
        self.aliases = set(aliases)
        self._schema = schema
        self._names = names
        self._rules = dict(schema.rules)

    def schema(self) -> CompiledSchema:
        entities = {kind: self._entity(entity) for kind, entity in self._schema.entities.items()}
        for kind, name in sorted(self.aliases):
            entity = entities[kind]
            other = self._names.name(kind, name)
            alias = ComputedAttribute(other) if other in entity.attributes else ComputedUserset(other)
            entities[kind] = replace(entity, permissions={**entity.permissions, name: alias})
        return _with_entities(replace(self._schema, rules=self._rules, renames=()), entities)

    def _entity(self, entity: EntityDefinition) -> EntityDefinition:
        relations = {
            name: tuple(RelationTarget(each.type, self._names.name(*each)) for each in targets)
            for name, targets in entity.relations.items()
        }
        return replace(
            entity,
            relations=self._members(entity, relations),
            attributes=self._members(entity, entity.attributes),
            wildcards=self._members(entity, entity.wildcards),
            permissions={name: self._rewrite(entity, rewrite) for name, rewrite in entity.permissions.items()},
        )

    def _members(self, entity: EntityDefinition, members: Mapping[str, _T]) -> dict[str, _T]:
        return {self._names.name(entity.name, name): value for name, value in members.items()}

    def _rewrite(self, entity: EntityDefinition, rewrite: Rewrite) -> Rewrite:
        """Return a rewrite with its names replaced. Recursive: the parser bounds the depth."""
        match rewrite:
            case SetOperation(operator, operands):
                return SetOperation(operator, tuple(self._rewrite(entity, each) for each in operands))
            case ComputedUserset(name) | ComputedAttribute(name):
                return type(rewrite)(self._names.name(entity.name, name))
            case SubjectArrow(kind, name):
                return SubjectArrow(kind, self._names.name(kind, name))
            case Arrow(relation):
                return Arrow(self._names.name(entity.name, relation), self._arrow_end(entity, rewrite))
            case RuleCall():
                return self._call(entity, rewrite)

    def _arrow_end(self, entity: EntityDefinition, arrow: Arrow) -> str:
        """Return the name right of the dot, which must suit all types that the arrow leads to."""
        kinds = {*(each.type for each in entity.relations[arrow.relation]), *entity.wildcards.get(arrow.relation, ())}
        ends = [self._schema.entities[kind] for kind in kinds]
        renamed = {(end.name, arrow.name) for end in ends} & self._names.names.keys()
        if not renamed:
            return arrow.name
        name = self._names.name(*min(renamed))
        concerned = (end for end in ends if end.has_member(arrow.name) or end.has_member(name))
        if all(self._names.name(end.name, arrow.name) == name for end in concerned):
            return name
        self.aliases |= renamed
        return arrow.name

    def _call(self, entity: EntityDefinition, call: RuleCall) -> RuleCall:
        """Return a call with its attributes replaced; arguments bind by name, so it needs a rule of its own."""
        arguments = {name: self._names.name(entity.name, name) for name in call.arguments}
        renamed = {name: other for name, other in arguments.items() if name != other}
        if not renamed:
            return call
        name = f"{call.rule} with {renamed}"  # no rule of a schema has a space in its name
        if name not in self._rules:
            self._rules[name] = _RenamedRule.of(self._schema.rules[call.rule], name, renamed)
        return RuleCall(name, tuple(arguments.values()))


@dataclass(frozen=True, slots=True)
class _RenamedRule(Rule):
    """A rule that takes some arguments under other names.

    Its body is never compiled. It only shows whether the stored version has the same rule.
    """

    original: Rule
    renamed: Mapping[str, str]

    @classmethod
    def of(cls, rule: Rule, name: str, renamed: Mapping[str, str]) -> _RenamedRule:
        taken = set(renamed.values())
        parameters = {renamed.get(each, each): kind for each, kind in rule.parameters.items() if each not in taken}
        # If the body uses one of the other names already, replacing the text would merge two variables.
        is_captured = with_aliases(rule.body, dict.fromkeys(taken, "")) != rule.body
        body = f"{rule.body} with {renamed}" if is_captured else with_aliases(rule.body, renamed)
        values = {field.name: getattr(rule, field.name) for field in fields(Rule)}
        values |= {"name": name, "parameters": parameters, "body": body}
        return cls(**values, original=rule, renamed=renamed)

    def evaluate(self, arguments: Mapping[str, PlainValue], data: Mapping[str, Any]) -> bool:
        own_names = {other: name for name, other in self.renamed.items()}
        values = {name: kind.zero for name, kind in self.original.parameters.items()}
        values |= {own_names.get(name, name): value for name, value in arguments.items()}
        return self.original.evaluate(values, data)


def _has_both_names(schema: CompiledSchema, rename: Rename) -> bool:
    entity = schema.entities.get(rename.entity_type)
    return entity is not None and entity.has_member(rename.old) and entity.has_member(rename.new)


def _with_entities(schema: CompiledSchema, entities: Mapping[str, EntityDefinition]) -> CompiledSchema:
    return replace(schema, entities=entities, reach=schema_reach(entities))
