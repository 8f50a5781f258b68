"""A small client of the Kubernetes API, for frequent calls: each run of kubectl takes a third of a second of CPU."""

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

_GROUPS = {
    "apps/v1": ("deployments", "replicasets"),
    "autoscaling/v2": ("horizontalpodautoscalers",),
    "batch/v1": ("jobs",),
    "cert-manager.io/v1": ("certificates",),
    "gateway.networking.k8s.io/v1": ("backendtlspolicies", "grpcroutes", "httproutes"),
    "networking.k8s.io/v1": ("networkpolicies",),
}


def collection(kind: str, namespace: str) -> str:
    """The path of a namespace's objects of one kind, such as ``pods``."""
    root = next((f"/apis/{group}" for group, kinds in _GROUPS.items() if kind in kinds), "/api/v1")
    return f"{root}/namespaces/{namespace}/{kind}"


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

    def apply(self, parent: str, item: Object) -> None:
        """Create or update an object in a collection."""
        path = f"{parent}/{item['metadata']['name']}?fieldManager=tests&force=true"
        with self._response(path, "PATCH", json.dumps(item)):
            pass

    def delete(self, path: str) -> None:
        with self._response(path, "DELETE"):
            pass

    def last_state(self, pod: Object) -> Object:
        """Wait until a pod has been deleted, and return it as it was then."""
        path = "/api/v1/watch/namespaces/{namespace}/pods/{name}?resourceVersion={resourceVersion}"
        with self._response(path.format(**pod["metadata"])) as response:
            return next(event["object"] for event in map(json.loads, response) if event["type"] == "DELETED")

    @contextmanager
    def _response(self, path: str, method: str = "GET", body: str | None = None):
        connection = http.client.HTTPSConnection(self.address, API_PORT, context=self._tls, timeout=PATIENCE_S)
        with closing(connection):
            content = {"content-type": "application/apply-patch+yaml"} if body else {}
            connection.request(method, path, body, self._headers | content)
            response = connection.getresponse()
            if response.status >= 300:
                raise ApiError(f"{path}: {response.status} {response.read().decode()}")
            yield response
