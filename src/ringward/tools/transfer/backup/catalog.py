"""Reads and restores a node's tenants and schema versions, with their ids and times.

Permify lacks the Backup service. With Permify, these functions use ``base.v1`` and report what is lost.
All raise CallFailed.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, closing, nullcontext
from datetime import UTC, datetime

from ringward.convert import time_from_proto, time_to_proto
from ringward.model.errors import InvalidRequest
from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import backup_pb2 as backup
from ringward.storage.base import SchemaRecord, Tenant
from ringward.storage.xid import new_xids
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.data_text import DataPattern
from ringward.tools.client.pages import pages, read_items, read_schema, read_version, stored_tenant_ids
from ringward.tools.client.retries import RetryingCaller
from ringward.tools.client.schema_text import print_definition
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer.backup.schema_versions import is_same_schema
from ringward.tools.transfer.refusals import if_implemented, if_schema_exists

_log = logging.getLogger(__name__)

_MAX_WRITE_BYTES = 4 * 2**20  # a node's limit on a request
_MAX_TIMED_BYTES = 512 * 1024  # the node compiles all versions of a call, so a larger call gets no timeout


def list_tenant_ids(node: NodeClient) -> tuple[list[str], bool]:
    """Return the ids of the node's tenants, and whether they include tenants that were never registered."""
    with if_implemented():
        return stored_tenant_ids(node), True
    return [tenant.id for tenant in registered_tenants(node)], False


def registered_tenants(node: NodeClient) -> Iterator[base_pb2.Tenant]:
    """Yield the tenants that Tenancy.List returns."""
    for page in pages(node, "/base.v1.Tenancy/List", pb.TenantListRequest(page_size=100), pb.TenantListResponse):
        yield from page.tenants


def restore_tenant(node: NodeClient, tenant: Tenant) -> None:
    """Register a tenant with its name and creation time, replacing those of an existing one."""
    with if_implemented():
        request = backup.BackupWriteTenantRequest(
            tenant_id=tenant.id, name=tenant.name, created_at=time_to_proto(tenant.created_at)
        )
        RetryingCaller(node).call("/ringward.v1.Backup/WriteTenant", request, backup.BackupWriteTenantResponse)
        return
    # Permify can only create a tenant, with the current time.
    lost = "name and creation time"
    if all(each.id != tenant.id for each in registered_tenants(node)):
        created = pb.TenantCreateRequest(id=tenant.id, name=tenant.name)
        node.call("/base.v1.Tenancy/Create", created, pb.TenantCreateResponse)
        lost = "creation time"
    _log.warning(f"tenant {tenant.id!r}: {node.address} cannot restore its {lost}")


def read_versions(node: NodeClient) -> list[SchemaRecord]:
    """Return the schema versions of the node's tenant, oldest first.

    Permify's texts are printed from the compiled form, which may raise NotPrintable.
    """
    with if_implemented():
        request = backup.BackupListSchemasRequest(tenant_id=node.tenant)
        return [
            _record_of(each)
            for page in pages(node, "/ringward.v1.Backup/ListSchemas", request, backup.BackupListSchemasResponse)
            for each in page.versions
        ][::-1]
    listed: list[pb.SchemaListResponse] = []
    with if_schema_exists():
        asked = pb.SchemaListRequest(tenant_id=node.tenant, page_size=100)
        listed = list(pages(node, "/base.v1.Schema/List", asked, pb.SchemaListResponse))
    return [
        SchemaRecord(each.version, print_definition(read_schema(node, each.version)), parse_time(each.created_at))
        for page in listed
        for each in page.schemas
    ][::-1]


def versions_up_to(latest: str, versions: Sequence[SchemaRecord]) -> Sequence[SchemaRecord]:
    """Return the versions up to ``latest``, without those written after the head was read.

    Raises InvalidRequest if ``latest`` is not among them.
    """
    # ``latest`` is empty if the tenant had no schema, which selects no version.
    ids = ["", *(record.version for record in versions)]
    if latest not in ids:
        raise InvalidRequest("the tenant was deleted while it was read")
    return versions[: ids.index(latest)]


def read_latest_version(node: NodeClient) -> SchemaRecord | None:
    """Return the tenant's latest schema version, or None if it has no schema."""
    with if_implemented():
        request = backup.BackupListSchemasRequest(tenant_id=node.tenant, page_size=1)
        page = node.call("/ringward.v1.Backup/ListSchemas", request, backup.BackupListSchemasResponse)
        return next(map(_record_of, page.versions), None)
    return next(reversed(read_versions(node)), None)


def read_text(node: NodeClient, version: str) -> str:
    """Return the stored text of a schema version, or of the latest if ``version`` is empty.

    Raises:
        CallFailed: There is no such version.
        NotPrintable: The server is Permify, and the compiled form cannot be printed.
    """
    with if_implemented():
        request = backup.BackupListSchemasRequest(tenant_id=node.tenant, version=version, page_size=1)
        page = node.call("/ringward.v1.Backup/ListSchemas", request, backup.BackupListSchemasResponse)
        if page.versions:
            return page.versions[0].schema
    return print_definition(read_version(node, version))


