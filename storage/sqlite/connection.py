"""Opens the database with its settings, locks its file for this process, and translates errors of the driver."""

from __future__ import annotations

import os
import sqlite3
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from threading import Lock
from typing import NamedTuple, Self

from ringward.model.errors import AuthzError, ErrorCode, InvalidRequest, StorageFailed, Unavailable
from ringward.storage.sqlite.layout import ensure_layout

_STATEMENTS_KEPT = 256  # prepared statements per connection: the fixed ones and the forms of filters in use
# 40 MB of log before a checkpoint. With SQLite's default of 1000 pages, a bulk load takes three times as long.
_WAL_PAGES = 10_000
_WAL_BYTES_KEPT = 64 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class SqliteSettings:
    """Settings of the embedded store; the defaults are safe.

    Attributes:
        busy_timeout_s: How long a write waits while another process holds the file locked, before it fails as
            Unavailable. A longer time survives backups with other tools; a shorter one fails sooner.
        read_busy_timeout_s: The same for a read. Reads run on the event loop, so the whole node waits with them: keep
            it far below what a caller notices.
        cache_bytes: The page cache of each of the two connections. About a third of the file keeps the upper levels of
            every index in memory; more helps only where the operating system's own cache is small.
        max_waiting_writes: How many writes may be queued for one tenant, and how many transactions for the writer
            thread, before further ones are refused. Each holds its request in memory.
        collected_rows: How many rows one transaction of garbage collection removes. A write may wait for one such
            transaction, about 20 µs per row.
    """

    busy_timeout_s: float = 5.0
    read_busy_timeout_s: float = 0.05
    cache_bytes: int = 64 * 1024 * 1024
    max_waiting_writes: int = 1000
    collected_rows: int = 1000


class SqliteConnections(NamedTuple):
    """The connections of an open database: one for writes and one for reads.

    Each has a lock, which is held while the connection is used. In memory there is only one connection, with one lock.
    """

    writing: sqlite3.Connection
    writing_gate: Lock
    reading: sqlite3.Connection
    reading_gate: Lock

    def close(self) -> None:
        """Close both connections; the last one to close a file writes the log back into it."""
        self.reading.close()
        self.writing.close()


def open_memory(settings: SqliteSettings, *, now_us: int) -> SqliteConnections:
    """Open a new database in memory."""
    connection = _connect(":memory:", settings, settings.busy_timeout_s)
    gate = Lock()
    ensure_layout(connection, place="in memory", now_us=now_us)
    return SqliteConnections(connection, gate, connection, gate)


def open_file(path: Path, settings: SqliteSettings, *, now_us: int) -> SqliteConnections:
    """Open the database in a file, and create its tables if the file is new or empty.

    A new file is private to its owner.

    Raises StorageFailed, naming the path, if it cannot be used; Unavailable if another process holds it locked.
    """
    opened: list[sqlite3.Connection] = []
    _create_private(path)
    try:
        writing = _connect(str(path), settings, settings.busy_timeout_s)
        opened.append(writing)
        # Before the switch to WAL, so that a file of another program stays unchanged.
        ensure_layout(writing, place=str(path), now_us=now_us)
        writing.execute("PRAGMA journal_mode = WAL").fetchall()
        writing.execute("PRAGMA synchronous = FULL")
        writing.execute(f"PRAGMA wal_autocheckpoint = {_WAL_PAGES}")
        writing.execute(f"PRAGMA journal_size_limit = {_WAL_BYTES_KEPT}")
        reading = _connect(str(path), settings, settings.read_busy_timeout_s)
        opened.append(reading)
        reading.execute("PRAGMA query_only = ON")
        reading.execute("SELECT count(*) FROM sqlite_master").fetchall()  # opens the file now, not in the first read
    except BaseException as error:
        for connection in opened:
            connection.close()
        if isinstance(error, DRIVER_ERRORS):
            raise translated(error, place=str(path), code=ErrorCode.DATASTORE) from error
        raise
    return SqliteConnections(writing, Lock(), reading, Lock())


def _create_private(path: Path) -> None:
    """Create the file for its owner only, unless it exists.

    SQLite gives the files beside it, ``-wal`` and ``-shm``, the same mode.
    """
    with suppress(OSError):  # if it can't be created, SQLite reports why
        os.close(os.open(path, os.O_CREAT | os.O_EXCL | os.O_RDWR, mode=0o600))


