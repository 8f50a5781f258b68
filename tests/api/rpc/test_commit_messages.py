"""A commit of any size is encoded in turns and in bounded memory, once for the streams that keep pace."""

import asyncio
import tracemalloc
from functools import partial

import pytest

from ringward.api.limits.send_budget import LargeResponse, SendBudget, StreamAllowance
from ringward.api.rpc import commit_messages
from ringward.api.rpc.commit_messages import CommitEncoder
from ringward.model.snapshot import Snapshot, encode_snap_token
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1.service_pb2 import WatchResponse
from ringward.proto.ringward.v1.feed_pb2 import FeedResponse
from ringward.storage.base import Change, ChangeKind, Commit
from tests.support.patience import PATIENCE_S

AT = Snapshot.at_commit(7)
TOKEN = encode_snap_token(AT, 1)


async def part(reads, count, number=0, size=100):
    reads.append(number)
    await asyncio.sleep(0)
    ids = range(number * size, (number + 1) * size)
    changes = [Change(ChangeKind.DELETE, RelationTuple("doc", str(each), "viewer", "user", "1")) for each in ids]
    return Commit(1, AT, changes, None, partial(part, reads, count, number + 1, size) if number + 1 < count else None)


async def messages_of(commit):
    return await CommitEncoder(1).messages_of(commit)


def responses_of(messages, kind=WatchResponse, admits=None, budget=None):
    return messages.responses(kind, "before", admits=admits, room=StreamAllowance(budget or SendBudget(), "t1"))


async def received(messages, kind=WatchResponse, admits=None, budget=None):
    found = []
    async for response, token in responses_of(messages, kind, admits, budget):
        raw = response.hand_over() if isinstance(response, LargeResponse) else response.SerializeToString()
        message = kind.FromString(raw)
        assert (message.SerializeToString(), message.changes.snap_token) == (raw, token)
        found.append(message.changes)
    return found


def ids_of(messages):
    return [int(change.tuple.entity.id) for each in messages for change in each.data_changes]


@pytest.fixture
def small_messages(monkeypatch):
    monkeypatch.setattr(commit_messages, "MAX_RESPONSE_BYTES", 10_000)
    monkeypatch.setattr(commit_messages, "_STRETCH_BYTES", 5_000)
    monkeypatch.setattr(commit_messages, "SMALL_RESPONSE_BYTES", 1_000)
    monkeypatch.setattr(commit_messages, "_RECENT_BYTES", 25_000)


async def test_encoding_yields_to_the_event_loop(monkeypatch):
    monkeypatch.setattr("ringward.model.turns.SLICE_S", 0)
    making, turns = asyncio.ensure_future(messages_of(await part([], 1, size=1000))), 0
    while not making.done():
        turns += 1
        await asyncio.sleep(0)
    assert turns >= 5


async def test_a_commit_that_fits_is_one_message_however_it_is_read(monkeypatch):
    monkeypatch.setattr(commit_messages, "_STRETCH_BYTES", 0)
    messages = await messages_of(await part([], 5))
    for _ in range(2):
        (only,) = await received(messages)
        assert (only.snap_token, ids_of([only])) == (TOKEN, [*range(500)])


@pytest.mark.usefixtures("small_messages")
async def test_streams_that_keep_pace_share_the_reads_and_a_late_one_reads_again():
    reads = []
    messages = await messages_of(await part(reads, 20))
    first, second = await asyncio.gather(received(messages), received(messages, FeedResponse))
    assert reads == [*range(20)]
    assert ids_of(first) == ids_of(second) == ids_of(await received(messages)) == [*range(2000)]
    assert len(reads) > 20
    assert [each.snap_token for each in first] == [*["before"] * (len(first) - 1), TOKEN]
    assert [each.incomplete for each in second] == [*[True] * (len(second) - 1), False]


@pytest.mark.usefixtures("small_messages")
@pytest.mark.parametrize("wanted", [[], [3], [3, 1999]])
async def test_a_filtered_commit_ends_with_its_token(wanted):
    messages = await messages_of(await part([], 20))
    found = await received(messages, FeedResponse, lambda change: int(change.tuple.entity.id) in wanted)
    assert (ids_of(found), [each.snap_token for each in found]) == (wanted, [TOKEN] if wanted else [])


@pytest.mark.slow
@pytest.mark.usefixtures("small_messages")
async def test_memory_does_not_grow_with_the_commit():
    async def peak_bytes(parts):
        tracemalloc.start()
        try:
            async for _ in responses_of(await messages_of(await part([], parts))):
                pass
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    assert await peak_bytes(200) < 2 * await peak_bytes(20)


@pytest.mark.usefixtures("small_messages")
@pytest.mark.parametrize("admits", [None, lambda change: change.tuple.entity.id == "3"], ids=["all", "one"])
async def test_streams_that_take_turns_share_the_reads(monkeypatch, admits):
    monkeypatch.setattr("ringward.api.limits.send_budget.MAX_BYTES", 1)
    reads, budget = [], SendBudget()
    messages = await messages_of(await part(reads, 20))
    for found in await asyncio.gather(*(received(messages, admits=admits, budget=budget) for _ in range(10))):
        assert ids_of(found) == ([3] if admits else [*range(2000)])
    assert reads == [*range(20)]


@pytest.mark.usefixtures("small_messages")
async def test_stalled_streams_keep_neither_room_nor_bytes(monkeypatch):
    monkeypatch.setattr("ringward.api.limits.send_budget.MAX_BYTES", 1)
    monkeypatch.setattr("ringward.api.limits.send_budget.PATIENCE_S", 0)
    messages, budget = await messages_of(await part([], 20)), SendBudget()
    stalled = [responses_of(messages, budget=budget) for _ in range(3)]
    async with asyncio.timeout(PATIENCE_S):
        for stream in stalled:
            response, _ = await anext(stream)
            assert response.hand_over()
            assert not response.raw
        assert ids_of(await received(messages, budget=budget)) == [*range(2000)]
    for stream in stalled:
        await stream.aclose()
    assert repr(budget) == repr(SendBudget())


async def test_a_small_commit_needs_no_room_and_is_one_object_for_all():
    messages, budget = await messages_of(await part([], 1, size=1000)), SendBudget()
    await budget.take("t2", 2**40)
    async with asyncio.timeout(PATIENCE_S):
        found = [each for _ in range(2) async for each, _ in responses_of(messages, budget=budget)]
    assert found[0] is found[1]


@pytest.mark.usefixtures("small_messages")
@pytest.mark.parametrize("turns", range(8))
async def test_streams_that_are_cancelled_leave_no_room_taken(monkeypatch, turns):
    monkeypatch.setattr("ringward.api.limits.send_budget.MAX_BYTES", 1)
    messages, budget = await messages_of(await part([], 20)), SendBudget()
    tasks = [asyncio.create_task(received(messages, budget=budget)) for _ in range(4)]
    for task in tasks[:3]:
        for _ in range(turns):
            await asyncio.sleep(0)
        task.cancel()
    async with asyncio.timeout(PATIENCE_S):
        await asyncio.wait(tasks)
    assert ids_of(tasks[3].result()) == [*range(2000)]
    assert repr(budget) == repr(SendBudget())


async def test_tenants_take_turns_for_room():
    budget, order = SendBudget(), []

    async def send(tenant):
        await budget.take(tenant, 2**40)
        order.append(tenant)
        await asyncio.sleep(0)
        budget.release(2**40)

    await asyncio.gather(*map(send, "aaaab"))
    assert "".join(order) == "aabaa"
