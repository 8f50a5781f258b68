"""What the chart renders, run by the program itself."""

from __future__ import annotations

import re
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import IO

import aiohttp

from tests.support.chart import Object, Rendered, environment
from tests.support.eventually import eventually
from tests.support.patience import PATIENCE_S
from tests.support.processes import OwnProcess, free_port
from tests.support.programs import RINGWARD, start

FIELDS = {
    "metadata.labels['topology.kubernetes.io/zone']": "eu-1a",
    "status.hostIP": "10.0.0.9",
    "status.podIP": "127.0.0.1",
}

SECRETS = {
    "PGPASSWORD": "a-password-of-the-database",
    "RINGWARD_AUTHN_PRESHARED_KEYS": "a-key-that-is-long-enough,another-key-that-is-too",
    "RINGWARD_DATABASE_READER_URI": "postgres://app@reader.example/ringward",
    "RINGWARD_DATABASE_URI": "postgres://app@database.example/ringward",
    "RINGWARD_DATABASE_WRITER_URI": "postgres://app@writer.example/ringward",
    "RINGWARD_DISTRIBUTED_ADDRESS": "consul://consul.example:8500/ringward?token=secret",
    "RINGWARD_DISTRIBUTED_CLUSTER_KEY": "a-key-all-nodes-know",
    "RINGWARD_RATE_LIMIT_REDIS": "rediss://redis.example:6379/0",
    "RINGWARD_TRACER_HEADERS": "authorization:token",
}


def variables_of(container: Object) -> dict[str, str]:
    """The environment Kubernetes would give a container, with values of our own for what it would look up."""
    known: dict[str, str] = {}
    for name, variable in environment(container).items():
        match variable:
            case {"value": text}:
                known[name] = re.sub(r"\$\((\w+)\)", lambda found: known[found[1]], text)
            case {"valueFrom": {"fieldRef": {"fieldPath": field}}}:
                known[name] = FIELDS[field]
            case _:
                known[name] = SECRETS[name]
    return known


def arguments_of(container: Object, files: Path) -> list[str]:
    """What a container says to the program, with the folder of the ConfigMap where the test has it."""
    return [str(word).replace("/etc/ringward", str(files)) for word in container["args"]]


def written(release: Rendered, folder: Path) -> Path:
    """The folder with the files of the nodes' ConfigMap in it, the zone as if it had been looked up."""
    for name, text in release.files.items():
        (folder / name).write_text(text.replace("ZONE_OF_THE_MACHINE", "eu-1a"), encoding="utf-8")
    return folder


class ChartNode(OwnProcess):
    """The node of a release as a process on loopback. Only its addresses differ from those in a pod.

    Attributes:
        variables: Its environment, which a test may change before it starts.
    """

    def __init__(self, release: Rendered, folder: Path, database: str) -> None:
        folder.mkdir()
        self._container = release.node
        self._ports = {name: free_port() for name in ("grpc", "http", "peers", "operations")}
        self.address = f"127.0.0.1:{self._ports['peers']}"
        self.log = folder / "log"
        self.variables = variables_of(release.node)
        self.variables |= {name: database for name in self.variables if name.endswith("_URI")}
        self.variables["RINGWARD_DISTRIBUTED_ADVERTISE"] = self.address
        self.variables["RINGWARD_DISTRIBUTED_ADDRESS"] = f"static://{self.address}"
        ports = "--grpc-port={grpc} --http-port={http} --distributed-port={peers} --metrics-port={operations}"
        hosts = [f"--{section}-host=127.0.0.1" for section in ("server", "metrics", "distributed")]
        flags = [*hosts, *ports.format(**self._ports).split()]
        super().__init__([*arguments_of(release.node, written(release, folder)), *flags], self.log)

    def _spawn(self, **streams: IO[bytes]) -> subprocess.Popen[bytes]:
        return start(RINGWARD, *self._command, home=self.log.parent, environment=self.variables, **streams)

    def url(self, path: str, port: str = "http") -> str:
        return f"http://127.0.0.1:{self._ports[port.removeprefix('rw-')]}{path}"

    async def passes(self, probe: str) -> bool:
        """Run one of the container's probes, without its timeout."""
        with suppress(aiohttp.ClientConnectionError):
            async with aiohttp.request("GET", self.url(**self._container[probe]["httpGet"])) as response:
                return response.ok
        return False

    async def wait_for(self, probe: str) -> None:
        await eventually(lambda: self.passes(probe))

    async def post(self, path: str, body: Object) -> Object:
        """Call a route below /v1/tenants. Return the body, with the further keys ``status`` and ``is_stale``."""
        url = self.url(f"/v1/tenants/{path}")
        async with aiohttp.request("POST", url, json=body, timeout=aiohttp.ClientTimeout(PATIENCE_S)) as response:
            more = {"status": response.status, "is_stale": "ringward-staleness" in response.headers}
            return dict(await response.json()) | more

    async def write_data(self, tenant: str = "t1") -> None:
        """Make ann the only viewer of a document."""
        schema = "entity user {}\nentity document { relation viewer @user }"
        assert (await self.post(f"{tenant}/schemas/write", {"schema": schema}))["status"] == 200
        await self.grant("ann", tenant)

    async def grant(self, user: str, tenant: str = "t1") -> None:
        body = {"metadata": {}, "tuples": [_about(user) | {"relation": "viewer"}]}
        assert (await self.post(f"{tenant}/data/write", body))["status"] == 200

    async def check(self, user: str, tenant: str = "t1") -> str:
        """Return ``allowed`` or ``denied``, after ``stale`` if it is; or the HTTP status of an error."""
        body = _about(user) | {"metadata": {"depth": 20}, "permission": "viewer"}
        answer = await self.post(f"{tenant}/permissions/check", body)
        verdict = str(answer.get("can", answer["status"])).removeprefix("CHECK_RESULT_").lower()
        return f"stale {verdict}" if answer["is_stale"] else verdict


def _about(user: str) -> Object:
    return {"entity": {"type": "document", "id": "1"}, "subject": {"type": "user", "id": user}}
