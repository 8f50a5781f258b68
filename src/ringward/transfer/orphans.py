"""Finds the stored rows that stop counting when a command replaces a tenant's schema."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from dataclasses import replace

from ringward.api.convert_schema import schema_to_proto
from ringward.node_access.connection import NodeClient
from ringward.node_access.schema_diff import Orphans, orphans_of
from ringward.proto.base.v1.base_pb2 import SchemaDefinition
from ringward.schema.compiled import CompiledSchema
from ringward.text.documents import UnusableFile
from ringward.transfer.foreign.names import direct_relations

_log = logging.getLogger(__name__)


def find_orphans(node: NodeClient, stored: CompiledSchema, schema: CompiledSchema) -> Sequence[Orphans]:
    """Return the data that counts under the tenant's stored schema, and not under a new one. Raises CallFailed."""
    after, direct = _data_definitions(schema), direct_relations(schema)
    for (type_, permission), relation in direct_relations(stored).items():
        if direct.get((type_, permission), relation) != relation:  # the name now means another relation
            after.entity_definitions[type_].relations.pop(relation, None)
    return list(orphans_of(node, _data_definitions(stored), after))


def report_orphans(node: NodeClient, stored: CompiledSchema, schema: CompiledSchema, *, may_refuse: bool) -> None:
    """Warn about the rows that an imported schema would orphan; with ``may_refuse`` raise UnusableFile instead."""
    problems = [f"the new schema orphans {found}" for found in find_orphans(node, stored, schema)]
    if problems and may_refuse:
        raise UnusableFile(
            *problems,
            "these rows would stop counting, bans among them, so nothing was imported; delete them, or choose"
            " --schema force and write them again under their new names",
        )
    for problem in problems:
        _log.warning(f"tenant {node.tenant!r}: {problem}")


def _data_definitions(schema: CompiledSchema) -> SchemaDefinition:
    """Only relations and attributes: a permission may nest too deep for the message."""
    entities = {name: replace(entity, permissions={}) for name, entity in schema.entities.items()}
    return schema_to_proto(replace(schema, entities=entities, rules={}))
