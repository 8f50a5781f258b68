"""Finds the changes that an undo takes back, and makes sure that the history has all of them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from hashlib import blake2b

from ringward.cluster.invoker.invoker import Invoker
from ringward.insight.bans import ExcludedMembers
from ringward.insight.moments import version_at
from ringward.model.errors import FailedPrecondition, LimitExceeded, SnapshotExpired
from ringward.model.history import SCHEDULE_AUTHOR, Author, HistoryEntry, HistoryFilter, ItemKind
from ringward.model.periods import ALWAYS, Period, text_of_time
from ringward.model.tuples import RelationTuple
from ringward.model.turns import give_way, in_turns
from ringward.model.undo import RowKey, key_of_entry
from ringward.storage.base import HistoryStore, Storage, newest_entry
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
class SelectedChanges:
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


async def select(history: HistoryStore, tenant: str, where: HistoryFilter) -> SelectedChanges:
    """Return the changes that callers have made and that match a filter.

    Raises:
        LimitExceeded: There are more than ``MAX_CHANGES``.
    """
    selection = SelectedChanges()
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
            f" {text_of_time(complete_since)}, because of database.history.retention or a change by SQL"
        )


async def possible_gaps(storage: Storage, tenant: str, where: HistoryFilter, selection: SelectedChanges) -> list[str]:
    """Return a warning for each reason why changes that match a filter may have lost their entries."""
    warnings = []
    watermark = await storage.history.complete_since()
    if watermark and where.since is None:
        versions = await storage.schemas.stored_times(tenant)
        if any(version.time < watermark for version in versions):
            warnings.append(
                f"The history is incomplete before {text_of_time(watermark)}. If this request id was used before then,"
                " the undo takes back only the later calls, which can allow more than was ever allowed."
            )
    erasures = HistoryFilter(kinds=frozenset({ItemKind.ERASURE}), since=where.since or selection.since)
    if erasure := await newest_entry(storage.history, tenant, erasures):
        warnings.append(
            f"A subject was erased since, last at {text_of_time(erasure.time)}. If these calls deleted a ban of that"
            " subject, it does not return, although a grant to a wildcard or a group does."
        )
    return warnings


async def doubtful_rows(
    storage: Storage, invoker: Invoker, tenant: str, selection: SelectedChanges, *, complete_since: datetime | None
) -> set[RowKey]:
    """Return the relationships whose first selected write may have changed the times of a row without entries.

    A relationship has no entries if it is older than the history, or is a ban that an earlier release has kept in an
    erasure. The retention also removes the entries of one that has ended.
    """
    versions = await storage.schemas.stored_times(tenant)
    is_older_than_history = not (versions and versions[0].is_in_history)
    has_lost_entries = is_older_than_history or (complete_since is not None and versions[0].time < complete_since)
    erased_at = [time for time in await storage.history.erasures_without_trace(tenant) if time < selection.until]
    erased_under = {version_at(versions, time) for time in erased_at} - {""}
    exclusions = [ExcludedMembers(await invoker.plan(tenant, version)) for version in erased_under]
    if not (has_lost_entries or exclusions):
        return set()
    now = (await storage.times.now()).timestamp()

    def is_in_doubt(row: RelationTuple, period: Period) -> bool:
        # Rows that are older than the history have no times, so a write without times would have left no entry.
        if is_older_than_history and period != ALWAYS:
            return True
        return (has_lost_entries and period.has_ended(now)) or any(each.may_be_ban(row) for each in exclusions)

    rows: list[RelationTuple] = []
    async for entries in in_turns(list(selection.first_entries.values()), _PAGE_SIZE):
        writes = (entry for entry in entries if not entry.is_deletion)
        rows += (
            one.item for one in writes if isinstance(one.item, RelationTuple) and is_in_doubt(one.item, one.period)
        )
    try:
        return await _stored_before(storage, tenant, rows, selection.since)
    except SnapshotExpired:
        return set(rows)


async def _stored_before(storage: Storage, tenant: str, rows: Sequence[RelationTuple], time: datetime) -> set[RowKey]:
    """Return the relationships that held or were pending right before a time, or raise SnapshotExpired."""
    found: set[RowKey] = set()
    if not rows:
        return found
    snapshot = await storage.times.snapshot_at(time - timedelta(microseconds=1))
    async for some in in_turns(rows, _PAGE_SIZE):
        times = await storage.times.stored_since(tenant, snapshot, some)
        found.update(row for row, since in zip(some, times, strict=True) if since is not None)
        found.update(await storage.schedule.read_periods(tenant, snapshot, some))
    return found


def _too_many(reached: datetime, newest: datetime) -> LimitExceeded:
    """Return the error for a selection that has passed the limit at an entry of the time ``reached``."""
    message = f"more than {MAX_CHANGES} changes match, which is the limit of one undo"
    if reached == newest:
        return LimitExceeded(f"{message}, and one transaction has made them; restore the rows from an export")
    since = reached + timedelta(microseconds=1)
    return LimitExceeded(
        f"{message}; first undo those since {since.isoformat()}, then those until {reached.isoformat()}"
    )
