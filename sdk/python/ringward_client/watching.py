"""Follows the commits of a tenant across broken connections, as a generator of steps."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import Any

import grpc

from . import encoding
from .contract import message
from .errors import CallFailed, Unavailable, resume_token, too_old
from .operations import Scope, new_call, read_policy, reconnection_pause
from .steps import Call, Items, Pause, Receive, Steps, retried
from .values import Commit

log = logging.getLogger("ringward_client")

_CHANGES_PER_TURN = 500  # how many are decoded before other tasks of the event loop may run
_OPERATIONS = (1, 2, 3)  # of FeedChange: create, delete, schedule
_FEED = "/ringward.v1.Feed/Watch"  # its messages extend those of _WATCH
_WATCH = "/base.v1.Watch/Watch"
_IDLE_S = 45.0  # heartbeats come every 30 s. Pings miss a frozen node behind a proxy, which answers them itself


def watch(
    scope: Scope,
    snap_token: str = "",
    *,
    entity_types: Iterable[str] | None = None,
    relations: Iterable[str] | None = None,
    schemas: bool = False,
    heartbeats: bool = False,
) -> Items[Commit]:
    """Yield each commit after the snap token, once and in order.

    Without a token, the watch starts when the first iteration begins. It reconnects indefinitely, also when the token
    of a token function expires.

    Args:
        entity_types: Only changes of these types.
        relations: Only changes of these relations, and so no attributes.
        schemas: Also yield the latest schema version, at first and whenever it changes.
        heartbeats: Also yield commits without changes, whose tokens can be saved.

    Raises:
        Unavailable: Only while the watch has no snap token to resume from.
    """
    request = message("ringward.v1.FeedRequest")(
        tenant_id=scope.tenant,
        send_start=True,
        entity_types=None if entity_types is None else encoding.names_of(entity_types, "entity_types"),
        relations=None if relations is None else encoding.names_of(relations, "relations"),
        with_schemas=schemas,
    )
    if not snap_token:
        snap_token = yield from _current_token(scope)
    request.snap_token = snap_token
    yield from _ResumableWatch(scope, request, heartbeats=heartbeats).run()


class _ResumableWatch:
    """A watch that reopens its stream after failures, and keeps the token to resume from in its request."""

    def __init__(self, scope: Scope, request: Any, *, heartbeats: bool) -> None:
        self._scope = scope
        self._request = request
        self._heartbeats = heartbeats
        # Only a stream's start message confirms that the node applies filters and reports schema versions.
        self._needs_start = bool(request.entity_types or request.relations or request.with_schemas)
        self._failures = 0
        self._idle_s = _IDLE_S
        self._version = ""
        self._warned = set[str]()

    def run(self) -> Items[Commit]:
        scope = self._scope
        request = self._request
        method = _FEED
        while True:
            # Send a copy: gRPC may encode the request later, and its token changes.
            sent = type(request).FromString(request.SerializeToString())
            step = Receive(Call(method, sent, message("ringward.v1.FeedResponse"), scope.timeout_s))
            try:
                yield from self._follow(step)
                raise Unavailable(f"{scope.address} ended the stream", grpc.StatusCode.UNAVAILABLE)
            except CallFailed as error:
                lacks_feed = method == _FEED and error.code is grpc.StatusCode.UNIMPLEMENTED and not error.reason
                # An older node has only Permify's Watch. That will do unless the caller wants filters or schema
                # versions.
                if lacks_feed and not self._needs_start:
                    log.warning("%s reports no times of relationships; upgrade it if it stores any", scope.address)
                    method = _WATCH
                    continue
                request.snap_token = request.snap_token or resume_token(error)
                if not request.snap_token or not _can_resume(scope, error):
                    raise
                log.log(logging.WARNING if self._failures else logging.INFO, "resuming a watch: %s", error)
                method = _FEED
                # A huge commit may take longer than the idle timeout, so wait longer next time.
                if error.code is grpc.StatusCode.DEADLINE_EXCEEDED:
                    self._idle_s *= 2
            finally:
                step.cancel()
            yield reconnection_pause(self._failures)
            self._failures += 1

    def _follow(self, step: Receive) -> Items[Commit]:
        """Yield the commits of one stream, until it ends."""
        # Without a token the watch could not resume, so silence must not end the stream.
        step.idle_s = self._idle_s if self._request.snap_token else None
        changes: list[Any] = []
        is_confirmed = not self._needs_start
        while response := (yield step):
            is_start = response.HasField("start")
            # A node that sends no start message has ignored the filters and the request for schemas.
            is_confirmed = is_confirmed or is_start
            if not is_confirmed:
                raise too_old(self._scope.address, "filter a watch or report schema versions")
            for warning in sorted({*response.start.warnings} - self._warned):
                self._warned.add(warning)
                log.warning("watch: %s", warning)
            # An incomplete message has the token from before its transaction, so resuming repeats all of that.
            token = response.changes.snap_token
            self._request.snap_token = token
            step.idle_s = self._idle_s
            changes += response.changes.data_changes
            if response.changes.incomplete:
                continue
            version = "" if response.schema_version == self._version else response.schema_version
            self._version = version or self._version
            if changes:
                yield [(yield from _commit_of(token, changes))]
            elif version or (self._heartbeats and token):
                yield [Commit(token, (), (), schema_version=version)]
            changes = []
            # The start message does not reset the backoff: a stream may fail right after it every time.
            if not is_start:
                self._failures = 0
                self._idle_s = _IDLE_S


def _can_resume(scope: Scope, error: CallFailed) -> bool:
    if error.code is grpc.StatusCode.UNAUTHENTICATED:  # the token has expired, unless it was refused from the start
        return scope.renews_token and bool(resume_token(error))
    if error.code is grpc.StatusCode.CANCELLED:  # by a proxy, unless the client was closed
        return "RST_STREAM" in str(error)
    return isinstance(error, Unavailable)


def _commit_of(snap_token: str, changes: list[Any]) -> Steps[Commit]:
    facts: dict[int, list[Any]] = {operation: [] for operation in _OPERATIONS}
    for number, change in enumerate(changes, 1):
        if change.operation not in facts:
            raise CallFailed(f"a change has the unknown operation {change.operation}", grpc.StatusCode.DATA_LOSS)
        facts[change.operation].append(encoding.changed_fact_of(change))
        if number % _CHANGES_PER_TURN == 0:
            yield Pause(0)  # a million deletions would block the application's event loop for seconds
    return Commit(snap_token, *map(tuple, facts.values()))


def _current_token(scope: Scope) -> Steps[str]:
    """Return the token of the current state, from an empty write; empty if the key may not write."""
    call = new_call(scope, "/base.v1.Data/Write", "base.v1.DataWrite", tenant_id=scope.tenant, metadata={})
    try:
        return str((yield from retried(call, read_policy)).snap_token)
    except CallFailed as error:
        if isinstance(error, Unavailable):
            raise
        return ""
