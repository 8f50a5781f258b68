"""Runs all writes on one thread, one transaction after another."""

from __future__ import annotations

import asyncio
import sqlite3
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, suppress
from math import ceil
from pathlib import Path
from threading import BoundedSemaphore, Event, Lock

from ringward.model.current_call import waiting_for
from ringward.model.errors import ErrorCode, StorageFailed, Unavailable
from ringward.storage.sqlite.connection import DRIVER_ERRORS, translated
from ringward.storage.write_queue import queue_full


class SqliteWriter:
    """Owns the writer thread and its connection.

    The first write starts the thread, and ``stop`` ends it. If a caller is cancelled, its transaction is dropped unless
    it has begun. One that has begun is finished by the thread, so the connection is never left inside it.

    Args:
        gate: The connection's lock.
        place: The path of the file, or a name for a store in memory.
        ensure_in_place: Raises if the file has been removed or replaced.
        clock: Returns Unix seconds.

    Attributes:
        is_in_long_work: Whether the thread is busy with the whole file, a rename, an undo or a cascade.
        busy_since: When the open transaction began, until it is published; None if there is none.
    """

    def __init__(
        self,
        connection: sqlite3.Connection,
        *,
        gate: Lock,
        place: str,
        max_waiting: int,
        ensure_in_place: Callable[[], None],
        clock: Callable[[], float] = time.time,
    ) -> None:
        self.is_in_long_work = False
        self.busy_since: float | None = None
        self._clock = clock
        self._connection = connection
        self._gate = gate
        self._place = place
        self._ensure_in_place = ensure_in_place
        self._max_waiting = max_waiting
        self._slots = BoundedSemaphore(max_waiting)
        self._thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix="sqlite-writer")
        self._stopped: Future[None] | None = None

    async def run[T](
        self,
        work: Callable[[sqlite3.Connection], T],
        *,
        publish: Callable[[T], object] | None = None,
        prepare: Callable[[], Awaitable[None]] | None = None,
    ) -> T:
        """Run ``work`` in a transaction, and return its result once everything it changed is durable.

        If ``work`` raises, the transaction is rolled back. Raises Unavailable or StorageFailed (DATASTORE), also if the
        file has been removed, and LimitExceeded at once if too many writes are waiting.

        Args:
            publish: Called with the result right after COMMIT, on the writer thread, even if the caller has left.
            prepare: Awaited right before the transaction, while the thread is idle, so it can read the state that
                ``work`` will find. It must not write. If it raises, ``work`` does not run.
        """
        self.ensure_open()
        if not self._slots.acquire(blocking=False):
            raise queue_full(self._max_waiting)
        # No await lies between these two, so no other job can come between them on the thread.
        pause = _ThreadPause(self._thread, self.long_work) if prepare else None
        job = self._thread.submit(self._transact, work, publish)
        job.add_done_callback(lambda _: self._slots.release())
        try:
            if pause and prepare:
                await pause.run(prepare, on_error=job.cancel)
            with waiting_for("store"):
                return await asyncio.wrap_future(job)
        finally:
            del job  # it holds the error, whose traceback holds this frame

    async def rewrite_file(self) -> None:
        """Rebuild the file and empty its log, so that no bytes of deleted rows are left.

        This needs free space of up to twice the file's size in its folder. Raises as ``run``.
        """
        self.ensure_open()
        await asyncio.wrap_future(self._thread.submit(self._rewrite_file))

    async def empty_log(self) -> None:
        """Write the log into the file and cut both to their size, unless another process is reading them.

        Raises as ``run``.
        """
        self.ensure_open()
        await asyncio.wrap_future(self._thread.submit(self._empty_log))

    @contextmanager
    def long_work(self) -> Iterator[None]:
        """Set ``is_in_long_work`` for a block on the writer thread."""
        self.is_in_long_work = True
        try:
            yield
        finally:
            self.is_in_long_work = False

    def ensure_open(self) -> None:
        """Raise Unavailable once ``stop`` was called."""
        if self._stopped is not None:
            raise Unavailable("the store is closed", ErrorCode.DATASTORE)

    async def stop(self, release: Callable[[], None]) -> None:
        """Finish what was submitted, run ``release`` on the thread, and end the thread; idempotent.

        If the caller is cancelled, the thread still does all of it.
        """
        if self._stopped is None:
            self._stopped = self._thread.submit(release)
            self._thread.shutdown(wait=False)  # takes no more work; the thread ends when its queue is empty
        await asyncio.shield(asyncio.wrap_future(self._stopped))

    def _transact[T](self, work: Callable[[sqlite3.Connection], T], publish: Callable[[T], object] | None) -> T:
        with self._gate, self._busy():
            try:
                self._connection.execute("BEGIN IMMEDIATE")
                result = work(self._connection)
                self._ensure_in_place()  # otherwise COMMIT would write to a deleted file
                self._connection.execute("COMMIT")
            except BaseException as error:
                self._roll_back()
                if isinstance(error, DRIVER_ERRORS):
                    raise translated(error, place=self._place, code=ErrorCode.DATASTORE) from error
                raise
            if publish is not None:
                publish(result)
        return result

    @contextmanager
    def _busy(self) -> Iterator[None]:
        self.busy_since = self._clock()
        try:
            yield
        finally:
            self.busy_since = None

    def _rewrite_file(self) -> None:
        try:
            with self.long_work(), self._gate:
                self._connection.execute("PRAGMA auto_vacuum = INCREMENTAL")  # see ``free_space.py``
                with _temporary_files_in(Path(self._place).parent, self._connection):
                    self._connection.execute("VACUUM")
            if not self._empty_log():
                raise Unavailable(f"the store {self._place} is being read by another process", ErrorCode.DATASTORE)
        except DRIVER_ERRORS as error:
            # The log may hold much of the copy, and would keep the disk full.
            with suppress(StorageFailed, Unavailable):
                self._empty_log()
            if getattr(error, "sqlite_errorcode", None) == sqlite3.SQLITE_FULL:
                raise self._no_room_to_rewrite() from error
            raise translated(error, place=self._place, code=ErrorCode.DATASTORE) from error

    def _no_room_to_rewrite(self) -> StorageFailed:
        needed_mib = ceil(2 * Path(self._place).stat().st_size / 2**20)  # for the copy, and for the log
        problem = f"cannot be rewritten without up to {needed_mib} MiB of free space in its folder"
        return StorageFailed(f"the store {self._place} {problem}", ErrorCode.DATASTORE)

    def _empty_log(self) -> bool:
        """Return whether the log could be emptied."""
        try:
            with self._gate:
                ((is_busy, _, _),) = self._connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
        except DRIVER_ERRORS as error:
            raise translated(error, place=self._place, code=ErrorCode.DATASTORE) from error
        return not is_busy

    def _roll_back(self) -> None:
        with suppress(sqlite3.Error):  # the caller gets the first error; the next BEGIN reports a broken connection
            if self._connection.in_transaction:  # some errors roll back by themselves
                self._connection.execute("ROLLBACK")


