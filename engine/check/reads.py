"""Reads the facts of entities in batches, together with those of the entities they probably lead to.

Which folder contains a folder, and which groups a group contains, is the same for all subjects and seldom changes. So
the links of entities that were read before serve as hints: what they lead to is read in the same batch, and a chain of
folders takes one round trip. The facts always come from the snapshot of the check. An outdated hint costs a useless
read or one more round trip, never a wrong answer.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple, TypeVar

from ringward.engine.decisions import LinkHints
from ringward.engine.dependencies import keys_of_read
from ringward.engine.rewrites import MemberPlan, NodePlan
from ringward.storage.reads import EntityRead, Facts

if TYPE_CHECKING:
    from ringward.engine.check.nodes import SubCheck
    from ringward.engine.check.subject_walk import SubjectWalk

T = TypeVar("T")
U = TypeVar("U")

Member = tuple[str, str, str]
"""Entity type, entity id, and the name of a relation, permission or attribute."""

NO_FACTS = Facts(frozenset(), {}, {}, {})

_MOST_AHEAD = 100
"""Entities read ahead in one batch. More would often be read in vain; fewer cost round trips."""

_EXPLORES_FROM = 2
"""The first level whose unknown links are looked up: the folder of a document is usually known, or leads to
known ones."""


class KnownFacts:
    """What was read of one entity; facts accumulate, as the snapshot is fixed.

    covered: members whose facts are here or being read. place: the index of the entity's read in the batch.
    """

    __slots__ = ("_keys", "covered", "facts", "is_being_read", "place", "reads")

    def __init__(self) -> None:
        self.covered: frozenset[str] = frozenset()
        self.facts = NO_FACTS
        self.is_being_read = False
        self.place = 0
        self.reads: tuple[EntityRead, ...] = ()
        self._keys: Collection[int] | None = None

    def cover(self, members: frozenset[str]) -> None:
        """Note that the facts of these members are being read."""
        self.covered = self.covered | members if self.covered else members
        self.is_being_read = True

    def learn(self, read: EntityRead, facts: Facts) -> None:
        """Add the result of a read."""
        self.is_being_read = False
        self.reads += (read,)
        self._keys = None
        if self.facts is NO_FACTS:
            self.facts = facts
            return
        self.facts = Facts(
            memberships=self.facts.memberships | facts.memberships,
            usersets={**self.facts.usersets, **facts.usersets},
            subjects={**self.facts.subjects, **facts.subjects},
            attributes={**self.facts.attributes, **facts.attributes},
        )

    def keys(self) -> Collection[int]:
        """Dependency keys of all reads."""
        if self._keys is None:
            self._keys = {key for read in self.reads for key in keys_of_read(*read)}
        return self._keys


class Batch(NamedTuple):
    """Reads with the facts they add to, aligned, and the nodes that wait for them."""

    reads: list[EntityRead]
    readers: list[KnownFacts]
    waiting: list[SubCheck]

    def read(self, subject_walk: SubjectWalk, known: KnownFacts, entity: tuple[str, str], plan: NodePlan) -> None:
        """Add the read of an entity for one member; for all of its members if it is in the batch already."""
        if known.is_being_read:
            whole = subject_walk.whole(entity[0])
            known.cover(whole.covers)
            self.reads[known.place] = self.reads[known.place]._replace(wanted=whole.wanted)
        else:
            known.place = len(self.reads)
            self.reads.append(EntityRead(*entity, subject_walk.subject, plan.wanted))
            self.readers.append(known)
        known.cover(plan.covers)


async def read_ahead(
    batch: Batch, links: LinkHints, read_all: Callable[[Batch], Awaitable[None]], *, levels_left: int, level: int
) -> None:
    """Read a batch and what it probably leads to, and remember the links that were read."""
    unknown = _add_following(batch, links, levels_left)
    if unknown and level >= _EXPLORES_FROM:
        followed = batch.waiting[0].subject_walk.walk.plan.followed
        await side_by_side(read_all(batch), links.explore(unknown, followed))
    else:
        await read_all(batch)
    for read, known in zip(batch.reads, batch.readers, strict=True):
        links.learn(read.entity_type, read.entity_id, known.facts)


async def side_by_side(first: Awaitable[T], second: Coroutine[None, None, U]) -> tuple[T, U]:
    """The results of two reads, in the time of one round trip. Raises what they raise; neither outlives the call."""
    task = asyncio.create_task(second)  # a TaskGroup would cancel the caller if this fails, and wrap the error
    try:
        return await first, await task
    except BaseException:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        raise


def _add_following(batch: Batch, links: LinkHints, levels_left: int) -> list[tuple[str, str]]:
    """Add what the entities of the waiting nodes lead to; returns the entities whose links are unknown."""
    unknown: list[tuple[str, str]] = []
    for subject_walk in dict.fromkeys(node.subject_walk for node in batch.waiting):

        def add(member: Member, plan: MemberPlan, subject_walk: SubjectWalk = subject_walk) -> bool:
            if subject_walk.is_covered(*member):
                return False
            batch.read(subject_walk, subject_walk.known(*member[:2]), member[:2], plan)
            return True

        starts = [
            (node.entity_type, node.entity_id, node.plan) for node in batch.waiting if node.subject_walk is subject_walk
        ]
        unknown += follow(starts, links, subject_walk.members, add, levels=levels_left)
    return unknown


def follow(
    starts: Iterable[tuple[str, str, NodePlan]],
    links: LinkHints,
    members: Mapping[tuple[str, str], MemberPlan],
    visit: Callable[[Member, MemberPlan], bool],
    *,
    levels: int,
) -> list[tuple[str, str]]:
    """Visit the members that entities probably lead to, the nearest first; returns entities whose links are unknown.

    members: by entity type and name. visit: returns whether to go on behind a member.
    """
    room = _MOST_AHEAD
    unknown: list[tuple[str, str]] = []
    following = deque((*start, levels) for start in starts if start[2].leads)
    while following and room > 0:
        entity_type, entity_id, plan, levels_left = following.popleft()
        found = links.of(entity_type, entity_id)
        if found is None:
            unknown.append((entity_type, entity_id))
            continue
        if levels_left <= 0:
            continue
        for relation, leads_to in plan.leads:
            for linked_by, subject in found:
                if linked_by != relation:
                    continue
                name = leads_to or subject.relation
                ahead = members.get((subject.type, name)) if name else None
                if ahead is None or not visit((subject.type, subject.id, name), ahead):
                    continue
                room -= 1
                if ahead.leads:
                    following.append((subject.type, subject.id, ahead, levels_left - 1))
    return unknown
