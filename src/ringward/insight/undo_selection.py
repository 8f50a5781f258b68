"""Finds the changes that an undo takes back, and makes sure that the history has all of them."""

from __future__ import annotations

import time
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from hashlib import blake2b

from ringward.engine.plan import Plan
from ringward.insight.bans import ExcludedMembers
from ringward.model.errors import FailedPrecondition, LimitExceeded
from ringward.model.history import SCHEDULE_AUTHOR, Author, HistoryEntry, HistoryFilter, ItemKind
from ringward.model.periods import ALWAYS, text_of_time
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.model.turns import give_way, in_turns
from ringward.model.undo import RowKey, key_of_entry
from ringward.storage.base import HistoryStore, Storage
from ringward.storage.reads import PageRequest

MAX_CHANGES = 250_000
"""The most changes of one undo. The node needs about a kilobyte of memory for each."""

_PAGE_SIZE = 400  # a few milliseconds of the event loop


@dataclass(slots=True)
class CallChanges:
    """The selected changes of one author."""

    since: datetime
    until: datetime
    written: int = 0
    deleted: int = 0


@dataclass(slots=True)
class Selection:
    """The changes of relationships and attributes that match a filter.

    Attributes:
        ids: The ids of their entries.
        first_entries: The oldest selected entry of each row, the newest of these first.
        calls: The newest first.
        other_changes: How many changes match that are not of data.
    """

    ids: set[str] = field(default_factory=set)
    first_entries: dict[RowKey, HistoryEntry] = field(default_factory=dict)
    calls: dict[Author, CallChanges] = field(default_factory=dict)
    other_changes: int = 0
    _digest: blake2b = field(default_factory=lambda: blake2b(digest_size=8))

    @property
    def since(self) -> datetime:
        """The time of the oldest change."""
        return min(call.since for call in self.calls.values())

    @property
    def until(self) -> datetime:
        """The time of the newest change."""
        return max(call.until for call in self.calls.values())

    def add(self, entry: HistoryEntry) -> None:
        """Add an entry that is older than those before it."""
        if entry.kind not in (ItemKind.RELATIONSHIP, ItemKind.ATTRIBUTE):
            self.other_changes += 1
            return
        self.ids.add(entry.id)
        self._digest.update(f"{entry.id} ".encode())
        key = key_of_entry(entry)
        # Removed first, so that the row moves to the end of the order.
        self.first_entries.pop(key, None)
        self.first_entries[key] = entry
        call = self.calls.get(entry.author) or self.calls.setdefault(entry.author, CallChanges(entry.time, entry.time))
        call.since = entry.time
        call.deleted += entry.is_deletion
        call.written += not entry.is_deletion

    def plan_id(self, schema_version: str) -> str:
        """Return a digest of the entries and a schema version."""
        digest = self._digest.copy()
        digest.update(schema_version.encode())
        return digest.hexdigest()


async def select(history: HistoryStore, tenant: str, where: HistoryFilter) -> Selection:
    """Return the changes that callers have made and that match a filter.

    Raises:
        LimitExceeded: There are more than ``MAX_CHANGES``.
    """
    selection = Selection()
    token: str | None = ""
    while token is not None:
        page = await history.read(tenant, where, PageRequest(_PAGE_SIZE, token))
        token = page.next_token or None
        for entry in page.items:
            if entry.author != SCHEDULE_AUTHOR:
                selection.add(entry)
            if len(selection.ids) > MAX_CHANGES:
                raise _too_many(entry.time, selection.until)
        await give_way()
    return selection


def ensure_complete(oldest: datetime, complete_since: datetime | None) -> None:
    """Raise FailedPrecondition if the retention may have removed changes from a time on."""
    if complete_since is not None and oldest < complete_since:
        raise FailedPrecondition(
            f"changes from {text_of_time(oldest)} cannot be undone: the history is complete only since"
            f" {text_of_time(complete_since)}, because of database.history.retention"
        )


async def doubtful_rows(
    storage: Storage, tenant: str, selection: Selection, *, plan: Plan, head: Snapshot, complete_since: datetime | None
) -> set[RowKey]:
    """Return the relationships whose first selected write may have changed the times of a row without entries.

    A relationship is stored without entries if it is older than the history, or is a ban that an erasure has kept. The
    retention also removes the entries of one that has ended.
    """
    first_version, *_ = await storage.schemas.stored_times(tenant)
    has_lost_entries = complete_since is not None and first_version.time < complete_since
    erasures = HistoryFilter(kinds=frozenset({ItemKind.ERASURE}), until=selection.until)
    was_erased = await _has_entry(storage.history, tenant, erasures)
    excluded = ExcludedMembers(plan)
    now = time.time()

    def is_in_doubt(row: RelationTuple, entry: HistoryEntry) -> bool:
        if was_erased and excluded.may_be_ban(row):
            return True
        # Rows that are older than the history have no times. A write without times would have left no entry.
        if not first_version.is_in_history and entry.period != ALWAYS:
            return True
        return has_lost_entries and entry.period.has_ended(now)

    doubtful: set[RowKey] = set()
    async for entries in in_turns(list(selection.first_entries.values()), _PAGE_SIZE):
        writes = {
            entry.item: entry
            for entry in entries
            if isinstance(entry.item, RelationTuple) and not entry.is_deletion and is_in_doubt(entry.item, entry)
        }
        stored = await storage.times.stored_since(tenant, head, list(writes)) if writes else ()
        for (row, entry), since in zip(writes.items(), stored, strict=True):
            # Until garbage collection, the stored row itself shows that the write has created it.
            if since is None or since.is_at_latest or since.time < entry.time:
                doubtful.add(row)
    return doubtful


async def _has_entry(history: HistoryStore, tenant: str, where: HistoryFilter) -> bool:
    page = await history.read(tenant, where, PageRequest(1))
    # The store scans a limited number of entries for each page, so an empty page need not be the last.
    while page.next_token and not page.items:
        page = await history.read(tenant, where, PageRequest(1, page.next_token))
    return bool(page.items)


def _too_many(reached: datetime, newest: datetime) -> LimitExceeded:
    """Return the error for a selection that has passed the limit at an entry of the time ``reached``."""
    message = f"more than {MAX_CHANGES} changes match, which is the limit of one undo"
    if reached == newest:
        return LimitExceeded(f"{message}, and one transaction has made them; restore the rows from an export")
    since = reached + timedelta(microseconds=1)
    return LimitExceeded(
        f"{message}; first undo those since {since.isoformat()}, then those until {reached.isoformat()}"
    )
