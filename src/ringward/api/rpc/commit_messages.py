"""Encodes the commits of the change feed as messages of the Watch and Feed services, in turns and in bounded memory.

A transaction that is too large for one message takes several. All but the last carry the token from before it, so a
client that resumes in between gets the whole transaction again.

Changes are serialized in *chunks* of up to a hundred, and a message is a concatenation of chunks. Consecutive chunks
form a *stretch*. A commit keeps only its first stretch: what the store returned at first, which for a large transaction
is nothing. Further stretches of some megabytes are read when a stream needs them, and the node keeps the latest ones
for the streams that follow.

A stream holds such a stretch or a large message only while it has *room*: bytes reserved in the node's ``SendBudget``.
"""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple
from weakref import WeakValueDictionary

from ringward.api.limits.send_budget import SMALL_RESPONSE_BYTES, LargeResponse, StreamAllowance
from ringward.api.rpc.pages import MAX_RESPONSE_BYTES
from ringward.cluster.invoker.single_flight import SingleFlight
from ringward.convert import attribute_to_proto, fill_period, fill_tuple, varint
from ringward.model.periods import Relationship
from ringward.model.snapshot import encode_snap_token
from ringward.model.tuples import RelationTuple
from ringward.model.turns import give_way, in_slices
from ringward.proto.base.v1.base_pb2 import DataChanges
from ringward.proto.base.v1.service_pb2 import WatchResponse
from ringward.proto.ringward.v1.feed_pb2 import FeedCommit, FeedResponse
from ringward.storage.base import Change, ChangeKind, Commit

Response = WatchResponse | FeedResponse
Admits = Callable[[Any], bool]

_CHANGES_PER_CHUNK = 100  # half a millisecond
_MAX_CHUNK_BYTES = 2**17
_STRETCH_BYTES = 2**21
_RECENT_BYTES = 12 * 2**20  # the stretches of one message, in the forms of both services
_OPERATIONS = {kind: f"OPERATION_{kind.name}" for kind in ChangeKind}
_CHANGES_OF: dict[type[Response], type[DataChanges | FeedCommit]] = {
    WatchResponse: DataChanges,
    FeedResponse: FeedCommit,
}
_CHANGES_TAG = b"\x0a"  # field 1 of both responses, with a length
_INCOMPLETE = FeedCommit(incomplete=True).SerializeToString()


class CommitEncoder:
    """Encodes the commits of one node.

    Args:
        mark: See ``Storage.mark``.
    """

    def __init__(self, mark: int) -> None:
        self._mark = mark
        self._recent: deque[_Stretch] = deque()
        self._recent_bytes = 0

    async def messages_of(self, commit: Commit) -> CommitMessages:
        """Encode the part of a commit that is in memory, and return its messages."""
        first = await _stretch_from(commit, read_until_bytes=0)
        return CommitMessages(encode_snap_token(commit.snapshot, self._mark), first, self._read)

    async def _read(self, rest: _Rest) -> _Stretch:
        stretch = await _stretch_from(await rest(), read_until_bytes=_STRETCH_BYTES)
        # Commits refer to their stretches only weakly. This keeps the latest alive for the streams that follow.
        self._recent.append(stretch)
        self._recent_bytes += stretch.size_bytes
        while self._recent_bytes > _RECENT_BYTES:
            self._recent_bytes -= self._recent.popleft().size_bytes
        return stretch


class CommitMessages:
    """The messages of one commit, shared by all streams that send it.

    Create it with ``CommitEncoder``.
    """

    def __init__(self, token: str, first: _Stretch, read: Callable[[_Rest], Awaitable[_Stretch]]) -> None:
        self._token = token
        self._first = first
        self._read = read
        self._shared: dict[type[Response], Response] = {}
        self._stretches: WeakValueDictionary[int, _Stretch] = WeakValueDictionary()
        self._reading: SingleFlight[int, _Stretch] = SingleFlight()

    def size_bytes(self) -> int:
        """Return the serialized size of the changes that this object keeps in memory."""
        return self._first.size_bytes

    async def responses(
        self, kind: type[Response], token_before: str, *, admits: Admits | None, room: StreamAllowance
    ) -> AsyncGenerator[tuple[Response | LargeResponse, str]]:
        """Yield the messages for one stream, each with its token; none if a filter admits no change.

        Raises as ``Commit.rest``.

        Args:
            token_before: The token of the stream's previous message.
        """
        # All unfiltered streams get the same object, so that it is serialized only once.
        if admits is None and kind in self._shared:
            yield self._shared[kind], self._token
            return
        place: _Place | None = _START
        try:
            while place is not None:
                is_first = place is _START
                chunks, place = await self._gather(kind, place, admits=admits, room=room)
                if admits is not None and not chunks:
                    return
                token = self._token if place is None else token_before
                response = _response(kind, chunks, token=token, is_last=place is None, room=room)
                # Free the chunks before the yield, since the client may take long.
                del chunks
                if admits is None and is_first and place is None and not isinstance(response, LargeResponse):
                    response = self._shared.setdefault(kind, response)
                yield response, token
                room.release()
        finally:
            room.release()

    async def _gather(
        self, kind: type[Response], place: _Place, *, admits: Admits | None, room: StreamAllowance
    ) -> tuple[list[bytes], _Place | None]:
        """Return the chunks of one message, and where the next one begins, if there is one."""
        gathered = list[bytes]()
        size_bytes = 0
        while True:
            # Take room before reading a further stretch or building a large message. Small commits need none.
            if place.rest is not None or self._first.size_bytes > SMALL_RESPONSE_BYTES:
                await room.take(MAX_RESPONSE_BYTES)
            stretch = await self._stretch_at(place)
            chunks = stretch.feed if kind is FeedResponse and stretch.feed is not None else stretch.watch
            for number in range(place.chunk, len(chunks)):
                if number:
                    await give_way()
                chunk = chunks[number] if admits is None else _filtered(kind, chunks[number], admits)
                if not chunk:
                    continue
                # The message is full. Its first chunk is always taken, so that the stream makes progress.
                if gathered and size_bytes + len(chunk) > MAX_RESPONSE_BYTES:
                    return gathered, place._replace(chunk=number)
                gathered.append(chunk)
                size_bytes += len(chunk)
            if stretch.rest is None:
                return gathered, None
            place = _Place(place.stretch + 1, stretch.rest, 0)
            # A stream must not hold a stretch while it has no room.
            del stretch, chunks
            # Streams with narrow filters take turns here, so that they keep pace and share the reads.
            if size_bytes <= SMALL_RESPONSE_BYTES:
                room.release()

    async def _stretch_at(self, place: _Place) -> _Stretch:
        if place.rest is None:
            return self._first
        read = partial(self._read, place.rest)
        stretch = self._stretches.get(place.stretch)
        if stretch is None:
            stretch = await self._reading.join(place.stretch, read)
        self._stretches[place.stretch] = stretch
        return stretch


