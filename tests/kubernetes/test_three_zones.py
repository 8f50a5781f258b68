"""Three zones: behind a gateway, and while one is drained or lost."""

from __future__ import annotations

import ast
import asyncio
import re
from collections import Counter

import grpc
import pytest
import yaml

from ringward.proto.base.v1 import base_pb2 as base
from tests.kubernetes.api import Object
from tests.kubernetes.cluster import MARKS, until
from tests.kubernetes.load import CallFailed, Load, channel_to, post, question
from tests.kubernetes.machines import CONTROL_PLANE
from tests.kubernetes.release import KEY, NODES, Release
from tests.support.chart import CHART, tools, values_file
from tests.support.client import Client, check_request

pytestmark = MARKS

THREE_ZONES = ("--values", values_file("three-az"))
QUICK = {"shutdown__drainSeconds": 3, "size": "small"}
ONE_IN_EACH_ZONE = QUICK | {
    "database__uriSecret__name": "ringward",
    "replicas": 3,
    "shutdown__drainSeconds": 6,
    "spread": {"zones": "DoNotSchedule", "minZones": 3},
}

TRAEFIK = """
{apiVersion: v1, kind: Namespace, metadata: {name: gateways}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: traefik}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: traefik, namespace: gateways}]
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: traefik, namespace: gateways}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: traefik}
spec: {controllerName: traefik.io/gateway-controller}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: public, namespace: gateways}
spec:
  gatewayClassName: traefik
  listeners: [{name: web, port: 8000, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}]
---
apiVersion: v1
kind: Pod
metadata: {name: traefik, namespace: gateways}
spec:
  serviceAccountName: traefik
  nodeName: a1
  volumes: [{name: program, hostPath: {path: PROGRAM}}]
  containers:
    - name: traefik
      image: example/application:1
      command: [/traefik]
      volumeMounts: [{name: program, mountPath: /traefik, readOnly: true}]
      args:
        - --entrypoints.web.address=:8000
        - --providers.kubernetesgateway
        - --global.checknewversion=false
        - --log.level=WARN
      readinessProbe: {tcpSocket: {port: 8000}, periodSeconds: 2}
"""


@pytest.fixture
def gateway(release: Release) -> str:
    """The address of Traefik, which serves the Gateway that values/three-az.yaml names."""
    cluster = release.cluster
    cluster.kubectl("apply", "--filename", "-", stdin=TRAEFIK.replace("PROGRAM", str(tools() / "bin/traefik")))
    cluster.kubectl("wait", "--namespace=gateways", "--for=condition=Ready", "pod/traefik", "--timeout=300s")
    return f"{cluster.api.get('/api/v1/namespaces/gateways/pods/traefik')['status']['podIP']}:8000"


def test_three_zones_serve_through_a_gateway_and_survive_the_loss_of_one(release: Release, gateway: str) -> None:
    postgres = release.cluster.postgres
    postgres.execute((CHART / "README.md").read_text().partition("```sql\n")[2].partition("```")[0], release.namespace)
    release.connect_as("ringward_app", owner="ringward_owner")
    # A target that this load cannot reach: the test itself sets the number of pods.
    values = QUICK | {"networkPolicy": release.three_az_network(), "autoscaling__cpuPercent": 100}
    release.deploy(*THREE_ZONES, **values)
    release.issue_certificates()
    pods = release.wait_for_pods(6)
    assert zones_of(pods) == {"a": 2, "b": 2, "c": 2}
    assert all(f"is in zone {pod['spec']['nodeName'][0]}" in release.log(pod, "zone") for pod in pods)
    assert release.passes_helm_test()
    load = Load(release, is_encrypted=True)
    load.write_data()
    assert_both_protocols_pass(gateway)

    with load.running(), release.cluster.zone_cut_off("c"):
        until(lambda: release.cluster.tainted_machines() == {"c1"}, "Kubernetes has noticed")
        release.kubectl("scale", "deployment/ringward", "--replicas=7")  # as the autoscaler does
        until(lambda: sum("nodeName" in pod["spec"] for pod in release.pods()) >= 7, "a seventh pod is scheduled")
        release.deploy(*THREE_ZONES, "--wait", **values, log__level="warn")
        assert sorted(zones_of(release.wait_for_pods(7)).items()) in ([("a", 3), ("b", 4)], [("a", 4), ("b", 3)])
        assert_both_protocols_pass(gateway)
    assert (load.wrong, load.failed) == ([], []), "the client is in zone a"


