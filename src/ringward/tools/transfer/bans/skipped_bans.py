"""Finds the bans that an earlier run of an import has written, and that are no longer stored as it wrote them.

Here a *ban* is any relationship or attribute whose absence can allow more, judged by the schema alone: the rows that
would make it deny something may come later in the file.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from ringward.model.attributes import Attribute
from ringward.model.periods import Relationship
from ringward.model.undo import RowKey
from ringward.schema.compiled import CompiledSchema
from ringward.schema.restrictions import Restrictions, is_default, member_of
from ringward.tools.client.change_request import PatternChange
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.data_text import DataItem
from ringward.tools.transfer.bans.stored_states import StoredStates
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
        self._bans = Restrictions(schema).stored_bans() if schema else None
        self._stored = StoredStates(node)

    def compare(self, rows: Iterable[Row]) -> None:
        """Compare rows, which are in the order of their file; raise CallFailed if the node cannot be asked."""
        for group in _groups_of(rows):
            for item in filter(self._may_deny, group):
                # The condition of a grant that was revoked denies nothing.
                if self._may_deny(group[0]) or self._stored.has_key(group[0]):
                    self._compare(item)

    def _may_deny(self, item: DataItem) -> bool:
        return self._bans is None or member_of(item) in self._bans

    def _compare(self, item: DataItem) -> None:
        if isinstance(item, Attribute):  # its last value counts
            self.gone.pop(item.key, None)
            self.changed.pop(item.key, None)
        if has_ended(item):
            return
        if not self._stored.has_key(item):
            if not is_default(item):
                self.gone[item.key] = item
        elif not self._stored.includes(item):
            self.changed[item.key] = item


def _groups_of(rows: Iterable[Row]) -> Iterator[Sequence[DataItem]]:
    """Yield each item alone, but a relationship with a condition together with the items that store the condition."""
    for row in rows:
        for item in row.items:
            if isinstance(item, PatternChange):
                yield item.write
            elif isinstance(item, Relationship | Attribute):
                yield (item,)
