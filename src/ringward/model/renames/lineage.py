"""Follows a row through the later steps of renames, to the names under which it would be stored now.

While a rename is live, both names have the same rows, so a row can be followed under either. It changes its name only
at the step that ends the rename: to the other name if its own is dropped, and to both if the version declares both.

    era      0         1 (live)   2 (finished)
    path     blocked   blocked    banned

A name that is declared again after it was dropped has a new meaning, and no path leads from the old meaning to it.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from itertools import product
from typing import NamedTuple

from ringward.model.attributes import EntityAttribute
from ringward.model.renames.log import NO_RENAMES, RenameLog
from ringward.model.renames.names import DataName, NameUse
from ringward.model.tuples import RelationTuple

_Key = RelationTuple | EntityAttribute
_Paths = Mapping[str, Sequence[str]]  # by the present name, the name in each era from the first one on


class Lineage:
    """The paths of a tenant's rows. During a live rename, the *present* name of a row is the new one."""

    def __init__(self, log: RenameLog = NO_RENAMES) -> None:
        self._steps = log.steps
        self._times = [datetime.fromtimestamp(step.time, UTC) for step in log.steps]
        self._renamed = {
            use for step in log.steps for each in step.live for name in (each.old, each.new) for use in each.uses(name)
        }
        self._paths: dict[tuple[DataName, int, int], _Paths] = {}

    def keys(self, key: _Key, since: datetime, *, at: datetime | None = None) -> Sequence[_Key]:
        """Return the present keys of the row that had a key at a time; or those that it had ``at`` a later time."""
        if not self._steps:
            return (key,)
        eras = self._era(since), self._era(at)
        return [_with(key, names) for names in product(*(self._paths_of(name, *eras) for name in _names(key)))]

    def path(self, key: _Key, since: datetime, present: _Key) -> RowPath:
        """Return the path from a key at a time to one of its present keys."""
        era = self._era(since)
        if era == len(self._steps):
            return RowPath((key,), ())
        pairs = zip(_names(key), _names(present), strict=True)
        paths = [self._paths_of(name, era, len(self._steps))[now.name] for name, now in pairs]
        names = list(zip(*paths, strict=True))
        turns = [step for step in range(1, len(names)) if names[step] != names[step - 1]]
        keys = [key, *(_with(key, names[step]) for step in turns)]
        return RowPath(keys, [self._times[era + step - 1] for step in turns])

    def members(self, member: tuple[str, str], era: int) -> Iterator[tuple[str, str]]:
        """Yield the present names of a relation or attribute of an era, each with the entity type."""
        uses = [DataName(use, *member) for use in (NameUse.RELATION, NameUse.ATTRIBUTE)]
        for name in [each for each in uses if each in self._renamed] or uses[:1]:
            yield from ((member[0], now) for now in self._paths_of(name, era, len(self._steps)))

    def _era(self, time: datetime | None) -> int:
        return len(self._steps) if time is None else bisect_right(self._times, time)

    def _paths_of(self, name: DataName, first: int, last: int) -> _Paths:
        if (name, first, last) not in self._paths:
            paths = {name.name: [name.name]}
            for era in range(first, last):
                paths = {
                    following: [*path, following]
                    for own, path in paths.items()
                    for following in self._after_step(name._replace(name=own), era)
                }
            live = self._steps[last - 1].live if last else ()
            new_names = {each.old: each.new for each in live if name._replace(name=each.old) in each.uses(each.old)}
            self._paths[name, first, last] = {new_names.get(own, own): path for own, path in paths.items()}
        return self._paths[name, first, last]

    def _after_step(self, name: DataName, era: int) -> Sequence[str]:
        """Return the names that carry on a name's rows after the step that ends an era."""
        step = self._steps[era]
        for rename in self._steps[era - 1].live if era and name in self._renamed else ():
            if name in (*rename.uses(rename.old), *rename.uses(rename.new)) and not rename.is_among(step.live):
                dropped = {change.name for change in step.dropped}
                return [each for each in (rename.old, rename.new) if name._replace(name=each) not in dropped]
        return (name.name,)


class RowPath(NamedTuple):
    """The keys that one row has had, one after the other.

    Attributes:
        times: When each key gave way to the next.
    """

    keys: Sequence[_Key]
    times: Sequence[datetime]

    def at(self, time: datetime) -> _Key:
        """Return the key at a time; for a time before the path begins, its first key."""
        return self.keys[bisect_right(self.times, time)]


def _names(key: _Key) -> Sequence[DataName]:
    if isinstance(key, EntityAttribute):
        return (DataName(NameUse.ATTRIBUTE, key.entity_type, key.name),)
    userset = DataName(NameUse.USERSET, key.subject_type, key.subject_relation)
    return DataName(NameUse.RELATION, key.entity_type, key.relation), userset


def _with(key: _Key, names: Sequence[str]) -> _Key:
    if isinstance(key, EntityAttribute):
        return key._replace(name=names[0])
    return key._replace(relation=names[0], subject_relation=names[1])
