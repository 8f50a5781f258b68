"""Reads the facts that a request needs in batches, each once, and counts the reads."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from ringward.engine.overlay import Overlay
from ringward.engine.plan import Plan
from ringward.engine.records import Record, record_from_facts
from ringward.engine.rewrites import NodePlan, RuleLeaf
from ringward.engine.wildcards import Read, wildcard_reader
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import SubjectRef
from ringward.schema.compiled import RelationTarget
from ringward.storage.reads import EntityRead, Facts

Member = tuple[str, str, str]
"""Entity type, entity id, and the name of a relation, permission, attribute or rule call."""

NO_FACTS = Facts(frozenset(), {}, {}, {})


class FactReader(Protocol):
    """The part of ``GraphReader`` that checks need."""

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        """Return the facts for each read, in the same order."""


@dataclass(slots=True)
class Tally:
    """The cost of one evaluation so far. reads: batches; entities_read: the reads within them."""

    rounds: int = 0
    reads: int = 0
    entities_read: int = 0


class KnownFacts:
    """What was read of one entity; facts accumulate, as the snapshot is fixed.

    covered: members whose facts are here or being read.
    """

    __slots__ = ("_record", "covered", "facts", "is_being_read")

    def __init__(self) -> None:
        self.covered: frozenset[str] = frozenset()
        self.facts = NO_FACTS
        self.is_being_read = False
        self._record: Record | None = None

    def cover(self, members: frozenset[str]) -> None:
        """Note that the facts of these members are being read."""
        self.covered = self.covered | members if self.covered else members
        self.is_being_read = True

    def learn(self, facts: Facts) -> None:
        """Add the result of a read."""
        self.is_being_read = False
        self._record = None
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
        """The facts as a record. subject: the one they were read for."""
        if self._record is None:
            self._record = record_from_facts(self.facts, subject)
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

    @property
    def pending(self) -> int:
        """The number of reads in the next batch."""
        return len(self._pending)

    def trim(self, max_entities: int) -> None:
        """Forget all facts if there are too many, or those of a bulk check would add up. Call it between walks."""
        if len(self._known) > max_entities:
            self._known.clear()
            self._pending.clear()

    def want(self, subject: SubjectRef, member: Member, plan: NodePlan) -> KnownFacts:
        """The facts of a member's entity. Those that the member lacks are added to the next batch."""
        entity_type, entity_id, name = member
        known = self._known.get((subject, entity_type, entity_id))
        if known is None:
            known = self._known[subject, entity_type, entity_id] = KnownFacts()
        if name in known.covered:
            return known
        wanted, key = plan.wanted, (known, name if isinstance(plan, RuleLeaf) else "")
        if key in self._pending:  # one read for all members; a rule that is asked for by name is none of them
            target = RelationTarget(subject.type, subject.relation)
            whole = self.plan.whole_for(target, entity_type, fits_schema=self.overlay.fits_schema)
            wanted = whole.wanted
            known.cover(whole.covers)
        known.cover(plan.covers)
        self._pending[key] = EntityRead(entity_type, entity_id, subject, wanted)
        return known

    async def read_pending(self) -> None:
        """Read the next batch. Raises what the reader raises."""
        self.tally.reads += 1
        self.tally.entities_read += len(self._pending)
        for (known, _), facts in zip(self._pending, await self._read(list(self._pending.values())), strict=True):
            known.learn(facts)
        self._pending.clear()
