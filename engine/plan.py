"""Plans: compiled schemas prepared for evaluation, made once per version and kept while they are in use.

A plan has the rewrites of a schema for each type of subject, such as ``user`` or ``group#member``. Operands that can
never allow such a subject are left out.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property, partial
from itertools import chain
from typing import NamedTuple
from weakref import WeakValueDictionary

from ringward.engine.planner import joined_wanted, plan_members
from ringward.engine.rewrites import MemberPlan, WholePlan
from ringward.engine.thread_jobs import ThreadJobs
from ringward.engine.unions import Union, compile_unions
from ringward.model.check import CheckRequest, Context
from ringward.model.errors import ErrorCode, NotFound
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
from ringward.schema.compiler import compile_schema
from ringward.storage.base import SchemaStore

_MOST_MEMBERS_AT_ONCE = 200  # of a schema that is planned on the event loop, in some 20 ms

_UNDECLARED = RelationTarget("")  # stands for all subjects that no relation mentions; no entity has an empty name

_ANY_MEMBER = ("", "")

_PlanKey = tuple[RelationTarget, bool]


class _SubjectPlan(NamedTuple):
    """The members of all entity types for one type of subject, by entity type and name."""

    members: Mapping[tuple[str, str], MemberPlan]
    unions: Mapping[tuple[str, str], Union]


class Plan:
    """One schema version. Its size depends on the schema alone, not on what clients send."""

    def __init__(self, schema: CompiledSchema) -> None:
        self.schema = schema
        self._members: dict[_PlanKey, _SubjectPlan] = {}
        self._planning: ThreadJobs[_PlanKey, _SubjectPlan] = ThreadJobs()
        self._whole: dict[tuple[RelationTarget, bool, str], WholePlan] = {}
        self._unions: dict[tuple[str, str], Mapping[tuple[str, str], Union]] = {}
        self._context_keys: dict[tuple[str, str], frozenset[str] | None] = {}
        self._declared = frozenset(
            target
            for entity in schema.entities.values()
            for target in (
                *chain.from_iterable(entity.relations.values()),
                *(RelationTarget(entity.name, name) for name in (*entity.relations, *entity.permissions)),
            )
        ).union(map(RelationTarget, schema.wildcard_types | schema.subject_arrow_types))

    def __repr__(self) -> str:
        return f"<Plan of {len(self.schema.entities)} entity types for {len(self._members)} types of subject>"

    @cached_property
    def arrow_relations(self) -> frozenset[str]:
        """The names of all relations left of a dot. Their subjects matter to checks about other subjects too."""
        rewrites = (rewrite for entity in self.schema.entities.values() for rewrite in entity.permissions.values())
        return frozenset(leaf.relation for one in rewrites for leaf in leaves_of(one) if isinstance(leaf, Arrow))

    async def prepare(self, targets: Iterable[RelationTarget], *, fits_schema: bool = True) -> None:
        """Make the member plans for these types of subject; those of a long schema on a thread."""
        for target in targets:
            key = (self._declared_or_not(target), fits_schema)
            if key in self._members:
                continue
            if len(self.schema.reach) <= _MOST_MEMBERS_AT_ONCE:
                self.members_for(target, fits_schema=fits_schema)
            else:
                work = partial(self._compile, key)
                await self._planning.join(key, work, self._members.setdefault)

    def members_for(self, target: RelationTarget, *, fits_schema: bool = True) -> Mapping[tuple[str, str], MemberPlan]:
        """Member plans by (entity type, name) for one type of subject; members that can never allow it have none.

        fits_schema: False for a request whose contextual tuples go beyond the schema. Then nothing is left out.
        """
        return self._subject_plan((self._declared_or_not(target), fits_schema)).members

    def unions_for(self, subject: SubjectRef) -> Mapping[tuple[str, str], Union]:
        """The compiled members for the type of a subject; none for a long schema until ``prepare`` has made them."""
        unions = self._unions.get((subject[0], subject[2]))
        if unions is None:
            target = self._declared_or_not(RelationTarget(subject.type, subject.relation))
            if (target, True) not in self._members and len(self.schema.reach) > _MOST_MEMBERS_AT_ONCE:
                return {}
            unions = self._unions[target] = self._subject_plan((target, True)).unions
        return unions

    def whole_for(self, target: RelationTarget, entity_type: str, *, fits_schema: bool = True) -> WholePlan:
        """What to read of an entity for all of its members."""
        key = (self._declared_or_not(target), fits_schema, entity_type)
        whole = self._whole.get(key)
        if whole is None:
            members = self.members_for(target, fits_schema=fits_schema)
            plans = [plan for (kind, _), plan in members.items() if kind == entity_type]
            covers = frozenset(chain.from_iterable({id(plan.covers): plan.covers for plan in plans}.values()))
            whole = self._whole[key] = WholePlan(joined_wanted(plans), covers)
        return whole

    def context_digest(self, request: CheckRequest) -> str:
        """The digest of a request's context, without the data that its permissions can't read."""
        context = request.context
        if not context.data:
            return context.digest
        readable: set[str] = set()
        for question in request.questions:
            member = (question.entity.type, question.permission)
            if context.tuples or member not in self.schema.reach:  # contextual tuples may lead anywhere
                member = _ANY_MEMBER
            if member not in self._context_keys:
                keys = [self.schema.rules[name].context_keys for name in self._rules_below(member)]
                self._context_keys[member] = None if None in keys else frozenset().union(*filter(None, keys))
            if (found := self._context_keys[member]) is None:
                return context.digest
            readable |= found
        data = {key: context.data[key] for key in readable if key in context.data}
        return (context if len(data) == len(context.data) else Context(context.tuples, context.attributes, data)).digest

    def _rules_below(self, member: tuple[str, str]) -> Iterator[str]:
        """The names of the rules that a member may call, directly or through other members."""
        if member == _ANY_MEMBER:
            yield from self.schema.rules
        seen: set[tuple[str, str]] = set()
        stack = [member]
        while stack:
            kind, name = member = stack.pop()
            if member in seen or member not in self.schema.reach:
                continue
            seen.add(member)
            entity = self.schema.entities[kind]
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

    def _subject_plan(self, key: _PlanKey) -> _SubjectPlan:
        return self._members.get(key) or self._members.setdefault(key, self._compile(key))

    def _compile(self, key: _PlanKey) -> _SubjectPlan:
        target, fits_schema = key
        members = plan_members(self.schema, target, leave_out=fits_schema)
        return _SubjectPlan(members, compile_unions(members, target) if fits_schema else {})

    def _declared_or_not(self, target: RelationTarget) -> RelationTarget:
        return target if target in self._declared else _UNDECLARED


@dataclass(frozen=True, slots=True)
class _CachedPlan:
    plan: Plan
    incarnation: object


class SchemaCatalog:
    """Plans by tenant and schema version. A version never changes; it disappears only when its tenant is deleted.

    entries: how many plans are kept, least recently used first out; each takes a few hundred kilobytes.
    """

    def __init__(self, store: SchemaStore, entries: int) -> None:
        self._store = store
        self._plans: OrderedDict[tuple[str, str], _CachedPlan] = OrderedDict()
        self._entries = entries
        self._by_text: WeakValueDictionary[str, Plan] = WeakValueDictionary()  # tenants often share a schema
        self._compiling: ThreadJobs[str, Plan] = ThreadJobs()

    def __repr__(self) -> str:
        return f"<SchemaCatalog {len(self._plans)} of {self._entries} plans>"

    def __len__(self) -> int:
        return len(self._plans)

    @property
    def compiled(self) -> int:
        """How many compilations were started."""
        return self._compiling.started

    async def plan(self, tenant: str, version: str, incarnation: object = None) -> Plan:
        """The plan of a stored version. Raises NotFound (SCHEMA_NOT_FOUND) if the tenant has none with that id.

        incarnation: a new object whenever the tenant may have been deleted; then the store is asked whether it still
        has the version. None if the caller does not know.
        """
        key = (tenant, version)
        if plan := self.peek(tenant, version, incarnation):
            return plan
        record = await self._store.read(tenant, version)
        if record is None:
            self._plans.pop(key, None)
            raise NotFound(f"tenant {tenant!r} has no schema version {version!r}", ErrorCode.SCHEMA_NOT_FOUND)

        def keep(text: str, compiled: Plan) -> None:
            self._by_text[text] = compiled
            self._plans[key] = _CachedPlan(compiled, incarnation)
            if len(self._plans) > self._entries:
                self._plans.popitem(last=False)

        text = record.text
        plan = self._by_text.get(text) or await self._compiling.join(text, lambda: Plan(compile_schema(text)), keep)
        keep(text, plan)
        return plan

    def peek(self, tenant: str, version: str, incarnation: object) -> Plan | None:
        """The result of ``plan`` if it needs no read."""
        key = (tenant, version)
        cached = self._plans.get(key)
        if cached is None or (incarnation is not None and incarnation is not cached.incarnation):
            return None
        self._plans.move_to_end(key)
        return cached.plan

    def forget(self, tenant: str) -> None:
        """Drop the plans of a deleted tenant."""
        for key in [key for key in self._plans if key[0] == tenant]:
            del self._plans[key]
