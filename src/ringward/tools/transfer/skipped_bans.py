"""Finds the bans that an earlier run of an import has written, and that are no longer stored as it wrote them.

Here a *ban* is any relationship or attribute whose absence can allow more, judged by the schema alone: the rows that
would make it deny something may come later in the file.

The stored rows of each such relation or attribute are read once, and kept as hashes, at about 100 bytes each. Asking
for batches of ids would need less memory, but each batch can cost the node a scan of the tenant.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Sequence

from ringward.model.attributes import Attribute
from ringward.model.periods import ALWAYS, Period, Relationship
from ringward.model.undo import RowKey
from ringward.schema.compiled import CompiledSchema
from ringward.schema.dependencies import MemberKind
from ringward.schema.restrictions import Restrictions, is_default, member_of
from ringward.tools.client.change_request import PatternChange
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.data_text import DataItem, DataPattern
from ringward.tools.client.pages import read_items
from ringward.tools.transfer.source import Row, has_ended


class SkippedBans:
    """Compares the bans among some rows with the node's data.

    Args:
        schema: The tenant's latest schema. If that is unknown, every item counts as a ban.

    Attributes:
        gone: The bans that are not stored.
        changed: Those that are stored with another value, or for a shorter time.
    """

    def __init__(self, node: NodeClient, schema: CompiledSchema | None) -> None:
        self.gone: dict[RowKey, DataItem] = {}
        self.changed: dict[RowKey, DataItem] = {}
        self._node = node
        self._exclusions = Restrictions(schema) if schema else None
        self._stored: dict[MemberKind, dict[int, Period | int]] = {}

    def compare(self, rows: Iterable[Row]) -> None:
        """Compare rows, which are in the order of their file; raise CallFailed if the node cannot be asked."""
        for group in _groups_of(rows):
            for item in filter(self._may_deny, group):
                # The condition of a grant that was revoked denies nothing.
                if self._may_deny(group[0]) or self._stored_state(group[0]) is not None:
                    self._compare(item)

    def _may_deny(self, item: DataItem) -> bool:
        return self._exclusions is None or self._exclusions.may_deny(member_of(item))

    def _compare(self, item: DataItem) -> None:
        stored = self._stored_state(item)
        if isinstance(item, Attribute):  # its last value counts
            self.gone.pop(item.key, None)
            self.changed.pop(item.key, None)
        if has_ended(item):
            return
        if stored is None:
            if not is_default(item):
                self.gone[item.key] = item
        elif not _includes(stored, item):
            self.changed[item.key] = item

    def _stored_state(self, item: DataItem) -> Period | int | None:
        """Return ``_state_of`` the stored item with the same key; None if there is none."""
        member = member_of(item)
        if member not in self._stored:
            entity_type, name = member
            is_attribute = isinstance(item, Attribute)
            pattern = (
                DataPattern(entity_type, attribute=name) if is_attribute else DataPattern(entity_type, relation=name)
            )
            self._stored[member] = {hash(each.key): _state_of(each) for each in read_items(self._node, pattern)}
        return self._stored[member].get(hash(item.key))


def _groups_of(rows: Iterable[Row]) -> Iterator[Sequence[DataItem]]:
    """Yield each item alone, but a relationship with a condition together with the items that store the condition."""
    for row in rows:
        for item in row.items:
            if isinstance(item, PatternChange):
                yield item.write
            elif isinstance(item, Relationship | Attribute):
                yield (item,)


def _state_of(item: DataItem) -> Period | int:
    """Return the period of a relationship, or a hash of an attribute."""
    if isinstance(item, Attribute):
        return hash(str(item))  # as text, since NaN does not equal itself
    return ALWAYS if item.period == ALWAYS else item.period  # one object for all permanent ones


def _includes(stored: Period | int, item: DataItem) -> bool:
    """Return whether a stored item has the value of an imported one, or holds for all the rest of its time."""
    if isinstance(stored, Period) and isinstance(item, Relationship):
        rest = item.period._replace(starts_at=max(item.period.starts_at or 0, int(time.time())))
        return stored.union(rest) == stored
    return stored == _state_of(item)
