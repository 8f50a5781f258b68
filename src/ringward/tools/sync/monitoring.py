"""Holds the metrics and the problems of a worker, and serves them over HTTP."""

from __future__ import annotations

import logging
import socket
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from math import nan
from typing import Any

from prometheus_client import CONTENT_TYPE_LATEST, CollectorRegistry, Counter, Gauge, generate_latest

from ringward.tools.sync.status import SyncStatus

_log = logging.getLogger(__name__)

_STUCK_S = 300.0


class WorkerState:
    """What a worker's threads report.

    Attributes:
        status: The last that was read.
    """

    def __init__(self) -> None:
        self.registry = CollectorRegistry()
        self.status: SyncStatus | None = None
        self._problems: dict[str, Sequence[str]] = {}
        self._last_round = time.monotonic()
        counter = partial(Counter, namespace="ringward_sync", registry=self.registry)
        self.changes = counter("changes", "Relationships and attributes that this worker has changed.")
        self.drift = counter("drift", "Differences that no change of the tables explains, and that it has repaired.")
        self.failures = counter("failures", "Steps that have failed, and are retried.")
        gauge = partial(Gauge, namespace="ringward_sync", registry=self.registry)
        gauge("problems", "The number of reasons for which /healthz fails.").set_function(lambda: len(self.problems()))
        figures: Sequence[tuple[str, str, Callable[[SyncStatus], float]]] = (
            ("lag_seconds", "The age of the oldest change that is neither delivered nor refused.", lambda s: s.lag_s),
            ("undelivered_entities", "Entities with such changes.", lambda s: s.undelivered),
            ("refused_entities", "Entities with a row that is refused or withheld.", lambda s: s.refused_count),
            (
                "compared_timestamp_seconds",
                "The end of the last comparison.",
                lambda s: s.installation.compared_at or 0,
            ),
        )
        for name, explanation, read in figures:
            gauge(name, explanation).set_function(partial(self._figure, read))

    def report(self, source: str, problems: Sequence[str]) -> bool:
        """Replace the problems that a source has found, and return whether any is new. New ones are logged."""
        known = {*self.problems()}
        had_any = bool(self._problems.get(source))
        self._problems[source] = problems
        new = [each for each in problems if each not in known]
        for problem in new:
            _log.error(problem)
        if had_any and not self.problems():
            _log.info("no problem is left")
        return bool(new)

    def problems(self, *, besides: str = "") -> list[str]:
        """Return the current problems, except for those of one source."""
        by_source = self._problems.copy()
        return [*dict.fromkeys(each for source, found in by_source.items() if source != besides for each in found)]

    def record_round(self) -> None:
        """Record that a thread is about to wait for marks."""
        self._last_round = time.monotonic()

    def response(self, path: str) -> tuple[HTTPStatus, str]:
        """Return the status and the text for a probe."""
        stuck = ["no delivery has begun for minutes"] if time.monotonic() > self._last_round + _STUCK_S else []
        if path == "/livez":
            problems = stuck
        elif path == "/healthz":
            problems = [*stuck, *self.problems()] if self.status or self.problems() else ["starting"]
        else:
            return HTTPStatus.NOT_FOUND, "use /metrics, /healthz or /livez"
        return (HTTPStatus.SERVICE_UNAVAILABLE, "\n".join(problems)) if problems else (HTTPStatus.OK, "ok")

    def _figure(self, read: Callable[[SyncStatus], float]) -> float:
        return read(self.status) if self.status else nan


@contextmanager
def serving(state: WorkerState, *, host: str, port: int) -> Iterator[None]:
    """Serve the metrics and the probes during the block, or raise OSError."""

    class Handler(BaseHTTPRequestHandler):
        timeout = 10

        def do_GET(self) -> None:
            path = self.path.partition("?")[0]
            if path == "/metrics":
                self._respond(HTTPStatus.OK, generate_latest(state.registry), CONTENT_TYPE_LATEST)
            else:
                status, text = state.response(path)
                self._respond(status, f"{text}\n".encode(), "text/plain; charset=utf-8")

        def log_message(self, *_: Any) -> None:
            pass

        def _respond(self, status: HTTPStatus, body: bytes, content_type: str) -> None:
            self.send_response(status)
            self.send_header("Content-Type", content_type)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    class Server(ThreadingHTTPServer):
        address_family = socket.AF_INET6 if ":" in host else socket.AF_INET

    with Server((host, port), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.1], name="metrics", daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
