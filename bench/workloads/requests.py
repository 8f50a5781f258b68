"""Generates the requests that applications send, in the same shapes for each application."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import cycle, islice
from typing import Literal

from ringward.bench.operations import (
    BulkCheck,
    Check,
    LookupEntities,
    LookupSubjects,
    Operation,
    SubjectPermission,
    Write,
)
from ringward.bench.workloads.applications import Application
from ringward.bench.workloads.drive_operations import CACHED_CHECKS
from ringward.bench.workloads.questions import NewQuestions, QuestionsExhausted
from ringward.model.check import NO_CONTEXT, Context, Question
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef

BULK = 50
"""The number of checks in a bulk check."""

PARTS = 8
"""The number of parts of an application's questions. Part 0 is for repeated checks, samples and the warm-up."""

type NewKind = Literal["check", "created", "rule", "contextual-tuples", "bulk", "subject-permission"]

_SAMPLE = 100
_LARGE_SAMPLE = 10  # the sample size for requests with many results
_FIRST_CHECKS = 2_000


@dataclass(frozen=True, slots=True)
class NewRequests:
    """Requests whose questions were not asked before.

    Attributes:
        part: From 1 to ``PARTS`` - 1, and different for each workload. The kinds ``created`` and ``rule`` need none,
            since no other kind asks about their resources or permission.
        writes: The share of operations that are background writes.
    """

    data: Application
    kind: NewKind = "check"
    part: int | None = None
    writes: float = 0.0

    def warm_up(self) -> Iterator[Operation]:
        """Yield nothing, since no answer is meant to be cached."""
        return iter(())

    def operations(self, process: int, processes: int) -> Iterator[Operation]:
        """Yield requests, with writes in between, until no new question is left."""
        if self.part is None:
            questions = self._questions(process, processes)
            # Without a part, these questions overlap those of the sample, whose answers may be cached by now.
            for check in self.sample():
                assert isinstance(check, Check)
                questions.exclude(check.tenant, check.question)
        else:
            # Each process draws from its own subdivision of the part.
            questions = self._questions(self.part + PARTS * process, PARTS * processes)
        rng = random.Random(f"{self} {process}")
        return _with_writes(self._requests(questions, rng), self.data, self.writes, rng)

    def sample(self) -> Iterator[Operation]:
        """Yield other requests of the same kind."""
        requests = self._requests(self._questions(0, PARTS), random.Random(0))
        return islice(requests, _LARGE_SAMPLE if self.kind == "bulk" else _SAMPLE)

    def _questions(self, part: int, parts: int) -> NewQuestions:
        resources = self.data.created if self.kind == "created" else self.data.imported
        permissions = {"rule": ("spend",), "subject-permission": ("view",)}.get(self.kind, self.data.permissions)
        return NewQuestions(self.data, resources=resources, permissions=permissions, part=part, parts=parts)

    def _requests(self, questions: NewQuestions, rng: random.Random) -> Iterator[Operation]:
        with suppress(QuestionsExhausted):
            while True:
                yield self._request(questions, rng.randrange(self.data.tenants), rng)

    def _request(self, questions: NewQuestions, tenant: int, rng: random.Random) -> Operation:
        question = questions.draw(tenant)
        match self.kind:
            case "check" | "created":
                return Check(question, tenant=tenant)
            case "rule":
                return Check(question, tenant=tenant, context=_amount(rng))
            case "contextual-tuples":  # the user's groups, as an identity provider names them
                groups = rng.sample(range(self.data.groups), 2)
                rows = [RelationTuple(self.data.group_type, f"g{each}", "member", *question.subject) for each in groups]
                return Check(question, tenant=tenant, context=Context(tuples=rows))
            case "subject-permission":
                context = _amount(rng) if "context.data" in self.data.schema else NO_CONTEXT
                return SubjectPermission(question.entity, question.subject, tenant, context)
            case "bulk":
                drawn: dict[EntityRef, Question] = {question.entity: question}
                while len(drawn) < BULK:
                    question = questions.draw(tenant, other_than=drawn)
                    drawn[question.entity] = question
                return BulkCheck(tuple(drawn.values()), tenant)


@dataclass(frozen=True, slots=True)
class UnevenChecks(NewRequests):
    """New checks that go mostly to the first tenant.

    Attributes:
        quiet_share: The share of checks that go to the second tenant instead.
    """

    quiet_share: float = 0.0

    def _request(self, questions: NewQuestions, tenant: int, rng: random.Random) -> Operation:
        tenant = int(rng.random() < self.quiet_share)
        return Check(questions.draw(tenant), tenant=tenant)


