"""Compares the answers of the systems, since the speed of a wrong answer means nothing."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from ringward.bench.operations import Answer, BenchEndpoint, Operation, RequestFailed, expected_answer
from ringward.bench.systems.permify import PermifyEndpoint
from ringward.bench.systems.system import BenchSystem, system_label
from ringward.bench.workloads.workload import Workload


async def compare_answers(endpoints: Mapping[BenchSystem, BenchEndpoint], workload: Workload) -> Sequence[str]:
    """Send the operations of ``OperationSource.sample`` to all systems, and describe each failed or wrong answer.

    An answer is wrong if it differs from another system's, or from the expected one.
    """
    operations = list(workload.source.sample())
    answers = {system_label(system): await _answers(endpoint, operations) for system, endpoint in endpoints.items()}
    differences = []
    for number, operation in enumerate(operations):
        given = {name: each[number] for name, each in answers.items()}
        expected = expected_answer(operation)
        known = () if expected is None else (expected,)
        is_failure = any(isinstance(answer, Exception) for answer in given.values())
        if is_failure or len({*given.values(), *known}) > 1:
            texts = (f"{name} answers {_short(answer)}" for name, answer in given.items())
            differences.append(f"{operation}: {', '.join(texts)}")
    return differences


async def _answers(endpoint: BenchEndpoint, operations: Sequence[Operation]) -> Sequence[Answer | Exception]:
    """Return the answer to each operation, or its exception."""
    answers: list[Answer | Exception] = []
    async with endpoint.connect(1) as connection:
        for operation in operations:
            try:
                answers.append(endpoint.answer(operation, await connection.call(endpoint.request(operation))))
            except (RequestFailed, ValueError) as error:
                answers.append(error)
    return answers


def styled_endpoint(endpoint: BenchEndpoint, workload: Workload) -> BenchEndpoint:
    """Return an endpoint that sends requests in the style of the workload."""
    if workload.style is None:
        return endpoint
    assert isinstance(endpoint, PermifyEndpoint)  # a workload with a style needs that API
    return endpoint.with_style(workload.style)


def _short(answer: Answer | Exception) -> str:
    return f"{len(answer)} ids" if isinstance(answer, frozenset) else str(answer)
