"""Lays the contextual tuples, attributes and data of a request over the stored ones.

Attributes and rules are evaluated here, since they depend on both contextual and stored values.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from time import perf_counter
from typing import Any

from ringward.engine.rewrites import RuleLeaf
from ringward.model.attributes import AttributeKind, AttributeValue, EntityAttribute, PlainValue
from ringward.model.check import NO_CONTEXT, Context
from ringward.model.errors import AuthzError, InvalidRequest, LimitExceeded
from ringward.model.tuples import EntityRef, EntityRelation, RelationTuple, SubjectRef
from ringward.schema.compiled import CompiledSchema
from ringward.schema.rules.rules import Rule
from ringward.storage.reads import Facts

MAX_S = 5.0
"""How long the rules of one request may take together; enough for some 500 000 ordinary ones."""

_SLICE_S = 0.005

_Call = tuple[str, tuple[PlainValue, ...]]


class Overlay:
    """The context of one request.

    Attributes:
        subjects: Contextual subjects by entity relation, in the order given, without duplicates.
        attributes: Contextual values. The last one given for a key wins.
    """

    __slots__ = ("attributes", "rules", "subjects")

    def __init__(self, context: Context, schema: CompiledSchema) -> None:
        self.subjects: Mapping[EntityRelation, Sequence[SubjectRef]] = _by_entity_relation(context.tuples)
        self.attributes: Mapping[EntityAttribute, AttributeValue] = {
            attribute.key: attribute.value for attribute in context.attributes
        }
        self.rules = RuleRuns(context.data)
        assert all(is_admitted(schema, row) for row in context.tuples), "plans leave out what the schema rules out"

    def entity_ids(self, entity_type: str) -> set[str]:
        """Return the ids of the entities of a type that the context names, as entity or as subject."""
        ids = {key.entity_id for key in self.attributes if key.entity_type == entity_type}
        ids |= {entity_id for kind, entity_id, _ in self.subjects if kind == entity_type}
        return ids | {one.id for subjects in self.subjects.values() for one in subjects if one.type == entity_type}

    def is_true(self, key: EntityAttribute, facts: Facts) -> bool:
        """Return the value of a boolean attribute: the contextual one, else the stored one, else False.

        Raises InvalidRequest for a value that is not a boolean.
        """
        value = self.attributes.get(key) or facts.attributes.get(key.name)
        if value is None:
            return False
        if value.kind is not AttributeKind.BOOLEAN:
            raise InvalidRequest(
                f"expected a boolean in {key.entity_type}:{key.entity_id}#{key.name}, found {value.kind.keyword}"
            )
        return bool(value.value)

    def rule_holds(self, call: RuleLeaf, entity: EntityRef, stored: Mapping[str, AttributeValue]) -> bool:
        """Evaluate a rule for the attributes of an entity and the context data.

        A missing attribute has the zero value of its kind. Raises InvalidRequest for a value of another kind than
        declared, and what ``RuleRuns.holds`` raises.
        """
        parameters = call.rule.parameters
        values: dict[str, PlainValue] = {name: kind.zero for name, kind in parameters.items()}
        for name in call.arguments:
            value = self.attributes.get(EntityAttribute(*entity, name)) if self.attributes else None
            if not value:
                value = stored.get(name)
            if value is None:
                continue
            if value.kind is not parameters.get(name):
                wanted = parameters[name].keyword if name in parameters else "no such parameter"
                raise InvalidRequest(
                    f"expected {wanted} for {name!r} in {entity}#{call.name}, found {value.kind.keyword}"
                )
            values[name] = value.value
        return self.rules.holds(call.rule, values)


class RuleRuns:
    """Runs the rules of one request: equal calls once, and all of them together no longer than ``MAX_S``.

    An evaluation cannot be interrupted and may take a tenth of a second at worst (``schema/rules/rule_cost.py``). So a
    caller with many of them yields to other tasks whenever ``is_slice_over``.

    Args:
        data: The context data of the request.
    """

    __slots__ = ("_data", "_results", "_slice_ends_s", "_taken_s")

    def __init__(self, data: Mapping[str, Any]) -> None:
        self._data = data
        self._results: dict[_Call, bool | AuthzError] = {}
        self._taken_s = 0.0
        self._slice_ends_s = _SLICE_S

    @property
    def is_slice_over(self) -> bool:
        """True once each time rules have run for some milliseconds."""
        if self._taken_s < self._slice_ends_s:
            return False
        self._slice_ends_s = self._taken_s + _SLICE_S
        return True

    def holds(self, rule: Rule, values: Mapping[str, PlainValue]) -> bool:
        """Return the result of a rule.

        Raises what ``Rule.evaluate`` raises, and LimitExceeded if the request's rules have taken too long together.
        """
        # Don't cache calls without context data, which are rarely repeated, or calls with doubles: as keys, 0.0 equals
        # -0.0, although a rule can distinguish them.
        if not self._data or AttributeKind.DOUBLE in {kind.element for kind in rule.parameters.values()}:
            return self._run(rule, values)
        call = (rule.name, tuple(values.values()))
        result = self._results.get(call)
        if result is None:
            try:
                result = self._run(rule, values)
            except AuthzError as error:
                result = error.copy()
            self._results[call] = result
        if isinstance(result, AuthzError):
            raise result.copy()
        return result

    def _run(self, rule: Rule, values: Mapping[str, PlainValue]) -> bool:
        if self._taken_s > MAX_S:
            raise LimitExceeded(f"the rules of this request take more than {MAX_S:g} s")
        began_s = perf_counter()
        try:
            return rule.evaluate(values, self._data)
        finally:
            self._taken_s += perf_counter() - began_s


def overlay_of(context: Context, schema: CompiledSchema) -> Overlay:
    """Return the overlay of a request."""
    # Rules keep their time and results in the overlay, so a schema with rules needs a new one for each request.
    return NO_OVERLAY if context is NO_CONTEXT and not schema.rules else Overlay(context, schema)


def is_admitted(schema: CompiledSchema, row: RelationTuple) -> bool:
    """Return whether a tuple counts under a schema, as each tuple of an overlay must."""
    entity = schema.entities.get(row.entity_type)
    return entity is not None and entity.admits(row.relation, row.subject)


def _by_entity_relation(tuples: Sequence[RelationTuple]) -> dict[EntityRelation, list[SubjectRef]]:
    subjects: dict[EntityRelation, list[SubjectRef]] = {}
    for row in dict.fromkeys(tuples):
        subjects.setdefault(row.entity_relation, []).append(row.subject)
    return subjects


NO_OVERLAY = Overlay(NO_CONTEXT, CompiledSchema(entities={}, rules={}, reach={}, text=""))
