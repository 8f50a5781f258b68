"""Serves the node's health over HTTP, for orchestrators and load balancers, without authentication."""

from __future__ import annotations

from collections.abc import Sequence

from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import BaseRoute, Route

from ringward.api.health import Health, NodeStatus


def health_routes(health: Health) -> Sequence[BaseRoute]:
    """Return the routes for liveness and readiness.

    ``/livez`` says that the node runs. ``/readyz``, which the contract calls ``/healthz``, says whether it takes
    requests, or why not. A degraded node takes them too, and says how old its answers are. A serving node may add a
    warning.

    A node that is not ready needs no restart, since it waits for something else. One whose event loop is blocked does
    need one, and answers neither route.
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
