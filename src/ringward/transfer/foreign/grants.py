"""Turns relationships with a condition into the rows of grants.

``account:ops#payer@user:kim`` with the condition ``within`` is stored as:

    account:ops#payer@account_payer_with_within:ID#holds
    account_payer_with_within:ID#holder@user:kim
    account_payer_with_within:ID$stored|string:{"ceiling": 500}

The types of grants are recognized by their shape, so rows that are imported later need only the tenant's schema.
"""

from __future__ import annotations

import json
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from functools import cached_property
from hashlib import sha256
from typing import NamedTuple

from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.errors import InvalidRequest
from ringward.model.identifiers import id_fault
from ringward.model.periods import Relationship
from ringward.model.tuples import RelationTuple
from ringward.node_access.change_request import PatternChange
from ringward.node_access.data_text import DataItem, DataPattern
from ringward.schema.compiled import (
    CompiledSchema,
    ComputedUserset,
    RelationTarget,
    RewriteOperator,
    RuleCall,
    SetOperation,
)
from ringward.schema.rules.rule_functions import Parameter, parse_values, typed_values
from ringward.transfer.files.condition_cells import VALUES_ADVICE
from ringward.transfer.files.unmapped_columns import words_of
from ringward.transfer.foreign.names import rule_name
from ringward.transfer.source import Conditional, has_ended


def grant_id(row: RelationTuple) -> str:
    """Return the id of a relationship's grant.

    The id leaves out the relation, which may be renamed; the grant's type stands for it.
    """
    return sha256(f"{row.entity}@{row.subject}".encode()).hexdigest()[:32]


class _GrantType(NamedTuple):
    """The names in ``entity NAME { … permission HOLDS = HOLDER and RULE(STORED) }``, and the rule's parameters."""

    name: str
    holds: str
    holder: str
    rule: str
    stored: str
    parameters: Mapping[str, Parameter]

    def rows(self, relationship: Relationship, values: str) -> tuple[Relationship, *tuple[DataItem, ...]]:
        """Return the rows of a grant, of which only the first has the relationship's times."""
        row, period = relationship
        id_ = grant_id(row)
        return (
            Relationship(RelationTuple(*row.entity, row.relation, self.name, id_, self.holds), period),
            Relationship(RelationTuple(self.name, id_, self.holder, *row.subject)),
            Attribute(self.name, id_, self.stored, AttributeValue(AttributeKind.STRING, values)),
        )


class Grants:
    """Builds the changes that store one input's relationships in relations that take conditions.

    As in OpenFGA and SpiceDB, a relationship exists in one *form* only: plain, or with one condition. So each change
    writes one form and deletes the others.

    Args:
        versions: The tenant's schemas, which are read only if a relation does not admit a row's plain form now.
    """

    def __init__(
        self, schema: CompiledSchema, warn: Callable[[str], None], *, versions: Iterable[CompiledSchema]
    ) -> None:
        self._versions = versions
        self._schema = schema
        self._warn = warn
        self._types = _grant_types(schema)
        self._seen: dict[bytes, bytes] = {}  # digests of each relationship and of its form

    def __bool__(self) -> bool:
        """Return whether the schema has any grant types."""
        return bool(self._types)

    def takes_condition(self, row: RelationTuple) -> bool:
        """Return whether the relationship could have a condition."""
        return bool(self._types_for(row))

    def change(self, item: Conditional) -> PatternChange | Relationship:
        """Return the change that stores a relationship, in its plain form if its condition is empty.

        A relationship that has ended changes nothing: the result is its ended row, which an import skips.

        Raises:
            InvalidRequest: The relationship cannot be stored in this form, or contradicts an earlier row.
        """
        relationship = item.relationship
        row = item.relationship.key
        if fault := id_fault(row.entity_id) or id_fault(row.subject_id):
            raise InvalidRequest(fault)
        types = self._types_for(row)
        rule = rule_name(item.condition, self._schema.entities)
        values = _stored_values(item, types[rule].parameters) if rule in types else ""
        # The rows of every form that the relationship can have, by rule; "" is the plain form. One form is written, and
        # the others are deleted.
        forms = {name: each.rows(relationship, values) for name, each in types.items()}
        if types and self._schema.entities[row.entity_type].admits(row.relation, row.subject):
            forms[""] = (relationship,)
        owner = f"{row.entity_type}#{row.relation}"
        if rule not in forms:
            given = f"a condition, {item.condition!r}" if item.condition else "no condition"
            raise InvalidRequest(f"has {given}, but for this subject {owner} takes {' or '.join(types) or 'none'}")
        written = forms.pop(rule)
        if has_ended(relationship):
            return written[0]
        if (relationship.period.starts_at or 0) > time.time():
            raise InvalidRequest(f"starts later, but {owner} takes conditions, so it would replace what holds now")
        form = _digest((rule, values, relationship.period))
        # Batches are written concurrently, so of two different forms either could win.
        if self._seen.setdefault(_digest(row), form) != form:
            raise InvalidRequest("an earlier row has this relationship with another condition, values or times")
        self._warn(f"{owner} takes conditions, so a row of this file overwrites the same stored relationship")
        # A plain row may still be stored from an older schema version, so delete that too.
        if rule and "" not in forms and self._was_admitted(row):
            forms[""] = (relationship,)
        return PatternChange(delete=tuple(_pattern(each) for rows in forms.values() for each in rows), write=written)

    def _was_admitted(self, row: RelationTuple) -> bool:
        """Return whether any version admits the plain row, since a node refuses to delete one that none does."""
        types = (row.subject_type, f"{row.subject_type}:{row.subject_id}")  # the latter matches a wildcard
        return any((row.entity_type, row.relation, each, row.subject_relation) in self._admitted for each in types)

    @cached_property
    def _admitted(self) -> set[tuple[str, str, str, str]]:
        return {
            (type_, relation, *target)
            for schema in self._versions
            for type_, entity in schema.entities.items()
            for relation in entity.relations
            for target in entity.targets_with_wildcards(relation)
        }

    def _types_for(self, row: RelationTuple) -> Mapping[str, _GrantType]:
        types = self._types.get((row.entity_type, row.relation), ())
        return {each.rule: each for each in types if self._schema.entities[each.name].admits(each.holder, row.subject)}


