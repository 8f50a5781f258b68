"""Turns relationships with a condition into the rows of grants.

``schema/grants.py`` shows these rows, and recognizes their types.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterable, Mapping
from functools import cached_property
from hashlib import sha256

from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.errors import InvalidRequest
from ringward.model.identifiers import id_fault
from ringward.model.periods import Relationship
from ringward.model.tuples import RelationTuple, grant_id
from ringward.schema.compiled import CompiledSchema
from ringward.schema.grants import GrantType, grant_types
from ringward.schema.rules.rule_functions import Parameter, parse_values, typed_values
from ringward.tools.client.change_request import PatternChange
from ringward.tools.client.data_text import DataItem, pattern_of, without_times
from ringward.tools.transfer.foreign.names import rule_name
from ringward.tools.transfer.source import Conditional, has_ended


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
        self._types: dict[tuple[str, str], list[GrantType]] = {}
        for each in grant_types(schema):
            # Relations that share a type would mix their grants up.
            if not each.is_shared:
                self._types.setdefault((each.entity_type, each.relation), []).append(each)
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
        values = _stored_values(item, self._schema.rules[rule].declared) if rule in types else ""
        # The rows of every form that the relationship can have, by rule; "" is the plain form. One form is written, and
        # the others are deleted.
        forms = {name: _rows_of(each, relationship, values) for name, each in types.items()}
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
        others = (without_times(each) for rows in forms.values() for each in rows)
        return PatternChange(delete=tuple(map(pattern_of, others)), write=written)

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

    def _types_for(self, row: RelationTuple) -> Mapping[str, GrantType]:
        types = self._types.get((row.entity_type, row.relation), ())
        return {each.rule: each for each in types if self._schema.entities[each.name].admits(each.holder, row.subject)}


def _stored_values(item: Conditional, parameters: Mapping[str, Parameter]) -> str:
    """Return a condition's values as canonical JSON, or raise InvalidRequest."""
    try:
        values = parse_values(item.values)
        typed_values(parameters, values)
    except ValueError as error:
        raise InvalidRequest(f"condition {item.condition}: {error}") from None
    if unknown := values.keys() - parameters.keys():
        raise InvalidRequest(f"condition {item.condition} has no parameter {min(unknown)!r}")
    return json.dumps(values, sort_keys=True, ensure_ascii=False)


def _rows_of(grant: GrantType, relationship: Relationship, values: str) -> tuple[Relationship, *tuple[DataItem, ...]]:
    """Return the rows of a grant, of which only the first has the relationship's times."""
    row, period = relationship
    link, holder, stored = grant.keys(row, grant_id(row))
    value = AttributeValue(AttributeKind.STRING, values)
    return Relationship(link, period), Relationship(holder), Attribute(*stored, value)


def _digest(value: object) -> bytes:
    return sha256(ascii(value).encode()).digest()[:16]
