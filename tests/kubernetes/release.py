"""A Helm release in a namespace and a database of its own, and what an operator does with it."""

from __future__ import annotations

import subprocess
from contextlib import suppress
from pathlib import Path
from typing import Any

import yaml
from prometheus_client.parser import text_string_to_metric_families

from tests.kubernetes.api import ApiError, Object, collection
from tests.kubernetes.cluster import PATIENCE_S, Cluster, until
from tests.kubernetes.machines import MACHINE_RANGE, inside
from tests.support.certificates import chain_of
from tests.support.chart import CHART, RELEASE, REQUIRED, nested, values_file
from tests.support.root import as_root

KEY = "a-preshared-key-of-the-tests"
WITH_KEY = {"authn": {"method": "preshared", "presharedSecret": {"name": "ringward"}}}
"""The values that require KEY. Without a key, the tests could not reach a sidecar from outside its pod."""

NODES = "app.kubernetes.io/component=node"
RESTRICTED = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}


class Release:
    """The Secret ``ringward`` has the keys of values/three-az.yaml. Pods must meet the restricted security standard."""

    def __init__(self, cluster: Cluster, namespace: str) -> None:
        self.cluster, self.namespace = cluster, namespace
        metadata = {"name": namespace, "labels": RESTRICTED}
        cluster.api.apply("/api/v1/namespaces", {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
        cluster.postgres.execute(f'CREATE DATABASE "{namespace}"')
        self.connect_as("postgres", owner="postgres")

    def connect_as(self, user: str, *, owner: str, place: str = "") -> None:
        """Write the Secret with these users of the database. place: what follows the @ in their URIs."""
        place = place or f"{self.cluster.postgres.host}:{self.cluster.postgres.port}/{self.namespace}"
        uris = {"uri": f"postgres://{user}@{place}", "owner-uri": f"postgres://{owner}@{place}"}
        self.put_secret("ringward", {**uris, "keys": KEY, "cluster-key": "the-cluster-key-of-the-tests"})

    def put_secret(self, name: str, data: dict[str, str]) -> None:
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data}
        self.cluster.api.apply(collection("secrets", self.namespace), secret)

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
        if not any(str(flag).endswith("reuse-values") for flag in flags):
            flags = ("--values", REQUIRED, *flags)
        arguments = ("upgrade", "--install", RELEASE, chart, f"--timeout={PATIENCE_S}s", *flags, "--values", "-")
        # test_manifests.py validates all fields.
        return self.helm(*arguments, "--disable-openapi-validation", stdin=yaml.safe_dump(nested(values)))

    def roll_back(self, revision: int, *flags: str) -> None:
        done = self.helm("rollback", RELEASE, revision, f"--timeout={PATIENCE_S}s", *flags)
        assert done.returncode == 0, done.stderr

    def passes_helm_test(self) -> bool:
        return self.helm("test", RELEASE, f"--timeout={PATIENCE_S}s").returncode == 0

    def get(self, kind: str) -> list[Object]:
        return self.cluster.api.get(collection(kind, self.namespace))["items"]

    def events(self, selector: str) -> list[str]:
        path = f"/api/v1/namespaces/{self.namespace}/events?fieldSelector={selector}"
        return [event["message"] for event in self.cluster.api.get(path)["items"]]

    def pods(self, selector: str = NODES) -> list[Object]:
        """The pods that are not being deleted."""
        pods = self.cluster.api.get(f"/api/v1/namespaces/{self.namespace}/pods?labelSelector={selector}")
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

    def log(self, pod: Object, container: str = "ringward") -> str:
        """The output of a container, including its run before the last restart; empty until it has started."""
        path = f"/api/v1/namespaces/{self.namespace}/pods/{pod['metadata']['name']}/log?container={container}"
        text = ""
        for run in ("&previous=true", ""):
            with suppress(ApiError):
                text += self.cluster.api.text(path + run)
        return text

    def exit_codes(self, pod: Object) -> dict[str, int]:
        """Wait until a pod has been deleted, and return the exit code of each container."""
        status = self.cluster.api.last_state(pod)["status"]
        containers = (*status.get("initContainerStatuses", ()), *status["containerStatuses"])
        return {it["name"]: it["state"]["terminated"]["exitCode"] for it in containers}

    def execute(self, pod: Object, *command: str) -> str:
        return self.kubectl("exec", pod["metadata"]["name"], "--container=ringward", "--", *command)

    def read(self, pod: Object, path: str = "/metrics") -> str:
        """Call a pod's operations port from its own machine, which no network policy shuts out."""
        command = ("curl", "-fsS", "--noproxy", "*", f"http://{pod['status']['podIP']}:9464{path}")
        return subprocess.check_output([*inside(pod["spec"]["nodeName"]), *command], text=True)

    def metric(self, pod: Object, name: str, **labels: str) -> float:
        """The sum of a pod's samples that have these labels."""
        samples = (it for family in text_string_to_metric_families(self.read(pod)) for it in family.samples)
        return sum(it.value for it in samples if it.name == name and labels.items() <= it.labels.items())

    def add_volume(self) -> None:
        """Create a volume on the first machine, for the claim of this release."""
        as_root("mkdir", self.cluster.folder / "a1" / "lib" / self.namespace)
        machine = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["a1"]}]}
        spec = {
            "capacity": {"storage": "8Gi"},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": f"/var/lib/{self.namespace}"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [machine]}},
            "claimRef": {"namespace": self.namespace, "name": RELEASE},
        }
        metadata = {"name": self.namespace}
        volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}
        self.cluster.api.apply("/api/v1/persistentvolumes", volume)

    def three_az_network(self) -> Object:
        """The ``networkPolicy`` of values/three-az.yaml, with this cluster's database, and the tests as a client."""
        policy = yaml.safe_load(values_file("three-az").read_text())["networkPolicy"]
        policy["clients"].append({"ipBlock": {"cidr": MACHINE_RANGE}})
        (database,) = policy["egress"]["rules"]
        database["to"][0]["ipBlock"]["cidr"] = MACHINE_RANGE
        database["ports"][0]["port"] = self.cluster.postgres.port
        return policy

    def describe(self) -> str:
        """Pods, warnings and the end of each log, for the report of a failed test."""
        parts = [self.kubectl("get", "pods,jobs", "--output=wide"), *self.events("type=Warning")]
        for pod in self.pods(""):
            for name in (it["name"] for it in (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"])):
                parts += [f"--- {pod['metadata']['name']} {name}", *self.log(pod, name).splitlines()[-8:]]
        return "\n".join(parts)

    def remove(self) -> None:
        """Delete what runs or routes. Deleting the whole namespace would keep the API server busy for seconds."""
        owners = ("horizontalpodautoscalers", "deployments", "replicasets", "jobs")
        for kind in (*owners, "pods", "services", "networkpolicies", "httproutes", "grpcroutes"):
            path = collection(kind, self.namespace)
            self.cluster.api.delete(f"{path}?gracePeriodSeconds=1&propagationPolicy=Background")
