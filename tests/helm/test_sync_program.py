"""The containers of a sync worker's pod, run as processes against a node and PostgreSQL."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, suppress
from pathlib import Path

import aiohttp
import pytest
import trustme

from tests.support.alert_rules import groups_for
from tests.support.catalogue import exported
from tests.support.certificates import Files, chain_of
from tests.support.chart import Object, Rendered, container, rendered
from tests.support.eventually import eventually, wait_until
from tests.support.patience import PATIENCE_S
from tests.support.postgres import PostgresServer, postgres_server
from tests.support.processes import free_port
from tests.support.programs import finished, node, started
from tests.support.promql import selectors

pytestmark = pytest.mark.extended

HOSTNAME = "authz.example.com"
SCHEMA = "entity user {}\nentity document { relation owner @user }"
APPLICATION = """
CREATE TABLE documents (id int PRIMARY KEY, owner text);
INSERT INTO documents VALUES (1, 'ann');
CREATE ROLE worker LOGIN;
GRANT SELECT ON documents TO worker;
"""
GRANT = "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA ringward_sync TO worker"
TABLES = """
entities: {document: documents.id}
tables:
  - {table: documents, rows: ["document:{id}#owner@user:{owner}"]}
"""
VALUES = {
    "authn": {"method": "preshared", "keysSecret": {"name": "keys"}},
    "tls__public": {"enabled": True, "secretName": "nodes", "clientCertificates": True},
    "sync": {"enabled": True, "tables": TABLES, "tenant": "t1", "compareEvery": "1s", "shard": True},
    "sync__install__uriSecret__name": "owner",
    "sync__keySecret__name": "worker",
    "sync__tls": {"hostname": HOSTNAME, "secretName": "worker"},
    "sync__uriSecret__name": "worker",
}


class WorkerPod:
    """The pod of a worker, with its volumes in a folder. Only paths and addresses differ from those in Kubernetes."""

    def __init__(self, release: Rendered, folder: Path, *, secrets: Mapping[str, Object], address: str) -> None:
        self.spec = release.one("Deployment", "ringward-sync")["spec"]["template"]["spec"]
        self._folder = folder
        self._secrets = secrets
        self._address = address
        self._port = free_port()
        for volume in self.spec["volumes"]:
            (folder / volume["name"]).mkdir(parents=True)
            for name, text in self._files_of(volume, release).items():
                (folder / volume["name"] / name).write_text(text, encoding="utf-8")

    def started(self, name: str) -> AbstractContextManager[subprocess.Popen[str]]:
        """Run a container while the context lasts."""
        spec = container(self.spec, name)
        mounts = {it["mountPath"]: str(self._folder / it["name"]) for it in spec["volumeMounts"]}
        local = mounts | {"0.0.0.0": "127.0.0.1", "9464": str(self._port), "ringward.authz.svc:3478": self._address}

        def localized(text: str) -> str:
            return re.sub(f"(?:^|(?<==))(?:{'|'.join(map(re.escape, local))})", lambda found: local[found[0]], text)

        variables = {"TMPDIR": mounts["/tmp"]}
        for it in spec["env"]:
            secret = it.get("valueFrom", {}).get("secretKeyRef")
            variables[it["name"]] = self._secrets[secret["name"]][secret["key"]] if secret else localized(it["value"])
        return started(*map(localized, spec["args"]), home=self._folder, environment=variables)

    def install(self) -> None:
        with self.started("install") as process:
            _, errors = process.communicate(timeout=PATIENCE_S)
        assert process.returncode == 0, errors

    async def get(self, path: str) -> tuple[int, str]:
        """Return the status and the body; the status is 0 while the port is closed."""
        with suppress(aiohttp.ClientConnectionError):
            async with aiohttp.request("GET", f"http://127.0.0.1:{self._port}{path}") as response:
                return response.status, await response.text()
        return 0, ""

    async def wait_for(self, path: str, status: int) -> None:
        async def has_status() -> bool:
            return (await self.get(path))[0] == status

        await eventually(has_status)

    def _files_of(self, volume: Object, release: Rendered) -> Object:
        match volume:
            case {"configMap": {"name": name}}:
                return dict(release.one("ConfigMap", name)["data"])
            case {"secret": {"secretName": name, "items": items}}:
                return {it["path"]: self._secrets[name][it["key"]] for it in items}
            case {"secret": {"secretName": name}}:
                return self._secrets[name]
        return {}


def new_key(name: str, *roles: str, home: Path) -> str:
    options = (f"--role={role}" for role in roles)
    return finished("key", "create", name, *options, "--tenant=t1", "--file=keys.yaml", home=home).stdout.strip()


@pytest.fixture
def server() -> Iterator[PostgresServer]:
    with postgres_server() as running:
        running.execute(APPLICATION)
        yield running


@pytest.fixture
def ca() -> trustme.CA:
    return trustme.CA()


@pytest.fixture
def keys(tmp_path: Path) -> dict[str, str]:
    """The keys in keys.yaml, by their names."""
    roles = {"worker": ("read", "write-data"), "test": ("check", "write-schema")}
    return {name: new_key(name, *roles[name], home=tmp_path) for name in roles}


@pytest.fixture
def connection(ca: trustme.CA, keys: Object, tmp_path: Path) -> Iterator[dict[str, str]]:
    """The options with which a command calls a node that requires keys and client certificates, and has the schema."""
    files = Files(tmp_path)
    files.write(ca.issue_cert(HOSTNAME))
    ca.cert_pem.write_to_path(files.client_ca)
    tls = (f"--grpc-tls-cert-path={files.cert}", f"--grpc-tls-key-path={files.key}")
    tls += ("--grpc-tls-enabled", f"--grpc-tls-client-ca-path={files.client_ca}")
    with node(tmp_path, "--authn-keys-file=keys.yaml", *tls) as (_, address):
        options = {"address": address, "token": keys["test"], "tls-name": HOSTNAME, "tls-ca": str(files.client_ca)}
        options |= {"tls-cert": str(files.cert), "tls-key": str(files.key)}
        (tmp_path / "schema.perm").write_text(SCHEMA, encoding="utf-8")
        written = call(options, "schema", "write", "schema.perm", home=tmp_path)
        assert written.returncode == 0, written.stderr
        yield options


def call(connection: Mapping[str, str], *arguments: str, home: Path) -> subprocess.CompletedProcess[str]:
    return finished(*arguments, *(f"--{name}={value}" for name, value in connection.items()), home=home)


async def test_a_worker_delivers_rows_and_passes_its_probes_while_it_reports_a_problem(
    ca: trustme.CA, keys: Object, connection: dict[str, str], server: PostgresServer, tmp_path: Path
) -> None:
    def is_owner(user: str) -> bool:
        return call(connection, "check", f"user:{user}", "owner", "document:1", home=tmp_path).returncode == 0

    leaf = ca.issue_cert("worker")
    certificate = {"tls.crt": chain_of(leaf).decode(), "tls.key": leaf.private_key_pem.bytes().decode()}
    secrets = {"nodes": {"ca.crt": ca.cert_pem.bytes().decode()}, "owner": {"uri": server.uri()}}
    secrets["worker"] = {"uri": server.uri().replace("postgres@", "worker@"), "key": keys["worker"], **certificate}
    pod = WorkerPod(rendered("aurora", **VALUES), tmp_path / "pod", secrets=secrets, address=connection["address"])
    probes = [it["httpGet"]["path"] for name, it in container(pod.spec, "sync").items() if name.endswith("Probe")]

    pod.install()
    server.execute(GRANT)
    with pod.started("sync") as worker:
        await pod.wait_for("/healthz", 200)
        await wait_until(lambda: is_owner("ann"))
        server.execute("UPDATE documents SET owner = 'ben'")
        await wait_until(lambda: is_owner("ben") and not is_owner("ann"))

        server.execute("ALTER TABLE documents DISABLE TRIGGER USER")
        await pod.wait_for("/healthz", 503)
        assert {(await pod.get(path))[0] for path in probes} == {200}
        _, metrics = await pod.get("/metrics")
        assert re.search(r"^ringward_sync_problems [1-9]", metrics, re.MULTILINE)
        (group,) = groups_for("ringward-sync")
        used = {it.metric for rule in group["rules"] for it in selectors(rule["expr"])}
        assert used - exported(metrics).names == {"up"}
        assert "ringward_build_info" not in metrics  # the alerts would count the worker as a node

        pod.install()  # as the next pod of a rollout does
        await pod.wait_for("/healthz", 200)
        worker.terminate()
        assert worker.wait(PATIENCE_S) == 0
