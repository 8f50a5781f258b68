"""Connects AuthZEN's five endpoints to admission, observation and the handlers of the node's RPCs."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine, Mapping
from functools import partial
from typing import Any

from ringward.api.checks.batched_call import CheckRoute
from ringward.api.checks.check_handler import CheckHandler
from ringward.api.context import ApiContext
from ringward.api.observation.observation import EdgeTransport, Observation
from ringward.api.rest.authzen.evaluations import AuthzenEvaluator, batch_of
from ringward.api.rest.authzen.exchange import (
    EVALUATION,
    EVALUATIONS,
    SEARCH_ACTION,
    SEARCH_RESOURCE,
    SEARCH_SUBJECT,
    require_access,
    tenant_of,
)
from ringward.api.rest.authzen.reader import JsonObject, check_of, object_of
from ringward.api.rest.authzen.searches import Searcher, search_of
from ringward.api.rest.calls import HttpCall, HttpCallContext
from ringward.api.rest.checks import RestChecks
from ringward.api.rest.exchange import Exchange
from ringward.model.check import CheckRequest

_SEARCHES = {SEARCH_SUBJECT: "subject", SEARCH_RESOURCE: "resource", SEARCH_ACTION: "action"}

PATHS = (EVALUATION, EVALUATIONS, *_SEARCHES)
"""The paths for the default tenant; those of other tenants begin with the tenant's id."""

_RPCS = (
    "/base.v1.Permission/Check",
    "/base.v1.Permission/BulkCheck",
    "/ringward.v1.Lookup/Subjects",
    "/base.v1.Permission/LookupSubject",
    "/base.v1.Permission/LookupEntity",
    "/base.v1.Permission/SubjectPermission",
)


def authzen_handlers(
    api: ApiContext, context: HttpCallContext
) -> Mapping[str, Callable[[Exchange], Coroutine[Any, Any, None] | None]]:
    """Return the handler of each path; empty for a host that lacks one of the RPCs behind them.

    The path also names its calls in the table of roles, in metrics and in traces.
    """
    endpoints = api.services.endpoints
    observation = api.observation
    if not all(rpc in endpoints for rpc in _RPCS):
        return {}
    handlers: list[Any] = [endpoints[rpc].handler for rpc in _RPCS]
    check, bulk_check, *lookups = handlers
    assert isinstance(check, CheckHandler)
    evaluator = AuthzenEvaluator(check, bulk_check)
    searcher = Searcher(*lookups)
    records = observation.records_of(EdgeTransport.HTTP, EVALUATION)
    return {
        EVALUATION: _BatchedEvaluations(
            CheckRoute(EVALUATION, evaluator.single, context.admission, records),
            context,
            parse=lambda body, fields: check_of(object_of(body), tenant_of(fields)),
            json_of=bytes,
            in_task=_AuthzenCall(EVALUATION, context, observation, read=check_of, answer=evaluator.answer),
        ),
        EVALUATIONS: _AuthzenCall(EVALUATIONS, context, observation, read=batch_of, answer=evaluator.answer),
        **{
            path: _AuthzenCall(
                path, context, observation, read=partial(search_of, searched=part), answer=searcher.answer
            )
            for path, part in _SEARCHES.items()
        },
    }


class _BatchedEvaluations(RestChecks):
    """Serves single evaluations without a task, as REST checks are."""

    def read(self, exchange: Exchange) -> CheckRequest:
        require_access(exchange)
        return super().read(exchange)


class _AuthzenCall[T](HttpCall):
    """Serves an endpoint in a task.

    Args:
        read: Parses a request, given its JSON and its tenant.
        answer: Returns the JSON of the response.
    """

    def __init__(
        self,
        path: str,
        context: HttpCallContext,
        observation: Observation,
        *,
        read: Callable[[JsonObject, str], T],
        answer: Callable[[T], Awaitable[bytes]],
    ) -> None:
        super().__init__(path, context, observation)
        self._read = read
        self._answer_request = answer

    async def _answer(self, exchange: Exchange) -> bytes:
        def parse(body: bytes) -> T:
            require_access(exchange)
            return self._read(object_of(body), tenant_of(exchange.path_fields))

        async with self._context.admitted(exchange, self._name, parse) as request:
            return await self._answer_request(request)
