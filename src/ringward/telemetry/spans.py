"""Defines spans, the timed steps of a traced call, which ``tracing.py`` implements.

The current span is a context variable, so it reaches everything that runs for the call. A call that is not traced has
none, and adding to its trace costs one read of that variable.
"""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from enum import Enum
from types import TracebackType
from typing import Protocol

from ringward.model.errors import AuthzError

SpanAttribute = str | int | float | bool


class SpanKind(Enum):
    """The role of a span in a remote call, as OpenTelemetry defines it."""

    INTERNAL = "internal"
    SERVER = "server"
    CLIENT = "client"


class Span(Protocol):
    """One timed step of a traced call."""

    @property
    def trace_id(self) -> str:
        """32 hexadecimal digits, the same for all spans of a trace."""

    @property
    def span_id(self) -> str:
        """16 hexadecimal digits."""

    @property
    def traceparent(self) -> str:
        """The header that makes spans of another process children of this one (W3C Trace Context §3.2)."""

    @property
    def tracestate(self) -> str:
        """The header that came with the trace, mostly empty, to pass on unchanged (W3C Trace Context §3.3)."""

    def set_attribute(self, name: str, value: SpanAttribute) -> None:
        """Add or replace an attribute."""

    def set_error(self, description: str) -> None:
        """Mark the span as failed, keeping the first description."""

    def child(self, name: str, kind: SpanKind) -> Span:
        """Start a child span."""

    def end(self) -> None:
        """End the span now and hand it to the exporter."""


_span: ContextVar[Span | None] = ContextVar("span", default=None)

current_span: Callable[[], Span | None] = _span.get
"""The current span; None if the call is not traced."""


set_span = _span.set
"""Make a span the current one in this context; None for no span."""


def set_attribute(name: str, value: SpanAttribute) -> None:
    """Add an attribute to the current span, if there is one."""
    if (span := _span.get()) is not None:
        span.set_attribute(name, value)


class use_span:  # noqa: N801 - used like a function; as a generator it would take three times as long
    """A context manager that makes a span the current one, and ends it on exit.

    An exception marks the span as failed.
    """

    __slots__ = ("_span", "_token")

    def __init__(self, span: Span | None) -> None:
        self._span = span

    def __enter__(self) -> Span | None:
        if self._span is not None:
            self._token = _span.set(self._span)
        return self._span

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if self._span is None:
            return
        _span.reset(self._token)
        if isinstance(error, Exception):
            self._span.set_error(error_text(error))
        elif error is not None:
            self._span.set_attribute("ringward.cancelled", True)
        self._span.end()


def child_span(name: str, kind: SpanKind = SpanKind.INTERNAL) -> use_span:
    """Return a context manager that runs its body in a child of the current span, if there is one."""
    parent = _span.get()
    return use_span(None if parent is None else parent.child(name, kind))


def error_text(error: Exception) -> str:
    """Describe an error for a trace: the message of our own errors, and only the class name of all others."""
    return str(error) if isinstance(error, AuthzError) else type(error).__name__
