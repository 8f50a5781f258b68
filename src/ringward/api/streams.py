"""Sends the responses of a stream to its client, and ends streams whose clients do not read.

A handler is an asynchronous generator of responses. It may first yield ``StreamOpened``, which sends the headers at
once. A client of Watch learns from them that it will get every later change.

If a client does not take a response in time, ``StreamStalled`` is raised at the handler's ``yield``, so that the
handler can add where to resume. A client that has stopped reading therefore costs the transport's buffers and one
response, for a bounded time. ``limits/send_budget.py`` bounds the large responses of all streams together.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from dataclasses import dataclass
from typing import Protocol

from google.protobuf.message import Message

from ringward.api.limits.send_budget import LargeResponse
from ringward.model.current_call import current_call
from ringward.model.errors import LimitExceeded, Unauthenticated
from ringward.transport.calls import Metadata

STALL_TIMEOUT_S = 30.0
"""How long a client may take to read a response, unless the handler says otherwise."""


@dataclass(frozen=True, slots=True)
class StreamOpened:
    """The stream is open; its client must take each response within ``stall_timeout_s``."""

    stall_timeout_s: float


Responses = AsyncGenerator[Message | LargeResponse | StreamOpened]


class StreamStalled(LimitExceeded):
    """The client has not taken a response in time."""


class ResponseStream(Protocol):
    """The transport's end of one response stream."""

    async def open(self, metadata: Metadata = ()) -> None:
        """Open the stream before there is a response; called once at most."""

    async def send(self, response: Message | LargeResponse) -> None:
        """Send a response, and wait while the transport's buffers are full.

        It may be cancelled.
        """


async def send_all(responses: Responses, stream: ResponseStream) -> None:
    """Send all of a handler's responses to a stream.

    Raises what the handler raises, LimitExceeded if the client stalls, and Unauthenticated instead of sending a
    response if the caller's key or token is no longer valid.
    """
    caller = current_call().caller
    stall_timeout_s = STALL_TIMEOUT_S
    is_open = False
    async for response in responses:
        try:
            caller.require_valid()
        except Unauthenticated as error:
            await responses.athrow(error)  # the handler may add where to resume
            raise
        if not is_open:
            current_call().outcome_of_leaving = "ok"  # a client may stop reading a stream whenever it has enough
        if isinstance(response, StreamOpened):
            stall_timeout_s = response.stall_timeout_s
            is_open = True
            await stream.open()
            continue
        if not is_open:
            is_open = True
            await _open_with_staleness(stream)
        if not await _is_taken(stream, response, stall_timeout_s):
            text = f"the client has taken no message for {stall_timeout_s:g} s"
            await responses.athrow(StreamStalled(text))
            raise StreamStalled(text)  # the handler had nothing to add
    if not is_open:
        await _open_with_staleness(stream)


async def _is_taken(stream: ResponseStream, response: Message | LargeResponse, within_s: float) -> bool:
    """Send a response, and return whether the transport accepted it in time."""
    limit = asyncio.timeout(within_s)
    try:
        async with limit:
            await stream.send(response)
    except TimeoutError:
        if not limit.expired():
            raise
        return False
    finally:
        # The timeout refers to this task, and would keep it and its request in memory if the call is cancelled here.
        del limit
    return True


async def _open_with_staleness(stream: ResponseStream) -> None:
    """Open the stream with the age of its snapshot, if that is known before the first response."""
    if metadata := current_call().response_headers:
        await stream.open(metadata)
