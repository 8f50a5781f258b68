"""Plans: compiled schemas prepared for evaluation, made once per version and kept while they are in use.

A plan has the rewrites of a schema for each type of subject, such as ``user`` or ``group#member``. Operands that can
never allow such a subject are left out.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from itertools import chain

from cachetools import LRUCache

from ringward.engine.dependencies import keys_of_type
from ringward.engine.planner import joined_wanted, plan_members
from ringward.engine.rewrites import MemberPlan, WholePlan
from ringward.engine.thread_jobs import ThreadJobs
from ringward.model.errors import ErrorCode, NotFound
from ringward.schema.compiled import Arrow, CompiledSchema, RelationTarget, leaves_of
from ringward.schema.compiler import compile_schema
from ringward.storage.base import SchemaStore
from ringward.storage.reads import FollowedRelation

_MOST_MEMBERS_AT_ONCE = 200  # of a schema that is planned on the event loop, in some 20 ms

_UNDECLARED = RelationTarget("")  # stands for all subjects that no relation mentions; no entity has an empty name

_PlanKey = tuple[RelationTarget, bool]


class Plan:
    """One schema version. Its size depends on the schema alone, not on what clients send."""

    def __init__(self, schema: CompiledSchema) -> None:
        self.schema = schema
        self._members: dict[_PlanKey, Mapping[tuple[str, str], MemberPlan]] = {}
        self._planning: ThreadJobs[_PlanKey, Mapping[tuple[str, str], MemberPlan]] = ThreadJobs()
        self._whole: dict[tuple[RelationTarget, bool, str], WholePlan] = {}
        self._type_keys: dict[tuple[RelationTarget, bool, tuple[str, str]], frozenset[int]] = {}
        self._declared = frozenset(
            target
            for entity in schema.entities.values()
            for target in (
                *chain.from_iterable(entity.relations.values()),
                *(RelationTarget(entity.name, name) for name in (*entity.relations, *entity.permissions)),
            )
        )

    def __repr__(self) -> str:
        return f"<Plan of {len(self.schema.entities)} entity types for {len(self._members)} types of subject>"

    @cached_property
    def followed(self) -> Sequence[FollowedRelation]:
        """The relations that lead from one entity to others: those in arrows, and those that may hold usersets."""
        arrows = {
            (entity.name, leaf.relation)
            for entity in self.schema.entities.values()
            for rewrite in entity.permissions.values()
            for leaf in leaves_of(rewrite)
            if isinstance(leaf, Arrow)
        }
        return [
            FollowedRelation(entity.name, name, only_usersets=(entity.name, name) not in arrows)
            for entity in self.schema.entities.values()
            for name, targets in entity.relations.items()
            if (entity.name, name) in arrows or any(target.relation for target in targets)
        ]

    async def prepare(self, targets: Iterable[RelationTarget], *, fits_schema: bool = True) -> None:
        """Make the member plans for these types of subject; those of a long schema on a thread."""
        for target in targets:
            key = (self._declared_or_not(target), fits_schema)
            if key in self._members:
                continue
            if len(self.schema.reach) <= _MOST_MEMBERS_AT_ONCE:
                self.members_for(target, fits_schema=fits_schema)
            else:
                work = partial(plan_members, self.schema, key[0], leave_out=fits_schema)
                await self._planning.join(key, work, self._members.setdefault)

    def members_for(self, target: RelationTarget, *, fits_schema: bool = True) -> Mapping[tuple[str, str], MemberPlan]:
        """Member plans by (entity type, name) for one type of subject; members that can never allow it have none.

        fits_schema: False for a request whose contextual tuples go beyond the schema. Then nothing is left out.
        """
        key = (self._declared_or_not(target), fits_schema)
        members = self._members.get(key)
        if members is None:
            members = self._members[key] = plan_members(self.schema, key[0], leave_out=fits_schema)
        return members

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

    def type_keys(self, target: RelationTarget, member: tuple[str, str], *, fits_schema: bool = True) -> frozenset[int]:
        """Dependency keys of whole types for a check of (entity type, name): of all that it may ever read."""
        key = (self._declared_or_not(target), fits_schema, member)
        keys = self._type_keys.get(key)
        if keys is None:
            members = self.members_for(target, fits_schema=fits_schema)
            reachable = self._reachable(member, members) if fits_schema else members.keys()
            wanted = {(one[0], id(members[one].wanted)): members[one].wanted for one in reachable}
            keys = frozenset(chain.from_iterable(keys_of_type(kind, each) for (kind, _), each in wanted.items()))
            self._type_keys[key] = keys
        return keys

    def _reachable(
        self, member: tuple[str, str], members: Mapping[tuple[str, str], MemberPlan]
    ) -> set[tuple[str, str]]:
        found = {member} & members.keys()
        followed: set[tuple[str, int]] = set()  # many members share one tuple of links, told apart by identity
        stack = list(found)
        while stack:
            kind, name = stack.pop()
            leads = members[kind, name].leads
            if (kind, id(leads)) in followed:
                continue
            followed.add((kind, id(leads)))
            for relation, ahead in leads:
                targets = self.schema.entities[kind].relations[relation]
                following = {(target.type, ahead or target.relation) for target in targets} & members.keys()
                stack += following - found
                found |= following
        return found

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
        self._plans: LRUCache[tuple[str, str], _CachedPlan] = LRUCache(entries)
        self._compiling: ThreadJobs[tuple[str, str], _CachedPlan] = ThreadJobs()

    def __repr__(self) -> str:
        return f"<SchemaCatalog {len(self._plans)} of {self._plans.maxsize:.0f} plans>"

    def __len__(self) -> int:
        return len(self._plans)

    @property
    def compiled(self) -> int:
        """How many compilations were started."""
        return self._compiling.started

    async def plan(
        self, tenant: str, version: str, incarnation: object = None, *, must_still_exist: bool = False
    ) -> Plan:
        """The plan of a stored version. Raises NotFound (SCHEMA_NOT_FOUND) if the tenant has none with that id.

        incarnation: a new object whenever the tenant may have been deleted; then the store is asked whether it still
        has the version. None if the caller does not know. must_still_exist: the store is asked in any case.
        """
        key = (tenant, version)
        cached = self._plans.get(key)
        if cached is not None and incarnation in (None, cached.incarnation) and not must_still_exist:
            return cached.plan
        record = await self._store.read_schema(tenant, version)
        if record is None:
            self._plans.pop(key, None)
            raise NotFound(f"tenant {tenant!r} has no schema version {version!r}", ErrorCode.SCHEMA_NOT_FOUND)
        cached = cached or self._plans.get(key)  # another call may have compiled it during the read
        if cached is None:
            cached = await self._compiling.join(
                key, lambda: _CachedPlan(Plan(compile_schema(record.text)), incarnation), self._plans.setdefault
            )
        self._plans[key] = _CachedPlan(cached.plan, incarnation)
        return cached.plan

    def has(self, tenant: str, version: str) -> bool:
        """True if a plan is kept; its version may have been deleted since."""
        return (tenant, version) in self._plans

    def forget(self, tenant: str) -> None:
        """Drop the plans of a deleted tenant."""
        for key in [key for key in self._plans if key[0] == tenant]:
            del self._plans[key]
