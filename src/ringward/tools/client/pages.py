"""Reads a node's schemas and data; long lists are read page by page."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from copy import deepcopy

import grpc

from ringward.convert import attribute_from_proto, relationship_from_proto, tuple_from_proto
from ringward.model.periods import Relationship
from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import backup_pb2, insight_pb2
from ringward.proto.ringward.v1.bundles_pb2 import BundleListRequest, BundleListResponse
from ringward.proto.ringward.v1.grants_pb2 import ListGrantsRequest, ListGrantsResponse
from ringward.proto.ringward.v1.lookup_pb2 import LookupSubjectsResponse
from ringward.proto.ringward.v1.relationships_pb2 import ReadRelationshipsRequest, ReadRelationshipsResponse
from ringward.sdk.steps import Call, turn_page
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.data_text import DataItem, DataPattern

PAGE_SIZE = 1000

PagedRequest = (
    pb.TenantListRequest
    | backup_pb2.BackupListTenantsRequest
    | backup_pb2.BackupListSchemasRequest
    | BundleListRequest
    | ListGrantsRequest
    | ReadRelationshipsRequest
    | insight_pb2.HistoryRequest
    | pb.SchemaListRequest
    | pb.RelationshipReadRequest
    | pb.AttributeReadRequest
    | pb.PermissionLookupEntityRequest
    | pb.PermissionLookupSubjectRequest
)


def pages[
    Page: (
        pb.TenantListResponse,
        backup_pb2.BackupListTenantsResponse,
        backup_pb2.BackupListSchemasResponse,
        BundleListResponse,
        ListGrantsResponse,
        ReadRelationshipsResponse,
        insight_pb2.HistoryResponse,
        pb.SchemaListResponse,
        pb.RelationshipReadResponse,
        pb.AttributeReadResponse,
        pb.PermissionLookupEntityResponse,
        pb.PermissionLookupSubjectResponse,
        LookupSubjectsResponse,
    ),
](node: NodeClient, method: str, request: PagedRequest, response: type[Page]) -> Iterator[Page]:
    """Yield every page of a list, requesting each only when it is needed.

    Raises:
        CallFailed: A call failed, or the list does not advance.
    """
    if isinstance(request, pb.TenantListRequest | pb.SchemaListRequest) and not request.page_size:
        request.page_size = PAGE_SIZE  # without one, Permify returns an empty page and a token
    # Paging changes the request, and callers may send theirs again.
    call = Call(method, deepcopy(request), response)
    has_more = True
    while has_more:
        page = node.perform(call)
        has_more = turn_page(call, page, address=node.address)
        yield page


def stored_tenant_ids(node: NodeClient) -> list[str]:
    """Return the ids of the caller's tenants that were created or have anything stored, in order.

    Raises:
        CallFailed: A call failed. Permify answers UNIMPLEMENTED.
    """
    request = backup_pb2.BackupListTenantsRequest(page_size=PAGE_SIZE)
    listed = pages(node, "/ringward.v1.Backup/ListTenants", request, backup_pb2.BackupListTenantsResponse)
    return [tenant for page in listed for tenant in page.tenant_ids]


def schema_versions(node: NodeClient) -> list[str]:
    """Return the ids of the tenant's schema versions, newest first, or an empty list if it has no schema."""
    return [each.version for each in listed_schemas(node)]


def listed_schemas(node: NodeClient) -> list[pb.SchemaList]:
    """Return the tenant's schema versions with their times, as ``schema_versions`` does their ids."""
    listed = pages(node, "/base.v1.Schema/List", pb.SchemaListRequest(tenant_id=node.tenant), pb.SchemaListResponse)
    try:
        return [each for page in listed for each in page.schemas]
    except CallFailed as error:
        if error.code is not grpc.StatusCode.NOT_FOUND:
            raise
        return []


