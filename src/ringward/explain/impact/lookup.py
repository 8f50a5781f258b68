"""Looks up the subjects of many entities on two sides, with the equations and the solver of ``engine/lookup``.

Sets that other entities can refer to, such as the members of a group, are cached between batches. Places that are the
same on both sides are solved once.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set

from cachetools import LRUCache

from ringward.engine.check.check import check
from ringward.engine.lookup.equations import OWN_ENTITY, STRANGER, DirectSubjects, Place, equations_for
from ringward.engine.lookup.solver import Solver
from ringward.engine.overlay import overlay_of
from ringward.explain.impact.affected import OTHER_SUBJECTS
from ringward.explain.impact.bitsets import BitExtent, SubjectBits
from ringward.explain.impact.data import ComparedSide, SideDifference
from ringward.model.check import NO_CONTEXT, CheckRequest, Question, Verdict
from ringward.model.errors import LimitExceeded
from ringward.model.tuples import EntityRef, EntityRelation, SubjectRef
from ringward.model.turns import give_way, in_slices
from ringward.schema.compiled import RelationTarget
from ringward.storage.reads import EntityRead, KnownEntities, SubjectsHeld, membership_of

MAX_BATCH_BYTES = 320 << 20
"""The limit on a batch's sets, counted as if each were as large as the largest. They rarely take half of that."""

_CACHE_BYTES = 32 << 20
_ENTRY_BYTES = 500
_LISTINGS_PER_READ = 200
_CHECKS_AT_ONCE = 32
_IDS_PER_SLICE = 500
_MAX_TESTED_SUBJECTS = 8  # for more, listing a relation is usually cheaper than testing each
_UNLIMITED_DEPTH = 100_000  # the same as in engine/lookup/subjects.py

_Key = tuple[ComparedSide | None, Place]
"""A place, and its side unless it is the same on both."""


