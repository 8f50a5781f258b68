"""Serves profiles of the node at ``/debug/pprof/``.

A client sends the token as ``Authorization: Bearer`` or as the password of any user, as ``go tool pprof`` does. Without
a configured token only this machine can connect, and the Host header must be localhost, so that no web page in its
browsers can. One profile is made at a time, for a bounded time, and abandoned when its client leaves.
"""

from __future__ import annotations

import asyncio
import base64
import hmac
import sys
import tracemalloc
from collections.abc import Awaitable, Callable
from contextlib import suppress

from starlette.applications import Starlette
from starlette.datastructures import Headers
from starlette.middleware import Middleware
from starlette.middleware.trustedhost import TrustedHostMiddleware
from starlette.requests import Request
from starlette.responses import HTMLResponse, PlainTextResponse, RedirectResponse, Response
from starlette.routing import Route
from starlette.types import ASGIApp, Receive, Scope, Send

from ringward.api.operations import profiles
from ringward.api.settings import ProfilerSettings
from ringward.transport.addresses import LOOPBACK
from ringward.transport.http.asgi import asgi_handler
from ringward.transport.http.server import HttpServer

MAX_S = 120
_SECONDS = {str(seconds): seconds for seconds in range(1, MAX_S + 1)}  # int() raises for thousands of digits
_NAMES_OF_LOOPBACK = ("127.0.0.1", "localhost")
_INDEX = """<!doctype html><meta charset="utf-8"><title>profiles</title>
<h1>Profiles of this node</h1>
<p>Give them to <code>go tool pprof</code>, or to <a href="https://www.speedscope.app">speedscope</a>, which reads pprof
too. <code>seconds</code> may be 1 to 120; one is made at a time.</p>
<ul>
<li><a href="profile?seconds=10">profile?seconds=10</a>: where the event loop spends its time (pprof); with
<a href="profile?seconds=10&amp;format=speedscope">format=speedscope</a> in the order of time, with
<a href="profile?seconds=10&amp;format=text">format=text</a> for people</li>
<li><a href="heap?seconds=10">heap?seconds=10</a>: memory taken meanwhile and still held, by where it was taken (pprof);
makes the node slower</li>
<li><a href="tasks">tasks</a>: what tasks wait for, and where threads are</li>
<li><a href="cmdline">cmdline</a>: the command, without values</li>
</ul>
"""

_FORMATS: dict[str, tuple[Callable[..., bytes | str], str, str]] = {
    "pprof": (profiles.cpu_as_pprof, "application/octet-stream", "profile.pb.gz"),
    "speedscope": (profiles.cpu_as_speedscope, "application/json", "profile.speedscope.json"),
    "text": (profiles.cpu_as_text, "text/plain; charset=utf-8", ""),
}

MakeProfile = Callable[[Request, int], Awaitable[Response]]


