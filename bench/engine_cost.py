"""Measures the engine and the embedded store without a transport: ``python -m ringward.bench.engine_cost``.

Figures are CPU time of one process that loads data and checks one question at a time. The cache is on, as in a node,
but no question is repeated.
"""

from __future__ import annotations

import argparse
import asyncio
import resource
import statistics
import tempfile
import time
from collections.abc import Iterable, Sequence
from itertools import islice
from pathlib import Path

from ringward.bench.machine import machine
from ringward.bench.workloads.drive import DRIVE_SCHEMA, DriveData, folder_chain, wide_group
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.task_group import kept_running
from ringward.explain.explainer import Explainer
from ringward.explain.explanation import ExplainRequest
from ringward.model.check import CheckRequest, Question, Verdict
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.node.check_stack import CheckStack
from ringward.node.settings import NodeSettings
from ringward.schema.compiler import compile_schema
from ringward.storage.base import AtomicChange, Changeset, Storage
from ringward.storage.sqlite.store import SqliteStorage

TENANT = "bench"
BATCH = 1_000
DEPTH = 100
QUESTIONS_PER_SHAPE = 200
EXPLAINED_CHECKS = 500


async def loaded_stack(storage: Storage) -> CheckStack:
    """Return the check pipeline over a store, without transport or other nodes, with the tenant in its index."""
    stack = CheckStack.over(storage, NodeSettings(index_bytes=2**40))
    (tenant,) = await stack.heads.read([TENANT])
    stack.indexes.want(tenant)
    async with kept_running(stack.indexes.run):
        await stack.indexes.settled()
    return stack


async def measure(size: int, checks: int, folder: Path) -> None:
    """Load the data, check, and print the figures."""
    print(f"{machine()}\n\n| what | figure |\n|--|--:|")
    storage = await SqliteStorage.open(folder / "bench.db")
    try:
        await storage.schemas.write(TENANT, compile_schema(DRIVE_SCHEMA).text)
        workload = DriveData(size)
        rows = list(workload.tuples())
        started = time.perf_counter()
        await load(storage, rows)
        _print(f"loading {len(rows)} tuples through the port, batches of {BATCH}", time.perf_counter() - started, "s")
        rows.clear()  # a node does not hold them, and the garbage collector would visit them during the checks
        peak_mb = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
        _print("peak memory of the process after loading", peak_mb, "MB")
        invoker = (await loaded_stack(storage)).invoker()
        questions = workload.questions()
        await _check_all(invoker, list(islice(questions, 2 * checks)))
        await _explain_some(storage, invoker, list(islice(questions, EXPLAINED_CHECKS)))
        await _check_shapes(storage)
    finally:
        await storage.close()


async def load(storage: Storage, rows: Iterable[RelationTuple]) -> None:
    """Write the rows in batches."""
    remaining = iter(rows)
    while batch := list(islice(remaining, BATCH)):
        await storage.apply(TENANT, AtomicChange(writes=[Changeset(batch)]))


async def _check_all(invoker: Invoker, questions: Sequence[Question]) -> None:
    """Print the mean and the percentiles of a check's cost.

    Half of the checks are timed together, for the mean. The other half are timed one by one, for the percentiles.
    """
    asked = [CheckRequest(TENANT, (question,), DEPTH) for question in questions]
    together = asked[::2]
    one_by_one = asked[1::2]
    await invoker.check(together.pop())  # compiles the schema
    started = time.process_time()
    answers = [(await invoker.check(request)).answers[0] for request in together]
    mean_us = (time.process_time() - started) / len(together) * 1e6
    allowed = 100 * sum(answer.verdict() is Verdict.ALLOWED for answer in answers) / len(answers)
    _print(f"check never seen before, mean of {len(answers)} ({allowed:.0f} % allowed)", mean_us, "µs")
    quantiles = statistics.quantiles([await _cost_us(invoker, request) for request in one_by_one], n=100)
    _print("… median", quantiles[49], "µs")
    _print("… 99th percentile", quantiles[98], "µs")
    _print("… members looked at, mean", statistics.mean(answer.check_count for answer in answers), "")


async def _explain_some(storage: Storage, invoker: Invoker, questions: Sequence[Question]) -> None:
    """Print the cost of explaining a check, also as a multiple of the cost of that check."""
    explainer = Explainer(storage, invoker)
    costs_us: dict[Verdict, list[float]] = {verdict: [] for verdict in Verdict}
    ratios: dict[Verdict, list[float]] = {verdict: [] for verdict in Verdict}
    for question in questions:
        request = CheckRequest(TENANT, (question,), DEPTH)
        check_us = await _cost_us(invoker, request)
        started = time.process_time_ns()
        explanation = await explainer.explain(ExplainRequest(request))
        costs_us[explanation.verdict].append((time.process_time_ns() - started) / 1000)
        ratios[explanation.verdict].append(costs_us[explanation.verdict][-1] / check_us)
    for verdict in Verdict:
        _print(f"explaining why a check is {verdict.value}, median", statistics.median(costs_us[verdict]), "µs")
        _print("… in times of the check", statistics.median(ratios[verdict]), "")


async def _check_shapes(storage: Storage) -> None:
    """Print the cost of checks on deeply nested folders and on a very large group.

    Each question is about other folders or another user, so that no part of its answer is cached.
    """
    chains = {depth: [f"deep{depth}-{number}-" for number in range(QUESTIONS_PER_SHAPE)] for depth in (1, 5, 10, 20)}
    for depth, names in chains.items():
        await load(storage, (row for name in names for row in folder_chain(depth, name)))
    await load(storage, wide_group(100_000))
    invoker = (await loaded_stack(storage)).invoker()
    for depth, names in chains.items():
        folders = [EntityRef("folder", f"{name}{depth}") for name in names]
        questions = [Question(folder, "view", SubjectRef("user", "top")) for folder in folders]
        _print(f"view of a folder {depth} deep", await _median_us(invoker, questions), "µs")
    for what, name in (("member of a group with 100 000 direct members", "m77"), ("no member of it", "stranger")):
        users = [SubjectRef("user", f"{name}{number}") for number in range(QUESTIONS_PER_SHAPE)]
        questions = [Question(EntityRef("document", "wide"), "view", user) for user in users]
        _print(what, await _median_us(invoker, questions), "µs")


async def _median_us(invoker: Invoker, questions: Sequence[Question]) -> float:
    requests = [CheckRequest(TENANT, (question,), DEPTH) for question in questions]
    return statistics.median([await _cost_us(invoker, request) for request in requests])


async def _cost_us(invoker: Invoker, request: CheckRequest) -> float:
    started = time.process_time_ns()
    await invoker.check(request)
    return (time.process_time_ns() - started) / 1000


def _print(what: str, figure: float, unit: str) -> None:
    print(f"| {what} | {figure:.{1 if figure < 1000 else 0}f} {unit} |", flush=True)


def main() -> None:
    """Parse the arguments and measure."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--size", type=int, default=100_000, help="tuples to load (default 100000)")
    parser.add_argument("--checks", type=int, default=5_000, help="checks to measure (default 5000)")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="ringward-bench-") as folder:
        asyncio.run(measure(arguments.size, arguments.checks, Path(folder)))


if __name__ == "__main__":
    main()
