"""Compares two large, unordered sets of relationships and attributes in little memory.

Items are hashed into buckets, and only the XOR of each bucket's hashes is kept. If buckets differ, both sides are read
once more, and the items of those buckets are compared one by one.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import batched

from ringward.model.attributes import Attribute
from ringward.tools.client.data_text import DataItem

_BUCKETS = 1 << 14
_MAX_ITEMS = 50_000  # about how many items of one side are held in memory

ReadItems = Callable[[], Iterable[DataItem]]


@dataclass(frozen=True, slots=True)
class SetComparison:
    """The result of comparing two sets.

    Attributes:
        count: The number of items in the first set.
        missing: The items that only the first set has.
        surplus: The items that only the second set has.
        is_complete: False if there are so many differences that only some of them were looked for.
    """

    count: int
    missing: Sequence[DataItem] = ()
    surplus: Sequence[DataItem] = ()
    is_complete: bool = True

    @property
    def is_equal(self) -> bool:
        """Whether both have the same items."""
        return not (self.missing or self.surplus)


def compare(first: ReadItems, second: ReadItems, *, finds_all: bool = False) -> SetComparison:
    """Compare the items that two functions read.

    Each may be called several times, and must read the same items each time.

    Args:
        finds_all: Whether to read on until all differences are found, however many there are.
    """
    count, ours = _fingerprints(first())
    count_of_second, theirs = _fingerprints(second())
    if ours == theirs:
        return SetComparison(count)
    differing = [bucket for bucket in range(_BUCKETS) if ours[bucket] != theirs[bucket]]
    # Buckets fill about evenly, so this many of them hold _MAX_ITEMS.
    max_buckets = max(1, _MAX_ITEMS * _BUCKETS // max(count, count_of_second, 1))
    missing: list[DataItem] = []
    surplus: list[DataItem] = []
    for chosen in batched(differing if finds_all else differing[:max_buckets], max_buckets, strict=False):
        here = _items_in(first(), frozenset(chosen))
        there = _items_in(second(), frozenset(chosen))
        missing += (item for key, item in here.items() if key not in there)
        surplus += (item for key, item in there.items() if key not in here)
    return SetComparison(count, missing, surplus, is_complete=finds_all or len(differing) <= max_buckets)


def _fingerprints(items: Iterable[DataItem]) -> tuple[int, array[int]]:
    """Return the number of items, and the XOR of the hashes in each bucket."""
    found = array("q", bytes(8 * _BUCKETS))
    count = 0
    for count, item in enumerate(items, 1):  # noqa: B007 - the last number counts
        digest = hash(_key(item))
        found[digest % _BUCKETS] ^= digest
    return count, found


def _items_in(items: Iterable[DataItem], buckets: frozenset[int]) -> dict[object, DataItem]:
    return {key: item for item in items if hash(key := _key(item)) % _BUCKETS in buckets}


def _key(item: DataItem) -> object:
    """Return the key by which items are compared, which has a value's repr since NaN does not equal itself."""
    return (*item.key, item.value.kind, repr(item.value.value)) if isinstance(item, Attribute) else item
