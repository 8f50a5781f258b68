"""Writes the decision log to a file of JSON lines, and rotates it by size.

``decisions.jsonl`` is the current file, ``decisions.jsonl.1`` the one before it, and so on.

Files are read and written on daemon threads, so a disk that hangs or a pipe without a reader blocks neither checks nor
the node's shutdown.
"""

from __future__ import annotations

import asyncio
import os
import stat
import time
from collections import deque
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import suppress
from pathlib import Path
from threading import Lock, Thread
from typing import NamedTuple
from weakref import finalize

import structlog
from google.protobuf.json_format import ParseError

from ringward.decision_log.erasing import erase_from_files
from ringward.decision_log.search import LineFilter, as_decision
from ringward.model.decision_log import DecisionQuery
from ringward.model.erasure import Erasure
from ringward.model.errors import InvalidRequest, Misconfigured, StorageFailed
from ringward.model.turns import give_way
from ringward.proto.ringward.v1.insight_pb2 import Decision
from ringward.telemetry.export_queue import ExportFailed

log = structlog.get_logger(__name__)


_STDOUT = Path("/dev/stdout")
_POLL_S = 0.25
_POLLS_PER_HEARTBEAT = 4  # empty polls between two heartbeats
_READ_TIME_S = 0.05  # how long a thread reads before it hands over its matches
_PAUSE_S = 0.0005  # between blocks, or the thread would hold the GIL for most of that time
_BLOCK_BYTES = 64 * 1024
_PARSED_PER_SLICE = 20  # records parsed before other tasks may run; each takes about 40 µs


