"""Limits how long calls may take: until the client's deadline, until the client leaves, or until the node stops."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from math import inf
from typing import Protocol

from ringward.model.errors import AuthzError, DeadlineExceeded, InvalidRequest, Unavailable

_TIMEOUT = re.compile(r"([0-9]{1,8})([HMSmun])")
_UNIT_S = {"H": 3600.0, "M": 60.0, "S": 1.0, "m": 1e-3, "u": 1e-6, "n": 1e-9}


def parse_timeout(text: str) -> float:
    """Return the seconds in a ``Grpc-Timeout`` header, which has up to eight digits and a unit.

    Raises InvalidRequest for anything else. Source: gRPC over HTTP2, "Timeout".
    """
    found = _TIMEOUT.fullmatch(text)
    if found is None:
        raise InvalidRequest(f"Grpc-Timeout: expected up to 8 digits and one of H M S m u n, as in 100m, got {text!r}")
    return int(found[1]) * _UNIT_S[found[2]]


def known_timeout_s(header: str | None) -> float:
    """Return the seconds in a call's ``Grpc-Timeout`` header; infinite if it has none, or one that we cannot read."""
    try:
        return parse_timeout(header) if header else inf
    except InvalidRequest:
        # The native transport has its own parser, which may accept more.
        return inf


def timed_out() -> DeadlineExceeded:
    """Return the error for a call whose ``Grpc-Timeout`` has passed."""
    return DeadlineExceeded("the time given by Grpc-Timeout ran out")


class Cancellable(Protocol):
    """A call that can be ended early."""

    def cancel(self, reason: AuthzError, /) -> None:
        """End the call with this error."""


class TimeLimit:
    """The timeout of one call.

    Attributes:
        reason: The error that ends the call when the timeout expires.
    """

    def __init__(self, timeout_s: float | None) -> None:
        self.timeout = asyncio.timeout(timeout_s)
        self.reason: AuthzError = timed_out()

    def cancel(self, reason: AuthzError) -> None:
        """End the call now with this error, unless its timeout has already expired."""
        if not self.timeout.expired():
            self.reason = reason
            self.timeout.reschedule(asyncio.get_running_loop().time())

    def release(self) -> None:
        """Forget the call when it has ended.

        The timeout and the reason refer to the call's task and its frames, and those to this object. Such a cycle would
        keep the call's memory until the garbage collector runs, which is rare.
        """
        del self.timeout, self.reason


class TimeLimits:
    """The time limits of all running calls.

    A call without a task adds itself to ``running``, unless ``is_over``.
    """

    def __init__(self) -> None:
        self.running: set[Cancellable] = set()
        self.is_over = False

    def __repr__(self) -> str:
        return f"<TimeLimits of {len(self.running)} calls>"

    @asynccontextmanager
    async def limited(self, timeout_s: float | None) -> AsyncIterator[TimeLimit]:
        """Limit the time of the block.

        Raises DeadlineExceeded, or the error with which the call was cancelled.

        Args:
            timeout_s: None for a call without a deadline.
        """
        if self.is_over:
            raise _stopping()
        limit = TimeLimit(timeout_s)
        self.running.add(limit)
        try:
            async with limit.timeout:
                yield limit
        except TimeoutError as error:
            if not limit.timeout.expired():
                # This TimeoutError comes from the block itself, not from the call's deadline.
                raise
            raise limit.reason from error
        finally:
            self.running.discard(limit)
            limit.release()

    def end_all(self) -> None:
        """Cancel all running calls and refuse new ones, because the node is stopping."""
        self.is_over = True
        for limit in tuple(self.running):
            limit.cancel(_stopping())


def _stopping() -> Unavailable:
    return Unavailable("the node is stopping")
