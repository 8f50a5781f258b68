"""Imports a tenant's schema versions and bundles from Permify."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from typing import NamedTuple

import grpc
from google.protobuf import json_format

from ringward.api.bundle_changes import check_bundle
from ringward.api.validation import check_fields
from ringward.convert import bundle_from_proto
from ringward.model.errors import AuthzError, NotFound
from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.backup_pb2 import BackupReadTenantRequest, BackupReadTenantResponse
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.storage.base import SchemaRecord
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer.backup.catalog import planned_versions, read_versions, restore_versions, write_version
from ringward.tools.transfer.backup.rename_history import renames_in
from ringward.tools.transfer.backup.schema_versions import is_same_schema
from ringward.tools.transfer.orphans import report_orphans
from ringward.tools.transfer.permify.database import PermifySnapshot
from ringward.tools.transfer.refusals import if_implemented

_log = logging.getLogger(__name__)

_EXISTS = "ERROR_CODE_UNIQUE_CONSTRAINT"
_NO_BUNDLE = "ERROR_CODE_BUNDLE_NOT_FOUND"


class SchemaUpdate(NamedTuple):
    """The steps that give a tenant Permify's schema versions.

    Attributes:
        stored: The versions that the node has, oldest first.
        latest: The schema that checks use afterwards.
        missing: The versions to append, oldest first.
        rewrite: The text of Permify's latest schema, if the node has it only as an older version and lacks no
            other. It is then written again, under a new id. Otherwise empty.
        problems: Messages about versions that are left out.
    """

    stored: Sequence[SchemaRecord]
    latest: CompiledSchema
    missing: Sequence[SchemaRecord] = ()
    rewrite: str = ""
    problems: Sequence[str] = ()


def create_tenant(node: NodeClient, name: str) -> bool:
    """Create the node's tenant unless it exists, and return whether it was created."""
    try:
        node.call("/base.v1.Tenancy/Create", pb.TenantCreateRequest(id=node.tenant, name=name), pb.TenantCreateResponse)
    except CallFailed as error:
        if error.reason == _EXISTS:
            return False
        if error.code is not grpc.StatusCode.INVALID_ARGUMENT:
            raise
        _log.warning(f"tenant {node.tenant!r} is not registered: {error}")
        return False
    return True


def is_usable_id(tenant: str) -> bool:
    """Return whether calls accept a tenant id.

    Permify's Tenancy.Create accepts ids that all other calls refuse, so such a tenant is empty.
    """
    try:
        check_fields(pb.SchemaListRequest(tenant_id=tenant))
    except AuthzError:
        return False
    return True


def find_schemas(node: NodeClient, snapshot: PermifySnapshot, choice: str | None) -> SchemaUpdate | None:
    """Return the update that gives the node's tenant Permify's latest schema, or None if neither has a schema.

    Args:
        choice: What to do if the tenant has a schema of its own here: ``write``, ``force`` or ``keep``.

    Raises:
        UnusableFile: A choice is needed, ``write`` would orphan rows, the latest version does not compile, the
            tenant has other names here because of a rename, or ``planned_versions`` refuses the versions.
    """
    tenant = node.tenant
    stored = read_versions(node)
    theirs = [
        SchemaRecord(version, snapshot.schema_text(tenant, version), _time_of(version))
        for version in snapshot.schema_versions(tenant)
    ]
    _ensure_same_names(stored, theirs[-1:])
    if not theirs or (stored and choice == "keep"):
        return SchemaUpdate(stored, compile_schema(stored[-1].text)) if stored else None
    latest = _compiled(theirs[-1])
    # The index of the node's current schema among Permify's versions; -1 if it is none of them.
    known = _find(stored[-1].text, theirs) if stored else -1
    if known < 0 and stored and choice is None:
        raise UnusableFile("it has another schema here than in Permify: choose --schema write or keep")
    if stored and known != len(theirs) - 1:
        # A schema change that Permify itself has made is followed, and its orphans are only reported.
        report_orphans(node, compile_schema(stored[-1].text), latest, may_refuse=known < 0 and choice == "write")
    ids = {record.version for record in stored}
    missing = []
    problems = []
    wanted = [record for record in theirs if record.version not in ids]
    if wanted and not _keeps_ids(node):
        # A Permify gives versions new ids, so earlier imports are not recognized by id. Add only the newer ones.
        wanted = theirs[known + 1 :]
        problems.append(f"requests that pin a schema version fail, since {node.address} cannot keep their ids")
    for record in wanted:
        try:
            _compiled(record)
            missing.append(record)
        except UnusableFile as error:
            problems.append(f"{error}; requests that pin it fail")
    missing = planned_versions(node, stored, missing, latest=theirs[-1].text)
    is_latest = is_same_schema([*stored, *missing][-1].text, theirs[-1].text)
    return SchemaUpdate(stored, latest, missing, "" if is_latest else theirs[-1].text, problems)


