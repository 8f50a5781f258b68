"""Applies the transactions of one node to a second system, which may be a Permify."""

from __future__ import annotations

import logging
import time
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from itertools import filterfalse
from typing import NamedTuple

import grpc

from ringward.model.attributes import Attribute
from ringward.model.errors import InvalidRequest
from ringward.model.periods import Relationship
from ringward.model.tuples import RelationTuple
from ringward.model.undo import RowKey
from ringward.proto.ringward.v1.changes_pb2 import ApplyResponse
from ringward.proto.ringward.v1.feed_pb2 import FeedChange, FeedCommit
from ringward.tools.client.change_request import APPLY, PatternChange, apply_request
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.data_text import DataItem, Stored, pattern_of, shape_of, without_times
from ringward.tools.client.feed import item_of
from ringward.tools.client.pages import read_items, schema_versions
from ringward.tools.client.retries import RetryingCaller
from ringward.tools.transfer.bans.mixed_change import MixedChange
from ringward.tools.transfer.bans.write_order import PhaseChanges, RepairPhase
from ringward.tools.transfer.following.renamed_rows import ItemChange, RenamedRows
from ringward.tools.transfer.following.schema_copier import SchemaCopier
from ringward.tools.transfer.ledger import WriteLedger, WritesLost, WrittenDefinitions
from ringward.tools.transfer.writing import BatchWriter, copying, delete_by_pattern, fits_any_bundle, write_items

_log = logging.getLogger(__name__)

_REFUSALS = (grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.NOT_FOUND, grpc.StatusCode.OUT_OF_RANGE)
_NOT_AT_ONCE = (*_REFUSALS, grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.UNIMPLEMENTED)
_CHANGES_AT_ONCE = 1000


class _NamesChanged(Exception):
    """One side has a new schema version, and a rename decides what the changes mean."""


class CopyOptions(NamedTuple):
    """How changes are copied.

    Attributes:
        with_schemas: Whether ``copy_schemas`` copies schema versions and bundles.
        allows_rejected_bans: Whether to skip a refused row that may be a ban, as any other refused row is skipped.
        allows_split_bans: Whether to copy the rows that can both deny and allow in batches, even if that is unsafe.
    """

    with_schemas: bool = False
    allows_rejected_bans: bool = False
    allows_split_bans: bool = False


