"""Serves the files of the console at ``/console``.

They hold no data: the page calls the API with its user's key.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, RedirectResponse, Response
from starlette.routing import BaseRoute, Route

_FILES = Path(__file__).with_name("static")
_MEDIA_TYPES = {
    ".css": "text/css",
    ".html": "text/html",
    ".js": "text/javascript",
    ".svg": "image/svg+xml",
    ".txt": "text/plain",
}
_HEADERS = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; "
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'",
    "Cache-Control": "no-cache",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}


class CommandPort(NamedTuple):
    """How commands reach the node, which the console puts into those that it shows."""

    port: int
    tls: bool


def console_routes(*, is_enabled: bool, grpc: Callable[[], CommandPort | None]) -> Sequence[BaseRoute]:
    """Return the console's routes; if it is off, one route that says how to turn it on."""
    if not is_enabled:
        return (Route("/console", _say_disabled),)
    files = {path.name: path.read_bytes() for path in _FILES.iterdir() if path.suffix in _MEDIA_TYPES}
    tags = {name: f'"{sha256(content).hexdigest()[:32]}"' for name, content in files.items()}

    async def send_file(request: Request) -> Response:
        name = request.path_params.get("file", "index.html")
        if name == "grpc.json" and (listener := grpc()):
            return JSONResponse(listener._asdict(), headers=_HEADERS)
        if name not in files:
            raise HTTPException(404)
        headers = {**_HEADERS, "ETag": tags[name]}
        if request.headers.get("if-none-match") == tags[name]:
            return Response(status_code=304, headers=headers)
        return Response(files[name], headers=headers, media_type=_MEDIA_TYPES[Path(name).suffix])

    return Route("/console", send_file), Route("/console/", _drop_slash), Route("/console/{file}", send_file)


async def _drop_slash(_request: Request) -> Response:
    return RedirectResponse("../console")  # the page's links are relative, so that a proxy may add a prefix


async def _say_disabled(_request: Request) -> Response:
    return PlainTextResponse("The console is off. Set server.http.console to true to turn it on.\n", 404)
