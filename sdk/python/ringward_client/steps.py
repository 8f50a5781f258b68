"""Describes work as generators of steps, so that blocking and asyncio code share all logic.

An operation yields steps and does no I/O. A connection performs each step and sends the result back, or throws the
``CallFailed`` into the generator. Retries and paging are such generators.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Generator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from time import monotonic
from typing import Any, NamedTuple

import grpc

from .errors import CallFailed
from .idle_timer import IdleTimer

_OVERLOAD_FAILURES = 10
_OVERLOAD_WINDOW_S = 5.0
_CALLS_PER_RETRY = 10
_MAX_SAVED_RETRIES = 10


class Call(NamedTuple):
    """A step that calls a method such as ``/base.v1.Permission/Check``, and whose result is the response.

    Attributes:
        response: The class of the response.
        timeout_s: Overrides the connection's timeout.
        reason: Overrides the connection's reason for changes.
        max_staleness: The value of the staleness header, if any.
        is_background: Whether the node may delay the call in favour of checks.
        is_joined: Whether the node sends a stream that ends with a summary. The result is its messages, merged.
        allow: Overrides the connection's value of the header ``ringward-allow``.
        further: The messages that follow ``request``, if the method takes a stream.
    """

    method: str
    request: Any
    response: Any
    timeout_s: float | None = None
    reason: str = ""
    max_staleness: str = ""
    is_background: bool = False
    is_joined: bool = False
    allow: str = ""
    further: Sequence[Any] = ()


class Pause(NamedTuple):
    """A step that waits, and whose result is true if the caller wants no further attempt."""

    seconds: float


@dataclass(slots=True)
class Receive:
    """A step that reads the next message of a stream, and whose result is None at the stream's end.

    Attributes:
        stream: Set by the connection, which opens the stream when it first performs the step.
        idle_s: After this long without a message, the stream is cancelled and the step raises Unavailable.
        timer: Set by a blocking connection, to enforce ``idle_s``.
    """

    call: Call
    stream: Any = None
    idle_s: float | None = None
    timer: IdleTimer | None = None

    def cancel(self) -> None:
        """End the stream, if it was opened."""
        if self.timer:
            self.timer.stop()
        if self.stream is not None:
            self.stream.cancel()


type Steps[T] = Generator[Call | Pause, Any, T]
"""An operation with one result."""

type Items[T] = Generator[Call | Pause | Receive | list[T], Any]
"""An operation with many results, which it yields in lists."""

RetryPolicy = Callable[[CallFailed, int], float | None]
"""Returns the pause after an error, given the number of retries so far; None gives up."""


class RetryBudget:
    """Limits the retries after refusals to a tenth of the calls, while refused calls keep failing.

    Refusals alone don't start the limit: a job that a rate limit paces needs many retries, and all its calls succeed.
    There is no lock, which a fork could leave held. A race between threads miscounts one retry.
    """

    def __init__(self) -> None:
        self._credit = 0
        self._failed_at = deque([float("-inf")] * _OVERLOAD_FAILURES, maxlen=_OVERLOAD_FAILURES)

    def record_call(self) -> None:
        """Record a call, which earns a fraction of a retry."""
        self._credit = min(self._credit + 1, _MAX_SAVED_RETRIES * _CALLS_PER_RETRY)

    def record_failure(self) -> None:
        """Record that a refusal was raised to the caller."""
        self._failed_at.append(monotonic())

    def take_retry(self) -> bool:
        """Return whether a refused call may be sent again."""
        if self._credit >= _CALLS_PER_RETRY:
            self._credit -= _CALLS_PER_RETRY
            return True
        # Without credit, retry unless the oldest of the recorded failures is recent, which means a lasting overload.
        return monotonic() - self._failed_at[0] > _OVERLOAD_WINDOW_S


def retried(call: Call, policy: RetryPolicy, budget: RetryBudget | None = None) -> Steps[Any]:
    """Make a call, and retry it as the policy says.

    If the call has its own timeout, all attempts and pauses share it.
    """
    deadline = None if call.timeout_s is None else monotonic() + call.timeout_s
    retries = 0
    if budget:
        budget.record_call()
    while True:
        try:
            return (yield call)
        except CallFailed as error:
            # The budget limits only retries after a busy node's refusal, not those after an outage.
            refusal_budget = None if error.retry_after_s is None else budget
            # A retry beyond the budget is skipped, but not its pause: callers in a loop would send more if they failed
            # sooner.
            while True:
                pause_s = policy(error, retries)
                retries += 1
                if pause_s is None or (deadline and monotonic() + pause_s >= deadline):
                    gives_up = True
                else:
                    gives_up = yield Pause(pause_s)
                if gives_up:
                    if refusal_budget:
                        refusal_budget.record_failure()
                    raise
                if not refusal_budget or refusal_budget.take_retry():
                    break
        if deadline is not None:
            call = call._replace(timeout_s=deadline - monotonic())


def collected[T](items: Items[T], into: list[T]) -> Steps[None]:
    """Run an operation with many results as part of another, and append them to a list."""
    with suppress(StopIteration):
        step: Any = next(items)
        while True:
            if isinstance(step, list):
                into += step
            try:
                result = None if isinstance(step, list) else (yield step)
            except CallFailed as error:
                step = items.throw(error)
            else:
                step = items.send(result)


def turn_page(call: Call, page: Any, *, address: str) -> bool:
    """Point the request at the next page, and return whether there is one.

    Raises:
        CallFailed: The node has returned the same page token again.
    """
    if page.continuous_token and page.continuous_token == call.request.continuous_token:
        raise CallFailed(f"{address} repeats a page of {call.method}", grpc.StatusCode.DATA_LOSS)
    call.request.continuous_token = page.continuous_token
    return bool(page.continuous_token)
