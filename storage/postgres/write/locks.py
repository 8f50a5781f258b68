"""Orders writes by advisory locks, which a transaction takes before it gets its id.

A writer locks what it will change, gets its id, changes rows, and releases the locks by committing. So if two writers
change the same thing, the second gets its id only after the first has committed, and ids order all transactions that
depend on each other. Snapshots, the change feed and the order of rows rely on it (docs/adr/0008). Writes are also
serialisable, and cannot deadlock, since locks are taken in ascending order.

Locks are striped, since the server's table of locks is limited (``storage/stripes.py``). A writer of a few stripes
takes a shared lock on the tenant, and locks those stripes. Any other locks the tenant.

A writer that only adds relationships takes shared locks on its stripes, however many they are, as long as the server
has room for them (``ringward.lock``). Two such writers don't depend on each other unless they add the same new row. The
one that comes second then fails, and tries again.
"""

from __future__ import annotations

from collections.abc import Sequence, Set
from functools import lru_cache
from hashlib import blake2b
from typing import NamedTuple

_SCHEMAS = 1001
_PLACES = 1024  # the lock numbers of one tenant: for itself, its stripes and its schemas


class Locks(NamedTuple):
    """Keys of advisory locks in ascending order, and how many of the first ones are shared."""

    keys: Sequence[int]
    shared: int = 0


NO_LOCKS = Locks(())


def locks_on_stripes(tenant: str, stripes: Set[int] | None, *, is_shared: bool = False) -> Locks:
    """Return the locks for a result of ``stripes_of``."""
    if stripes is None:
        return locks_on_tenant(tenant)
    first = _first_number(tenant)
    keys = [first, *[first + 1 + stripe for stripe in sorted(stripes)]]
    return Locks(keys, len(keys) if is_shared else 1)


def locks_on_tenant(tenant: str) -> Locks:
    """Return the lock for changes to anything of a tenant."""
    return Locks([_first_number(tenant)])


def locks_on_schemas(tenant: str) -> Locks:
    """Return the lock for writing schema versions."""
    return Locks([_first_number(tenant) + _SCHEMAS])


def locks_on_tenant_and_schemas(tenant: str) -> Locks:
    """Return the locks for a schema version that changes data too."""
    return Locks([_first_number(tenant), _first_number(tenant) + _SCHEMAS])


def lock_statement(locks: Locks, *first: str) -> str:
    """Return SQL that takes the locks in order, until the transaction ends; empty if there are none.

    It has no parameters, so that it can be sent together with BEGIN.

    Args:
        first: SQL for locks to take before these.
    """
    own = [f"ringward.lock('{{{','.join(map(str, locks.keys))}}}', {locks.shared:d}, true)"] if locks.keys else []
    return f"SELECT {', '.join([*first, *own])}" if own else ""


@lru_cache(1024)
def _first_number(tenant: str) -> int:
    digest = blake2b(tenant.encode(errors="surrogatepass"), digest_size=8, person=b"ringward").digest()
    return int.from_bytes(digest, signed=True) // _PLACES * _PLACES