class DecisionFile:
    """Writes and searches a decision log in files.

    Args:
        path: Opened for each write, so another program may rotate the file. If it is not a regular file, such as
            ``/dev/stdout``, it cannot be searched.
        max_files: How many files to keep, including the current one.
        is_durable: Whether a write returns only after fsync.
    """

    def __init__(self, path: Path, *, max_bytes: int, max_files: int, is_durable: bool = False) -> None:
        self._path = path
        self._max_bytes = max_bytes
        self._max_files = max_files
        self._is_durable = is_durable
        self._is_regular = True
        self._last_end: tuple[int, int] | None = None  # inode and size after the last successful write
        self._writing: _Writing | None = None
        self._erasing = asyncio.Lock()

    def __repr__(self) -> str:
        return f"<DecisionFile {self._path}>"

    def prepare(self) -> None:
        """Create the file if it is missing.

        Raises:
            Misconfigured: It cannot be written.
        """
        try:
            self._make_folder()
            # Test the name too: /dev/stdout looks like a regular file when the output is redirected to one.
            is_device = str(self._path).startswith("/dev/")
            self._is_regular = not is_device and (not self._path.exists() or stat.S_ISREG(self._path.stat().st_mode))
            if self._is_regular:
                os.close(self._open())
                self._end_last_line()
            elif self._is_durable:
                raise Misconfigured(f"decisions.path: decisions.durable needs a regular file, not {self._path}")
            elif self._path.is_dir() or (self._path != _STDOUT and not os.access(self._path, os.W_OK)):
                raise Misconfigured(f"decisions.path: {self._path} is no file that can be written")
        except OSError as error:
            reason = (error.strerror or "").lower()
            raise Misconfigured(f"decisions.path: cannot write {self._path}: {reason}") from error

    def reopen(self) -> None:
        """Create the file again if it was moved away.

        This returns at once. A thread does the work and logs the outcome.
        """

        def create() -> None:
            try:
                self._make_folder()
                os.close(self._open())
            except OSError as error:
                log.warning("the decision log cannot be reopened", path=str(self._path), reason=error.strerror)
            else:
                log.info("reopened the decision log", path=str(self._path))

        if self._is_regular:
            _on_thread(create)

    async def write(self, records: Sequence[str]) -> None:
        """Append all of the records, or none.

        If this is cancelled, the write goes on in its thread. A retry with the same sequence object waits for that
        write, instead of repeating it.

        Raises:
            ExportFailed: The write failed.
        """
        writing = self._writing
        if writing is None or writing.records is not records:
            # The write of a cancelled call may still be running, and two threads must not append or rotate at once.
            if writing is not None:
                await asyncio.wait([writing.end])
            text = "\n".join((*records, "")).encode()
            writing = self._writing = _Writing(records, _on_thread(lambda: self._append(text)))
        try:
            await asyncio.shield(writing.end)
        except OSError as error:
            self._writing = None
            raise ExportFailed((error.strerror or str(error)).lower(), can_retry=True) from error
        self._writing = None

    async def erase(self, erasure: Erasure, node: str) -> None:
        """Erase a subject from all files.

        Args:
            node: The name of this node, for the report.
        """
        if not self._is_regular:
            erasure.report.remaining.append(
                f"decisions are written to {self._path}; erase them where that is collected"
            )
            return
        # One erasure at a time: two that redact the same record would undo each other.
        async with self._erasing:
            await _on_thread(lambda: erase_from_files(self._path, erasure, place=f"decisions of the node {node}"))

    async def search(self, query: DecisionQuery) -> AsyncGenerator[Decision | None]:
        """Yield the matching records, as ``DecisionSearch`` describes."""
        if not self._is_regular:
            raise InvalidRequest(f"the decision log is written to {self._path}, which cannot be searched")
        files: list[_ReadFile] = []
        try:
            async for lines in self._matching_lines(query, files):
                if not lines:
                    yield None
                for number, line in enumerate(lines, 1):
                    try:
                        yield as_decision(line)
                    except ParseError:  # cut by a crash, or written by another program
                        log.warning("skipped a damaged line of the decision log", path=str(self._path))
                    if number % _PARSED_PER_SLICE == 0:
                        await give_way()
        except OSError as error:
            reason = (error.strerror or "").lower()
            raise StorageFailed(f"the decision log cannot be read: {reason}") from error
        finally:
            for file in files:
                file.close()

    async def _matching_lines(self, query: DecisionQuery, files: list[_ReadFile]) -> AsyncGenerator[Sequence[bytes]]:
        """Yield batches of matching lines; an empty batch is a heartbeat.

        Args:
            files: Receives the files that this opens. The caller closes them.
        """
        wanted = LineFilter(query)
        files += await _on_thread(lambda: self._open_for_search(query))
        if query.limit:
            if newest := await _newest(files, wanted, query.limit):
                yield newest
        else:
            for file in files:
                async for lines in file.found(wanted):
                    yield lines
        if query.follows:
            async for lines in self._follow(wanted, files):
                yield lines

    async def _follow(self, wanted: LineFilter, files: list[_ReadFile]) -> AsyncGenerator[Sequence[bytes]]:
        """Yield new matching lines as they are written, from the read position of the last file on."""
        polls = 0
        while True:
            # Look for a successor before reading. If there is one, the current file is complete, and this read misses
            # none of its lines.
            following = await _on_thread(lambda: self._open_successor(files[-1] if files else None))
            for file in files[-1:]:
                async for lines in file.found(wanted):
                    polls = 0
                    yield lines
            if following is not None:
                while files:
                    files.pop().close()
                files.append(following)
                continue
            polls += 1
            if polls % _POLLS_PER_HEARTBEAT == 0:
                yield ()
            await asyncio.sleep(_POLL_S)

    def _append(self, text: bytes) -> None:
        file = self._open()
        try:
            size = os.fstat(file).st_size
            if self._is_regular and size and size + len(text) > self._max_bytes:
                os.close(file)
                file = -1  # so that it is not closed twice if the rotation fails
                self._rotate()
                file = self._open()
                size = os.fstat(file).st_size
            inode = os.fstat(file).st_ino
            # The file is new, or not as the last write left it. It may end in a partial line, and its name may
            # not be durable yet.
            if self._is_regular and (inode, size) != self._last_end:
                self._end_last_line()
                size = os.fstat(file).st_size
                self._sync_folder(self._path.resolve().parent)
            try:
                rest = memoryview(text)
                while rest:
                    rest = rest[os.write(file, rest) :]
                if self._is_durable:
                    os.fsync(file)
                self._last_end = inode, size + len(text)
            except OSError:
                # Undo the partial write, so that no half line stays and a retry writes nothing twice.
                with suppress(OSError):
                    os.ftruncate(file, size)
                raise
        finally:
            if file >= 0:
                os.close(file)

    def _make_folder(self) -> None:
        missing = [folder for folder in self._path.parents if not folder.exists()]
        self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        for folder in missing:
            self._sync_folder(folder.parent)

    def _sync_folder(self, folder: Path) -> None:
        """In a durable log, make the names in a folder survive a power failure."""
        if self._is_durable:
            descriptor = os.open(folder, os.O_RDONLY | os.O_CLOEXEC)
            try:
                os.fsync(descriptor)
            finally:
                os.close(descriptor)

    def _open(self) -> int:
        if self._path == _STDOUT:
            # Opening the path would fail if another user had created the pipe or file behind it.
            return os.dup(1)
        return os.open(self._path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, 0o600)

    def _end_last_line(self) -> None:
        """Terminate a last line that a crash cut off, so that the next record is not lost with it."""
        with suppress(FileNotFoundError), self._path.open("rb+") as file:
            if file.seek(0, os.SEEK_END):
                file.seek(-1, os.SEEK_END)
                if file.read(1) != b"\n":
                    file.write(b"\n")

    def _rotate(self) -> None:
        """Rename each file to the next higher number, which overwrites the oldest."""
        if (oldest := self._numbered(self._max_files - 1)).exists():
            log.info("removing the oldest file of the decision log", path=str(oldest), max_files=self._max_files)
        if self._max_files == 1:
            self._path.unlink(missing_ok=True)
        for number in range(self._max_files - 1, 0, -1):
            with suppress(FileNotFoundError):
                self._numbered(number - 1).replace(self._numbered(number))

    def _numbered(self, number: int) -> Path:
        return self._path.with_name(f"{self._path.name}.{number}") if number else self._path

    def _open_for_search(self, query: DecisionQuery) -> Sequence[_ReadFile]:
        """Open the current file and the older ones that may match a query, and return them oldest first."""
        since_s = query.since.timestamp() if query.since else 0.0
        files: list[_ReadFile] = []
        for number in range(self._max_files):
            try:
                file = _ReadFile(self._numbered(number))
            except FileNotFoundError:
                break
            # A file that was last written before ``since`` has no match, nor have older ones. The current file stays
            # open in any case, since the query may follow it.
            if file.changed_s < since_s and number > 0:
                file.close()
                break
            files.insert(0, file)
        return files

    def _open_successor(self, current: _ReadFile | None) -> _ReadFile | None:
        """Open and return the file that follows ``current``, or return None if ``current`` is still being written.

        If ``current`` is None or has been removed, this is the oldest file.
        """
        following: _ReadFile | None = None
        # Go from the newest file to the oldest, and compare inodes: rotations have changed the names.
        for number in range(self._max_files):
            try:
                file = _ReadFile(self._numbered(number))
            except FileNotFoundError:
                break
            if current is not None and file.inode == current.inode:
                file.close()
                break
            if following is not None:
                following.close()
            following = file
        return following


