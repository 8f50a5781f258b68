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
from ringward.model.errors import AuthzError
from ringward.node_access.connection import CallFailed, NodeClient
from ringward.node_access.pages import pages
from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.backup_pb2 import BackupReadTenantRequest, BackupReadTenantResponse
from ringward.proto.ringward.v1.bundles_pb2 import BundleListRequest, BundleListResponse
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.storage.base import SchemaRecord
from ringward.text.documents import UnusableFile
from ringward.transfer.backup.catalog import if_implemented, read_versions, restore_versions, write_version
from ringward.transfer.backup.schema_versions import is_same_schema
from ringward.transfer.orphans import report_orphans
from ringward.transfer.permify.database import PermifySnapshot
from ringward.transfer.writing import DELETION_BUNDLE

_log = logging.getLogger(__name__)

_EXISTS = "ERROR_CODE_UNIQUE_CONSTRAINT"
_NO_BUNDLE = "ERROR_CODE_BUNDLE_NOT_FOUND"


class SchemaUpdate(NamedTuple):
    """How a tenant gets Permify's schema versions; all are oldest first.

    stored: what the node has. missing: what is to be appended. rewrite: a text to write after that, as it has to be the
    latest and its id is taken. latest: the schema that checks use afterwards. problems: versions that are left out.
    """

    stored: Sequence[SchemaRecord]
    latest: CompiledSchema
    missing: Sequence[SchemaRecord] = ()
    rewrite: str = ""
    problems: Sequence[str] = ()


def create_tenant(node: NodeClient, name: str) -> None:
    """Create the node's tenant, unless it is there."""
    try:
        node.call("/base.v1.Tenancy/Create", pb.TenantCreateRequest(id=node.tenant, name=name), pb.TenantCreateResponse)
    except CallFailed as error:
        if error.reason == _EXISTS:
            return
        if error.code is not grpc.StatusCode.INVALID_ARGUMENT:
            raise
        _log.warning(f"tenant {node.tenant!r} is not registered: {error}")


def is_usable_id(tenant: str) -> bool:
    """False for an id that Permify's Tenancy.Create accepts and all other calls refuse; such a tenant is empty."""
    try:
        check_fields(pb.SchemaListRequest(tenant_id=tenant))
    except AuthzError:
        return False
    return True


def find_schemas(node: NodeClient, snapshot: PermifySnapshot, choice: str | None) -> SchemaUpdate | None:
    """What has to be done for the node's tenant to have the latest schema of Permify's; None if neither has any.

    choice: ``write``, ``force`` or ``keep``, for a tenant that has a schema of its own here. Raises UnusableFile if
    that choice is to be made, if ``write`` would orphan rows, and for a latest version that does not compile.
    """
    tenant = node.tenant
    stored = read_versions(node)
    theirs = [
        SchemaRecord(version, snapshot.schema_text(tenant, version), _time_of(version))
        for version in snapshot.schema_versions(tenant)
    ]
    if not theirs or (stored and choice == "keep"):
        return SchemaUpdate(stored, compile_schema(stored[-1].text)) if stored else None
    latest = _compiled(theirs[-1])
    known = _find(stored[-1].text, theirs) if stored else -1
    if known < 0 and stored and choice is None:
        raise UnusableFile("it has another schema here than in Permify: choose --schema write or keep")
    if stored and known != len(theirs) - 1:
        report_orphans(node, compile_schema(stored[-1].text), latest, may_refuse=known < 0 and choice == "write")
    ids = {record.version for record in stored}
    missing = []
    problems = []
    wanted = [record for record in theirs if record.version not in ids]
    if wanted and not _keeps_ids(node):
        wanted = theirs[known + 1 :]
        problems.append(f"requests that pin a schema version fail until {node.address} is upgraded; then import again")
    for record in wanted:
        try:
            _compiled(record)
            missing.append(record)
        except UnusableFile as error:
            problems.append(f"{error}; requests that pin it fail")
    is_latest = is_same_schema([*stored, *missing][-1].text, theirs[-1].text)
    return SchemaUpdate(stored, latest, missing, "" if is_latest else theirs[-1].text, problems)


def write_schemas(node: NodeClient, update: SchemaUpdate) -> Sequence[SchemaRecord]:
    """Apply an update; return the new versions with the ids that they have at the node."""
    written = restore_versions(node, update.missing)
    return [*written, write_version(node, update.rewrite)] if update.rewrite else written


def bundle_names(node: NodeClient) -> set[str] | None:
    """The names of the tenant's bundles; None if the node's release cannot list them."""
    with if_implemented():
        listed = pages(node, "/ringward.v1.Bundles/List", BundleListRequest(tenant_id=node.tenant), BundleListResponse)
        return {bundle.name for page in listed for bundle in page.bundles} - {DELETION_BUNDLE}
    return None


def read_bundles(snapshot: PermifySnapshot, tenant: str) -> tuple[dict[str, base_pb2.DataBundle], list[str]]:
    """Permify's bundles that Ringward can run, by name, and a message for each of the others."""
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


def write_bundles(node: NodeClient, bundles: Iterable[base_pb2.DataBundle]) -> list[str]:
    """Write bundles; return a message for each that the node refuses."""
    problems = []
    for bundle in bundles:
        try:
            request = pb.BundleWriteRequest(tenant_id=node.tenant, bundles=[bundle])
            node.call("/base.v1.Bundle/Write", request, pb.BundleWriteResponse)
        except CallFailed as error:
            if error.code is not grpc.StatusCode.INVALID_ARGUMENT:
                raise
            problems.append(f"bundle {bundle.name!r} is left out: {error}")
    return problems


def delete_bundles(node: NodeClient, names: Iterable[str]) -> None:
    """Delete those of the bundles that exist."""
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
    """A version is an xid in base32hex, whose first 32 bits are its time in seconds."""
    try:
        return datetime.fromtimestamp(int(version[:7], 32) >> 3, UTC)
    except ValueError:
        return datetime.now(UTC)


def _find(text: str, records: Sequence[SchemaRecord]) -> int:
    """The index of the newest version that defines the same as the text; -1 if there is none."""
    return next((at for at in reversed(range(len(records))) if is_same_schema(records[at].text, text)), -1)


def _compiled(record: SchemaRecord) -> CompiledSchema:
    try:
        return compile_schema(record.text)
    except AuthzError as error:
        raise UnusableFile(f"version {record.version} of Permify's schema does not compile: {error}") from error
