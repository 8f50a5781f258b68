"""Compares two sides that differ in their schema or their data, and counts the subjects whose access differs.

There is one pass for each type of subject and type of entity. Rules that read context data are made to fail, so what
depends on them stays undecided.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import replace
from itertools import batched, groupby, islice

from ringward.decision_log.context_mask import EVERYTHING
from ringward.engine.lookup.equations import NOBODY, STRANGER, union
from ringward.explain.impact.bitsets import BitExtent
from ringward.explain.impact.data import ComparedSide, SideDifference
from ringward.explain.impact.lookup import BatchLookup
from ringward.explain.impact.summary import ONLY_NARROWS, ONLY_WIDENS, summary_of
from ringward.explain.replay.masked_rules import masked_plan
from ringward.model.errors import LimitExceeded
from ringward.model.tuples import WILDCARD
from ringward.model.turns import give_way
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.schema.compiled import RelationTarget
from ringward.schema.dependencies import MemberKind
from ringward.storage.reads import KnownEntities

MAX_ENTITIES = 1_000_000
"""How many entities of a type are compared."""

_PLACES_PER_BATCH = 200
_GROUPED_AT_ONCE = 50_000

_Found = Callable[[str, str, BitExtent, BitExtent, int], None]
"""Takes an entity id, a member's name, its subjects on both sides, and how many entities the id stands for."""


