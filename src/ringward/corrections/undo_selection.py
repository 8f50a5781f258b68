"""Finds the changes that an undo takes back, and makes sure that the history has all of them."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from hashlib import blake2b
from typing import cast

from ringward.cluster.invoker.invoker import Invoker
from ringward.engine.plan import Plan
from ringward.history.moments import version_at
from ringward.model.errors import FailedPrecondition, InvalidSchema, LimitExceeded, SnapshotExpired
from ringward.model.history import RENAME_CALLER, SCHEDULE_AUTHOR, Author, HistoryEntry, HistoryFilter, ItemKind
from ringward.model.periods import ALWAYS, Period, Relationship, text_of_time
from ringward.model.renames.lineage import Lineage
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.model.turns import give_way, in_slices
from ringward.model.undo import HistoryGaps, RowKey, key_of_entry, needs_earlier_state
from ringward.storage.base import HistoryStore, Storage, newest_entry
from ringward.storage.reads import PageRequest, TupleFilter

MAX_CHANGES = 250_000
"""The most changes of one undo. The node needs 1 to 2 kB of memory for each."""

_DATA_KINDS = frozenset({ItemKind.RELATIONSHIP, ItemKind.ATTRIBUTE})
_UNKNOWN_TIME = datetime.min.replace(tzinfo=UTC)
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
        first_entries, merged: See ``Undo``.
        calls: The newest first.
        other_changes: How many changes match that are not of data.
    """

    lineage: Lineage
    ids: set[str] = field(default_factory=set)
    merged: set[RowKey] = field(default_factory=set)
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
        if entry.kind not in _DATA_KINDS:
            self.other_changes += 1
            return
        self.ids.add(entry.id)
        self._digest.update(f"{entry.id} ".encode())
        for key in self.lineage.keys(key_of_entry(entry), entry.time):
            # Removed first, so that the row moves to the end of the order.
            later = self.first_entries.pop(key, None)
            self.first_entries[key] = entry
            if later and not self._is_one_row(entry, later):
                self.merged.add(key)
        call = self.calls.get(entry.author) or self.calls.setdefault(entry.author, CallChanges(entry.time, entry.time))
        call.since = entry.time
        call.deleted += entry.is_deletion
        call.written += not entry.is_deletion

    def plan_id(self, schema_version: str) -> str:
        """Return a digest of the entries and a schema version."""
        digest = self._digest.copy()
        digest.update(schema_version.encode())
        return digest.hexdigest()

    def _is_one_row(self, earlier: HistoryEntry, later: HistoryEntry) -> bool:
        """Return whether two entries with the same present key were of one row already at the time of the later."""
        then, own = (self.lineage.keys(key_of_entry(each), each.time, at=later.time) for each in (earlier, later))
        return own[0] in then


async def select(history: HistoryStore, tenant: str, where: HistoryFilter, lineage: Lineage) -> SelectedChanges:
    """Return the changes that callers have made and that match a filter.

    Raises:
        LimitExceeded: There are more than ``MAX_CHANGES``.
    """
    # Entries from before this time have outlasted a TRUNCATE, which may have removed later changes of their rows.
    starts = filter(None, (where.since, await history.oldest_time(tenant)))
    where = replace(where, since=max(starts, default=None))
    selection = SelectedChanges(lineage)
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


async def history_cut(storage: Storage, tenant: str, where: HistoryFilter, gaps: HistoryGaps) -> datetime | None:
    """Return the time of a tenant's oldest entry, if selected changes before it may be missing without any record.

    That is so if the tenant is older than its history, as after a TRUNCATE of that table.
    """
    if gaps.tenant_since != _UNKNOWN_TIME:
        return None
    oldest = await storage.history.oldest_time(tenant)
    start = where.since or gaps.complete_since or _UNKNOWN_TIME
    return oldest if oldest and start < oldest else None


async def possible_gaps(
    storage: Storage, tenant: str, where: HistoryFilter, selection: SelectedChanges, cut_at: datetime | None
) -> list[str]:
    """Return a warning for each reason why a selection may have only a part of the calls' changes."""
    warnings = []
    watermark = cut_at or await storage.history.complete_since()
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
            " subject, it does not return, although a grant to a wildcard or a group does. Nor does a ban of one of"
            " its former groups apply to it."
        )
    if where.until and not where.until.microsecond:
        rest = replace(where, since=where.until, until=where.until.replace(microsecond=999_999))
        last = await newest_entry(storage.history, tenant, replace(rest, kinds=_DATA_KINDS))
        if last and last.time > where.until:
            warnings.append(
                f"These calls go on within the second of {text_of_time(where.until)}, until {text_of_time(last.time)}."
                " The undo takes back only the earlier changes, which can allow more than was ever allowed."
            )
    return warnings


