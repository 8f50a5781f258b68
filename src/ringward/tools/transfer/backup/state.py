"""Describes everything that a tenant holds, and reads it from a node.

Export writes a ``TenantState``, import restores one, and ``ringward compare`` compares two.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence, Set
from dataclasses import dataclass
from enum import StrEnum
from functools import partial

from ringward.convert import time_from_proto
from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.backup_pb2 import BackupReadTenantRequest, BackupReadTenantResponse
from ringward.proto.ringward.v1.bundles_pb2 import BundleListRequest, BundleListResponse
from ringward.storage.base import SchemaRecord, Tenant
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.data_text import DataItem, DataPattern
from ringward.tools.client.pace import JobPace
from ringward.tools.client.pages import current_snap_token, pages, read_items
from ringward.tools.transfer.backup.catalog import read_versions, registered_tenants, versions_up_to
from ringward.tools.transfer.refusals import if_implemented, if_schema_exists
from ringward.tools.transfer.writing import DELETION_BUNDLE

_PAGE_SIZE = 2000  # a node sends and frees a page without a pause, about 1.5 ms for each 1 000 rows


class Omission(StrEnum):
    """A part of a tenant's state that a source could not provide.

    Export files store these values.
    """

    REGISTRATION = "registration"  # whether the tenant is registered, its name and its time
    BUNDLES = "bundles"  # the list of bundles may be incomplete
    SCHEMA_LAYOUT = "schema_layout"  # texts were printed from the compiled form
    SNAPSHOT = "snapshot"  # pages of rows may show different moments


@dataclass(frozen=True, slots=True)
class TenantState:
    """A tenant at one moment.

    Attributes:
        registration: None if the tenant is not registered.
        versions: The schema versions, oldest first.
        read_rows: Yields the relationships, then the attributes. It may be called again, and yields the same items.
        gaps: What the source could not provide.
    """

    id: str
    registration: Tenant | None
    versions: Sequence[SchemaRecord]
    bundles: Sequence[base_pb2.DataBundle]
    read_rows: Callable[[], Iterator[DataItem]]
    snap_token: str
    gaps: Set[Omission]

    @property
    def is_absent(self) -> bool:
        """Whether nothing at all is stored under the id."""
        return not (self.registration or self.versions or self.bundles)


def client_for(node: NodeClient, tenant: str) -> NodeClient:
    """Return a client of the same node for another tenant."""
    return node.acting_for(node.access.token, tenant)


def read_state(node: NodeClient, bundle_names: Sequence[str] = (), *, pace: JobPace | None = None) -> TenantState:
    """Return the state of the node's tenant, with the named bundles or else all of them.

    Args:
        pace: That of the reads of rows; None for full speed.

    Raises:
        CallFailed: A call to the node failed.
        NotPrintable: A schema had to be printed from its compiled form, and could not be.
        InvalidRequest: The tenant was deleted while it was read.
    """
    gaps: set[Omission] = set()
    if head := _read_head(node):
        tenant = head.tenant if head.HasField("tenant") else None
        snap_token = head.snap_token
        versions = versions_up_to(head.schema_version, read_versions(node))
    else:
        # Permify lacks the Backup service.
        tenant = next((each for each in registered_tenants(node) if each.id == node.tenant), None)
        snap_token, versions = _read_by_base_api(node)
        if versions:
            gaps = {Omission.SCHEMA_LAYOUT} if snap_token else {Omission.SCHEMA_LAYOUT, Omission.SNAPSHOT}
    bundles = None if bundle_names else list_bundles(node)
    if bundles is None:
        bundles = [_read_bundle(node, name) for name in dict.fromkeys(bundle_names)]
        gaps.add(Omission.BUNDLES)
    reader = node.paced(pace) if pace else node
    return TenantState(
        id=node.tenant,
        registration=Tenant(tenant.id, tenant.name, time_from_proto(tenant.created_at)) if tenant else None,
        versions=versions,
        bundles=bundles,
        read_rows=partial(read_items, reader, DataPattern(), snap_token=snap_token, page_size=_PAGE_SIZE),
        snap_token=snap_token,
        gaps=gaps,
    )


def list_bundles(node: NodeClient) -> list[base_pb2.DataBundle] | None:
    """Return the tenant's bundles, or None from Permify, which cannot list them."""
    with if_implemented():
        listed = pages(node, "/ringward.v1.Bundles/List", BundleListRequest(tenant_id=node.tenant), BundleListResponse)
        return [bundle for page in listed for bundle in page.bundles if bundle.name != DELETION_BUNDLE]
    return None


def _read_head(node: NodeClient) -> BackupReadTenantResponse | None:
    with if_implemented():
        request = BackupReadTenantRequest(tenant_id=node.tenant)
        return node.call("/ringward.v1.Backup/ReadTenant", request, BackupReadTenantResponse)
    return None


def _read_by_base_api(node: NodeClient) -> tuple[str, Sequence[SchemaRecord]]:
    """Return a snap token and the schema versions, using only ``base.v1``.

    The versions are read after the token, so that every row has a version that admits it.
    """
    with if_schema_exists():
        return current_snap_token(node), read_versions(node)
    return "", ()


def _read_bundle(node: NodeClient, name: str) -> base_pb2.DataBundle:
    request = pb.BundleReadRequest(tenant_id=node.tenant, name=name)
    return node.call("/base.v1.Bundle/Read", request, pb.BundleReadResponse).bundle
