"""Runs ASGI applications on the HTTP server: health, metrics, profiles and the API's description."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from functools import partial

from starlette.datastructures import Headers
from starlette.types import ASGIApp, Message

from ringward.transport.http.request import ClientLeft, HttpHandler, HttpRequest, encode_headers


def asgi_handler(app: ASGIApp) -> HttpHandler:
    """Return a handler that runs an ASGI application.

    A response is sent only once it is complete, so it cannot be a stream.
    """
    return partial(_run, app)


async def _run(app: ASGIApp, request: HttpRequest) -> None:
    scope = {
        "type": "http",
        "asgi": {"version": "3.0", "spec_version": "2.3"},
        "http_version": "1.1",
        "method": request.method,
        "path": request.path,
        "query_string": request.query,
        "headers": [(name.encode("latin-1"), value.encode("latin-1")) for name, value in request.headers.items()],
    }
    channel = _AsgiChannel(request)
    await app(scope, channel.receive, channel.send)


class _AsgiChannel:
    def __init__(self, request: HttpRequest) -> None:
        self._request = request
        self._has_more = True
        self._start: Message = {}
        self._body: list[bytes] = []
        self._ended = asyncio.Event()
        request.on_disconnect = self._ended.set

    async def receive(self) -> Message:
        if self._has_more:
            with suppress(ClientLeft):
                body = await self._request.read()
                self._has_more = not self._request.is_complete
                return {"type": "http.request", "body": body, "more_body": self._has_more}
        if not self._request.is_disconnected:
            await self._ended.wait()
        return {"type": "http.disconnect"}

    async def send(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            self._start = message
            return
        self._body.append(message.get("body", b""))
        if message.get("more_body"):
            return
        headers = Headers(raw=list(self._start.get("headers", ())))
        status = self._start["status"]
        body = b"".join(self._body)
        self._request.respond(status, encode_headers(headers.items()), body, has_length="content-length" in headers)
        self._ended.set()
