"""A tracer that records spans in memory."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from opentelemetry.sdk.trace import ReadableSpan

from ringward.telemetry.sampling import Sampled, Sampler, Sampling
from ringward.telemetry.spans import Span, use_span
from ringward.telemetry.tracing import Tracer

__all__ = ("KeptTraces",)


class KeptTraces:
    """Traces everything. ended: all spans, in the order they ended."""

    def __init__(self) -> None:
        self.ended: list[ReadableSpan] = []
        self.tracer = Tracer(Sampling(Sampler.ALWAYS, 1.0, lambda: 0.0), {}, "1", self.ended.append)

    def call(self) -> use_span:
        """A context as a traced call."""
        return use_span(self.begin())

    def begin(self) -> Span:
        """A traced call."""
        return self.tracer.begin("call", Sampled(None))

    @property
    def names(self) -> list[str]:
        """Of all spans."""
        return [span.name for span in self.ended]

    def notes(self, name: str) -> Mapping[str, Any]:
        """The attributes of the only span of a name."""
        (found,) = [span for span in self.ended if span.name == name]
        return dict(found.attributes or {})
