"""Finds the places that a permission leads to, level by level, and the relationships and conditions at their ends.

Each place is visited once, which ends cycles. With a subject, only the operands that agree with their operation are
followed: those that hold if it holds, and those that don't if it doesn't. Behind a ``not`` it is the reverse. So the
walk enters a ban that does not apply, and finds the exception that lifts it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import NamedTuple

from ringward.engine.check.reads import Place
from ringward.engine.decisions import ALLOWED, Outcome
from ringward.engine.grants.branches import BranchOutcomes, agreeing_outcome
from ringward.engine.grants.checks import SubjectChecks
from ringward.engine.grants.rows import GrantRows
from ringward.model.periods import ALWAYS, Period
from ringward.model.tuples import WILDCARD, RelationTuple, SubjectRef
from ringward.model.turns import give_way, in_slices
from ringward.schema.compiled import (
    Arrow,
    CompiledSchema,
    ComputedAttribute,
    ComputedUserset,
    Rewrite,
    RewriteLeaf,
    RewriteOperator,
    RuleCall,
    SetOperation,
    SubjectArrow,
    leaves_of,
    text_of,
)

_STEPS_PER_SLICE = 200


class LeafPosition(NamedTuple):
    """Where a leaf stands in a permission.

    Attributes:
        negations: The number of ``not`` that it stands behind. The flags count only within the last of them.
        path: The operator and the number of the operand, for each operation from the outermost on.
    """

    negations: int = 0
    is_partial: bool = False
    is_bannable: bool = False
    path: tuple[tuple[RewriteOperator, int], ...] = ()

    def of_operand(self, operator: RewriteOperator, number: int) -> LeafPosition:
        """Return the position of an operand of an operation that stands here."""
        inner = self._replace(path=(*self.path, (operator, number)))
        if operator is RewriteOperator.UNION:
            return inner
        if operator is RewriteOperator.INTERSECTION:
            return inner._replace(is_partial=True)
        return LeafPosition(self.negations + 1, path=inner.path) if number else inner._replace(is_bannable=True)


class GrantEdge(NamedTuple):
    """A step from a permission to a place that one of its leaves names.

    Attributes:
        target: For a rule or ``@type.name``, its name is the text of the leaf.
        link: The relationship that an arrow follows; None for a step within the entity.
    """

    position: LeafPosition
    target: Place
    link: RelationTuple | None = None


class GrantGraph:
    """What a permission leads to.

    Attributes:
        edges: The steps from each permission.
        conditions: The conditions at which steps end, without the attributes that are not true.
    """

    def __init__(self, schema: CompiledSchema, rows: GrantRows, checks: SubjectChecks | None) -> None:
        self.edges: dict[Place, list[GrantEdge]] = {}
        self.conditions: set[Place] = set()
        self._schema = schema
        self._rows = rows
        self._checks = checks
        self._subjects: dict[Place, Sequence[SubjectRef]] = {}  # of the relations at which steps end
        self._pending: defaultdict[Place, list[SubjectRef]] = defaultdict(list)  # of both kinds of relation
        self._links: dict[Place, Sequence[SubjectRef]] = {}  # the subjects of the relations left of a dot
        self._arrows: defaultdict[Place, list[tuple[Place, LeafPosition, Arrow]]] = defaultdict(
            list
        )  # by that relation
        self._periods: dict[RelationTuple, Period] = {}
        self._scheduled: set[Place] = set()  # the relations whose times were read
        self._reached: set[Place] = set()
        self._permissions: list[Place] = []  # these three are reached, and not yet read
        self._relations: list[Place] = []
        self._attributes: list[Place] = []

    def subjects_at(self, place: Place) -> Sequence[SubjectRef]:
        """Return the subjects of a relation at which steps end, the pending ones last; none for any other place."""
        if place not in self._subjects:
            return ()
        held = chain(self._subjects[place], self._pending.get(place, ()))
        if self._checks:
            return [*held]
        # Without a wildcard in the relation, ``user:*`` is one subject, but every reader would take it for all.
        definition = self._schema.entities[place[0]]
        return [each for each in held if each.id != WILDCARD or each.relation or definition.is_wildcard(place[2], each)]

    def period_of(self, row: RelationTuple) -> Period:
        """Return the period of a relationship of the graph, from now on."""
        return self._periods.get(row, ALWAYS)

    @property
    def has_subject(self) -> bool:
        """Whether the graph has only the branches that agree with the verdict for a subject."""
        return self._checks is not None

    @property
    def has_periods(self) -> bool:
        """Whether any relationship of the graph has a start or an end."""
        return bool(self._periods)

    async def build(self, root: Place) -> None:
        """Read all that a place leads to. With a subject, its outcome must be known; a denial leads to bans alone."""
        self._reach(root)
        # Times are read once for all levels. Another round is needed only if a pending link leads to new places.
        while self._permissions or self._relations or self._attributes:
            while self._permissions:
                await self._visit_level()
            await self._read_ends()
            await (self._add_scheduled() if self._checks is None else self._add_ends())

    def _reach(self, place: Place) -> None:
        if place in self._reached:
            return
        self._reached.add(place)
        definition = self._schema.entities[place[0]]
        checks = self._checks
        # A userset is allowed at its own place without any row.
        if checks and place == checks.subject:
            return
        if place[2] in definition.permissions:
            self._permissions.append(place)
        elif checks and checks.outcomes[place] != ALLOWED:
            return
        elif place[2] in definition.relations:
            self._relations.append(place)
        elif place[2] in definition.attributes:
            self._attributes.append(place)
        else:
            self.conditions.add(place)

    async def _visit_level(self) -> None:
        level = self._permissions
        self._permissions = []
        # Not an attribute, which would be a reference cycle.
        branches = BranchOutcomes(self._checks, self._rows, self._places) if self._checks else None
        async for places in in_slices(level, _STEPS_PER_SLICE):
            leaves = [(place, leaf) for place in places for leaf in leaves_of(self._rewrite_at(place))]
            links = dict.fromkeys((*place[:2], leaf.relation) for place, leaf in leaves if isinstance(leaf, Arrow))
            self._links |= await self._rows.subjects([link for link in links if link not in self._links])
            if branches:
                await branches.decide({place: self._rewrite_at(place) for place in places})
            for place in places:
                await self._visit(place, branches)

    async def _visit(self, place: Place, branches: BranchOutcomes | None) -> None:
        self.edges[place] = []
        outcome = self._checks.outcomes[place] if self._checks else ALLOWED
        outcome_of = partial(branches.outcome_of, place) if branches else None
        for position, leaf, wanted in _followed(self._rewrite_at(place), LeafPosition(), outcome, outcome_of):
            if isinstance(leaf, Arrow):
                self._arrows[*place[:2], leaf.relation].append((place, position, leaf))
            for number, (target, link) in enumerate(self._targets(place, leaf), 1):
                if self._checks is None or self._checks.outcomes[target] == wanted:
                    self._add_edge(place, GrantEdge(position, target, link))
                if number % _STEPS_PER_SLICE == 0:
                    await give_way()
        await give_way()

    def _add_edge(self, place: Place, edge: GrantEdge) -> None:
        self.edges[place].append(edge)
        self._reach(edge.target)

    def _rewrite_at(self, place: Place) -> Rewrite:
        return self._schema.entities[place[0]].permissions[place[2]]

    def _places(self, place: Place, leaf: RewriteLeaf) -> list[Place]:
        return [target for target, _ in self._targets(place, leaf)]

    def _targets(self, place: Place, leaf: RewriteLeaf) -> Iterator[tuple[Place, RelationTuple | None]]:
        """Yield the places that a leaf names, each with the relationship that leads there."""
        entity_type, entity_id, _ = place
        match leaf:
            case ComputedUserset(name) | ComputedAttribute(name):
                yield (entity_type, entity_id, name), None
            case Arrow(relation, name):
                links = (entity_type, entity_id, relation)
                for end in chain(self._links[links], self._pending.get(links, ())):
                    if self._has_member(end.type, name):
                        yield (end.type, end.id, name), RelationTuple(entity_type, entity_id, relation, *end)
            case RuleCall() | SubjectArrow():
                yield (entity_type, entity_id, text_of(leaf)), None

    def _has_member(self, entity_type: str, name: str) -> bool:
        return self._schema.entities[entity_type].has_member(name)

    async def _read_ends(self) -> None:
        relations = self._relations
        attributes = self._attributes
        self._relations = []
        self._attributes = []
        are_true = await self._rows.are_true(attributes)
        self.conditions.update(place for place, is_true in zip(attributes, are_true, strict=True) if is_true)
        checks = self._checks
        found = await self._rows.subjects(relations, checks.subject if checks else None)
        if checks:
            await checks.decide(each for held in found.values() for each in held if each.relation)
            found = {
                place: [each for each in held if not each.relation or checks.outcomes[each] == ALLOWED]
                for place, held in found.items()
            }
        self._subjects |= found

    # --- times ---

    async def _add_ends(self) -> None:
        """Read when the relationships of a subject end. Pending ones give no access, and so are not listed."""
        rows = [edge.link for edges in self.edges.values() for edge in edges if edge.link]
        rows += [RelationTuple(*place, *each) for place, held in self._subjects.items() for each in held]
        self._periods.update(await self._rows.ends(rows))

    async def _add_scheduled(self) -> None:
        """Read the times in the relations that were reached, and add the pending relationships."""
        relations = [place for place in {**self._links, **self._subjects} if place not in self._scheduled]
        self._scheduled.update(relations)
        found = await self._rows.scheduled(relations)
        self._periods |= found
        async for rows in in_slices([*found], _STEPS_PER_SLICE):
            for row in rows:
                if found[row].starts_at is not None:
                    self._add_pending(row)

    def _add_pending(self, row: RelationTuple) -> None:
        relation = row.entity_relation
        self._pending[relation].append(row.subject)
        for place, position, arrow in self._arrows.get(relation, ()):
            if self._has_member(row.subject_type, arrow.name):
                self._add_edge(place, GrantEdge(position, (row.subject_type, row.subject_id, arrow.name), row))


def _followed(
    rewrite: Rewrite, position: LeafPosition, outcome: Outcome, outcome_of: Callable[[Rewrite], Outcome] | None
) -> Iterator[tuple[LeafPosition, RewriteLeaf, Outcome]]:
    """Yield the leaves to follow, each with its position and the outcome that its targets must have.

    Args:
        outcome: That of the rewrite for the subject.
        outcome_of: Returns that of an operand; None without a subject, so that all leaves are followed.
    """
    if not isinstance(rewrite, SetOperation):
        yield position, rewrite, outcome
        return
    for number, operand in enumerate(rewrite.operands):
        wanted = agreeing_outcome(rewrite, number, outcome)
        if outcome_of is None or outcome_of(operand) == wanted:
            yield from _followed(operand, position.of_operand(rewrite.operator, number), wanted, outcome_of)
