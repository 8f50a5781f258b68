"""Decides which calls are traced, and parses ``traceparent``.

The samplers select the same calls as those of OpenTelemetry's SDK, but need no context object for each call.

Source: W3C Trace Context §3.2.
"""

from __future__ import annotations

import random
import re
import time
from collections.abc import Callable
from enum import Enum
from math import inf
from typing import NamedTuple

import structlog

log = structlog.get_logger(__name__)

_RATIO_IDS = 2**64  # the SDK compares the lower 64 bits of a trace id with the ratio

# How far calls may run ahead of the busy limit. Forwarded calls get more, so that the traces of peers stay whole.
_BURST_S = 0.05
_FORWARDED_BURST_S = 0.2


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
    """The caller's span, from the ``traceparent`` header. The ids stay hexadecimal, since most calls are not traced."""

    trace_id: str
    span_id: str
    is_sampled: bool

    @classmethod
    def parse(cls, text: str) -> TraceParent | None:
        """Parse a ``traceparent``; None if it is invalid, which counts as absent."""
        found = _TRACEPARENT.fullmatch(text)
        if found is None:
            return None
        version, trace_id, span_id, flags, further_fields = found.groups()
        if further_fields and version == "00":
            return None
        return cls(trace_id, span_id, bool(int(flags, 16) & 1))


class Sampled(NamedTuple):
    """The decision to trace a call.

    Attributes:
        parent: The caller's span; None starts a new trace.
    """

    parent: TraceParent | None


class BusyLimit:
    """Limits how many calls a busy node traces.

    Args:
        calls_per_s: The limit; 0 for none.

    Attributes:
        is_busy: Set it once the node can tell.
        left_out: The number of sampled calls that were not traced.
    """

    def __init__(self, calls_per_s: int = 0, clock: Callable[[], float] = time.monotonic) -> None:
        self.is_busy: Callable[[], bool] = lambda: False
        self.left_out = 0
        self._calls_per_s = calls_per_s
        self._clock = clock
        self._next_at = -inf

    def admits(self, *, is_forwarded: bool = False) -> bool:
        """Return whether to trace a sampled call, and count it."""
        if not self._calls_per_s or not self.is_busy():
            return True
        now = self._clock()
        if self._next_at - now <= (_FORWARDED_BURST_S if is_forwarded else _BURST_S):
            self._next_at = max(self._next_at, now) + 1 / self._calls_per_s
            return True
        if not self.left_out:
            log.warning(
                "the node is busy and traces only some calls; to trace all, set tracer.busy_limit to 0",
                calls_per_s=self._calls_per_s,
            )
        self.left_out += 1
        return False


class Sampling:
    """Decides whether to trace a call.

    It decides before any span exists, so that the calls that are not traced can be answered in batches.

    Args:
        ratio: The share of calls without a caller's decision that are traced, from 0 to 1.
        draw: Returns random numbers in [0, 1), which stand in for the id of a new trace.
    """

    def __init__(
        self, sampler: Sampler, ratio: float, draw: Callable[[], float] = random.random, *, busy_limit: int = 0
    ) -> None:
        self.limit = BusyLimit(busy_limit)
        self._follows_parent = sampler is Sampler.PARENT
        self._ratio = {Sampler.ALWAYS: 1.0, Sampler.NEVER: 0.0}.get(sampler, ratio)
        self._draw = draw

    def __repr__(self) -> str:
        return f"<Sampling {self._ratio:g} of the calls>"

    def decide(self, traceparent: str | None) -> Sampled | None:
        """Return the decision to trace a call that has this header, or None if it is not traced."""
        parent = TraceParent.parse(traceparent) if traceparent else None
        if parent is None:
            is_sampled = self._draw() < self._ratio
        elif self._follows_parent:
            is_sampled = parent.is_sampled
        else:
            is_sampled = int(parent.trace_id, 16) % _RATIO_IDS < round(self._ratio * _RATIO_IDS)
        return Sampled(parent) if is_sampled and self.limit.admits() else None


# Version ff is invalid, and so is an id of only zeros.
_TRACEPARENT = re.compile(r"(?!ff)([0-9a-f]{2})-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-([0-9a-f]{2})(-.*)?")
