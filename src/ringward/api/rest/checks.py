"""Brings the Check and BulkCheck calls of REST into batches."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from functools import lru_cache
from typing import Any

from ringward.api.checks.batched_call import CheckRoute, ClientCheck
from ringward.api.checks.check_handler import CheckHandler
from ringward.api.limits.admission import flow_of
from ringward.api.limits.overload import OVERLOADED
from ringward.api.limits.request_memory import SMALL_REQUEST_BYTES
from ringward.api.limits.time_limits import timed_out
from ringward.api.observation.observation import EdgeTransport, Observation, RecordedCall
from ringward.api.request_cache import MAX_CACHED_REQUEST_BYTES, RequestCache
from ringward.api.rest.calls import HttpCall, HttpCallContext, UnaryCall, parse_request
from ringward.api.rest.exchange import Exchange, PathFields
from ringward.api.rest.field_policy import check_query, warn_of_head
from ringward.api.rest.json_form import to_json
from ringward.api.services import UnaryEndpoint
from ringward.model.check import CheckRequest
from ringward.model.errors import InvalidRequest
from ringward.transport.calls import Metadata

_RESPONSES_REMEMBERED = 256  # those of Check differ only in verdict and count
_MAX_NESTED = 16  # objects and lists in a cached request: two bytes of JSON each, but a hundred of memory


class RestChecks:
    """Serves the calls of a route whose handler is a ``CheckHandler``.

    Args:
        parse: Parses and validates a body; raises AuthzError.
        json_of: Converts what the handler encodes to the body of the response.
        in_task: Serves the calls that must wait before they can be parsed.
    """

    def __init__(
        self,
        route: CheckRoute,
        context: HttpCallContext,
        *,
        parse: Callable[[bytes, PathFields], CheckRequest],
        json_of: Callable[[bytes], bytes],
        in_task: HttpCall,
    ) -> None:
        self.limits = context.limits
        self.json_of = json_of
        self._route = route
        self._in_task = in_task
        self._max_bytes = min(SMALL_REQUEST_BYTES, context.max_message_bytes)
        self._parse = parse
        self._cache = RequestCache(parse)

    @staticmethod
    def of(endpoint: UnaryEndpoint, context: HttpCallContext, observation: Observation) -> RestChecks:
        """Return the handler for the endpoint of a check."""
        rpc = endpoint.rpc.name
        handler = endpoint.handler
        assert isinstance(handler, CheckHandler)

        def parse(body: bytes, fields: PathFields) -> CheckRequest:
            request: CheckRequest = endpoint.reader.of_message(parse_request(endpoint.rpc, fields, body))[1]
            return request

        return RestChecks(
            CheckRoute(rpc, handler, context.admission, observation.records_of(EdgeTransport.HTTP, rpc)),
            context,
            parse=parse,
            json_of=lru_cache(_RESPONSES_REMEMBERED)(lambda raw: to_json(handler.response_type.FromString(raw))),
            in_task=UnaryCall(endpoint, context, observation),
        )

    def __call__(self, exchange: Exchange) -> Coroutine[Any, Any, None] | None:
        """Begin a call; return a coroutine if it must wait before it can be parsed."""
        request = exchange.request
        # Only a small, complete request of a known caller can do without a task.
        if not request.is_complete or len(request.body) > self._max_bytes or self.limits.is_over:
            return self._in_task(exchange)
        caller = self._route.admission.known_caller(request)
        if caller is None:
            return self._in_task(exchange)
        tenant = ""
        if self._route.admission.overload.is_contended:
            try:
                tenant, _, _ = flow = flow_of(self._route.rpc, caller, exchange.tenant, exchange.timeout_s())
            except InvalidRequest:
                return self._in_task(exchange)  # the task reports the bad Grpc-Timeout header
            if self._route.is_overloaded(flow, caller):
                exchange.send_refusal(OVERLOADED)
                return None
        _RestCheck(self, exchange).begin(self._route, request, caller, tenant)
        return None

    def read(self, exchange: Exchange) -> CheckRequest:
        """Parse and validate a request; small ones are cached.

        Raises InvalidRequest.
        """
        if exchange.request.query:
            check_query(exchange.request.query, is_strict=False)
        warn_of_head(self._route.rpc, exchange.request)
        body = bytes(exchange.request.body)
        fields = exchange.path_fields
        # A body near the size limit is cached only if it has few objects and lists; see _MAX_NESTED.
        is_small = len(body) <= MAX_CACHED_REQUEST_BYTES // 2 or (
            len(body) <= MAX_CACHED_REQUEST_BYTES and body.count(b"{") + body.count(b"[") <= _MAX_NESTED
        )
        return self._cache.read((body, fields), body, fields) if is_small else self._parse(body, fields)


class _RestCheck(ClientCheck):
    __slots__ = ("_checks", "_exchange", "_timer")

    def __init__(self, checks: RestChecks, exchange: Exchange) -> None:
        self._checks = checks
        self._exchange = exchange
        self._timer: asyncio.TimerHandle | None = None
        exchange.request.on_disconnect = self.cancel
        checks.limits.running.add(self)

    def _read(self) -> CheckRequest:
        return self._checks.read(self._exchange)

    def _set_deadline(self) -> None:
        timeout_s = self._exchange.timeout_s()
        if timeout_s is not None and self._timer is None:
            self._call.set_deadline(timeout_s)
            self._timer = asyncio.get_running_loop().call_later(timeout_s, self._time_out)

    def _named_tenant(self) -> str:
        return self._exchange.tenant

    def _time_out(self) -> None:
        self.cancel(timed_out())

    def _send(self, response: bytes, headers: Metadata) -> None:
        self._exchange.respond(self._checks.json_of(response), 200, headers)

    def _send_error(self, error: Exception, record: RecordedCall) -> None:
        self._exchange.refuse(error, self._route.rpc, record)

    def _release(self) -> None:
        self._exchange.request.on_disconnect = None
        self._checks.limits.running.discard(self)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
