"""Generates data for lookups with thousands of results.

For a lookup of subjects, one room has many guests, each through a crew of their own. For a lookup of entities,
one guest may enter a whole tree of rooms.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import cycle
from typing import ClassVar, Literal

from ringward.bench.operations import LookupEntities, LookupSubjects, Operation, Write
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef

ROOMS_SCHEMA = """
entity person {}

entity crew {
  relation member @person @crew#member
}

entity room {
  relation inside @room
  relation guest @person @crew#member
  relation barred @person

  permission enter = (guest or inside.enter) not barred
}
"""

_ROOT = EntityRef("room", "r0")
_GUEST = SubjectRef("person", "kim")
_CHILDREN = 5


@dataclass(frozen=True, slots=True)
class LongListData:
    """The data for a lookup with a long list of results.

    Attributes:
        of: Whether the lookup lists the subjects of one room, or the entities of one guest.
        size: The number of results.
    """

    of: Literal["subjects", "entities"]
    size: int

    schema: ClassVar[str] = ROOMS_SCHEMA

    def tuples(self) -> Iterator[RelationTuple]:
        """Generate the crews or the tree."""
        if self.of == "subjects":
            for number in range(self.size):
                yield RelationTuple(*_ROOT, "guest", "crew", f"c{number}", "member")
                yield RelationTuple("crew", f"c{number}", "member", "person", f"p{number}")
            return
        yield RelationTuple(*_ROOT, "guest", *_GUEST)
        for number in range(1, self.size):
            yield RelationTuple("room", f"r{number}", "inside", "room", f"r{(number - 1) // _CHILDREN}")

    def lookup(self) -> Operation:
        """Return the lookup of the whole list, with its expected result."""
        numbers = range(self.size)
        if self.of == "subjects":
            return LookupSubjects(_ROOT, "enter", "person", expected=frozenset(f"p{each}" for each in numbers))
        return LookupEntities("room", "enter", _GUEST, expected=frozenset(f"r{each}" for each in numbers))


@dataclass(frozen=True, slots=True)
class LongLookups:
    """Lookups of a long list, each preceded by a write so that it can't reuse what the previous one has cached.

    Attributes:
        part: A number that differs for each workload on the same data.
    """

    data: LongListData
    part: int

    def warm_up(self) -> Iterator[Operation]:
        """Yield nothing, since no answer is meant to be cached."""
        return iter(())

    def operations(self, process: int, processes: int) -> Iterator[Operation]:  # noqa: ARG002
        """Yield a write and the lookup alternately, without end."""
        lookup = self.data.lookup()
        for write in cycle(root_changes(f"empty{self.part}-{process}")):
            yield from (write, lookup)

    def sample(self) -> Iterator[Operation]:
        """Yield the lookup."""
        yield self.data.lookup()


def root_changes(crew: str) -> tuple[Write, Write]:
    """Return two writes that add an empty crew to the root room, and remove it again.

    The whole list depends on that room, but does not change.
    """
    row = RelationTuple(*_ROOT, "guest", "crew", crew, "member")
    return Write((row,), in_background=True), Write((), in_background=True, deletes=row)
