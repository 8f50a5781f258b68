"""Handles the Watch and Feed services: streams the changes of a tenant, one message per transaction.

A transaction that is too large for one message takes several. All but the last carry the token from before it, so a
client that resumes in between gets the whole transaction again.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import aclosing
from math import inf
from typing import Any, NamedTuple, TypeVar

from ringward.api.convert import attribute_to_proto, period_to_proto, tuple_to_proto
from ringward.api.rpc.feed_options import FeedOptions
from ringward.api.rpc.pages import ITEM_BYTES, MAX_RESPONSE_BYTES
from ringward.api.settings import WatchSettings
from ringward.api.streams import StreamOpened, StreamStalled
from ringward.cluster.watch.tail import ChangeCursor
from ringward.cluster.watch.tails import Tails
from ringward.model.errors import InvalidRequest, LimitExceeded, NotServed, Unauthenticated, Unavailable
from ringward.model.periods import Relationship
from ringward.model.snapshot import Snapshot, decode_snap_token, encode_snap_token, is_of_store
from ringward.model.tuples import RelationTuple
from ringward.model.turns import give_way
from ringward.proto.base.v1.service_pb2 import WatchRequest, WatchResponse
from ringward.proto.ringward.v1.feed_pb2 import FeedRequest, FeedResponse
from ringward.storage.base import Change, ChangeKind, Commit

M = TypeVar("M", WatchResponse, FeedResponse)

_CHANGES_PER_TURN = 100  # about a millisecond
_FILTERED_PER_TURN = 500
_OPERATIONS = {kind: f"OPERATION_{kind.name}" for kind in ChangeKind}


class CommitMessages(NamedTuple):
    """A commit as each service sends it. feed: None if no times changed; the other then has its wire form.

    Only the last message of each has a token.
    """

    watch: Sequence[WatchResponse]
    feed: Sequence[FeedResponse] | None = None

    def size_bytes(self) -> int:
        """The size of all messages on the wire."""
        return sum(message.ByteSize() for messages in (self.watch, self.feed or ()) for message in messages)

    async def filtered(self, admits: Callable[[Any], bool]) -> CommitMessages | None:
        """The commit with only some of its changes, for the Feed service; None if none is left."""
        messages, kept = self.feed or self.watch, list[Any]()
        for message in messages:
            changes: Any = message.changes.data_changes
            part = type(message)()
            for start in range(0, max(len(changes), 1), _FILTERED_PER_TURN):
                part.changes.data_changes.extend(filter(admits, changes[start : start + _FILTERED_PER_TURN]))
                await give_way()
            kept += [part] if part.changes.data_changes else []
        if not kept:
            return None
        kept[-1].changes.snap_token = messages[-1].changes.snap_token
        return CommitMessages((), kept) if self.feed else CommitMessages(kept)

    def responses(self, token_before: str, *, is_feed: bool) -> Iterator[WatchResponse | FeedResponse]:
        """The messages for one stream. token_before: that of its previous message."""
        *parts, last = self.feed if is_feed and self.feed else self.watch
        for part in parts:
            copy = (FeedResponse if is_feed else WatchResponse).FromString(part.SerializeToString())
            copy.changes.snap_token = token_before
            if isinstance(copy, FeedResponse):
                copy.changes.incomplete = True
            yield copy
        yield FeedResponse.FromString(last.SerializeToString()) if is_feed and not self.feed else last


class WatchService:
    """Serves every stream from the tails of this node. mark: see ``Storage.mark``.

    feed_of: for the Feed service, which sends times too; it returns what a request asks for beyond that.
    """

    def __init__(
        self,
        tails: Tails[CommitMessages],
        settings: WatchSettings,
        mark: int,
        feed_of: Callable[[FeedRequest], FeedOptions] | None = None,
    ) -> None:
        self._tails = tails
        self._settings = settings
        self._mark = mark
        self._feed_of = feed_of

    async def watch(
        self, request: WatchRequest | FeedRequest
    ) -> AsyncGenerator[WatchResponse | FeedResponse | StreamOpened]:
        """What is committed after the token, or from now on; without end.

        Raises NotServed where watching is switched off, InvalidRequest for a bad token, SnapshotExpired for one behind
        the horizon. When the node stops or the stream has lasted long enough (Unavailable), the client stalls
        (LimitExceeded) or its key no longer holds (Unauthenticated), the error names the token to go on from: that of
        the last message the transport has taken.
        """
        settings = self._settings
        if not settings.enabled:
            raise NotServed("watching is switched off on this server; service.watch.enabled switches it on")
        since = self._start_of(request.snap_token) if request.snap_token else None
        feed = self._feed_of(request) if self._feed_of and isinstance(request, FeedRequest) else None
        async with self._tails.following(request.tenant_id, since) as cursor:
            token = encode_snap_token(cursor.at, self._mark)
            try:
                yield StreamOpened(settings.stall_timeout_s)
                async with aclosing(self._responses(cursor, token, feed)) as responses:
                    async for response in responses:
                        yield response
                        token = response.changes.snap_token
                raise Unavailable("the stream has lasted as long as a connection may")
            except StreamStalled as error:
                raise LimitExceeded(f"{error}; {_remedy(token)}") from error
            except (Unavailable, Unauthenticated) as error:
                raise type(error)(f"{error}; {_remedy(token)}", error.code) from error

    async def _responses(
        self, cursor: ChangeCursor[CommitMessages], token: str, feed: FeedOptions | None
    ) -> AsyncGenerator[WatchResponse | FeedResponse]:
        """Heartbeats also go on while a filter leaves out all commits, so that the client's token stays young."""
        now_s, interval_s = asyncio.get_running_loop().time, self._settings.heartbeat_interval_s
        ends_at_s = now_s() + self._settings.most_s * random.uniform(0.7, 0.9)  # noqa: S311 - lest all come back at once
        if feed and (start := await feed.start(token)):
            yield start
        due_at_s = min(now_s() + interval_s, ends_at_s)
        while now_s() < ends_at_s:
            commit = await cursor.next(min(due_at_s - now_s(), feed.poll_s if feed else inf))
            if feed and (version := await feed.new_version(cursor.at if commit else None)):
                yield FeedResponse(changes={"snap_token": token}, schema_version=version)
            if commit and feed and feed.has_filter:
                commit = await commit.filtered(feed.admits)
            if commit or now_s() >= due_at_s:
                commit = commit or await messages_of(Commit(cursor.at, ()), mark=self._mark)
                for response in commit.responses(token, is_feed=feed is not None):
                    yield response
                token, due_at_s = response.changes.snap_token, min(now_s() + interval_s, ends_at_s)

    def _start_of(self, token: str) -> Snapshot:
        if not is_of_store(token, self._mark, accepts_short=True):
            raise InvalidRequest("the snap token was given by another database; leave it out to watch from now on")
        return decode_snap_token(token)