_Rest = Callable[[], Awaitable[Commit]]


class _Place(NamedTuple):
    """A position in a commit: the number of a stretch, and of a chunk in it.

    Attributes:
        rest: Reads the first part of the stretch; None for the first stretch.
    """

    stretch: int
    rest: _Rest | None
    chunk: int


_START = _Place(0, None, 0)


@dataclass(frozen=True, slots=True, weakref_slot=True)
class _Stretch:
    """Consecutive changes of a commit in *chunks*: serialized lists of changes, which concatenate to a longer one.

    Attributes:
        watch: The chunks for the Watch service.
        feed: The chunks for the Feed service. None if no times changed: those of ``watch`` then have its wire form too.
        rest: Reads the next part of the commit; None at its end.
    """

    watch: Sequence[bytes]
    feed: Sequence[bytes] | None
    size_bytes: int
    rest: _Rest | None


async def _stretch_from(part: Commit, *, read_until_bytes: int) -> _Stretch:
    watch = list[bytes]()
    feed = list[bytes]()
    size_bytes = 0
    while True:
        for chunks, kind, changes in ((watch, WatchResponse, part.changes), (feed, FeedResponse, part.with_times)):
            async for some in in_slices(changes or (), _CHANGES_PER_CHUNK):
                encoded = _encoded(kind, some)
                chunks.extend(encoded)
                size_bytes += sum(map(len, encoded))
        if part.rest is None or size_bytes >= read_until_bytes:
            return _Stretch(watch, None if part.with_times is None else feed, size_bytes, part.rest)
        part = await part.rest()


def _response(
    kind: type[Response], chunks: Sequence[bytes], *, token: str, is_last: bool, room: StreamAllowance
) -> Response | LargeResponse:
    """Join chunks into a response, with the bytes that protobuf would write.

    A large one stays serialized, since parsing it would take several times its size.
    """
    fields = [DataChanges(snap_token=token).SerializeToString(), *chunks]
    if kind is FeedResponse and not is_last:
        fields.append(_INCOMPLETE)
    raw = b"".join([_CHANGES_TAG, varint(sum(map(len, fields))), *fields])
    if len(raw) > SMALL_RESPONSE_BYTES:
        return LargeResponse(kind, raw, room)
    room.release()
    return kind.FromString(raw)


def _encoded(kind: type[Response], changes: Sequence[Change]) -> Sequence[bytes]:
    """Serialize changes as one chunk, or as one chunk each if their values are long."""
    message = _CHANGES_OF[kind]()
    for change in changes:
        _fill(message.data_changes.add(), change)
    chunk = message.SerializeToString()
    if len(chunk) <= _MAX_CHUNK_BYTES or len(changes) == 1:
        return [chunk]
    return [_encoded(kind, [change])[0] for change in changes]


def _filtered(kind: type[Response], chunk: bytes, admits: Admits) -> bytes:
    changes: Any = _CHANGES_OF[kind].FromString(chunk).data_changes
    kept = [*filter(admits, changes)]
    return _CHANGES_OF[kind](data_changes=kept).SerializeToString() if kept else b""


def _fill(message: Any, change: Change) -> None:
    message.operation = _OPERATIONS[change.operation]
    item = change.item
    if isinstance(item, RelationTuple):
        fill_tuple(message.tuple, item)
    elif isinstance(item, Relationship):
        fill_tuple(message.tuple, item.key)
        fill_period(message, item.period)
    else:
        message.attribute.CopyFrom(attribute_to_proto(item))
