"""Imports a source in the stages of ``write_order.py``, by reading it once for each.

The first reading writes the bans, and finds the rejected rows that may be bans. The second writes the rows that can
both deny and allow, if there are any, and normally in one transaction (``mixed_stage.py``). Only the last reading,
which writes the grants, counts the rows, saves the rejected ones and advances the saved position. A resumed import
skips the rows of the earlier stages by its journal.

A row with items of several stages is written in parts. A schema without bans and switches needs only the last reading.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import Protocol, cast

from ringward.model.attributes import EntityAttribute
from ringward.schema.restrictions import is_default
from ringward.tools.client.change_request import PatternChange
from ringward.tools.transfer.bans.mixed_stage import MixedStage
from ringward.tools.transfer.bans.write_order import Stage, WriteOrder
from ringward.tools.transfer.import_log import ImportProgress
from ringward.tools.transfer.importing import ProgressLog
from ringward.tools.transfer.plain_rows import BlockSource, PlainBlock, PlainRows, blocks_of, keep_blocks
from ringward.tools.transfer.source import (
    ALREADY_WRITTEN,
    ImportSource,
    Rejected,
    Row,
    RowItem,
    RowPart,
    RowRules,
    SpanningCells,
    Writable,
    has_ended,
)

_Parts = Iterator[Row | PlainBlock]


class RunImport(Protocol):
    """Runs ``import_rows`` with the caller's rules, writer and options."""

    def __call__(self, source: ImportSource | BlockSource, log: ProgressLog, part: str, /) -> None:
        """Import the rows after the log's position."""
        ...


class StagedImport:
    """Writes the stages of one import: call ``write_bans``, and then ``write_grants``.

    If a source ends early on request, call the same method again with one that goes on.

    Args:
        after: The position up to which all stages are known to be written.
        stops_at_rejected_ban: Whether ``write_bans`` writes nothing that may allow, once ``rejected_bans`` is not 0.
        mixed: Writes the second stage; None in a dry run.

    Attributes:
        rejected_bans: The number of rejected rows that may be bans.
        first_rejected_ban: The line of one such row, and the reason.
    """

    def __init__(
        self, order: WriteOrder, rules: RowRules, mixed: MixedStage | None, *, after: int, stops_at_rejected_ban: bool
    ) -> None:
        self.rejected_bans = 0
        self.first_rejected_ban = ""
        self._order = order
        self._rules = rules
        self._stops_at_rejected_ban = stops_at_rejected_ban
        self._refused: dict[int, str] = {}  # why the node refused an item, by the position of its row
        self._logs = {stage: _StageLog(after, self._note_refused) for stage in (Stage.BANS, Stage.MIXED)}
        self._mixed = mixed
        self._switched_off: set[EntityAttribute] = set()  # by their last value, which an earlier one must not replace
        self._has_mixed = False
        self._has_rows_without_effect = False  # among the mixed ones

    @property
    def written(self) -> int:
        """The number of items that the stages before the grants have written."""
        return sum(log.progress.written for log in self._logs.values())

    @property
    def is_stopped(self) -> bool:
        """Whether no grant may be written."""
        return self._stops_at_rejected_ban and self.rejected_bans > 0

    def write_bans(
        self,
        source: ImportSource,
        run: RunImport,
        *,
        is_cut: Callable[[], bool] = lambda: False,
        uncut: ImportSource | None = None,
    ) -> None:
        """Write all items that may be bans.

        Args:
            is_cut: Returns whether the source has ended early.
            uncut: The same rows as those of such a source, without an early end.
        """
        if not self._order.has_stages:
            return
        self._write_stage(Stage.BANS, source, run)
        if self.is_stopped or is_cut():
            return
        if self._mixed and self._mixed.change.needs_transaction():
            self._commit_mixed(self._mixed, uncut or source, run)
        elif self._has_mixed:
            self._write_stage(Stage.MIXED, source, run)

    def write_grants(self, source: ImportSource, run: RunImport, log: ProgressLog) -> None:
        """Write the other items, and record the outcome of every row in the log."""
        rest = _FilteredSource(source, self._rest_of) if self._order.has_stages else source
        run(rest, log, part_name(self._order, Stage.GRANTS))

    def _write_stage(self, stage: Stage, source: ImportSource, run: RunImport) -> None:
        log = self._logs[stage]
        selection = _FilteredSource(source, partial(self._parts_of, stage))
        run(selection, log, part_name(self._order, stage))
        log.progress.position = max(log.progress.position, selection.last)

    def _commit_mixed(self, mixed: MixedStage, source: ImportSource, run: RunImport) -> None:
        """Write the second stage in one transaction."""
        has_effect = mixed.change.has_effect
        log = self._logs[Stage.MIXED]
        part = part_name(self._order, Stage.MIXED)

        def select(parts: _Parts, *, with_effect: bool) -> _Parts:
            for row in chain.from_iterable(map(_rows_of, self._parts_of(Stage.MIXED, parts))):
                if all(has_effect(cast("Writable", item)) for item in row.items) == with_effect:
                    yield row
                else:
                    self._has_rows_without_effect |= with_effect

        selection = _FilteredSource(source, partial(select, with_effect=True))
        mixed.commit(selection, self._rules, log, part)
        if self._has_rows_without_effect:  # a copy has such rows, which need an older schema version
            run(_FilteredSource(source, partial(select, with_effect=False)), log, part)
        log.progress.position = max(log.progress.position, selection.last)

    def _expect_mixed(self, part: Row | PlainBlock) -> None:
        """Take note of the mixed items of valid rows."""
        self._has_mixed = True
        if self._mixed is None:
            return
        if isinstance(part, PlainBlock):
            self._mixed.change.size += len(part.rows.where(self._is_mixed))
        else:
            self._mixed.change.size += sum(map(self._is_mixed, part.items))

    def _is_mixed(self, item: RowItem) -> bool:
        return self._stage_of(item) is Stage.MIXED

    def _stage_of(self, item: RowItem) -> Stage:
        if isinstance(item, PatternChange) and self._mixed and self._mixed.replaces(item):
            return Stage.MIXED  # another condition may hold both more and less often
        return self._order.stage_of(item)

    def _last_stage_of(self, item: RowItem) -> Stage:
        """Return the stage that writes an item, or the later value that replaces it."""
        return Stage.BANS if self._order.switch_of(item) in self._switched_off else self._stage_of(item)

    def _note_switches(self, row: Row) -> None:
        for item in row.items:
            if switch := self._order.switch_of(item):
                (self._switched_off.add if is_default(item) else self._switched_off.discard)(switch)

    def _parts_of(self, stage: Stage, parts: _Parts) -> _Parts:
        """Yield the items of a stage before the grants, from the rows that are not rejected."""
        stage_of = self._stage_of
        fault_of = self._rules.fault_of
        is_first = stage is Stage.BANS
        for row in keep_blocks(parts, self._has_no_rejection):
            if isinstance(row, PlainBlock):
                if is_first and any(map(self._is_mixed, row.rows.samples.values())):
                    self._expect_mixed(row)
                yield row.where(lambda item: stage_of(item) is stage)
                continue
            stages = [*map(stage_of, row.items)]
            if not (is_first or stage in stages):
                continue
            if fault := next(filter(None, map(fault_of, row.items)), ""):
                if is_first and self._may_hold_ban(row):
                    self._note_rejected_ban(row, fault)
                continue
            if is_first:
                self._note_switches(row)
            if is_first and Stage.MIXED in stages:
                self._expect_mixed(row)
            if stage in stages and row.position not in self._refused:
                yield _part_of(row, stages, stage)

    def _rest_of(self, parts: _Parts) -> _Parts:
        """Yield every row, without the items that are written."""
        stage_of = self._last_stage_of
        for row in keep_blocks(parts, self._has_no_rejection):
            if isinstance(row, PlainBlock):
                yield row.where(lambda item: stage_of(item) is Stage.GRANTS)
                continue
            stages = [*map(stage_of, row.items)]
            is_untouched = Stage.BANS not in stages and Stage.MIXED not in stages
            if is_untouched or any(map(self._rules.fault_of, row.items)) or all(map(has_ended, row.items)):
                yield row
            elif row.position in self._refused:
                yield row._replace(items=[Rejected(self._refused[row.position])])
            elif Stage.GRANTS in stages:
                yield _part_of(row, stages, Stage.GRANTS)
            else:
                yield Row(row.position, ALREADY_WRITTEN, row.cells, row.line)

    def _has_no_rejection(self, rows: PlainRows) -> bool:
        is_refused = self._refused and not self._refused.keys().isdisjoint(rows.positions)
        return not is_refused and rows.follow(self._rules)

    def _may_hold_ban(self, row: Row) -> bool:
        return isinstance(row.cells, SpanningCells) or any(map(self._order.may_be_meant_as_ban, row.items))

    def _note_refused(self, row: Row, reason: str) -> None:
        self._refused[row.position] = reason
        self._note_rejected_ban(row, reason)

    def _note_rejected_ban(self, row: Row, reason: str) -> None:
        self.rejected_bans += 1
        self.first_rejected_ban = self.first_rejected_ban or f"line {row.line or row.position}: {reason}"


