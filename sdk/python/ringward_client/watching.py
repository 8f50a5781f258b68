"""Implements the clients' watch, which turns the events of the change feed into commits."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import Any

import grpc

from . import encoding
from .contract import message
from .errors import CallFailed, Unavailable
from .feed import FeedEvent, FeedFollower
from .operations import Scope, new_call, read_policy, reconnection_pause
from .steps import Items, Pause, Steps, retried
from .values import Commit

log = logging.getLogger("ringward_client")

_CHANGES_PER_SLICE = 500  # how many are decoded before other tasks of the event loop may run
_OPERATIONS = (1, 2, 3)  # of FeedChange: create, delete, schedule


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
        entity_types=None if entity_types is None else encoding.names_of(entity_types, "entity_types"),
        relations=None if relations is None else encoding.names_of(relations, "relations"),
        with_schemas=schemas,
    )
    if not snap_token:
        snap_token = yield from _current_token(scope)
    request.snap_token = snap_token
    yield from _CommitFollower(scope, request, heartbeats=heartbeats).run()


class _CommitFollower(FeedFollower[Commit]):
    """Yields commits, and reconnects indefinitely."""

    def __init__(self, scope: Scope, request: Any, *, heartbeats: bool) -> None:
        super().__init__(scope, request, message("ringward.v1.FeedResponse"))
        self._heartbeats = heartbeats

    def _results_of(self, event: FeedEvent) -> Items[Commit]:
        if event.changes:
            yield [(yield from _commit_of(event.snap_token, event.changes))]
        elif event.schema_version or (self._heartbeats and event.snap_token):
            yield [Commit(event.snap_token, (), (), schema_version=event.schema_version)]

    def _on_failure(self, error: CallFailed) -> Pause:
        log.log(logging.WARNING if self._failures else logging.INFO, "resuming a watch: %s", error)
        return reconnection_pause(self._failures)

    def _on_warning(self, warning: str) -> None:
        log.warning("watch: %s", warning)

    def _on_missing_feed(self) -> bool:
        log.warning("%s has only Permify's Watch, which reports no times of relationships", self._scope.address)
        return True


def _commit_of(snap_token: str, changes: list[Any]) -> Steps[Commit]:
    facts: dict[int, list[Any]] = {operation: [] for operation in _OPERATIONS}
    for number, change in enumerate(changes, 1):
        if change.operation not in facts:
            raise CallFailed(f"a change has the unknown operation {change.operation}", grpc.StatusCode.DATA_LOSS)
        facts[change.operation].append(encoding.changed_fact_of(change))
        if number % _CHANGES_PER_SLICE == 0:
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