@dataclass(frozen=True, slots=True)
class RepeatedChecks:
    """The same checks again and again.

    Attributes:
        has_context: Whether each check carries new context data, which its permission does not read.
        writes: The share of operations that are background writes.
    """

    data: Application
    has_context: bool = False
    writes: float = 0.0

    def warm_up(self) -> Iterator[Operation]:
        """Yield the checks that will be repeated."""
        return islice(first_checks(self.data), CACHED_CHECKS)

    def operations(self, process: int, processes: int) -> Iterator[Operation]:  # noqa: ARG002
        """Yield the checks in random order, with writes in between, without end."""
        rng = random.Random(f"{self} {process}")
        return _with_writes(self._checks(rng), self.data, self.writes, rng)

    def sample(self) -> Iterator[Operation]:
        """Yield some of the checks."""
        return islice(self._checks(random.Random(0)), _SAMPLE)

    def _checks(self, rng: random.Random) -> Iterator[Check]:
        checks = list(islice(first_checks(self.data), CACHED_CHECKS))
        while True:
            check = rng.choice(checks)
            yield replace(check, context=_amount(rng)) if self.has_context else check


@dataclass(frozen=True, slots=True)
class LookupRequests:
    """Lookups of what each user can view, or of who can view each resource, in random order."""

    data: Application
    of: Literal["entities", "subjects"]

    def warm_up(self) -> Iterator[Operation]:
        """Yield nothing, since no answer is meant to be cached."""
        return iter(())

    def operations(self, process: int, processes: int) -> Iterator[Operation]:
        """Yield lookups without end, repeating one only after all others."""
        return map(self._lookup, cycle(self._order()[process::processes]))

    def sample(self) -> Iterator[Operation]:
        """Yield the lookups that ``operations`` reaches last."""
        return map(self._lookup, self._order()[-2 * _LARGE_SAMPLE :])

    def _order(self) -> Sequence[int]:
        count = self.data.tenants * (self.data.users if self.of == "entities" else self.data.resources)
        return random.Random(0).sample(range(count), count)

    def _lookup(self, place: int) -> Operation:
        number, tenant = divmod(place, self.data.tenants)
        if self.of == "entities":
            return LookupEntities(self.data.resource_type, "view", SubjectRef("user", f"u{number}"), tenant)
        return LookupSubjects(self.data.resource(number), "view", "user", tenant)


@dataclass(frozen=True, slots=True)
class SingleWrites:
    """Writes of one new tuple each."""

    data: Application

    def warm_up(self) -> Iterator[Operation]:
        """Yield nothing, since writes have no answers to cache."""
        return iter(())

    def operations(self, process: int, processes: int) -> Iterator[Operation]:  # noqa: ARG002
        """Yield writes without end."""
        rng = random.Random(f"{self} {process}")
        while True:
            yield _grant(self.data, rng, in_background=False)

    def sample(self) -> Iterator[Operation]:
        """Yield nothing, since writes have no results to compare."""
        return iter(())


def first_checks(data: Application, each_tenant: int = 1) -> Iterator[Check]:
    """Yield checks that warm up a system: for all tenants in rotation, and at least ``each_tenant`` for each."""
    questions = NewQuestions(data, resources=data.imported, permissions=data.permissions, part=0, parts=PARTS)
    with suppress(QuestionsExhausted):
        for tenant in islice(cycle(range(data.tenants)), max(_FIRST_CHECKS, each_tenant * data.tenants)):
            yield Check(questions.draw(tenant), tenant=tenant)


def _amount(rng: random.Random) -> Context:
    return Context(data={"amount": rng.uniform(0, 1_000)})


def _with_writes(
    operations: Iterator[Operation], data: Application, share: float, rng: random.Random
) -> Iterator[Operation]:
    """Yield the operations with evenly spaced writes in between, so that even a short sample has its share."""
    for number, operation in enumerate(operations, 1):
        yield operation
        # The share counts the writes too: for 0.01, one write follows every 99 operations.
        if share and number % (round(1 / share) - 1) == 0:
            yield _grant(data, rng, in_background=True)


def _grant(data: Application, rng: random.Random, *, in_background: bool) -> Write:
    """Return a write that gives access to a user who is never checked, so that no check changes its answer.

    One in five does so through a group.
    """
    user = f"granted{rng.getrandbits(60)}"
    if rng.random() < 0.2:
        row = RelationTuple(data.group_type, f"g{rng.randrange(data.groups)}", "member", "user", user)
    else:
        row = RelationTuple(*data.resource(rng.randrange(data.resources)), "viewer", "user", user)
    return Write((row,), in_background, tenant=rng.randrange(data.tenants))
