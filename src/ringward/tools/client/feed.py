"""Follows the changes and the decisions of a tenant for the commands, with the follower of the Python client."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Generator, Iterator
from contextlib import closing, suppress
from datetime import UTC, datetime, timedelta
from queue import Empty, Queue
from threading import Event, Thread

import grpc

from ringward.convert import attribute_from_proto, relationship_from_proto
from ringward.model.snapshot import decode_snap_token
from ringward.proto.ringward.v1.feed_pb2 import FeedChange, FeedCommit, FeedRequest, FeedResponse
from ringward.proto.ringward.v1.insight_pb2 import Decision, DecisionsRequest, DecisionsResponse
from ringward.sdk.feed import FeedEvent, FeedFollower, StreamFollower
from ringward.sdk.operations import Scope
from ringward.sdk.steps import Call, Items, Pause, Receive
from ringward.tools.client.connection import DEPTH, CallFailed, NodeClient
from ringward.tools.client.data_text import DataItem
from ringward.tools.client.pages import current_snap_token, readable_snap_token
from ringward.tools.client.retries import TRANSIENT, next_pause_s

_log = logging.getLogger(__name__)

_MAX_READ_AHEAD = 200  # transactions
_CHANGES_PER_BATCH = 500  # with the transaction that exceeds this, a batch usually still fits into one write
_OVERLAP = timedelta(seconds=5)  # how late decisions of other nodes may arrive
_MAX_REMEMBERED = 50_000  # decisions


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


def follow_decisions(node: NodeClient, request: DecisionsRequest) -> Generator[Decision]:
    """Yield each record of the decision log once, endlessly; reconnect and raise as ``follow`` does."""
    return node.iterate(_DecisionFollower(node.address, request).run())


def present_token(node: NodeClient) -> str:
    """Return a snap token of the current state, or "" from a Permify that refuses an empty write.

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


class _ResponseFollower(FeedFollower[FeedResponse]):
    """Yields one response for each transaction, and gives up as ``next_pause_s`` says."""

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
        return error.code is grpc.StatusCode.RESOURCE_EXHAUSTED or super()._can_resume(error)

    def _on_failure(self, error: CallFailed) -> Pause | None:
        return _reconnection_pause(error, self._failures)

    def _on_warning(self, warning: str) -> None:
        _log.warning(warning)

    def _on_missing_feed(self) -> bool:
        try:
            is_ringward: bool | None = self._node.is_ringward()
        except CallFailed as error:
            if error.code in TRANSIENT:
                raise
            is_ringward = None  # a gateway may block health checks
        if is_ringward is not False:
            _log.warning(f"{self._node.address} does not serve Feed.Watch, so relationships that end look permanent")
        return bool(is_ringward)  # Permify sends no heartbeats


class _DecisionFollower(StreamFollower[Decision]):
    """Restarts a stream a little before its last record, and skips the records that were yielded already."""

    def __init__(self, address: str, request: DecisionsRequest) -> None:
        super().__init__(address)
        self._request = request
        self._recent_ids: deque[str] = deque(maxlen=_MAX_REMEMBERED)
        self._last_time: datetime | None = None

    def _follow_stream(self) -> Items[Decision]:
        known_ids = frozenset(self._recent_ids)
        step = Receive(Call("/ringward.v1.Insight/Decisions", self._request, DecisionsResponse))
        # A search of a large log sends no heartbeats. So the first has no limit, and a repeated one gets more time.
        if self._last_time:
            self._request.since.FromDatetime(self._last_time - _OVERLAP)
            self._request.limit = 0
            step.idle_s = self._idle_s
        try:
            while (response := (yield step)) is not None:
                self._failures = 0
                decision = response.decision
                if not response.HasField("decision"):  # a heartbeat, so the search is over
                    self._reset_failures()
                elif decision.id not in known_ids:
                    self._recent_ids.append(decision.id)
                    self._last_time = decision.time.ToDatetime(UTC)
                    yield [decision]
                step.idle_s = self._idle_s
        finally:
            step.cancel()

    def _pause_after(self, error: CallFailed) -> Pause | None:
        # Without any record so far, there is no time to resume from.
        if error.code not in TRANSIENT or self._last_time is None:
            return None
        return _reconnection_pause(error, self._failures)


def _reconnection_pause(error: CallFailed, retries: int) -> Pause | None:
    pause_s = next_pause_s(retries, is_stream=True)
    if pause_s is None:
        return None
    if not retries:
        _log.warning(f"{error}; trying again")
    return Pause(pause_s)
