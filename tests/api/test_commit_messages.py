"""A commit of any size is encoded in turns and in bounded memory, once for the streams that keep pace."""

import asyncio
import tracemalloc
from functools import partial

import pytest

from ringward.api.rpc import commit_messages
from ringward.api.rpc.commit_messages import messages_of
from ringward.model.snapshot import Snapshot, encode_snap_token
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1.service_pb2 import WatchResponse
from ringward.proto.ringward.v1.feed_pb2 import FeedResponse
from ringward.storage.base import Change, ChangeKind, Commit

AT = Snapshot.at_commit(7)
TOKEN = encode_snap_token(AT, 1)


async def part(reads, count, number=0, size=100):
    reads.append(number)
    await asyncio.sleep(0)
    ids = range(number * size, (number + 1) * size)
    changes = [Change(ChangeKind.DELETE, RelationTuple("doc", str(each), "viewer", "user", "1")) for each in ids]
    return Commit(AT, changes, None, partial(part, reads, count, number + 1, size) if number + 1 < count else None)


async def received(messages, kind=WatchResponse, admits=None):
    return [each.changes async for each in messages.responses(kind, "before", admits)]


def ids_of(messages):
    return [int(change.tuple.entity.id) for each in messages for change in each.data_changes]


@pytest.fixture
def small_messages(monkeypatch):
    monkeypatch.setattr(commit_messages, "MAX_RESPONSE_BYTES", 10_000)
    monkeypatch.setattr(commit_messages, "_STRETCH_BYTES", 5_000)


async def test_encoding_yields_to_the_event_loop(monkeypatch):
    monkeypatch.setattr("ringward.model.turns.SLICE_S", 0)
    making, turns = asyncio.ensure_future(messages_of(await part([], 1, size=1000), mark=1)), 0
    while not making.done():
        turns += 1
        await asyncio.sleep(0)
    assert turns >= 5


async def test_a_commit_that_fits_is_one_message_however_it_is_read(monkeypatch):
    monkeypatch.setattr(commit_messages, "_STRETCH_BYTES", 0)
    messages = await messages_of(await part([], 5), mark=1)
    for _ in range(2):
        (only,) = await received(messages)
        assert (only.snap_token, ids_of([only])) == (TOKEN, [*range(500)])


@pytest.mark.usefixtures("small_messages")
async def test_streams_that_keep_pace_share_the_reads_and_a_late_one_reads_again():
    reads = []
    messages = await messages_of(await part(reads, 20), mark=1)
    first, second = await asyncio.gather(received(messages), received(messages, FeedResponse))
    assert reads == [*range(20)]
    assert ids_of(first) == ids_of(second) == ids_of(await received(messages)) == [*range(2000)]
    assert len(reads) > 20
    assert [each.snap_token for each in first] == [*["before"] * (len(first) - 1), TOKEN]
    assert [each.incomplete for each in second] == [*[True] * (len(second) - 1), False]


@pytest.mark.usefixtures("small_messages")
@pytest.mark.parametrize("wanted", [[], [3], [3, 1999]])
async def test_a_filtered_commit_ends_with_its_token(wanted):
    messages = await messages_of(await part([], 20), mark=1)
    found = await received(messages, FeedResponse, lambda change: int(change.tuple.entity.id) in wanted)
    assert (ids_of(found), [each.snap_token for each in found]) == (wanted, [TOKEN] if wanted else [])


@pytest.mark.usefixtures("small_messages")
async def test_memory_does_not_grow_with_the_commit():
    async def peak_bytes(parts):
        tracemalloc.start()
        try:
            async for _ in (await messages_of(await part([], parts), mark=1)).responses(WatchResponse, "", None):
                pass
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    assert await peak_bytes(200) < 2 * await peak_bytes(20)