class AccessComparison:
    """One comparison of two sides.

    It may be cancelled at any time. Its results then mark what it has not finished as incomplete.

    Args:
        examples: How many subjects to name for each change.
    """

    def __init__(self, before: ComparedSide, after: ComparedSide, *, difference: SideDifference, examples: int) -> None:
        self._sides = [replace(one, plan=masked_plan(one.plan, [EVERYTHING])) for one in (before, after)]
        self._difference = difference
        self._examples = examples
        self._changes: dict[MemberKind, list[pb.AccessChange]] = defaultdict(list)
        self._passes_left = Counter((type_, name) for (_, type_), names in difference.passes.items() for name in names)
        self._limits: dict[MemberKind, str] = {}
        self._entities: dict[tuple[RelationTarget, str], Sequence[str]] = {}
        self._cut_types: set[str] = set()
        self._done = self._total = 0

    @property
    def progress(self) -> float:
        """The share of the work that is done, from 0 to 1."""
        return self._done / max(1, self._total)

    async def run(self) -> None:
        """Compare everything that the limits allow; the reader's errors pass through."""
        passes = self._difference.passes
        if not passes:
            return
        await self._find_entities()
        self._total = sum(len(self._entities[key]) * len(names) for key, names in passes.items())
        # Passes are sorted by subject type, so those of one type share a lookup and its cache.
        for target, keys in groupby(passes, lambda key: key[0]):
            names = {entity_type: passes[target, entity_type] for _, entity_type in keys}
            lookup = BatchLookup(self._sides, self._difference, target, among=await self._candidates(target, names))
            for entity_type, of_type in names.items():
                members = [(entity_type, name) for name in of_type]
                try:
                    await self._run_pass(lookup, entity_type)
                except LimitExceeded as error:
                    self._limits |= dict.fromkeys(members, str(error))
                else:
                    self._passes_left.subtract(members)

    def results(self, interruption: str) -> Iterator[pb.PermissionImpact]:
        """Yield the result for each reported member, sorted by entity type and name.

        Args:
            interruption: The reason to give for members that ``run`` has not finished.
        """
        for member in self._difference.reported:
            changes = sorted(self._changes[member], key=lambda change: change.kind)
            kinds = {change.kind for change in changes}
            is_incomplete = self._passes_left[member] > 0
            impact = pb.PermissionImpact(
                entity_type=member[0],
                permission=member[1],
                affected=member in self._difference.members,
                incomplete=self._limits.get(member, interruption) if is_incomplete else "",
                changes=changes,
                may_widen=(is_incomplete and can_change(self._difference, member, gaining=True))
                or not kinds <= ONLY_NARROWS,
                may_narrow=(is_incomplete and can_change(self._difference, member, gaining=False))
                or not kinds <= ONLY_WIDENS,
            )
            summarize(impact, self._sides)
            yield impact

    async def _find_entities(self) -> None:
        of_type: dict[str, Sequence[str]] = {}
        for (target, kind), names in self._difference.passes.items():
            hidden = {WILDCARD for one in self._sides if kind in one.plan.schema.wildcard_types}
            ids = self._difference.entity_ids(kind, names)
            if ids is None and kind not in of_type:
                of_type[kind] = await self._all_ids(kind, hidden)
            self._entities[target, kind] = of_type[kind] if ids is None else [one for one in ids if one not in hidden]
            await give_way()

    async def _all_ids(self, entity_type: str, hidden: set[str]) -> list[str]:
        """Return the stored ids of a type, followed by STRANGER, which stands for all entities without data.

        If there are more than ``MAX_ENTITIES``, the list ends after that page and has no STRANGER.
        """
        ids: list[str] = []
        # The second side also lists the entities that lose all their rows.
        async for page in self._sides[1].data.pages(KnownEntities(entity_type)):
            ids += [one for one in page if one not in hidden]
            if len(ids) > MAX_ENTITIES:
                self._cut_types.add(entity_type)
                return ids
        return [*ids, STRANGER]

    async def _candidates(self, target: RelationTarget, names: Mapping[str, Sequence[str]]) -> Set[str] | None:
        """Return the only subjects of a type whose access may differ; None if any may.

        Args:
            names: The members to compare, by entity type.
        """
        members = [(kind, name) for kind in names for name in names[kind]]
        named = union(self._difference.subjects(one, target, gaining=each) for one in members for each in (True, False))
        among = None if named.is_complement else named.ids
        # ``@user.name`` takes a check for each user of the tenant, so this search leaves it undecided.
        lookup = BatchLookup(self._sides, self._difference, target, among=among, checks_subjects=False)
        with suppress(LimitExceeded):
            bits = await self._differing_at_sources(lookup)
            is_everywhere = any(STRANGER in self._entities[target, kind][-1:] for kind in names)
            if bits < 0 and among is None and not is_everywhere and _reads_own_entity(self._sides[0], target, members):
                bits = await self._differing_in_passes(lookup, names)
            return among if bits < 0 else lookup.bits.all_ids(bits)
        return among

    async def _differing_at_sources(self, lookup: BatchLookup) -> int:
        if (sources := self._difference.sources()) is None:
            return -1
        bits = 0
        for places in batched(sources, _PLACES_PER_BATCH, strict=False):
            for before, after in await lookup.extents(places):
                bits |= _may_differ(before, after)
        return bits

    async def _differing_in_passes(self, lookup: BatchLookup, entity_types: Iterable[str]) -> int:
        bits = 0

        def add(_id: str, _name: str, before: BitExtent, after: BitExtent, _alike: int) -> None:
            nonlocal bits
            bits |= _may_differ(before, after)

        for entity_type in entity_types:
            await self._scan(lookup, entity_type, add)
        return bits

    async def _run_pass(self, lookup: BatchLookup, entity_type: str) -> None:
        """Compare some members of the entities of a type, for one subject type.

        Raises:
            LimitExceeded: A single entity is too large, or there are too many.
        """
        counters = {}
        for name in self._difference.passes[lookup.target, entity_type]:
            member = (entity_type, name)
            may_gain, may_lose = (
                lookup.bits.convert(self._difference.subjects(member, lookup.target, gaining=each))
                for each in (True, False)
            )
            counters[name] = _ChangeCounter(
                lookup, self._changes[member], may_gain=may_gain, may_lose=may_lose, examples=self._examples
            )

        def count(entity_id: str, name: str, before: BitExtent, after: BitExtent, alike: int) -> None:
            self._done += alike
            counters[name].add(entity_id, before, after, alike=alike)

        await self._scan(lookup, entity_type, count)
        # Raise only now, so that the changes among the listed entities are reported.
        if entity_type in self._cut_types:
            raise LimitExceeded(f"there are more than {MAX_ENTITIES} entities of the type")

    async def _scan(self, lookup: BatchLookup, entity_type: str, found: _Found) -> None:
        """Look up the places of one pass; raise LimitExceeded if a single entity is too large."""
        ids = () if lookup.among == set() else self._entities[lookup.target, entity_type]
        edited = self._difference.edited
        for start in range(0, len(ids), _GROUPED_AT_ONCE):
            part = ids[start : start + _GROUPED_AT_ONCE]
            # Equal rows on the first side make two entities alike only if both keep them.
            alone = {one: 1 for one in part if (entity_type, one) in edited} if edited else {}
            others = [one for one in part if one not in alone]
            groups = await self._sides[0].data.group_alike(
                entity_type, others, sides=self._sides, target=lookup.target, among=lookup.among
            )
            await self._compare(lookup, entity_type, alone | groups, found)

    async def _compare(self, lookup: BatchLookup, entity_type: str, groups: Mapping[str, int], found: _Found) -> None:
        """Compare the first entity of each group, in batches that get smaller if they reach a limit."""
        names = self._difference.passes[lookup.target, entity_type]
        ids = list(groups)
        start = 0
        size = max(1, _PLACES_PER_BATCH // len(names))
        while start < len(ids):
            places = [(entity_type, one, name) for one in ids[start : start + size] for name in names]
            places = list(filter(self._difference.differs, places))
            try:
                extents = await lookup.extents(places)
            except LimitExceeded:
                if size == 1:
                    raise
                size = max(1, size // 8)
                continue
            for (_, entity_id, name), (before, after) in zip(places, extents, strict=True):
                found(entity_id, name, before, after, groups[entity_id])
                await give_way()
            start += size


def summarize(impact: pb.PermissionImpact, sides: Sequence[ComparedSide]) -> None:
    """Give a result its summary, which also says if only one side has the member."""
    kind = impact.entity_type
    is_new, is_removed = ((kind, one.names.name(kind, impact.permission)) not in one.plan.schema.reach for one in sides)
    impact.summary.extend(summary_of(impact, is_new=is_new, is_removed=is_removed))


def can_change(difference: SideDifference, member: MemberKind, *, gaining: bool) -> bool:
    """Return whether any subject can gain a member, or lose it, whatever a comparison would find."""
    targets = (
        target for (target, kind), names in difference.passes.items() if kind == member[0] and member[1] in names
    )
    return any(difference.subjects(member, target, gaining=gaining) != NOBODY for target in targets)


def _may_differ(before: BitExtent, after: BitExtent) -> int:
    """Return the subjects that are neither certainly allowed on both sides, nor certainly denied on both."""
    return (before[1] | after[1]) & ~(before[0] & after[0])


def _reads_own_entity(side: ComparedSide, target: RelationTarget, members: Sequence[MemberKind]) -> bool:
    """Return whether any of some members can depend on a member of the subject's own entity, as in ``@user.name``."""
    reverse = side.plan.reverse
    edges = [edge for source, found in reverse.edges.items() if source[0] == target.type for edge in found]
    return any(edge.is_everywhere and not reverse.dependents(edge.kind).isdisjoint(members) for edge in edges)


class _ChangeCounter:
    """Counts the changes of one permission for one type of subject, in messages that it appends to a list.

    Args:
        may_gain: The subjects that the difference can grant the permission to at all.
        may_lose: Those that it can take it from.
    """

    def __init__(
        self, lookup: BatchLookup, changes: list[pb.AccessChange], *, may_gain: int, may_lose: int, examples: int
    ) -> None:
        self._subject_type = "#".join(filter(None, lookup.target))
        self._may_gain = may_gain
        self._may_lose = may_lose
        self._lookup = lookup
        self._changes = changes
        self._examples = examples
        self._by_kind: dict[pb.AccessChangeKind, pb.AccessChange] = {}
        self._subjects: dict[pb.AccessChangeKind, int] = defaultdict(int)

    def add(self, entity_id: str, before: BitExtent, after: BitExtent, *, alike: int) -> None:
        """Count the changed subjects of an entity.

        Args:
            alike: How many entities with equal data it stands for.
        """
        # Equal extents may still hide a change if some subjects are undecided: possible, but not certain.
        if before == after and before[0] == before[1]:
            return
        if entity_id == STRANGER and self._lookup.target.relation:
            return  # it contains only its own usersets, which are empty
        # An extent is (certain, possible), and the first set is part of the second. So XOR leaves the undecided.
        was_allowed = before[0]
        was_undecided = before[0] ^ before[1]
        was_denied = ~before[1]
        allowed = after[0]
        undecided = after[0] ^ after[1]
        denied = ~after[1]
        may_gain = was_undecided & undecided & self._may_gain
        may_lose = was_undecided & undecided & self._may_lose
        either = may_gain & may_lose
        for kind, subjects in (
            (pb.ACCESS_CHANGE_KIND_GAIN, was_denied & allowed),
            (pb.ACCESS_CHANGE_KIND_LOSS, was_allowed & denied),
            (
                pb.ACCESS_CHANGE_KIND_POSSIBLE_GAIN,
                (was_denied & undecided) | (was_undecided & allowed) | may_gain ^ either,
            ),
            (
                pb.ACCESS_CHANGE_KIND_POSSIBLE_LOSS,
                (was_allowed & undecided) | (was_undecided & denied) | may_lose ^ either,
            ),
            (pb.ACCESS_CHANGE_KIND_UNDECIDED, either),
        ):
            if subjects:
                self._count(kind, entity_id, subjects, alike)

    def _count(self, kind: pb.AccessChangeKind, entity_id: str, subjects: int, alike: int) -> None:
        if kind not in self._by_kind:
            self._by_kind[kind] = pb.AccessChange(kind=kind, subject_type=self._subject_type)
            self._changes.append(self._by_kind[kind])
        change = self._by_kind[kind]
        new = subjects & ~self._subjects[kind]
        change.entities += 0 if entity_id == STRANGER else alike
        change.unstored_entities |= entity_id == STRANGER
        if not new:
            return
        self._subjects[kind] = total = self._subjects[kind] | new
        change.everyone = total < 0
        # For an infinite set, count the exceptions instead. The wildcard is no subject, so it is not one of them.
        change.subjects = (~(total | self._lookup.bits.of([WILDCARD])) if change.everyone else total).bit_count()
        if new < 0:  # an entity that changes for everyone is the example to lead with
            del change.examples[:]
        for subject_id in islice(self._lookup.bits.ids(new), self._examples - len(change.examples)):
            change.examples.add(entity_id=entity_id, subject_id=subject_id)
