"""Writes logs to the error stream, one event per line, as text or as JSON.

Our own events and those of libraries (through ``logging``) pass through the same steps: mask secrets, fold control
characters and tracebacks into one line, and print.
"""

from __future__ import annotations

import logging
import sys
from collections import deque
from collections.abc import Callable, MutableMapping
from enum import IntEnum
from typing import Any, TextIO

import structlog
from structlog.typing import EventDict, Processor, WrappedLogger

from ringward.model.current_call import current_call
from ringward.telemetry.spans import current_span

_MAX_KEPT = 1_000  # events that a tap buffers until it has a receiver


class LogLevel(IntEnum):
    """How severe an event is; numbers are those of ``logging``."""

    DEBUG = logging.DEBUG
    INFO = logging.INFO
    WARN = logging.WARNING
    ERROR = logging.ERROR

    @classmethod
    def parse(cls, text: str) -> LogLevel:
        """Parse debug, info, warn or error, ignoring case, or raise ValueError."""
        try:
            return cls[text.upper()]
        except KeyError as error:
            raise ValueError(f"expected debug, info, warn or error, got {text!r}") from error


class LogTap:
    """Passes copies of log events to a receiver.

    Until there is one, it buffers the newest events, up to a bound.
    """

    def __init__(self) -> None:
        self._kept: deque[EventDict] = deque(maxlen=_MAX_KEPT)
        self._receive: Callable[[EventDict], None] = self._kept.append

    def __call__(self, event: EventDict) -> None:
        """Pass on an event, from any thread."""
        self._receive(event)

    def connect(self, receive: Callable[[EventDict], None]) -> None:
        """Call the receiver with the events kept so far, and then with each new one."""
        while self._kept:
            receive(self._kept.popleft())
        self._receive = receive

    def disconnect(self) -> None:
        """Drop all further events."""
        self._receive = lambda _: None


def configure_logs(
    level: LogLevel,
    *,
    json: bool,
    is_coloured: bool = False,
    stream: TextIO | None = None,
    tap: Callable[[EventDict], None] | None = None,
) -> None:
    """Send the whole process's events of this level and above to a stream.

    It may be called again; the last call counts.

    Args:
        is_coloured: Whether to colour text for a terminal. JSON is never coloured.
        stream: Where to write; by default the current ``sys.stderr``.
        tap: Also gets each event as it is printed. It must not raise, and may be called from any thread.
    """
    target = stream or sys.stderr
    shared: list[Processor] = [
        add_call_ids,
        structlog.stdlib.add_log_level,
        structlog.processors.TimeStamper(fmt="iso", utc=True),
        mask_secrets,
        structlog.processors.format_exc_info,
        *([_Tap(tap)] if tap else []),
    ]
    ending: list[Processor] = (
        [structlog.processors.JSONRenderer()] if json else [into_one_line, _LineRenderer(is_coloured)]
    )
    structlog.configure(
        processors=[*shared, *ending],
        wrapper_class=structlog.make_filtering_bound_logger(level),
        logger_factory=structlog.WriteLoggerFactory(target),
        cache_logger_on_first_use=False,
    )
    _route_libraries(level, shared, ending, target)


def add_call_ids(_logger: WrappedLogger, _method: str, event: EventDict) -> EventDict:
    """Add the current call's request id to an event, and its trace and span ids if it is traced."""
    if request_id := current_call().request_id:
        event["request_id"] = request_id
    if (span := current_span()) is not None:
        event["trace_id"] = span.trace_id
        event["span_id"] = span.span_id
    return event


_SECRET_NAMES = frozenset({"authorization", "keys", "password", "secret", "token"})


def mask_secrets(_logger: WrappedLogger, _method: str, event: EventDict) -> EventDict:
    """Mask the values of fields that are named like secrets; snap tokens are not secret, and stay."""
    for name in event.keys() & _SECRET_NAMES:
        event[name] = "****"
    return event


def into_one_line(_logger: WrappedLogger, _method: str, event: EventDict) -> EventDict:
    """Join a traceback's lines and escape control characters, so that no text forges a line or steers a terminal."""
    if "exception" in event:
        lines = str(event["exception"]).splitlines()
        event["exception"] = " | ".join(line.strip() for line in lines if line.strip())
    for name, value in event.items():
        if isinstance(value, str) and not value.isprintable():
            event[name] = value.encode("unicode_escape").decode("ascii")
    return event


class _Tap:
    """Passes a copy of each event to the tap, since later processors change the original."""

    def __init__(self, tap: Callable[[EventDict], None]) -> None:
        self._tap = tap

    def __call__(self, _logger: WrappedLogger, _method: str, event: EventDict) -> EventDict:
        self._tap({name: value for name, value in event.items() if not name.startswith("_")})
        return event


class _LineRenderer:
    """Renders an event as ``2026-11-22T07:00:00Z info  event  name=value``, quoting values with blanks."""

    def __init__(self, is_coloured: bool) -> None:
        self._is_coloured = is_coloured

    def __call__(self, _logger: WrappedLogger, _method: str, event: MutableMapping[str, Any]) -> str:
        time, level, text = (str(event.pop(name, "")) for name in ("timestamp", "level", "event"))
        fields = " ".join(f"{self._paint(name, _DIM)}={_quoted(value)}" for name, value in event.items())
        line = f"{self._paint(time, _DIM)} {self._paint(f'{level:<7}', _COLOURS.get(level, ''))} {text}"
        return f"{line}  {fields}" if fields else line

    def _paint(self, text: str, colour: str) -> str:
        return f"{colour}{text}\x1b[0m" if self._is_coloured and colour else text


_DIM = "\x1b[2m"
_COLOURS = {"debug": _DIM, "info": "\x1b[32m", "warning": "\x1b[33m", "error": "\x1b[31m", "critical": "\x1b[1;31m"}


def _quoted(value: object) -> str:
    text = value if isinstance(value, str) else repr(value)
    return repr(text) if not text or any(character in text for character in " =\"'") else text


def _route_libraries(level: LogLevel, shared: list[Processor], ending: list[Processor], target: TextIO) -> None:
    """Format the ``logging`` records of libraries like our own events, but keep only warnings and above."""
    handler = logging.StreamHandler(target)
    handler.setFormatter(
        structlog.stdlib.ProcessorFormatter(
            foreign_pre_chain=shared,
            processors=[structlog.stdlib.ProcessorFormatter.remove_processors_meta, *ending],
        )
    )
    root = logging.getLogger()
    # Remove the handler of an earlier call, or each record would be printed twice.
    for old in [old for old in root.handlers if isinstance(old.formatter, structlog.stdlib.ProcessorFormatter)]:
        root.removeHandler(old)
    root.addHandler(handler)
    root.setLevel(max(level, LogLevel.WARN))
