"""Streams records of the decision log to clients."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, asynccontextmanager
from dataclasses import replace

from ringward.api.streams import STALL_TIMEOUT_S, StreamOpened
from ringward.convert import VERDICTS, time_from_proto
from ringward.decision_log.deleted_tenants import tenant_after_deletion
from ringward.decision_log.search import DecisionSearch
from ringward.model.decision_log import DecisionQuery
from ringward.model.errors import InvalidRequest, NotServed, Unavailable
from ringward.proto.ringward.v1.insight_pb2 import DecisionsRequest, DecisionsResponse
from ringward.storage.base import Storage

_HEARTBEAT_S = 30.0  # below the time after which balancers close a silent stream


class DecisionStreams:
    """Serves searches of the decision log.

    Args:
        log: None if there is no log to search.
        why_not_served: The error message for that case.
    """

    def __init__(self, log: DecisionSearch | None, why_not_served: str = "") -> None:
        self._log = log
        self._why_not_served = why_not_served
        self._is_ending = False

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Let clients follow the log while the context lasts; at its end they get Unavailable, within a second."""
        try:
            yield
        finally:
            self._is_ending = True

    async def answers(
        self, request: DecisionsRequest, storage: Storage
    ) -> AsyncGenerator[DecisionsResponse | StreamOpened]:
        """Yield the matching records, and then new ones if the request follows the log.

        An empty response is a heartbeat.

        Args:
            storage: Used to find out whether the tenant's id was deleted before.

        Raises:
            NotServed: There is no log to search.
            InvalidRequest: A time or the verdict of the request is invalid.
            Unavailable, StorageFailed: The log cannot be read, or the node is stopping.
        """
        if self._log is None:
            raise NotServed(self._why_not_served)
        query = _query(request)
        if tenant := await tenant_after_deletion(storage, query.tenant):
            query = replace(query, since=max(query.since or tenant.deleted_at, tenant.deleted_at))
        now_s = asyncio.get_running_loop().time
        if query.follows:
            yield StreamOpened(STALL_TIMEOUT_S)
        async with aclosing(self._log.search(query)) as found:
            last_sent_s = now_s()
            async for decision in found:
                if decision is not None and (tenant is None or await tenant.owns(decision)):
                    yield DecisionsResponse(decision=decision)
                elif self._is_ending:
                    raise Unavailable("the node is stopping")
                elif now_s() - last_sent_s < _HEARTBEAT_S:
                    continue
                else:
                    yield DecisionsResponse()
                last_sent_s = now_s()


def _query(request: DecisionsRequest) -> DecisionQuery:
    # Otherwise an unknown verdict would become None below, which selects all decisions.
    if request.can and request.can not in VERDICTS:
        raise InvalidRequest(f"can: expected CHECK_RESULT_ALLOWED or CHECK_RESULT_DENIED, got {request.can}")
    return DecisionQuery(
        tenant=request.tenant_id,
        since=time_from_proto(request.since) if request.HasField("since") else None,
        until=time_from_proto(request.until) if request.HasField("until") else None,
        id=request.id,
        verdict=VERDICTS.get(request.can),
        only_failed=request.failed,
        only_slow=request.slow,
        permission=request.permission,
        entity=request.entity,
        subject=request.subject,
        request_id=request.request_id,
        limit=request.limit,
        follows=request.follow,
    )