def ensure_apart_from_renames(selection: SelectedChanges) -> None:
    """Raise FailedPrecondition for the changes that a rename has made."""
    if any(author.caller == RENAME_CALLER for author in selection.calls):
        raise FailedPrecondition(
            "the rows that a rename has copied or deleted can't be undone, since that would change both names; to go"
            " back, write a schema"
        )


async def history_gaps(
    storage: Storage, invoker: Invoker, tenant: str, selection: SelectedChanges, *, complete_since: datetime | None
) -> HistoryGaps:
    """Return where the history may lack entries from before the selected ones.

    A relationship has no entries if it is older than the history, or is a ban that an erasure by 0.5.0 or earlier
    has kept.
    """
    versions = await storage.schemas.stored_times(tenant)
    is_older_than_history = not (versions and versions[0].is_in_history)
    erasures = await storage.history.erasures(tenant)
    erased_at = [each.time for each in erasures if each.value is None and each.time < selection.until]
    erased_under = {version_at(versions, time) for time in erased_at} - {""}
    exclusions = [(await invoker.resolver.plan(tenant, version)).restrictions for version in erased_under]

    def may_be_unrecorded(row: RelationTuple, period: Period) -> bool:
        # Rows that are older than the history have no times, so a write without times would have left no entry.
        if is_older_than_history and period != ALWAYS:
            return True
        return any(each.may_be_ban(row) for each in exclusions)

    unrecorded = {row.key async for rows in _first_written(selection) for row in rows if may_be_unrecorded(*row)}
    tenant_since = _UNKNOWN_TIME if is_older_than_history else versions[0].time
    return HistoryGaps(tenant_since, complete_since, await storage.history.last_reset(), unrecorded)


async def plans_of_changes(storage: Storage, invoker: Invoker, tenant: str, selection: SelectedChanges) -> list[Plan]:
    """Return the plans of the versions that were the latest at some time during the selected changes."""
    stored = await storage.schemas.stored_times(tenant)
    since = selection.since
    until = selection.until
    versions = {version_at(stored, since), *(each.version for each in stored if since < each.time <= until)}
    plans = {}
    for version in sorted(versions - {""}):
        # A version that does not compile here has denied nothing here.
        with suppress(InvalidSchema, LimitExceeded):
            plan = await invoker.resolver.plan(tenant, version)
            plans[plan.schema.text, plan.era] = plan
    return list(plans.values())


async def stored_before(
    storage: Storage, tenant: str, selection: SelectedChanges
) -> Mapping[RelationTuple, Period] | None:
    """Return ``Undo.stored_before``."""
    found: dict[RelationTuple, Period] = {}
    since = selection.since
    try:
        snapshot = await storage.times.snapshot_at(since - timedelta(microseconds=1))
        async for written in _first_written(selection):
            rows = list(dict.fromkeys(row.key for row in written))
            times = await storage.times.stored_since(tenant, snapshot, rows)
            found.update((row, ALWAYS) for row, time in zip(rows, times, strict=True) if time is not None)
            periods = await storage.schedule.read_periods(tenant, snapshot, rows)
            # SQL may have deleted a tuple and left its times, which then grant nothing unless they are pending.
            for row, period in periods.items():
                if row in found or await _is_pending(storage, tenant, snapshot, Relationship(row, period), since):
                    found[row] = period
    except SnapshotExpired:
        return None
    return found


async def _is_pending(storage: Storage, tenant: str, snapshot: Snapshot, row: Relationship, time: datetime) -> bool:
    """Return whether a row of the schedule is pending in the snapshot of a time."""
    key, period = row
    if period.starts_at is None:
        return False
    if period.starts_at > time.timestamp():
        return True
    # Its start was due, but may not have been applied yet.
    where = TupleFilter(key.entity_type, [key.entity_id], key.relation, key.subject_type, [key.subject_id])
    return row in (await storage.schedule.read_pending(tenant, snapshot, where, PageRequest(_PAGE_SIZE))).items


async def _first_written(selection: SelectedChanges) -> AsyncIterator[Sequence[Relationship]]:
    """Yield the relationships whose first selected change is a write, as it wrote them, some at a time."""
    async for entries in in_slices(list(selection.first_entries.values()), _PAGE_SIZE):
        writes = filter(needs_earlier_state, entries)
        if rows := [Relationship(cast("RelationTuple", entry.item), entry.period) for entry in writes]:
            yield rows


def _too_many(reached: datetime, newest: datetime) -> LimitExceeded:
    """Return the error for a selection that has passed the limit at an entry of the time ``reached``."""
    message = f"more than {MAX_CHANGES} changes match, which is the limit of one undo"
    if reached == newest:
        return LimitExceeded(f"{message}, and one transaction has made them; restore the rows from an export")
    since = reached + timedelta(microseconds=1)
    return LimitExceeded(
        f"{message}; first undo those since {since.isoformat()}, then those until {reached.isoformat()}"
    )
