"""The API server accepts what the chart renders: strictly, by the operators' schemas and the restricted standard."""

from __future__ import annotations

import subprocess
from typing import Any

import pytest

from tests.kubernetes.cluster import MARKS, Cluster
from tests.kubernetes.release import RESTRICTED
from tests.support.chart import NAMESPACE, VALUE_FILES, rendered

pytestmark = MARKS

BALANCER = {
    "externalTrafficPolicy": "Local",
    "loadBalancerClass": "example.com/balancer",
    "loadBalancerSourceRanges": ["10.0.0.0/8"],
}
EVERYTHING: dict[str, Any] = {
    "affinity__podAntiAffinity__requiredDuringSchedulingIgnoredDuringExecution": [
        {"topologyKey": "rack", "labelSelector": {"matchLabels": {"app": "database"}}}
    ],
    "affinity__nodeAffinity__requiredDuringSchedulingIgnoredDuringExecution__nodeSelectorTerms": [
        {"matchExpressions": [{"key": "pool", "operator": "Exists"}]}
    ],
    "autoscaling__callsInProgress": 50,
    "autoscaling__enabled": True,
    "autoscaling__queueWaitMilliseconds": 20,
    "cluster__membership": {"engine": "serf", "serf": {"image": "serf:0.10", "keyringSecret": {"name": "gossip"}}},
    "commonLabels": {"year": "2024"},
    "database": {"writer": {"uri": "postgres://app@w/db"}, "reader": {"uri": "postgres://app@r/db"}},
    "database__passwordSecret__name": "password",
    "database__caSecret__name": "ca",
    "deploymentAnnotations": {"a/b": "true"},
    "deploymentLabels": {"tier": "1"},
    "envFrom": [{"configMapRef": {"name": "proxy"}}],
    "extraContainers": [{"name": "logs", "image": "logs:1"}],
    "extraEnv": [{"name": "LEVEL", "value": "1"}],
    "extraInitContainers": [{"name": "setup", "image": "setup:1"}],
    "extraSidecars": [{"name": "proxy", "image": "proxy:1", "securityContext": {"runAsNonRoot": True}}],
    "extraVolumeMounts": [{"name": "more", "mountPath": "/more"}],
    "extraVolumes": [{"name": "more", "emptyDir": {}}],
    "gateway": {"parentRefs": [{"name": "g"}], "grpcHostnames": ["g.example.com"], "grpcRouteKind": "GRPCRoute"},
    "gateway__backendTLS__systemCAs": True,
    "image__digest": "sha256:" + "0" * 64,
    "image__pullSecrets": [{"name": "pull"}],
    "ingress": {
        "className": "nginx",
        "grpc": {"host": "g.example.com", "annotations": {"a.example/b": "GRPC"}, "tlsSecret": "g"},
        "http": {"host": "h.example.com"},
    },
    "migrations__annotations": {"a/b": "1"},
    "migrations__by": "job",
    "migrations__podAnnotations": {"a/b": "false"},
    "migrations__podLabels": {"a/b": "false"},
    "migrations__resources": {"limits": {"cpu": 1, "memory": "1Gi"}},
    "monitoring__serviceMonitor__enabled": True,
    "networkPolicy__clients": [{"podSelector": {}}],
    "networkPolicy__egress": {"restricted": True, "rules": [{"to": [{"ipBlock": {"cidr": "10.0.0.0/8"}}]}]},
    "networkPolicy__peers": [{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "consul"}}}],
    "nodeSelector": {"disk": "fast"},
    "podAnnotations": {"a/b": "c"},
    "podLabels": {"team": "authz"},
    "priorityClassName": "high",
    "rateLimit__redisSecret__name": "redis",
    "secretEnv": {"RINGWARD_TRACER_HEADERS": {"name": "collector", "key": "headers"}},
    "service": {"type": "LoadBalancer", "annotations": {"x/y": "z"}, "trafficDistribution": "PreferClose", **BALANCER},
    "spread": {"zones": "DoNotSchedule", "minZones": 2, "hosts": "required"},
    "sync": {"enabled": True, "tables": "tables: []", "uriSecret": {"name": "application"}, "shard": True},
    "sync__egressRules": [{"ports": [{"port": 5432}]}],
    "sync__extraSidecars": [{"name": "proxy", "image": "proxy:1"}],
    "sync__tls__secretName": "worker",
    "test": {"podAnnotations": {"a/b": "false"}, "podLabels": {"a/b": "false"}},
    "tls__public": {"enabled": True, "secretName": "given", "clientCertificates": True},
    "tolerations": [{"key": "dedicated", "operator": "Exists"}],
    "zone__from": "node",
}
"""Values that between them reach into every template."""


@pytest.fixture(scope="module", autouse=True)
def _prerequisites(cluster: Cluster) -> None:
    cluster.apply(
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE, "labels": RESTRICTED}},
        {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": "high"}, "value": 1},
    )
    cluster.kubectl("create", "serviceaccount", "ringward", "--namespace", NAMESPACE)  # a dry run does not create it


def submit(cluster: Cluster, manifests: str) -> subprocess.CompletedProcess[str]:
    flags = ("--server-side", "--dry-run=server", "--validate=strict", "--warnings-as-errors")
    return cluster.run("kubectl", "apply", *flags, "--filename", "-", stdin=manifests)


@pytest.mark.parametrize("file", VALUE_FILES)
def test_each_file_of_values_is_accepted(cluster: Cluster, file: str) -> None:
    done = submit(cluster, rendered(file).text)
    assert (done.returncode, done.stderr) == (0, "")


def test_all_values_together_are_accepted(cluster: Cluster) -> None:
    release = rendered(**EVERYTHING)
    done = submit(cluster, release.text)
    assert (done.returncode, done.stderr) == (0, "")
    assert {"BackendTLSPolicy", "GRPCRoute", "Ingress", "Job"} <= {kind for kind, _ in release.kinds_and_names()}
    assert BALANCER.items() <= release.one("Service", "ringward")["spec"].items()


@pytest.mark.parametrize(
    ("right", "wrong", "complaint"),
    [
        ("readOnlyRootFilesystem", "readOnlyRoot", "readOnlyRoot"),
        ("drop: [ALL]", "drop: [NET_RAW]", "unrestricted capabilities"),
        ("rotationPolicy: Always", "rotationPolicy: Daily", "Unsupported value"),
    ],
)
def test_a_mistake_would_be_refused(cluster: Cluster, right: str, wrong: str, complaint: str) -> None:
    done = submit(cluster, rendered("three-az").text.replace(right, wrong))
    assert done.returncode == 1
    assert complaint in done.stderr
