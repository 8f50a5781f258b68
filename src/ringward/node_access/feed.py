"""Follows the changes of a tenant, with the times of relationships, across broken connections."""

from __future__ import annotations

import logging
import time
from collections.abc import Iterator

import grpc

from ringward.api.convert import attribute_from_proto, relationship_from_proto
from ringward.node_access.connection import CallFailed, NodeClient
from ringward.node_access.data_text import DataItem
from ringward.node_access.retries import TRANSIENT
from ringward.proto.base.v1.service_pb2 import WatchRequest
from ringward.proto.ringward.v1.feed_pb2 import FeedChange, FeedCommit, FeedResponse
from ringward.proto.ringward.v1.relationships_pb2 import ReadRelationshipsRequest, ReadRelationshipsResponse

_log = logging.getLogger(__name__)

_RECONNECT_S = 1.0
_MAX_ATTEMPTS = 60
_RETRIED = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.RESOURCE_EXHAUSTED)


def follow(node: NodeClient, snap_token: str) -> Iterator[FeedCommit]:
    """Yield each transaction after a token, or from now on. Raises CallFailed after 60 failures in a row."""
    failures = 0
    while True:
        commit = FeedCommit()
        try:
            for response in _stream(node, WatchRequest(tenant_id=node.tenant, snap_token=snap_token)):
                commit.MergeFrom(response.changes)
                if not response.changes.incomplete:
                    yield commit
                    commit, failures = FeedCommit(), 0
                snap_token = response.changes.snap_token
        except CallFailed as error:
            failures += 1
            if not snap_token or error.code not in _RETRIED or failures > _MAX_ATTEMPTS:
                raise
            if failures == 1:
                _log.warning(f"{error}; trying again")
            time.sleep(_RECONNECT_S)


def item_of(change: FeedChange) -> DataItem:
    """Return the relationship or attribute that a change writes or deletes."""
    return relationship_from_proto(change) if change.HasField("tuple") else attribute_from_proto(change.attribute)


def stores_times(node: NodeClient) -> bool:
    """Return whether the node's release knows times. Raises CallFailed if it does not answer."""
    request = ReadRelationshipsRequest(tenant_id=node.tenant, page_size=1)
    try:
        node.call("/ringward.v1.Relationships/Read", request, ReadRelationshipsResponse)
    except CallFailed as error:
        if error.code in TRANSIENT:
            raise
        return error.code is not grpc.StatusCode.UNIMPLEMENTED
    return True


def _stream(node: NodeClient, request: WatchRequest) -> Iterator[FeedResponse]:
    """Read the Feed service, or else Watch, whose messages it extends."""
    try:
        yield from node.stream("/ringward.v1.Feed/Watch", request, FeedResponse)
    except CallFailed as error:
        if error.code is not grpc.StatusCode.UNIMPLEMENTED or error.reason:  # with a reason, watching is off
            raise
        if stores_times(node):
            _log.warning(f"{node.address} reports no times, so relationships that end look permanent; upgrade it")
        yield from node.stream("/base.v1.Watch/Watch", request, FeedResponse)