def planned_versions(
    node: NodeClient, stored: Sequence[SchemaRecord], missing: Sequence[SchemaRecord], *, latest: str
) -> list[SchemaRecord]:
    """Return what ``restore_versions`` must append, so that no older one of the missing versions decides a check.

    Args:
        stored: The tenant's versions.
        latest: The text of the schema that the tenant is to have. If the missing versions end with another, this one
            follows them under a new id.

    Raises:
        UnusableFile: The versions need several calls, and the tenant has rows. A tenant without rows is not in use yet,
            so an import that was interrupted between the calls can continue.
    """
    records = [*missing]
    if records and not is_same_schema(records[-1].text, latest):
        records.append(SchemaRecord(new_xids(time.time).next(), latest, datetime.now(UTC)))
    needs_several_calls = len([*_write_requests(node.tenant, records)]) > 1
    if stored and needs_several_calls and any(read_items(node, DataPattern(), page_size=1)):
        raise UnusableFile(
            f"the {len(missing)} schema versions that tenant {node.tenant!r} lacks exceed the"
            f" {_MAX_WRITE_BYTES >> 20} MiB of one call, so checks would use an older version meanwhile",
            "nothing was imported; import into a new tenant, or write the latest schema and choose --schema keep",
        )
    return records


def restore_versions(node: NodeClient, records: Sequence[SchemaRecord]) -> list[SchemaRecord]:
    """Append schema versions, oldest first, to the node's tenant; return them with the ids that they have there.

    A version that exists with the same text is skipped, and one with another text is refused. Versions are written
    together where they fit into one call, so that no check is answered under an old one meanwhile. Permify
    stores each as a new version, with a warning.
    """
    with if_implemented():
        responses = [_write_versions(node, request) for request in _write_requests(node.tenant, records)]
        if any(response.times_replaced for response in responses):
            _log.warning(f"tenant {node.tenant!r}: schema versions got the present time; only admin may keep theirs")
        return list(records)
    _log.warning(
        f"tenant {node.tenant!r}: {node.address} cannot keep the ids and times of schema versions; "
        "requests that pin one need its new id"
    )
    return [write_version(node, record.text) for record in records]


def write_version(node: NodeClient, text: str) -> SchemaRecord:
    """Write a schema as the latest version, under a new id."""
    request = pb.SchemaWriteRequest(tenant_id=node.tenant, schema=text)
    version = node.call("/base.v1.Schema/Write", request, pb.SchemaWriteResponse).schema_version
    return SchemaRecord(version, text, datetime.now(UTC))


def schema_writer(node: NodeClient, *, has_steps: bool) -> AbstractContextManager[NodeClient]:
    """Return a client for writing schema versions, without a timeout if they start or end a rename.

    Such a version copies or deletes rows, and a timeout would roll that back on every attempt.
    """
    return closing(node.without_timeout()) if has_steps else nullcontext(node)


def parse_time(text: str) -> datetime:
    """Parse a time as Schema.List prints it, ``2024-01-15 09:30:00 +0000 UTC``, or raise ValueError."""
    day, clock, offset, *_ = text.split()
    return datetime.fromisoformat(f"{day}T{clock}{offset}").astimezone(UTC)


def _record_of(message: backup.SchemaVersion) -> SchemaRecord:
    return SchemaRecord(message.version, message.schema, time_from_proto(message.created_at))


def _write_versions(node: NodeClient, request: backup.BackupWriteSchemasRequest) -> backup.BackupWriteSchemasResponse:
    with closing(node.without_timeout()) if request.ByteSize() > _MAX_TIMED_BYTES else nullcontext(node) as writer:
        caller = RetryingCaller(writer)
        return caller.call("/ringward.v1.Backup/WriteSchemas", request, backup.BackupWriteSchemasResponse)


def _write_requests(tenant: str, records: Sequence[SchemaRecord]) -> Iterator[backup.BackupWriteSchemasRequest]:
    """Yield as few requests as the limit on their size allows."""
    request = backup.BackupWriteSchemasRequest(tenant_id=tenant)
    size_bytes = 0
    for record in records:
        # The size of a request is at most the sum of those that have one of its versions each.
        single = backup.BackupWriteSchemasRequest(tenant_id=tenant)
        single.versions.add(version=record.version, schema=record.text, created_at=time_to_proto(record.created_at))
        if request.versions and size_bytes + single.ByteSize() > _MAX_WRITE_BYTES:
            yield request
            request = backup.BackupWriteSchemasRequest(tenant_id=tenant)
            size_bytes = 0
        request.MergeFrom(single)
        size_bytes += single.ByteSize()
    if request.versions:
        yield request
