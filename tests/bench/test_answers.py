"""Answers of systems are compared before speed is measured."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from ringward.bench.operations import (
    Answer,
    BenchConnection,
    BenchEndpoint,
    Check,
    LookupEntities,
    Operation,
    Reply,
    Request,
    RequestFailed,
)
from ringward.bench.workloads.answers import compare_answers
from ringward.bench.workloads.workload import Workload
from ringward.model.check import Question
from ringward.model.tuples import EntityRef, SubjectRef
from tests.support.stub_system import EmptyDataset

ANN = SubjectRef("user", "ann")
FIRST, SECOND = (Check(Question(EntityRef("document", name), "view", ANN)) for name in ("d1", "d2"))
LOOKUP = LookupEntities("document", "view", ANN)


@dataclass(frozen=True)
class FixedEndpoint:
    """Gives a fixed answer to each operation; an exception is raised."""

    answers: Mapping[Operation, Answer | Exception]
    addresses: Sequence[str] = ()
    transport: Literal["grpc", "http"] = "grpc"
    headers: Mapping[str, str] = field(default_factory=dict)

    def connect(self, connections: int) -> AbstractAsyncContextManager[BenchConnection]:  # noqa: ARG002
        return self._connect()

    def request(self, operation: Operation) -> Request:
        return Request(str(operation), b"")

    def answer(self, operation: Operation, reply: Reply) -> Answer:
        assert reply == [str(operation).encode()]
        found = self.answers[operation]
        if isinstance(found, ValueError):
            raise found
        assert not isinstance(found, Exception)
        return found

    async def call(self, request: Request) -> Reply:
        for operation, found in self.answers.items():
            if str(operation) == request.method and isinstance(found, RequestFailed):
                raise found
        return [request.method.encode()]

    @asynccontextmanager
    async def _connect(self) -> AsyncIterator[BenchConnection]:
        yield self


@dataclass(frozen=True)
class Sampled:
    """A source with nothing but a sample."""

    operations_of_sample: Sequence[Operation]

    def warm_up(self) -> Iterator[Operation]:
        return iter(())

    def operations(self, process: int, processes: int) -> Iterator[Operation]:  # noqa: ARG002
        return iter(())

    def sample(self) -> Iterator[Operation]:
        return iter(self.operations_of_sample)


@dataclass(frozen=True)
class NamedSystem:
    """A system of which only the name matters."""

    name: str
    parameters: Mapping[str, int] = field(default_factory=dict, hash=False)


async def differences(
    *answers: Sequence[Any], operations: Sequence[Operation] = (FIRST, SECOND, LOOKUP)
) -> Sequence[str]:
    """The differences between systems s0, s1 …, each with its answers in the order of the operations."""
    endpoints: dict[Any, BenchEndpoint] = {
        NamedSystem(f"s{number}"): FixedEndpoint(dict(zip(operations, each, strict=True)))
        for number, each in enumerate(answers)
    }
    return await compare_answers(endpoints, Workload("any", {}, EmptyDataset(), Sampled(operations)))


async def test_equal_answers_are_no_difference() -> None:
    same = (True, False, frozenset({"d1"}))
    assert await differences(same, same, same) == []
    assert await differences(same) == []


async def test_a_different_result_is_reported_with_the_operation_and_each_answer() -> None:
    (line,) = await differences((True, False, frozenset()), (True, True, frozenset()))
    assert "d2" in line
    assert line.endswith("s0 answers False, s1 answers True")


async def test_different_lists_of_equal_length_are_reported() -> None:
    (line,) = await differences((True, True, frozenset({"d1"})), (True, True, frozenset({"d2"})))
    assert line.endswith("s0 answers 1 ids, s1 answers 1 ids")


async def test_a_failure_is_reported_even_if_all_systems_fail() -> None:
    failed = RequestFailed("UNAVAILABLE", "away")
    (line,) = await differences((failed, True, frozenset()), (failed, True, frozenset()))
    assert line.endswith("s0 answers UNAVAILABLE: away, s1 answers UNAVAILABLE: away")
    (line,) = await differences((True, True, ValueError("no answer")))
    assert line.endswith("s0 answers no answer")


async def test_an_answer_that_the_workload_does_not_expect_is_reported_even_if_systems_agree() -> None:
    expected = replace(FIRST, expected=False)
    assert len(await differences([True], [True], operations=[expected])) == 1
    assert await differences([False], [False], operations=[expected]) == []
