"""Compares two schemas over all stored entities, and counts the subjects whose access differs.

There is one pass for each type of subject and type of entity. Rules that read context data are made to fail, so what
depends on them stays undecided.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import islice

from ringward.decision_log.context_mask import EVERYTHING
from ringward.engine.lookup.equations import STRANGER
from ringward.explain.impact.affected import AffectedMembers
from ringward.explain.impact.bitsets import BitExtent
from ringward.explain.impact.data import ComparedSchema
from ringward.explain.impact.lookup import BatchLookup
from ringward.explain.impact.summary import summary_of
from ringward.explain.replay.masked_rules import masked_plan
from ringward.model.errors import LimitExceeded
from ringward.model.tuples import WILDCARD
from ringward.model.turns import give_way
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.schema.dependencies import MemberKind
from ringward.storage.reads import KnownEntities

MAX_ENTITIES = 1_000_000
"""How many entities of a type are compared."""

_PLACES_PER_BATCH = 200
_GROUPED_AT_ONCE = 50_000
_ONLY_WIDENS = {pb.ACCESS_CHANGE_KIND_GAIN, pb.ACCESS_CHANGE_KIND_POSSIBLE_GAIN}
_ONLY_NARROWS = {pb.ACCESS_CHANGE_KIND_LOSS, pb.ACCESS_CHANGE_KIND_POSSIBLE_LOSS}


class SchemaComparison:
    """One comparison of two schemas.

    It may be cancelled at any time. Its results then mark what it has not finished as incomplete.

    Args:
        examples: How many subjects to name for each change.
    """

    def __init__(
        self, stored: ComparedSchema, draft: ComparedSchema, *, affected: AffectedMembers, examples: int
    ) -> None:
        self._schemas = [replace(one, plan=masked_plan(one.plan, [EVERYTHING])) for one in (stored, draft)]
        self._data = stored.data
        self._affected = affected
        self._examples = examples
        self._changes: dict[MemberKind, list[pb.AccessChange]] = defaultdict(list)
        self._passes_left = Counter((type_, name) for (_, type_), names in affected.passes.items() for name in names)
        self._limits: dict[MemberKind, str] = {}
        self._done = self._total = 0

    @property
    def progress(self) -> float:
        """The share of the work that is done, from 0 to 1."""
        return self._done / max(1, self._total)

    async def run(self) -> None:
        """Compare everything that the limits allow; the reader's errors pass through."""
        passes = self._affected.passes
        lookup = None
        entities = {type_: await self._entity_ids(type_) for type_ in dict.fromkeys(type_ for _, type_ in passes)}
        self._total = sum(len(entities[type_]) * len(names) for (_, type_), names in passes.items())
        for (target, entity_type), names in passes.items():
            # Passes are sorted by subject type, so consecutive ones share a lookup and its cache.
            if lookup is None or lookup.target != target:
                lookup = BatchLookup(self._schemas, self._affected, target)
            members = [(entity_type, name) for name in names]
            try:
                await self._run_pass(lookup, entity_type, names, entities[entity_type])
            except LimitExceeded as error:
                self._limits |= dict.fromkeys(members, str(error))
            else:
                self._passes_left.subtract(members)

    def results(self, interruption: str) -> Iterator[pb.PermissionImpact]:
        """Yield the result for each reported member, sorted by entity type and name.

        Args:
            interruption: The reason to give for members that ``run`` has not finished.
        """
        for member in self._affected.reported:
            changes = sorted(self._changes[member], key=lambda change: change.kind)
            kinds = {change.kind for change in changes}
            is_incomplete = self._passes_left[member] > 0
            impact = pb.PermissionImpact(
                entity_type=member[0],
                permission=member[1],
                affected=member in self._affected.members,
                incomplete=self._limits.get(member, interruption) if is_incomplete else "",
                changes=changes,
                may_widen=is_incomplete or not kinds <= _ONLY_NARROWS,
                may_narrow=is_incomplete or not kinds <= _ONLY_WIDENS,
            )
            is_new, is_removed = (
                (member[0], one.names.name(*member)) not in one.plan.schema.reach for one in self._schemas
            )
            impact.summary.extend(summary_of(impact, is_new=is_new, is_removed=is_removed))
            yield impact

    async def _entity_ids(self, entity_type: str) -> list[str]:
        """Return the stored ids of a type, followed by STRANGER, which stands for all entities without data.

        If there are more than ``MAX_ENTITIES``, the list ends after that page and has no STRANGER.
        """
        hidden = WILDCARD if any(entity_type in one.plan.schema.wildcard_types for one in self._schemas) else None
        ids: list[str] = []
        async for page in self._data.pages(KnownEntities(entity_type)):
            ids += [one for one in page if one != hidden]
            if len(ids) > MAX_ENTITIES:
                return ids
        return [*ids, STRANGER]

    async def _run_pass(self, lookup: BatchLookup, entity_type: str, names: Sequence[str], ids: Sequence[str]) -> None:
        """Compare some members of all entities of a type, for one subject type.

        Raises:
            LimitExceeded: A single entity is too large, or there are too many.
        """
        subject_type = "#".join(filter(None, lookup.target))
        counters = {
            name: _ChangeCounter(
                lookup, self._changes[entity_type, name], subject_type=subject_type, examples=self._examples
            )
            for name in names
        }
        for start in range(0, len(ids), _GROUPED_AT_ONCE):
            part = ids[start : start + _GROUPED_AT_ONCE]
            groups = await self._data.group_alike(entity_type, part, schemas=self._schemas, target=lookup.target)
            await self._compare(lookup, entity_type, groups, counters)
        # ``_entity_ids`` cut the list. Raise only now, so that the changes among the listed entities are reported.
        if ids[-1] != STRANGER:
            raise LimitExceeded(f"there are more than {MAX_ENTITIES} entities of the type")

    async def _compare(
        self, lookup: BatchLookup, entity_type: str, groups: Mapping[str, int], counters: Mapping[str, _ChangeCounter]
    ) -> None:
        """Compare the first entity of each group, in batches that get smaller if they reach a limit."""
        ids = list(groups)
        start = 0
        size = max(1, _PLACES_PER_BATCH // len(counters))
        while start < len(ids):
            places = [(entity_type, one, name) for one in ids[start : start + size] for name in counters]
            try:
                extents = await lookup.extents(places)
            except LimitExceeded:
                if size == 1:
                    raise
                size = max(1, size // 8)
                continue
            for (_, entity_id, name), (before, after) in zip(places, extents, strict=True):
                self._done += groups[entity_id]
                # Equal extents may still hide a change if some subjects are undecided: possible, but not certain.
                if before != after or before[0] != before[1]:
                    counters[name].add(entity_id, before, after, alike=groups[entity_id])
                    await give_way()
            start += size


class _ChangeCounter:
    """Counts the changes of one permission for one type of subject, in messages that it appends to a list."""

    def __init__(
        self, lookup: BatchLookup, changes: list[pb.AccessChange], *, subject_type: str, examples: int
    ) -> None:
        self._subject_type = subject_type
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
        if entity_id == STRANGER and self._lookup.target.relation:
            return  # it contains only its own usersets, which are empty
        # An extent is (certain, possible), and the first set is part of the second. So XOR leaves the undecided.
        was_allowed = before[0]
        was_undecided = before[0] ^ before[1]
        was_denied = ~before[1]
        allowed = after[0]
        undecided = after[0] ^ after[1]
        denied = ~after[1]
        for kind, subjects in (
            (pb.ACCESS_CHANGE_KIND_GAIN, was_denied & allowed),
            (pb.ACCESS_CHANGE_KIND_LOSS, was_allowed & denied),
            (pb.ACCESS_CHANGE_KIND_POSSIBLE_GAIN, (was_denied & undecided) | (was_undecided & allowed)),
            (pb.ACCESS_CHANGE_KIND_POSSIBLE_LOSS, (was_allowed & undecided) | (was_undecided & denied)),
            (pb.ACCESS_CHANGE_KIND_UNDECIDED, was_undecided & undecided),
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