class BatchLookup:
    """Finds the subjects of one type for batches of places.

    Args:
        sides: The first and the second side.
        among: Only these subjects are looked up; all if None.
        checks_subjects: If False, ``@user.name`` is left undecided instead of being checked for each subject.
    """

    def __init__(
        self,
        sides: Sequence[ComparedSide],
        difference: SideDifference,
        target: RelationTarget,
        *,
        among: Set[str] | None = None,
        checks_subjects: bool = True,
    ) -> None:
        self.target = target
        self.bits = SubjectBits()
        self._before, self._after = sides
        self._difference = difference
        self.among = among
        self._among = None if among is None else sorted(among)
        self._among_bits: int | None = None
        self._checks_subjects = checks_subjects
        self._cache: LRUCache[_Key, BitExtent] = LRUCache(_CACHE_BYTES, _size_of)
        self._of_own_entities: dict[_Key, BitExtent] = {}

    async def extents(self, places: Sequence[Place]) -> list[tuple[BitExtent, BitExtent]]:
        """Return the subjects of each place on the first side and on the second.

        The reader's errors pass through.

        Raises:
            LimitExceeded: The batch is too large.
        """
        old_places, new_places = (
            [(kind, entity_id, one.names.name(kind, name)) for kind, entity_id, name in places]
            for one in (self._before, self._after)
        )
        before = await self._solve(self._before, old_places, {}) if self._can_allow(self._before) else {}
        after = await self._solve(self._after, new_places, before) if self._can_allow(self._after) else {}
        pairs = zip(old_places, new_places, strict=True)
        extents = [(before.get(old, (0, 0)), after.get(new, (0, 0))) for old, new in pairs]
        if self._among is None:
            return extents
        if self._among_bits is None:
            self._among_bits = 0
            async for ids in in_slices(self._among, _IDS_PER_SLICE):
                self._among_bits |= self.bits.of(ids)
        only = self._among_bits
        return [((old[0] & only, old[1] & only), (new[0] & only, new[1] & only)) for old, new in extents]

    def _can_allow(self, side: ComparedSide) -> bool:
        """Return False if the schema lacks the subjects' type, since it then allows none of them."""
        return self.target == OTHER_SUBJECTS or self.target.type in side.plan.schema.entities

    async def _solve(
        self, side: ComparedSide, places: Sequence[Place], of_other_side: Mapping[Place, BitExtent]
    ) -> dict[Place, BitExtent]:
        plan = side.plan
        linked = self._difference.linked
        found: dict[Place, BitExtent] = {}
        own_entities: set[Place] = set()

        def is_solved(place: Place) -> bool:
            if place[1] == OWN_ENTITY:
                own_entities.add(place)
                return True
            key = self._key(side, place)
            extent = found.get(place)
            # A key without a side is the same on both, so the other side's result is valid here.
            if not extent and key[0] is None:
                extent = of_other_side.get(place)
            if not extent:
                extent = self._cache.get(key)
            if extent:
                found[place] = extent
            return extent is not None

        overlay = overlay_of(NO_CONTEXT, plan.schema)
        target = side.target(self.target)
        equations = await equations_for(side.data.read, plan, target, overlay, *places, is_solved=is_solved)
        for place in own_entities:
            key = self._key(side, place)
            if key not in self._of_own_entities:
                self._of_own_entities[key] = await self._check_each_subject(side, place[2])
            found[place] = self._of_own_entities[key]
        holding = await self._direct_subjects(side, equations.direct, sets=len(equations.by_place))
        await Solver(equations).solve(self.bits.algebra, lambda direct: holding[direct.relation], found)
        # The places nearest to the batch are the likeliest to be needed again. Inserted last, they are evicted last.
        for place in reversed(equations.by_place):
            if (place[0], place[2]) in linked:
                self._cache[self._key(side, place)] = found[place]
                await give_way()
        return found

    def _key(self, side: ComparedSide, place: Place) -> _Key:
        return side if self._difference.differs(place) else None, place

    async def _direct_subjects(
        self, side: ComparedSide, relations: Sequence[DirectSubjects], *, sets: int
    ) -> dict[EntityRelation, int]:
        """Return the set of subjects that each relation holds directly.

        Args:
            sets: How many sets the solver will need.

        Raises:
            LimitExceeded: So many sets may no longer fit into memory.
        """
        holding = dict[EntityRelation, int]()
        # The ``+ 1`` makes the loop test the memory limit even if there is no relation.
        for start in range(0, len(relations) + 1, _LISTINGS_PER_READ):
            part = [direct.relation for direct in relations[start : start + _LISTINGS_PER_READ]]
            if self._among is not None and len(self._among) <= _MAX_TESTED_SUBJECTS:
                holding |= await self._test_subjects(side, part, self._among)
            else:
                holding |= await self._list_subjects(side, part)
            if sets * self.bits.set_bytes > MAX_BATCH_BYTES:
                raise LimitExceeded(f"an entity needs {sets} sets of subjects, which do not fit into memory")
        return holding

    async def _list_subjects(
        self, side: ComparedSide, relations: Sequence[EntityRelation]
    ) -> dict[EntityRelation, int]:
        holding = dict[EntityRelation, int]()
        target = side.target(self.target)
        listings = [SubjectsHeld(*relation, *target) for relation in relations]
        ranges = await side.data.list_ids(listings) if listings else ()
        for relation, listing, (ids, through) in zip(relations, listings, ranges, strict=True):
            holding[relation] = self.bits.of(ids)
            if ids:
                await give_way()
                async for page in side.data.pages(listing, through):
                    holding[relation] |= self.bits.of(page)
        return holding

    async def _test_subjects(
        self, side: ComparedSide, relations: Sequence[EntityRelation], ids: Sequence[str]
    ) -> dict[EntityRelation, int]:
        """Return which of a few subjects each relation holds, at a cost that does not depend on its size."""
        holding = dict.fromkeys(relations, 0)
        target = side.target(self.target)
        for subject_id in ids if relations else ():
            subject = SubjectRef(target.type, subject_id, target.relation)
            reads = [EntityRead(kind, one, subject, membership_of(name)) for kind, one, name in relations]
            for relation, facts in zip(relations, await side.data.read(reads), strict=True):
                if facts.memberships:
                    holding[relation] |= self.bits.of([subject_id])
        return holding

    async def _check_each_subject(self, side: ComparedSide, name: str) -> BitExtent:
        """Return the subjects that have the member ``name`` on their own entity.

        All subjects start with a stranger's answer. The bits of stored subjects whose answer differs are then flipped.
        """
        if not self._checks_subjects:
            return 0, -1
        (stranger,) = await self._check(side, name, [STRANGER])
        # -1 is everyone, and 0 is nobody.
        extent = [-1 if is_allowed else 0 for is_allowed in stranger]
        known = KnownEntities(self.target.type)
        async for page in side.data.pages(known) if self._among is None else in_slices(self._among, _IDS_PER_SLICE):
            answers = dict(zip(page, await self._check(side, name, page), strict=True))
            # Bound 0 is the certain set, and bound 1 the possible set.
            for bound, default in enumerate(stranger):
                extent[bound] ^= self.bits.of(one for one, answer in answers.items() if answer[bound] != default)
        certain, possible = extent
        # If both sets are the same object, the solver evaluates them only once.
        return certain, certain if possible == certain else possible

    async def _check(self, side: ComparedSide, name: str, ids: Sequence[str]) -> list[tuple[bool, bool]]:
        """Return for each subject whether it is certainly allowed on its own entity, and whether it possibly is."""
        data = side.data
        kind = self.target.type
        found = list[tuple[bool, bool]]()
        for start in range(0, len(ids), _CHECKS_AT_ONCE):
            await give_way()
            part = ids[start : start + _CHECKS_AT_ONCE]
            questions = [Question(EntityRef(kind, one), name, SubjectRef(kind, one)) for one in part]
            answers = await check(
                data.reader, side.plan, data.snapshot, CheckRequest(data.tenant, questions, _UNLIMITED_DEPTH)
            )
            found += [(one.outcome is Verdict.ALLOWED, one.outcome is not Verdict.DENIED) for one in answers]
        return found


def _size_of(extent: BitExtent) -> int:
    certain, possible = extent
    return _ENTRY_BYTES + (certain.bit_length() + (possible is not certain and possible.bit_length())) // 8
