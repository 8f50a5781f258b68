"""Runs load generators as processes of their own, so that they compete neither with this process nor with each other.

A process receives a task for each workload. For each measurement it then receives the schedule, warms up, reports that
it is ready, waits for the start signal, generates the load and sends the result. It ends when its input closes.
"""

from __future__ import annotations

import asyncio
import gc
import os
import pickle
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import chain, islice
from typing import Any, BinaryIO

import uvloop

from ringward.bench.load.load import Call, LoadResult, Schedule, generate_load
from ringward.bench.operations import BenchConnection, BenchEndpoint, Operation, RequestFailed
from ringward.bench.workloads.workload import OperationSource

_CONNECTIONS = 4  # to each server, from all processes together
_WARM_UP_CALLERS = 32
_ENCODE_CACHE_SIZE = 1_024  # requests; a repeated operation is encoded only once
# A closed loop prepares this many times the requests that the rate of its warm-up predicts. That rate may be too low,
# since the warm-up may have had to encode its requests while sending.
_SPARE_RATIO = 2.0


class GeneratorFailed(Exception):
    """A load generator ended early, or its workload ran out of operations."""


class LoadGenerator:
    """Processes that send the operations of one workload to one endpoint, without repeating any between runs."""

    def __init__(self, processes: Sequence[subprocess.Popen[bytes]]) -> None:
        self._processes = processes

    @classmethod
    @asynccontextmanager
    async def start(
        cls, source: OperationSource, endpoint: BenchEndpoint, processes: int = 1
    ) -> AsyncIterator[LoadGenerator]:
        """Start the processes; they are killed at the end of the context."""
        with ExitStack() as stack:
            generator = cls([stack.enter_context(_process()) for _ in range(processes)])
            generator.assign(source, endpoint)
            yield generator

    def assign(self, source: OperationSource, endpoint: BenchEndpoint) -> None:
        """Switch to another workload, which saves starting the processes and generating their data again."""
        for number, process in enumerate(self._processes):
            _send(process, _Task(source, endpoint, number, len(self._processes)))

    async def warm_up(self, schedule: Schedule, warm_up_s: float) -> None:
        """Prepare a measurement; raise GeneratorFailed if a process has ended."""
        await self._exchange((schedule, warm_up_s))

    async def measure(self) -> LoadResult:
        """Generate the load that ``warm_up`` has prepared.

        Raises:
            GeneratorFailed: A process has ended, or the workload ran out of operations.
        """
        # The message None is the start signal.
        return LoadResult.merge(await self._exchange(None))

    def kill(self) -> None:
        """End the processes before the end of the context."""
        for process in self._processes:
            process.kill()

    async def _exchange(self, message: object) -> list[Any]:
        """Send a message to all processes and return their answers."""
        for process in self._processes:
            _send(process, message)
        answers = [await asyncio.to_thread(_receive, process) for process in self._processes]
        for answer in answers:
            if isinstance(answer, GeneratorFailed):
                raise answer
        return answers


@dataclass(frozen=True, slots=True)
class _Task:
    """One process's share of a workload: it is number ``process``, from 0, of ``processes``."""

    source: OperationSource
    endpoint: BenchEndpoint
    process: int
    processes: int


