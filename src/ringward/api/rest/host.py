"""Serves the API as JSON over HTTP: routes, and draining when the node stops."""

from __future__ import annotations

import math
import re
import ssl
from collections.abc import Callable, Coroutine
from functools import lru_cache
from typing import Any, NamedTuple

from grpc import StatusCode
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Mount, Route, compile_path

from ringward.api.checks.check_handler import CheckHandler
from ringward.api.context import ApiContext
from ringward.api.limits.time_limits import TimeLimits
from ringward.api.rest.authzen.discovery import discovery_routes
from ringward.api.rest.authzen.exchange import DEFAULT_TENANT, AuthzenExchange
from ringward.api.rest.authzen.routes import authzen_handlers
from ringward.api.rest.calls import Binding, HttpCallContext, StreamCall, UnaryCall
from ringward.api.rest.checks import RestChecks
from ringward.api.rest.console.routes import CommandPort, console_routes
from ringward.api.rest.description import description_routes
from ringward.api.rest.exchange import RPC_HEADERS, ErrorResponse, Exchange, PathFields
from ringward.api.rest.health import health_routes
from ringward.api.rest.long_lines import LongLines
from ringward.api.rest.origins import Origins
from ringward.api.services import StreamEndpoint
from ringward.api.settings import RestSettings
from ringward.auth.roles import is_public
from ringward.transport.http.asgi import asgi_handler
from ringward.transport.http.connection import KeepAlive
from ringward.transport.http.request import HttpRequest
from ringward.transport.http.server import HttpServer
from ringward.transport.open_files import max_open_files

MAX_CONNECTIONS = 20_000
"""The limit on open connections, if the node may open enough files."""

_PATHS_REMEMBERED = 10_000
_MAX_PATH_REMEMBERED = 256  # characters
_WITHOUT_TENANT = re.compile(r"/v1/(?:tenants/+)?(.+)")

_RpcHandler = Callable[[Exchange], Coroutine[Any, Any, None] | None]


class _RpcRoute(NamedTuple):
    method: str
    pattern: re.Pattern[str]
    handler: _RpcHandler
    exchange_type: type[Exchange] = Exchange


