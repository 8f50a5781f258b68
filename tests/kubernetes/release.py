"""A Helm release in a namespace and a database of its own, and what an operator does with it."""

from __future__ import annotations

import http.client
import json
import subprocess
from contextlib import closing
from pathlib import Path
from typing import Any

import yaml

from tests.kubernetes.api import Object
from tests.kubernetes.cluster import PATIENCE_S, Cluster, until
from tests.support.certificates import chain_of
from tests.support.chart import CHART, RELEASE, nested

KEY = "a-preshared-key-of-the-tests"
NODES = "app.kubernetes.io/component=node"
RESTRICTED = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}


class Release:
    """The Secret ``ringward`` has the keys of values/three-az.yaml. Pods must meet the restricted security standard."""

    def __init__(self, cluster: Cluster, namespace: str) -> None:
        self.cluster, self.namespace = cluster, namespace
        cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace, "labels": RESTRICTED}})
        cluster.postgres.execute(f'CREATE DATABASE "{namespace}"')
        self.connect_as("postgres", owner="postgres")

    def connect_as(self, user: str, *, owner: str, place: str = "") -> None:
        """Write the Secret with these users of the database. place: what follows the @ in their URIs."""
        place = place or f"{self.cluster.postgres.host}:{self.cluster.postgres.port}/{self.namespace}"
        uris = {"uri": f"postgres://{user}@{place}", "owner-uri": f"postgres://{owner}@{place}"}
        self.put_secret("ringward", {**uris, "keys": KEY, "cluster-key": "the-cluster-key-of-the-tests"})

    def put_secret(self, name: str, data: dict[str, str]) -> None:
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data}
        self.cluster.apply(secret, namespace=self.namespace)

    def issue_certificates(self) -> None:
        """Do the work of cert-manager: write the Secret of each Certificate."""
        for spec in (it["spec"] for it in self.get("certificates") if "dnsNames" in it["spec"]):
            leaf = self.cluster.ca.issue_cert(*spec["dnsNames"])
            files = {"tls.crt": chain_of(leaf), "tls.key": leaf.private_key_pem.bytes()}
            files["ca.crt"] = self.cluster.ca.cert_pem.bytes()
            self.put_secret(spec["secretName"], {name: content.decode() for name, content in files.items()})

    def helm(self, *arguments: object, stdin: str = "") -> subprocess.CompletedProcess[str]:
        return self.cluster.run("helm", "--namespace", self.namespace, *arguments, stdin=stdin)

    def kubectl(self, *arguments: object) -> str:
        return self.cluster.kubectl("--namespace", self.namespace, *arguments)

    def deploy(self, *flags: object, chart: Path = CHART, **values: Any) -> str:
        """Install or upgrade, and return Helm's notes. In the names of values, ``__`` stands for a dot."""
        done = self.try_deploy(*flags, chart=chart, **values)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def try_deploy(self, *flags: object, chart: Path = CHART, **values: Any) -> subprocess.CompletedProcess[str]:
        arguments = ("upgrade", "--install", RELEASE, chart, f"--timeout={PATIENCE_S}s", *flags, "--values", "-")
        return self.helm(*arguments, stdin=yaml.safe_dump(nested(values)))

    def roll_back(self, revision: int, *flags: str) -> None:
        done = self.helm("rollback", RELEASE, revision, f"--timeout={PATIENCE_S}s", *flags)
        assert done.returncode == 0, done.stderr

    def passes_helm_test(self) -> bool:
        return self.helm("test", RELEASE, f"--timeout={PATIENCE_S}s").returncode == 0

    def get(self, kind: str) -> list[Object]:
        return list(json.loads(self.kubectl("get", kind, "--output=json"))["items"])

    def events(self, selector: str) -> list[str]:
        path = f"/api/v1/namespaces/{self.namespace}/events?fieldSelector={selector}"
        return [event["message"] for event in self.cluster.api.call("GET", path)["items"]]

    def pods(self, selector: str = NODES) -> list[Object]:
        """The pods that are not being deleted."""
        pods = self.cluster.api.call("GET", f"/api/v1/namespaces/{self.namespace}/pods?labelSelector={selector}")
        return [pod for pod in pods["items"] if "deletionTimestamp" not in pod["metadata"]]

    def ready_pods(self, selector: str = NODES) -> list[Object]:
        def is_ready(pod: Object) -> bool:
            return any((it["type"], it["status"]) == ("Ready", "True") for it in pod["status"].get("conditions", ()))

        return [pod for pod in self.pods(selector) if is_ready(pod)]

    def wait_for_pods(self, count: int, selector: str = NODES) -> list[Object]:
        """Return the pods once there are that many, and all are ready."""
        return until(
            lambda: pods if len(pods := self.ready_pods(selector)) == count == len(self.pods(selector)) else [],
            f"{count} pods are ready",
        )

    def output(self, pod: Object, file: str) -> str:
        """``CONTAINER.log``, or ``CONTAINER.exit`` with the exit code once the pod has stopped; empty until then."""
        found = (self.cluster.folder / "pods" / self.namespace).glob(f"{pod['metadata']['name']}.*/{file}")
        return "".join(path.read_text() for path in found)

    def metrics(self, pod: Object) -> str:
        """What Prometheus would read from a pod."""
        with closing(http.client.HTTPConnection(pod["status"]["podIP"], 9464, timeout=PATIENCE_S)) as connection:
            connection.request("GET", "/metrics")
            return connection.getresponse().read().decode()

    def describe(self) -> str:
        """Pods, warnings and the end of each log, for the report of a failed test."""
        parts = [self.kubectl("get", "pods,jobs", "--output=wide"), *self.events("type=Warning")]
        for log in sorted((self.cluster.folder / "pods" / self.namespace).glob("*/*.log")):
            parts += [f"--- {log.parent.name} {log.name}", *log.read_text().splitlines()[-8:]]
        return "\n".join(parts)

    def remove(self) -> None:
        """Delete the namespace, and wait until no pod runs."""
        self.kubectl("delete", "namespace", self.namespace, "--wait=false")
        until(
            lambda: not self.cluster.api.call("GET", f"/api/v1/namespaces/{self.namespace}/pods")["items"], "pods end"
        )
