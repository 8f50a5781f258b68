"""A small client of the Kubernetes API."""

from __future__ import annotations

import http.client
import json
import ssl
import time
from contextlib import closing, suppress
from pathlib import Path
from threading import Thread
from typing import Any

from tests.support.patience import PATIENCE_S

API_PORT = 6443

Object = dict[str, Any]


class ApiError(OSError):
    """The API server refused a request."""


class Api:
    """Calls the API server as its administrator. folder: holds ``ca.crt`` and ``token``."""

    def __init__(self, address: str, folder: Path) -> None:
        self.address = address
        self._tls = ssl.create_default_context(cafile=folder / "ca.crt")
        self._headers = {"authorization": f"Bearer {(folder / 'token').read_text()}"}

    def call(self, method: str, path: str, body: Object | None = None) -> Object:
        """Return the response. A PATCH is a strategic merge patch. Raises OSError."""
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        with closing(self._connect(timeout_s=PATIENCE_S)) as connection:
            connection.request(method, path, body and json.dumps(body), self._headers | {"content-type": kind})
            response = connection.getresponse()
            text = response.read()
        if response.status >= 300:
            raise ApiError(f"{method} {path}: {response.status} {text.decode()}")
        return dict(json.loads(text))

    def watch(self, path: str) -> dict[tuple[str, str], Object]:
        """Return the objects of a collection by namespace and name. A thread keeps them up to date."""
        objects: dict[tuple[str, str], Object] = {}
        Thread(target=self._follow, args=(path, objects), daemon=True).start()
        return objects

    def _follow(self, path: str, objects: dict[tuple[str, str], Object]) -> None:
        while True:
            with suppress(OSError, http.client.HTTPException), closing(self._connect(timeout_s=None)) as connection:
                listed = self.call("GET", path)
                current = {_key(item): item for item in listed["items"]}
                objects.update(current)
                for key in objects.keys() - current.keys():
                    del objects[key]
                since = listed["metadata"]["resourceVersion"]
                connection.request("GET", f"{path}?watch=true&resourceVersion={since}", headers=self._headers)
                for event in map(json.loads, connection.getresponse()):
                    if event.get("type") == "DELETED":
                        del objects[_key(event["object"])]
                    elif event.get("type") in ("ADDED", "MODIFIED"):
                        objects[_key(event["object"])] = event["object"]
            time.sleep(0.5)

    def _connect(self, *, timeout_s: float | None) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection(self.address, API_PORT, context=self._tls, timeout=timeout_s)


def _key(item: Object) -> tuple[str, str]:
    return item["metadata"].get("namespace", ""), item["metadata"]["name"]
