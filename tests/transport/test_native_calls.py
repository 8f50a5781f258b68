"""The messages of one stream, each way."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from ringward.transport.native_calls import ReceiveSide, SendSide


class Call:
    """Counts how often more was asked for; has room for so many messages."""

    def __init__(self, room: int = 0) -> None:
        self.asked = 0
        self.sent: list[bytes] = []
        self._room = room

    def ask(self, messages: int = 1) -> None:
        self.asked += messages

    def send(self, message: bytes) -> bool:
        self.sent.append(message)
        return len(self.sent) <= self._room


def of(call: Call) -> Any:
    return call


async def test_messages_are_requested_as_they_are_consumed() -> None:
    call = Call()
    received = ReceiveSide(of(call))
    ahead = call.asked
    for text in (b"a", b"b"):
        received.put(text)
    assert [await received.next(), await received.next()] == [b"a", b"b"]
    assert call.asked == ahead + 2
    waiting = asyncio.ensure_future(received.next())
    await asyncio.sleep(0)
    received.put(b"c")
    received.end()
    assert [await waiting, await received.next(), await received.next()] == [b"c", None, None]


async def test_sender_waits_for_capacity() -> None:
    call = Call(room=1)
    sent = SendSide(of(call))
    await sent.send(b"a")
    sending = asyncio.ensure_future(sent.send(b"b"))
    await asyncio.sleep(0)
    assert not sending.done()
    sent.has_room()
    await sending
    sent.has_room()
    assert call.sent == [b"a", b"b"]


async def test_capacity_signal_after_a_cancelled_send_is_harmless() -> None:
    sent = SendSide(of(Call()))
    sending = asyncio.ensure_future(sent.send(b"a"))
    await asyncio.sleep(0)
    sending.cancel()
    sent.has_room()
    with pytest.raises(asyncio.CancelledError):
        await sending


async def test_message_for_a_cancelled_reader_is_kept() -> None:
    received = ReceiveSide(of(Call()))
    reading = asyncio.ensure_future(received.next())
    await asyncio.sleep(0)
    reading.cancel()
    received.put(b"a")
    with pytest.raises(asyncio.CancelledError):
        await reading
    assert await received.next() == b"a"


async def test_callback_gets_buffered_messages_first_then_new_ones() -> None:
    call, taken = Call(), list[bytes]()
    received = ReceiveSide(of(call))
    ahead = call.asked
    received.put(b"a")
    received.deliver(taken.append, lambda: taken.append(b"the end"))
    received.put(b"b")
    assert taken == [b"a", b"b"]
    assert call.asked == ahead + 2
    received.end()
    assert taken[2:] == [b"the end"]


async def test_paused_receiver_buffers_messages_and_requests_no_more() -> None:
    call, taken = Call(), list[bytes]()
    received = ReceiveSide(of(call))
    received.deliver(taken.append, lambda: taken.append(b"the end"))
    received.pause()
    before = call.asked
    received.put(b"a")
    received.put(b"b")
    received.end()
    assert (taken, call.asked) == ([], before)
    received.resume()
    assert (taken, call.asked) == ([b"a", b"b", b"the end"], before + 2)


async def test_callback_can_pause_delivery() -> None:
    taken = list[bytes]()

    def take(message: bytes) -> None:
        taken.append(message)
        received.pause()

    received = ReceiveSide(of(Call()))
    for text in (b"a", b"b"):
        received.put(text)
    received.deliver(take, lambda: None)
    assert taken == [b"a"]
    received.resume()
    assert taken == [b"a", b"b"]


async def test_nonblocking_sender_is_notified_of_capacity() -> None:
    told = list[int]()
    sent = SendSide(of(Call(room=1)))
    sent.notify = lambda: told.append(1)
    assert [sent.put(b"a"), sent.put(b"b")] == [True, False]
    sent.has_room()
    assert told == [1]
