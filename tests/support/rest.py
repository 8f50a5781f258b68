"""REST served for a test: by a whole node, or by a host over handlers of the test's own."""

from __future__ import annotations

import json
import math
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, NamedTuple

import aiohttp

from ringward.api.context import ApiContext
from ringward.api.health import Health
from ringward.api.limits.admission import AdmissionControl
from ringward.api.observation.observation import CallObserver, Observation
from ringward.api.rest.host import RestHost
from ringward.api.services import Endpoint, Rpc, Services, StreamEndpoint, UnaryEndpoint
from ringward.api.settings import DecisionLogSettings, RestSettings, WatchSettings
from ringward.model.errors import StorageFailed
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.openapi.examples import EXAMPLES
from tests.support.patience import PATIENCE_S

CHECK = "/v1/tenants/t1/permissions/check"
WATCH = "/v1/tenants/t1/watch"
CAN = {
    "metadata": {"depth": 20},
    "entity": {"type": "doc", "id": "1"},
    "permission": "view",
    "subject": {"type": "user", "id": "ann"},
}
"""A check that keeps the rules of the contract."""


class Answer(NamedTuple):
    """What came back."""

    status: int
    body: Any
    headers: Mapping[str, str]


class Rest:
    """Calls to one server; bodies are JSON."""

    def __init__(self, session: aiohttp.ClientSession, url: str) -> None:
        self.session = session
        self.url = url

    async def post(self, path: str, body: Any = None, **options: Any) -> Answer:
        return await self.call("POST", path, json={} if body is None else body, **options)

    async def call(self, method: str, path: str, **options: Any) -> Answer:
        async with self.session.request(method, self.url + path, allow_redirects=False, **options) as response:
            is_json = response.content_type == "application/json" and method != "HEAD"
            body = await response.json() if is_json else await response.text()
            return Answer(response.status, body, response.headers)


@asynccontextmanager
async def client_of(url: str) -> AsyncIterator[Rest]:
    timeout = aiohttp.ClientTimeout(total=PATIENCE_S)
    async with aiohttp.ClientSession(timeout=timeout) as session:
        yield Rest(session, url)


@asynccontextmanager
async def node_serving_all(tmp_path: Path) -> AsyncIterator[Rest]:
    """A client of a node on which no call is switched off."""
    settings = NodeSettings(
        host="127.0.0.1",
        grpc_port=0,
        grace_s=0.1,
        http=RestSettings(port=0, console=True),
        watch=WatchSettings(enabled=True),
        decisions=DecisionLogSettings(path=tmp_path / "log"),
    )
    async with open_node(settings) as node, client_of(node.rest_url) as client:
        yield client


def check_by(handler: Callable[[Any], Any]) -> Endpoint:
    """Permission.Check, answered by a function of the test."""
    method = pb.DESCRIPTOR.services_by_name["Permission"].methods_by_name["Check"]
    return UnaryEndpoint(Rpc.of(method), handler)


def watch_by(handler: Callable[[Any], Any]) -> Endpoint:
    """Watch.Watch, answered by a generator of the test."""
    method = pb.DESCRIPTOR.services_by_name["Watch"].methods_by_name["Watch"]
    return StreamEndpoint(Rpc.of(method), handler)


class Works:
    """A store that can be broken."""

    def __init__(self) -> None:
        self.is_broken = False

    async def ping(self) -> None:
        if self.is_broken:
            raise StorageFailed("disk full")


def host_of(
    *endpoints: Endpoint,
    admission: AdmissionControl | None = None,
    health: Health | None = None,
    observer: CallObserver | None = None,
    max_message_bytes: int = 10_000,
    connection_age_s: float = math.inf,
    settings: RestSettings | None = None,
    **options: Any,
) -> RestHost:
    """A host, not started yet."""
    return RestHost(
        ApiContext(
            Services({endpoint.rpc.name: endpoint for endpoint in endpoints}),
            health or Health(Works().ping),
            admission or AdmissionControl(),
            Observation(*([observer] if observer else [])),
        ),
        settings or RestSettings(port=0),
        host="127.0.0.1",
        max_message_bytes=max_message_bytes,
        connection_age_s=connection_age_s,
        **options,
    )


@asynccontextmanager
async def served(*endpoints: Endpoint, **options: Any) -> AsyncIterator[Rest]:
    """A client of a host that serves these endpoints."""
    host = host_of(*endpoints, **options)
    await host.start()
    try:
        async with client_of(host.url) as client:
            yield client
    finally:
        await host.stop(0.0)


async def own_fields(rest: Rest, path: str) -> dict[str, str]:
    """The fields of the example for a path that have to name a moment, a call or a plan of this node."""
    if path.endswith("/past"):
        return {"time": datetime.now(UTC).isoformat()}
    if path.endswith("/cascade/apply"):
        return {"plan_id": await _plan_id(rest, path.removesuffix("/apply"), EXAMPLES["ringward.v1.Cascade.Plan"])}
    tenant_path, _, undo_step = path.partition("/undo/")
    if not undo_step:
        return {}
    url = rest.url + tenant_path
    async with rest.session.post(f"{url}/history", json={"kinds": ["HISTORY_KIND_RELATIONSHIP"]}) as response:
        fields = {"request_id": (await response.json())["entries"][0]["author"]["request_id"]}
    if undo_step == "apply":
        fields["plan_id"] = await _plan_id(rest, f"{tenant_path}/undo", fields)
    return fields


async def _plan_id(rest: Rest, path: str, body: Any) -> str:
    async with rest.session.post(f"{rest.url}{path}/plan", json=body) as response:
        return json.loads((await response.text()).splitlines()[-1])["result"]["summary"]["plan_id"]
