"""Defines the plan: a compiled schema prepared for evaluation, made once per version and cached while in use.

A plan has the rewrites of a schema for each type of subject, such as ``user`` or ``group#member``. Operands that can
never allow such a subject are left out.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from functools import cached_property, partial
from itertools import chain
from typing import Any, NamedTuple, cast
from weakref import finalize, ref

from ringward.engine.planner import joined_wanted, plan_predicates
from ringward.engine.rewrites import PredicatePlan, WholePlan
from ringward.engine.sizes import derived_bytes, schema_bytes
from ringward.engine.thread_jobs import ThreadJobs
from ringward.engine.unions import Union, compile_unions, unlink_unions
from ringward.model.check import CheckRequest, Context
from ringward.model.tuples import SubjectRef
from ringward.schema.compiled import (
    Arrow,
    CompiledSchema,
    ComputedUserset,
    RelationTarget,
    RuleCall,
    SubjectArrow,
    leaves_of,
)
from ringward.schema.dependencies import ReverseSchema
from ringward.schema.restrictions import Exclusions, Restrictions, exclusions_of

_MAX_PREDICATES_AT_ONCE = 200  # a schema up to this size is planned on the event loop, in some 20 ms

_CORE_PARTS = 16  # few applications ask about more types of subject

_PART_BYTES = 300  # the overhead of a part: its key, and its entry in a dict

_UNDECLARED = RelationTarget("")  # stands for all subjects that no relation mentions; no entity has an empty name

_ANY_PREDICATE = ("", "")


class _SubjectPlan(NamedTuple):
    """The predicates of all entity types for one type of subject, by entity type and name."""

    predicates: Mapping[tuple[str, str], PredicatePlan]
    unions: Mapping[tuple[str, str], Union]
    size_bytes: int


class Plan:
    """One schema version, with the parts that requests have derived from it.

    Attributes:
        era: The number of the tenant's steps of renames up to this version (``model/renames/log.py``).
        size_bytes: An estimate of the memory that the plan takes.
        on_growth: Called with the size of each new part.
    """

    def __init__(self, schema: CompiledSchema, era: int = 0) -> None:
        self.schema = schema
        self.era = era
        self._predicates: dict[RelationTarget, _SubjectPlan] = {}
        self._planning: ThreadJobs[RelationTarget, _SubjectPlan] = ThreadJobs()
        self._whole: dict[tuple[RelationTarget, str], WholePlan] = {}
        self._derived: dict[Hashable, Any] = {}
        self._unions: dict[tuple[str, str], Mapping[tuple[str, str], Union]] = {}
        self._context_keys: dict[tuple[str, str], frozenset[str] | None] = {}
        # The types of subject that the schema names. All other types share one plan, that of _UNDECLARED.
        self._declared = frozenset(
            target
            for entity in schema.entities.values()
            for target in (
                *chain.from_iterable(entity.relations.values()),
                *(RelationTarget(entity.name, name) for name in (*entity.relations, *entity.permissions)),
            )
        ).union(map(RelationTarget, schema.wildcard_types | schema.subject_arrow_types))
        self.size_bytes = self._schema_bytes = schema_bytes(schema) + derived_bytes(self._declared)
        self.on_growth: Callable[[int], None] | None = None
        self._largest_part_bytes = 0

    def __repr__(self) -> str:
        return f"<Plan of {len(self.schema.entities)} entity types for {len(self._predicates)} types of subject>"

    @property
    def core_bytes(self) -> int:
        """The size of the plan, capped at what ordinary use needs.

        Parts for all types of subject would take quadratic memory.
        """
        return min(self.size_bytes, self._schema_bytes + _CORE_PARTS * self._largest_part_bytes)

    @cached_property
    def arrow_relations(self) -> frozenset[str]:
        """The names of all relations left of a dot.

        Their subjects matter to checks about other subjects too.
        """
        rewrites = (rewrite for entity in self.schema.entities.values() for rewrite in entity.permissions.values())
        return frozenset(leaf.relation for one in rewrites for leaf in leaves_of(one) if isinstance(leaf, Arrow))

    @property
    def reverse(self) -> ReverseSchema:
        """The dependency graph of the schema."""
        return self.derived(_reverse_of)

    @property
    def restrictions(self) -> Restrictions:
        """The members whose rows can deny access."""
        return self.derived(_restrictions_of)

    async def prepare(self, targets: Iterable[RelationTarget]) -> None:
        """Make the predicate plans for these types of subject; those of a long schema on a thread."""
        for target in map(self._canonical_target, targets):
            if target in self._predicates:
                continue
            if len(self.schema.reach) <= _MAX_PREDICATES_AT_ONCE:
                self.predicates_for(target)
            else:
                await self._planning.join(target, partial(self._compile, target), self._keep)

    def predicates_for(self, target: RelationTarget) -> Mapping[tuple[str, str], PredicatePlan]:
        """Return the predicate plans for one type of subject, by entity type and name.

        Predicates that can never allow such a subject have no plan.
        """
        return self._subject_plan(self._canonical_target(target)).predicates

    def unions_for(self, subject: SubjectRef) -> Mapping[tuple[str, str], Union]:
        """Return the compiled unions for the type of a subject, by entity type and name.

        For a long schema the result is empty until ``prepare`` has made them. They are valid only as long as the caller
        holds the plan. A type that the schema lacks has none: its checks are left to the walk, which never allows it.
        """
        unions = self._unions.get((subject[0], subject[2]))
        if unions is None:
            if not self.schema.has_subject_type(subject.type, subject.relation):
                return {}
            target = self._canonical_target(RelationTarget(subject.type, subject.relation))
            # Compiling a long schema here would block the event loop.
            if target not in self._predicates and len(self.schema.reach) > _MAX_PREDICATES_AT_ONCE:
                return {}
            unions = self._unions[target] = self._subject_plan(target).unions
        return unions

    def whole_for(self, target: RelationTarget, entity_type: str) -> WholePlan:
        """Return what to read of an entity for all of its predicates."""
        key = (self._canonical_target(target), entity_type)
        whole = self._whole.get(key)
        if whole is None:
            predicates = self.predicates_for(target)
            plans = [plan for (kind, _), plan in predicates.items() if kind == entity_type]
            # Many plans may share one set (see ``_Needs`` in planner.py), so join each set only once.
            distinct = {id(plan.covers): plan.covers for plan in plans}
            covers = frozenset(chain.from_iterable(distinct.values()))
            whole = self._whole[key] = WholePlan(joined_wanted(plans), covers)
            self._grow(derived_bytes(whole))
        return whole

    def derived[T](self, make: Callable[..., T], *arguments: Hashable) -> T:
        """Return ``make(plan, *arguments)``, cached as a part of this plan.

        The value must be plain data that does not refer to the plan.
        """
        key = (make, *arguments)
        if key not in self._derived:
            self._derived[key] = make(self, *arguments)
            self._grow(derived_bytes((arguments, self._derived[key])))
        return cast("T", self._derived[key])

    def variant(self, change: Callable[..., CompiledSchema], *arguments: Hashable) -> Plan:
        """Return the plan of ``change(schema, *arguments)``, cached as a part of this plan."""
        key = (change, *arguments)
        if key not in self._derived:
            variant = self._derived[key] = Plan(change(self.schema, *arguments))
            owner = ref(self)  # a cycle would keep both in memory

            def grow_owner(size_bytes: int) -> None:
                if plan := owner():
                    Plan._grow(plan, size_bytes)

            variant.on_growth = grow_owner
            self._grow(variant.size_bytes)
        return cast("Plan", self._derived[key])

    def context_digest(self, request: CheckRequest) -> str:
        """Return the digest of a request's context, without the data that its permissions can't read."""
        context = request.context
        if not context.data:
            return context.digest
        readable: set[str] = set()
        for question in request.questions:
            predicate = (question.entity.type, question.permission)
            if predicate not in self.schema.reach:
                predicate = _ANY_PREDICATE
            if predicate not in self._context_keys:
                keys = [self.schema.rules[name].context_keys for name in self._rules_below(predicate)]
                self._context_keys[predicate] = None if None in keys else frozenset().union(*filter(None, keys))
                self._grow(derived_bytes(self._context_keys[predicate]))
            # None means that some rule may read any key, so all of the data counts.
            if (found := self._context_keys[predicate]) is None:
                return context.digest
            readable |= found
        data = {key: context.data[key] for key in readable if key in context.data}
        return (context if len(data) == len(context.data) else Context(context.tuples, context.attributes, data)).digest

    def _rules_below(self, predicate: tuple[str, str]) -> Iterator[str]:
        """Yield the names of the rules that a predicate may call, directly or through other predicates."""
        if predicate == _ANY_PREDICATE:
            yield from self.schema.rules
        seen: set[tuple[str, str]] = set()
        stack = [predicate]
        while stack:
            kind, name = predicate = stack.pop()
            if predicate in seen or predicate not in self.schema.reach:
                continue
            seen.add(predicate)
            entity = self.schema.entities[kind]
            # A target such as group#member is a predicate too. A plain type such as user is skipped above.
            stack += entity.relations.get(name, ())
            for leaf in leaves_of(entity.permissions[name]) if name in entity.permissions else ():
                if isinstance(leaf, RuleCall):
                    yield leaf.rule
                elif isinstance(leaf, Arrow):
                    stack += [(target.type, leaf.name) for target in entity.relations[leaf.relation]]
                elif isinstance(leaf, SubjectArrow):
                    stack.append((leaf.type, leaf.name))
                elif isinstance(leaf, ComputedUserset):
                    stack.append((kind, leaf.name))

    def _subject_plan(self, target: RelationTarget) -> _SubjectPlan:
        return self._predicates.get(target) or self._keep(target, self._compile(target))

    def _keep(self, target: RelationTarget, made: _SubjectPlan) -> _SubjectPlan:
        # Recursive unions refer to each other. Unlink them when the plan is freed, so they need no garbage collection.
        finalize(self, unlink_unions, made.unions).atexit = False
        self._grow(made.size_bytes)
        return self._predicates.setdefault(target, made)

    def _grow(self, size_bytes: int) -> None:
        size_bytes += _PART_BYTES
        self.size_bytes += size_bytes
        self._largest_part_bytes = max(self._largest_part_bytes, size_bytes)
        if self.on_growth:
            self.on_growth(size_bytes)

    def _compile(self, target: RelationTarget) -> _SubjectPlan:
        predicates = plan_predicates(self.schema, target)
        unions = compile_unions(predicates, target)
        return _SubjectPlan(predicates, unions, derived_bytes((predicates, unions)))

    def _canonical_target(self, target: RelationTarget) -> RelationTarget:
        return target if target in self._declared else _UNDECLARED


def _reverse_of(plan: Plan) -> ReverseSchema:
    return ReverseSchema(plan.schema)


def _restrictions_of(plan: Plan) -> Restrictions:
    return Restrictions(plan.schema)


def cached_exclusions(plan: Plan, member: tuple[str, str]) -> Exclusions:
    """Return the exclusions of a member, given as (entity type, name); the plan caches them."""
    return plan.derived(_find_exclusions, member)


def _find_exclusions(plan: Plan, member: tuple[str, str]) -> Exclusions:
    return exclusions_of(plan.schema, [member])