def _stored_values(item: Conditional, parameters: Mapping[str, Parameter]) -> str:
    """Return a condition's values as canonical JSON, or raise InvalidRequest."""
    for column, cell in item.unused:
        words = f" {words_of(column)} "  # the keys of a nested object are columns such as context_ceiling
        if cell.startswith("{") or any(f" {words_of(name)} " in words for name in ("context", *parameters)):
            raise InvalidRequest(f"column {column!r} would be lost: {VALUES_ADVICE}; --ignore-column drops it")
    try:
        values = parse_values(item.values)
        typed_values(parameters, values)
    except ValueError as error:
        raise InvalidRequest(f"condition {item.condition}: {error}") from None
    if unknown := values.keys() - parameters.keys():
        raise InvalidRequest(f"condition {item.condition} has no parameter {min(unknown)!r}")
    return json.dumps(values, sort_keys=True, ensure_ascii=False)


def _grant_types(schema: CompiledSchema) -> Mapping[tuple[str, str], list[_GrantType]]:
    """Return the grant types by entity type and relation."""
    uses = [
        (type_, relation, target)
        for type_, entity in schema.entities.items()
        for relation, targets in entity.relations.items()
        for target in targets
    ]
    counts = Counter(target.type for _, _, target in uses)
    found: dict[tuple[str, str], list[_GrantType]] = {}
    for type_, relation, target in uses:
        # A type that several relations share would mix their grants up, since a grant's id omits the relation.
        if counts[target.type] != 1:
            continue
        if grant := _grant_type(schema, target):
            found.setdefault((type_, relation), []).append(grant)
    return found


def _grant_type(schema: CompiledSchema, target: RelationTarget) -> _GrantType | None:
    entity = schema.entities.get(target.type)
    match entity and entity.permissions.get(target.relation):
        case SetOperation(
            RewriteOperator.INTERSECTION,
            (ComputedUserset(holder), RuleCall(rule, (stored,))) | (RuleCall(rule, (stored,)), ComputedUserset(holder)),
        ):
            if parameters := schema.rules[rule].declared:
                return _GrantType(target.type, target.relation, holder, rule, stored, parameters)
    return None


def _pattern(item: DataItem) -> DataPattern:
    if isinstance(item, Attribute):
        return DataPattern(item.entity_type, item.entity_id, attribute=item.name)
    return DataPattern(*item.key)


def _digest(value: object) -> bytes:
    return sha256(ascii(value).encode()).digest()[:16]
