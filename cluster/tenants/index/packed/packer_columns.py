"""Provides the columns that ``packer.py`` works with: the texts of pages, the keys among them, and large arrays."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import numpy as np
from numpy.typing import DTypeLike, NDArray

from ringward.cluster.tenants.index.packed.packed_keys import KEYS_PER_BLOCK, KeyRun, PackedKeys, width_of, zeroed
from ringward.cluster.tenants.index.versioned_records import untrack
from ringward.model.pacer import pace_thread

Array = NDArray[Any]

_BLOCK_BYTES = 2**21


class KeyCollector:
    """Gives keys provisional numbers.

    A key that is added twice has two numbers until ``finish``.
    """

    def __init__(self) -> None:
        self.count = 0
        self._ids: dict[tuple[str, int], GrowingArray] = {}
        self._numbers: dict[tuple[str, int], list[tuple[int, int]]] = defaultdict(list)

    @property
    def sizes_bytes(self) -> Sequence[int]:
        """The memory of each future run."""
        return [ids.values.nbytes for ids in self._ids.values()]

    def add(self, kind: str, ids: Array) -> Array:
        """Return numbers for padded ids of one type and width."""
        run = (kind, ids.itemsize)
        if run not in self._ids:
            self._ids[run] = GrowingArray(ids.dtype)
        self._ids[run].extend(ids)
        self._numbers[run].append((self.count, self.count + len(ids)))
        self.count += len(ids)
        return np.arange(self.count - len(ids), self.count, dtype=np.uint32)

    def add_texts(self, types: Sequence[str], kind: Array, ids: TextColumn) -> Array:
        """Return a provisional number for each id.

        Args:
            kind: For each id, the position of its type in ``types``.
        """
        lengths, length = np.unique(ids.lengths, return_inverse=True)
        type_places = {name: place for place, name in enumerate(types)}
        # Encode each id's run, its width and type, as one integer. Sorting by that groups the ids of each run.
        run = np.array([width_of(each) for each in lengths.tolist()])[length] * len(types)
        run += np.array([type_places[name] for name in types])[kind]
        numbers = np.empty(len(run), np.uint32)
        order = np.argsort(run, kind="stable")
        for rows in np.split(order, np.flatnonzero(np.diff(run[order])) + 1):
            pace_thread()
            width, place = divmod(int(run[rows[0]]), len(types))
            padded = ids.padded(rows, width).view(f"S{width}").ravel()
            distinct, _, inverse = np.unique(padded, return_index=True, return_inverse=True)  # which sorts stably
            numbers[rows] = self.add(types[place], distinct)[inverse]
        return numbers

    def finish(self, used: Sequence[Array]) -> tuple[PackedKeys, Array]:
        """Return the keys whose numbers are used, and the final number for each provisional one."""
        is_used = zeros(self.count, bool)
        numbers = zeros(self.count, np.uint32)
        runs = list[KeyRun]()
        for column in used:
            is_used[column] = True
        for kind, width in sorted(self._ids):
            ids = self._ids.pop((kind, width)).values
            first = runs[-1].end if runs else 0
            # The provisional number of each of ``ids``.
            given = np.concatenate([np.arange(*each, dtype=np.uint32) for each in self._numbers[kind, width]])
            # The ids were added in sorted parts, which a stable sort merges.
            order = np.argsort(ids, kind="stable")
            text = zeroed(ids.nbytes)
            count = 0
            distinct = np.frombuffer(text, ids.dtype, len(ids))
            fences = list[bytes]()
            # Short blocks, since NumPy holds the interpreter's lock while it selects texts.
            for block in blocks(len(ids), 8 * width):
                places = order[block][is_used[given[order[block]]]]
                part = ids[places]
                if not len(part):
                    continue
                # An id is new if it differs from the one before it. For a block's first id, that is the last one
                # stored.
                is_new = np.concatenate([[count == 0 or part[0] != distinct[count - 1]], part[1:] != part[:-1]])
                numbers[given[places]] = first + count - 1 + np.cumsum(is_new)
                part = part[is_new]
                distinct[count : count + len(part)] = part
                fences += part[-count % KEYS_PER_BLOCK :: KEYS_PER_BLOCK].tolist()
                count += len(part)
            if count:
                untrack(fences)
                runs.append(KeyRun(f"{kind}:", width, first, first + count, text, fences))
        return PackedKeys(runs), numbers


class TextColumn:
    """Some rows of a column of a ``VersionPage``."""

    def __init__(self, column: bytes, rows: Array) -> None:
        pace_thread()
        ends = np.flatnonzero(np.frombuffer(column, np.uint8) == 0)
        self.lengths = np.diff(ends, prepend=-1)[rows] - 1
        self.longest = int(self.lengths.max())
        self._starts = ends[rows] - self.lengths
        self._bytes = np.concatenate([np.frombuffer(column, np.uint8), np.zeros(width_of(self.longest), np.uint8)])

    def text(self, row: int) -> str:
        """Return one of the texts."""
        return self._bytes[self._starts[row] :][: self.lengths[row]].tobytes().decode()

    def padded(self, rows: Array | slice, width: int) -> Array:
        """Return a matrix with the bytes of each of these texts, followed by zeros."""
        matrix: Array = np.lib.stride_tricks.sliding_window_view(self._bytes, width)[self._starts[rows]]
        if self.lengths[rows].min() < width:
            matrix *= np.arange(width) < self.lengths[rows][:, None]
        return matrix


def distinct_rows(*columns: TextColumn) -> tuple[list[list[str]], Array]:
    """Return the distinct rows of some columns, and for each row its place among them."""
    matrix = np.hstack([column.padded(slice(None), max(1, column.longest)) for column in columns])
    _, rows, places = np.unique(matrix.view(f"S{matrix.shape[1]}").ravel(), return_index=True, return_inverse=True)
    return [[column.text(row) for column in columns] for row in rows], places


class GrowingArray:
    """An array that grows, and widens its type as needed."""

    def __init__(self, kind: DTypeLike) -> None:
        self.count = 0
        self._room = np.empty(0, kind)

    @property
    def values(self) -> Array:
        """The values that were added, without a copy."""
        return self._room[: self.count]

    def extend(self, more: Array) -> None:
        """Append values."""
        end = self.count + len(more)
        kind = np.promote_types(self._room.dtype, more.dtype)
        if end > len(self._room) or kind != self._room.dtype:
            before = self.values
            self._room = zeros(2 * end, kind)
            _copy(before, self._room)
        _copy(more, self._room[self.count :])
        self.count = end


def _copy(source: Array, target: Array) -> None:
    """Copy to the start of an array."""
    # NumPy holds the interpreter's lock while it copies texts, but not while it copies bytes.
    if source.dtype.kind == "S":
        source = np.ascontiguousarray(source).view(np.uint8)
        target = target.view(np.uint8)
    target[: len(source)] = source


def mapped(function: Callable[..., Array], kind: DTypeLike, *columns: Array) -> Array:
    """Apply a function to columns block by block, so that its intermediate results stay small."""
    result = zeros(len(columns[0]), kind)
    for block in blocks(len(result)):
        result[block] = function(*(column[block] for column in columns))
    return result


def blocks(count: int, item_bytes: int = 8) -> Iterator[slice]:
    """Yield slices that divide an array into blocks, and give way to checks before each."""
    step = max(1, _BLOCK_BYTES // item_bytes)
    for start in range(0, count, step):
        pace_thread()
        yield slice(start, min(count, start + step))


def zeros(count: int, kind: DTypeLike) -> Array:
    """Return an array in ``zeroed`` memory."""
    return np.frombuffer(zeroed(count * np.dtype(kind).itemsize), kind, count)
