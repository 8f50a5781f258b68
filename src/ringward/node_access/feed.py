"""Follows the changes of a tenant, with the times of relationships, across broken connections."""

from __future__ import annotations

import logging
import time
from collections.abc import Generator, Iterator
from contextlib import closing, suppress
from queue import Empty, Queue
from threading import Event, Thread

import grpc

from ringward.convert import attribute_from_proto, relationship_from_proto
from ringward.model.snapshot import decode_snap_token
from ringward.node_access.connection import CallFailed, NodeClient
from ringward.node_access.data_text import DataItem
from ringward.node_access.pages import current_snap_token, readable_snap_token
from ringward.node_access.retries import TRANSIENT
from ringward.proto.ringward.v1.feed_pb2 import FeedChange, FeedCommit, FeedRequest, FeedResponse
from ringward.proto.ringward.v1.relationships_pb2 import ReadRelationshipsRequest, ReadRelationshipsResponse
from ringward.sdk.errors import too_old

_log = logging.getLogger(__name__)

_RECONNECT_S = 1.0
_MAX_ATTEMPTS = 60
_MAX_READ_AHEAD = 200  # transactions
_CHANGES_PER_BATCH = 500  # with the transaction that exceeds this, a batch usually still fits into one write
_RETRIED = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.RESOURCE_EXHAUSTED)


def follow(node: NodeClient, snap_token: str, options: FeedRequest | None = None) -> Generator[FeedResponse]:
    """Yield each complete transaction after a snap token, and reconnect when the stream breaks.

    Args:
        snap_token: Where to start. If it is empty, start now; the first response then has only the starting token.
        options: The filter, and whether to report schema versions. Each version is reported once.

    Raises:
        CallFailed: The error is not retried, or persists after 60 retries in a row.
    """
    failures = 0
    version = ""
    warned = set[str]()
    while True:
        # Drop any partial transaction. The token of an incomplete message names the snapshot before it, so the new
        # stream sends it again from its start.
        commit = FeedCommit()
        request = FeedRequest(tenant_id=node.tenant, snap_token=snap_token, send_start=True)
        request.MergeFrom(options or FeedRequest())
        try:
            for response in _checked_stream(node, request):
                for warning in sorted({*response.start.warnings} - warned):
                    warned.add(warning)
                    _log.warning(warning)
                commit.MergeFrom(response.changes)
                if not response.changes.incomplete:
                    new_version = "" if response.schema_version == version else response.schema_version
                    # Each reconnection sends a start message. It is of use only to a caller that has no token yet, or
                    # if the schema version has changed.
                    if new_version or not (snap_token and response.HasField("start")):
                        yield FeedResponse(changes=commit, schema_version=new_version)
                    commit = FeedCommit()
                    version = new_version or version
                    # A start message shows no progress: a stream may break right after it, every time.
                    if not response.HasField("start"):
                        failures = 0
                snap_token = response.changes.snap_token
        except CallFailed as error:
            failures += 1
            # Without a token there is no position to resume from.
            if not snap_token or error.code not in _RETRIED or failures > _MAX_ATTEMPTS:
                raise
            if failures == 1:
                _log.warning(f"{error}; trying again")
            time.sleep(_RECONNECT_S)


def present_token(node: NodeClient) -> str:
    """Return a snap token of the current state, or "" if the node can tell none.

    It sends an empty write. If that is refused, for lack of a role or of a schema, it reads instead.
    """
    try:
        return current_snap_token(node) or readable_snap_token(node)
    except CallFailed as error:
        if error.code is not grpc.StatusCode.UNIMPLEMENTED:
            raise
        return ""


def follow_to_present(node: NodeClient, snap_token: str, options: FeedRequest) -> Generator[FeedResponse]:
    """Yield as ``follow`` does, and end after all transactions that were committed before the first was asked for.

    The feed does not say where its backlog ends, and the token of the tenant's last commit need not cover the present
    state, which has other tenants' commits too. So an empty write marks the end: its commit arrives after all earlier
    ones. If the key may not write, only a heartbeat may show that nothing is left.
    """
    token = present_token(node) if node.is_ringward() else ""
    if not token:
        message = f"--once needs Ringward as the source: {node.address} cannot tell where its changes end"
        raise CallFailed(message, grpc.StatusCode.UNIMPLEMENTED)
    present = decode_snap_token(token)
    with closing(follow(node, snap_token, options)) as responses:
        for response in responses:
            yield response
            if decode_snap_token(response.changes.snap_token).covers(present):
                return


def in_batches(responses: Iterator[FeedResponse]) -> Generator[list[FeedResponse]]:
    """Yield together the responses that have arrived while the caller was busy; never wait to fill a batch.

    A thread reads ahead. Its error is raised here, after the responses that came before it. If the caller stops early,
    the thread ends with its next response, or when the node's client is closed.
    """
    arrived: Queue[FeedResponse | Exception | None] = Queue(_MAX_READ_AHEAD)
    stopped = Event()

    def read() -> None:
        ending = None
        try:
            for response in responses:
                arrived.put(response)
                if stopped.is_set():
                    return
        except Exception as error:
            ending = error
        arrived.put(ending)

    Thread(target=read, name="feed", daemon=True).start()
    batch: list[FeedResponse] = []
    changes = 0
    try:
        while isinstance(item := arrived.get(), FeedResponse):
            batch.append(item)
            changes += len(item.changes.data_changes)
            if arrived.empty() or changes >= _CHANGES_PER_BATCH:
                yield batch
                batch = []
                changes = 0
        if batch:
            yield batch
        if item:
            raise item
    finally:
        stopped.set()
        # Make room, since the thread may be waiting for it.
        with suppress(Empty):
            arrived.get_nowait()


def item_of(change: FeedChange) -> DataItem:
    """Return the relationship or attribute that a change writes or deletes."""
    return relationship_from_proto(change) if change.HasField("tuple") else attribute_from_proto(change.attribute)


def stores_times(node: NodeClient) -> bool:
    """Return whether the node's release supports start and end times.

    Raises:
        CallFailed: The call failed with a transient error.
    """
    request = ReadRelationshipsRequest(tenant_id=node.tenant, page_size=1)
    try:
        node.call("/ringward.v1.Relationships/Read", request, ReadRelationshipsResponse)
    except CallFailed as error:
        if error.code in TRANSIENT:
            raise
        return error.code is not grpc.StatusCode.UNIMPLEMENTED
    return True


def _checked_stream(node: NodeClient, request: FeedRequest) -> Iterator[FeedResponse]:
    """Yield the responses of one stream, and raise CallFailed if the node ignores the request's options."""
    is_confirmed = not (request.entity_types or request.relations or request.with_schemas)
    for response in _stream(node, request):
        # A node that does not know the options ignores them, and sends no start message.
        is_confirmed = is_confirmed or response.HasField("start")
        if not is_confirmed:
            raise too_old(node.address, "filter a watch or report schema versions")
        yield response


def _stream(node: NodeClient, request: FeedRequest) -> Iterator[FeedResponse]:
    """Yield the responses of the Feed service, or fall back to Watch, whose messages it extends."""
    try:
        yield from node.stream("/ringward.v1.Feed/Watch", request, FeedResponse)
    except CallFailed as error:
        # UNIMPLEMENTED with a reason means that watching is switched off, not that the service is missing.
        if error.code is not grpc.StatusCode.UNIMPLEMENTED or error.reason:
            raise
        if stores_times(node):
            _log.warning(f"{node.address} reports no times, so relationships that end look permanent; upgrade it")
        yield from node.stream("/base.v1.Watch/Watch", request, FeedResponse)
