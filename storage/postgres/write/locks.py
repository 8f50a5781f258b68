"""Orders writes by advisory locks, which a transaction takes before it gets its id.

A writer locks what it will change, gets its id, changes rows, and releases the locks by committing. So if two writers
change the same thing, the second gets its id only after the first has committed, and ids order all transactions that
depend on each other. Snapshots, the change feed and the order of rows rely on it (docs/adr/0008). Writes are also
serialisable, and cannot deadlock, since locks are taken in ascending order.

Locks are striped, since the server's table of locks is limited: the tuples and attributes of a tenant share a fixed
number of *stripes*, by hash. A writer of a few keys takes a shared lock on the tenant, and locks their stripes; a
writer of many keys, or by a filter that may match others, locks the tenant.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from hashlib import blake2b
from itertools import product
from typing import NamedTuple

from ringward.model.attributes import EntityAttribute
from ringward.model.tuples import RelationTuple
from ringward.storage.base import AtomicChange, Changeset
from ringward.storage.reads import AttributeFilter
from ringward.storage.stripes import MAX_STRIPES, stripe_of

_SCHEMAS = 1001
_PLACES = 1024  # the lock numbers of one tenant: for itself, its stripes and its schemas


class Locks(NamedTuple):
    """Keys of advisory locks in ascending order, and which of them are shared."""

    keys: Sequence[int]
    shared: Sequence[bool]


NO_LOCKS = Locks((), ())


def locks_on_keys(tenant: str, changesets: Sequence[Changeset]) -> Locks:
    """Return the locks for a write of these changesets."""
    stripes: set[int] = set()
    for changes in changesets:
        for key in changes.keys:
            stripes.add(stripe_of(key))
            if len(stripes) > MAX_STRIPES:
                return locks_on_tenant(tenant)
    first = _first_number(tenant)
    return Locks([first, *(first + 1 + stripe for stripe in sorted(stripes))], [True, *(False for _ in stripes)])


def locks_on_change(tenant: str, change: AtomicChange) -> Locks:
    """Return the locks for a change: on keys if it has no precondition, and its filters name what they delete."""
    tuples = [where for where in change.deletes if isinstance(where, RelationTuple)]
    named = [
        where
        for where in change.deletes
        if isinstance(where, AttributeFilter)
        and where.entity_type
        and 0 < len(where.entity_ids) * len(where.names) <= MAX_STRIPES
    ]
    if change.preconditions or len(tuples) + len(named) < len(change.deletes):
        return locks_on_tenant(tenant)
    attributes = [
        EntityAttribute(where.entity_type, *key) for where in named for key in product(where.entity_ids, where.names)
    ]
    return locks_on_keys(tenant, [*change.writes, Changeset(tuples_deleted=tuples, attributes_deleted=attributes)])


def locks_on_tenant(tenant: str) -> Locks:
    """Return the lock for changes to anything of a tenant."""
    return Locks([_first_number(tenant)], [False])


def locks_on_schemas(tenant: str) -> Locks:
    """Return the lock for writing schema versions."""
    return Locks([_first_number(tenant) + _SCHEMAS], [False])


def lock_statement(locks: Locks, *first: str) -> str:
    """Return SQL that takes the locks in order, until the transaction ends; empty if there are none.

    It has no parameters, so that it can be sent together with BEGIN.

    Args:
        first: SQL for locks to take before these.
    """
    calls = [
        f"pg_advisory_xact_lock_shared({key:d})" if is_shared else f"pg_advisory_xact_lock({key:d})"
        for key, is_shared in zip(*locks, strict=True)
    ]
    return f"SELECT {', '.join([*first, *calls])}" if calls else ""


@lru_cache(1024)
def _first_number(tenant: str) -> int:
    digest = blake2b(tenant.encode(errors="surrogatepass"), digest_size=8, person=b"ringward").digest()
    return int.from_bytes(digest, signed=True) // _PLACES * _PLACES
