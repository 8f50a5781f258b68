"""Finds the timed relationships on which the entities that a change reaches can ever depend.

It walks from those entities along every link that is stored, pending or written by the change.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Set

from ringward.engine.lookup.equations import STRANGER
from ringward.engine.plan import Plan
from ringward.explain.impact.data import TenantSnapshot
from ringward.explain.impact.reach import ReachedPlaces, ReadRows, ensure_within_limit
from ringward.model.tuples import RelationTuple, SubjectRef
from ringward.model.turns import in_slices
from ringward.schema.dependencies import Edge, MemberKind, reachable
from ringward.storage.edits import TupleEdit
from ringward.storage.reads import EntityRead, TupleFilter, Wanted

_IDS_PER_READ = 200


class TimedInputs:
    """One search.

    Args:
        edited: The rows of the change, which are followed, but not returned.
    """

    def __init__(
        self, plan: Plan, reach: ReachedPlaces, *, edited: Collection[RelationTuple], read_timed: ReadRows
    ) -> None:
        self._plan = plan
        self._edited = edited
        self._read_timed = read_timed
        inputs = plan.derived(_inputs)
        self._needed = inputs_of(plan, filter(reach.members.__contains__, reach.reported))
        # ``@user.name`` joins every user to every entity, so no walk can narrow these down.
        own = (one.kind for member in self._needed for one in inputs[member] if one.is_everywhere)
        self._anywhere = inputs_of(plan, [*own, *(reach.everywhere & self._needed)])
        self._waiting = defaultdict(dict[str, None], {kind: ids.copy() for kind, ids in reach.of_type.items()})
        self._found: dict[RelationTuple, TupleEdit] = {}

    async def find(self, data: TenantSnapshot) -> Mapping[RelationTuple, TupleEdit]:
        """Return each row with its period on both sides; raise LimitExceeded for too many rows or entities."""
        async for rows in in_slices(list(self._edited), _IDS_PER_READ):
            for row in rows:
                self._follow(row)
        for kind, name in sorted(self._anywhere):
            if name in self._plan.schema.entities[kind].relations:
                await self._collect(TupleFilter(kind, relation=name))
        seen: dict[str, set[str]] = defaultdict(set)
        while self._waiting:
            kind = next(iter(self._waiting))
            links = self._links_of(kind)
            async for some in in_slices(list(self._waiting.pop(kind)), _IDS_PER_READ):
                if ids := [one for one in some if one not in seen[kind]]:
                    seen[kind].update(ids)
                    ensure_within_limit(seen[kind])
                    await self._visit(data, kind, ids, links)
        return self._found

    async def _visit(self, data: TenantSnapshot, kind: str, ids: list[str], links: Wanted) -> None:
        await self._collect(TupleFilter(kind, ids))
        if links.usersets or links.subjects:
            for facts in await data.read([EntityRead(kind, one, SubjectRef(kind, STRANGER), links) for one in ids]):
                for subjects in (*facts.usersets.values(), *facts.subjects.values()):
                    for one in subjects:
                        self._waiting[one.type][one.id] = None

    async def _collect(self, where: TupleFilter) -> None:
        async for page in self._read_timed(where):
            for row, period in page:
                if (row.entity_type, row.relation) in self._needed and row not in self._edited:
                    self._found[row] = TupleEdit(period, period)
                    self._follow(row)
            ensure_within_limit(self._found, "timed relationships")

    def _follow(self, row: RelationTuple) -> None:
        if (row.entity_type, row.relation) in self._needed and is_link(self._plan, row):
            self._waiting[row.subject_type][row.subject_id] = None

    def _links_of(self, kind: str) -> Wanted:
        """Select the rows of an entity that lead to other entities."""
        definition = self._plan.schema.entities.get(kind)
        relations = definition.relations if definition else {}
        names = sorted(name for name in relations if (kind, name) in self._needed)
        arrows = [name for name in names if self._plan.reverse.arrows.get((kind, name))]
        usersets = [name for name in names if name not in arrows and any(one.relation for one in relations[name])]
        return Wanted(usersets=tuple(usersets), subjects=tuple(arrows))


def is_link(plan: Plan, row: RelationTuple) -> bool:
    """Return whether a check can follow a row to the entity of its subject."""
    return bool(row.subject_relation or plan.reverse.arrows.get((row.entity_type, row.relation)))


def inputs_of(plan: Plan, members: Iterable[MemberKind]) -> Set[MemberKind]:
    """Return some members, and all that they depend on."""
    return reachable(members, plan.derived(_inputs).__getitem__)


def _inputs(plan: Plan) -> Mapping[MemberKind, list[Edge]]:
    """Return the dependency graph with its edges from each member to those that it uses."""
    inputs = defaultdict(list)
    for source, edges in (*plan.reverse.edges.items(), *plan.reverse.arrows.items()):
        for edge in edges:
            inputs[edge.kind].append(Edge(source, is_everywhere=edge.is_everywhere))
    return inputs
