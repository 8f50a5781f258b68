"""Generates a company of nested groups, and new checks of folders that are shared with few or many of them.

Ten people form a team, 20 teams a department, ten departments a division, and all divisions the group ``all``.
Outsiders have a company of their own. Each workload selects 500 teams in both companies, and checks each of their
people only once. So no system can answer a check or a sub-check from its cache.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count, islice, product
from typing import ClassVar, Literal

from ringward.bench.operations import Check, Operation, Write
from ringward.bench.systems.system import batches
from ringward.model.check import Question
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef

COMPANY_SCHEMA = """
entity user {}

entity group {
  relation member @user @group#member
}

entity folder {
  relation viewer @user @group#member

  permission view = viewer
}
"""

type Audience = Literal["team", "500-teams", "all"]
"""The groups that a folder is shared with."""

_TEAMS = 2_000
_ASKING_TEAMS = 500
_TEAM_SIZE = 10
_DEPARTMENT_SIZE = 20
_DIVISION_SIZE = 10
_WIDE_FOLDERS = 20  # with 500 teams each
_OUTSIDE = "x"  # the prefix of outsiders and their groups
_MANY_GROUPS = 5_000
_SAMPLE = 20  # few, since a peer may take a second for each


@dataclass(frozen=True)
class CompanyData:
    """The company, 20 000 outsiders, and folders for each audience."""

    schema: ClassVar[str] = COMPANY_SCHEMA
    teams: ClassVar[int] = _TEAMS

    def tuples(self) -> Iterator[RelationTuple]:
        """Generate groups, then folders."""
        yield from _company(self.teams)
        yield from _company(_TEAMS, _OUTSIDE)
        for team in range(self.teams):
            yield _viewer(_folder("team", team), f"team{team}")
            yield _viewer(_folder("all", team), "all")
        for number in range(_WIDE_FOLDERS):
            yield from (_viewer(_folder("500-teams", number), f"team{team}") for team in _part(self.teams, number))


class TenfoldCompanyData(CompanyData):
    """Ten times the company, plus one person who is in 5 000 of its teams and one outsider in 5 000 other groups."""

    teams = 10 * _TEAMS

    def tuples(self) -> Iterator[RelationTuple]:
        """Generate the company, then the memberships of these two."""
        yield from super().tuples()
        for prefix, team in product(("", _OUTSIDE), range(_MANY_GROUPS)):
            yield _member(f"{prefix}team{team}", f"{prefix}busy")


class ChangedCompanyData(CompanyData):
    """The company with changes after its snap tokens, which shows the cost of checks at old tokens.

    The folders with the audience ``team`` in part 0, and those with ``all`` in part 1, each get a write and a token.
    After the last token, 100 of the people checked in these parts leave their teams, and outsiders take their places.
    The checks of these people have the expected results only at the tokens.
    """

    tenants = 1

    def writes(self) -> Iterator[Write]:
        """Generate the import, a write for each of these folders, and the changes."""
        narrow = _part(self.teams, 0)
        wide = _part(self.teams, 1)
        created = {*(_folder("team", team) for team in narrow), *(_folder("all", team) for team in wide)}
        yield from map(Write, batches(row for row in self.tuples() if row.entity not in created))
        yield from (Write((row,), creates=row.entity) for row in self.tuples() if row.entity in created)
        for number, team in enumerate((*narrow[::10], *wide[::10])):
            person = _person(team, number % _TEAM_SIZE)
            yield Write((), deletes=_member(f"team{team}", person))
            yield Write((_member(f"team{team}", _OUTSIDE + person),))


@dataclass(frozen=True)
class CompanyChecks:
    """Checks of folders, alternately by a person who can view the folder and by an outsider.

    Attributes:
        part: Selects the 500 teams, from 0 to 3. Each workload on the same data needs a different one.
        writes: The share of operations that add a member to one of these teams, or remove that member again.
    """

    data: CompanyData
    audience: Audience
    part: int = 0
    writes: float = 0.0

    supply: ClassVar[int] = 2 * _ASKING_TEAMS * _TEAM_SIZE - _SAMPLE

    def warm_up(self) -> Iterator[Operation]:
        """Yield nothing, since no answer is meant to be cached."""
        return iter(())

    def operations(self, process: int, processes: int) -> Iterator[Operation]:
        """Yield this process's share of the ``supply`` checks, with writes in between."""
        changes = self._changes(process)
        for number, check in enumerate(self._checks(_SAMPLE // 2 + process, processes), 1):
            yield check
            # The share counts the writes too: for 0.01, one write follows every 99 checks.
            if self.writes and number % (round(1 / self.writes) - 1) == 0:
                yield next(changes)

    def sample(self) -> Iterator[Operation]:
        """Yield the first checks, which ``operations`` leaves out."""
        return islice(self._checks(0, 1), _SAMPLE)

    def _checks(self, start: int, step: int) -> Iterator[Check]:
        for team, insider, outsider in islice(self._askers(), start, None, step):
            for user, expected in ((insider, True), (_OUTSIDE + outsider, False)):
                yield Check(Question(_folder(self.audience, team), "view", SubjectRef("user", user)), expected)

    def _askers(self) -> Iterator[tuple[int, str, str]]:
        """Yield a team's number, one of its members, and the id of an outsider without the prefix."""
        inside = _part(self.data.teams, self.part)
        outside = _part(_TEAMS, self.part)
        for seat, number in product(range(_TEAM_SIZE), range(_ASKING_TEAMS)):
            # The stride spreads even the few checks of a slow system over the whole company.
            place = number * 191 % _ASKING_TEAMS
            yield inside[place], _person(inside[place], seat), _person(outside[place], seat)

    def _changes(self, process: int) -> Iterator[Write]:
        teams = _part(self.data.teams, self.part)
        for number in count():
            row = _member(f"team{teams[number % len(teams)]}", f"guest{self.part}-{process}-{number}")
            yield Write((row,), in_background=True)
            yield Write((), in_background=True, deletes=row)


class ManyGroupsChecks(CompanyChecks):
    """Checks by the two people in 5 000 groups, who ask once about the folder of each of 5 000 teams."""

    def _askers(self) -> Iterator[tuple[int, str, str]]:
        return ((team, "busy", "busy") for team in range(_MANY_GROUPS))


def _company(teams: int, prefix: str = "") -> Iterator[RelationTuple]:
    def nested(group: str, parent: str) -> RelationTuple:
        return RelationTuple("group", prefix + parent, "member", "group", prefix + group, "member")

    for team in range(teams):
        yield from (_member(f"{prefix}team{team}", prefix + _person(team, seat)) for seat in range(_TEAM_SIZE))
        yield nested(f"team{team}", f"department{team // _DEPARTMENT_SIZE}")
    for department in range(teams // _DEPARTMENT_SIZE):
        yield nested(f"department{department}", f"division{department // _DIVISION_SIZE}")
    for division in range(teams // _DEPARTMENT_SIZE // _DIVISION_SIZE):
        yield nested(f"division{division}", "all")


def _part(teams: int, number: int) -> range:
    """Return 500 evenly spaced teams, among them the one with this number."""
    step = teams // _ASKING_TEAMS
    return range(number % step, teams, step)


def _folder(audience: Audience, team: int) -> EntityRef:
    """Return a folder that the team can view."""
    return EntityRef("folder", f"{audience}-{team % _WIDE_FOLDERS if audience == '500-teams' else team}")


def _person(team: int, seat: int) -> str:
    return f"u{team * _TEAM_SIZE + seat}"


def _member(group: str, user: str) -> RelationTuple:
    return RelationTuple("group", group, "member", "user", user)


def _viewer(folder: EntityRef, group: str) -> RelationTuple:
    return RelationTuple(*folder, "viewer", "group", group, "member")