class ProfilerHost(HttpServer):
    """The HTTP server for profiles."""

    def __init__(self, settings: ProfilerSettings, *, host: str) -> None:
        self._making = asyncio.Lock()
        self._is_over = asyncio.Event()
        guards = (
            [Middleware(TokenGuard, settings.token)]
            if settings.token
            else [Middleware(TrustedHostMiddleware, allowed_hosts=_NAMES_OF_LOOPBACK)]
        )
        app = Starlette(
            routes=[
                Route("/debug/pprof", _redirect_to_index),
                Route("/debug/pprof/", _show_index),
                Route("/debug/pprof/cmdline", _show_command),
                Route("/debug/pprof/tasks", _show_tasks),
                Route("/debug/pprof/profile", self._one_at_a_time(30, self._profile)),
                Route("/debug/pprof/heap", self._one_at_a_time(10, self._heap)),
            ],
            middleware=guards,
        )
        super().__init__(
            asgi_handler(app), host=host if settings.token else LOOPBACK, port=settings.port, setting="profiler.port"
        )

    async def stop(self, grace_s: float, end_requests: Callable[[], None] = lambda: None) -> None:
        """End the running profile now, then stop; see ``HttpServer``."""
        self._is_over.set()
        await super().stop(grace_s, end_requests)

    def _one_at_a_time(self, default_s: int, make: MakeProfile) -> Callable[[Request], Awaitable[Response]]:
        async def answer(request: Request) -> Response:
            text = request.query_params.get("seconds", str(default_s))
            seconds = _SECONDS.get(text.lstrip("0"))
            if seconds is None:
                return PlainTextResponse(f"seconds: expected 1 to {MAX_S}, got {text[:20]!r}\n", 400)
            if self._making.locked():
                return PlainTextResponse("another profile is being made; try again when it is done\n", 409)
            async with self._making:
                return await make(request, seconds)

        return answer

    async def _profile(self, request: Request, seconds: int) -> Response:
        name = request.query_params.get("format", "pprof")
        if name not in _FORMATS:
            return PlainTextResponse(f"format: expected one of {', '.join(_FORMATS)}, got {name[:20]!r}\n", 400)
        form, media_type, file = _FORMATS[name]
        with profiles.sampled_stacks() as profiler:
            await self._wait(request, seconds)
        assert profiler.last_session is not None, "it has been stopped"
        return _file(await asyncio.to_thread(form, profiler.last_session), media_type, file)

    async def _heap(self, request: Request, seconds: int) -> Response:
        with profiles.traced_allocations():
            await self._wait(request, seconds)
            snapshot = tracemalloc.take_snapshot()
        body = await asyncio.to_thread(profiles.heap_as_pprof, snapshot)
        return _file(body, "application/octet-stream", "heap.pb.gz")

    async def _wait(self, request: Request, seconds: int) -> None:
        """Wait until the time is over, the client has left, or the node stops."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds), asyncio.TaskGroup() as group:
                ends = {group.create_task(_wait_for_disconnect(request)), group.create_task(self._is_over.wait())}
                await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
                for end in ends:
                    end.cancel()


async def _wait_for_disconnect(request: Request) -> None:
    while (await request.receive())["type"] != "http.disconnect":
        pass


async def _redirect_to_index(_request: Request) -> Response:
    return RedirectResponse("/debug/pprof/")


async def _show_index(_request: Request) -> Response:
    return HTMLResponse(_INDEX)


async def _show_command(_request: Request) -> Response:
    """Return the program and its flags, separated by NULs as in Go; values are left out, as they may be secrets."""
    words = [word.partition("=")[0] for word in sys.argv if word.startswith("-")]
    return PlainTextResponse("\0".join([sys.argv[0], *words]))


async def _show_tasks(_request: Request) -> Response:
    return PlainTextResponse(profiles.describe_tasks())


def _file(body: bytes | str, media_type: str, name: str) -> Response:
    headers = {"Content-Disposition": f'attachment; filename="{name}"'} if name else {}
    return Response(body, headers=headers, media_type=media_type)


class TokenGuard:
    """ASGI middleware that requires a token: ``Bearer TOKEN``, or ``Basic`` with the token as any user's password."""

    def __init__(self, app: ASGIApp, token: str) -> None:
        self._app = app
        self._token = token.encode()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass the request on to the application, or refuse it with 401."""
        shown = _token_in(Headers(scope=scope).get("authorization", ""))
        if hmac.compare_digest(shown, self._token):
            await self._app(scope, receive, send)
            return
        headers = {"WWW-Authenticate": 'Basic realm="profiles"'}
        await PlainTextResponse("show the token, as a bearer or as a password\n", 401, headers)(scope, receive, send)


def _token_in(authorization: str) -> bytes:
    """Return the token in an Authorization header, or empty bytes if it has none."""
    scheme, _, credentials = authorization.partition(" ")
    if scheme.lower() == "bearer":
        return credentials.strip().encode()
    if scheme.lower() != "basic":
        return b""
    try:
        return base64.b64decode(credentials, validate=True).partition(b":")[2]
    except ValueError:  # not Base64, or not even ASCII
        return b""
