"""Tells whether a node already has the items of an import.

The rows of the first few entities are read as they are asked about. After that, all rows of the relation or attribute
are read once, and kept as hashes, at about 100 bytes each. Asking for batches of ids would need less memory, but each
batch can cost the node a scan of the tenant.
"""

from __future__ import annotations

import time
from collections import defaultdict

from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.periods import ALWAYS, Period, Relationship
from ringward.model.tuples import RelationTuple
from ringward.model.undo import RowKey
from ringward.schema.dependencies import MemberKind
from ringward.schema.restrictions import member_of
from ringward.tools.client.change_request import PatternChange
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.data_text import DataItem, DataPattern
from ringward.tools.client.pages import read_items

_MAX_LOOKUPS = 100  # for each relation or attribute


class StoredStates:
    """The periods and values that a node had when it was first asked about each. The methods raise CallFailed."""

    def __init__(self, node: NodeClient) -> None:
        self._node = node
        self._states: dict[int, Period | int] = {}
        self._looked_up: defaultdict[MemberKind, set[str]] = defaultdict(set)
        self._read_whole: set[MemberKind] = set()

    def has_key(self, item: DataItem) -> bool:
        """Return whether the item is stored, with any period or value."""
        return self._state(item.key) is not None

    def includes(self, item: DataItem) -> bool:
        """Return whether the item is stored with its value, or holds for all the rest of its time."""
        stored = self._state(item.key)
        if isinstance(stored, Period) and isinstance(item, Relationship):
            rest = item.period._replace(starts_at=max(item.period.starts_at or 0, int(time.time())))
            return stored.union(rest) == stored
        return stored == _state_of(item)

    def is_replaced_by(self, change: PatternChange) -> bool:
        """Return whether a change of exactly named rows deletes one, or gives it another value or end."""

        def alters(item: DataItem) -> bool:
            stored = self._state(item.key)
            if isinstance(stored, Period) and isinstance(item, Relationship):
                return stored.ends_at != item.period.ends_at
            return stored not in (None, _state_of(item))

        deletes = any(self._state(key_named_by(each)) is not None for each in change.delete)
        return deletes or any(map(alters, change.write))

    def _state(self, key: RowKey) -> Period | int | None:
        member = member_of(key)
        known = self._looked_up[member]
        if member not in self._read_whole and key.entity_id not in known:
            only = key.entity_id if len(known) < _MAX_LOOKUPS else ""
            if isinstance(key, EntityAttribute):
                pattern = DataPattern(key.entity_type, attribute=key.name)
            else:
                pattern = DataPattern(key.entity_type, relation=key.relation)
            rows = read_items(self._node, pattern, entity_ids=[only] if only else ())
            self._states.update((hash(each.key), _state_of(each)) for each in rows if each.key.entity_id not in known)
            if only:
                known.add(only)
            else:
                self._read_whole.add(member)
        return self._states.get(hash(key))


def key_named_by(pattern: DataPattern) -> RowKey:
    """Return the key of the one row that a pattern names."""
    if pattern.attribute:
        return EntityAttribute(pattern.entity_type, pattern.entity_id, pattern.attribute)
    return RelationTuple.parse(str(pattern))


def _state_of(item: DataItem) -> Period | int:
    """Return the period of a relationship, or a hash of an attribute."""
    if isinstance(item, Attribute):
        return hash(str(item))  # as text, since NaN does not equal itself
    return ALWAYS if item.period == ALWAYS else item.period  # one object for all permanent ones
