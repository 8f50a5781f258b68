"""Finds the stored rows that stop or start counting, or are copied, when a command replaces a tenant's schema."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import Literal, NamedTuple

from ringward.model.caller import Allowance
from ringward.model.identifiers import MAX_NAME_LENGTH
from ringward.proto.ringward.v1.relationships_pb2 import CountRelationshipsRequest, CountRelationshipsResponse
from ringward.schema.compiled import CompiledSchema
from ringward.schema.orphans import (
    MAX_COUNTED,
    DataKind,
    ban_notice,
    copied_kinds,
    copy_notice,
    orphaned_kinds,
    rename_hint,
    revived_kinds,
)
from ringward.schema.rename_steps import RenameEffect, rename_steps
from ringward.schema.restrictions import Restrictions, is_default
from ringward.schema.unsafe_changes import lifted_bans, revived_grants
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.data_text import DataPattern, without_times
from ringward.tools.client.pages import read_items
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer.foreign.names import direct_relations
from ringward.tools.transfer.refusals import if_found, if_implemented, unless_name_dropped

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Orphans:
    """Stored data of one kind that only one of two schemas admits.

    Attributes:
        what: The kind, such as ``relationships document#owner@team``.
        count: The number of rows, up to MAX_COUNTED.
        example: The text of one row.
        bans: Whether the rows deny something under the stored schema: all of them, or depending on other rows.
        notes: Lines that say so, and that suggest ``renamed from``.
        needs: What a caller must ask for, or a node refuses the new schema because of these rows.
    """

    what: str
    count: int
    example: str
    bans: Literal["certain", "possible", ""] = ""
    notes: tuple[str, ...] = ()
    needs: Allowance | None = None

    def __str__(self) -> str:
        """Return, for example, ``12 stored relationships document#owner@team, such as document:1#owner@team:a``."""
        more = " or more" if self.count == MAX_COUNTED else ""
        return f"{self.count}{more} stored {self.what}, such as {self.example}"


class CopiedRows(NamedTuple):
    """The number of stored rows that a new schema copies, because it starts renames."""

    rows: int
    is_truncated: bool

    def __str__(self) -> str:
        """Return the sentence that announces the copy."""
        return copy_notice(self.rows, is_truncated=self.is_truncated)


def find_orphans(node: NodeClient, stored: CompiledSchema, schema: CompiledSchema) -> Sequence[Orphans]:
    """Return the data that counts under the tenant's stored schema, and not under a new one."""
    # A translated OpenFGA model stores the tuples of ``viewer`` in ``viewer_direct``, or in ``viewer_direct_`` if the
    # model itself uses that name. If the new schema stores them in another relation, the old rows are orphans even
    # though their relation may still exist, so treat it as removed.
    entities = dict(schema.entities)
    direct = direct_relations(schema)
    for (type_, permission), relation in direct_relations(stored).items():
        if direct.get((type_, permission), relation) != relation:
            kept = {name: targets for name, targets in entities[type_].relations.items() if name != relation}
            entities[type_] = replace(entities[type_], relations=kept)
    kinds = orphaned_kinds(stored, replace(schema, entities=entities))
    needs = dict.fromkeys((kind.pattern for kind in lifted_bans(stored, schema)), Allowance.LIFTED_BANS)
    orphans = [(kind, found) for kind in kinds for found in _counted(node, kind, needs.get(kind.pattern))]
    if not orphans:
        return []
    excluded = Restrictions(stored)
    return [_with_notes(found, kind, excluded) for kind, found in orphans]


def find_revived(node: NodeClient, stored: CompiledSchema, schema: CompiledSchema) -> Sequence[Orphans]:
    """Return the data that counts under a new schema, and not under the tenant's stored one."""
    needs = dict.fromkeys((kind.pattern for kind in revived_grants(stored, schema)), Allowance.REVIVED_GRANTS)
    return [found for kind in revived_kinds(stored, schema) for found in _counted(node, kind, needs.get(kind.pattern))]


