"""Assigns the keys of a tenant to *stripes*, the units in which PostgreSQL locks them (``postgres/write/locks.py``).

A write that touches few stripes locks only those, and runs beside writes of other stripes. Any other write locks its
whole tenant. So an import sorts its rows into *bands* of neighbouring stripes, and sends batches of one band each.

All releases that share a database must assign the same stripes. The bands are only an optimization.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence, Set
from itertools import chain, product
from zlib import crc32

from ringward.model.tuples import RelationTuple
from ringward.storage.base import AtomicChange
from ringward.storage.reads import AttributeFilter

STRIPES = 1000

MAX_STRIPES = 32
"""The most stripes that one write locks. PostgreSQL makes room for 64 locks per connection, tables included."""

BANDS = STRIPES // MAX_STRIPES + 1


def stripe_of(key: Sequence[str]) -> int:
    """Return the stripe of a ``RelationTuple`` or an ``EntityAttribute``, from 0 on."""
    return crc32("\0".join(key).encode(errors="surrogatepass")) % STRIPES


def band_of(key: Sequence[str]) -> int:
    """Return the band of a key, from 0 on; a band has at most ``MAX_STRIPES`` stripes."""
    return stripe_of(key) % BANDS


def stripes_of(change: AtomicChange) -> Set[int] | None:
    """Return the stripes that a change has to lock; None if it has to lock its tenant.

    It has to if it has a precondition, a filter that does not name what it deletes, or too many stripes.
    """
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
    for key in chain.from_iterable(keys):
        stripes.add(stripe_of(key))
        if len(stripes) > MAX_STRIPES:
            return None
    return stripes


def joined_stripes(parts: Iterable[Set[int] | None]) -> Set[int] | None:
    """Return the result of ``stripes_of`` for several changes together, given that for each."""
    stripes: set[int] = set()
    for part in parts:
        if part is None:
            return None
        stripes |= part
    return stripes if len(stripes) <= MAX_STRIPES else None
