"""Looks up the subjects of many entities under two schemas, with the equations and the solver of ``engine/lookup``.

Sets that other entities can refer to, such as the members of a group, are cached between batches. Members that mean the
same under both schemas are solved once.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from cachetools import LRUCache

from ringward.engine.check.check import check
from ringward.engine.lookup.equations import OWN_ENTITY, STRANGER, DirectSubjects, Place, equations_for
from ringward.engine.lookup.solver import Solver
from ringward.engine.overlay import overlay_of
from ringward.explain.impact.affected import AffectedMembers
from ringward.explain.impact.bitsets import BitExtent, SubjectBits
from ringward.explain.impact.data import ComparedSchema
from ringward.model.check import NO_CONTEXT, CheckRequest, Question, Verdict
from ringward.model.errors import LimitExceeded
from ringward.model.tuples import EntityRef, EntityRelation, SubjectRef
from ringward.model.turns import give_way
from ringward.schema.compiled import RelationTarget
from ringward.storage.reads import KnownEntities, SubjectsHeld

MAX_BATCH_BYTES = 320 << 20
"""The limit on a batch's sets, counted as if each were as large as the largest. They rarely take half of that."""

_CACHE_BYTES = 32 << 20
_ENTRY_BYTES = 500
_LISTINGS_PER_READ = 200
_CHECKS_AT_ONCE = 32
_UNLIMITED_DEPTH = 100_000  # the same as in engine/lookup/subjects.py

_Key = tuple[ComparedSchema | None, Place]
"""A place, and its schema unless it means the same under both."""