def test_a_drain_fails_no_call_and_a_restart_fills_the_zone_again(release: Release) -> None:
    release.deploy("--wait", **ONE_IN_EACH_ZONE)
    load = Load(release)
    load.write_data()
    with load.running(), load.over_grpc([channel_to(f"{load.host}:3478") for _ in range(6)], pause_s=0.3):
        try:
            release.kubectl("drain", "c1", "--delete-emptydir-data", f"--pod-selector={NODES}")
        finally:
            release.kubectl("uncordon", "c1")
        assert set(zones_of(release.wait_for_pods(3))) == {"a", "b"}
        release.kubectl("rollout", "restart", "deployment/ringward")
        release.kubectl("rollout", "status", "deployment/ringward")
        assert set(zones_of(release.wait_for_pods(3))) == {"a", "b", "c"}
    assert (load.wrong, load.failed) == ([], [])


def test_a_client_with_the_readme_s_options_stops_calling_a_lost_zone(release: Release) -> None:
    release.deploy("--wait", **ONE_IN_EACH_ZONE)
    printed = re.search(r"^options = (\[.*?^])", (CHART / "README.md").read_text(), re.DOTALL | re.MULTILINE)[1]
    round_robin, *keepalive = ast.literal_eval(printed)
    target = f"dns://{CONTROL_PLANE}:53/ringward-clients.{release.namespace}.svc.cluster.local.:3478"
    advised, plain = Load(release), Load(release)
    advised.write_data()
    with (
        advised.over_grpc([channel_to(target, round_robin, *keepalive)], pause_s=0.05, timeout_s=3),
        plain.over_grpc([channel_to(target, round_robin)], pause_s=0.05, timeout_s=3),
        release.cluster.zone_cut_off("c"),
    ):
        until(release.cluster.tainted_machines, "Kubernetes has noticed")
        assert advised.failed, "it has called the lost pod"
        advised.failed.clear()
        plain.failed.clear()
        advised.wait_for_answers()
        until(lambda: plain.failed, "the client without keepalive still fails")
    assert (advised.failed, advised.wrong, plain.wrong) == ([], [], [])


def test_a_gateway_reaches_nodes_without_tls(release: Release, gateway: str) -> None:
    routes = yaml.safe_load(values_file("three-az").read_text())["gateway"]
    release.deploy("--values", values_file("one-node"), "--wait", database__engine="memory", gateway=routes, **QUICK)
    Load(release).write_data()
    assert_both_protocols_pass(gateway)
    assert len(release.get("grpcroutes")) == 1


def assert_both_protocols_pass(gateway: str) -> None:
    failures: list[Exception] = []

    def passes() -> bool:
        try:
            rest = [
                post(gateway, "permissions/check", question(1, user), host="ringward.example.com")
                for user in ("u1", "u2")
            ]
            assert [answer["can"] for answer in rest] == ["CHECK_RESULT_ALLOWED", "CHECK_RESULT_DENIED"]
            assert asyncio.run(check_by_grpc(gateway)) == base.CHECK_RESULT_ALLOWED
        except (CallFailed, grpc.RpcError) as failure:  # Traefik takes a moment to learn of routes and pods
            failures.append(failure)
            if len(failures) == 200:
                raise
            return False
        return True

    until(passes, "the gateway passes calls on")


async def check_by_grpc(gateway: str) -> int:
    options = [("grpc.default_authority", "ringward-grpc.example.com"), ("grpc.enable_http_proxy", 0)]
    async with grpc.aio.insecure_channel(gateway, options) as channel:
        client = Client(channel, authorization=f"Bearer {KEY}")
        return int((await client.call("Permission.Check", check_request("document:1#view@user:u1"))).can)


def zones_of(pods: list[Object]) -> Counter[str]:
    return Counter(pod["spec"]["nodeName"][0] for pod in pods)