def _connect(database: str, settings: SqliteSettings, busy_timeout_s: float) -> sqlite3.Connection:
    # check_same_thread is off, since the connection's lock keeps threads apart.
    connection = sqlite3.connect(
        database,
        timeout=busy_timeout_s,
        isolation_level=None,  # no implicit transactions: the code sends BEGIN itself
        check_same_thread=False,
        cached_statements=_STATEMENTS_KEPT,
    )
    # No memory-mapped reads: they are not faster, and an I/O error would kill the process.
    try:
        connection.execute(f"PRAGMA cache_size = -{settings.cache_bytes // 1024}")
        connection.execute("PRAGMA temp_store = MEMORY")
    except BaseException:
        connection.close()
        raise
    return connection


class FileOwnership:
    """Holds a lock on ``<path>.lock`` while the store is open.

    The kernel releases the lock when the process ends. The lock file is never removed; otherwise two processes could
    lock two different files of the same name.
    """

    def __init__(self, path: Path, lock: int) -> None:
        self._path = path
        self._lock = lock
        self._identity: tuple[int, int] | None = None

    @classmethod
    def claim(cls, path: Path) -> Self:
        """Take the lock.

        Raises StorageFailed, naming the path, if another process has it or the lock file cannot be created.
        """
        import fcntl  # noqa: PLC0415 - not there on Windows, where stores are in memory

        lock_path = path.with_name(path.name + ".lock")
        try:
            lock = os.open(lock_path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
        except OSError as error:
            raise StorageFailed(
                f"cannot open the store {path}: {os.strerror(error.errno or 0).lower()}; check that its folder exists"
                " and may be written",
                ErrorCode.DATASTORE,
            ) from error
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            owner = os.read(lock, 32).decode("ascii", "replace").strip() or "unknown"
            os.close(lock)
            raise StorageFailed(
                f"the store {path} is in use by process {owner}; one process owns a file at a time", ErrorCode.DATASTORE
            ) from error
        os.ftruncate(lock, 0)
        os.write(lock, f"{os.getpid()}\n".encode())
        return cls(path, lock)

    def note_identity(self) -> None:
        """Remember which file the path names now."""
        self._identity = _identity_of(self._path)

    def ensure_in_place(self) -> None:
        """Raise StorageFailed if the path no longer names the file: what is written to it would be lost."""
        try:
            is_same = _identity_of(self._path) == self._identity
        except FileNotFoundError:
            is_same = False
        if not is_same:
            raise StorageFailed(
                f"the file of the store {self._path} was removed or replaced while in use; restart from a backup",
                ErrorCode.DATASTORE,
            )

    def release(self) -> None:
        """Release the lock; idempotent."""
        if self._lock >= 0:
            os.close(self._lock)
            self._lock = -1

    def __repr__(self) -> str:
        return f"FileOwnership({self._path}, {'held' if self._lock >= 0 else 'released'})"


def _identity_of(path: Path) -> tuple[int, int]:
    status = os.stat(path)
    return status.st_dev, status.st_ino


DRIVER_ERRORS = (sqlite3.Error, UnicodeEncodeError)
"""The foreign errors that a statement can raise: the driver's, and that for text without a UTF-8 form."""

_LOCKED_CODES = frozenset({sqlite3.SQLITE_BUSY, sqlite3.SQLITE_LOCKED})

_FAILURES = {
    sqlite3.SQLITE_FULL: "has no space left on its disk; free some, nothing was written",
    sqlite3.SQLITE_CORRUPT: "is damaged; restore it from a backup",
    sqlite3.SQLITE_NOTADB: "is not a database; point the database path at another file",
    sqlite3.SQLITE_READONLY: "cannot be written; check the permissions of the file and its folder",
    sqlite3.SQLITE_PERM: "cannot be used; check the permissions of the file and its folder",
    sqlite3.SQLITE_CANTOPEN: "cannot be opened; check that its folder exists and may be written",
    sqlite3.SQLITE_IOERR: "could not be read or written; check the disk",
}


def translated(error: sqlite3.Error | UnicodeEncodeError, *, place: str, code: ErrorCode) -> AuthzError:
    """Return our error for an error of the driver, to be raised from it.

    Args:
        place: Names the store in the message.

    Returns:
        InvalidRequest if the caller has to change a text, and StorageFailed if the operator has to act. Unavailable if
        another process holds a lock, so that the next attempt may succeed.
    """
    if isinstance(error, UnicodeEncodeError):
        return InvalidRequest(f"{error.object[:200]!r} is not valid Unicode text", ErrorCode.VALIDATION)
    kind = getattr(error, "sqlite_errorcode", sqlite3.SQLITE_ERROR) & 0xFF  # the low byte: extended codes refine it
    if kind in _LOCKED_CODES:
        return Unavailable(f"the store {place} is locked by another process", code)
    return StorageFailed(f"the store {place} {_FAILURES.get(kind, f'failed: {error}')}", code)
