"""Encodes the commits of the change feed as messages of the Watch and Feed services, in turns and in bounded memory.

A transaction that is too large for one message takes several. All but the last carry the token from before it, so a
client that resumes in between gets the whole transaction again.

Only the first *stretch* of a transaction, some megabytes, is encoded ahead. Each further one is read when a stream
needs it, and is shared with other streams for as long as any of them holds it.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial
from typing import Any
from weakref import WeakValueDictionary

from ringward.api.rpc.pages import MAX_RESPONSE_BYTES
from ringward.cluster.invoker.single_flight import SingleFlight
from ringward.convert import attribute_to_proto, fill_period, fill_tuple
from ringward.model.periods import Relationship
from ringward.model.snapshot import encode_snap_token
from ringward.model.tuples import RelationTuple
from ringward.model.turns import in_turns
from ringward.proto.base.v1.service_pb2 import WatchResponse
from ringward.proto.ringward.v1.feed_pb2 import FeedResponse
from ringward.storage.base import Change, ChangeKind, Commit

Response = WatchResponse | FeedResponse
Admits = Callable[[Any], bool]

_CHANGES_PER_CHUNK = 100  # half a millisecond
_MAX_CHUNK_BYTES = 2**17
_STRETCH_BYTES = 2**21
_MAX_SHARED_BYTES = 2**19  # of a commit whose one message is kept
_OPERATIONS = {kind: f"OPERATION_{kind.name}" for kind in ChangeKind}


class CommitMessages:
    """A commit for all streams that send it. Use ``messages_of``."""

    def __init__(self, token: str, first: _Stretch) -> None:
        self._token = token
        self._first = first
        self._shared: dict[type[Response], Response] = {}
        self._stretches: WeakValueDictionary[int, _Stretch] = WeakValueDictionary()
        self._reading: SingleFlight[int, _Stretch] = SingleFlight()

    def size_bytes(self) -> int:
        """The size of what is kept, on the wire."""
        return self._first.size_bytes

    async def responses(
        self, kind: type[Response], token_before: str, admits: Admits | None
    ) -> AsyncGenerator[Response]:
        """The messages for one stream; none if a filter admits no change. token_before: that of its previous message.

        Raises as ``Commit.rest``.
        """
        if admits is None and kind in self._shared:  # many streams send it, and it is serialized once
            yield self._shared[kind]
            return
        message, size_bytes, is_whole = kind(), 0, True
        async with aclosing(self._chunks(kind)) as chunks:
            async for whole in chunks:
                chunk = whole if admits is None else _filtered(kind, whole, admits)
                if size_bytes and chunk and size_bytes + len(chunk) > MAX_RESPONSE_BYTES:
                    message.changes.snap_token = token_before
                    if isinstance(message, FeedResponse):
                        message.changes.incomplete = True
                    yield message
                    message, size_bytes, is_whole = kind(), 0, False
                size_bytes += message.MergeFromString(chunk)
        message.changes.snap_token = self._token
        if admits is None and is_whole and size_bytes <= _MAX_SHARED_BYTES:
            yield self._shared.setdefault(kind, message)
        elif admits is None or size_bytes:
            yield message

    async def _chunks(self, kind: type[Response]) -> AsyncGenerator[bytes]:
        stretch, number = self._first, 0
        while True:
            is_timed = kind is FeedResponse and stretch.feed is not None
            async for (chunk,) in in_turns(stretch.feed or () if is_timed else stretch.watch, 1):
                yield chunk
            if stretch.rest is None:
                return
            number, read = number + 1, partial(_next_stretch, stretch.rest)
            stretch = self._stretches.get(number) or await self._reading.join(number, read)
            self._stretches[number] = stretch


async def messages_of(commit: Commit, *, mark: int) -> CommitMessages:
    """The messages of a commit. mark: see ``Storage.mark``. Raises as ``Commit.rest``."""
    return CommitMessages(encode_snap_token(commit.snapshot, mark), await _stretch_from(commit))


@dataclass(frozen=True, slots=True, weakref_slot=True)
class _Stretch:
    """Consecutive changes of a commit in *chunks*: serialized responses, which merge into a larger one.

    feed: None if no times changed; the chunks of the other service then have its wire form too.
    """

    watch: Sequence[bytes]
    feed: Sequence[bytes] | None
    size_bytes: int
    rest: Callable[[], Awaitable[Commit]] | None


async def _stretch_from(part: Commit) -> _Stretch:
    watch, feed, size_bytes = list[bytes](), list[bytes](), 0
    while True:
        for chunks, kind, changes in ((watch, WatchResponse, part.changes), (feed, FeedResponse, part.with_times)):
            async for some in in_turns(changes or (), _CHANGES_PER_CHUNK):
                chunks.extend(encoded := _encoded(kind, some))
                size_bytes += sum(map(len, encoded))
        if part.rest is None or size_bytes > _STRETCH_BYTES:
            return _Stretch(watch, None if part.with_times is None else feed, size_bytes, part.rest)
        part = await part.rest()


async def _next_stretch(rest: Callable[[], Awaitable[Commit]]) -> _Stretch:
    return await _stretch_from(await rest())


def _encoded(kind: type[Response], changes: Sequence[Change]) -> Sequence[bytes]:
    """One chunk; or one for each change, if values are long."""
    message = kind()
    for change in changes:
        _fill(message.changes.data_changes.add(), change)
    if len(chunk := message.SerializeToString()) <= _MAX_CHUNK_BYTES or len(changes) == 1:
        return [chunk]
    return [_encoded(kind, [change])[0] for change in changes]


def _filtered(kind: type[Response], chunk: bytes, admits: Admits) -> bytes:
    changes: Any = kind.FromString(chunk).changes.data_changes
    kept = [*filter(admits, changes)]
    return kind(changes={"data_changes": kept}).SerializeToString() if kept else b""


def _fill(message: Any, change: Change) -> None:
    message.operation, item = _OPERATIONS[change.operation], change.item
    if isinstance(item, RelationTuple):
        fill_tuple(message.tuple, item)
    elif isinstance(item, Relationship):
        fill_tuple(message.tuple, item.key)
        fill_period(message, item.period)
    else:
        message.attribute.CopyFrom(attribute_to_proto(item))
