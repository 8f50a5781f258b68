"""Measures peak rates with h2load, which repeats one request faster than Python could.

h2load speaks HTTP/2 but not gRPC. A gRPC error has HTTP status 200 and no message, so errors are inferred from the
number of bytes received. The answer itself is verified before and after the load.
"""

from __future__ import annotations

import asyncio
import re
import shutil
import struct
import subprocess
import time
from array import array
from collections import Counter
from pathlib import Path

from ringward import die_with_parent
from ringward.bench.load.load import WRONG, LoadResult, Schedule
from ringward.bench.operations import BenchEndpoint, Operation, is_expected

NO_MESSAGE = "NO_MESSAGE"
"""The error of gRPC responses without a message."""

FAILED = "FAILED"
"""The error of requests without a successful HTTP response."""

_CONNECTIONS = 4
_SPARE_S = 30.0  # how long h2load may run beyond its duration
_GRPC_PREFIX = struct.Struct("!BI")  # of each message: whether it is compressed, and its length
_GRPC_HEADERS = {"content-type": "application/grpc", "te": "trailers"}


class H2loadFailed(Exception):
    """h2load is not installed, or did not generate load."""


class H2load:
    """A load generator that repeats one operation against the first server of an endpoint.

    Args:
        folder: An empty folder for its files.
    """

    def __init__(self, endpoint: BenchEndpoint, operation: Operation, folder: Path) -> None:
        self._endpoint = endpoint
        self._operation = operation
        self._folder = folder
        self._schedule = Schedule(0.0)
        self._answer_bytes = 0

    async def warm_up(self, schedule: Schedule, warm_up_s: float) -> None:
        """Verify the answer, and generate load that is not measured.

        Raises:
            H2loadFailed: The answer is wrong, or h2load is missing or failed.
            RequestFailed: The request that verifies the answer failed.
        """
        if not await self._answers_correctly():
            raise H2loadFailed(f"unexpected answer to {self._operation}")
        self._schedule = schedule
        await self._load(warm_up_s)

    async def measure(self) -> LoadResult:
        """Generate the scheduled load, and verify the answer again.

        Raises:
            H2loadFailed: h2load is missing or failed.
            RequestFailed: The request that verifies the answer failed.
        """
        log = self._folder / "requests.log"
        log.unlink(missing_ok=True)
        output = await self._load(self._schedule.duration_s, f"--log-file={log}")
        latencies_s, elapsed_s = await asyncio.to_thread(read_log, log)
        sent, errors = read_output(output, self._answer_bytes)
        # h2load keeps no answers to verify, so one wrong answer afterwards counts all of them as wrong.
        if not await self._answers_correctly():
            errors[WRONG] = len(latencies_s)
        now_s = time.monotonic()
        return LoadResult(now_s - elapsed_s, now_s, sent, errors=errors, latencies_s=latencies_s)

    async def _answers_correctly(self) -> bool:
        """Send the operation once, record the size of its answer, and return whether the answer is correct."""
        async with self._endpoint.connect(1) as connection:
            reply = await connection.call(self._endpoint.request(self._operation))
        prefix_bytes = _GRPC_PREFIX.size if self._endpoint.transport == "grpc" else 0
        self._answer_bytes = sum(prefix_bytes + len(message) for message in reply)
        return is_expected(self._endpoint, self._operation, reply)

    async def _load(self, duration_s: float, *options: str) -> str:
        endpoint = self._endpoint
        request = self._endpoint.request(self._operation)
        callers = self._schedule.callers
        body = request.body
        headers = dict(endpoint.headers)
        if endpoint.transport == "grpc":
            body = _GRPC_PREFIX.pack(0, len(body)) + body
            headers = {**headers, **_GRPC_HEADERS}
            connections = min(_CONNECTIONS, callers)
            # -c is the number of connections, and -m that of concurrent streams on each, rounded up.
            options = (f"-c{connections}", f"-m{-(-callers // connections)}", *options)
        else:
            # HTTP/1.1 needs a connection for each concurrent request.
            options = ("--h1", f"-c{callers}", "-m1", *options)
        body_file = self._folder / "body"
        body_file.write_bytes(body)
        # One thread (-t) sends the file as the body (-d) for the duration (-D).
        return await _run(
            *("-t1", f"-D{max(1, round(duration_s * 1_000))}ms", f"-d{body_file}", *options),
            *(f"-H{name}: {value}" for name, value in headers.items()),
            f"http://{endpoint.addresses[0]}{request.method}",
            within_s=duration_s + _SPARE_S,
        )


def h2load_version() -> str:
    """Return the name and version of h2load, by which results identify the load generator."""
    if (program := shutil.which("h2load")) is None:
        return "h2load"
    return subprocess.run((program, "--version"), capture_output=True, text=True, check=False).stdout.strip()  # noqa: S603


def read_output(output: str, answer_bytes: int) -> tuple[int, Counter[str]]:
    """Return the number of requests in h2load's output, and the number of each error.

    The count of NO_MESSAGE may be a little too low: the bytes received include answers to requests that were still open
    when h2load stopped.

    Args:
        answer_bytes: The length of a correct answer.

    Raises:
        H2loadFailed: The output has an unexpected format.
    """
    requests = re.search(r"^requests: .* (\d+) done, (\d+) succeeded, (\d+) failed", output, re.MULTILINE)
    data = re.search(r"^traffic: .*\((\d+)\) data$", output, re.MULTILINE)
    if requests is None or data is None:
        raise H2loadFailed(f"unexpected output of h2load: {output[-300:]}")
    done, succeeded, failed = map(int, requests.groups())
    without_message = max(0, succeeded - int(data[1]) // answer_bytes)
    # The unary plus drops errors whose count is 0.
    return done + failed, +Counter({FAILED: done - succeeded + failed, NO_MESSAGE: without_message})


def read_log(log: Path) -> tuple[array[float], float]:
    """Return the latencies of the successful requests, and the time from the first request to the last answer."""
    latencies_s = array("d")
    starts_us = []
    ends_us = []
    with log.open(encoding="ascii") as lines:
        for line in lines:
            start_us, status, latency_us = map(int, line.split("\t")[:3])
            starts_us.append(start_us)
            ends_us.append(start_us + latency_us)
            if 200 <= status < 300:
                latencies_s.append(latency_us / 1e6)
    return latencies_s, (max(ends_us, default=0) - min(starts_us, default=0)) / 1e6


async def _run(*arguments: str, within_s: float) -> str:
    """Run h2load and return its output; raise H2loadFailed if it is missing, fails or times out."""
    if (program := shutil.which("h2load")) is None:
        raise H2loadFailed("h2load is not installed; on Debian and Ubuntu: apt-get install nghttp2-client")
    process = await asyncio.create_subprocess_exec(
        *(*die_with_parent.command_prefix(), program, *arguments),
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        start_new_session=True,  # Ctrl-C on the terminal interrupts the benchmark, which then ends its processes
    )
    try:
        async with asyncio.timeout(within_s):
            output, _ = await process.communicate()
    except TimeoutError:
        raise H2loadFailed(f"h2load did not end within {within_s:g} s") from None
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
    if process.returncode:
        raise H2loadFailed(f"h2load failed: {output.decode(errors='replace')[-300:]}")
    return output.decode(errors="replace")
