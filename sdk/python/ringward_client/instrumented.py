"""Makes a blocking stream behave as gRPC's own after instrumentation has wrapped it.

OpenTelemetry's instrumentation returns a plain generator in place of the stream. That generator has no ``cancel``, and
while it is suspended, its span stays the current span of the application.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from contextvars import copy_context
from threading import Lock
from typing import Any


class InstrumentedStream:
    """A stream that is read in a context of its own, and that any thread can cancel.

    Args:
        close_channel: Closes a channel that only this stream uses, which is the only way to wake a blocked reader.
    """

    def __init__(self, messages: Iterator[Any], close_channel: Callable[[], None]) -> None:
        self._messages = messages
        self._close_channel = close_channel
        self._context = copy_context()
        self._in_context = Lock()  # only one thread at a time may enter a context

    def __next__(self) -> Any:
        with self._in_context:
            return self._context.run(next, self._messages)

    def cancel(self) -> None:
        """End the stream and its span."""
        self._close_channel()
        # If a reader holds the lock, the closed channel fails its read, and that ends the generator.
        if isinstance(self._messages, Generator) and self._in_context.acquire(blocking=False):
            try:
                self._context.run(self._messages.close)
            finally:
                self._in_context.release()
