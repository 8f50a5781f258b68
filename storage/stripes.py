"""Assigns the keys of a tenant to *stripes*, the units in which PostgreSQL locks them (``postgres/write/locks.py``).

A write that touches few stripes locks only those, and runs beside writes of other stripes. Any other write locks its
whole tenant, unless it only adds relationships. All releases that share a database must assign the same stripes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence, Set
from itertools import chain, product
from zlib import crc32

from ringward.model.tuples import RelationTuple
from ringward.storage.base import AtomicChange
from ringward.storage.reads import AttributeFilter
from ringward.storage.schedule import has_periods

STRIPES = 1000

MAX_STRIPES = 32
"""The most stripes that one write locks exclusively. PostgreSQL makes room for 64 locks per connection."""


def _stripes_of_keys(keys: Iterable[Sequence[str]]) -> Iterator[int]:
    """Yield the stripe of each ``RelationTuple`` or ``EntityAttribute``, from 0 on."""
    return (crc32(text.encode("utf-8", "surrogatepass")) % STRIPES for text in map("\0".join, keys))


def only_adds(change: AtomicChange) -> bool:
    """Return whether a change does nothing but write relationships without times."""
    if change.preconditions or change.deletes or has_periods(change.writes):
        return False
    return not any(each.attributes_written or each.tuples_deleted or each.attributes_deleted for each in change.writes)


def stripes_of(change: AtomicChange) -> Set[int] | None:
    """Return the stripes that a change has to lock; None if it has to lock its tenant.

    It has to if it has a precondition, a filter that does not name what it deletes, or too many stripes. One that only
    adds may have any number of stripes.
    """
    if only_adds(change):
        return set(_stripes_of_keys(change.tuples_written))
    if change.preconditions:
        return None
    keys: list[Iterable[Sequence[str]]] = [changes.keys for changes in change.writes]
    for where in change.deletes:
        if isinstance(where, RelationTuple):
            keys.append([where])
        elif isinstance(where, AttributeFilter) and where.entity_type and where.entity_ids and where.names:
            keys.append(product([where.entity_type], where.entity_ids, where.names))
        else:
            return None
    stripes: set[int] = set()
    for stripe in _stripes_of_keys(chain.from_iterable(keys)):
        stripes.add(stripe)
        if len(stripes) > MAX_STRIPES:
            return None
    return stripes


def joined_stripes(parts: Iterable[Set[int] | None]) -> Set[int] | None:
    """Return the stripes of several changes together, given the result of ``stripes_of`` for each."""
    stripes: set[int] = set()
    for part in parts:
        if part is None:
            return None
        stripes |= part
    return stripes


def exclusive_stripes(stripes: Set[int] | None) -> Set[int] | None:
    """Return the stripes, or None if they are too many to lock exclusively."""
    return stripes if stripes is not None and len(stripes) <= MAX_STRIPES else None
