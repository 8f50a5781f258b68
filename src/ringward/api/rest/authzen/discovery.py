"""Serves AuthZEN's discovery document, which lists the URLs of the endpoints.

Clients send their keys to these URLs, and caches share the document. So the URLs come from the configuration. Without
it the Host header is used only if it names the loopback interface; forwarding headers are never read.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route

from ringward.api.rest.authzen.exchange import (
    EVALUATION,
    EVALUATIONS,
    SEARCH_ACTION,
    SEARCH_RESOURCE,
    SEARCH_SUBJECT,
    tenant_of,
)
from ringward.model.current_call import REQUEST_ID
from ringward.model.errors import InvalidRequest

_PATH = "/.well-known/authzen-configuration"
_LOOPBACK = re.compile(r"(localhost|127\.0\.0\.1|\[::1\])(:[0-9]{1,5})?")
_ENDPOINTS = {
    "access_evaluation_endpoint": EVALUATION,
    "access_evaluations_endpoint": EVALUATIONS,
    "search_subject_endpoint": SEARCH_SUBJECT,
    "search_resource_endpoint": SEARCH_RESOURCE,
    "search_action_endpoint": SEARCH_ACTION,
}


def discovery_routes(public_url: str, *, is_encrypted: bool) -> Sequence[Route]:
    """Return the discovery routes for the default tenant and for a named one.

    They do not reveal whether a tenant exists.
    """

    def base_url(request: Request) -> str:
        path = f"/{tenant_of(tuple(request.path_params.items()))}" if request.path_params else ""
        if public_url:
            return public_url.rstrip("/") + path
        host = request.headers.get("host", "")
        if not _LOOPBACK.fullmatch(host):
            raise InvalidRequest("this node does not know its public URL; set server.http.public_url")
        return f"{'https' if is_encrypted else 'http'}://{host}{path}"

    async def describe(request: Request) -> Response:
        headers = {REQUEST_ID: request.headers[REQUEST_ID]} if REQUEST_ID in request.headers else {}
        try:
            base = base_url(request)
        except InvalidRequest as error:
            return JSONResponse(str(error), 400, headers)
        document = {"policy_decision_point": base, **{key: base + path for key, path in _ENDPOINTS.items()}}
        # A document that was built from the Host header must not be served to other clients from a cache.
        caching = "max-age=3600" if public_url else "no-store"
        return JSONResponse(document, headers={**headers, "cache-control": caching})

    return Route(_PATH, describe), Route(_PATH + "/{tenant}", describe)
