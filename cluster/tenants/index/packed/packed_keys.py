"""Numbers the keys of a packed tenant, and stores the text of each once.

Keys of one type and similar length form a *run*. Its ids are sorted and padded with NUL to one width, so they need no
offsets. With "." for NUL, user:42 and user:7 are stored as "42..7...", and a key's number follows from its position.
The runs of a type follow each other. The value of an attribute is a key with the empty type.
"""

from __future__ import annotations

import mmap
from bisect import bisect_right
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache

from ringward.engine.records import EntityKey

KEYS_PER_BLOCK = 16
MISSING = -1

_MIN_HUGE_BYTES = 2**22
_FENCE_BYTES = 48  # a bytes object without its text, and its place in a list


@dataclass(frozen=True, slots=True)
class KeyRun:
    """The ids of one type and width, which have the numbers from ``first`` to below ``end``.

    Attributes:
        prefix: The type, followed by a colon.
        fences: The first id of each block of ``KEYS_PER_BLOCK``.
    """

    prefix: str
    width: int
    first: int
    end: int
    text: mmap.mmap
    fences: Sequence[bytes]


class PackedKeys:
    """Translates between keys and their numbers.

    Attributes:
        by_type: The runs of each type.
    """

    def __init__(self, runs: Sequence[KeyRun]) -> None:
        self.runs = runs
        self.count = runs[-1].end
        self.size_bytes = sum((run.end - run.first) * run.width for run in runs)
        self.size_bytes += sum(len(run.fences) * (_FENCE_BYTES + run.width) for run in runs)
        self.by_type: dict[str, list[KeyRun]] = {}
        for run in runs:
            self.by_type.setdefault(run.prefix[:-1], []).append(run)
        self._by_width = {(run.prefix[:-1], run.width): run for run in runs}
        self._ends = [run.end for run in runs]

    def key(self, number: int) -> EntityKey:
        """Return the key that has a number."""
        run = self.runs[bisect_right(self._ends, number)]
        start = (number - run.first) * run.width
        return run.prefix + run.text[start : start + run.width].rstrip(b"\0").decode()

    def keys(self, edges: Sequence[int], first_edge: int) -> list[EntityKey]:
        """Return the keys whose numbers are the edges minus ``first_edge``; all must be in one run."""
        run = self.runs[bisect_right(self._ends, edges[0] - first_edge)]
        text = run.text
        width = run.width
        base = (first_edge + run.first) * run.width
        ids = b"\0".join([text[(start := edge * width - base) : start + width].rstrip(b"\0") for edge in edges])
        # Decode all ids in one call, put the prefix before each, and split them again. That is safe, since no id has a
        # NUL.
        return (run.prefix + ids.decode().replace("\0", "\0" + run.prefix)).split("\0")

    def number(self, key: EntityKey) -> int:
        """Return the number of a key, or MISSING."""
        kind, _, name = key.partition(":")
        wanted = name.encode("utf-8", "surrogatepass")
        width = width_of(len(wanted))
        run = self._by_width.get((kind, width))
        # No stored id has a NUL, but one could match the padding of a shorter id.
        if run is None or "\0" in name:
            return MISSING
        # The fences select the one block that can have the id, and ``find`` searches that block.
        end = bisect_right(run.fences, wanted) * KEYS_PER_BLOCK
        if not end:
            return MISSING
        block = run.text[(end - KEYS_PER_BLOCK) * width : end * width]
        wanted = wanted.ljust(width, b"\0")
        place = block.find(wanted)
        # Skip matches that span the end of one id and the beginning of the next.
        while place > 0 and place % width:
            place = block.find(wanted, place + 1)
        return MISSING if place < 0 else run.first + end - KEYS_PER_BLOCK + place // width

    def beyond(self, key: EntityKey) -> Sequence[range]:
        """Return the numbers of the greater keys of the same type: a range for each run."""
        ranges = (range(run.first, run.end) for run in self.by_type.get(key.partition(":")[0], ()))
        return [numbers[bisect_right(numbers, key, key=self.key) :] for numbers in ranges]


@lru_cache(1024)
def width_of(length: int) -> int:
    """Return the padded width of an id of this many bytes: up to three more, or an eighth more if it is long."""
    step = 4 if length < 64 else 1 << (length.bit_length() - 4)
    padding = -length % step
    return (length + padding) or 4


def zeroed(size_bytes: int) -> mmap.mmap:
    """Return memory that is resident only where it is written, and goes back to the system when it is freed."""
    memory = mmap.mmap(-1, max(8, size_bytes), access=mmap.ACCESS_COPY)
    if size_bytes >= _MIN_HUGE_BYTES:
        with suppress(AttributeError, OSError):  # on Linux, huge pages spare random reads the misses of the TLB
            memory.madvise(mmap.MADV_HUGEPAGE)
    return memory
