"""Gives the commands a connection of the Python client (``ringward.sdk``), for calls with the server's own messages."""

from __future__ import annotations

import logging
import math
import re
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Any, cast

import grpc
from google.protobuf.message import Message
from grpc_health.v1 import health_pb2

from ringward.model.backoff import Backoff
from ringward.model.caller import Allowance
from ringward.sdk.connection import (
    DEFAULT_ADDRESS,
    DEFAULT_TENANT,
    DEPTH,
    Channels,
    Connection,
    Metadata,
    NodeAccess,
    channel_options,
    is_token_replaced,
    keepalive_options,
)
from ringward.sdk.errors import CallFailed, Unavailable
from ringward.sdk.operations import Scope
from ringward.sdk.read_lease import wait_for_read_lease
from ringward.sdk.steps import Call, Pause, Receive
from ringward.tools.client.pace import JobPace

__all__ = [
    "DEFAULT_ADDRESS",
    "DEFAULT_TENANT",
    "DEPTH",
    "CallFailed",
    "NodeAccess",
    "NodeClient",
    "channel_options",
    "connected",
]

_log = logging.getLogger(__name__)

_BACKOFF = Backoff(0.05, 2.0, jitter=(0.5, 1.0))  # on top of the node's hint

# Keepalive for calls without a timeout. It is slow to give up, so that a short stall does not cancel minutes of work.
# Permify does not tolerate it: it disconnects a client after a few pings.
_SLOW_KEEPALIVE = {
    "grpc.keepalive_time_ms": 10_000,
    "grpc.keepalive_timeout_ms": 20_000,
    "grpc.http2.ping_timeout_ms": 20_000,
    "grpc.http2.max_pings_without_data": 0,
}

_DATA_WRITES = ("/base.v1.Data/Write", "/base.v1.Data/Delete", "/base.v1.Data/RunBundle", "/ringward.v1.Changes/")
# Only gRPC's text tells a call that was never sent from one that was cut off.
_is_unsent = re.compile("failed to connect to all addresses|DNS resolution failed|errors resolving").search


@dataclass(slots=True)
class Deviations:
    """Records whether any answer so far had a replaced snap token or was stale, according to its headers."""

    is_token_replaced: bool = False
    is_stale: bool = False


class _WaitingConnection(Connection):
    """Retries a call that a busy node refused.

    A refused call has no effect, so writes are safe to retry too.

    Args:
        busy_wait_s: How long to keep retrying a call that has no timeout of its own.
    """

    def __init__(self, channels: Channels, access: NodeAccess, *, busy_wait_s: float) -> None:
        super().__init__(channels, access)
        self._busy_wait_s = busy_wait_s

    def perform(self, step: Call | Pause | Receive, sleep: Callable[[float], object] = time.sleep) -> Any:
        """Perform a step as ``Connection`` does, and retry it while the node is busy.

        A stream is reopened only before its first message.
        """
        # The stream is already open, so a retry could repeat its messages.
        if isinstance(step, Receive) and step.stream is not None:
            return super().perform(step)
        timeout_s = step.timeout_s if isinstance(step, Call) else None
        deadline = time.monotonic() + (timeout_s or self._busy_wait_s)
        retries = 0
        while True:
            try:
                return super().perform(step, sleep)
            except CallFailed as error:
                if isinstance(step, Call) and error.code is grpc.StatusCode.DEADLINE_EXCEEDED and not error.reason:
                    # Without pings, a timeout is the only sign of a silent connection. Later calls get a new one, and
                    # those of other threads finish on this one.
                    self.channels.remove(None)
                if error.retry_after_s is None:
                    raise
                pause_s = error.retry_after_s + _BACKOFF.pause_s(retries)
                if time.monotonic() + pause_s >= deadline:
                    raise
                was_interrupted = sleep(pause_s)
                if was_interrupted:
                    raise
            retries += 1
            if isinstance(step, Receive):
                step.stream = None


