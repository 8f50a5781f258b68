"""Generates a tenant of any size from copies of one drive, and requests that are spread over all copies.

Each copy has its own UUIDs, so a request does the same logical work at every size.
"""

from __future__ import annotations

import hashlib
import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cache, partial
from itertools import count, islice
from uuid import UUID

from ringward.bench.operations import BATCH, BulkCheck, Check, LookupEntities, Operation, Write
from ringward.bench.workloads.drive import DriveData
from ringward.bench.workloads.requests import BULK
from ringward.model.check import Question
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef

COPY_SIZE = 100_000

UUID_SQL = "md5(copy || {})::uuid::text"
"""``uuid_of`` in SQL, to be formatted with the column of the name."""


def uuid_of(copy: int, name: str) -> str:
    """Return the UUID that an entity such as ``d17`` has in one copy."""
    return str(UUID(bytes=hashlib.md5(f"{copy}{name}".encode(), usedforsecurity=False).digest()))


def customer(copy: int, *, size: int) -> tuple[Sequence[EntityRef], Sequence[RelationTuple]]:
    """Return a drive of about ``size`` tuples, and its groups and outermost folders, to which all else belongs."""
    uuid = cache(partial(uuid_of, copy))
    rows = [
        row._replace(entity_id=uuid(row.entity_id), subject_id=uuid(row.subject_id)) for row in DriveData(size).tuples()
    ]
    parts = {row.entity for row in rows if row.relation == "parent"}
    return sorted({row.entity for row in rows} - parts), rows


@dataclass(frozen=True, slots=True)
class LargeData:
    """About ``size`` tuples, rounded to whole copies."""

    size: int

    @property
    def drive(self) -> DriveData:
        """The data that is copied."""
        return _SparseDrive(min(self.size, COPY_SIZE))

    @property
    def copies(self) -> int:
        """The number of copies."""
        return round(self.size / self.drive.size)

    @property
    def relationships(self) -> int:
        """The exact number of tuples."""
        return self.copies * sum(1 for _ in self.drive.tuples())

    def new_tuples(self) -> Iterator[RelationTuple]:
        """Yield the tuples of additional copies, without end."""
        for copy in count(self.copies):
            uuid = cache(partial(uuid_of, copy))
            for row in self.drive.tuples():
                yield row._replace(entity_id=uuid(row.entity_id), subject_id=uuid(row.subject_id))

    def checks(self) -> Iterator[Check]:
        """Yield the drive's questions with their answers, each in a random copy and none twice."""
        rng = random.Random(1)
        drive = self.drive
        for question in drive.questions():
            yield Check(_in_copy(rng.randrange(self.copies), question), drive.is_allowed(question))

    def bulk_checks(self) -> Iterator[BulkCheck]:
        """Yield bulk checks with their answers: whether one user may view each document of a list page.

        Each page is in a random copy. It has the document of one of the drive's questions, so that some answers are
        "allowed", and random others.
        """
        rng = random.Random(3)
        drive = self.drive
        for first in drive.questions(1, 2):
            others = (f"d{number}" for number in rng.sample(range(drive.documents), min(BULK, drive.documents)))
            names = list(dict.fromkeys((first.entity.id, *others)))[:BULK]
            page = [Question(EntityRef("document", name), "view", first.subject) for name in names]
            copy = rng.randrange(self.copies)
            yield BulkCheck(tuple(_in_copy(copy, each) for each in page), expected=tuple(map(drive.is_allowed, page)))

    def lookups(self) -> Iterator[LookupEntities]:
        """Yield a lookup of the viewable documents for each user of the drive, each in a random copy."""
        rng = random.Random(2)
        for number in range(self.drive.users):
            user = SubjectRef("user", uuid_of(rng.randrange(self.copies), f"u{number}"))
            yield LookupEntities("document", "view", user)


@dataclass(frozen=True, slots=True)
class LargeWrites:
    """Writes of the tuples that ``LargeData.new_tuples`` yields."""

    data: LargeData

    def warm_up(self) -> Iterator[Operation]:
        """Yield nothing, since writes have no answers to cache."""
        return iter(())

    def operations(self, process: int, processes: int) -> Iterator[Operation]:
        """Yield writes without end."""
        rows = islice(self.data.new_tuples(), process, None, processes)
        while True:
            yield Write(tuple(islice(rows, BATCH)))

    def sample(self) -> Iterator[Operation]:
        """Yield nothing, since writes have no results to compare."""
        return iter(())


def _in_copy(copy: int, question: Question) -> Question:
    document = EntityRef("document", uuid_of(copy, question.entity.id))
    return Question(document, question.permission, SubjectRef("user", uuid_of(copy, question.subject.id)))


class _SparseDrive(DriveData):
    """A drive with more users and documents: 0.46 distinct ids for each tuple."""

    @property
    def users(self) -> int:
        return self.size * 108 // 1_000

    @property
    def documents(self) -> int:
        return self.size * 31 // 100
