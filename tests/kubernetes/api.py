"""A small client of the Kubernetes API."""

from __future__ import annotations

import http.client
import json
import ssl
from contextlib import closing, contextmanager
from pathlib import Path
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

    def get(self, path: str) -> Object:
        """Return an object or a list. Raises OSError."""
        return dict(json.loads(self.text(path)))

    def text(self, path: str) -> str:
        with self._response(path) as response:
            return response.read().decode()

    def last_state(self, pod: Object) -> Object:
        """Wait until a pod has been deleted, and return it as it was then."""
        path = "/api/v1/watch/namespaces/{namespace}/pods/{name}?resourceVersion={resourceVersion}"
        with self._response(path.format(**pod["metadata"])) as response:
            return next(event["object"] for event in map(json.loads, response) if event["type"] == "DELETED")

    @contextmanager
    def _response(self, path: str):
        connection = http.client.HTTPSConnection(self.address, API_PORT, context=self._tls, timeout=PATIENCE_S)
        with closing(connection):
            connection.request("GET", path, headers=self._headers)
            response = connection.getresponse()
            if response.status >= 300:
                raise ApiError(f"{path}: {response.status} {response.read().decode()}")
            yield response
