"""Assigns the keys of a tenant to *stripes*, the units in which PostgreSQL locks them (``postgres/write/locks.py``).

A write that touches few stripes locks only those, and runs beside writes of other stripes. Any other write locks its
whole tenant. So an import sorts its rows into *bands* of neighbouring stripes, and sends batches of one band each.

All releases that share a database must assign the same stripes. The bands are only an optimization.
"""

from __future__ import annotations

from collections.abc import Sequence
from zlib import crc32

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