@contextmanager
def _temporary_files_in(folder: Path, connection: sqlite3.Connection) -> Iterator[None]:
    """Put a connection's temporary data into a folder instead of memory, for a copy as large as the database.

    The system's temporary folder may be small, in memory, or on a disk that is not meant for this data. SQLite unlinks
    such a file when it opens it, so unlike with VACUUM INTO, no copy outlives a crash.
    """
    quoted = str(folder).replace("'", "''")
    try:
        with suppress(UnicodeEncodeError):  # SQL cannot name such a folder, which leaves SQLite's default
            connection.execute(f"PRAGMA temp_store_directory = '{quoted}'")
        connection.execute("PRAGMA temp_store = FILE")
        yield
    finally:
        connection.execute("PRAGMA temp_store = MEMORY")
        connection.execute("PRAGMA temp_store_directory = ''")  # the setting holds for the whole process


class _ThreadPause:
    """A job that keeps a thread idle, from its turn until ``run`` ends.

    Args:
        context: Entered on the thread for that time.
    """

    def __init__(self, thread: ThreadPoolExecutor, context: Callable[[], AbstractContextManager[None]]) -> None:
        self._has_begun: Future[None] = Future()
        # A running future can't be cancelled, so the thread can set its result after the caller has left.
        self._has_begun.set_running_or_notify_cancel()
        self._may_end = Event()
        thread.submit(self._idle, context)

    async def run(self, work: Callable[[], Awaitable[None]], *, on_error: Callable[[], object]) -> None:
        """Await work while the thread is idle.

        Args:
            on_error: Called before the thread goes on, if the work fails or is cancelled.
        """
        try:
            with waiting_for("store"):
                await asyncio.wrap_future(self._has_begun)
            await work()
        except BaseException:
            on_error()
            raise
        finally:
            self._may_end.set()

    def _idle(self, context: Callable[[], AbstractContextManager[None]]) -> None:
        with context():
            self._has_begun.set_result(None)
            self._may_end.wait()
