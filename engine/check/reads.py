"""Reads the facts that a request needs in batches, each once, and counts the reads.

The search reads only the first subjects of a relation. If there may be more, it then either tests whether the relation
holds the subject's ancestors, or reads the whole relation.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace

from ringward.engine.overlay import Overlay
from ringward.engine.plan import Plan
from ringward.engine.records import EntityKey, Record, parse_slot, record_from_facts, slot_of
from ringward.engine.rewrites import NodePlan, RuleLeaf
from ringward.engine.wildcards import Read, wildcard_reader
from ringward.model.tuples import SubjectRef
from ringward.schema.compiled import RelationTarget
from ringward.storage.reads import FIRST_SUBJECTS, EntityRead, Facts, Wanted

Place = tuple[str, str, str]
"""Entity type, entity id, and the name of a predicate (a relation, permission or attribute) or rule call."""

NO_FACTS = Facts(frozenset(), {}, {}, {})

_PARTIAL_WIDTH = 200  # the length that a partly read slot reports, so that the search treats it as wide


@dataclass(slots=True)
class Tally:
    """The cost of one evaluation so far.

    Attributes:
        rounds: The number of rounds of searches and of walks.
        reads: The number of batches.
        entities_read: The number of entity reads in those batches.
    """

    rounds: int = 0
    reads: int = 0
    entities_read: int = 0


class _PartialSlot:
    """A slot that was read in part.

    Attributes:
        tested: For each key tested so far, whether the slot holds it.
    """

    def __init__(self) -> None:
        self.tested: dict[EntityKey, bool] = {}

    def __contains__(self, key: EntityKey) -> bool:
        return self.tested.get(key, False)

    def __iter__(self) -> Iterator[EntityKey]:
        raise AssertionError("a slot that was read in part cannot be listed")

    def __len__(self) -> int:
        return _PARTIAL_WIDTH


class KnownFacts:
    """The facts that were read of one entity.

    Facts only accumulate, since the snapshot is fixed.

    Attributes:
        covered: The predicates whose facts are here or being read.
        partial: The slots that were read in part.
        partial_reads: The reads that were cut off, kept so that they can be repeated in full.
        is_whole: Whether further reads must be complete.
    """

    __slots__ = ("_record", "covered", "facts", "is_being_read", "is_whole", "partial", "partial_reads")

    def __init__(self) -> None:
        self.covered: frozenset[str] = frozenset()
        self.facts = NO_FACTS
        self.is_being_read = self.is_whole = False
        self.partial: dict[str, _PartialSlot] = {}
        self.partial_reads: tuple[EntityRead, ...] = ()
        self._record: Record | None = None

    def cover(self, predicates: frozenset[str]) -> None:
        """Note that the facts of these predicates are being read."""
        self.covered = self.covered | predicates if self.covered else predicates
        self.is_being_read = True

    def learn(self, facts: Facts) -> None:
        """Add the result of a read."""
        self.is_being_read = False
        self._record = None
        if self.is_whole:
            self.partial.clear()
        if self.facts is NO_FACTS:
            self.facts = facts
            return
        self.facts = Facts(
            memberships=self.facts.memberships | facts.memberships,
            usersets={**self.facts.usersets, **facts.usersets},
            subjects={**self.facts.subjects, **facts.subjects},
            attributes={**self.facts.attributes, **facts.attributes},
        )

    def record(self, subject: SubjectRef) -> Record:
        """Return the facts as a record.

        Args:
            subject: The subject that the facts were read for.
        """
        if self._record is None:
            self._record = record_from_facts(self.facts, subject)
            for slot, part in self.partial.items():
                part.tested.update(dict.fromkeys(self._record.get(slot, ()), True))
                self._record = {**self._record, slot: part}
        return self._record


class FactBatcher:
    """The facts of one request, which its searches and walks share."""

    def __init__(self, read: Read, plan: Plan, overlay: Overlay, tally: Tally) -> None:
        self.plan = plan
        self.overlay = overlay
        self.tally = tally
        self._read = wildcard_reader(read, plan.schema)
        self._known: dict[tuple[SubjectRef, str, str], KnownFacts] = {}
        self._pending: dict[tuple[KnownFacts, str], EntityRead] = {}
        self._tests: dict[tuple[_PartialSlot, EntityKey], EntityRead] = {}

    @property
    def pending(self) -> int:
        """The number of reads in the next batch."""
        return len(self._pending) + len(self._tests)

    def trim(self, max_entities: int) -> None:
        """Drop all facts if they cover too many entities, so that those of a bulk check don't accumulate.

        Call it only between walks.
        """
        if len(self._known) > max_entities:
            self._known.clear()
            self._pending.clear()

    def want(self, subject: SubjectRef, place: Place, plan: NodePlan, *, in_part: bool = False) -> KnownFacts:
        """Return the known facts of a place's entity, and add any that its predicate lacks to the next batch.

        Args:
            in_part: Whether the caller can work with slots that were read in part.
        """
        entity_type, entity_id, name = place
        known = self._known.get((subject, entity_type, entity_id))
        if known is None:
            known = self._known[subject, entity_type, entity_id] = KnownFacts()
        if known.partial and not in_part:
            self._want_whole(known)
        if name in known.covered:
            return known
        wanted = plan.wanted
        key = (known, name if isinstance(plan, RuleLeaf) else "")
        # A second predicate of the entity in one batch: replace the pending read by one for all predicates. A rule
        # that is asked for by name is not a predicate, so it has a key and a read of its own.
        if key in self._pending:
            target = RelationTarget(subject.type, subject.relation)
            whole = self.plan.whole_for(target, entity_type)
            wanted = whole.wanted
            known.cover(whole.covers)
        known.cover(plan.covers)
        self._pending[key] = EntityRead(entity_type, entity_id, subject, wanted)
        return known

    def want_keys(self, subject: SubjectRef, entity: EntityKey, slot: str, keys: Collection[EntityKey] | None) -> bool:
        """Implement ``SearchScope.has_read``, and add what is missing to the next batch."""
        entity_type, _, entity_id = entity.partition(":")
        known = self._known.get((subject, entity_type, entity_id))
        if known is None:
            return True
        part = known.partial.get(slot)
        if part is None:
            return True
        if keys is None:
            self._want_whole(known)
            return False
        relation, kind, subject_relation = parse_slot(slot)
        wanted = self.plan.derived(_membership, relation)
        untested = [key for key in keys if key not in part.tested]
        for key in untested:
            held = SubjectRef(kind, key[len(kind) + 1 :], subject_relation)
            self._tests[part, key] = EntityRead(entity_type, entity_id, held, wanted)
        return not untested

    async def read_pending(self, *, in_part: bool = False) -> None:
        """Read the next batch.

        Raises what the reader raises.

        Args:
            in_part: Read only the first subjects of each relation.
        """
        self.tally.reads += 1
        self.tally.entities_read += self.pending
        # Replace each selection by its partial form, except for the entities that must be read in full.
        reads = [
            EntityRead(*read[:3], self.plan.derived(_partial, read.wanted)) if in_part and not known.is_whole else read
            for (known, _), read in self._pending.items()
        ]
        found = await self._read([*reads, *self._tests.values()])
        for ((known, _), read), facts in zip(self._pending.items(), found, strict=False):
            known.learn(facts)
            if in_part and not known.is_whole:
                self._note_partial(known, read, facts)
        for (part, key), facts in zip(self._tests, found[len(reads) :], strict=True):
            part.tested[key] = bool(facts.memberships)
        self._pending.clear()
        self._tests.clear()

    def _note_partial(self, known: KnownFacts, read: EntityRead, facts: Facts) -> None:
        for relation, subjects in (*facts.usersets.items(), *facts.subjects.items()):
            if len(subjects) >= FIRST_SUBJECTS:
                if read not in known.partial_reads:
                    known.partial_reads += (read,)
                # The store cuts off the relation as a whole, so any of its slots may be incomplete.
                for target in self.plan.schema.entities[read.entity_type].relations[relation]:
                    known.partial.setdefault(slot_of(relation, *target), _PartialSlot())

    def _want_whole(self, known: KnownFacts) -> None:
        known.is_being_read = known.is_whole = True
        # No rule call is named like "#0", so these keys replace no other pending read of the entity.
        self._pending.update({(known, f"#{number}"): read for number, read in enumerate(known.partial_reads)})


def _partial(_: Plan, wanted: Wanted) -> Wanted:
    return replace(wanted, is_partial=True)


def _membership(_: Plan, relation: str) -> Wanted:
    return Wanted(memberships=(relation,))
