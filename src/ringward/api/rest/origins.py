"""Decides which web pages may call the REST API, and gives their browsers the CORS headers.

CORS alone protects nothing here. A browser sends a POST of ``text/plain`` from any page without a preflight, and only
hides the response. So a request whose ``Origin`` is neither listed nor the node's own is refused before it runs.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from ipaddress import ip_address
from urllib.parse import urlsplit

from starlette.datastructures import Headers
from starlette.middleware.cors import CORSMiddleware
from starlette.responses import Response
from starlette.types import ASGIApp

from ringward.api.settings import RestSettings
from ringward.transport.http.request import encode_headers

_METHODS = ("GET", "POST", "HEAD", "PATCH", "DELETE", "PUT")
_DEFAULT_PORTS = {"http": ":80", "https": ":443"}
_VARY = b"vary: Origin\r\n"


class Origins(CORSMiddleware):
    """The origins that may call: the node's own, and the listed ones.

    In the list, ``*`` means all origins, and ``https://*.example.com`` any subdomain. A page of a named origin may send
    cookies and client certificates. With ``*`` the response allows credentials too, as the contract does, but browsers
    ignore that unless the origin is named. Echoing any origin would lend the user's credentials to every page. Bearer
    tokens are unaffected: a page that has one may send it.
    """

    def __init__(self, app: ASGIApp, settings: RestSettings, *, asks_for_tokens: bool) -> None:
        origins = settings.cors_origins
        is_open = "*" in origins
        wildcard_patterns = [] if is_open else [_pattern(origin) for origin in origins if "*" in origin]
        super().__init__(
            app,
            allow_origins=origins,
            allow_origin_regex="|".join(wildcard_patterns) or None,
            allow_methods=_METHODS,
            allow_headers=settings.cors_headers,
            allow_credentials=not is_open,
            expose_headers=(
                "Retry-After",
                "Ringward-Staleness",
                "Ringward-Snap-Token",
                "Ringward-Batch-Size",
                "Ringward-Warning",
            ),
        )
        for own_headers in (self.simple_headers, self.preflight_headers):
            own_headers["Access-Control-Allow-Credentials"] = "true"
        self._public_origin = _origin_of(settings.public_url) if settings.public_url else None
        self._asks_for_tokens = asks_for_tokens

    def reason_to_refuse(self, origin: str, headers: Mapping[str, str]) -> str:
        """Return why a request with this ``Origin`` and these headers must be refused; empty if it may run."""
        if origin == self._public_origin or self.is_allowed_origin(origin):
            return ""
        refusal = f"pages of the origin {origin[:200]!r} may not call this node"
        remedy = "to allow them, add the origin to server.http.cors_allowed_origins"
        authority = origin.partition("://")[2]
        # A proxy may replace the Host header. Browsers send Sec-Fetch-Site only to HTTPS and to loopback.
        if authority != headers.get("host", "").lower() and headers.get("sec-fetch-site") != "same-origin":
            return f"{refusal}; {remedy}"
        # The owner of any other name can point it at this node once the browser has loaded a page (DNS rebinding).
        # Such a page gains nothing if it needs a token.
        if self._asks_for_tokens or _is_fixed_host(authority):
            return ""
        return f"{refusal}; if the node is served under that name, set server.http.public_url; {remedy}"

    def response_headers(self, origin: str | None) -> bytes:
        """Return the encoded headers that this middleware would add to a response."""
        if origin is None:
            return _VARY
        headers = self.simple_headers
        if not self.allow_all_origins and self.is_allowed_origin(origin):
            headers = {**headers, "Access-Control-Allow-Origin": origin}
        return encode_headers(headers.items()) + _VARY

    def preflight_response(self, request_headers: Headers) -> Response:
        """Return what is allowed, always with status 204: the browser itself refuses a request that does not match."""
        given = super().preflight_response(request_headers).headers
        about_the_body = {"content-length", "content-type"}
        return Response(status_code=204, headers={name: given[name] for name in given if name not in about_the_body})


def _pattern(origin: str) -> str:
    return re.escape(origin).replace(r"\*", "[a-zA-Z0-9.-]*")


def _origin_of(url: str) -> str:
    """Return the origin of a URL as browsers write it: in lower case, and without a default port."""
    parts = urlsplit(url.lower())
    return f"{parts.scheme}://{parts.netloc.removesuffix(_DEFAULT_PORTS[parts.scheme])}"


def _is_fixed_host(authority: str) -> bool:
    """Return whether ``host:port`` names localhost or an IP address, which no DNS server can redirect."""
    try:
        host = urlsplit(f"//{authority}").hostname or ""
        return host == "localhost" or bool(ip_address(host))
    except ValueError:
        return False