def find_copied(node: NodeClient, stored: CompiledSchema, schema: CompiledSchema) -> CopiedRows | None:
    """Count the rows that a new schema copies; None unless it starts a rename.

    Relationships that have not started yet are copied too, but the node does not count them.
    """
    counts = [_copied(node, kind) for kind in copied_kinds(stored, schema)]
    if not counts:
        return None
    return CopiedRows(sum(each.rows for each in counts), any(each.is_truncated for each in counts))


def orphan_lines(orphans: Sequence[Orphans], label: str) -> list[str]:
    """Return a line for each kind of orphans, beginning with the label, and followed by its notes."""
    return [line for each in orphans for line in (f"{label} {each}", *each.notes)]


def ended_renames(stored: CompiledSchema, schema: CompiledSchema) -> list[str]:
    """Return a line for each rename that a new schema ends."""
    return [f"rename: {step}" for step in rename_steps(stored, schema) if step.effect is not RenameEffect.STARTS]


def report_orphans(node: NodeClient, stored: CompiledSchema, schema: CompiledSchema, *, may_refuse: bool) -> None:
    """Warn about the rows that an imported schema orphans, revives, copies or deletes.

    Args:
        may_refuse: Whether to raise UnusableFile if there are orphans, or grants that the schema revives.
    """
    problems = orphan_lines(find_orphans(node, stored, schema), "the new schema orphans")
    if problems and may_refuse:
        raise UnusableFile(
            *problems,
            "these rows would stop counting, bans among them, so nothing was imported; delete them, or choose"
            " --schema force and write them again under their new names",
        )
    revived = find_revived(node, stored, schema)
    problems += [f"the new schema revives {found}" for found in revived]
    if may_refuse and any(found.needs for found in revived):
        raise UnusableFile(
            *problems,
            "these rows would grant access again, so nothing was imported; delete them, or choose --schema force",
        )
    problems += ended_renames(stored, schema)
    if copied := find_copied(node, stored, schema):
        problems.append(str(copied))
    for problem in problems:
        _log.warning(f"tenant {node.tenant!r}: {problem}")


def _with_notes(found: Orphans, kind: DataKind, excluded: Restrictions) -> Orphans:
    if excluded.may_deny(kind.member):
        # Whether an attribute denies depends on its value.
        is_certain = not kind.attribute and excluded.is_only_excluded(kind.member)
        note = f"bans: {ban_notice(kind, is_certain=is_certain)}"
        found = replace(found, bans="certain" if is_certain else "possible", notes=(note,))
    hint = rename_hint(kind)
    return replace(found, notes=(*found.notes, f"hint: {hint}")) if hint else found


def _copied(node: NodeClient, kind: DataKind) -> CopiedRows:
    pattern = _pattern_of(kind)
    if pattern and kind.relation:
        request = CountRelationshipsRequest(tenant_id=node.tenant, filter=pattern.tuple_filter)
        with if_implemented():
            with if_found():  # not if no version has had the old name
                found = node.call("/ringward.v1.Relationships/Count", request, CountRelationshipsResponse)
                return CopiedRows(found.count, is_truncated=False)
            return CopiedRows(0, is_truncated=False)
    count = sum(each.count for each in _counted(node, kind))
    return CopiedRows(count, is_truncated=count == MAX_COUNTED)


def _pattern_of(kind: DataKind) -> DataPattern | None:
    """Return the pattern that finds the rows of a kind; None if no request can write or read them."""
    subject = (kind.subject_type, kind.subject_id, kind.subject_relation)
    if max(map(len, (kind.entity_type, kind.relation, *subject, kind.attribute))) > MAX_NAME_LENGTH:
        return None
    return DataPattern(kind.entity_type, "", kind.relation, *subject, kind.attribute)


def _counted(node: NodeClient, kind: DataKind, needs: Allowance | None = None) -> Iterator[Orphans]:
    """Yield a count of the stored rows of a kind, if there are any."""
    if not (pattern := _pattern_of(kind)):
        return
    rows = []
    with unless_name_dropped():  # the end of the rename deleted that name's rows
        rows = list(islice(filter(kind.includes, map(without_times, read_items(node, pattern))), MAX_COUNTED))
    if rows:
        what = f"{'attributes' if kind.attribute else 'relationships'} {kind.pattern}"
        yield Orphans(what, len(rows), str(rows[0]), needs=None if all(map(is_default, rows)) else needs)
