"""Calls a release in the background, and records wrong answers and failed calls."""

from __future__ import annotations

import http.client
import itertools
import json
import random
import socket
import ssl
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from threading import Event

import grpc

from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_ALLOWED
from ringward.proto.base.v1.service_pb2 import PermissionCheckResponse
from tests.kubernetes.api import Object
from tests.kubernetes.cluster import until
from tests.kubernetes.release import KEY, Release
from tests.support.client import check_request

SCHEMA = """
entity user {}
entity folder { relation viewer @user }
entity document {
    relation parent @folder
    permission view = parent.viewer
}
"""
_DOCUMENTS, _FOLDERS = 200, 5


class CallFailed(Exception):
    """A call got no answer, or an error."""


def post(
    address: str, path: str, body: Object, *, tls: ssl.SSLContext | None = None, tenant: str = "t1", **headers: str
) -> Object:
    """Call a tenant at ``host:port``. Raises CallFailed."""
    headers = {"authorization": f"Bearer {KEY}", "content-type": "application/json"} | headers
    plain = http.client.HTTPConnection(address, timeout=30)
    try:
        with closing(http.client.HTTPSConnection(address, timeout=30, context=tls) if tls else plain) as connection:
            connection.request("POST", f"/v1/tenants/{tenant}/{path}", json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read().decode()
    except (OSError, http.client.HTTPException) as error:
        raise CallFailed(f"{address} {path}: {error!r}") from error
    if response.status != 200:
        raise CallFailed(f"{address} {path}: {response.status} {text}")
    return dict(json.loads(text))


def channel_to(target: str, *options: tuple[str, object]) -> grpc.Channel:
    """A channel that shares no connection with others."""
    return grpc.insecure_channel(
        target, [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1), *options]
    )


def question(document: int, user: str) -> Object:
    entity, subject = {"type": "document", "id": str(document)}, {"type": "user", "id": user}
    return {"metadata": {"depth": 20}, "entity": entity, "permission": "view", "subject": subject}


class Load:
    """Calls the Service, on a new connection each time. User ``uN`` views the documents of folder N."""

    def __init__(self, release: Release, *, is_encrypted: bool = False, tenant: str = "t1") -> None:
        self._tenant = tenant
        self._tls = ssl.create_default_context(cafile=release.cluster.folder / "ca.crt") if is_encrypted else None
        if self._tls:
            self._tls.check_hostname = False  # the Service is called by address
        if "ringward" not in {it["metadata"]["name"] for it in release.get("services")}:  # a sidecar has none
            release.kubectl("expose", "deployment/ringward", "--port=3476")
        service = release.cluster.api.get(f"/api/v1/namespaces/{release.namespace}/services/ringward")
        self.host = service["spec"]["clusterIP"]
        until(self.connects, "kube-proxy knows a ready pod")
        self.right = 0
        self.wrong: list[str] = []
        self.failed: list[str] = []

    def write_schema(self) -> None:
        self._post("schemas/write", {"schema": SCHEMA})

    def write_data(self) -> None:
        self.write_schema()
        tuples = [_tuple(f"document {n} parent folder {n % _FOLDERS}") for n in range(_DOCUMENTS)]
        tuples += [_tuple(f"folder {n} viewer user u{n}") for n in range(_FOLDERS)]
        self._post("data/write", {"metadata": {}, "tuples": tuples})

    def allows(self, document: int, user: str) -> bool:
        return bool(self._post("permissions/check", question(document, user))["can"] == "CHECK_RESULT_ALLOWED")

    @contextmanager
    def running(self, *, writes: bool = True) -> Iterator[None]:
        """Check, grant and revoke while the context lasts, and for some more answers before and after it."""
        stop = Event()
        with ThreadPoolExecutor() as pool:
            workers = [
                pool.submit(work, stop) for work in (self._read, self._read, self._write if writes else self._read)
            ]
            try:
                self.wait_for_answers()
                yield
                self.wait_for_answers()
            finally:
                stop.set()
        for worker in workers:
            worker.result()

    @contextmanager
    def over_grpc(self, channels: list[grpc.Channel], *, pause_s: float, timeout_s: float = 30) -> Iterator[None]:
        """Send checks over each channel while the context lasts, and then close them."""
        stop = Event()

        def work(channel: grpc.Channel) -> None:
            with channel:
                check = channel.unary_unary("/base.v1.Permission/Check")
                while not stop.wait(pause_s):
                    document, user = random.randrange(_DOCUMENTS), random.randrange(10 * _FOLDERS)
                    asked = f"document:{document}#view@user:u{user}"
                    try:
                        raw = check(check_request(asked).SerializeToString(), timeout=timeout_s)
                    except grpc.RpcError as error:
                        self.failed.append(f"{error.code().name}: {error.details()}")
                        continue
                    is_allowed = PermissionCheckResponse.FromString(raw).can == CHECK_RESULT_ALLOWED
                    if is_allowed == (document % _FOLDERS == user):
                        self.right += 1
                    else:
                        self.wrong.append(asked)

        with ThreadPoolExecutor(len(channels)) as pool:
            workers = pool.map(work, channels)
            try:
                self.wait_for_answers()
                yield
            finally:
                stop.set()
        list(workers)

    def wait_for_answers(self) -> None:
        goal = self.right + 20
        until(lambda: self.right >= goal, "checks are answered")

    def connects(self) -> bool:
        with suppress(OSError), socket.create_connection((self.host, 3476), timeout=1):
            return True
        return False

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

    def _post(self, path: str, body: Object) -> Object:
        try:
            return post(f"{self.host}:3476", path, body, tls=self._tls, tenant=self._tenant)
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
