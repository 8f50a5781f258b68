"""Follows streams, such as a tenant's change feed, across broken and silent connections, for clients and commands."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Any, NamedTuple

import grpc

from .data import current_token
from .errors import CallFailed, Unavailable, resume_token
from .operations import Scope, with_staleness
from .steps import Call, Items, Pause, Receive, Steps

_FEED = "/ringward.v1.Feed/Watch"  # its messages extend those of _WATCH
_WATCH = "/base.v1.Watch/Watch"
_IDLE_S = 45.0  # heartbeats come every 30 s. Pings miss a frozen node behind a proxy, which answers them itself


class FeedEvent(NamedTuple):
    """A whole transaction, a new schema version, a heartbeat, or the start of a stream.

    Attributes:
        changes: The transaction's ``FeedChange`` messages.
        schema_version: Empty unless it differs from the last one reported.
    """

    snap_token: str
    changes: list[Any]
    schema_version: str
    is_start: bool


class StreamFollower[T](ABC):
    """Opens a stream again whenever it breaks, ends or goes silent."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._failures = 0
        self._idle_s = _IDLE_S

    def run(self) -> Items[T]:
        """Yield the results of all streams, until a failure that is not retried."""
        while True:
            try:
                yield from self._follow_stream()
                raise Unavailable(f"{self._address} ended the stream", grpc.StatusCode.UNAVAILABLE)
            except CallFailed as error:
                pause = self._pause_after(error)
                if pause is None:
                    raise
                # A huge commit or a long search may take longer than the idle timeout, so wait longer next time.
                if error.code is grpc.StatusCode.DEADLINE_EXCEEDED:
                    self._idle_s *= 2
            yield pause
            self._failures += 1

    @abstractmethod
    def _follow_stream(self) -> Items[T]:
        """Yield the results of one stream, which goes on where the last one stopped."""

    @abstractmethod
    def _pause_after(self, error: CallFailed) -> Pause | None:
        """Return the pause before the next stream, or None to give up."""

    def _reset_failures(self) -> None:
        """Record that a stream works."""
        self._failures = 0
        self._idle_s = _IDLE_S


class FeedFollower[T](StreamFollower[T]):
    """Reads each transaction once and in order. A subclass converts the events, logs, and decides when to give up.

    Args:
        request: A ``FeedRequest``, in which the follower keeps the token to resume from. Without one, it starts now.
        response: The class ``FeedResponse``.
    """

    def __init__(self, scope: Scope, request: Any, response: Any) -> None:
        super().__init__(scope.address)
        self._scope = scope
        self._request = request
        self._response = response
        self._version = ""
        self._warned = set[str]()

    def run(self) -> Items[T]:
        """Yield the results of all events, until a failure that is not retried."""
        request = self._request
        request.send_start = True
        if not request.snap_token:
            request.snap_token = yield from self._read_token()
        yield from super().run()

    @abstractmethod
    def _results_of(self, event: FeedEvent) -> Items[T]:
        """Yield what the caller gets for an event."""

    @abstractmethod
    def _on_failure(self, error: CallFailed) -> Pause | None:
        """Log a failure after which the feed can resume, and return the pause before that, or None to give up."""

    @abstractmethod
    def _on_warning(self, warning: str) -> None:
        """Log a warning of the node. Each is passed once."""

    @abstractmethod
    def _on_missing_feed(self) -> bool:
        """Log that the server has only Permify's Watch, and return whether to expect heartbeats from it."""

    def _pause_after(self, error: CallFailed) -> Pause | None:
        request = self._request
        request.snap_token = request.snap_token or resume_token(error)
        return self._on_failure(error) if request.snap_token and self._can_resume(error) else None

    def _can_resume(self, error: CallFailed) -> bool:
        if error.code is grpc.StatusCode.UNAUTHENTICATED:  # the token has expired, unless it was refused from the start
            return self._scope.renews_token and bool(resume_token(error))
        if error.code is grpc.StatusCode.CANCELLED:  # by a proxy, unless the client was closed
            return "RST_STREAM" in str(error)
        return isinstance(error, Unavailable)

    def _read_token(self) -> Steps[str]:
        """Return the current token, so that even the first stream can be left; empty if the server tells none."""
        try:
            return (yield from current_token(with_staleness(self._scope, 0)))
        except Unavailable:
            raise
        except CallFailed:
            return ""

    def _follow_stream(self) -> Items[T]:
        try:
            yield from self._follow(_FEED, has_heartbeats=True)
        except CallFailed as error:
            # UNIMPLEMENTED with a reason means that watching is switched off, not that the service is missing.
            if error.code is not grpc.StatusCode.UNIMPLEMENTED or error.reason:
                raise
            # Permify has only Watch, which would ignore the filters and report no schema versions.
            if self._request.entity_types or self._request.relations or self._request.with_schemas:
                raise
            yield from self._follow(_WATCH, has_heartbeats=self._on_missing_feed())

    def _follow(self, method: str, *, has_heartbeats: bool) -> Items[T]:
        """Yield the results of one stream, until it ends."""
        request = self._request
        # Send a copy: gRPC may encode the request later, and its token changes.
        sent = type(request).FromString(request.SerializeToString())
        step = Receive(Call(method, sent, self._response, self._scope.timeout_s))
        changes: list[Any] = []
        try:
            while True:
                # Without a token the watch could not resume, so silence must not end the stream.
                step.idle_s = self._idle_s if has_heartbeats and request.snap_token else None
                response = yield step
                if response is None:
                    return
                # An incomplete message has the token from before its transaction, so resuming repeats all of that.
                request.snap_token = response.changes.snap_token
                changes += response.changes.data_changes
                if not response.changes.incomplete:
                    yield from self._report(response, changes)
                    changes = []
        finally:
            step.cancel()

    def _report(self, response: Any, changes: list[Any]) -> Items[T]:
        for warning in sorted({*response.start.warnings} - self._warned):
            self._warned.add(warning)
            self._on_warning(warning)
        version = "" if response.schema_version == self._version else response.schema_version
        self._version = version or self._version
        is_start = response.HasField("start")
        yield from self._results_of(FeedEvent(response.changes.snap_token, changes, version, is_start))
        # The start message does not reset the backoff: a stream may fail right after it every time.
        if not is_start:
            self._reset_failures()
