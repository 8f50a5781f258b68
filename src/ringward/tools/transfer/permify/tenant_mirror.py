"""Copies one tenant from a snapshot of Permify, applies its changes, and compares the result."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import islice
from pathlib import Path

from ringward.model.attributes import Attribute
from ringward.proto.base.v1.base_pb2 import DataBundle
from ringward.schema.compiled import CompiledSchema
from ringward.schema.restrictions import member_of
from ringward.sdk.rows import held_back_repair
from ringward.tools.client.cel_text import NotPrintable
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.data_text import DataItem, DataPattern, Stored, without_times
from ringward.tools.client.pace import JobPace
from ringward.tools.client.pages import current_snap_token, read_items
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer.backup.catalog import read_versions
from ringward.tools.transfer.backup.rename_history import renames_in
from ringward.tools.transfer.backup.schema_versions import VersionRules
from ringward.tools.transfer.backup.state import list_bundles
from ringward.tools.transfer.bans.bans_first import StagedImport
from ringward.tools.transfer.bans.mixed_change import MixedChange
from ringward.tools.transfer.bans.mixed_stage import MixedStage
from ringward.tools.transfer.bans.write_order import PhaseChanges, RepairPhase, WriteOrder
from ringward.tools.transfer.comparing import SetComparison, compare
from ringward.tools.transfer.import_log import ImportLog, ImportProgress
from ringward.tools.transfer.importing import BATCH_SIZE, ProgressLog, Writer, import_rows
from ringward.tools.transfer.ledger import WrittenDefinitions
from ringward.tools.transfer.permify.database import PermifySnapshot
from ringward.tools.transfer.permify.definitions import (
    create_tenant,
    delete_bundles,
    find_schemas,
    is_usable_id,
    read_bundles,
    write_bundles,
    write_schemas,
)
from ringward.tools.transfer.permify.tenant_rows import (
    COPIED,
    PermifyRows,
    deleted_items,
    describe_outdated_rows,
    live_items,
)
from ringward.tools.transfer.plain_rows import BlockSource, PlainRows
from ringward.tools.transfer.source import ImportSource, Rejected, Row, RowRules, Writable
from ringward.tools.transfer.writing import BatchOutcome, BatchWriter, NoWriter

_log = logging.getLogger(__name__)

_PAGE_SIZE = 5000


@dataclass(frozen=True, slots=True)
class MirrorOptions:
    """The options of an import from Permify.

    Attributes:
        tenant: The only tenant to import; empty for all.
        schema: The value of ``--schema``, for tenants that have another schema. With None, such a tenant fails.
        rejected: The file for rejected rows; None for one in the current folder.
        calls: The number of concurrent writes.
        reconciles: Whether to repair the differences that the final comparison finds.
        allows_rejected_bans: Whether that repair allows more access even if a rejected row may be a ban.
        allows_split_bans: Whether to change the rows that can both deny and allow in batches, even if that is unsafe.
    """

    tenant: str = ""
    schema: str | None = None
    rejected: Path | None = None
    calls: int = 4
    is_dry_run: bool = False
    reconciles: bool = False
    allows_rejected_bans: bool = False
    allows_split_bans: bool = False


@dataclass(frozen=True, slots=True)
class TenantReport:
    """The result for one tenant.

    Attributes:
        failure: Why its schema was not imported, or its repair not completed; empty if neither happened.
        rows: The comparison of its rows; None if they were not compared.
    """

    tenant: str
    failure: str = ""
    problems: Sequence[str] = ()
    rows: SetComparison | None = None


class TenantMirror:
    """Mirrors one tenant.

    The caller sets the client's ``tenant`` to this one before it calls a method.

    Attributes:
        written: The number of items written as changes in this run, not counting the copy.
        deleted: The number of items deleted in this run.
        bundles: The names of the imported bundles.
        written_definitions: What the node must have besides the rows.
    """

    def __init__(self, node: NodeClient, tenant: str, log: ImportLog, options: MirrorOptions) -> None:
        self.tenant = tenant
        self.log = log
        self.written = 0
        self.deleted = 0
        self.bundles: set[str] = set()
        self.written_definitions = WrittenDefinitions()
        self._node = node
        self._options = options
        self._definitions: str | None = None
        self._failure = ""
        self._problems: list[str] = []
        self._schema: CompiledSchema | None = None
        # The snapshot that all rows were copied from, if the tenant was empty before.
        self._filled_from: PermifySnapshot | None = None
        self._rules: VersionRules | None = None  # None while the tenant has no schema
        # After a schema change, the rules under which the last copy was completed. What they admit is already stored.
        self._former: RowRules | None = None
        self._order = WriteOrder(None)
        self._rejected_bans = 0  # the rows that the last comparison has left out, and that may be bans
        self._refused_bans: set[Writable] = set()  # those that only the node has refused, in a repair
        self._stages: StagedImport | None = None  # of a copy that has begun in this run, and is not complete

    @property
    def is_copied(self) -> bool:
        """Whether all rows were copied, or none can be because there is no schema."""
        return self._rules is None or self.log.progress.position >= COPIED

    @property
    def copied(self) -> int:
        """The number of items that the copy has written."""
        return self.log.progress.written + (self._stages.written if self._stages else 0)

    @property
    def position(self) -> int:
        """A number that grows as the copy advances."""
        return self.log.progress.position + (self._stages.written if self._stages else 0)

    def update_definitions(self, snapshot: PermifySnapshot, definitions: str, name: str | None) -> None:
        """Import the schemas and bundles, if they have changed since the last call.

        Rows that the former schema did not admit may fit the new one, so after a schema change all rows are copied
        again.

        Args:
            definitions: The fingerprint from ``PermifySnapshot.definitions``.
            name: The tenant's name; None if it is not registered.
        """
        if definitions == self._definitions:
            return
        if is_usable_id(self.tenant):
            if name is not None and not self._options.is_dry_run:
                is_created = create_tenant(self._node, name)
                if is_created:
                    self.written_definitions = self.written_definitions._replace(name=name)
            self._failure = ""
            self._problems = []
            try:
                self._update_schemas(snapshot)
                self._update_bundles(snapshot)
            except (UnusableFile, NotPrintable) as error:
                self._failure = str(error)
                _log.warning(f"tenant {self.tenant!r}: its schema is not imported; going on with the other tenants")
                if self._rules is None:  # its changes are skipped, so a later run must copy all rows
                    self.log.begin_anew()
        else:
            _log.warning(f"tenant {self.tenant!r} is left out: no call accepts its id")
        self._definitions = definitions

    def forget_definitions(self) -> None:
        """Rely on no definition that this run has imported."""
        self.written_definitions = WrittenDefinitions()
        self._definitions = None
        self._rules = None

    def apply_changes(self, snapshot: PermifySnapshot, since: str) -> None:
        """Apply the deletions and writes that Permify has made since an earlier moment, in the order of a repair."""
        if (rules := self._rules) is None:
            return
        writer = BatchWriter(self._node, rules.version_for)

        def deletions(phase: RepairPhase) -> Iterator[Stored]:
            if phase is not RepairPhase.BAN_OR_REVOKE and not self._order.has_bans:
                return
            # An item with an invalid name or id was never stored, so there is nothing to delete.
            syntax = RowRules(None)
            for item in deleted_items(snapshot, self.tenant, since):
                if self._order.phase_of(member_of(item), is_added=False) is phase and not syntax.fault_of(item):
                    yield without_times(item)

        def delete(deleted: Iterator[Stored]) -> None:
            while batch := list(islice(deleted, BATCH_SIZE)):
                writer.delete(batch)
                self.deleted += len(batch)

        def run(source: ImportSource | BlockSource, log: ProgressLog, _part: str) -> None:
            import_rows(source, rules, writer, log, calls=self._options.calls, on_progress=lambda: None)

        log = _ChangeLog(self.log)
        source = PermifyRows.written(snapshot, self.tenant, since)
        delete(deletions(RepairPhase.BAN_OR_REVOKE))
        removed = PhaseChanges([*deletions(RepairPhase.MIXED)], ())
        change = self._mixed_change()
        mixed = MixedStage(change, also=change.expect_copy(removed))
        stages = StagedImport(self._order, rules, mixed, after=0, stops_at_rejected_ban=False)
        stages.write_bans(source, run)
        remaining = (change.without_effect(removed) if mixed.is_committed else removed).deleted
        self.deleted += len(removed.deleted) - len(remaining)
        delete(iter(remaining))
        stages.write_grants(source, run, log)
        delete(deletions(RepairPhase.LIFT))
        self.written += stages.written + log.progress.written

    def copy(
        self,
        snapshot: PermifySnapshot,
        *,
        pace: JobPace,
        on_progress: Callable[[], None],
        must_stop: Callable[[], bool],
    ) -> None:
        """Copy the rows that are not yet copied, bans first.

        Args:
            must_stop: Returns whether to leave the unread rows to a later call.
        """
        if (rules := self._rules) is None:
            return
        node = self._node.paced(pace)
        writer: Writer = NoWriter() if self._options.is_dry_run else BatchWriter(node, rules.version_for)
        is_from_start = not (self.position or self._former)
        # A tenant that starts empty can have no surplus rows, so ``verify`` may skip its comparison.
        if is_from_start and next(read_items(self._node, DataPattern(), page_size=1), None) is None:
            self._filled_from = snapshot
        if self._former:
            writer = _NewlyAdmittedWriter(writer, self._former)

        def run(source: ImportSource | BlockSource, log: ProgressLog, _part: str) -> None:
            import_rows(source, rules, writer, log, calls=self._options.calls, on_progress=on_progress, pace=pace)

        live = PermifyRows.live(snapshot, self.tenant)
        source = _StoppableSource(live, must_stop)
        if self._stages is None:
            mixed = None if self._options.is_dry_run else MixedStage(self._mixed_change())
            after = self.log.progress.position
            order = WriteOrder(self._schema, replaces_values=self._filled_from is not snapshot)
            self._stages = StagedImport(order, rules, mixed, after=after, stops_at_rejected_ban=False)
        self._stages.write_bans(source, run, is_cut=lambda: source.is_stopped, uncut=live)
        if not source.is_stopped:
            self._stages.write_grants(source, run, self.log)
        if source.is_stopped:
            return
        self.log.progress.written = self.copied
        self._stages = None
        self._former = None
        self.log.progress.position = COPIED
        self.log.save()

    def verify(self, snapshot: PermifySnapshot, *, compares_all: bool, pace: JobPace) -> TenantReport:
        """Report all that differs from the snapshot, after reconciling if that is asked for.

        Permify keeps no lasting trace of deletions, so only a comparison finds every revoked row. It is skipped, unless
        ``compares_all``, for a tenant that was empty and was filled from this snapshot.
        """
        if self._failure or not is_usable_id(self.tenant):
            return TenantReport(self.tenant, self._failure)
        problems = list(self._problems)
        if self._schema:
            problems += describe_outdated_rows(snapshot, self.tenant, self._schema)
        elif snapshot.has_data(self.tenant):
            problems.append("it has no schema, without which its data cannot be stored")
        if self._options.is_dry_run:
            return TenantReport(self.tenant, problems=problems)
        problems += self._verify_bundles(snapshot)
        if self._rules is None or (self._filled_from is snapshot and not compares_all):
            return TenantReport(self.tenant, problems=problems)
        try:
            rows = self._verify_rows(snapshot, self._rules, pace=pace)
        except UnusableFile as error:
            return TenantReport(self.tenant, str(error))
        held = 0
        if self._options.reconciles and self._holds_back:
            _, *later = self._changes(rows)
            held = sum(len(deleted) + len(written) for deleted, written in later)
        failure = held_back_repair(bans=self._rejected_bans + len(self._refused_bans), changes=held) if held else ""
        return TenantReport(self.tenant, failure, problems, rows)

    @property
    def _holds_back(self) -> bool:
        """Whether a repair may only take access away."""
        return bool(self._rejected_bans or self._refused_bans) and not self._options.allows_rejected_bans

    def _mixed_change(self) -> MixedChange:
        return MixedChange(self._node, self._schema, allows_split=self._options.allows_split_bans)

    def _update_schemas(self, snapshot: PermifySnapshot) -> None:
        found = find_schemas(self._node, snapshot, self._options.schema)
        self._stages = None
        if found is None:
            self._rules = self._schema = None
            return
        added = found.missing
        if found.missing or found.rewrite:
            self._former = self._rules if found.stored and self.log.progress.position >= COPIED else None
            self.log.begin_anew()  # before the schema is written, as this run may end in between
            if not self._options.is_dry_run:
                added = write_schemas(self._node, found)
        versions = [*found.stored, *added]
        self.written_definitions = self.written_definitions._replace(versions=[each.version for each in versions])
        self._rules = VersionRules(versions, self.tenant)
        self._schema = found.latest
        self._order = WriteOrder(found.latest)
        self._problems += found.problems

    def _update_bundles(self, snapshot: PermifySnapshot) -> None:
        bundles, problems = read_bundles(snapshot, self.tenant)
        if not self._options.is_dry_run:
            before = self._stored_bundles()
            delete_bundles(self._node, self.bundles - bundles.keys())
            refusals = write_bundles(self._node, bundles.values())
            problems += refusals.values()
            if before is not None:
                names = (self.bundles | bundles.keys()) - refusals.keys()
                former = {name: before.get(name) for name in names if before.get(name) != bundles.get(name)}
                former = {**self.written_definitions.former_bundles, **former}
                self.written_definitions = self.written_definitions._replace(former_bundles=former)
        self.bundles = set(bundles)
        self._problems += problems

    def _stored_bundles(self) -> dict[str, DataBundle] | None:
        listed = list_bundles(self._node)
        return None if listed is None else {each.name: each for each in listed}

    def _verify_bundles(self, snapshot: PermifySnapshot) -> Sequence[str]:
        stored = self._stored_bundles()
        if stored is None:
            return [f"{self._node.address} cannot list its bundles, so they are not compared"]
        surplus = sorted(stored.keys() - snapshot.bundles(self.tenant).keys())
        if self._options.reconciles:
            delete_bundles(self._node, surplus)
            return []
        return [f"only here: bundle {name!r}; --reconcile deletes it" for name in surplus]

    def _verify_rows(self, snapshot: PermifySnapshot, rules: VersionRules, *, pace: JobPace) -> SetComparison:
        """Compare the rows, and repair the differences if reconciling."""
        if not self._options.reconciles:
            return pace.repeat_if_expired(lambda: self._compare(snapshot, rules, reader=self._node.paced(pace)))
        self._refused_bans.clear()
        # A repair may revoke access, so nothing that it waits for gives way.
        writer = BatchWriter(self._node, rules.version_for)
        # The order of a repair needs all differences, or a grant could precede a ban that is found later.
        found = self._compare(snapshot, rules, reader=self._node, finds_all=True)
        if found.is_equal:
            return found
        # A rename may have begun since the schemas were read.
        if renames_in(read_versions(self._node)) != rules.renames:
            raise UnusableFile("a rename has started or ended here during the run; run the command again")
        self._repair(found, writer)
        return self._compare(snapshot, rules, reader=self._node)

    def _changes(self, found: SetComparison) -> Iterator[PhaseChanges]:
        # An attribute with another value is both missing and surplus. Writing it is enough, and leaves no gap.
        replaced = {item.key for item in found.missing if isinstance(item, Attribute)}
        surplus = (item for item in found.surplus if not (isinstance(item, Attribute) and item.key in replaced))
        return self._order.in_phases(map(without_times, surplus), found.missing)

    def _repair(self, found: SetComparison, writer: BatchWriter) -> None:
        for number, changes in enumerate(self._changes(found)):
            deleted, written = self._mixed_change().copy(changes) if number == RepairPhase.MIXED else changes
            for start in range(0, len(deleted), BATCH_SIZE):
                writer.delete(deleted[start : start + BATCH_SIZE])
            self.deleted += len(changes.deleted)
            self.written += len(changes.written)
            for start in range(0, len(written), BATCH_SIZE):
                refused = writer.write(written[start : start + BATCH_SIZE]).refused
                self.written -= len(refused)
                self._refused_bans.update(filter(self._order.may_be_meant_as_ban, refused))
            if self._holds_back:
                return

    def _compare(
        self, snapshot: PermifySnapshot, rules: VersionRules, *, reader: NodeClient, finds_all: bool = False
    ) -> SetComparison:
        """Compare Permify's rows, except the rejected ones, with all that the node has; see ``compare``."""
        token = current_snap_token(self._node)

        def admitted() -> Iterator[DataItem]:
            self._rejected_bans = 0
            for item in live_items(snapshot, self.tenant):
                if isinstance(item, Rejected) or rules.fault_of(item):
                    self._rejected_bans += self._order.may_be_meant_as_ban(item)
                else:
                    yield item

        stored = partial(read_items, reader, DataPattern(), snap_token=token, page_size=_PAGE_SIZE)
        return compare(admitted, stored, finds_all=finds_all)


