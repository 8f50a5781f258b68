"""Finds the stored rows that stop or start counting when a command replaces a tenant's schema."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice

from ringward.model.identifiers import MAX_NAME_LENGTH
from ringward.node_access.connection import NodeClient
from ringward.node_access.data_text import DataPattern, without_times
from ringward.node_access.pages import read_items
from ringward.schema.compiled import CompiledSchema
from ringward.schema.orphans import MAX_COUNTED, DataKind, orphaned_kinds
from ringward.text.documents import UnusableFile
from ringward.transfer.foreign.names import direct_relations

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Orphans:
    """Stored data of one kind that only one of two schemas admits.

    Attributes:
        what: The kind, such as ``relationships document#owner@team``.
        count: The number of rows, up to MAX_COUNTED.
        example: The text of one row.
    """

    what: str
    count: int
    example: str

    def __str__(self) -> str:
        """Return, for example, ``12 stored relationships document#owner@team, such as document:1#owner@team:a``."""
        more = " or more" if self.count == MAX_COUNTED else ""
        return f"{self.count}{more} stored {self.what}, such as {self.example}"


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
    return [found for kind in kinds for found in _counted(node, kind)]


def find_revived(node: NodeClient, stored: CompiledSchema, schema: CompiledSchema) -> Sequence[Orphans]:
    """Return the data that counts under a new schema, and not under the tenant's stored one."""
    return [found for kind in orphaned_kinds(schema, stored) for found in _counted(node, kind)]


def report_orphans(node: NodeClient, stored: CompiledSchema, schema: CompiledSchema, *, may_refuse: bool) -> None:
    """Warn about the rows that an imported schema orphans or revives.

    Args:
        may_refuse: Whether to raise UnusableFile if there are orphans.
    """
    problems = [f"the new schema orphans {found}" for found in find_orphans(node, stored, schema)]
    if problems and may_refuse:
        raise UnusableFile(
            *problems,
            "these rows would stop counting, bans among them, so nothing was imported; delete them, or choose"
            " --schema force and write them again under their new names",
        )
    problems += [f"the new schema revives {found}" for found in find_revived(node, stored, schema)]
    for problem in problems:
        _log.warning(f"tenant {node.tenant!r}: {problem}")


def _counted(node: NodeClient, kind: DataKind) -> Iterator[Orphans]:
    """Yield a count of the stored rows of a kind, if there are any."""
    subject = (kind.subject_type, kind.subject_id, kind.subject_relation)
    if max(map(len, (kind.entity_type, kind.relation, *subject, kind.attribute))) > MAX_NAME_LENGTH:
        return  # no request can write or read it
    pattern = DataPattern(kind.entity_type, "", kind.relation, *subject, kind.attribute)
    if rows := list(islice(filter(kind.includes, map(without_times, read_items(node, pattern))), MAX_COUNTED)):
        yield Orphans(f"{'attributes' if kind.attribute else 'relationships'} {kind.pattern}", len(rows), str(rows[0]))
