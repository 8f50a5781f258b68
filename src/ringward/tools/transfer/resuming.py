"""Resumes the import of a file, and verifies that the database has kept the writes of all its runs."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import partial
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import grpc

from ringward.schema.compiled import CompiledSchema
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.pace import JobPace
from ringward.tools.client.pages import listed_schemas
from ringward.tools.transfer.backup.catalog import parse_time
from ringward.tools.transfer.backup.schema_versions import VersionRules
from ringward.tools.transfer.bans.bans_first import StagedImport, part_name
from ringward.tools.transfer.bans.mixed_change import MixedChange
from ringward.tools.transfer.bans.mixed_stage import MixedStage
from ringward.tools.transfer.bans.skipped_bans import SkippedBans
from ringward.tools.transfer.bans.write_order import Stage, WriteOrder
from ringward.tools.transfer.import_log import ImportLog
from ringward.tools.transfer.importing import ProgressLog, Writer, import_rows
from ringward.tools.transfer.journal import BatchJournal
from ringward.tools.transfer.ledger import WriteLedger, WritesLost, WritesUnverified, WrittenDefinitions
from ringward.tools.transfer.plain_rows import BlockSource
from ringward.tools.transfer.source import ImportSource, Row, RowRules
from ringward.tools.transfer.state_files import JOURNAL_SUFFIX, SavedRequestId, state_file
from ringward.tools.transfer.writing import BatchWriter, NoWriter

_log = logging.getLogger(__name__)

_MAX_NAMED_ITEMS = 10
_MIN_RENEWAL_PAUSE_S = 5.0
_RENEWAL_SHARE_OF_TIME = 0.02


class WriteOptions(NamedTuple):
    """How an import writes.

    Attributes:
        calls: The number of concurrent writes.
        allows_rejected_bans: Whether to write the grants even if a rejected row may be a ban.
        allows_split_bans: Whether to write the rows that can both deny and allow in batches, even if that is unsafe.
    """

    calls: int
    pace: JobPace
    is_dry_run: bool
    allows_rejected_bans: bool
    allows_split_bans: bool


class ResumableImport:
    """The saved state of one file's import into a tenant whose definitions have been written.

    The constructor loads that of an unfinished earlier run, unless ``from_start``. It raises as ``verify``.

    Args:
        subject: As for ``ImportLog``, and so are ``version`` and ``rejected``. It begins with the path and the address.
        definitions: Those that this run has written or relies on.

    Attributes:
        node: A client with the import's request id.
        stages: Those of ``write``; None before it.
    """

    def __init__(
        self,
        node: NodeClient,
        subject: Sequence[object],
        *,
        version: object,
        rejected: Path,
        definitions: WrittenDefinitions,
        from_start: bool,
    ) -> None:
        schema_times = {each.version: parse_time(each.created_at) for each in listed_schemas(node)}
        self._saved_id = SavedRequestId(
            subject, version, tenant=node.tenant, schema_times=schema_times, route=subject[:2]
        )
        if not from_start and self._saved_id.was_tenant_deleted():
            _log.info("the import begins anew, since the tenant was deleted after its last run, or has lost its schema")
            from_start = True
        self.log = ImportLog(subject, version, rejected)
        if from_start:
            self.log.begin_anew()
        else:
            self.log.resume()
        request_id = self._saved_id.choose(node.access.request_id, from_start=from_start)
        self.node = node.with_request_id(request_id)
        self._ledger = WriteLedger(self.node)
        self._journal = BatchJournal(state_file(subject).with_suffix(JOURNAL_SUFFIX), self._ledger, request_id)
        self.log.before_save = self._journal.mark_complete
        if self._saved_id.is_kept:
            self._resume_journal()
        else:
            self._journal.begin(self.log.progress.position)
        self.stages: StagedImport | None = None
        self._report_resumption()
        self._ledger.expect(node.tenant, definitions)
        # Under a schema that is lost already, the node would refuse valid rows.
        if not schema_times.keys() >= set(definitions.versions):
            self.verify()

    @property
    def written(self) -> int:
        """The number of items that are written, or would be in a dry run."""
        if self.stages is None:
            return self.log.progress.written
        return self.stages.written + (0 if self.stages.is_stopped else self.log.progress.written)

    def verify_skipped_bans(
        self, source: ImportSource, rules: RowRules, *, schema: CompiledSchema | None, pace: JobPace
    ) -> None:
        """Raise CallFailed if an earlier run has written an item that can deny access, and that is gone."""
        if not (self._journal.written or self._journal.start):
            return
        _log.info("verifying the skipped rows that can deny access")
        bans = SkippedBans(self.node.paced(pace), schema)
        pace.repeat_if_expired(lambda: bans.compare(self._skipped_rows(source, rules, WriteOrder(schema))))
        if bans.changed:
            _log.warning(
                f"items that can deny access were changed since, and stay so: {_listed(bans.changed.values())}"
            )
        if bans.gone:
            # Only the user knows whether the deletion has lifted a ban, which must hold, or was a clean-up.
            raise CallFailed(
                f"an earlier run wrote items that can deny access, and they are gone: {_listed(bans.gone.values())}."
                " No further row was written. If they were deleted on purpose, go on with --keep-deletions. Otherwise"
                " write them yourself, or use --from-start, which writes all rows again, even those revoked since",
                grpc.StatusCode.FAILED_PRECONDITION,
            )

    def write(
        self,
        source: ImportSource,
        rules: RowRules,
        options: WriteOptions,
        *,
        schema: CompiledSchema | None,
        reading_ahead: Callable[[], AbstractContextManager[object]],
        on_progress: Callable[[], None],
    ) -> StagedImport:
        """Write the remaining rows, bans first, and then ``verify``.

        If the result ``is_stopped``, the log has all rejected rows, and a later run begins with the grants.

        Args:
            reading_ahead: Returns a context after which the source can be read again, and gives its warnings again.
        """
        node = self.node.paced(options.pace)
        writer: Writer = BatchWriter(node, rules.version_for) if isinstance(rules, VersionRules) else BatchWriter(node)

        def run(
            source: ImportSource | BlockSource, log: ProgressLog, part: str, *, is_dry: bool = options.is_dry_run
        ) -> None:
            start = partial(import_rows, calls=options.calls, on_progress=on_progress)
            if is_dry:
                start(source, rules, NoWriter(), log)
            else:
                start(source, rules, writer, log, journal=self._journal, part=part, pace=options.pace)

        change = MixedChange(self.node, schema, allows_split=options.allows_split_bans)
        mixed = None if options.is_dry_run else MixedStage(change, journal=self._journal)
        stages = self.stages = StagedImport(
            WriteOrder(schema),
            rules,
            mixed,
            after=self._journal.start,
            stops_at_rejected_ban=not options.allows_rejected_bans,
        )
        with self._handling_loss():
            with reading_ahead():
                stages.write_bans(source, run)
            if stages.is_stopped:
                self.log.stop_saving()
            stages.write_grants(source, partial(run, is_dry=options.is_dry_run or stages.is_stopped), self.log)
        if not options.is_dry_run:
            self.verify()
        return stages

    def verify(self) -> None:
        """Raise CallFailed unless the database still has everything that was written."""
        with self._handling_loss():
            self._ledger.verify()

    def renew_checkpoint(self) -> None:
        """Verify the writes while their tokens are valid, and leave it to ``verify`` to report a loss or an outage."""
        with suppress(CallFailed):
            self._ledger.look_for_loss(retries=False)

    def finish(self) -> None:
        """Delete the saved state, so that the next run is a new import."""
        self.log.finish()
        self._saved_id.finish()
        self._journal.delete()

    @contextmanager
    def _handling_loss(self) -> Iterator[None]:
        """Save a loss of writes for the next run, and raise it as a CallFailed that says what to do."""
        try:
            yield
        except WritesUnverified as error:
            advice = "all other rows are written; to write these too, run the import with --from-start"
            raise CallFailed(f"{error}; {advice}", error.code) from error
        except WritesLost as error:
            self._forget(error)
            advice = (
                "the import is incomplete, so checks may allow too much: run it again. If you deleted the tenant just"
                " before the import, that may be lost too, so delete it again first"
            )
            raise CallFailed(f"{error}; {advice}", error.code) from error

    def _skipped_rows(self, source: ImportSource, rules: RowRules, order: WriteOrder) -> Iterator[Row]:
        """Yield the rows that earlier runs have written, each with only the written items."""
        earlier = {stage: self._journal.earlier_rows(part_name(order, stage)) for stage in Stage}
        last = max(self._journal.start, *(each.last for each in earlier.values()))
        for row in source.rows(0):
            if row.position > self._journal.start:
                stages = [*map(order.stage_of, row.items)]
                refusals = {stage: each.refusals(row.position) for stage, each in earlier.items()}
                done = {
                    stage for stage, each in refusals.items() if each is not None and len(each) < stages.count(stage)
                }
                if done:
                    yield row._replace(items=[item for item in row.items if order.stage_of(item) in done])
            elif not any(map(rules.fault_of, row.items)):
                yield row
            if row.position >= last:
                return

    def _resume_journal(self) -> None:
        self._journal.resume(self.log.progress.position)
        try:
            self._ledger.look_for_loss()
        except WritesLost as error:
            _log.warning(f"{error}; their rows are sent again")
            self._forget(error)
            self._journal.resume(0)

    def _forget(self, loss: WritesLost) -> None:
        """Have the reading begin at the first row again, and skip only the batches that have survived."""
        if not loss.receipts:
            return
        self.log.begin_anew()
        if self._journal.is_complete:
            self._journal.record_loss(loss.receipts)
        else:
            _log.warning("the import begins anew, since its first rows have no snap tokens and may be lost too")
            self._journal.begin(0)

    def _report_resumption(self) -> None:
        progress = self.log.progress
        if progress.position:
            _log.info(f"going on behind line {progress.position}; --from-start begins anew")
        if written := max(progress.written, self._journal.written):
            _log.warning(
                f"this run skips the {written} items that were written before, even if they were deleted since."
                " If you have deleted them to try again, run the import with --from-start"
            )
            if not self._saved_id.is_kept:
                _log.warning("the earlier run saved no request id, so an undo takes back only the rows of this run")
        if not self._journal.is_complete:
            _log.warning(
                "an earlier run saved only its position. If the database has failed over or was restored since, use"
                " --from-start. Rows after that position are written again, even if they were revoked meanwhile"
            )
        elif self._saved_id.is_kept:
            _log.warning(
                "any rows whose write was lost or got no answer are sent again, even if they were revoked since"
            )


class FinishedImports:
    """Keeps the finished imports of a folder verifiable while the later ones are paced.

    Once their tokens have expired, a mere restart of the database would leave their fate unknown.
    """

    def __init__(self, pace: JobPace) -> None:
        self.runs: list[ResumableImport] = []
        self._pace = pace
        self._renew_at_s = time.monotonic() + _MIN_RENEWAL_PAUSE_S

    def renew_if_due(self) -> None:
        """Renew all checkpoints now and then; it may be called often."""
        begun_s = time.monotonic()
        if begun_s < self._renew_at_s or not self._pace.has_slowed():
            return
        for run in self.runs:
            run.renew_checkpoint()
        ended_s = time.monotonic()
        self._renew_at_s = ended_s + max(_MIN_RENEWAL_PAUSE_S, (ended_s - begun_s) / _RENEWAL_SHARE_OF_TIME)


def _listed(items: Collection[object]) -> str:
    named = ", ".join(str(item)[:200] for item in islice(items, _MAX_NAMED_ITEMS))
    return named if len(items) <= _MAX_NAMED_ITEMS else f"{named} and {len(items) - _MAX_NAMED_ITEMS} more"
