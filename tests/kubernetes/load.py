"""Calls a release over REST in the background, and records wrong answers and failed calls."""

from __future__ import annotations

import http.client
import itertools
import json
import random
import ssl
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from threading import Event

from tests.kubernetes.api import Object
from tests.kubernetes.cluster import until
from tests.kubernetes.release import KEY, Release

SCHEMA = """
entity user {}
entity folder { relation viewer @user }
entity document {
    relation parent @folder
    permission view = parent.viewer
}
"""
_DOCUMENTS, _FOLDERS = 200, 5
_LIST_AGE_S = 0.25


class CallFailed(Exception):
    """A call got no answer, or an error."""


def post(address: str, path: str, body: Object, *, tls: ssl.SSLContext | None = None, **headers: str) -> Object:
    """Call tenant t1 at ``host:port``. Raises CallFailed."""
    headers = {"authorization": f"Bearer {KEY}", "content-type": "application/json"} | headers
    plain = http.client.HTTPConnection(address, timeout=30)
    try:
        with closing(http.client.HTTPSConnection(address, timeout=30, context=tls) if tls else plain) as connection:
            connection.request("POST", f"/v1/tenants/t1/{path}", json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read().decode()
    except (OSError, http.client.HTTPException) as error:
        raise CallFailed(f"{address} {path}: {error!r}") from error
    if response.status != 200:
        raise CallFailed(f"{address} {path}: {response.status} {text}")
    return dict(json.loads(text))


def question(document: int, user: str) -> Object:
    entity, subject = {"type": "document", "id": str(document)}, {"type": "user", "id": user}
    return {"metadata": {"depth": 20}, "entity": entity, "permission": "view", "subject": subject}


class Load:
    """Sends each call to a random ready pod, as a Service does. User ``uN`` views the documents of folder N."""

    def __init__(self, release: Release, *, is_encrypted: bool = False, selector: str | None = None) -> None:
        self._release, self._selector = release, (selector,) if selector else ()
        self._tls = ssl.create_default_context(cafile=release.cluster.folder / "ca.crt") if is_encrypted else None
        if self._tls:
            self._tls.check_hostname = False  # pods are called by address
        self._listed_at_s, self._pods = 0.0, list[Object]()
        self.right = 0
        self.wrong: list[str] = []
        self.failed: list[str] = []

    def write_data(self) -> None:
        self._post("schemas/write", {"schema": SCHEMA})
        tuples = [_tuple(f"document {n} parent folder {n % _FOLDERS}") for n in range(_DOCUMENTS)]
        tuples += [_tuple(f"folder {n} viewer user u{n}") for n in range(_FOLDERS)]
        self._post("data/write", {"metadata": {}, "tuples": tuples})

    def allows(self, document: int, user: str) -> bool:
        return bool(self._post("permissions/check", question(document, user))["can"] == "CHECK_RESULT_ALLOWED")

    @contextmanager
    def running(self) -> Iterator[None]:
        """Check, grant and revoke while the context lasts, and for some more answers before and after it."""
        stop = Event()
        with ThreadPoolExecutor() as pool:
            workers = [pool.submit(work, stop) for work in (self._read, self._read, self._write)]
            try:
                self.wait_for_answers()
                yield
                self.wait_for_answers()
            finally:
                stop.set()
        for worker in workers:
            worker.result()

    def wait_for_answers(self) -> None:
        goal = self.right + 20
        until(lambda: self.right >= goal, "checks are answered")

    def _read(self, stop: Event) -> None:
        while not stop.wait(0.1):
            document, user = random.randrange(_DOCUMENTS), random.randrange(_FOLDERS)
            with suppress(CallFailed):
                self._expect(document, f"u{user}", is_allowed=document % _FOLDERS == user)

    def _write(self, stop: Event) -> None:
        """Each check follows a write that another pod may have taken. After a failure, a new user starts over."""
        users = (f"w{number}" for number in itertools.count())
        while not stop.wait(0.2):
            user = next(users)
            granted = {"entity": {"type": "folder", "ids": ["0"]}, "subject": {"type": "user", "ids": [user]}}
            with suppress(CallFailed):
                self._expect(0, user, is_allowed=False)
                self._post("data/write", {"metadata": {}, "tuples": [_tuple(f"folder 0 viewer user {user}")]})
                self._expect(0, user, is_allowed=True)
                self._post("data/delete", {"tuple_filter": granted, "attribute_filter": {}})
                self._expect(0, user, is_allowed=False)

    def _expect(self, document: int, user: str, *, is_allowed: bool) -> None:
        if self.allows(document, user) == is_allowed:
            self.right += 1
        else:
            self.wrong.append(f"document:{document} view user:{user} should be {is_allowed}")

    def _ready_pods(self) -> list[Object]:
        """Listing them costs far more than a call, so a list is reused for a moment."""
        if (now_s := time.monotonic()) > self._listed_at_s + _LIST_AGE_S:
            self._listed_at_s, self._pods = now_s, self._release.ready_pods(*self._selector)
        return self._pods

    def _post(self, path: str, body: Object) -> Object:
        try:
            if not (pods := self._ready_pods()):
                raise CallFailed("no pod is ready")
            return post(f"{random.choice(pods)['status']['podIP']}:3476", path, body, tls=self._tls)
        except CallFailed as failure:
            self.failed.append(str(failure))
            raise


def _tuple(words: str) -> Object:
    kind, name, relation, subject_kind, subject = words.split()
    return {
        "entity": {"type": kind, "id": name},
        "relation": relation,
        "subject": {"type": subject_kind, "id": subject},
    }
