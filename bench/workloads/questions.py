"""Draws questions about an application's resources that were not asked before.

Pairs of resource and user are divided into parts by the sum of their numbers. Each workload and each of its processes
draws from its own part, so they all ask about all resources and users, and never the same question.
"""

from __future__ import annotations

import random
from collections import defaultdict
from collections.abc import Container, Mapping, Sequence
from functools import lru_cache

from ringward.bench.workloads.applications import Application
from ringward.model.check import Question
from ringward.model.tuples import EntityRef, SubjectRef

_ATTEMPTS = 200


class QuestionsExhausted(Exception):
    """A tenant has hardly any new questions left."""


class NewQuestions:
    """The questions of one of several parts.

    In half of them, the user is reachable from the resource through relationships. 100 000 tuples have millions of such
    pairs, so they don't run out: a fast system, which gets more questions, gets the same mixture as a slow one.
    """

    def __init__(
        self, data: Application, *, resources: range, permissions: Sequence[str], part: int, parts: int
    ) -> None:
        self._data = data
        self._resources = resources
        self._permissions = permissions
        self._part = part
        self._parts = parts
        self._users = range(data.users)
        self._subjects = _subjects(data)
        self._rng = random.Random(part)
        # The keys are strings, since the garbage collector does not track those.
        self._asked: set[str] = set()
        self._related: dict[tuple[int, str, int], tuple[int, ...]] = {}

    def exclude(self, tenant: int, question: Question) -> None:
        """Never draw this question."""
        self._asked.add(f"{tenant} {question.entity.id} {question.permission} {question.subject.id}")

    def draw(self, tenant: int, other_than: Container[EntityRef] = ()) -> Question:
        """Return a new question.

        Args:
            other_than: Resources to avoid.

        Raises:
            QuestionsExhausted: Many attempts in a row found no new question.
        """
        choice = self._rng.choice
        is_related = self._rng.random() < 0.5
        permission = choice(self._permissions)
        for attempt in range(2 * _ATTEMPTS):
            number = choice(self._resources)
            resource = self._data.resource(number)
            # A pair is in this part if the numbers of its resource and its user add up to the part, modulo ``parts``.
            residue = (self._part - number) % self._parts
            users: Sequence[int] = self._users[residue :: self._parts]
            # The related users may be used up, so the second half of the attempts takes any user.
            if is_related and attempt < _ATTEMPTS:
                users = self._related_users(tenant, resource.id, residue)
            if not users or resource in other_than:
                continue
            user = f"u{choice(users)}"
            key = f"{tenant} {resource.id} {permission} {user}"
            if key not in self._asked:
                self._asked.add(key)
                return Question(resource, permission, SubjectRef("user", user))
        raise QuestionsExhausted

    def _related_users(self, tenant: int, entity: str, residue: int) -> tuple[int, ...]:
        """Return the users that are reachable from an entity and whose number has this residue modulo ``parts``.

        The recursion ends because the data has no cycles.
        """
        if (users := self._related.get((tenant, entity, residue))) is None:
            found: list[int] = []
            for subject in self._subjects[tenant].get(entity, ()):
                if isinstance(subject, str):
                    found += self._related_users(tenant, subject, residue)
                elif subject % self._parts == residue:
                    found.append(subject)
            users = self._related[tenant, entity, residue] = tuple(found)
        return users


@lru_cache(maxsize=1)
def _subjects(data: Application) -> Sequence[Mapping[str, Sequence[int | str]]]:
    """Return, for each tenant, the subjects of each entity: users by number, others by id.

    Entities of different types never share an id.
    """
    tenants = []
    for tenant in range(data.tenants):
        subjects: defaultdict[str, tuple[int | str, ...]] = defaultdict(tuple)
        for row in data.tuples(tenant):
            subjects[row.entity_id] += (int(row.subject_id[1:]) if row.subject_type == "user" else row.subject_id,)
        tenants.append(subjects)
    return tenants