class BatchLookup:
    """Finds the subjects of one type for batches of places.

    Args:
        schemas: The stored version and the draft.
    """

    def __init__(self, schemas: Sequence[ComparedSchema], affected: AffectedMembers, target: RelationTarget) -> None:
        self.target = target
        self.bits = SubjectBits()
        self._stored, self._draft = schemas
        self._affected = affected
        self._cache: LRUCache[_Key, BitExtent] = LRUCache(_CACHE_BYTES, _size_of)
        self._of_own_entities: dict[_Key, BitExtent] = {}

    async def extents(self, places: Sequence[Place]) -> list[tuple[BitExtent, BitExtent]]:
        """Return the subjects of each place under the stored version and under the draft.

        The reader's errors pass through.

        Raises:
            LimitExceeded: The batch is too large.
        """
        old_places, new_places = (
            [(kind, entity_id, one.names.name(kind, name)) for kind, entity_id, name in places]
            for one in (self._stored, self._draft)
        )
        before = await self._solve(self._stored, old_places, {})
        after = await self._solve(self._draft, new_places, before)
        pairs = zip(old_places, new_places, strict=True)
        return [(before.get(old, (0, 0)), after.get(new, (0, 0))) for old, new in pairs]

    async def _solve(
        self, schema: ComparedSchema, places: Sequence[Place], of_other_schema: Mapping[Place, BitExtent]
    ) -> dict[Place, BitExtent]:
        plan = schema.plan
        linked = self._affected.linked
        found: dict[Place, BitExtent] = {}
        own_entities: set[Place] = set()

        def is_solved(place: Place) -> bool:
            if place[1] == OWN_ENTITY:
                own_entities.add(place)
                return True
            key = self._key(schema, place)
            extent = found.get(place)
            # A key without a schema means the same under both schemas, so the other schema's result is valid here.
            if not extent and key[0] is None:
                extent = of_other_schema.get(place)
            if not extent:
                extent = self._cache.get(key)
            if extent:
                found[place] = extent
            return extent is not None

        overlay = overlay_of(NO_CONTEXT, plan.schema)
        target = schema.target(self.target)
        equations = await equations_for(schema.data.read, plan, target, overlay, *places, is_solved=is_solved)
        for place in own_entities:
            key = self._key(schema, place)
            if key not in self._of_own_entities:
                self._of_own_entities[key] = await self._check_each_subject(schema, place[2])
            found[place] = self._of_own_entities[key]
        holding = await self._direct_subjects(schema, equations.direct, sets=len(equations.by_place))
        await Solver(equations).solve(self.bits.algebra, lambda direct: holding[direct.relation], found)
        # The places nearest to the batch are the likeliest to be needed again. Inserted last, they are evicted last.
        for place in reversed(equations.by_place):
            if (place[0], place[2]) in linked:
                self._cache[self._key(schema, place)] = found[place]
                await give_way()
        return found

    def _key(self, schema: ComparedSchema, place: Place) -> _Key:
        return schema if (place[0], place[2]) in self._affected.members else None, place

    async def _direct_subjects(
        self, schema: ComparedSchema, relations: Sequence[DirectSubjects], *, sets: int
    ) -> dict[EntityRelation, int]:
        """Return the set of subjects that each relation holds directly.

        Args:
            sets: How many sets the solver will need.

        Raises:
            LimitExceeded: So many sets may no longer fit into memory.
        """
        data = schema.data
        target = schema.target(self.target)
        holding = dict[EntityRelation, int]()
        # The ``+ 1`` makes the loop test the memory limit even if there is no relation.
        for start in range(0, len(relations) + 1, _LISTINGS_PER_READ):
            part = [direct.relation for direct in relations[start : start + _LISTINGS_PER_READ]]
            listings = [SubjectsHeld(*relation, *target) for relation in part]
            ranges = await data.list_ids(listings) if listings else ()
            for relation, listing, (ids, through) in zip(part, listings, ranges, strict=True):
                holding[relation] = self.bits.of(ids)
                if ids:
                    await give_way()
                    async for page in data.pages(listing, through):
                        holding[relation] |= self.bits.of(page)
            if sets * self.bits.set_bytes > MAX_BATCH_BYTES:
                raise LimitExceeded(f"an entity needs {sets} sets of subjects, which do not fit into memory")
        return holding

    async def _check_each_subject(self, schema: ComparedSchema, name: str) -> BitExtent:
        """Return the subjects that have the member ``name`` on their own entity.

        All subjects start with a stranger's answer. The bits of stored subjects whose answer differs are then flipped.
        """
        (stranger,) = await self._check(schema, name, [STRANGER])
        # -1 is everyone, and 0 is nobody.
        extent = [-1 if is_allowed else 0 for is_allowed in stranger]
        async for page in schema.data.pages(KnownEntities(self.target.type)):
            answers = dict(zip(page, await self._check(schema, name, page), strict=True))
            # Bound 0 is the certain set, and bound 1 the possible set.
            for bound, default in enumerate(stranger):
                extent[bound] ^= self.bits.of(one for one, answer in answers.items() if answer[bound] != default)
        certain, possible = extent
        # If both sets are the same object, the solver evaluates them only once.
        return certain, certain if possible == certain else possible

    async def _check(self, schema: ComparedSchema, name: str, ids: Sequence[str]) -> list[tuple[bool, bool]]:
        """Return for each subject whether it is certainly allowed on its own entity, and whether it possibly is."""
        data = schema.data
        kind = self.target.type
        found = list[tuple[bool, bool]]()
        for start in range(0, len(ids), _CHECKS_AT_ONCE):
            await give_way()
            part = ids[start : start + _CHECKS_AT_ONCE]
            questions = [Question(EntityRef(kind, one), name, SubjectRef(kind, one)) for one in part]
            answers = await check(
                data.reader, schema.plan, data.snapshot, CheckRequest(data.tenant, questions, _UNLIMITED_DEPTH)
            )
            found += [(one.outcome is Verdict.ALLOWED, one.outcome is not Verdict.DENIED) for one in answers]
        return found


def _size_of(extent: BitExtent) -> int:
    certain, possible = extent
    return _ENTRY_BYTES + (certain.bit_length() + (possible is not certain and possible.bit_length())) // 8
