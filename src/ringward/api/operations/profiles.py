"""Profiles CPU time and memory, and lists what tasks and threads are doing.

CPU time: pyinstrument samples the stack of the event loop. Waiting for the network counts where the loop waits.

Memory: what is allocated during the measurement and still held at its end. Tracing makes a node two to three times
slower, so it is on only meanwhile. A node started with ``PYTHONTRACEMALLOC`` always traces, and reports everything.
"""

from __future__ import annotations

import asyncio
import gzip
import sys
import threading
import tracemalloc
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from types import FrameType
from typing import Any, NamedTuple

from pyinstrument import Profiler
from pyinstrument.renderers import ConsoleRenderer, SpeedscopeRenderer
from pyinstrument.session import Session

from ringward.proto.pprof.profile_pb2 import Function, Line, Location, Profile, Sample, ValueType


class SourceLine(NamedTuple):
    """One frame of a stack: a line in a function.

    Attributes:
        first_line: The first line of the function; 0 if that is not known.
    """

    function: str
    file: str
    line: int
    first_line: int = 0


class SampleType(NamedTuple):
    """What is counted and in which unit: ``("cpu", "nanoseconds")``."""

    name: str
    unit: str


_SAMPLE_INTERVAL_S = 0.002
_CPU = SampleType("cpu", "nanoseconds")
_STACK_DEPTH = 32  # the innermost frames that are kept of a stack
_SPACE = SampleType("inuse_space", "bytes")
_MAX_AWAITED = 100


@contextmanager
def sampled_stacks() -> Iterator[Profiler]:
    """Sample this thread's stack during the block, which slows the thread by a few percent."""
    profiler = Profiler(interval=_SAMPLE_INTERVAL_S, async_mode="disabled")
    profiler.start()
    try:
        yield profiler
    finally:
        profiler.stop()


def cpu_as_pprof(session: Session) -> bytes:
    """Return a CPU profile for ``go tool pprof``, with the samples and the time of each stack."""
    counts: Counter[tuple[str, ...]] = Counter()
    times_s: defaultdict[tuple[str, ...], float] = defaultdict(float)
    for frames, time_s in session.frame_records:
        stack = tuple(reversed(frames))
        counts[stack] += 1
        times_s[stack] += time_s
    writer = ProfileWriter(SampleType("samples", "count"), _CPU)
    for stack, count in counts.items():
        writer.add([_source_line(frame) for frame in stack], count, round(times_s[stack] * 1e9))
    writer.set_times(
        began_ns=round(session.start_time * 1e9),
        taken_ns=round(session.duration * 1e9),
        kind=_CPU,
        period=round(_SAMPLE_INTERVAL_S * 1e9),
    )
    return writer.serialize()


def cpu_as_speedscope(session: Session) -> str:
    """Return a CPU profile for https://www.speedscope.app, in chronological order."""
    text: str = SpeedscopeRenderer().render(session)
    return text


def cpu_as_text(session: Session) -> str:
    """Return a CPU profile as a human-readable tree."""
    return ConsoleRenderer(unicode=True, color=False, show_all=True).render(session)


def _source_line(frame: str) -> SourceLine:
    """Parse a frame of pyinstrument: name, file and first line separated by NULs, then attributes after SOHs."""
    identifier, *attributes = frame.split("\x01")
    name, file, first_line = identifier.split("\0")
    # The first character says what an attribute is: "c" the class, "l" the current line.
    by_marker = {attribute[:1]: attribute[1:] for attribute in attributes}
    function = f"{by_marker['c']}.{name}" if "c" in by_marker else name
    return SourceLine(function, file, int(by_marker.get("l", first_line)), int(first_line))


@contextmanager
def traced_allocations() -> Iterator[None]:
    """Trace allocations during the block, unless tracing is already on."""
    if tracemalloc.is_tracing():
        yield
        return
    tracemalloc.start(_STACK_DEPTH)
    try:
        yield
    finally:
        tracemalloc.stop()


def heap_as_pprof(snapshot: tracemalloc.Snapshot) -> bytes:
    """Return a heap profile for ``go tool pprof``, with the number and total size of each stack's live blocks."""
    writer = ProfileWriter(SampleType("inuse_objects", "count"), _SPACE)
    for found in snapshot.statistics("traceback"):
        stack = [
            SourceLine(f"{frame.filename}:{frame.lineno}", frame.filename, frame.lineno) for frame in found.traceback
        ]
        writer.add(stack[::-1], found.count, found.size)
    return writer.serialize()