class NodeClient(_WaitingConnection):
    """Calls any method of one node.

    Attributes:
        tenant: The tenant that requests are for.
        deviations: How answers have differed from what was asked. Each kind is logged once.
        on_write: Called after each write or deletion of data that was or may have been applied, on the thread that made
            it. It gets the client, the call and the response, which is None if the outcome is unknown.
    """

    def __init__(self, channels: Channels, access: NodeAccess, *, busy_wait_s: float) -> None:
        super().__init__(channels, access, busy_wait_s=busy_wait_s)
        self.tenant = access.tenant
        self.address = access.address
        self.deviations = Deviations()
        self.on_write: Callable[[NodeClient, Call, Any], None] | None = None
        self._pace = JobPace()
        self._is_at_snapshot = False
        # A second connection, with keepalive pings, for the streams of Ringward's own services; see ``stream``.
        self._with_keepalive = _WaitingConnection(
            Channels(access, keepalive_options()), access, busy_wait_s=busy_wait_s
        )

    def acting_for(self, token: str, tenant: str) -> NodeClient:
        """Return a client that shares this connection, with another token and tenant."""
        return self._sharing_channels(replace(self.access, token=token, tenant=tenant))

    def with_request_id(self, request_id: str) -> NodeClient:
        """Return a client that shares this connection, with another request id."""
        return self._sharing_channels(replace(self.access, tenant=self.tenant, request_id=request_id))

    def allowing(self, *allowances: Allowance) -> NodeClient:
        """Return a client that shares this connection and its pace, and whose calls ask for some risky effects."""
        client = self._sharing_channels(replace(self.access, tenant=self.tenant, allow=",".join(allowances)))
        client._pace = self._pace  # noqa: SLF001 - of the same class
        return client

    def paced(self, pace: JobPace) -> NodeClient:
        """Return a client for bulk calls that shares this connection; clients derived from it are not paced."""
        client = self._sharing_channels(replace(self.access, tenant=self.tenant))
        client._pace = pace  # noqa: SLF001 - of the same class
        return client

    def at_snapshot(self) -> NodeClient:
        """Return a client that shares this connection, and whose questions are about the data of their snap tokens."""
        client = self._sharing_channels(replace(self.access, tenant=self.tenant))
        client._is_at_snapshot = True  # noqa: SLF001 - of the same class
        return client

    def without_timeout(self) -> NodeClient:
        """Return a client whose calls wait as long as the node answers pings.

        It has its own connection, which the caller must close.
        """
        channels = Channels(self.access, list(_SLOW_KEEPALIVE.items()))
        return self._derived(channels, replace(self.access, tenant=self.tenant, timeout_s=math.inf))

    def perform(self, step: Call | Pause | Receive, sleep: Callable[[float], object] = time.sleep) -> Any:
        """Perform a step, and tell ``on_write`` if it may have changed data."""
        if isinstance(step, Receive) and step.call.method.startswith("/ringward."):
            return self._with_keepalive.perform(step, sleep)
        if not (self.on_write and isinstance(step, Call) and step.method.startswith(_DATA_WRITES)):
            return super().perform(step, sleep)
        try:
            response = super().perform(step, sleep)
        except (CallFailed, KeyboardInterrupt) as error:
            if isinstance(error, KeyboardInterrupt) or _is_outcome_unknown(error):
                self.on_write(self, step, None)
            raise
        self.on_write(self, step, response)
        return response

    def call[M: Message](self, method: str, request: Message, response: type[M]) -> M:
        """Call a method such as ``/base.v1.Permission/Check``, and return its response or raise CallFailed."""
        return cast("M", self.perform(Call(method, request, response)))

    def stream[M: Message](self, method: str, request: Message, response: type[M]) -> Iterator[M]:
        """Yield the responses of a streaming method, without a time limit.

        Streams of Ringward's own services use keepalive pings, and fail if the connection goes silent. Other streams
        don't, since the server may be Permify, which disconnects clients that ping.

        Raises:
            CallFailed: The stream failed, possibly after some responses.
        """
        step = Receive(Call(method, request, response))
        try:
            while (answer := self.perform(step)) is not None:
                yield answer
        finally:
            step.cancel()

    def close(self) -> None:
        """Close the channels, which cancels their calls."""
        self._with_keepalive.close()
        super().close()

    def is_ringward(self, *, timeout_s: float | None = None) -> bool:
        """Return whether the node is Ringward rather than Permify, or raise CallFailed."""
        # Ask for a service that does not exist: Permify reports any service as healthy.
        request = health_pb2.HealthCheckRequest(service="ringward.none")
        try:
            self.perform(Call("/grpc.health.v1.Health/Check", request, health_pb2.HealthCheckResponse, timeout_s))
        except CallFailed as error:
            if error.code is not grpc.StatusCode.NOT_FOUND:
                raise
            return True
        return False

    def wait_for_read_lease(self) -> None:
        """Wait until the exact answers of all nodes show whatever has been read so far, or raise CallFailed.

        A command calls this before it reports as done what it may have only found stored.
        """
        self.run(wait_for_read_lease(Scope(self.address, self.tenant, DEPTH, self.access.timeout_s)))

    def _sharing_channels(self, access: NodeAccess) -> NodeClient:
        client = self._derived(self.channels, access)
        client._with_keepalive.channels = self._with_keepalive.channels  # noqa: SLF001 - of the same class
        return client

    def _derived(self, channels: Channels, access: NodeAccess) -> NodeClient:
        client = NodeClient(channels, access, busy_wait_s=self._busy_wait_s)
        client.deviations = self.deviations
        client.on_write = self.on_write
        return client

    def _metadata_of(self, call: Call, token: str) -> Metadata:
        if self._pace.is_marked:
            call = call._replace(is_background=True)
        metadata = super()._metadata_of(call, token)
        return (*metadata, ("ringward-at-snapshot", "true")) if self._is_at_snapshot else metadata

    def _wants_headers(self, call: Call) -> bool:  # noqa: ARG002 - any answer may be stale
        return True

    def _read_headers(self, call: Call, headers: Mapping[str, Any]) -> None:
        self._pace.record_answer(headers)
        if warning := headers.get("ringward-warning"):
            _log.warning(f"{self.tenant}: {warning}")
        if is_token_replaced(call, headers) and not self.deviations.is_token_replaced:
            self.deviations.is_token_replaced = True
            _log.warning(
                f"{self.address} did not use the snap token, and answered at the newest state: the token's state is"
                " gone or of another database, or a temporary relationship has started or ended since"
            )
        age_s = headers.get("ringward-staleness")
        if age_s and not self.deviations.is_stale:
            self.deviations.is_stale = True
            _log.warning(
                f"{self.address} gave a stale answer, which may miss the writes of the last {age_s} s;"
                " its service.max_staleness or service.max_outage_staleness allows that"
            )


@contextmanager
def connected(access: NodeAccess, *, waits_if_busy: bool = True) -> Iterator[NodeClient]:
    """Yield a client, and close it at the end of the context.

    Nothing is sent before its first call.

    Args:
        waits_if_busy: Whether to retry, for up to the access's timeout, a call that a busy node refuses.
    """
    node = NodeClient(Channels(access), access, busy_wait_s=access.timeout_s if waits_if_busy else 0)
    try:
        yield node
    finally:
        node.close()


def _is_outcome_unknown(error: CallFailed) -> bool:
    """Return whether a write that failed may have been applied all the same."""
    if error.code is grpc.StatusCode.DEADLINE_EXCEEDED:
        return True
    # Any other failure that has a reason comes from the server, which then has written nothing.
    return isinstance(error, Unavailable) and not error.reason and not _is_unsent(str(error))
