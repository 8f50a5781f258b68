"""Generates the checks of an application that lists a folder and shows only the documents that the user can view.

Each document of the folder is checked once, then those of a neighbouring folder. No check comes twice, but consecutive
checks have most of their evaluation in common: the folders above, and the user's groups.
"""

from __future__ import annotations

import random
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import chain, islice

from ringward.bench.operations import Check, Operation
from ringward.bench.workloads.drive import DriveData
from ringward.bench.workloads.workload import pick
from ringward.model.check import Question
from ringward.model.tuples import EntityRef, SubjectRef

CONCURRENT_USERS = 16

_SAMPLE_SESSIONS = 10  # the first sessions, which only ``sample`` yields
_VIEWABLE_RATIO = 0.9  # the share of sessions that pick from the folders that the user can view
_MAX_EMPTY_SESSIONS = 10_000  # after this many in a row without a new check, there are probably none left


@dataclass(frozen=True, slots=True)
class Sessions:
    """Sessions of users who are chosen by Zipf's law and mostly open folders that they can view."""

    data: DriveData

    def warm_up(self) -> Iterator[Operation]:
        """Yield nothing, since no answer is meant to be cached."""
        return iter(())

    def operations(self, process: int, processes: int) -> Iterator[Operation]:
        """Yield the interleaved checks of this process's share of the concurrent users, until one has none left."""
        users = max(CONCURRENT_USERS, processes)
        sessions = (
            chain.from_iterable(islice(self._sessions(), _SAMPLE_SESSIONS + user, None, users))
            for user in range(process, users, processes)
        )
        return chain.from_iterable(zip(*sessions, strict=False))

    def sample(self) -> Iterator[Operation]:
        """Yield the checks of the first sessions, which ``operations`` leaves out."""
        return chain.from_iterable(islice(self._sessions(), _SAMPLE_SESSIONS))

    def _sessions(self) -> Iterator[Sequence[Check]]:
        """Yield the checks of each session, always in the same order, and skip sessions without a new check."""
        folders = _folders(self.data)
        rng = random.Random(self.data.seed + 2)
        asked: set[tuple[str, str]] = set()
        empty = 0
        for number in pick(self.data.users, "zipf", rng):
            user = f"u{number}"
            viewable = folders.viewable_by(user) if rng.random() < _VIEWABLE_RATIO else ()
            opened = rng.choice(viewable or folders.names)
            documents = chain(folders.documents[opened], folders.documents[folders.neighbour(opened)])
            new = [document for document in dict.fromkeys(documents) if (document, user) not in asked]
            if new:
                empty = 0
                asked.update((document, user) for document in new)
                subject = SubjectRef("user", user)
                yield [Check(Question(EntityRef("document", document), "view", subject)) for document in new]
            else:
                empty += 1
                if empty > _MAX_EMPTY_SESSIONS:
                    return


class _Folders:
    """The folders of a dataset with their documents, and who can view them."""

    def __init__(self, data: DriveData) -> None:
        self.names = [f"f{number}" for number in range(data.folders)]
        self.documents: defaultdict[str, list[str]] = defaultdict(list)
        self._parent: dict[str, str] = {}
        self._children: defaultdict[str, list[str]] = defaultdict(list)
        self._granted: defaultdict[str, list[str]] = defaultdict(list)  # folders, by the id of the user or group
        self._groups: defaultdict[str, list[str]] = defaultdict(list)  # groups, by the id of the member
        for row in data.tuples():
            match row.entity_type, row.relation:
                case "document", "parent":
                    self.documents[row.subject_id].append(row.entity_id)
                case "folder", "parent":
                    self._parent[row.entity_id] = row.subject_id
                    self._children[row.subject_id].append(row.entity_id)
                case "folder", _:
                    self._granted[row.subject_id].append(row.entity_id)
                case "group", _:
                    self._groups[row.subject_id].append(row.entity_id)
        self._viewable: dict[str, Sequence[str]] = {}

    def neighbour(self, folder: str) -> str:
        """Return the next folder with the same parent, or the folder itself if there is no other."""
        siblings = self._children[self._parent[folder]] if folder in self._parent else [folder]
        return siblings[(siblings.index(folder) + 1) % len(siblings)]

    def viewable_by(self, user: str) -> Sequence[str]:
        """Return the folders that are granted to the user or their groups, and all folders below those."""
        if (viewable := self._viewable.get(user)) is None:
            granted = chain.from_iterable(self._granted[subject] for subject in _reachable([user], self._groups))
            viewable = self._viewable[user] = _reachable(granted, self._children)
        return viewable


def _reachable(start: Iterable[str], edges: Mapping[str, Sequence[str]]) -> Sequence[str]:
    """Return all nodes of a graph that are reachable from ``start``, in breadth-first order."""
    found = dict.fromkeys(start)
    queue = list(found)
    for node in queue:
        new = [target for target in edges[node] if target not in found]
        found.update(dict.fromkeys(new))
        queue += new
    return queue


@lru_cache(maxsize=1)
def _folders(data: DriveData) -> _Folders:
    return _Folders(data)
