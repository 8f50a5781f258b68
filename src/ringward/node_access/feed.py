"""Follows the changes of a tenant for the commands, with the follower of the Python client."""

from __future__ import annotations

import logging
from collections.abc import Generator, Iterator
from contextlib import closing, suppress
from queue import Empty, Queue
from threading import Event, Thread

import grpc

from ringward.convert import attribute_from_proto, relationship_from_proto
from ringward.model.snapshot import decode_snap_token
from ringward.node_access.connection import DEPTH, CallFailed, NodeClient
from ringward.node_access.data_text import DataItem
from ringward.node_access.pages import current_snap_token, readable_snap_token
from ringward.node_access.retries import TRANSIENT
from ringward.proto.ringward.v1.feed_pb2 import FeedChange, FeedCommit, FeedRequest, FeedResponse
from ringward.proto.ringward.v1.relationships_pb2 import ReadRelationshipsRequest, ReadRelationshipsResponse
from ringward.sdk.feed import FeedEvent, FeedFollower
from ringward.sdk.operations import Scope
from ringward.sdk.steps import Items, Pause

_log = logging.getLogger(__name__)

_RECONNECT_S = 1.0
_MAX_ATTEMPTS = 60
_MAX_READ_AHEAD = 200  # transactions
_CHANGES_PER_BATCH = 500  # with the transaction that exceeds this, a batch usually still fits into one write


def follow(node: NodeClient, snap_token: str, options: FeedRequest | None = None) -> Generator[FeedResponse]:
    """Yield each complete transaction after a snap token, and reconnect when the stream breaks or goes silent.

    Args:
        snap_token: Where to start. If it is empty, start now; the first response then has only the starting token.
        options: The filter, and whether to report schema versions. Each version is reported once.

    Raises:
        CallFailed: The error is not retried, or persists after 60 retries in a row.
    """
    request = FeedRequest(tenant_id=node.tenant, snap_token=snap_token)
    request.MergeFrom(options or FeedRequest())
    return node.iterate(_ResponseFollower(node, request).run())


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
            # A failover may have lost the mark, which a quiet feed then never reaches. A token that repeats shows that
            # the feed is quiet, so mark the end again.
            if response.changes.snap_token == snap_token and not response.schema_version:
                present = decode_snap_token(present_token(node) or token)
            snap_token = response.changes.snap_token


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


class _ResponseFollower(FeedFollower[FeedResponse]):
    """Yields one response for each transaction, and gives up after ``_MAX_ATTEMPTS`` failures in a row."""

    def __init__(self, node: NodeClient, request: FeedRequest) -> None:
        super().__init__(Scope(node.address, node.tenant, DEPTH, node.access.timeout_s), request, FeedResponse)
        self._node = node
        self._caller_has_token = bool(request.snap_token)

    def _results_of(self, event: FeedEvent) -> Items[FeedResponse]:
        # Each reconnection sends a start message. It is of use only to a caller that has no token yet, or if the
        # schema version has changed.
        if event.is_start and self._caller_has_token and not event.schema_version:
            return
        self._caller_has_token = True
        commit = FeedCommit(snap_token=event.snap_token, data_changes=event.changes)
        yield [FeedResponse(changes=commit, schema_version=event.schema_version)]

    def _can_resume(self, error: CallFailed) -> bool:
        # A server or proxy that is over a limit may send no retry hint.
        is_retried = error.code is grpc.StatusCode.RESOURCE_EXHAUSTED or super()._can_resume(error)
        return is_retried and self._failures < _MAX_ATTEMPTS

    def _on_failure(self, error: CallFailed) -> Pause:
        if not self._failures:
            _log.warning(f"{error}; trying again")
        return Pause(_RECONNECT_S)

    def _on_warning(self, warning: str) -> None:
        _log.warning(warning)

    def _on_missing_feed(self) -> bool:
        node = self._node
        if stores_times(node):
            _log.warning(f"{node.address} reports no times, so relationships that end look permanent; upgrade it")
        try:
            return node.is_ringward()  # Permify sends no heartbeats
        except CallFailed as error:
            if error.code in TRANSIENT:
                raise
            return False  # a gateway may block health checks
