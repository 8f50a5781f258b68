"""Makes the handlers of writes wait out the read lease before they answer (docs/adr/0036).

The wait begins when the handler is done, so it holds no lock, connection or turn. It does not depend on what the call
has changed: a write that changes nothing, or is refused, can tell its caller of another write that is still waiting.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import aclosing
from functools import wraps
from typing import Any, TypeVar

from google.protobuf.message import Message

from ringward.api.streams import Responses
from ringward.cluster.invoker.commit_wait import CommitWait
from ringward.model.errors import Conflict, FailedPrecondition, InvalidRequest, NotFound

T = TypeVar("T")

_ERRORS_ABOUT_STATE = (Conflict, FailedPrecondition, InvalidRequest, NotFound)
"""Errors that may reveal what is stored. InvalidRequest is one, since the stored schema decides what is valid."""


def unary_with_wait(
    handler: Callable[[Any], Awaitable[Message]], commit_wait: CommitWait
) -> Callable[[Any], Awaitable[Message]]:
    """Return a handler that waits before its response."""

    @wraps(handler)  # keeps the conversion that ``takes`` has declared
    async def handle(request: Any) -> Message:
        return await _wait_after(handler(request), commit_wait)

    return handle


def stream_with_wait(handler: Callable[[Any], Responses], commit_wait: CommitWait) -> Callable[[Any], Responses]:
    """Return a handler that waits before its first response, by which the given one must have read and written all."""

    @wraps(handler)
    async def handle(request: Any) -> Responses:
        async with aclosing(handler(request)) as responses:
            response = await _wait_after(anext(responses, None), commit_wait)
            while response is not None:
                yield response
                response = await anext(responses, None)

    return handle


async def _wait_after(work: Awaitable[T], commit_wait: CommitWait) -> T:
    try:
        result = await work
    except _ERRORS_ABOUT_STATE:
        await commit_wait.wait()
        raise
    await commit_wait.wait()
    return result