class _Writing(NamedTuple):
    """A write in progress: its records, and the future of its thread."""

    records: Sequence[str]
    end: asyncio.Future[None]


class _ReadFile:
    """A file that is read while it is written, and may be renamed meanwhile."""

    def __init__(self, path: Path) -> None:
        self._file = path.open("rb", buffering=0)
        finalize(self, self._file.close)  # a search that is cancelled while this opens never gets it
        found = os.fstat(self._file.fileno())
        self.inode = found.st_ino
        self.changed_s = found.st_mtime
        self._partial_line = b""
        self._reading = Lock()
        self._is_closing = False

    def close(self) -> None:
        """Close the file without waiting; if a thread is reading it, that thread closes it afterwards."""
        self._is_closing = True
        if self._reading.acquire(blocking=False):
            self._file.close()
            self._reading.release()

    async def found(self, wanted: LineFilter) -> AsyncGenerator[Sequence[bytes]]:
        """Yield batches of matching lines, from the read position to the present end of the file."""
        is_at_end = False
        while not is_at_end:
            lines, is_at_end = await _on_thread(lambda: self._read_batch(wanted))
            if lines:
                yield lines

    def _read_batch(self, wanted: LineFilter) -> tuple[Sequence[bytes], bool]:
        """Read for up to ``_READ_TIME_S``, and return the matching lines and whether the end was reached."""
        with self._reading:
            found = self._read(wanted)
        # A ``close`` during the read could not take the lock, and left the closing to this thread.
        if self._is_closing:
            self.close()
        return found

    def _read(self, wanted: LineFilter) -> tuple[Sequence[bytes], bool]:
        found: list[bytes] = []
        until_s = time.monotonic() + _READ_TIME_S
        while time.monotonic() < until_s:
            block = self._file.read(_BLOCK_BYTES)
            if not block:
                return found, True
            *lines, self._partial_line = (self._partial_line + block).split(b"\n")
            found += filter(wanted, lines)
            time.sleep(_PAUSE_S)
        return found, False


async def _newest(files: Sequence[_ReadFile], wanted: LineFilter, limit: int) -> Sequence[bytes]:
    """Return the last matching lines, reading from the newest file backwards until there are enough."""
    newest: list[bytes] = []
    for file in reversed(files):
        found: deque[bytes] = deque(maxlen=limit - len(newest))
        async for lines in file.found(wanted):
            found.extend(lines)
        newest[:0] = found
        if len(newest) == limit:
            break
    return newest


def _on_thread[T](work: Callable[[], T]) -> asyncio.Future[T]:
    """Run a function on a new daemon thread, and return a future of its result."""
    loop = asyncio.get_running_loop()
    result: asyncio.Future[T] = loop.create_future()

    def finish(value: T | None, error: BaseException | None) -> None:
        if result.cancelled():
            return
        if error is not None:
            result.set_exception(error)
        else:
            result.set_result(value)  # type: ignore[arg-type]

    def run() -> None:
        value: T | None = None
        failure: BaseException | None = None
        try:
            value = work()
        except BaseException as error:  # raised where the result is awaited
            failure = error
        with suppress(RuntimeError):  # the loop has ended
            loop.call_soon_threadsafe(finish, value, failure)

    Thread(target=run, name="decision log", daemon=True).start()
    return result