def describe_tasks() -> str:
    """Return the stacks of all tasks, then those of all threads.

    Tasks with the same stack are listed once, the largest group first.
    """
    places: dict[tuple[str, ...], list[str]] = defaultdict(list)
    for task in asyncio.all_tasks():
        places[tuple(_awaited(task.get_coro()))].append(task.get_name())
    lines = [f"{sum(map(len, places.values()))} tasks"]
    for stack, names in sorted(places.items(), key=lambda item: (-len(item[1]), item[0])):
        lines += ["", f"{min(names)}{_others(len(names) - 1)}", *(f"    {place}" for place in stack)]
    lines += ["", f"{threading.active_count()} threads"]
    for thread in threading.enumerate():
        frame = sys._current_frames().get(thread.ident or 0)  # noqa: SLF001 - there is no public API for it
        lines += ["", thread.name, *(f"    {place}" for place in _called(frame))]
    return "\n".join(lines) + "\n"


def _others(count: int) -> str:
    return f" and {count} more" if count else ""


def _awaited(awaitable: Any) -> Iterator[str]:
    """Yield the positions in a chain of awaiting coroutines and generators, the outermost first."""
    for _ in range(_MAX_AWAITED):
        frame = _first(awaitable, "cr_frame", "gi_frame", "ag_frame")
        if frame is None:
            return
        yield _position(frame)
        awaitable = _first(awaitable, "cr_await", "gi_yieldfrom", "ag_await")


def _first(thing: object, *names: str) -> Any:
    return next((found for name in names if (found := getattr(thing, name, None)) is not None), None)


def _called(frame: FrameType | None) -> Iterator[str]:
    """Yield the positions in a thread's stack, the innermost first."""
    while frame is not None:
        yield _position(frame)
        frame = frame.f_back


def _position(frame: FrameType) -> str:
    code = frame.f_code
    return f"{code.co_qualname}  {code.co_filename}:{frame.f_lineno}"


class ProfileWriter:
    """Writes a profile in the format of pprof.

    Source: github.com/google/pprof, proto/profile.proto.

    Args:
        kinds: The types of the values that each stack has. Put the one to show by default last.
    """

    def __init__(self, *kinds: SampleType) -> None:
        self._texts: dict[str, int] = {"": 0}
        self._functions: dict[tuple[str, str], int] = {}
        self._places: dict[SourceLine, int] = {}
        self._profile = Profile(sample_type=[self._value_type(kind) for kind in kinds])

    def __repr__(self) -> str:
        return f"<ProfileWriter {len(self._profile.sample)} stacks>"

    def add(self, stack: Sequence[SourceLine], *values: int) -> None:
        """Add a stack, the innermost frame first, with a value of each kind."""
        self._profile.sample.append(Sample(location_id=[self._location(place) for place in stack], value=values))

    def set_times(self, *, began_ns: int, taken_ns: int, kind: SampleType, period: int) -> None:
        """Set the profile's start, its duration, and its sampling period in units of ``kind``."""
        self._profile.time_nanos = began_ns
        self._profile.duration_nanos = taken_ns
        self._profile.period_type.CopyFrom(self._value_type(kind))
        self._profile.period = period

    def serialize(self) -> bytes:
        """Return the profile, serialized and gzipped."""
        profile = Profile()
        profile.CopyFrom(self._profile)
        profile.string_table.extend(self._texts)
        return gzip.compress(profile.SerializeToString())

    def _value_type(self, kind: SampleType) -> ValueType:
        return ValueType(type=self._text(kind.name), unit=self._text(kind.unit))

    def _text(self, text: str) -> int:
        return self._texts.setdefault(text, len(self._texts))

    def _location(self, place: SourceLine) -> int:
        known = self._places.get(place)
        if known is None:
            known = self._places[place] = len(self._places) + 1
            line = Line(function_id=self._function(place), line=place.line)
            self._profile.location.append(Location(id=known, line=[line]))
        return known

    def _function(self, place: SourceLine) -> int:
        known = self._functions.get((place.function, place.file))
        if known is None:
            known = self._functions[place.function, place.file] = len(self._functions) + 1
            name = self._text(place.function)
            function = Function(id=known, name=name, system_name=name, filename=self._text(place.file))
            function.start_line = place.first_line
            self._profile.function.append(function)
        return known