async def messages_of(commit: Commit, *, mark: int) -> CommitMessages:
    """The messages of a commit, made in turns: a commit can be of any size. mark: see ``Storage.mark``."""
    token = encode_snap_token(commit.snapshot, mark)
    watch = await _filled(WatchResponse, token, commit.changes)
    feed = None if commit.with_times is None else await _filled(FeedResponse, token, commit.with_times)
    return CommitMessages(watch, feed)


async def _filled(kind: type[M], token: str, changes: Sequence[Change]) -> Sequence[M]:
    responses, size_bytes = [kind()], 0
    for number, change in enumerate(changes, 1):
        filling = responses[-1].changes.data_changes
        change_bytes = ITEM_BYTES + filling.add(**_fields_of(change)).ByteSize()
        if size_bytes and size_bytes + change_bytes > MAX_RESPONSE_BYTES:
            responses.append(kind())
            responses[-1].changes.data_changes.append(filling.pop())
            size_bytes = 0
        size_bytes += change_bytes
        if number % _CHANGES_PER_TURN == 0:
            await asyncio.sleep(0)
    responses[-1].changes.snap_token = token
    return responses


def _fields_of(change: Change) -> dict[str, Any]:
    operation, item = _OPERATIONS[change.operation], change.item
    if isinstance(item, RelationTuple):
        return {"operation": operation, "tuple": tuple_to_proto(item)}
    if isinstance(item, Relationship):
        starts_at, ends_at = period_to_proto(item.period)
        return {"operation": operation, "tuple": tuple_to_proto(item.key), "starts_at": starts_at, "ends_at": ends_at}
    return {"operation": operation, "attribute": attribute_to_proto(item)}


def _remedy(token: str) -> str:
    return f"go on from the snap token {token}"
