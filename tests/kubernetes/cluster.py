"""A Kubernetes cluster for tests: a control plane, one machine with a kubelet in each of three zones, and PostgreSQL.

Services, DNS, network policies, limits and autoscaling by CPU all work. No operator runs.
"""

from __future__ import annotations

import os
import secrets
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest
import trustme
import yaml

from tests.kubernetes.api import API_PORT, Api, Object
from tests.kubernetes.images import PREVIOUS, write_images
from tests.kubernetes.machines import API_SERVICE, CONTROL_PLANE, MACHINES, WHOLE_RANGE, inside, plug, running_machines
from tests.support.certificates import chain_of
from tests.support.chart import tools
from tests.support.patience import PATIENCE_S
from tests.support.postgres import PostgresServer, postgres_server
from tests.support.releases import source_of
from tests.support.root import as_root

MARKS = [pytest.mark.extended, pytest.mark.alone, pytest.mark.timeout(2400)]  # the first test may build the image

_METRICS_API = """
{apiVersion: v1, kind: Service, metadata: {name: metrics}, spec: {type: ExternalName, externalName: 127.0.0.1}}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1beta1.metrics.k8s.io}
spec:
  service: {name: metrics, namespace: default}
  group: metrics.k8s.io
  version: v1beta1
  insecureSkipTLSVerify: true
  groupPriorityMinimum: 100
  versionPriority: 100
"""


@dataclass(frozen=True)
class Cluster:
    """ca: signs the certificates of the API server and of PostgreSQL."""

    folder: Path
    api: Api
    ca: trustme.CA
    postgres: PostgresServer

    @property
    def previous_chart(self) -> Path:
        """The chart of the previous release. Its program is the image ``ringward:previous``."""
        return source_of(PREVIOUS) / "helm" / "ringward"

    def run(self, program: str, *arguments: object, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Run ``helm`` or ``kubectl`` against this cluster, without the user's own settings."""
        environment = {"KUBECONFIG": str(self.folder / "kubeconfig"), "HOME": str(self.folder), "GOGC": "off"}
        command = [str(tools() / "bin" / program), *map(str, arguments)]
        return subprocess.run(command, input=stdin, env=environment, capture_output=True, text=True, check=False)

    def kubectl(self, *arguments: object, stdin: str = "") -> str:
        """Return the output of a command that has to succeed."""
        done = self.run("kubectl", *arguments, stdin=stdin)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def apply(self, *objects: Object, namespace: str = "default") -> None:
        self.kubectl(
            "apply", "--validate=false", "--namespace", namespace, "--filename", "-", stdin=yaml.safe_dump_all(objects)
        )

    @contextmanager
    def zone_cut_off(self, zone: str) -> Iterator[None]:
        """The machine of a zone loses its network while the context lasts."""
        plug(f"{zone}1", is_connected=False)
        try:
            yield
        finally:
            plug(f"{zone}1", is_connected=True)
            until(lambda: not self.tainted_machines(), "the zone is back")

    def tainted_machines(self) -> set[str]:
        machines = self.api.get("/api/v1/nodes")["items"]
        return {it["metadata"]["name"] for it in machines if it["spec"].get("taints")}


def until[T](claim: Callable[[], T], what: str) -> T:
    """Return the first true result of a claim."""
    deadline = time.monotonic() + PATIENCE_S
    while not (result := claim()):
        assert time.monotonic() < deadline, f"still waiting until {what}"
        time.sleep(0.3)
    return result


@contextmanager
def running_cluster() -> Iterator[Cluster]:
    """Run a new cluster while the context lasts. Raises RootNeeded."""
    with ExitStack() as stack:
        folder = Path(tempfile.mkdtemp(prefix="ringward-kubernetes-", dir="/var/tmp"))
        stack.callback(as_root, "rm", "-rf", "--one-file-system", folder)
        ca = _write_credentials(folder, CONTROL_PLANE)
        write_images(folder / "images.tar")
        processes = stack.enter_context(running_machines(folder))
        postgres = stack.enter_context(postgres_for_pods())
        _offer_tls(postgres, ca.issue_cert(CONTROL_PLANE))
        api = Api(CONTROL_PLANE, folder)
        cluster = Cluster(folder, api, ca, postgres)

        def machines_are_ready() -> bool:
            assert all(each.poll() is None for each in processes), "a machine did not start; see the captured stderr"
            with suppress(OSError):  # the API server starts too
                states = [it for node in api.get("/api/v1/nodes")["items"] for it in node["status"]["conditions"]]
                return sum((it["type"], it["status"]) == ("Ready", "True") for it in states) == len(MACHINES)
            return False

        until(machines_are_ready, "the machines are ready")
        cluster.kubectl("create", "--filename", tools() / "crds")
        cluster.apply(*yaml.safe_load_all(_METRICS_API))
        cluster.kubectl("wait", "--for=condition=Established", "crd", "--all", f"--timeout={PATIENCE_S}s")
        cluster.kubectl("wait", "--for=condition=Available", "apiservice", "--all", f"--timeout={PATIENCE_S}s")
        yield cluster


@contextmanager
def postgres_for_pods() -> Iterator[PostgresServer]:
    """Run a server beside the control plane."""
    as_caller = ("setpriv", f"--reuid={os.getuid()}", f"--regid={os.getgid()}", "--clear-groups")
    with postgres_server(host=CONTROL_PLANE, through=(*inside(), *as_caller), synchronous_commit="on") as server:
        with (server.folder / "data" / "pg_hba.conf").open("a") as rules:
            rules.write(f"host all,replication all {WHOLE_RANGE} trust\n")
        server.execute("SELECT pg_reload_conf()")
        yield server


def _write_credentials(folder: Path, address: str) -> trustme.CA:
    ca, token = trustme.CA(), secrets.token_hex(16)
    leaf = ca.issue_cert(address, API_SERVICE, common_name="api")
    ca.cert_pem.write_to_path(folder / "ca.crt")
    (folder / "api.crt").write_bytes(chain_of(leaf))
    leaf.private_key_pem.write_to_path(folder / "api.key")
    (folder / "token").write_text(token)
    (folder / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    server = {"server": f"https://{address}:{API_PORT}", "certificate-authority": str(folder / "ca.crt")}
    config = {
        "clusters": [{"name": "test", "cluster": server}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    }
    (folder / "kubeconfig").touch(mode=0o600)
    (folder / "kubeconfig").write_text(yaml.safe_dump(config))
    return ca


def _offer_tls(postgres: PostgresServer, leaf: trustme.LeafCert) -> None:
    data = postgres.folder / "data"
    (data / "server.crt").write_bytes(chain_of(leaf))
    leaf.private_key_pem.write_to_path(data / "server.key")
    (data / "server.key").chmod(0o600)
    os.chown(data / "server.key", data.stat().st_uid, data.stat().st_gid)
    postgres.configure(ssl="on")
    postgres.execute("SELECT pg_reload_conf()")