def write_schemas(node: NodeClient, update: SchemaUpdate) -> Sequence[SchemaRecord]:
    """Apply an update; return the new versions with the ids that they have at the node."""
    return [write_version(node, update.rewrite)] if update.rewrite else restore_versions(node, update.missing)


def read_bundles(snapshot: PermifySnapshot, tenant: str) -> tuple[dict[str, base_pb2.DataBundle], list[str]]:
    """Return Permify's bundles that Ringward can run, by name, and a message for each of the others."""
    bundles = {}
    problems = []
    for name, payload in snapshot.bundles(tenant).items():
        try:
            bundle = json_format.Parse(payload, base_pb2.DataBundle(), ignore_unknown_fields=True)
            bundle.name = name
            check_bundle(bundle_from_proto(bundle))
            bundles[name] = bundle
        except (json_format.ParseError, AuthzError) as error:
            problems.append(f"bundle {name!r} is left out: {error}")
    return bundles, problems


def write_bundles(node: NodeClient, bundles: Iterable[base_pb2.DataBundle]) -> dict[str, str]:
    """Write bundles; return a message for each that the node refuses, by name."""
    problems = {}
    for bundle in bundles:
        try:
            request = pb.BundleWriteRequest(tenant_id=node.tenant, bundles=[bundle])
            node.call("/base.v1.Bundle/Write", request, pb.BundleWriteResponse)
        except CallFailed as error:
            if error.code is not grpc.StatusCode.INVALID_ARGUMENT:
                raise
            problems[bundle.name] = f"bundle {bundle.name!r} is left out: {error}"
    return problems


def delete_bundles(node: NodeClient, names: Iterable[str]) -> None:
    """Delete the named bundles, ignoring any that do not exist."""
    for name in names:
        try:
            request = pb.BundleDeleteRequest(tenant_id=node.tenant, name=name)
            node.call("/base.v1.Bundle/Delete", request, pb.BundleDeleteResponse)
        except CallFailed as error:
            if error.reason != _NO_BUNDLE:
                raise


def _keeps_ids(node: NodeClient) -> bool:
    with if_implemented():
        request = BackupReadTenantRequest(tenant_id=node.tenant)
        node.call("/ringward.v1.Backup/ReadTenant", request, BackupReadTenantResponse)
        return True
    return False


def _time_of(version: str) -> datetime:
    """Return the creation time in a version's id, or the current time if it has none."""
    try:
        # The id is an xid in base32hex, whose first 32 bits are seconds. Seven digits hold 35 bits.
        return datetime.fromtimestamp(int(version[:7], 32) >> 3, UTC)
    except ValueError:
        return datetime.now(UTC)


def _find(text: str, records: Sequence[SchemaRecord]) -> int:
    """Return the index of the newest version that defines the same schema as the text, or -1."""
    return next((at for at in reversed(range(len(records))) if is_same_schema(records[at].text, text)), -1)


def _compiled(record: SchemaRecord) -> CompiledSchema:
    try:
        return compile_schema(record.text)
    except AuthzError as error:
        raise UnusableFile(f"version {record.version} of Permify's schema does not compile: {error}") from error


def _ensure_same_names(stored: Sequence[SchemaRecord], theirs: Sequence[SchemaRecord]) -> None:
    """Raise UnusableFile if a rename here is live, or has dropped a name of Permify's versions.

    Permify has no renames, so the renamed rows would count as surplus, and a repair would delete them.
    """
    log = renames_in(stored)
    if log.live:
        raise UnusableFile(f"the rename of {log.live[0]} is live here; undo it until the move from Permify is over")
    for record in theirs if log else ():
        try:
            log.ensure_not_dropped(
                name for step in log.steps for name, _ in step.dropped if _compiled(record).has_name(name)
            )
        except NotFound as error:
            raise UnusableFile(f"Permify has a name that is gone here: {error}") from error
