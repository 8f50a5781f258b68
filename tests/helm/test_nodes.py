"""Tests the node pods: scheduling, privileges, scaling and shutdown."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import Any

import pytest

from ringward.node.settings import ClusterSettings, NodeSettings
from ringward.version import installed_version
from tests.support.chart import RELEASE, ROOT, Rendered, container, environment, rendered, tools

pytestmark = pytest.mark.extended

DATABASE: dict[str, Any] = {"database__uriSecret__name": "database"}
WITH_PODS = ("aurora", "gossip", "one-node", "three-az")


def pods(release: Rendered) -> list[dict[str, Any]]:
    """The spec of every pod of a release: nodes, jobs, tests."""
    found = [it["spec"]["template"]["spec"] for it in (*release.all("Deployment"), *release.all("Job"))]
    return [*found, *(it["spec"] for it in release.all("Pod"))]


def containers(release: Rendered) -> list[dict[str, Any]]:
    return [each for pod in pods(release) for each in (*pod.get("initContainers", ()), *pod["containers"])]


@pytest.mark.parametrize("file", WITH_PODS)
def test_every_container_is_non_root_with_a_read_only_filesystem(file: str) -> None:
    for pod in pods(rendered(file)):
        assert pod["securityContext"]["runAsNonRoot"] is True
        assert pod["securityContext"]["runAsUser"] == 10001
        assert pod["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
        assert pod["automountServiceAccountToken"] is False
        assert pod["enableServiceLinks"] is False
    for each in containers(rendered(file)):
        assert each["securityContext"] == {
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"]},
            "readOnlyRootFilesystem": True,
        }
        assert each["resources"]["requests"]
        assert "memory" in each["resources"]["limits"]
        assert "cpu" not in each["resources"]["limits"]


def test_the_user_may_be_left_to_the_cluster() -> None:
    security = rendered("one-node", runAsUser=None).pod["securityContext"]
    assert security == {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}


def test_zone_and_host_spreading_are_soft_constraints() -> None:
    pod = rendered(**DATABASE).pod
    assert pod["topologySpreadConstraints"][0]["whenUnsatisfiable"] == "ScheduleAnyway"
    (preferred,) = pod["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]
    assert preferred["podAffinityTerm"]["topologyKey"] == "kubernetes.io/hostname"
    assert "affinity" not in rendered(**DATABASE, spread__hosts="ignored").pod


@pytest.mark.parametrize("file", ["aurora", "three-az"])
def test_pod_selectors_match_only_node_pods(file: str) -> None:
    release = rendered(file)
    labels = release.one("Deployment")["spec"]["template"]["metadata"]["labels"]
    chosen = release.one("Deployment")["spec"]["selector"]["matchLabels"]
    selectors = [
        chosen,
        release.one("PodDisruptionBudget")["spec"]["selector"]["matchLabels"],
        release.one("NetworkPolicy")["spec"]["podSelector"]["matchLabels"],
        release.pod["topologySpreadConstraints"][0]["labelSelector"]["matchLabels"],
        *(service["spec"]["selector"] for service in release.all("Service")),
    ]
    assert all(selector == chosen for selector in selectors)
    assert chosen.items() <= labels.items()
    others = [it["spec"]["template"]["metadata"]["labels"] for it in release.all("Job")]
    others += [it["metadata"]["labels"] for it in release.all("Pod")]
    assert not any(chosen.items() <= each.items() for each in others)


def test_nodes_are_replaced_one_at_a_time_with_surge() -> None:
    release = rendered("three-az")
    assert release.one("PodDisruptionBudget")["spec"]["maxUnavailable"] == 1
    assert release.one("PodDisruptionBudget")["spec"]["unhealthyPodEvictionPolicy"] == "AlwaysAllow"
    assert release.one("Deployment")["spec"]["strategy"]["rollingUpdate"] == {"maxSurge": 1, "maxUnavailable": 0}


def test_two_nodes_never_share_a_volume() -> None:
    release = rendered("one-node")
    assert release.one("Deployment")["spec"]["strategy"] == {"type": "Recreate"}
    assert release.one("PersistentVolumeClaim")["metadata"]["annotations"]["helm.sh/resource-policy"] == "keep"
    assert rendered("one-node", persistence__existingClaim="mine").all("PersistentVolumeClaim") == []


def test_the_autoscaler_uses_cpu_and_calls_and_owns_the_replica_count() -> None:
    release = rendered("three-az")
    spec = release.one("HorizontalPodAutoscaler")["spec"]
    cpu, calls = spec["metrics"]
    assert cpu["resource"]["target"] == {"type": "Utilization", "averageUtilization": 60}
    assert calls["pods"]["metric"]["name"] == "ringward_concurrency_in_use"
    assert calls["pods"]["target"]["averageValue"] == "200"
    assert "replicas" not in release.one("Deployment")["spec"]
    assert rendered(**DATABASE).one("Deployment")["spec"]["replicas"] == 3
    assert len(rendered(**DATABASE, autoscaling__enabled=True).one("HorizontalPodAutoscaler")["spec"]["metrics"]) == 1


@pytest.mark.parametrize(
    ("values", "cores"),
    [
        ({"size": "small"}, 0.15),
        ({"size": "medium"}, 0.6),
        ({"size": "large"}, 0.6),
        ({"autoscaling__cpuPercent": 150}, 0.6),
        ({"resources": {"requests": {"cpu": 2}}}, 0.6),
        ({"resources": {"requests": {"cpu": "1500m"}}}, 0.6),
        ({"resources": {"requests": {"cpu": 0.5}}}, 0.3),
        ({"autoscaling__cpuPercent": 80}, 0.8),
        ({"autoscaling__cpuPercent": 95}, 0.6),
        ({"resources": {"limits": {"cpu": 4}}}, 0.6),
        ({"resources": {"requests": {"cpu": "250m"}, "limits": {"cpu": 0.5}}, "autoscaling__cpuPercent": 200}, 0.3),
        ({"resources": {"limits": {"memory": "1Gi"}}}, 0.6),
    ],
)
def test_the_autoscaler_adds_a_node_before_one_is_full(values, cores) -> None:
    release = rendered(**DATABASE, autoscaling__enabled=True, **values)
    target = release.one("HorizontalPodAutoscaler")["spec"]["metrics"][0]["resource"]["target"]
    (container,) = release.one("Deployment")["spec"]["template"]["spec"]["containers"]
    quantity = str(target.get("averageValue") or container["resources"]["requests"]["cpu"])
    of = float(quantity.removesuffix("m")) / (1000 if quantity.endswith("m") else 1)
    assert of * target.get("averageUtilization", 100) / 100 == pytest.approx(cores)


def test_the_autoscaler_can_follow_waiting_time_and_double_the_nodes() -> None:
    spec = rendered("three-az", autoscaling__queueWaitMilliseconds=20).one("HorizontalPodAutoscaler")["spec"]
    assert spec["metrics"][-1]["pods"] == {
        "metric": {"name": "ringward_queue_wait_seconds_mean"},
        "target": {"type": "AverageValue", "averageValue": "20m"},
    }
    assert {"type": "Percent", "value": 100, "periodSeconds": 60} in spec["behavior"]["scaleUp"]["policies"]


def test_forwarding_reaches_the_configuration() -> None:
    def config(**values):
        return "".join(
            text for each in rendered(**DATABASE, **values).all("ConfigMap") for text in each["data"].values()
        )

    assert "forward: costly" in config()
    assert "forward: all" in config(cluster__forward="all")
    assert "forward: auto" in config(cluster__forward="auto")


@pytest.mark.parametrize("drain_s", [3, 15, 16, 60])
def test_shutdown_timings_derive_from_drain_seconds(drain_s: int) -> None:
    release = rendered("aurora", shutdown__drainSeconds=drain_s)
    before = release.node["lifecycle"]["preStop"]["sleep"]["seconds"]
    delay = int(release.config["server"]["drain_delay"].removesuffix("s"))
    assert before + delay == drain_s
    assert before >= 1
    calls_s, peers_s = NodeSettings().grace_s, ClusterSettings("").grace_s
    assert release.pod["terminationGracePeriodSeconds"] == drain_s + calls_s + peers_s + 10


def test_peers_can_use_ipv6() -> None:
    release = rendered(**DATABASE, cluster__ipFamily="IPv6")
    assert environment(release.node)["RINGWARD_DISTRIBUTED_ADVERTISE"]["value"] == "[$(POD_IP)]:5000"
    assert release.one("Service", "ringward-peers")["spec"]["ipFamilies"] == ["IPv6"]


def test_an_explicit_zone_is_written_to_the_config_file() -> None:
    release = rendered(**DATABASE, zone={"from": "value", "value": "eu-1a"})
    assert release.config["distributed"]["zone"] == "eu-1a"
    assert "RINGWARD_DISTRIBUTED_ZONE" not in environment(release.node)
    assert "RINGWARD_DISTRIBUTED_ZONE" not in environment(rendered(**DATABASE, zone__from="none").node)


def test_only_the_zone_container_may_read_kubernetes_nodes() -> None:
    release = rendered("three-az")
    assert release.one("ClusterRole")["rules"] == [{"apiGroups": [""], "resources": ["nodes"], "verbs": ["get"]}]
    (subject,) = release.one("ClusterRoleBinding")["subjects"]
    assert (subject["name"], subject["namespace"]) == (release.pod["serviceAccountName"], "authz")
    having = [c["name"] for c in containers(release) if any(m["name"] == "token" for m in c["volumeMounts"])]
    assert having == ["zone"]
    assert rendered("aurora").all("ClusterRole") == []


def test_a_changed_configuration_makes_new_pods_and_nothing_else_does() -> None:
    assert rendered("aurora").pod != rendered("aurora", log__level="debug").pod
    assert rendered("aurora").pod == rendered("aurora", service__annotations={"a": "b"}).pod


def test_the_cache_is_a_share_of_the_memory_limit_if_there_is_one() -> None:
    def cache(**resources: Any) -> str:
        return str(rendered(**DATABASE, resources=resources).config["service"]["permission"]["cache"]["max_cost"])

    assert cache() == cache(limits={"memory": "2Gi"}) == "20%"
    assert cache(requests={"cpu": 4}) == "256MiB"


def test_index_and_schemas_take_no_share_of_the_machine() -> None:
    service = rendered(**DATABASE, size="large", resources={"requests": {"cpu": 1}}).config["service"]
    assert (service["permission"]["index"], service["schema"]["cache"]) == (
        {"max_size": "2GiB"},
        {"max_size": "400MiB"},
    )
    assert "index" not in rendered(**DATABASE).config["service"]["permission"]


def test_config_wins_over_the_size() -> None:
    release = rendered(**DATABASE, config={"database": {"max_connections": 7}, "service": {"watch": {"enabled": True}}})
    assert release.config["database"]["max_connections"] == 7
    assert release.config["service"]["watch"] == {"enabled": True}
    assert release.config["service"]["permission"]["cache"]["max_cost"] == "20%"
    assert rendered(**DATABASE, resources={"requests": {"cpu": 4}}).node["resources"] == {"requests": {"cpu": 4}}


def test_the_image_defaults_to_that_of_the_chart() -> None:
    assert rendered("one-node").node["image"] == f"ringward:{installed_version()}"
    digest = "sha256:" + "a" * 64
    given = rendered("three-az", image={"repository": "registry.example/r", "tag": "9", "digest": digest})
    assert {each["image"] for each in containers(given)} == {f"registry.example/r@{digest}"}
    assert given.one("Deployment")["metadata"]["name"] == RELEASE


def test_the_serf_agent_is_in_the_image_of_the_nodes_or_in_another() -> None:
    def image(name: str) -> str:
        engine = {"engine": "serf", "serf": {"image": name}}
        return str(container(rendered("gossip", cluster__membership=engine).pod, "serf")["image"])

    assert image("") == f"ringward:{installed_version()}"
    assert image("registry.example/serf:1") == "registry.example/serf:1"


def test_a_packaged_chart_names_the_published_image(tmp_path: Path) -> None:
    def package(image: str) -> subprocess.CompletedProcess[str]:
        path = {"PATH": f"{tools() / 'bin'}:{os.environ['PATH']}"}
        command = [ROOT / "helm" / "package", image, "1.2.3", tmp_path]
        return subprocess.run(command, env=path, capture_output=True, text=True, check=False)

    assert package("registry.example:5000/team/ringward").returncode == 0
    release = rendered("three-az", chart=tmp_path / "ringward-1.2.3.tgz")
    assert {each["image"] for each in containers(release)} == {"registry.example:5000/team/ringward:1.2.3"}
    assert "without a tag" in package("registry.example/ringward:1").stderr
