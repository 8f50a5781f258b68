"""Handles the Watch and Feed services: streams the changes of a tenant, one message per transaction."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from math import inf

from ringward.api.limits.send_budget import LargeResponse, SendBudget, StreamAllowance
from ringward.api.rpc.commit_messages import CommitMessages, Response
from ringward.api.rpc.feed_options import FeedOptions
from ringward.api.settings import WatchSettings
from ringward.api.streams import StreamOpened, StreamStalled
from ringward.cluster.watch.tail import ChangeCursor
from ringward.cluster.watch.tails import Tails
from ringward.model.errors import InvalidRequest, LimitExceeded, NotServed, TokenFault, Unauthenticated, Unavailable
from ringward.model.snapshot import Snapshot, decode_snap_token, encode_snap_token, is_of_store
from ringward.proto.base.v1.service_pb2 import WatchRequest, WatchResponse
from ringward.proto.ringward.v1.feed_pb2 import FeedRequest, FeedResponse


class WatchService:
    """Serves every stream from this node's *tails*: the recent commits of each watched tenant, read once for all.

    Args:
        mark: See ``Storage.mark``.
        feed_of: Given for the Feed service, which also sends times; returns the options of a request.
    """

    def __init__(
        self,
        tails: Tails[CommitMessages],
        settings: WatchSettings,
        mark: int,
        budget: SendBudget,
        feed_of: Callable[[FeedRequest], FeedOptions] | None = None,
    ) -> None:
        self._tails = tails
        self._settings = settings
        self._mark = mark
        self._budget = budget
        self._feed_of = feed_of

    async def watch(
        self, request: WatchRequest | FeedRequest
    ) -> AsyncGenerator[Response | LargeResponse | StreamOpened]:
        """Yield the changes that are committed after the token, or from now on, until an error ends the stream.

        Raises NotServed if watching is switched off, InvalidRequest for a bad token, SnapshotExpired for one behind
        the horizon, and NotFound if a rename has dropped a relation of the filter.

        Some errors name the token to resume from, which is that of the last message that the transport has accepted:
        Unavailable when the node stops or the stream has reached its maximum age, LimitExceeded when the client stalls,
        and Unauthenticated when its key is no longer valid.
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
                room = StreamAllowance(self._budget, request.tenant_id)
                async with aclosing(self._responses(cursor, token, feed, room)) as responses:
                    async for response, its_token in responses:
                        yield response
                        # Only now is the message sent. An error that is thrown in at the yield must name the previous
                        # token.
                        token = its_token
                raise Unavailable("the stream has lasted as long as a connection may")
            except StreamStalled as error:
                raise LimitExceeded(f"{error}; {_remedy(token)}") from error
            except (Unavailable, Unauthenticated) as error:
                raise type(error)(f"{error}; {_remedy(token)}", error.code) from error

    async def _responses(
        self, cursor: ChangeCursor[CommitMessages], token: str, feed: FeedOptions | None, room: StreamAllowance
    ) -> AsyncGenerator[tuple[Response | LargeResponse, str]]:
        """Yield each message with its token.

        Heartbeats continue while a filter leaves out all commits, so that the client's token stays recent.
        """
        now_s = asyncio.get_running_loop().time
        interval_s = self._settings.heartbeat_interval_s
        # The jitter keeps the clients from all reconnecting at once.
        ends_at_s = now_s() + self._settings.max_s * random.uniform(0.7, 0.9)  # noqa: S311 - only jitter
        kind = FeedResponse if feed else WatchResponse
        if feed:
            start = await feed.start(token)
            if start:
                yield start, token
        due_at_s = min(now_s() + interval_s, ends_at_s)
        while now_s() < ends_at_s:
            before = cursor.at
            commit = await cursor.next(min(due_at_s - now_s(), feed.poll_s if feed else inf))
            if feed:
                await feed.ensure_not_dropped(before, cursor.at)
                # Report a new schema version before the commit, whose changes may depend on it.
                version = await feed.new_version(cursor.at if commit else None)
                if version:
                    yield FeedResponse(changes={"snap_token": token}, schema_version=version), token
            is_sent = False
            if commit:
                admits = feed.admits if feed and feed.has_filter else None
                async with aclosing(commit.responses(kind, token, admits=admits, room=room)) as responses:
                    async for response in responses:
                        # A slow client may take long for the messages of one large commit.
                        await cursor.ensure_not_erased(before)
                        yield response
                        is_sent = True
            if is_sent or now_s() >= due_at_s:
                token = encode_snap_token(cursor.at, self._mark)
                due_at_s = min(now_s() + interval_s, ends_at_s)
                if not is_sent:
                    # A heartbeat: no changes, only the current token.
                    yield kind(changes={"snap_token": token}), token

    def _start_of(self, token: str) -> Snapshot:
        if not is_of_store(token, self._mark, accepts_short=True):
            raise InvalidRequest(
                "the snap token was given by another database; leave it out to watch from now on",
                token_fault=TokenFault.FOREIGN,
            )
        return decode_snap_token(token)


def _remedy(token: str) -> str:
    return f"go on from the snap token {token}"
