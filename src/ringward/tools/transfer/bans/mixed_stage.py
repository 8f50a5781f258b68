"""Writes the second stage of an import in one transaction; see ``mixed_change.py``."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import cast

from ringward.model.attributes import Attribute
from ringward.tools.client.change_request import PatternChange
from ringward.tools.transfer.bans.mixed_change import MAX_ROWS, MixedChange
from ringward.tools.transfer.bans.stored_states import StoredStates
from ringward.tools.transfer.batches import chunks_of
from ringward.tools.transfer.importing import BATCH_SIZE, ProgressLog
from ringward.tools.transfer.journal import BatchJournal
from ringward.tools.transfer.plain_rows import BlockSource
from ringward.tools.transfer.source import Row, RowRules, Writable

_FEW_ROWS = 10_000  # writing so many again takes about a second, and reading the stored ones may take longer


class MixedStage:
    """The transaction of one import.

    Args:
        journal: As for ``import_rows``.
        also: Further items of the transaction, which ``change`` expects.

    Attributes:
        is_committed: Whether the transaction is written.
    """

    def __init__(
        self, change: MixedChange, *, journal: BatchJournal | None = None, also: Sequence[Writable] = ()
    ) -> None:
        self.change = change
        self.is_committed = False
        self._journal = journal
        self._also = also
        self._stored = StoredStates(change.node)

    def replaces(self, change: PatternChange) -> bool:
        """Return whether a row with a condition replaced anything when it was first asked about."""
        return not self.change.allows_split and self._stored.is_replaced_by(change)

    def commit(self, source: BlockSource, rules: RowRules, log: ProgressLog, part: str) -> None:
        """Write the rows after the log's position.

        The log gets their number, but keeps its position. It raises as ``MixedChange.commit``.
        """
        position = log.progress.position
        earlier = self._journal.earlier_rows(part) if self._journal else None
        written = 0
        refused: list[tuple[Row, str]] = []  # in the batches of earlier runs

        def unsent() -> Iterator[Row]:
            nonlocal written
            for chunk in chunks_of(source.blocks(position, BATCH_SIZE), rules, size=BATCH_SIZE, earlier=earlier):
                written += chunk.written_before + chunk.size
                refused.extend(chunk.rejected)
                yield from chunk.rows

        needed = self._without_stored(unsent()) if self.change.size > _FEW_ROWS else unsent()
        rows = [*islice(needed, MAX_ROWS + 1)]
        if items := [*self._also, *(cast("Writable", item) for row in rows for item in row.items)]:
            token = self.change.commit(items)
            if self._journal:
                self._journal.record(rows, [token], {}, part=part)
        log.settle(position, written, refused, source.columns)
        self.is_committed = True

    def _without_stored(self, rows: Iterable[Row]) -> Iterator[Row]:
        """Yield the rows that change something, so that a large file can be imported again."""
        replaced: set[object] = set()  # the attributes with a new value, after which the stored one is a change too

        def changes(item: Writable) -> bool:
            if isinstance(item, PatternChange):
                return self.replaces(item) or not all(map(self._stored.has_key, item.write))
            is_replaced = isinstance(item, Attribute) and self.change.key_of(item) in replaced
            return is_replaced or not self._stored.includes(item)

        for row in rows:
            if any(changes(cast("Writable", item)) for item in row.items):
                replaced.update(self.change.key_of(item) for item in row.items if isinstance(item, Attribute))
                yield row