def read_items(
    node: NodeClient,
    pattern: DataPattern,
    *,
    snap_token: str = "",
    page_size: int = PAGE_SIZE,
    entity_ids: Sequence[str] = (),
) -> Iterator[DataItem]:
    """Yield the items that match a pattern: relationships in effect, then pending ones, then attributes.

    Each group is in the order in which it was written. Without a snap token, pages may show the data of different
    moments.

    Args:
        entity_ids: Narrows a pattern without an entity id to these entities.
    """
    if tuples := pattern.tuple_filter:
        tuples.entity.ids.extend(entity_ids)
        asked = ReadRelationshipsRequest(
            tenant_id=node.tenant, snap_token=snap_token, filter=tuples, page_size=page_size
        )
        is_first_page = True
        try:
            for page in pages(node, "/ringward.v1.Relationships/Read", asked, ReadRelationshipsResponse):
                is_first_page = False
                yield from map(relationship_from_proto, page.relationships)
        except CallFailed as error:
            # Permify lacks this service. Fall back only on the first page, or items would be yielded twice.
            if error.code is not grpc.StatusCode.UNIMPLEMENTED or not is_first_page:
                raise
            yield from _read_tuples(node, tuples, snap_token, page_size)
    if attributes := pattern.attribute_filter:
        attributes.entity.ids.extend(entity_ids)
        yield from _read_attributes(node, attributes, snap_token, page_size)


def read_narrowed(node: NodeClient, request: ReadRelationshipsRequest) -> Iterator[Relationship]:
    """Yield the relationships of a request that has an id prefix or several relations.

    Raises:
        CallFailed: A call failed. Permify answers UNIMPLEMENTED.
    """
    for page in pages(node, "/ringward.v1.Relationships/Read", request, ReadRelationshipsResponse):
        yield from map(relationship_from_proto, page.relationships)


def readable_snap_token(node: NodeClient) -> str:
    """Return the snap token of the current state, using only a read."""
    nothing = base_pb2.TupleFilter(entity=base_pb2.EntityFilter(type="_", ids=["_"]))
    request = ReadRelationshipsRequest(tenant_id=node.tenant, filter=nothing, page_size=1)
    token = node.call("/ringward.v1.Relationships/Read", request, ReadRelationshipsResponse).snap_token
    if not token:
        raise CallFailed(f"the response of {node.address} lacks a snap token", grpc.StatusCode.DATA_LOSS)
    return token


def _read_tuples(node: NodeClient, where: base_pb2.TupleFilter, snap_token: str, page_size: int) -> Iterator[DataItem]:
    """Yield relationships from Permify, which has no start and end times."""
    asked = pb.RelationshipReadRequest(
        tenant_id=node.tenant,
        metadata=pb.RelationshipReadRequestMetadata(snap_token=snap_token),
        filter=where,
        page_size=page_size,
    )
    for page in pages(node, "/base.v1.Data/ReadRelationships", asked, pb.RelationshipReadResponse):
        yield from (Relationship(tuple_from_proto(row)) for row in page.tuples)


def _read_attributes(
    node: NodeClient, where: base_pb2.AttributeFilter, snap_token: str, page_size: int
) -> Iterator[DataItem]:
    wanted = pb.AttributeReadRequest(
        tenant_id=node.tenant,
        metadata=pb.AttributeReadRequestMetadata(snap_token=snap_token),
        filter=where,
        page_size=page_size,
    )
    for found in pages(node, "/base.v1.Data/ReadAttributes", wanted, pb.AttributeReadResponse):
        yield from map(attribute_from_proto, found.attributes)


def current_snap_token(node: NodeClient) -> str:
    """Return the snap token of the current state by sending an empty write, or "" if the node refuses that write."""
    request = pb.DataWriteRequest(tenant_id=node.tenant, metadata=pb.DataWriteRequestMetadata())
    try:
        return node.call("/base.v1.Data/Write", request, pb.DataWriteResponse).snap_token
    except CallFailed as error:
        if error.reason and error.retry_after_s is None:
            return ""
        raise


def read_schema(node: NodeClient, version: str = "") -> base_pb2.SchemaDefinition:
    """Return a version of the tenant's schema, by default the latest.

    If no version is given and the tenant has no schema, the result is an empty schema.
    """
    try:
        return read_version(node, version)
    except CallFailed as error:
        if error.reason == "ERROR_CODE_SCHEMA_NOT_FOUND" and not version:
            return base_pb2.SchemaDefinition()
        raise


def read_version(node: NodeClient, version: str) -> base_pb2.SchemaDefinition:
    """Return a version of the tenant's schema, or the latest if ``version`` is empty.

    Raises:
        CallFailed: There is no such schema, or the call failed.
    """
    request = pb.SchemaReadRequest(tenant_id=node.tenant, metadata=pb.SchemaReadRequestMetadata(schema_version=version))
    return node.call("/base.v1.Schema/Read", request, pb.SchemaReadResponse).schema
