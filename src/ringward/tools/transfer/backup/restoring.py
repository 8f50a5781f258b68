"""Restores the registration, schema versions and bundles of an export, before its rows are imported."""

from __future__ import annotations

import logging
from collections.abc import Sequence

from ringward.model.errors import InvalidRequest
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.schema.grants import is_grant
from ringward.storage.base import SchemaRecord
from ringward.tools.client.cel_text import NotPrintable
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.retries import RetryingCaller
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.documents.text_file import TextFile
from ringward.tools.transfer.backup.catalog import (
    planned_versions,
    restore_tenant,
    restore_versions,
    schema_writer,
    write_version,
)
from ringward.tools.transfer.backup.export_file import ExportFile
from ringward.tools.transfer.backup.folder import ExportFolder
from ringward.tools.transfer.backup.rename_history import ensure_takes_names, planned_steps, with_clauses_of
from ringward.tools.transfer.backup.schema_versions import VersionRules, is_same_schema, require_rule_support
from ringward.tools.transfer.backup.state import Omission, TenantState, client_for, read_state
from ringward.tools.transfer.ledger import WrittenDefinitions
from ringward.tools.transfer.orphans import report_orphans

_log = logging.getLogger(__name__)

# The tenant that every new database has.
_EXAMPLE_ID = "t1"
_EXAMPLE_NAME = "example tenant"


def restore_definitions(
    node: NodeClient, state: TenantState, *, choice: str | None, is_dry_run: bool
) -> tuple[VersionRules, WrittenDefinitions]:
    """Restore everything but the rows into the node's tenant; return the rules for the rows, and what was restored.

    Args:
        choice: What to do if the tenant has another schema: ``write``, ``force`` or ``keep``. None if none was chosen.

    Raises:
        UnusableFile: Nothing has been written, for one of these reasons: the schemas differ and ``choice`` is None; a
            version id of the file has another schema in the tenant; ``write`` would orphan stored rows, and the
            tenant's latest version is not in the file; the renames of the file and of the tenant don't fit; or
            ``planned_versions`` refuses the versions.
        CallFailed: A call to the node failed.
    """
    target = _read_target(node)
    if choice == "keep" or not state.versions:
        if state.versions and not target.versions:
            raise UnusableFile(f"tenant {node.tenant!r} has no schema; `ringward schema write` gives it one")
        if state.versions:
            ensure_takes_names(target.versions, state.versions)
        versions = target.versions[-1:]
    else:
        require_rule_support([*state.versions, *target.versions])
        missing = _missing_versions(state, target, may_replace=choice is not None)
        latest = state.versions[-1].text
        steps = planned_steps(node, target.versions, [*missing, state.versions[-1]])
        missing = planned_versions(node, target.versions, missing, latest=latest)
        if target.versions and not is_same_schema(target.versions[-1].text, latest):
            # If the tenant's latest version is in the file, the exported tenant has been through this very schema
            # change. Orphans are then reported, and don't stop the import.
            is_continued = any(record.version == target.versions[-1].version for record in state.versions)
            stored = compile_schema(target.versions[-1].text)
            schema = with_clauses_of(steps, stored=stored, latest=compile_schema(latest))
            report_orphans(node, stored, schema, may_refuse=choice == "write" and not is_continued)
        with schema_writer(node, has_steps=bool(steps)) as writer:
            versions = [*target.versions, *(missing if is_dry_run else restore_versions(writer, missing))]
            # The tenant may lack no version, and have the file's latest as an older one. Only a new id makes that
            # schema the latest again.
            if not (is_dry_run or is_same_schema(versions[-1].text, latest)):
                versions.append(write_version(writer, latest))
    rules = VersionRules(versions, node.tenant)
    if target.versions:
        _log.info(f"tenant {node.tenant!r} is not empty; `ringward compare` lists what else it holds")
        if rules.latest and _has_grants(rules.latest):
            _log.warning(
                "an export only adds: a relationship that the tenant has with another condition, or with none, keeps"
                " both forms; to avoid that, import into a new tenant"
            )
    if is_dry_run:
        return rules, WrittenDefinitions()
    written = _restore_registration_and_bundles(node, state, target)
    return rules, written._replace(versions=[record.version for record in versions])


