"""Represents sets of subjects as integers, so that combining two sets of 20 000 takes a microsecond.

Each subject gets a bit when it is first met. A negative integer has infinitely many bits set, so it includes all
subjects that have no bit yet: ``-1`` is everyone, and ``~bits`` is the complement.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from operator import invert

from ringward.engine.lookup.equations import STRANGER, SubjectIds
from ringward.engine.lookup.solver import SetAlgebra
from ringward.model.errors import LimitExceeded

MAX_SUBJECTS = 1_000_000

BitExtent = tuple[int, int]
"""The subjects that are certainly allowed, and those that possibly are."""


class SubjectBits:
    """The bits of the subjects of one type."""

    def __init__(self) -> None:
        self._numbers: dict[str, int] = {}
        self._ids: list[str] = []

    @property
    def algebra(self) -> SetAlgebra[int]:
        """The operations for the solver."""
        return SetAlgebra(self.convert, _union, _intersection, invert)

    @property
    def set_bytes(self) -> int:
        """The approximate size of the largest possible set."""
        return len(self._ids) // 8

    def of(self, ids: Iterable[str]) -> int:
        """Return the set of these subjects, and assign bits to new ones.

        Raises:
            LimitExceeded: There are more than ``MAX_SUBJECTS``.
        """
        bits = 0
        for subject_id in ids:
            number = self._numbers.get(subject_id)
            if number is None:
                if len(self._ids) >= MAX_SUBJECTS:
                    raise LimitExceeded(f"there are more than {MAX_SUBJECTS} subjects")
                number = self._numbers[subject_id] = len(self._ids)
                self._ids.append(subject_id)
            bits |= 1 << number
        return bits

    def ids(self, bits: int) -> Iterator[str]:
        """Yield the subjects of a finite set, or only STRANGER for an infinite one."""
        if bits < 0:
            yield STRANGER
        while bits > 0:
            lowest = bits & -bits
            yield self._ids[lowest.bit_length() - 1]
            bits ^= lowest

    def all_ids(self, bits: int) -> set[str]:
        """Return the subjects of a finite set. For a large set, that is much quicker than exhausting ``ids``."""
        return {one for one, bit in zip(self._ids, reversed(f"{bits:b}"), strict=False) if bit == "1"}

    def convert(self, subjects: SubjectIds) -> int:
        """Return a set that may be infinite, otherwise as ``of``."""
        # Examples follow the order of the bits, which must not depend on hashes.
        bits = self.of(sorted(subjects.ids))
        return ~bits if subjects.is_complement else bits


def _union(sets: Sequence[int]) -> int:
    result = 0
    for bits in filter(None, sets):
        result = result | bits if result else bits  # ``0 | bits`` would copy a set that is merely inherited
    return result


def _intersection(sets: Sequence[int]) -> int:
    result = -1
    for bits in sets:
        if bits != -1:
            result = bits if result == -1 else result & bits
    return result
