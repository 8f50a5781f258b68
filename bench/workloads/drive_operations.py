"""Generates checks, lookups and writes on the document store of ``drive.py``."""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import count, cycle, islice

from ringward.bench.operations import Check, LookupEntities, Operation, Write
from ringward.bench.workloads.drive import DriveData
from ringward.bench.workloads.workload import Popularity, pick
from ringward.model.check import Question
from ringward.model.tuples import RelationTuple, SubjectRef

CACHED_CHECKS = 500
"""The number of different checks that are repeated."""

PARTS = 5
"""The documents are divided into this many parts, so that no workload finds another's answers in a cache."""

_SAMPLE = 100
_LOOKUP_SAMPLE = 20
# Written tuples are taken from drives of this size. It is small, so that a few batches cover all entity types.
_WRITTEN_DRIVE_SIZE = 5_000


@dataclass(frozen=True, slots=True)
class DriveChecks:
    """Checks of documents, some of them repeated, the others new each time.

    Attributes:
        part: The part of the documents for new checks, from 1 to ``PARTS`` - 1. Part 0 is for repeated checks.
        cached: The share of checks that are repeated.
        writes: The share of all operations that are background writes.
        is_verified: Whether each check carries its expected result, for a run without a second system to compare with.
    """

    data: DriveData
    part: int = 1
    cached: float = 0.0
    writes: float = 0.0
    popularity: Popularity = "uniform"
    is_verified: bool = False

    def warm_up(self) -> Iterator[Operation]:
        """Yield the checks that will be repeated."""
        return iter(self._repeated()) if self.cached else iter(())

    def operations(self, process: int, processes: int) -> Iterator[Operation]:
        """Yield a random mix of writes, repeated checks and new checks, until no new check is left."""
        rng = random.Random(process)
        repeated = self._repeated()
        picked = pick(len(repeated), self.popularity, rng)
        # Each process draws from its own subdivision of the part.
        new = map(self._check, self.data.questions(self.part + PARTS * process, PARTS * processes))
        while True:
            if rng.random() < self.writes:
                yield self._grant(rng)
            elif rng.random() < self.cached:
                yield repeated[next(picked)]
            else:
                check = next(new, None)
                if check is None:
                    return
                yield check

    def sample(self) -> Iterator[Operation]:
        """Yield some checks of part 0, which no workload uses as new checks."""
        return iter(self._repeated()[:_SAMPLE])

    def _repeated(self) -> list[Check]:
        return [self._check(question) for question in islice(self.data.questions(0, PARTS), CACHED_CHECKS)]

    def _check(self, question: Question) -> Check:
        return Check(question, self.data.is_allowed(question) if self.is_verified else None)

    def _grant(self, rng: random.Random) -> Write:
        """Return a write that gives access to a user who is never checked, so that no answer changes.

        Like the tuples stored, one in ten is about a group and one in ten about a folder. They therefore invalidate
        cached answers as often as real writes do.
        """
        kind, relation, entities = rng.choices(
            (
                ("group", "member", self.data.groups),
                ("folder", "viewer", self.data.folders),
                ("document", "viewer", self.data.documents),
            ),
            (1, 1, 8),
        )[0]
        user = f"granted{rng.getrandbits(60)}"
        row = RelationTuple(kind, f"{kind[0]}{rng.randrange(entities)}", relation, "user", user)
        return Write((row,), in_background=True)


@dataclass(frozen=True, slots=True)
class DriveLookups:
    """Lookups of the documents that a user can view, for all users in turn: no system caches them."""

    data: DriveData

    def warm_up(self) -> Iterator[Operation]:
        """Yield nothing, since no answer is meant to be cached."""
        return iter(())

    def operations(self, process: int, processes: int) -> Iterator[Operation]:
        """Yield lookups for this process's share of the users, without end."""
        return cycle(self._lookups()[process::processes])

    def sample(self) -> Iterator[Operation]:
        """Yield lookups for some users."""
        return iter(self._lookups()[:_LOOKUP_SAMPLE])

    def _lookups(self) -> list[LookupEntities]:
        users = random.Random(self.data.seed).sample(range(self.data.users), self.data.users)
        return [LookupEntities("document", "view", SubjectRef("user", f"u{user}")) for user in users]


@dataclass(frozen=True, slots=True)
class DriveWrites:
    """Writes of new tuples that resemble the stored ones.

    Attributes:
        batch: The number of tuples in each write.
        prefix: The start of their ids. Workloads on the same dataset must differ in the prefix or in the batch.
    """

    data: DriveData
    batch: int
    prefix: str = "n"

    def warm_up(self) -> Iterator[Operation]:
        """Yield nothing, since writes have no answers to cache."""
        return iter(())

    def operations(self, process: int, processes: int) -> Iterator[Operation]:
        """Yield writes without end."""
        rows = self._rows(process, processes)
        while True:
            yield Write(tuple(islice(rows, self.batch)))

    def sample(self) -> Iterator[Operation]:
        """Yield nothing, since writes have no results to compare."""
        return iter(())

    def _rows(self, process: int, processes: int) -> Iterator[RelationTuple]:
        seed = 1_000 + process
        while True:
            for row in replace(self.data, size=_WRITTEN_DRIVE_SIZE, seed=seed).tuples():
                new = f"{self.prefix}{self.batch}-{seed}-"
                yield row._replace(entity_id=new + row.entity_id, subject_id=new + row.subject_id)
            seed += processes


@dataclass(frozen=True, slots=True)
class DriveCreations(DriveWrites):
    """Writes that give a new document its owner, on condition that it has none."""

    batch: int = 1

    def operations(self, process: int, processes: int) -> Iterator[Operation]:
        """Yield conditional writes without end."""
        for number in count(process, processes):
            owner = RelationTuple("document", f"created{number}", "owner", "user", f"u{number % self.data.users}")
            yield Write((owner,), is_conditional=True)


@dataclass(frozen=True, slots=True)
class DriveRevokedGrants(DriveWrites):
    """Writes of one new tuple each, which the next operation deletes again. They need a single caller."""

    batch: int = 1
    prefix: str = "revoked"

    def operations(self, process: int, processes: int) -> Iterator[Operation]:
        """Yield a grant and then its revocation, without end."""
        for row in self._rows(process, processes):
            yield Write((row,))
            yield Write((), deletes=row)


@dataclass(frozen=True, slots=True)
class DriveDeletes(DriveWrites):
    """Deletes of one stored tuple each.

    Attributes:
        relation: ``owner`` or ``parent``, of which each document has exactly one.
    """

    batch: int = 1
    relation: str = "owner"

    def operations(self, process: int, processes: int) -> Iterator[Operation]:
        """Yield a delete for each document in this process's share."""
        rows = [row for row in self.data.tuples() if (row.entity_type, row.relation) == ("document", self.relation)]
        return (Write((), deletes=row) for row in rows[process::processes])
