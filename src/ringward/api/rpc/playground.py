"""Handles the Playground service: passes validation files to a child process, one at a time.

Parsing YAML and evaluating rules cannot be interrupted. In a process of its own they don't hold up checks, and its time
and memory can be limited. The process (``tools/validation/playground.py``) starts with the first call, and ends when
idle.
"""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import struct
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from typing import NamedTuple

from ringward.model.errors import AuthzError, LimitExceeded, NotServed, Unavailable
from ringward.proto.ringward.v1 import playground_pb2 as pb

LENGTH = struct.Struct("!I")
"""Precedes each message between the processes."""

READY = b"."
"""The process sends this whenever it waits for a request."""

MAX_REQUEST_BYTES = 256 * 1024
TIME_LIMIT_S = 10.0

_START_S = 60.0
_IDLE_S = 120.0
_ABANDONED_S = 2.0  # how long a job may go on without its caller; about what a new process costs
_MAX_WAITING = 8
_INHERITED = ("PYTHON", "LD_", "DYLD_", "HOME", "TZ")  # other variables may hold the node's secrets


class _PlaygroundJob(NamedTuple):
    request: bytes
    result: asyncio.Future[bytes | AuthzError]

    def finish(self, result: bytes | AuthzError) -> None:
        if not self.result.done():
            self.result.set_result(result)


class PlaygroundService:
    """Answers calls while ``serve`` runs."""

    def __init__(self, *, is_enabled: bool) -> None:
        self._is_enabled = is_enabled
        self._jobs: list[_PlaygroundJob] = []
        self._arrived = asyncio.Event()

    async def validate(self, request: pb.PlaygroundRequest) -> pb.PlaygroundResponse:
        """Run a validation file in the child process, and return the result.

        Raises NotServed, LimitExceeded, and Unavailable if the process cannot start.
        """
        if not self._is_enabled:
            raise NotServed("the playground is part of the console; set server.http.console to true")
        if (size := request.ByteSize()) > MAX_REQUEST_BYTES:
            raise too_much(f"has {size} bytes, more than {MAX_REQUEST_BYTES}")
        if len(self._jobs) >= _MAX_WAITING:
            raise LimitExceeded(f"the playground is busy with {_MAX_WAITING} other files", retry_after_s=1)
        job = _PlaygroundJob(request.SerializeToString(), asyncio.get_running_loop().create_future())
        self._jobs.append(job)
        self._arrived.set()
        try:
            result = await job.result
        finally:
            self._jobs.remove(job)
        if isinstance(result, AuthzError):
            raise result
        return pb.PlaygroundResponse.FromString(result)

    async def serve(self) -> None:
        """Run the jobs, and replace the process after an error."""
        while job := await self._next_job(None):
            try:
                async with _started_worker() as worker:
                    while job:
                        job.finish(await worker.answer(job))
                        job = await self._next_job(_IDLE_S)
            except AuthzError as error:
                if job:
                    job.finish(error)

    async def _next_job(self, timeout_s: float | None) -> _PlaygroundJob | None:
        try:
            async with asyncio.timeout(timeout_s):
                while not (waiting := [job for job in self._jobs if not job.result.done()]):
                    self._arrived.clear()
                    await self._arrived.wait()
        except TimeoutError:
            return None
        return waiting[0]


def too_much(problem: str) -> LimitExceeded:
    """Return the error for a file that exceeds a limit of the playground."""
    return LimitExceeded(f"the file {problem}; run it with `ringward validate`")


class _PlaygroundWorker(NamedTuple):
    process: subprocess.Popen[bytes]
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    async def answer(self, job: _PlaygroundJob) -> bytes:
        """Send a job to the process, and return its response.

        Raises LimitExceeded if the process ends, as it does at its limits. The process is killed if an abandoned job
        runs on for long.
        """
        limit = asyncio.timeout(_START_S + TIME_LIMIT_S)

        def shorten_limit(_result: object) -> None:
            with suppress(RuntimeError):  # the job has ended
                limit.reschedule(asyncio.get_running_loop().time() + _ABANDONED_S)

        try:
            async with limit:
                await self.reader.readexactly(len(READY))
                # The future is done early only if the caller has left.
                job.result.add_done_callback(shorten_limit)
                self.writer.write(LENGTH.pack(len(job.request)) + job.request)
                return await self.reader.readexactly(*LENGTH.unpack(await self.reader.readexactly(LENGTH.size)))
        except (EOFError, OSError, RuntimeError) as error:  # uvloop raises the last for a closed connection
            self.process.kill()
            if await asyncio.to_thread(self.process.wait) == -signal.SIGALRM or isinstance(error, TimeoutError):
                raise too_much(f"takes more than {TIME_LIMIT_S:g} s") from error
            raise too_much("ended the playground's process, probably for lack of memory") from error


@asynccontextmanager
async def _started_worker() -> AsyncIterator[_PlaygroundWorker]:
    command = (sys.executable, "-P", "-m", "ringward.tools.validation.playground", str(TIME_LIMIT_S))
    environment = {name: value for name, value in os.environ.items() if name.startswith(_INHERITED)}
    try:
        ours, theirs = socket.socketpair()
        with theirs:
            reader, writer = await asyncio.open_connection(sock=ours)
            # Unlike the event loop's own call, Popen does not copy the page tables of a large node.
            process = subprocess.Popen(  # noqa: ASYNC220, S603
                command, stdin=theirs.fileno(), stdout=subprocess.DEVNULL, env=environment, start_new_session=True
            )
    except OSError as error:
        raise Unavailable(f"the playground's process cannot start: {error}") from error
    with closing(writer):
        try:
            yield _PlaygroundWorker(process, reader, writer)
        finally:
            process.kill()
            await asyncio.to_thread(process.wait)
