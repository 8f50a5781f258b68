"""Provides a text stream that never blocks its writers, even with a slow reader, a full disk or a stuck terminal.

A thread of its own does the writing. Text waits in memory up to a bound; beyond that it is dropped and counted, and a
warning reports the count once writing works again. An event loop that wrote by itself would block on a full pipe, and
crash on a full disk.
"""

from __future__ import annotations

import errno
import io
import os
import select
import sys
from collections import deque
from threading import Condition, Thread
from types import TracebackType
from typing import Self

import structlog

MAX_WAITING_BYTES = 2**20
"""A few thousand lines. A higher bound outlasts a longer pause of the reader, and takes that much memory."""

_CLOSING_S = 1.0


class LogWriter(io.TextIOBase):
    """A text stream onto a file descriptor, which stands in for ``sys.stdout`` or ``sys.stderr``.

    As a context manager it closes at the end.

    Attributes:
        lines_lost: The number of lines dropped so far.
    """

    def __init__(self, descriptor: int, *, max_waiting_bytes: int = MAX_WAITING_BYTES) -> None:
        self.lines_lost = 0
        self._descriptor = descriptor
        self._max_waiting_bytes = max_waiting_bytes
        self._waiting: deque[bytes] = deque()
        self._waiting_bytes = 0  # includes the text that is being written
        self._changed = Condition()
        self._is_closed = False
        self._is_torn = False  # the last write failed in the middle of a line
        self._lost_and_reported = 0
        self._thread = Thread(target=self._write_loop, name=f"output {descriptor}", daemon=True)
        self._thread.start()

    def __repr__(self) -> str:
        return f"<LogWriter {self._descriptor}, {self._waiting_bytes} bytes waiting, {self.lines_lost} lines lost>"

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    @property
    def encoding(self) -> str:  # type: ignore[override]  # the stubs have an attribute
        """The encoding; characters that it cannot represent are escaped."""
        return "utf-8"

    def writable(self) -> bool:
        """Return True."""
        return True

    def fileno(self) -> int:
        """Return the file descriptor."""
        return self._descriptor

    def isatty(self) -> bool:
        """Return whether the descriptor is a terminal."""
        return os.isatty(self._descriptor)

    def write(self, text: str, /) -> int:
        """Queue a text without blocking, or drop it if the queue is full."""
        content = text.encode("utf-8", "backslashreplace")
        with self._changed:
            if self._is_closed or self._waiting_bytes + len(content) > self._max_waiting_bytes:
                self.lines_lost += _lines_in(content)
            elif content:
                self._waiting.append(content)
                self._waiting_bytes += len(content)
                self._changed.notify_all()
        return len(text)

    def flush(self) -> None:
        """Do nothing, since logging must not block."""

    def close(self) -> None:
        """Stop accepting text, and wait up to a second for the rest to be written."""
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()
        self._thread.join(_CLOSING_S)

    def _write_loop(self) -> None:
        while content := self._next():
            is_written = self._write_all(content)
            with self._changed:
                self._waiting_bytes -= len(content)
                self.lines_lost += 0 if is_written else _lines_in(content)
                lost = self.lines_lost - self._lost_and_reported
            if is_written and lost:
                self._lost_and_reported += lost
                structlog.get_logger(__name__).warning("log lines were lost: they could not be written", lines=lost)

    def _next(self) -> bytes:
        """Wait for the next text to write, and return no bytes once the stream is closed and drained."""
        with self._changed:
            self._changed.wait_for(lambda: self._waiting or self._is_closed)
            return self._waiting.popleft() if self._waiting else b""

    def _write_all(self, content: bytes) -> bool:
        """Write all of the content, however long that takes, and return False on an error."""
        # End a torn line first, so that it does not spoil this one too.
        rest = memoryview(b"\n" + content if self._is_torn else content)
        size = len(rest)
        try:
            while rest:
                rest = rest[self._write_some(rest) :]
        except OSError:
            self._is_torn = self._is_torn or len(rest) < size
            return False
        self._is_torn = False
        return True

    def _write_some(self, content: memoryview) -> int:
        try:
            return os.write(self._descriptor, content)
        except OSError as error:
            if error.errno != errno.EAGAIN:
                raise
            # Another process that shares the descriptor has made it non-blocking.
            waiting = select.poll()
            waiting.register(self._descriptor, select.POLLOUT)
            waiting.poll()
            return 0


def stderr_lines_lost() -> int:
    """Return how many log lines were dropped by the LogWriter that ``ringward serve`` installs as stderr."""
    return sys.stderr.lines_lost if isinstance(sys.stderr, LogWriter) else 0


def _lines_in(content: bytes) -> int:
    return content.count(b"\n") or 1
