"""Reads the relationships, periods and attributes for one list of grants, and limits their number."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from operator import attrgetter
from typing import NamedTuple

from ringward.engine.check.reads import Place
from ringward.engine.grants.values import GrantsRequest
from ringward.engine.overlay import overlay_of
from ringward.engine.plan import Plan
from ringward.engine.rewrites import RuleLeaf
from ringward.engine.wildcards import wildcard_reader, with_wildcards
from ringward.model.attributes import EntityAttribute
from ringward.model.errors import InvalidRequest, LimitExceeded
from ringward.model.periods import Period
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, EntityRelation, RelationTuple, SubjectRef
from ringward.model.turns import give_way, in_slices
from ringward.schema.compiled import RelationTarget, RuleCall
from ringward.storage.base import ScheduleStore
from ringward.storage.reads import FIRST_SUBJECTS, EntityRead, Facts, GraphReader, SubjectsHeld, Wanted
from ringward.storage.scans.id_scans import IdScan, scan_ids
from ringward.storage.scans.key_scans import KeyScanner
from ringward.storage.schedule import ACTIVE, SCHEDULE, ScheduleRow

MAX_ROWS = 100_000
"""The relationships that one list may read, including those of its chains."""

ADVICE = "list the grants of one subject, or who has the permission with Lookup.Subjects (`ringward lookup`)"

_READS_PER_BATCH = 200
_IDS_PER_READ = 1_000
_NO_SUBJECT = SubjectRef("", "")


class ScheduleReads(NamedTuple):
    """The ports of a store that have the times of relationships, which facts lack."""

    keys: KeyScanner
    schedule: ScheduleStore


class GrantRows:
    """The data of one request: stored rows that the schema admits, and the request's context.

    Attributes:
        entities: The keys of the entities that were read.
    """

    def __init__(
        self,
        reader: GraphReader,
        plan: Plan,
        snapshot: Snapshot,
        request: GrantsRequest,
        schedule: ScheduleReads | None,
    ) -> None:
        self.entities: set[str] = set()
        self._reader = reader
        self._plan = plan
        self._snapshot = snapshot
        self._tenant = request.tenant
        self._schedule = schedule
        self._overlay = overlay_of(request.context, plan.schema)
        self._contextual = frozenset(request.context.tuples)
        self._read = wildcard_reader(partial(reader.read, request.tenant, snapshot), plan.schema)
        self._rows = 0

    async def subjects(
        self, relations: Sequence[Place], subject: SubjectRef | None = None
    ) -> dict[Place, list[SubjectRef]]:
        """Return the subjects that each relation holds now.

        Args:
            subject: If set, return only this subject, its wildcard, and usersets. The others then cost nothing.
        """
        found = {}
        async for some in in_slices(relations, _READS_PER_BATCH):
            reads = [self._read_of(place, subject) for place in some]
            for place, facts in zip(some, await self._facts(reads), strict=True):
                found[place] = await self._subjects_in(facts, place, subject)
        return found

    async def are_true(self, attributes: Sequence[Place]) -> list[bool]:
        """Return for each attribute whether it has the value true."""
        found = []
        async for some in in_slices(attributes, _READS_PER_BATCH):
            reads = [EntityRead(*place[:2], _NO_SUBJECT, self._plan.derived(_attribute, place[2])) for place in some]
            for place, facts in zip(some, await self._facts(reads), strict=True):
                try:
                    found.append(self._overlay.is_true(EntityAttribute(*place), facts))
                except InvalidRequest:
                    # A value of another kind allows nothing.
                    found.append(False)
        return found

    async def rule_holds(self, entity: EntityRef, call: RuleCall) -> bool | None:
        """Return the result of a rule for an entity; None if the rule fails."""
        await give_way()
        leaf = RuleLeaf.of(self._plan.schema.rules[call.rule], call.arguments)
        wanted = self._plan.derived(_attribute, *call.arguments)
        stored = (await self._facts([EntityRead(*entity, _NO_SUBJECT, wanted)]))[0].attributes if call.arguments else {}
        try:
            return self._overlay.rule_holds(leaf, entity, stored)
        except LimitExceeded:
            raise
        except InvalidRequest:
            return None

    async def scheduled(self, relations: Collection[Place]) -> dict[RelationTuple, Period]:
        """Return the periods of all relationships in some relations that have times and have not ended."""
        if self._schedule is None:
            return {}
        ids: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
        for entity_type, entity_id, relation in relations:
            ids[entity_type, relation].append(entity_id)
        read_step = partial(self._schedule.keys.id_step, self._tenant, self._snapshot._replace(time=0))
        time = self._snapshot.time
        found = {}
        for (entity_type, relation), of_type in ids.items():
            definition = self._plan.schema.entities[entity_type]
            scan = IdScan(SCHEDULE, SCHEDULE.indexes[0], entity_type, of_type, (relation,))
            async for values in scan_ids(read_step, scan):
                for row, period, state in map(ScheduleRow.of, values):
                    if period.has_ended(time) or row in self._contextual:
                        continue
                    if state == ACTIVE or period.holds_at(time):
                        found[row] = Period(None, period.ends_at)
                    elif definition.admits(relation, row.subject):
                        self._count(1)
                        found[row] = period
        return found

    async def ends(self, rows: Sequence[RelationTuple]) -> Mapping[RelationTuple, Period]:
        """Return the periods, from now on, of those relationships that hold now and have times."""
        if self._schedule is None:
            return {}
        stored = [row for row in rows if row not in self._contextual]
        periods = await self._schedule.schedule.read_periods(self._tenant, self._snapshot._replace(time=0), stored)
        return {row: Period(None, period.ends_at) for row, period in periods.items()}

    def _read_of(self, place: Place, subject: SubjectRef | None) -> EntityRead:
        entity_type, entity_id, relation = place
        if subject is None:
            return EntityRead(entity_type, entity_id, _NO_SUBJECT, self._plan.derived(_all_subjects, relation))
        wildcards = self._plan.schema.entities[entity_type].wildcards.get(relation, ())
        has_wildcard = not subject.relation and subject.type in wildcards
        return EntityRead(entity_type, entity_id, subject, self._plan.derived(_one_subject, relation, has_wildcard))

    async def _facts(self, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        self.entities.update(f"{read.entity_type}:{read.entity_id}" for read in reads)
        return await self._read(reads)

    async def _subjects_in(self, facts: Facts, place: Place, subject: SubjectRef | None) -> list[SubjectRef]:
        entity_type, _, relation = place
        definition = self._plan.schema.entities[entity_type]
        held = (facts.subjects if subject is None else facts.usersets).get(relation, ())
        if len(held) < FIRST_SUBJECTS:
            self._count(len(held))
        elif subject is None:
            wildcards = map(RelationTarget, definition.wildcards.get(relation, ()))
            held = await self._listed(place, {*definition.relations[relation], *wildcards})
        else:
            usersets = await self._listed(place, {each for each in definition.relations[relation] if each.relation})
            # The wildcard is listed among the usersets.
            held = [*(each for each in held if not each.relation), *usersets]
        if subject is not None and relation in facts.memberships:
            held = [subject, *held]
        found: dict[SubjectRef, None] = {}
        async for some in in_slices(held, _IDS_PER_READ):
            found.update({each: None for each in some if definition.admits(relation, each)})
        for each in self._overlay.subjects.get(EntityRelation(*place), ()):
            is_of_type = subject and not subject.relation and each.type == subject.type
            if subject in (None, each) or each.relation or (is_of_type and definition.is_wildcard(relation, each)):
                found[each] = None
        return [*found]

    async def _listed(self, place: Place, targets: Collection[RelationTarget]) -> list[SubjectRef]:
        """Return the subjects of a relation that one read may have cut off, in the order of ``Facts``."""
        found = []
        for kind, relation in sorted(targets, key=attrgetter("relation", "type")):
            listing = SubjectsHeld(*place, kind, relation)
            beyond: str | None = ""
            while beyond is not None:
                await give_way()
                ((ids, beyond),) = await self._reader.list_ids(
                    self._tenant, self._snapshot, [listing], beyond=beyond, about=_IDS_PER_READ
                )
                self._count(len(ids))
                found += [SubjectRef(kind, one, relation) for one in ids]
        return found

    def _count(self, rows: int) -> None:
        self._rows += rows
        if self._rows > MAX_ROWS:
            raise LimitExceeded(f"more than {MAX_ROWS} relationships reach the permission; {ADVICE}")


def _all_subjects(_: Plan, relation: str) -> Wanted:
    return Wanted(subjects=(relation,), is_partial=True)


def _one_subject(_: Plan, relation: str, has_wildcard: bool) -> Wanted:
    wanted = Wanted(memberships=(relation,), usersets=(relation,))
    return replace(with_wildcards(wanted, (relation,) if has_wildcard else ()), is_partial=True)


def _attribute(_: Plan, *names: str) -> Wanted:
    return Wanted(attributes=tuple(sorted(set(names))))
