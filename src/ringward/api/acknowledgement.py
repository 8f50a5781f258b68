"""Makes calls wait out the read lease before they tell their caller of a change (docs/adr/0036).

The wait begins when the handler is done, so it holds no lock, connection or permit. It does not depend on what the call
has changed: a write that changes nothing, or is refused, can tell its caller of another write that is still waiting.
So can the error of a read, as when a Watch ends because its tenant was deleted.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import aclosing
from dataclasses import dataclass
from functools import wraps
from typing import Any

from google.protobuf.message import Message

from ringward.api.streams import Responses
from ringward.cluster.tenants import CommitWait
from ringward.model.errors import AuthzError


@dataclass(frozen=True, slots=True)
class WaitOnError:
    """A reusable context that waits before it lets one of ``errors`` pass."""

    commit_wait: CommitWait
    errors: tuple[type[AuthzError], ...]

    async def __aenter__(self) -> None:
        pass

    async def __aexit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if isinstance(error, self.errors):
            await self.commit_wait.wait()


def unary_with_wait(
    handler: Callable[[Any], Awaitable[Message]], commit_wait: CommitWait
) -> Callable[[Any], Awaitable[Message]]:
    """Return a handler that waits before its response."""

    @wraps(handler)  # keeps the conversion that ``takes`` has declared
    async def handle(request: Any) -> Message:
        response = await handler(request)
        await commit_wait.wait()
        return response

    return handle


def stream_with_wait(handler: Callable[[Any], Responses], commit_wait: CommitWait) -> Callable[[Any], Responses]:
    """Return a handler that waits before its first response, by which the given one must have read and written all."""

    @wraps(handler)
    async def handle(request: Any) -> Responses:
        async with aclosing(handler(request)) as responses:
            response = await anext(responses, None)
            await commit_wait.wait()
            while response is not None:
                yield response
                response = await anext(responses, None)

    return handle
