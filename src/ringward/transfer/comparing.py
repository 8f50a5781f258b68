"""Compares two large sets of relationships and attributes that come in any order, in little memory.

Items are divided by their hashes among buckets, and of each bucket only the hashes' XOR is kept. Where the buckets of
both sides differ, both are read once more, and what belongs to those buckets is compared item by item.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from ringward.model.attributes import Attribute
from ringward.node_access.data_text import DataItem

_BUCKETS = 1 << 14
_MAX_ITEMS = 50_000  # kept of one side

ReadItems = Callable[[], Iterable[DataItem]]


@dataclass(frozen=True, slots=True)
class SetComparison:
    """What came of comparing two sets.

    count: of the items of the first. missing: what only the first has; surplus: what only the second has. is_complete:
    False if there are so many differences that only a part of them was looked for.
    """

    count: int
    missing: Sequence[DataItem] = ()
    surplus: Sequence[DataItem] = ()
    is_complete: bool = True

    @property
    def is_equal(self) -> bool:
        """Whether both have the same items."""
        return not (self.missing or self.surplus)


def compare(first: ReadItems, second: ReadItems) -> SetComparison:
    """Compare what two functions read; both may be called twice and must read the same then."""
    count, ours = _fingerprints(first())
    count_of_second, theirs = _fingerprints(second())
    if ours == theirs:
        return SetComparison(count)
    differing = [bucket for bucket in range(_BUCKETS) if ours[bucket] != theirs[bucket]]
    max_buckets = max(1, _MAX_ITEMS * _BUCKETS // max(count, count_of_second, 1))
    chosen = frozenset(differing[:max_buckets])
    here = _items_in(first(), chosen)
    there = _items_in(second(), chosen)
    return SetComparison(
        count,
        missing=[item for key, item in here.items() if key not in there],
        surplus=[item for key, item in there.items() if key not in here],
        is_complete=len(chosen) == len(differing),
    )


def _fingerprints(items: Iterable[DataItem]) -> tuple[int, array[int]]:
    """How many items there are, and the XOR of the hashes in each bucket."""
    found = array("q", bytes(8 * _BUCKETS))
    count = 0
    for count, item in enumerate(items, 1):  # noqa: B007 - the last number counts
        digest = hash(_key(item))
        found[digest % _BUCKETS] ^= digest
    return count, found


def _items_in(items: Iterable[DataItem], buckets: frozenset[int]) -> dict[object, DataItem]:
    return {key: item for item in items if hash(key := _key(item)) % _BUCKETS in buckets}


def _key(item: DataItem) -> object:
    """What two equal items have in common; for a value its repr, as a NaN does not equal itself."""
    return (*item.key, item.value.kind, repr(item.value.value)) if isinstance(item, Attribute) else item
