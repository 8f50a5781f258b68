"""Serves the node's health over HTTP, for orchestrators and load balancers, without authentication."""

from __future__ import annotations

from collections.abc import Sequence

from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import BaseRoute, Route

from ringward.api.health import Health, NodeStatus


def health_routes(health: Health) -> Sequence[BaseRoute]:
    """``/livez``: the node runs. ``/readyz``, and ``/healthz`` as the contract calls it: it takes requests, or why not.

    A node that is degraded takes them too, and says how old its answers are. One that takes them may have a warning.

    A node that is not ready needs no restart: what it waits for is elsewhere. One whose event loop stands still does,
    and answers neither.
    """

    async def live(_request: Request) -> Response:
        return JSONResponse({"status": "ALIVE"})

    async def ready(_request: Request) -> Response:
        standing = await health.standing()
        if standing is NodeStatus.SERVING:
            return JSONResponse({"status": "SERVING"} | ({"warning": health.warning} if health.warning else {}))
        if standing is NodeStatus.DEGRADED:
            age_s = round(health.staleness_s or 0.0, 3)
            reason = health.describe(NodeStatus.UNREACHABLE)
            return JSONResponse({"status": "DEGRADED", "reason": reason, "staleness_s": age_s})
        return JSONResponse({"status": "NOT_SERVING", "reason": health.describe(standing)}, 503)

    return (Route("/livez", live), Route("/readyz", ready), Route("/healthz", ready))
