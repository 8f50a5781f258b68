"""Reads the stored rows that a draft of a schema would orphan or revive, within a limit of work for each call."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from functools import partial

from ringward.model.attributes import Attribute
from ringward.model.periods import Relationship
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.model.turns import give_way
from ringward.proto.ringward.v1 import inspect_pb2 as pb
from ringward.schema.compiled import CompiledSchema
from ringward.schema.orphans import (
    MAX_COUNTED,
    DataKind,
    ban_notice,
    copied_kinds,
    copy_notice,
    new_wildcards,
    orphaned_kinds,
    rename_hint,
    revived_kinds,
)
from ringward.schema.rename_steps import RenameEffect, rename_steps
from ringward.schema.restrictions import Restrictions
from ringward.schema.warnings import new_wildcard_warning
from ringward.storage.base import Storage
from ringward.storage.reads import AttributeFilter, Page, PageRequest, TupleFilter

_PAGE_SIZE = 1_000
_MAX_READS = 400
_MAX_ROWS = 100_000
_EXAMPLES = 3
_MAX_EXAMPLE_LENGTH = 2_500  # fits any relationship

_Row = RelationTuple | Relationship | Attribute
_Read = Callable[[PageRequest], Awaitable[Page[RelationTuple] | Page[Relationship] | Page[Attribute]]]


def filter_of(kind: DataKind) -> TupleFilter | AttributeFilter:
    """Return a filter that finds the rows of a kind, and perhaps others; see ``DataKind.includes``."""
    if kind.attribute:
        return AttributeFilter(kind.entity_type, (), [kind.attribute])
    ids = [kind.subject_id] if kind.subject_id else []
    return TupleFilter(kind.entity_type, (), kind.relation, kind.subject_type, ids, kind.subject_relation)


class OrphanSearch:
    """One search for orphans at one snapshot.

    It reads up to MAX_COUNTED rows of each kind, and stops when its budget is spent.

    Args:
        exclusions: Those of the stored version.
    """

    def __init__(self, storage: Storage, tenant: str, snapshot: Snapshot, *, exclusions: Restrictions) -> None:
        self._storage = storage
        self._tenant = tenant
        self._snapshot = snapshot
        self._exclusions = exclusions
        self._reads_left = _MAX_READS
        self._rows_left = _MAX_ROWS

    async def report(self, before: CompiledSchema, after: CompiledSchema) -> pb.ValidateSchemaResponse:
        """Return the orphans, the revived rows, and warnings about bans, renames and rows that become wildcards."""
        ended = (step for step in rename_steps(before, after) if step.effect is not RenameEffect.STARTS)
        response = pb.ValidateSchemaResponse(warnings=map(str, ended))
        await self._add_rows(response, before, after)
        # After the budget is spent, each count is a truncated zero.
        if copied := [await self._count(kind) for kind in copied_kinds(before, after)]:
            count = sum(each.count for each in copied)
            response.warnings.append(copy_notice(count, is_truncated=any(each.truncated for each in copied)))
        return response

    async def _add_rows(
        self, response: pb.ValidateSchemaResponse, before: CompiledSchema, after: CompiledSchema
    ) -> None:
        for kinds, rows in (
            (orphaned_kinds(before, after), response.orphans),
            (new_wildcards(before, after), None),  # reported as warnings, not as rows
            (revived_kinds(before, after), response.revived),
        ):
            for kind in kinds:
                if self._is_spent:
                    response.truncated = True
                    return
                found = await self._count(kind)
                if not found.count:
                    response.truncated |= found.truncated
                elif rows is not None:
                    rows.append(found)
                    if rows is response.orphans:
                        response.warnings.extend(self._notes_on_orphans(kind))
                else:
                    response.warnings.append(new_wildcard_warning(found.examples[0], kind.subject_type))

    def _notes_on_orphans(self, kind: DataKind) -> Iterator[str]:
        if self._exclusions.may_deny(kind.member):
            # Whether an attribute denies depends on its value.
            yield ban_notice(kind, is_certain=not kind.attribute and self._exclusions.is_only_excluded(kind.member))
        if hint := rename_hint(kind):
            yield hint

    @property
    def _is_spent(self) -> bool:
        return self._reads_left <= 0 or self._rows_left <= 0

    async def _count(self, kind: DataKind) -> pb.OrphanedRows:
        found = pb.OrphanedRows(pattern=kind.pattern)
        for read in self._lists_of(kind):
            async for row in self._rows(read, found):
                if kind.includes(row.key if isinstance(row, Relationship) else row):
                    found.count += 1
                    found.pending += isinstance(row, Relationship)
                    if len(found.examples) < _EXAMPLES:
                        found.examples.append(str(row)[:_MAX_EXAMPLE_LENGTH])
        return found

    def _lists_of(self, kind: DataKind) -> list[_Read]:
        """Return the reads for a kind: that of its attributes, or those of its active and its pending relationships."""
        at = (self._tenant, self._snapshot)
        where = filter_of(kind)
        if isinstance(where, AttributeFilter):
            return [partial(self._storage.read_attributes, *at, where)]
        return [partial(read, *at, where) for read in (self._storage.read_tuples, self._storage.schedule.read_pending)]

    async def _rows(self, read: _Read, found: pb.OrphanedRows) -> AsyncIterator[_Row]:
        """Yield the rows of a read, and mark ``found`` as truncated if a limit ends it early."""
        token = ""
        for _ in range(MAX_COUNTED // _PAGE_SIZE):
            if self._is_spent:
                break
            page = await read(PageRequest(_PAGE_SIZE, token))
            self._reads_left -= 1
            self._rows_left -= len(page.items)
            for row in page.items:
                yield row
            await give_way()
            if not (token := page.next_token):
                return
        found.truncated = True
