"""Serves metrics and health to operators over plain HTTP, without authentication.

It listens from the very start, so that a node that waits for its database or its cluster can be told from a dead one.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ringward.api.health import Health
from ringward.api.rest.health import health_routes
from ringward.api.settings import OperationsSettings
from ringward.transport.http.asgi import asgi_handler
from ringward.transport.http.server import HttpServer

ShowMetrics = Callable[[str], Awaitable[tuple[bytes, str]]]
"""Returns the metrics in a format that an Accept header allows, and its media type."""


class OperationsHost(HttpServer):
    """The HTTP server for metrics and health.

    Args:
        show: Renders the metrics.
    """

    def __init__(self, health: Health, show: ShowMetrics, settings: OperationsSettings) -> None:
        async def metrics(request: Request) -> Response:
            body, media_type = await show(request.headers.get("accept", ""))
            return Response(body, headers={"Content-Type": media_type})

        app = Starlette(routes=[Route("/metrics", metrics), *health_routes(health)])
        super().__init__(asgi_handler(app), host=settings.host, port=settings.port, setting="metrics.port")
