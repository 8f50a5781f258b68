"""Keeps the expired rows of the reverse index, so that wide checks with old snap tokens find former ancestors."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Sequence

from ringward.cluster.invoker.index.versioned_records import MAX_EXPIRED, untrack
from ringward.engine.records import EntityKey
from ringward.model.snapshot import Snapshot

_DROPPED = ""  # stands for the entities that did not fit
_KEY_BYTES = 330  # a key without its characters, its place in the table, and an empty dict
_ROW_BYTES = 100


class FormerHolders(OrderedDict[str, dict[EntityKey, int]]):
    """By ``holders_key``: the entities that lost the subject, each with the last transaction that removed it."""

    def __init__(self) -> None:
        super().__init__()
        self._rows = 0
        self._dropped = -1  # the newest transaction of any evicted key

    def since(self, snapshot: Snapshot, key: str) -> Sequence[EntityKey] | None:
        """The entities whose loss a snapshot may not see; None if some of them were dropped."""
        if self._dropped >= snapshot.xmin:
            return None
        if key not in self:
            return ()
        entities = [entity for entity, expired in self[key].items() if expired >= snapshot.xmin]
        return None if _DROPPED in entities else entities

    def add(self, key: str, entity: EntityKey, expired: int, *, max_rows: int) -> int:
        """Add a row, and evict the keys that were changed longest ago; returns the change of memory in bytes."""
        freed = self._bytes(key)
        rows = self[key] = self.pop(key, {})
        self._rows -= len(rows)
        rows[entity] = max(expired, rows.get(entity, 0))
        if len(rows) > MAX_EXPIRED:
            oldest = min(filter(None, rows), key=rows.__getitem__)
            rows[_DROPPED] = max(rows.pop(oldest), rows.get(_DROPPED, 0))
        self._rows += len(rows)
        untrack(rows)
        added = self._bytes(key)
        while self._rows > max_rows:
            freed += self._bytes(next(iter(self)))
            _, rows = self.popitem(last=False)
            self._rows -= len(rows)
            self._dropped = max(self._dropped, *rows.values())
        untrack(self)
        return added - freed

    def _bytes(self, key: str) -> int:
        rows = self.get(key)
        return _KEY_BYTES + len(key) + _ROW_BYTES * len(rows) + sum(map(len, rows)) if rows else 0