def can_resume(node: NodeClient, state: TenantState) -> bool:
    """Return whether the tenant has the file's schema versions.

    If it does not, the rows of an interrupted import may be gone too.
    """
    return {record.version for record in state.versions} <= {record.version for record in _read_target(node).versions}


def remove_example_tenant(node: NodeClient, folder: ExportFolder) -> None:
    """Delete the example tenant of a new database, if it is unused and the source of the export had deleted it."""
    file = folder.files.get(_EXAMPLE_ID)
    if not folder.is_complete or (file and ExportFile(TextFile(file)).state.registration):
        return
    target = _read_target(client_for(node, _EXAMPLE_ID))
    is_unused = not (target.versions or target.bundles or target.gaps)
    if is_unused and target.registration and target.registration.name == _EXAMPLE_NAME:
        node.call("/base.v1.Tenancy/Delete", pb.TenantDeleteRequest(id=_EXAMPLE_ID), pb.TenantDeleteResponse)
        _log.warning(f"deleted the empty example tenant {_EXAMPLE_ID!r}, as the source of the export had")


def _restore_registration_and_bundles(node: NodeClient, state: TenantState, target: TenantState) -> WrittenDefinitions:
    name = None
    # An import under another id does not take over the exported tenant's name and creation time.
    if state.registration and state.id == target.id:
        name = state.registration.name
        if state.registration != target.registration:
            restore_tenant(node, state.registration)
    stored = {bundle.name: bundle for bundle in target.bundles}
    changed = [bundle for bundle in state.bundles if bundle != stored.get(bundle.name)]
    # One call for each, since together they may exceed the size of a request.
    for bundle in changed:
        request = pb.BundleWriteRequest(tenant_id=node.tenant, bundles=[bundle])
        RetryingCaller(node).call("/base.v1.Bundle/Write", request, pb.BundleWriteResponse)
    return WrittenDefinitions(former_bundles={each.name: stored.get(each.name) for each in changed}, name=name)


def _has_grants(schema: CompiledSchema) -> bool:
    relations = (targets for entity in schema.entities.values() for targets in entity.relations.values())
    return any(is_grant(schema, target) for targets in relations for target in targets)


def _read_target(node: NodeClient) -> TenantState:
    try:
        return read_state(node)
    except (NotPrintable, InvalidRequest) as error:
        raise UnusableFile(f"tenant {node.tenant!r} cannot be read: {error}") from error


def _missing_versions(state: TenantState, target: TenantState, *, may_replace: bool) -> Sequence[SchemaRecord]:
    """Return the versions to append to the target, or raise UnusableFile as ``restore_definitions`` describes."""
    stored = {record.version: record.text for record in target.versions}
    for record in state.versions:
        if not is_same_schema(stored.get(record.version, record.text), record.text):
            raise UnusableFile(
                f"schema version {record.version} of the file exists in tenant {target.id!r} with another text; "
                "import into another tenant, or choose --schema keep"
            )
    missing = [record for record in state.versions if record.version not in stored]
    if list(stored) == [record.version for record in state.versions[: len(stored)]]:
        return missing  # the tenant is new, or the file continues its schema versions
    if is_same_schema(target.versions[-1].text, state.versions[-1].text):
        # Without the Backup service the versions would get new ids, so each import would add them all again.
        if missing and Omission.SCHEMA_LAYOUT in target.gaps:
            _log.warning(
                f"tenant {target.id!r} keeps its schema versions: the node cannot restore those of the file by id"
            )
            return []
    elif not may_replace:
        raise UnusableFile("the file has another schema than the tenant: choose --schema write or keep")
    return missing
