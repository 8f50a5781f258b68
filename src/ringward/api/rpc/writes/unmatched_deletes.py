"""Finds the deletes that can match nothing: no schema version of the tenant admits their rows, and none is stored.

Such a delete is misspelt, and would report a revocation that has not happened. A delete that the latest version admits
costs no read. For any other, the older versions are searched once, and then the stored rows.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable, Iterator
from contextlib import aclosing
from dataclasses import replace
from hashlib import blake2b

from cachetools import LRUCache

from ringward.api.atomic_change import mismatch, unmatched_in_any_version
from ringward.api.rpc.writes.grant_deletes import GrantDeletes
from ringward.api.rpc.writes.write_schemas import WriteSchemas
from ringward.model.errors import NotFound
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.storage.base import Storage
from ringward.storage.matches import has_match
from ringward.storage.reads import AttributeFilter, DataFilter

_MAX_REMEMBERED = 10_000


class UnmatchedDeletes:
    """Judges the deletes of all tenants of a store."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        # Whether any version admits a shape, by a digest of the tenant, its latest version and the shape.
        self._is_admitted: LRUCache[bytes, bool] = LRUCache(_MAX_REMEMBERED)

    async def ensure_none(self, schemas: WriteSchemas, deletes: Iterable[DataFilter]) -> None:
        """Raise NotFound, naming the filter, for the first delete that can match nothing."""
        async with aclosing(self.find(schemas, deletes)) as found:
            async for _, error in found:
                raise error

    async def find(
        self, schemas: WriteSchemas, deletes: Iterable[DataFilter]
    ) -> AsyncGenerator[tuple[DataFilter, NotFound]]:
        """Yield each delete that can match nothing, with the reason."""
        parts = [(where, part, _shape_of(part)) for where in deletes for part in _parts_of(where)]
        grants = GrantDeletes(self._storage, schemas)
        shapes = {shape for _, _, shape in parts}
        suspects = {shape for shape in shapes if mismatch(schemas.names, shape) and not grants.can_match(shape)}
        if not (suspects and (unmatched := await self._in_no_version(schemas, suspects))):
            return
        snapshot = (await self._storage.head(schemas.tenant)).snapshot
        for where, part, shape in parts:
            error = mismatch(schemas.names, part) if shape in unmatched else None
            if error and not await has_match(self._storage, schemas.tenant, snapshot, part):
                yield where, error

    async def _in_no_version(self, schemas: WriteSchemas, shapes: set[DataFilter]) -> set[DataFilter]:
        latest = schemas.tenant, schemas.required.version
        keys = {shape: blake2b(ascii((latest, shape)).encode(), digest_size=16).digest() for shape in shapes}
        is_admitted = {shape: self._is_admitted[key] for shape, key in keys.items() if key in self._is_admitted}
        if unknown := shapes - is_admitted.keys():
            left = await unmatched_in_any_version(self._storage.schemas, schemas.tenant, schemas.names, unknown)
            for shape in unknown:
                is_admitted[shape] = self._is_admitted[keys[shape]] = shape not in left
        return {shape for shape in shapes if not is_admitted[shape]}


def _parts_of(where: DataFilter) -> Iterator[DataFilter]:
    """Yield a filter for each attribute, since each may be of another version."""
    if isinstance(where, AttributeFilter) and where.names:
        yield from (replace(where, names=(name,)) for name in where.names)
    else:
        yield where


def _shape_of(where: DataFilter) -> DataFilter:
    """Return a filter without what a schema says nothing about: the ids, except for the wildcard."""
    if isinstance(where, AttributeFilter):
        return replace(where, entity_ids=())
    if isinstance(where, RelationTuple):
        return where._replace(entity_id="_", subject_id=WILDCARD if where.subject_id == WILDCARD else "_")
    subject_ids = (WILDCARD,) if WILDCARD in where.subject_ids else ("_",) * bool(where.subject_ids)
    return replace(where, entity_ids=(), subject_ids=subject_ids)