class _StoppableSource:
    """An ``ImportSource`` that ends early on request, but only after a batch, so that each round makes progress."""

    def __init__(self, source: ImportSource, must_stop: Callable[[], bool]) -> None:
        self.is_stopped = False
        self.columns = source.columns
        self.schemas = source.schemas
        self.share_read = source.share_read
        self._source = source
        self._must_stop = must_stop

    def rows(self, after: int) -> Iterator[Row]:
        """See ``ImportSource``."""
        rows = self._source.rows(after)
        yield from islice(rows, BATCH_SIZE)
        for first in rows:
            if self._must_stop():
                self.is_stopped = True
                return
            yield first
            yield from islice(rows, BATCH_SIZE - 1)


class _ChangeLog:
    """Records the outcome of changes in a tenant's log, without moving the position of its copy."""

    def __init__(self, log: ImportLog) -> None:
        self.progress = ImportProgress()
        self._log = log

    def settle(self, position: int, written: int, rejected: Sequence[tuple[Row, str]], columns: Sequence[str]) -> None:
        """See ``ProgressLog``."""
        self.progress.position = position
        self.progress.written += written
        self._log.settle(self._log.progress.position, written, rejected, columns)

    def save(self) -> None:
        """See ``ProgressLog``."""
        self._log.save()


class _NewlyAdmittedWriter:
    """Writes only the items that a former schema did not admit, since the others are already stored."""

    def __init__(self, writer: Writer, former: RowRules) -> None:
        self._writer = writer
        self._former = former

    def write(self, items: Sequence[Writable]) -> BatchOutcome:
        """See ``Writer``."""
        return self._writer.write([item for item in items if self._former.fault_of(item)])

    def write_plain(self, rows: PlainRows) -> None:
        """See ``Writer``; it leaves the rows to ``write``."""

    def stop(self) -> None:
        """See ``Writer``."""
        self._writer.stop()