class RestHost:
    """The REST listener, encrypted if ``ssl_context`` is given.

    ``url`` is known once it has started.

    Args:
        connection_age_s: After about this time a connection ends with its next response, as it does once the node is
            leaving.
        asks_for_tokens: Whether callers need a key or a token.
        grpc: Describes the node's gRPC listener, once that has started.
    """

    def __init__(  # noqa: PLR0913 - all but two are keywords
        self,
        api: ApiContext,
        settings: RestSettings,
        *,
        host: str,
        max_message_bytes: int,
        ssl_context: ssl.SSLContext | None = None,
        connection_age_s: float = math.inf,
        asks_for_tokens: bool = False,
        grpc: Callable[[], CommandPort | None] = lambda: None,
    ) -> None:
        self._limits = TimeLimits()
        long_lines = LongLines(api.admission.memory.max_received)
        context = HttpCallContext(api.admission, self._limits, max_message_bytes, long_lines)
        router = _HttpRouter(
            api, context, settings, is_encrypted=ssl_context is not None, asks_for_tokens=asks_for_tokens, grpc=grpc
        )
        self._server = HttpServer(
            router.handle,
            host=host,
            port=settings.port,
            ssl_context=ssl_context,
            keep_alive=KeepAlive(settings.idle_timeout_s, connection_age_s, api.health.is_leaving),
            max_connections=min(MAX_CONNECTIONS, max_open_files() // 8),  # gRPC may take three quarters
        )

    def __repr__(self) -> str:
        return f"<RestHost {self.url}>"

    @property
    def url(self) -> str:
        """Where clients on this machine reach the server, without a slash at the end."""
        return self._server.url

    async def start(self) -> None:
        """Start listening.

        Raises Unavailable, naming the address, if that is not possible.
        """
        await self._server.start()

    async def stop(self, grace_s: float) -> None:
        """Take no new calls, let running ones finish for ``grace_s`` seconds, then refuse what is left."""
        await self._server.stop(grace_s, self._limits.end_all)


class _HttpRouter:
    """Routes the calls of RPCs and AuthZEN.

    Starlette serves the rest: health, descriptions, the console, preflights and unknown paths.
    """

    def __init__(
        self,
        api: ApiContext,
        context: HttpCallContext,
        settings: RestSettings,
        *,
        is_encrypted: bool,
        asks_for_tokens: bool,
        grpc: Callable[[], CommandPort | None],
    ) -> None:
        self._routes: list[_RpcRoute] = []
        for endpoint in api.services.endpoints.values():
            binding = Binding.of(endpoint.rpc.descriptor)
            handler: _RpcHandler
            if isinstance(endpoint, StreamEndpoint):
                handler = StreamCall(endpoint, context, api.observation)
            elif isinstance(endpoint.handler, CheckHandler):
                handler = RestChecks.of(endpoint, context, api.observation)
            else:
                handler = UnaryCall(endpoint, context, api.observation)
            self._routes.append(_RpcRoute(binding.method, compile_path(binding.path)[0], handler))
        for path, handler in authzen_handlers(api, context).items():
            for template in (path, "/{tenant}" + path):
                self._routes.append(_RpcRoute("POST", compile_path(template)[0], handler, AuthzenExchange))
        self._match_cached = lru_cache(_PATHS_REMEMBERED)(self._match)
        discovery = discovery_routes(settings.public_url, is_encrypted=is_encrypted)
        console = console_routes(is_enabled=settings.console, grpc=grpc)
        others = (*health_routes(api.health), *description_routes(), *console, *discovery)
        app = Starlette(
            # Starlette's routes pass no admission, so only those that the table of roles marks as public are served.
            routes=[route for route in others if isinstance(route, Route | Mount) and is_public(route.path)],
            exception_handlers={HTTPException: self._refuse_path},
        )
        app.router.redirect_slashes = False
        self._origins = Origins(app, settings, asks_for_tokens=asks_for_tokens)
        self._handle_other = asgi_handler(self._origins)

    def handle(self, request: HttpRequest) -> Coroutine[Any, Any, None] | None:
        """See ``HttpHandler``."""
        origin = request.headers.get("origin")
        if origin is not None and (reason := self._origins.reason_to_refuse(origin, request.headers)):
            refusal = ErrorResponse.plain(403, StatusCode.PERMISSION_DENIED, reason)
            Exchange(request, (), self._origins.response_headers(None)).respond(refusal.body, refusal.http_status)
            return None
        match = self._match_cached if len(request.path) <= _MAX_PATH_REMEMBERED else self._match
        found = match(request.method, request.path)
        if found is None:
            return self._handle_other(request)
        route, fields = found
        return route.handler(route.exchange_type(request, fields, self._origins.response_headers(origin)))

    def _match(self, method: str, path: str) -> tuple[_RpcRoute, PathFields] | None:
        for route in self._routes:
            if route.method != method:
                continue
            if found := route.pattern.match(path):
                return route, tuple(found.groupdict().items())
        return None

    async def _refuse_path(self, request: Request, error: Exception) -> Response:
        """Return the contract's error response for a path or a method that is not served."""
        assert isinstance(error, HTTPException)
        path = request.scope["path"]
        allowed = next((route.method for route in self._routes if route.pattern.match(path)), None)
        if allowed or error.status_code == 405:
            refusal = ErrorResponse.plain(501, StatusCode.UNIMPLEMENTED, "Method Not Allowed")
        else:
            refusal = ErrorResponse.plain(
                404, StatusCode.NOT_FOUND, self._missing_tenant(request.method, path) or "Not Found"
            )
        headers = {"Allow": allowed} if allowed else error.headers or {}
        return Response(refusal.body, refusal.http_status, {**RPC_HEADERS, **headers}, "application/json")

    def _missing_tenant(self, method: str, path: str) -> str:
        """Return a message that names the right path if this one lacks only its tenant, else an empty string."""
        found = _WITHOUT_TENANT.fullmatch(path)
        if found is None:
            return ""
        example = f"/v1/tenants/{DEFAULT_TENANT}/{found[1]}"
        if self._match(method, example) is None:
            return ""
        return f"{path} names no tenant: use /v1/tenants/{{tenant_id}}/{found[1]}, such as {example}"