class _Worker:
    """The side of the load generator that runs in its own process."""

    def __init__(self, task: _Task, connection: BenchConnection) -> None:
        self._task = task
        self._connection = connection
        self._calls = self._encode(task.source.operations(task.process, task.processes))

    async def warm_up(self, schedule: Schedule, warm_up_s: float) -> None:
        """Send the operations that must be cached, then unmeasured load, and encode the requests of the measurement."""
        if self._task.process == 0:
            # A server that has stalled must fail the trial, not keep it from starting.
            with suppress(TimeoutError):
                async with asyncio.timeout(schedule.deadline_s if schedule.is_trial else None):
                    await self._send_once(self._encode(self._task.source.warm_up()))
        warmed = await self._load(_warm_up_schedule(schedule, warm_up_s))
        # Estimate how many requests this process will send in the measurement.
        if schedule.rate_per_s is not None:
            expected = sum(1 for _ in schedule.starts_s()) // self._task.processes
        elif schedule.requests is not None:
            expected = schedule.requests // self._task.processes
        else:
            warmed_s = warmed.ended_s - warmed.began_s
            expected = int(warmed.sent * schedule.duration_s / warmed_s * _SPARE_RATIO) if warmed_s else 0
        if schedule.max_requests is not None:
            expected = min(expected, schedule.max_requests // self._task.processes)
        # Encode the expected requests now, so that encoding takes no time from the measurement.
        self._calls = chain(list(islice(self._calls, expected)), self._calls)

    async def measure(self, schedule: Schedule) -> LoadResult | GeneratorFailed:
        """Generate the load; return GeneratorFailed instead of a result if too few operations were left for it."""
        result = await self._load(schedule)
        # A load that has reached ``max_requests`` is complete, however early it ended.
        if schedule.max_requests is not None and result.sent >= schedule.max_requests // self._task.processes:
            return result
        if schedule.deadline_s is not None:
            # An overload must be sent to its end: missing calls would look like a recovery.
            is_short = result.sent < sum(1 for _ in schedule.starts_s()) // self._task.processes
        elif schedule.requests is None:
            is_short = result.ended_s - result.began_s < schedule.duration_s / 2
        else:
            is_short = result.sent < schedule.requests / self._task.processes / 2
        # A short load is an error only if the operations have run out.
        if is_short and next(self._calls, None) is None:
            return GeneratorFailed("the workload has no operations left that were not sent before")
        return result

    async def _load(self, schedule: Schedule) -> LoadResult:
        task = self._task
        return await generate_load(
            task.endpoint, self._connection, self._calls, schedule, process=task.process, processes=task.processes
        )

    async def _send_once(self, calls: Iterator[Call]) -> None:
        async def send_some() -> None:
            for _, request in calls:
                with suppress(RequestFailed):
                    await self._connection.call(request)

        async with asyncio.TaskGroup() as group:
            for _ in range(_WARM_UP_CALLERS):
                group.create_task(send_some())

    def _encode(self, operations: Iterator[Operation]) -> Iterator[Call]:
        encode = lru_cache(_ENCODE_CACHE_SIZE)(self._task.endpoint.request)
        return ((operation, encode(operation)) for operation in operations)


def _warm_up_schedule(schedule: Schedule, warm_up_s: float) -> Schedule:
    """Shorten a schedule to ``warm_up_s`` and to a tenth of its requests, without additional phases."""
    return replace(
        schedule,
        duration_s=warm_up_s,
        requests=None if schedule.requests is None else schedule.requests // 10,
        max_requests=None if schedule.max_requests is None else schedule.max_requests // 10,
        min_requests=0,
        before=None,
        after=None,
    )


async def _work(commands: BinaryIO, answers: BinaryIO) -> None:
    async def receive() -> Any:
        return await asyncio.to_thread(pickle.load, commands)

    with suppress(EOFError):
        message = await receive()
        while True:
            task: _Task = message
            async with task.endpoint.connect(max(1, _CONNECTIONS // task.processes)) as connection:
                worker = _Worker(task, connection)
                while not isinstance(message := await receive(), _Task):
                    schedule, warm_up_s = message
                    await worker.warm_up(schedule, warm_up_s)
                    _write(answers, None)
                    # Wait for the start signal, which comes when all processes have warmed up.
                    await receive()
                    _write(answers, await worker.measure(schedule))


@contextmanager
def _process() -> Iterator[subprocess.Popen[bytes]]:
    """Start a process that generates load, and kill it at the end of the context."""
    process = subprocess.Popen(  # noqa: S603 - a fixed command
        (sys.executable, "-c", f"from {__name__} import main; main()"),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        start_new_session=True,  # Ctrl-C on the terminal interrupts the benchmark, which then ends its processes
    )
    try:
        yield process
    finally:
        process.kill()
        process.wait()
        for pipe in (process.stdin, process.stdout):
            with suppress(BrokenPipeError):
                pipe.close()  # type: ignore[union-attr]  # both were asked for


def _send(process: subprocess.Popen[bytes], message: object) -> None:
    assert process.stdin is not None
    # The process has ended, which _receive will report.
    with suppress(BrokenPipeError):
        _write(process.stdin, message)


def _receive(process: subprocess.Popen[bytes]) -> Any:
    assert process.stdout is not None
    try:
        return pickle.load(process.stdout)  # noqa: S301 - from a process of this module
    except EOFError, pickle.UnpicklingError:
        return GeneratorFailed(f"a load generator ended with exit code {process.wait()}")


def _write(pipe: Any, message: object) -> None:
    pipe.write(pickle.dumps(message))
    pipe.flush()


def main() -> None:
    """Generate load as commanded on standard input."""
    answers = os.fdopen(os.dup(sys.stdout.fileno()), "wb")
    # Send anything else that is printed to stderr, so that it cannot corrupt the pickled answers.
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())
    # Collect rarely: prepared requests are many objects without cycles.
    gc.set_threshold(200_000)
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(_work(sys.stdin.buffer, answers))
