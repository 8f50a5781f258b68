"""Finds the places and subjects that a change of data can affect, by following the schema in reverse from its rows.

It follows the stored and the pending links. A link that the change adds is one of its rows, where it starts anyway.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence, Set, Sized
from copy import copy

from ringward.engine.lookup.equations import EVERYBODY, NOBODY, OWN_ENTITY, Place, SubjectIds, intersection, union
from ringward.engine.plan import Plan
from ringward.explain.impact.affected import in_pass_order, linked_members, subject_types
from ringward.explain.impact.data import TenantSnapshot
from ringward.explain.impact.edited_rows import RowDifference
from ringward.model.errors import LimitExceeded
from ringward.model.periods import Relationship
from ringward.model.tuples import WILDCARD
from ringward.model.turns import in_slices
from ringward.schema.compiled import RelationTarget
from ringward.schema.dependencies import Edge, MemberKind, reachable
from ringward.storage.reads import EntitiesHolding, TupleFilter

MAX_REACHED = 1_000_000
"""How many entities are followed for one relation or permission."""

ReadRows = Callable[[TupleFilter], AsyncIterator[Sequence[Relationship]]]
"""Yields the matching rows of the schedule in pages."""

_MAX_NAMED_SUBJECTS = 10_000  # a change that names more counts as affecting everybody
_IDS_PER_LISTING = 200
_ROWS_PER_SLICE = 200

_Flow = tuple[MemberKind, bool]
"""A member, and True for its gains or False for its losses."""


class ReachedPlaces:
    """Implements ``SideDifference`` for two states of the data under one schema.

    Create it with ``of``, and call ``find_entities`` before a comparison.

    Attributes:
        of_type: The ids of the reached entities.
        everywhere: The members that may differ on every entity.
    """

    def __init__(self, plan: Plan, edited: Set[tuple[str, str]]) -> None:
        self.edited = edited
        self.members: Set[MemberKind] = set()
        self.linked = plan.derived(linked_members)
        self.reported = plan.derived(previewed_members)
        self.passes: Mapping[tuple[RelationTarget, str], Sequence[str]] = {}
        self._plan = plan
        # Dicts serve as ordered sets: sorting a million ids would hold up checks, and examples should be repeatable.
        self._starts: dict[MemberKind, dict[str, None]] = defaultdict(dict)
        self.of_type: dict[str, dict[str, None]] = defaultdict(dict)
        self._reached: dict[MemberKind, set[str]] = defaultdict(set)
        self.everywhere: Set[MemberKind] = set()
        # Subjects are written as ``type:id``. None stands for everybody.
        self._named: dict[_Flow, set[str] | None] = {}
        self._subjects: Mapping[_Flow, SubjectIds] = {}

    @classmethod
    async def of(cls, plan: Plan, rows: RowDifference) -> ReachedPlaces:
        """Return what the schema alone tells about some changed rows."""
        found = cls(plan, rows.entities)
        await found._start_at(rows)
        found.members = reachable(found._starts, found._edges_of)
        found._subjects = found._spread(has_entities=False)
        found.passes = in_pass_order(found._passes())
        return found

    async def find_entities(self, data: TenantSnapshot, read_pending: ReadRows | None) -> None:
        """Follow the links from the changed rows; raise LimitExceeded if they reach too many entities."""
        anywhere = (edge.kind for member in self.members for edge in self._edges_of(member) if edge.is_everywhere)
        self.everywhere = reachable(anywhere, self._edges_of)
        waiting = defaultdict(dict[str, None], {member: ids.copy() for member, ids in self._starts.items()})
        while waiting:
            # The oldest first, so that the entities of one level are listed together.
            member = next(iter(waiting))
            reached = self._reached[member]
            edges = [edge for edge in self._edges_of(member) if edge.kind not in self.everywhere]
            async for ids in in_slices(list(waiting.pop(member)), _IDS_PER_LISTING):
                new = sorted(set(ids) - reached)
                reached.update(new)
                self.of_type[member[0]].update(dict.fromkeys(new))
                ensure_within_limit(reached)
                for edge in edges if new else ():
                    await _follow(data, edge, member[0], new, read_pending=read_pending, found=waiting[edge.kind])
        self._subjects = self._spread(has_entities=True)

    def newly_differing(self, before: ReachedPlaces, after: ReachedPlaces) -> ReachedPlaces:
        """Return a copy with only the subjects for which a step in time can bring a new gain or loss.

        Args:
            before: What the step can affect without the change.
            after: What it can affect with the change.
        """
        found = copy(self)
        found._subjects = {  # noqa: SLF001 - a copy of this object
            (member, gaining): intersection(
                [ids, union([after._of(member, gaining=gaining), before._of(member, gaining=not gaining)])]
            )
            for (member, gaining), ids in self._subjects.items()
        }
        found.passes = in_pass_order(found._passes())  # noqa: SLF001
        found.reported = sorted({(kind, name) for (_, kind), names in found.passes.items() for name in names})
        return found

    def all_subjects(self) -> SubjectIds:
        """Return the subjects that may gain or lose anything, as ``type:id``."""
        return union(self._subjects.values())

    def sources(self) -> Iterable[Place] | None:
        """See SideDifference."""
        # An attribute is no set of subjects, and a rule may read it.
        if any(name in self._plan.schema.entities[kind].attributes for kind, name in self._starts):
            return None
        return ((kind, one, name) for (kind, name), ids in self._starts.items() for one in ids)

    def entity_ids(self, entity_type: str, names: Sequence[str]) -> Iterable[str] | None:
        """See SideDifference."""
        return None if any((entity_type, name) in self.everywhere for name in names) else self.of_type[entity_type]

    def differs(self, place: Place) -> bool:
        """See SideDifference."""
        kind, entity_id, name = place
        if (kind, name) not in self.members:
            return False
        return entity_id == OWN_ENTITY or (kind, name) in self.everywhere or entity_id in self._reached[kind, name]

    def subjects(self, member: MemberKind, target: RelationTarget, *, gaining: bool) -> SubjectIds:
        """See SideDifference."""
        found = self._of(member, gaining=gaining)
        if found.is_complement:
            return EVERYBODY
        prefix = f"{target.type}:"
        ids = () if target.relation else (one.removeprefix(prefix) for one in found.ids if one.startswith(prefix))
        return SubjectIds(frozenset(ids))

    async def _start_at(self, rows: RowDifference) -> None:
        arrows = self._plan.reverse.arrows
        for tuples, is_added in ((rows.added, True), (list(rows.removed), False)):
            async for some in in_slices(tuples, _ROWS_PER_SLICE):
                for row in some:
                    member = (row.entity_type, row.relation)
                    is_set = row.subject_relation or row.subject_id == WILDCARD
                    self._start((member, is_added), row.entity_id, None if is_set else str(row.subject_entity))
                    # The row may also be a link, such as a parent. What arrows find over it changes for everybody.
                    for edge in arrows.get(member, ()):
                        self._start((edge.kind, is_added != edge.negates), row.entity_id, None)
        async for keys in in_slices(list(rows.values), _ROWS_PER_SLICE):
            for key in keys:
                # A rule has edges of both directions, so only the direction of a boolean matters.
                value = rows.values[key]
                is_true = value is not None and value.value is True
                self._start(((key.entity_type, key.name), is_true), key.entity_id, None)

    def _start(self, flow: _Flow, entity_id: str, subject: str | None) -> None:
        kind, name = flow[0]
        definition = self._plan.schema.entities.get(kind)
        # Orphaned rows count for nothing, and neither do the twins under the other name of a rename.
        if definition is None or not definition.has_member(name):
            return
        self._starts[kind, name][entity_id] = None
        named = self._named.setdefault(flow, set())
        if named is None or subject is None or len(named) >= _MAX_NAMED_SUBJECTS:
            self._named[flow] = None
        else:
            named.add(subject)

    def _spread(self, *, has_entities: bool) -> Mapping[_Flow, SubjectIds]:
        """Return who may gain and who may lose each member.

        Args:
            has_entities: Whether the entities have been found. ``@user.name`` then affects only those users.
        """
        found = {flow: EVERYBODY if ids is None else SubjectIds(frozenset(ids)) for flow, ids in self._named.items()}
        waiting = list(found)
        while waiting:
            member, gaining = waiting.pop()
            for edge in self._edges_of(member):
                subjects = found[member, gaining]
                is_listed = has_entities and member not in self.everywhere
                if edge.is_everywhere and is_listed and len(self._reached[member]) <= _MAX_NAMED_SUBJECTS:
                    own = {f"{member[0]}:{one}" for one in self._reached[member]}
                    subjects = SubjectIds(frozenset(subjects.among(own)))
                flow = (edge.kind, gaining != edge.negates)
                joined = union([found.get(flow, NOBODY), subjects])
                if joined != found.get(flow):
                    found[flow] = joined
                    waiting.append(flow)
        return found

    def _passes(self) -> Iterator[tuple[RelationTarget, MemberKind]]:
        declared = self._plan.derived(_declared_targets)
        for member in filter(self.members.__contains__, self.reported):
            for target in dict.fromkeys(subject_types(self._plan.schema, *member)):
                is_affected = any(self.subjects(member, target, gaining=each) != NOBODY for each in (True, False))
                if is_affected and (not target.relation or target in declared):
                    yield target, member

    def _of(self, member: MemberKind, *, gaining: bool) -> SubjectIds:
        return self._subjects.get((member, gaining), NOBODY)

    def _edges_of(self, member: MemberKind) -> Sequence[Edge]:
        return self._plan.reverse.edges.get(member, ())


def previewed_members(plan: Plan) -> Sequence[MemberKind]:
    """Return the permissions, and the relations that no permission uses, which exist to be checked themselves.

    Any other relation is an input. If it counted, every new ban and every new parent would be a gain.
    """
    reverse = plan.reverse
    entities = plan.schema.entities.values()
    permissions = {(entity.name, name) for entity in entities for name in entity.permissions}
    relations = {(entity.name, name) for entity in entities for name in entity.relations}
    unused = (one for one in relations if not (reverse.arrows.get(one) or reverse.permissions_using(one)))
    return sorted(permissions.union(unused))


def _declared_targets(plan: Plan) -> Set[RelationTarget]:
    return {one for entity in plan.schema.entities.values() for targets in entity.relations.values() for one in targets}


async def _follow(
    data: TenantSnapshot,
    edge: Edge,
    source_type: str,
    source_ids: Sequence[str],
    *,
    read_pending: ReadRows | None,
    found: dict[str, None],
) -> None:
    """Add the ids of the entities to which an edge leads to ``found``."""
    if edge.via is None:
        found.update(dict.fromkeys(source_ids))
        return
    relation, subject_relation = edge.via
    async for page in data.pages(EntitiesHolding(edge.kind[0], relation, source_type, subject_relation, source_ids)):
        found.update(dict.fromkeys(page))
        ensure_within_limit(found)
    if read_pending:
        async for rows in read_pending(
            TupleFilter(edge.kind[0], (), relation, source_type, source_ids, subject_relation)
        ):
            found.update((row.entity_id, None) for row, _ in rows)
            ensure_within_limit(found)


def ensure_within_limit(found: Sized, what: str = "entities of a type") -> None:
    """Raise LimitExceeded for more than ``MAX_REACHED`` items."""
    if len(found) > MAX_REACHED:
        raise LimitExceeded(f"the change reaches more than {MAX_REACHED} {what}")
