"""Generates data in which one dimension grows, and checks that show what it costs.

Three shapes share a schema and a dataset: deeply nested folders (``nesting``), groups with many members
(``wide-group``), and folders that are shared with many groups (``fan-out``).
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Literal

from ringward.bench.operations import Check, Operation
from ringward.model.check import Question
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef

SHAPES_SCHEMA = """
entity user {}

entity team {
  relation member @user
}

entity folder {
  relation parent @folder
  relation viewer @team#member

  permission view = viewer or parent.view
}
"""

OPEN_TEAMS_SCHEMA = """
entity user {}

entity team {
  relation member @user
  attribute is_open boolean

  permission access = member or is_open
}

entity folder {
  relation viewer @team

  permission view = viewer.access
}
"""

type Shape = Literal["nesting", "wide-group", "fan-out"]

_CHAINS = 200
_VIEWERS_OF_CHAINS = 500
_FOLDERS_OF_GROUP = 2_000
_MEMBERS_OF_SMALL_TEAM = 10
_SHARES = 2_000  # viewer tuples for each width, so a greater width has fewer folders
_SAMPLE = 100


@dataclass(frozen=True, slots=True)
class ShapesData:
    """The data of all three shapes, each in several sizes.

    Attributes:
        depths: The depths of nested folders.
        members: The sizes of large teams.
        widths: The numbers of teams that a folder is shared with.
    """

    depths: tuple[int, ...] = ()
    members: tuple[int, ...] = ()
    widths: tuple[int, ...] = ()

    @property
    def schema(self) -> str:
        """The schema, in Ringward's language."""
        return SHAPES_SCHEMA

    def tuples(self) -> Iterator[RelationTuple]:
        """Generate the tuples shape by shape."""
        if self.depths:
            yield from _team("all", _VIEWERS_OF_CHAINS)
        for chain in range(_CHAINS if self.depths else 0):
            yield _viewer(f"c{chain}-0", "all")
            for depth in range(1, max(self.depths) + 1):
                yield RelationTuple("folder", f"c{chain}-{depth}", "parent", "folder", f"c{chain}-{depth - 1}")
        for size in self.members:
            yield from _team(f"wide{size}", size)
            yield from (_viewer(f"g{size}-{folder}", f"wide{size}") for folder in range(_FOLDERS_OF_GROUP))
        for team in range(max(self.widths, default=0)):
            yield from _team(f"s{team}", _MEMBERS_OF_SMALL_TEAM)
        for width in self.widths:
            for folder in range(_shared_folders(width)):
                yield from (_viewer(f"w{width}-{folder}", self.team(folder, width, n)) for n in range(width))

    def team(self, folder: int, width: int, number: int) -> str:
        """Return the id of one of the small teams that a folder is shared with."""
        return f"s{(folder * width + number) % max(self.widths)}"


class OpenTeamsData(ShapesData):
    """A variant in which the attribute ``is_open`` would admit everyone to a team.

    A check must therefore evaluate every team of a folder, not only those that its subject is in.
    """

    schema = OPEN_TEAMS_SCHEMA

    def tuples(self) -> Iterator[RelationTuple]:
        """Generate the tuples, in which folders name the teams themselves instead of their members.

        No team is open.
        """
        return (row._replace(subject_relation="") for row in super().tuples())


@dataclass(frozen=True, slots=True)
class ShapeChecks:
    """Checks of folders of one shape and size, alternately by a user who can view the folder and one who cannot."""

    data: ShapesData
    shape: Shape
    size: int

    @property
    def supply(self) -> int:
        """The number of operations."""
        viewers = {
            "nesting": _CHAINS * _VIEWERS_OF_CHAINS,
            "wide-group": _FOLDERS_OF_GROUP * self.size,
            "fan-out": _shared_folders(self.size) * self.size * _MEMBERS_OF_SMALL_TEAM,
        }
        return 2 * viewers[self.shape] - _SAMPLE

    def warm_up(self) -> Iterator[Operation]:
        """Yield nothing, since no answer is meant to be cached."""
        return iter(())

    def operations(self, process: int, processes: int) -> Iterator[Operation]:
        """Yield this process's share of the checks, each pair of user and folder once."""
        return islice(self._checks(), _SAMPLE + process, None, processes)

    def sample(self) -> Iterator[Operation]:
        """Yield the first checks, which ``operations`` leaves out."""
        return islice(self._checks(), _SAMPLE)

    def _checks(self) -> Iterator[Check]:
        for folder, member in self._viewers():
            for user, expected in ((f"m{member}", True), (f"x{member}", False)):
                yield Check(Question(EntityRef("folder", folder), "view", SubjectRef("user", user)), expected)

    def _viewers(self) -> Iterator[tuple[str, str]]:
        """Yield pairs of a folder and a member of a team that can view it.

        All folders come once before any comes again with another member.
        """
        size = self.size
        match self.shape:
            case "nesting":
                pairs = ((chain, member) for member in range(_VIEWERS_OF_CHAINS) for chain in range(_CHAINS))
                return ((f"c{chain}-{size}", f"all-{member}") for chain, member in pairs)
            case "wide-group":
                pairs = ((folder, turn) for turn in range(size) for folder in range(_FOLDERS_OF_GROUP))
                # The offset by folder makes consecutive checks ask about different members of the one team.
                return ((f"g{size}-{folder}", f"wide{size}-{(folder * 7_919 + turn) % size}") for folder, turn in pairs)
            case "fan-out":
                pairs = (
                    (folder, turn)
                    for turn in range(size * _MEMBERS_OF_SMALL_TEAM)
                    for folder in range(_shared_folders(size))
                )
                return (
                    (f"w{size}-{folder}", f"{self.data.team(folder, size, turn % size)}-{turn // size}")
                    for folder, turn in pairs
                )


def _team(name: str, members: int) -> Iterator[RelationTuple]:
    return (RelationTuple("team", name, "member", "user", f"m{name}-{member}") for member in range(members))


def _viewer(folder: str, team: str) -> RelationTuple:
    return RelationTuple("folder", folder, "viewer", "team", team, "member")


def _shared_folders(width: int) -> int:
    return max(20, _SHARES // width)