def part_name(order: WriteOrder, stage: Stage) -> str:
    """Return the journal's name for the parts of rows in a stage; under other stages, a row has other parts."""
    return f"{stage.name.lower()} {order.digest}"


def _rows_of(part: Row | PlainBlock) -> Sequence[Row]:
    return part.rows if isinstance(part, PlainBlock) else (part,)


def _part_of(row: Row, stages: Sequence[Stage], stage: Stage) -> Row:
    if stages.count(stage) == len(stages):
        return row
    items = [item for item, its_stage in zip(row.items, stages, strict=True) if its_stage is stage]
    return RowPart(row.position, items, row.cells, row.line)


class _FilteredSource:
    """A ``BlockSource`` that passes the rows of another source through a function.

    Attributes:
        last: The position of the last row that was read.
    """

    def __init__(self, source: ImportSource, select: Callable[[_Parts], _Parts]) -> None:
        self.last = 0
        self.columns = source.columns
        self._source = source
        self._select = select

    def blocks(self, after: int, size: int) -> _Parts:
        """See ``BlockSource``."""
        return self._select(self._read(after, size))

    def _read(self, after: int, size: int) -> _Parts:
        for part in blocks_of(self._source, after, size):
            self.last = part.positions[-1] if isinstance(part, PlainBlock) else part.position
            self.columns = self._source.columns  # a table knows them only once it is read
            yield part


class _StageLog:
    """A ``ProgressLog`` that is not saved."""

    def __init__(self, position: int, on_refused: Callable[[Row, str], None]) -> None:
        self.progress = ImportProgress(position=position)
        self._on_refused = on_refused

    def settle(self, position: int, written: int, rejected: Sequence[tuple[Row, str]], columns: Sequence[str]) -> None:  # noqa: ARG002
        """See ``ProgressLog``."""
        self.progress.position = position
        self.progress.written += written
        for row, reason in rejected:
            self._on_refused(row, reason)

    def save(self) -> None:
        """Do nothing."""
