"""Reads a node's schemas and data; long lists are read page by page."""

from __future__ import annotations

from collections.abc import Iterator
from copy import deepcopy
from typing import TypeVar

import grpc

from ringward.convert import attribute_from_proto, relationship_from_proto, tuple_from_proto
from ringward.model.periods import Relationship
from ringward.node_access.connection import CallFailed, NodeClient
from ringward.node_access.data_text import DataItem, DataPattern
from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import backup_pb2, insight_pb2
from ringward.proto.ringward.v1.bundles_pb2 import BundleListRequest, BundleListResponse
from ringward.proto.ringward.v1.lookup_pb2 import LookupSubjectsResponse
from ringward.proto.ringward.v1.relationships_pb2 import ReadRelationshipsRequest, ReadRelationshipsResponse
from ringward.sdk.errors import ensure_narrowed, narrowed_read, too_old
from ringward.sdk.steps import Call, turn_page

PAGE_SIZE = 1000

PagedRequest = (
    pb.TenantListRequest
    | backup_pb2.BackupListTenantsRequest
    | backup_pb2.BackupListSchemasRequest
    | BundleListRequest
    | ReadRelationshipsRequest
    | insight_pb2.HistoryRequest
    | pb.SchemaListRequest
    | pb.RelationshipReadRequest
    | pb.AttributeReadRequest
    | pb.PermissionLookupEntityRequest
    | pb.PermissionLookupSubjectRequest
)

_Page = TypeVar(
    "_Page",
    pb.TenantListResponse,
    backup_pb2.BackupListTenantsResponse,
    backup_pb2.BackupListSchemasResponse,
    BundleListResponse,
    ReadRelationshipsResponse,
    insight_pb2.HistoryResponse,
    pb.SchemaListResponse,
    pb.RelationshipReadResponse,
    pb.AttributeReadResponse,
    pb.PermissionLookupEntityResponse,
    pb.PermissionLookupSubjectResponse,
    LookupSubjectsResponse,
)


def pages(node: NodeClient, method: str, request: PagedRequest, response: type[_Page]) -> Iterator[_Page]:
    """Every page, each asked for when it is needed. Raises CallFailed, also for a list that does not advance."""
    if isinstance(request, pb.TenantListRequest | pb.SchemaListRequest) and not request.page_size:
        request.page_size = PAGE_SIZE  # without one, Permify returns an empty page and a token
    # Paging changes the request, and callers may send theirs again.
    call = Call(method, deepcopy(request), response)
    has_more = True
    while has_more:
        page = node.perform(call)
        has_more = turn_page(call, page, address=node.address)
        yield page


def schema_versions(node: NodeClient) -> list[str]:
    """The ids of the tenant's schema versions, newest first; empty if it has no schema. Raises CallFailed."""
    listed = pages(node, "/base.v1.Schema/List", pb.SchemaListRequest(tenant_id=node.tenant), pb.SchemaListResponse)
    try:
        return [each.version for page in listed for each in page.schemas]
    except CallFailed as error:
        if error.code is not grpc.StatusCode.NOT_FOUND:
            raise
        return []


def read_items(
    node: NodeClient, pattern: DataPattern, *, snap_token: str = "", page_size: int = PAGE_SIZE
) -> Iterator[DataItem]:
    """Relationships that hold, pending ones, then attributes, each in the order they were written. Raises CallFailed.

    Without a snap token, pages may show the data of different moments.
    """
    if tuples := pattern.tuple_filter:
        asked = ReadRelationshipsRequest(
            tenant_id=node.tenant, snap_token=snap_token, filter=tuples, page_size=page_size
        )
        try:
            for page in pages(node, "/ringward.v1.Relationships/Read", asked, ReadRelationshipsResponse):
                yield from map(relationship_from_proto, page.relationships)
        except CallFailed as error:
            if error.code is not grpc.StatusCode.UNIMPLEMENTED or asked.continuous_token:
                raise
            yield from _read_tuples(node, tuples, snap_token, page_size)
    yield from _read_attributes(node, pattern, snap_token, page_size)


def read_narrowed(node: NodeClient, request: ReadRelationshipsRequest) -> Iterator[Relationship]:
    """The relationships of a request with a prefix or several relations. Raises CallFailed, also on an old node."""
    with narrowed_read(node.address):
        for page in pages(node, "/ringward.v1.Relationships/Read", request, ReadRelationshipsResponse):
            ensure_narrowed(page, node.address)
            yield from map(relationship_from_proto, page.relationships)


def readable_snap_token(node: NodeClient) -> str:
    """The token of the present state, for a key that may read. Raises CallFailed."""
    nothing = base_pb2.TupleFilter(entity=base_pb2.EntityFilter(type="_", ids=["_"]))
    request = ReadRelationshipsRequest(tenant_id=node.tenant, filter=nothing, page_size=1)
    token = node.call("/ringward.v1.Relationships/Read", request, ReadRelationshipsResponse).snap_token
    if not token:
        raise too_old(node.address, "tell the snap token of a read")
    return token


def _read_tuples(node: NodeClient, where: base_pb2.TupleFilter, snap_token: str, page_size: int) -> Iterator[DataItem]:
    """Read from a node that knows no times."""
    asked = pb.RelationshipReadRequest(
        tenant_id=node.tenant,
        metadata=pb.RelationshipReadRequestMetadata(snap_token=snap_token),
        filter=where,
        page_size=page_size,
    )
    for page in pages(node, "/base.v1.Data/ReadRelationships", asked, pb.RelationshipReadResponse):
        yield from (Relationship(tuple_from_proto(row)) for row in page.tuples)


def _read_attributes(node: NodeClient, pattern: DataPattern, snap_token: str, page_size: int) -> Iterator[DataItem]:
    if attributes := pattern.attribute_filter:
        wanted = pb.AttributeReadRequest(
            tenant_id=node.tenant,
            metadata=pb.AttributeReadRequestMetadata(snap_token=snap_token),
            filter=attributes,
            page_size=page_size,
        )
        for found in pages(node, "/base.v1.Data/ReadAttributes", wanted, pb.AttributeReadResponse):
            yield from map(attribute_from_proto, found.attributes)


def current_snap_token(node: NodeClient) -> str:
    """The token of the present state, which a write without content tells; empty if the node refuses such a write."""
    request = pb.DataWriteRequest(tenant_id=node.tenant, metadata=pb.DataWriteRequestMetadata())
    try:
        return node.call("/base.v1.Data/Write", request, pb.DataWriteResponse).snap_token
    except CallFailed as error:
        if error.reason and error.retry_after_s is None:
            return ""
        raise


def read_schema(node: NodeClient, version: str = "") -> base_pb2.SchemaDefinition:
    """A version of the tenant's schema, the latest if none is given; an empty one if it has none. Raises CallFailed."""
    try:
        return read_version(node, version)
    except CallFailed as error:
        if error.reason == "ERROR_CODE_SCHEMA_NOT_FOUND" and not version:
            return base_pb2.SchemaDefinition()
        raise


def read_version(node: NodeClient, version: str) -> base_pb2.SchemaDefinition:
    """A version of the tenant's schema, the latest if ``version`` is empty. Raises CallFailed if there is none."""
    request = pb.SchemaReadRequest(tenant_id=node.tenant, metadata=pb.SchemaReadRequestMetadata(schema_version=version))
    return node.call("/base.v1.Schema/Read", request, pb.SchemaReadResponse).schema
