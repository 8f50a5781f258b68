"""Tells whether a node already has the items of an import.

The stored rows of each relation or attribute are read once, and kept as hashes, at about 100 bytes each. Asking for
batches of ids would need less memory, but each batch can cost the node a scan of the tenant.
"""

from __future__ import annotations

import time
from collections.abc import Iterator

from ringward.model.attributes import Attribute
from ringward.model.periods import ALWAYS, Period, Relationship
from ringward.schema.dependencies import MemberKind
from ringward.schema.restrictions import member_of
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.data_text import DataItem, DataPattern
from ringward.tools.client.pages import PAGE_SIZE, read_items


def read_member(
    node: NodeClient, member: MemberKind, *, is_attribute: bool, page_size: int = PAGE_SIZE
) -> Iterator[DataItem]:
    """Yield the stored rows of a relation or attribute."""
    entity_type, name = member
    pattern = DataPattern(entity_type, attribute=name) if is_attribute else DataPattern(entity_type, relation=name)
    return read_items(node, pattern, page_size=page_size)


class StoredStates:
    """The periods and values that a node has. The methods raise CallFailed."""

    def __init__(self, node: NodeClient) -> None:
        self._node = node
        self._stored: dict[MemberKind, dict[int, Period | int]] = {}

    def has_key(self, item: DataItem) -> bool:
        """Return whether the item is stored, with any period or value."""
        return self._state(item) is not None

    def includes(self, item: DataItem) -> bool:
        """Return whether the item is stored with its value, or holds for all the rest of its time."""
        stored = self._state(item)
        if isinstance(stored, Period) and isinstance(item, Relationship):
            rest = item.period._replace(starts_at=max(item.period.starts_at or 0, int(time.time())))
            return stored.union(rest) == stored
        return stored == _state_of(item)

    def _state(self, item: DataItem) -> Period | int | None:
        member = member_of(item)
        if member not in self._stored:
            rows = read_member(self._node, member, is_attribute=isinstance(item, Attribute))
            self._stored[member] = {hash(each.key): _state_of(each) for each in rows}
        return self._stored[member].get(hash(item.key))


def _state_of(item: DataItem) -> Period | int:
    """Return the period of a relationship, or a hash of an attribute."""
    if isinstance(item, Attribute):
        return hash(str(item))  # as text, since NaN does not equal itself
    return ALWAYS if item.period == ALWAYS else item.period  # one object for all permanent ones