class ChangeCopier:
    """Copies transactions in order.

    On a target that does not support times, a relationship is written when it starts and deleted when it ends, but only
    while the copy runs. Around a rename, ``RenamedRows`` replaces the changes that cannot be replayed.

    Attributes:
        ledger: Has the writes to the target.
        refused: The number of items that the target has refused.
        refused_bans: How many of those may be bans.
        waiting: For a target without times, the relationships that have yet to be written or deleted there.

    Raises:
        CallFailed: The target is unreachable, rejects the key, or has no schema for the tenant and gets none.
    """

    def __init__(self, source: NodeClient, target: NodeClient, options: CopyOptions) -> None:
        self.refused = 0
        self.refused_bans = 0
        self.waiting: dict[RelationTuple, Relationship] = {}
        self._skipped: set[RowKey] = set()  # what the target has refused of the current transactions
        self._options = options
        self._source = source
        self._target = target = copying(target)
        self._caller = RetryingCaller(target)
        self._pinned: dict[tuple[object, ...], str] = {}  # a version for each shape that the latest has refused
        try:
            self._versions = schema_versions(target)
            self._is_ringward = target.is_ringward()
        except CallFailed as error:
            hint = "for a key or TLS, give --to the name of a saved connection (ringward context)"
            raise CallFailed(f"cannot copy to {target.address}: {error}; {hint}", error.code) from error
        self._schemas = SchemaCopier(source, target) if options.with_schemas else None
        if not (self._versions or options.with_schemas):
            message = f"cannot copy to {target.address}: tenant {target.tenant!r} has no schema there"
            raise CallFailed(message, grpc.StatusCode.NOT_FOUND)
        self._renamed = RenamedRows(source, target, is_target_ringward=self._is_ringward)
        self._renamed.refresh()
        self.ledger = WriteLedger(target)
        self.ledger.track(target)
        self.ledger.expect(target.tenant, WrittenDefinitions(self._versions))

    def copy_schemas(self) -> list[str]:
        """Copy new schema versions and the bundles, if that was asked for; return and raise as ``SchemaCopier.copy``.

        Call it whenever the feed reports a version, which it does before the rows that need it.
        """
        if not self._schemas:
            return []
        copied = self._schemas.copy()
        self._renamed.refresh()
        # Renamed rows are read at the source's newest state, which may need a version that was written meanwhile.
        while self._renamed.is_target_behind:
            copied += self._schemas.copy()
            self._renamed.refresh()
        self._versions = self._schemas.versions[::-1]
        self.ledger.expect(self._target.tenant, WrittenDefinitions(self._versions, self._schemas.former_bundles))
        return copied

    def copy(self, *transactions: FeedCommit) -> Sequence[FeedCommit]:
        """Apply what consecutive transactions leave deleted or written, and return them without the refused items.

        That takes one transaction if the target accepts it, and else one or more for each phase of ``write_order.py``.
        Copying them twice is harmless.

        Raises:
            CallFailed: The target kept failing for about a minute, or refuses a row that may be a ban.
            WritesLost: It has lost earlier writes.
        """
        changes = [(item_of(change), change.operation) for each in transactions for change in each.data_changes]
        snap_token = transactions[-1].snap_token
        self._skipped.clear()
        if changes:
            # Without schemas, the feed does not report the version that drops a name, but only its deletions.
            deletes = FeedChange.OPERATION_DELETE in {item.key: operation for item, operation in changes}.values()
            self._renamed.prepare(snap_token, may_be_drop=deletes and not self._schemas)
            try:
                self._copy_changes(changes, snap_token)
            except WritesLost:
                raise
            except CallFailed as error:
                raise CallFailed(f"cannot copy to {self._target.address}: {error}", error.code) from error
        self._renamed.advance(snap_token)
        return [*map(self._without_skipped, transactions)] if self._skipped else transactions

    def _without_skipped(self, transaction: FeedCommit) -> FeedCommit:
        changes = [each for each in transaction.data_changes if item_of(each).key not in self._skipped]
        return FeedCommit(snap_token=transaction.snap_token, data_changes=changes)

    def _copy_changes(self, changes: Sequence[ItemChange], snap_token: str) -> None:
        """Apply the changes, and start over if a refusal is due to a rename that had not been noticed."""
        while True:
            if self._schemas and self._renamed.is_target_behind:
                _log.info(f"copied the schema versions {', '.join(self.copy_schemas())}")
            with suppress(_NamesChanged):
                self._apply(self._renamed.corrected(changes), snap_token)
                return

    def _look_for_rename(self) -> None:
        if self._renamed.refresh():
            self._pinned.clear()
            raise _NamesChanged

    def _apply(self, changes: Sequence[ItemChange], snap_token: str) -> None:
        # Keep only the last change of each item: a new value arrives as a deletion followed by a write.
        last = {item.key: (item, operation) for item, operation in changes}
        deleted: list[Stored] = []
        written: list[DataItem] = []
        for item, operation in last.values():
            if isinstance(item, Relationship):
                self.waiting.pop(item.key, None)
            if operation == FeedChange.OPERATION_DELETE:
                deleted.append(without_times(item))
            elif self._is_ringward:
                written.append(item)
            elif operation == FeedChange.OPERATION_SCHEDULE and isinstance(item, Relationship):
                # It may have been in effect until now. The feed reports it again when it starts.
                deleted.append(item.key)
                self._wait_for(item)
            else:
                written.append(self._without_times(item))
        if not (written and self._try_at_once(deleted, written)):
            self._apply_in_phases(deleted, written, snap_token)
        if rules := self._renamed.target_rules:
            for item in written:
                rules.warn_if_ineffective(without_times(item))

    def _try_at_once(self, deleted: Sequence[Stored], written: Sequence[DataItem]) -> bool:
        """Make the changes in one transaction, and return whether the target has accepted that."""
        if len(deleted) + len(written) > _CHANGES_AT_ONCE or (deleted and not self._is_ringward):
            return False
        if any(shape_of(without_times(item)) in self._pinned for item in written):
            return False
        try:
            if deleted:
                change = PatternChange(delete=[*map(pattern_of, deleted)], write=written)
                self._caller.call(APPLY, apply_request(self._target.tenant, change), ApplyResponse)
            else:
                write_items(self._caller, self._target.tenant, written)
        except (CallFailed, InvalidRequest) as error:
            if isinstance(error, CallFailed) and error.code not in _NOT_AT_ONCE:
                raise
            self._look_for_rename()
            return False
        return True

    def _apply_in_phases(self, deleted: Sequence[Stored], written: Sequence[DataItem], snap_token: str) -> None:
        phases = [*self._renamed.write_order.in_phases(deleted, written)]
        if self._is_ringward and not written and len(deleted) <= _CHANGES_AT_ONCE:  # they share a transaction
            phases = [PhaseChanges([item for phase in phases for item in phase.deleted], ())]
        for number, changes in enumerate(phases):
            try:
                phase = self._copy_mixed(changes, written) if number == RepairPhase.MIXED else changes
                self._delete(phase.deleted, snap_token)
            except CallFailed as error:
                if error.code in (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.FAILED_PRECONDITION):
                    self._look_for_rename()
                raise
            # The phases follow the target's schema, to which a ban that it lacks looks like a grant.
            may_be_ban = self._renamed.may_be_ban
            self._write([*filter(may_be_ban, phase.written)])
            self._write([*filterfalse(may_be_ban, phase.written)])

    def _copy_mixed(self, changes: PhaseChanges, all_written: Sequence[DataItem]) -> PhaseChanges:
        """Make the changes that need one transaction, and return the others."""
        if not (changes.deleted or changes.written):
            return changes
        change = MixedChange(self._target, self._renamed.target_schema(), allows_split=self._options.allows_split_bans)
        if not self._options.allows_rejected_bans:
            # These changes may grant, so a ban that the target refuses has to stop the copy before them.
            self._write([*filterfalse(change.has_effect, filter(self._renamed.may_be_ban, all_written))])
        return change.copy(changes)

    def _delete(self, items: Sequence[Stored], snap_token: str) -> None:
        bundled = []
        for item in items:
            if self._is_ringward or fits_any_bundle(item.key if isinstance(item, Attribute) else item):
                bundled.append(item)
            else:
                self._delete_by_filter(item, snap_token)
        for start in range(0, len(bundled), _CHANGES_AT_ONCE):
            BatchWriter(self._target).delete(bundled[start : start + _CHANGES_AT_ONCE])

    def _delete_by_filter(self, item: Stored, snap_token: str) -> None:
        """Delete an item with Data.Delete, and write back the usersets that its filter also deletes.

        The filter for ``group:a`` also matches ``group:a#member``. Such usersets are read from the source, so that a
        run that ends between the two calls does not lose them.
        """
        pattern = pattern_of(item)
        if isinstance(item, RelationTuple):
            found = read_items(self._source, pattern, snap_token=snap_token)
            usersets: list[DataItem] = [
                Relationship(each.key)
                for each in found
                if isinstance(each, Relationship) and each.key != item and each.period.holds_at(time.time())
            ]
        else:
            usersets = []
        delete_by_pattern(self._caller, self._target.tenant, pattern)
        self._write(usersets)

    def _write(self, items: Sequence[DataItem]) -> None:
        """Write under the latest schema, or else under an older version, which the application may have pinned."""
        # A copy that lags behind a schema change meets many such items, and the search costs several calls for each.
        by_version: defaultdict[str, list[DataItem]] = defaultdict(list)
        for item in items:
            by_version[self._pinned.get(shape_of(without_times(item)), "")].append(item)
        for version, group in by_version.items():
            if refusal := self._try_write(group, version):
                self._look_for_rename()
                self._write_refused(group, refusal)

    def _write_refused(self, items: Sequence[DataItem], refusal: str) -> None:
        # Bisect to find the refused items. A single one is tried under each version in turn, until one accepts it.
        if len(items) > 1:
            self._write(items[: len(items) // 2])
            self._write(items[len(items) // 2 :])
            return
        for version in self._versions:
            if not self._try_write(items, version):
                self._pinned[shape_of(without_times(items[0]))] = version
                return
        self.ledger.look_for_loss()  # the version that admits the item may be lost
        is_ban = self._renamed.may_be_ban(items[0])
        can_follow_schemas = self._is_ringward and not self._schemas
        hint = "; if it needs a newer schema, copy with --schemas" if can_follow_schemas else ""
        if is_ban and not self._options.allows_rejected_bans:
            raise CallFailed(
                f"it refuses {items[0]}: {refusal}{hint}. The row may be a ban, so no further grant is copied. If a"
                " schema can admit it, write that there and go on; otherwise skip it with --allow-rejected-bans",
                grpc.StatusCode.FAILED_PRECONDITION,
            )
        self.refused += 1
        self.refused_bans += is_ban
        self._skipped.update(form.key for form in self._renamed.all_forms(items[0]))
        effect = ". It may be a ban, and has no effect there" if is_ban else ""
        _log.warning(f"{self._target.address} refuses {items[0]}: {refusal}{hint}{effect}")

    def _try_write(self, items: Sequence[DataItem], version: str) -> str:
        """Write the items, and return why the target refused them, or "" on success."""
        try:
            write_items(self._caller, self._target.tenant, items, version)
        except CallFailed as error:
            if error.code not in _REFUSALS:
                raise
            return str(error)
        return ""

    def _without_times(self, item: DataItem) -> DataItem:
        """Return an item in effect without its times, and remember a relationship that will end."""
        if isinstance(item, Attribute):
            return item
        if item.period.ends_at is not None:
            self._wait_for(item)
        return Relationship(item.key)

    def _wait_for(self, item: Relationship) -> None:
        self.waiting[item.key] = item
        _log.warning(f"{self._target.address} cannot keep the times of {item}: they apply only while this copy runs")
