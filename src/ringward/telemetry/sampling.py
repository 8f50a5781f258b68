"""Defines the sampler setting and parses ``traceparent``, without loading OpenTelemetry's SDK.

Source: W3C Trace Context §3.2.
"""

from __future__ import annotations

import re
from enum import Enum
from typing import NamedTuple


class Sampler(Enum):
    """How calls are selected.

    PARENT: follow the caller's decision; use the ratio if it sent none. RATIO: use the ratio only. For a trace that
    another service started, the trace id decides, so that all services with the same ratio select the same traces.
    """

    PARENT = "parent"
    RATIO = "ratio"
    ALWAYS = "always"
    NEVER = "never"


class TraceParent(NamedTuple):
    """The caller's span, from the ``traceparent`` header."""

    trace_id: int
    span_id: int
    is_sampled: bool

    @classmethod
    def parse(cls, text: str) -> TraceParent | None:
        """Parse a ``traceparent``; None if it is invalid, which counts as absent."""
        found = _TRACEPARENT.fullmatch(text)
        if found is None:
            return None
        version, trace_id, span_id, flags, rest = found.groups()
        parent = cls(int(trace_id, 16), int(span_id, 16), bool(int(flags, 16) & 1))
        # Version ff is invalid, and only versions after 00 may have further fields.
        is_known = version != "ff" and (version != "00" or not rest)
        return parent if is_known and parent.trace_id and parent.span_id else None


class Sampled(NamedTuple):
    """The decision to trace a call.

    Attributes:
        parent: The caller's span; None starts a new trace.
    """

    parent: TraceParent | None


_TRACEPARENT = re.compile(r"([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?")
