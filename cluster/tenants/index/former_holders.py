"""Keeps the expired rows of the reverse index, for lookups and wide checks at older snapshots."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterator, Sequence

from ringward.cluster.tenants.index.versioned_records import MAX_EXPIRED, untrack
from ringward.engine.records import EntityKey
from ringward.model.snapshot import Snapshot

_DROPPED = ""  # a pseudo-entity, with the newest transaction among a key's rows that were dropped for MAX_EXPIRED
_KEY_BYTES = 330  # a key without its characters, its place in the table, and an empty dict
_ROW_BYTES = 100
_KEYS_PER_STEP = 500


class FormerHolders(OrderedDict[str, dict[EntityKey, int]]):
    """Maps a ``holders_key`` to the entities that lost its subject, each with the last transaction that removed it.

    Args:
        sizes: The bytes of each entity type, which this keeps up to date. A type that is missing there is not counted.
    """

    def __init__(self, sizes: dict[str, int]) -> None:
        super().__init__()
        self._sizes = sizes
        self._rows = 0
        self._dropped = -1  # the newest transaction of any evicted key

    def since(self, snapshot: Snapshot, key: str) -> Sequence[EntityKey] | None:
        """Return the entities whose loss of the subject a snapshot may not see; None if some were dropped."""
        if self._dropped >= snapshot.xmin:
            return None
        if key not in self:
            return ()
        entities = [entity for entity, expired in self[key].items() if expired >= snapshot.xmin]
        return None if _DROPPED in entities else entities

    def add(self, key: str, entity: EntityKey, expired: int, *, max_rows: int) -> None:
        """Add a row, and evict the least recently changed keys beyond ``max_rows``."""
        # Remove the key and insert it again, which moves it to the end of the eviction order.
        rows = self._remove(key)
        rows[entity] = max(expired, rows.get(entity, 0))
        if len(rows) > MAX_EXPIRED:
            # Fold the oldest row into the _DROPPED marker, so that snapshots that need it get "unknown".
            oldest = min(filter(None, rows), key=rows.__getitem__)
            rows[_DROPPED] = max(rows.pop(oldest), rows.get(_DROPPED, 0))
        untrack(rows)
        self[key] = rows
        self._count(key, rows, 1)
        while self._rows > max_rows:
            self._dropped = max(self._dropped, *self._remove(next(iter(self))).values())
        untrack(self)

    def forget(self, entity_type: str) -> Iterator[None]:
        """Remove the rows of a type, in steps of about a millisecond."""
        for number, key in enumerate(list(dict.keys(self)), 1):
            if _type_of(key) == entity_type:
                self._remove(key)
            if not number % _KEYS_PER_STEP:
                yield

    def _remove(self, key: str) -> dict[EntityKey, int]:
        rows = self.pop(key, None)
        if rows is None:
            return {}
        self._count(key, rows, -1)
        return rows

    def _count(self, key: str, rows: dict[EntityKey, int], sign: int) -> None:
        self._rows += sign * len(rows)
        entity_type = _type_of(key)
        if entity_type in self._sizes:
            self._sizes[entity_type] += sign * (_KEY_BYTES + len(key) + _ROW_BYTES * len(rows) + sum(map(len, rows)))


def _type_of(key: str) -> str:
    """Return the entity type in a ``holders_key``: "document" for "@document#viewer@user:user:1"."""
    return key[1 : key.index("#")]
