"""Upgrades, failed upgrades and rollbacks on a real cluster."""

from __future__ import annotations

from copy import deepcopy

import pytest
import yaml

from ringward.version import installed_version
from tests.kubernetes.cluster import MARKS, PATIENCE_S, until
from tests.kubernetes.images import OLD_TAGS
from tests.kubernetes.load import Load
from tests.kubernetes.release import Release
from tests.support.chart import CHART, RELEASE, rendered_with
from tests.support.releases import source_of

pytestmark = MARKS

SMALL = {
    "cluster__keySecret__name": "ringward",
    "database__uriSecret__name": "ringward",
    "replicas": 2,
    "shutdown__drainSeconds": 6,
    "size": "small",
}
BROKEN = {"config": {"database": {"connect_timeout": "soon"}}}
"""The chart accepts this, and a node does not start with it."""

UNSCHEDULED = {"database__uriSecret__name": "ringward", "nodeSelector": {"no": "machine"}}
"""For tests that only count pods."""


@pytest.mark.parametrize(("old", "tag"), OLD_TAGS.items())
def test_an_upgrade_and_its_rollback_fail_no_call(release: Release, old: str, tag: str) -> None:
    release.deploy("--wait", chart=source_of(old) / "helm" / "ringward", image__tag=tag, **SMALL)
    load = Load(release)
    load.write_data()
    with load.running():
        release.deploy("--wait", **SMALL)
        assert f"ringward:{tag}" not in {pod["spec"]["containers"][0]["image"] for pod in release.wait_for_pods(2)}
        load.wait_for_answers()
        release.roll_back(1, "--wait")
        assert {pod["spec"]["containers"][0]["image"] for pod in release.wait_for_pods(2)} == {f"ringward:{tag}"}
    assert (load.wrong, load.failed) == ([], [])


@pytest.mark.parametrize("start", ["first chart", "this chart"])
def test_failed_upgrades_leave_the_old_revision_able_to_start_pods(release: Release, start: str) -> None:
    values = SMALL | {"replicas": 1, "shutdown__drainSeconds": 3, "image__tag": installed_version()}
    release.deploy("--wait", chart=release.cluster.first_chart if start == "first chart" else CHART, **values)
    (old,) = release.wait_for_pods(1)
    for level in ("warn", "error"):
        assert release.try_deploy("--wait", "--timeout=2s", **values, **BROKEN, log__level=level).returncode == 1

    release.kubectl("delete", "pod", old["metadata"]["name"], "--wait=false")
    revision = f"pod-template-hash={old['metadata']['labels']['pod-template-hash']}"
    (new,) = until(lambda: release.pods(revision), "the pod is replaced")
    until(lambda: release.ready_pods(revision) or "soon" in release.log(new), "it has started")
    assert release.ready_pods(revision)

    release.roll_back(1, "--wait")
    until(lambda: len(release.get("pods")) == 1, "the failed pods are gone")
    release.deploy("--wait", **values)
    until(lambda: len(release.get("pods")) == 1, "replaced pods are gone")
    release.deploy(**values)
    assert len([it for it in release.get("configmaps") if "config.yaml" in it["data"]]) == 1


@pytest.mark.parametrize("server_side", ["true", "false"], ids=["as Helm 4", "as Helm 3"])
def test_autoscaling_never_resets_the_number_of_pods(release: Release, server_side: str) -> None:
    def deploy(**values: object) -> None:
        release.deploy(f"--server-side={server_side}", **UNSCHEDULED, **values)

    deploy(replicas=6)
    until(lambda: len(release.pods()) == 6, "there are six pods")
    deploy(autoscaling__enabled=True)
    assert replicas(release) == 6
    deploy(autoscaling__enabled=True)
    assert replicas(release) == 6
    release.kubectl("scale", "deployment/ringward", "--replicas=8")  # as the autoscaler does
    deploy(autoscaling__enabled=True)
    assert replicas(release) == 8
    release.kubectl("scale", "deployment/ringward", "--replicas=7")
    deploy(autoscaling__enabled=True)
    assert replicas(release) == 7
    release.roll_back(4)
    assert replicas(release) in (7, 8)
    assert [it for it in _scalings(release) if int(it.split()[-1]) < 6] == []


def test_an_autoscaled_release_starts_with_its_minimum(release: Release) -> None:
    release.deploy(**UNSCHEDULED, autoscaling={"enabled": True, "minReplicas": 4})
    assert "from 0 to 4" in until(lambda: _scalings(release), "the Deployment has scaled")[0]


def test_an_autoscaled_release_of_the_first_chart_keeps_its_pods(release: Release) -> None:
    values = UNSCHEDULED | {"autoscaling__enabled": True}
    release.deploy("--server-side=false", chart=release.cluster.first_chart, **values)
    until(lambda: replicas(release) == 3, "the autoscaler has acted")
    release.kubectl("scale", "deployment/ringward", "--replicas=5")
    release.deploy(**values)
    assert replicas(release) == 5
    release.roll_back(1)
    assert replicas(release) == 5


def test_reused_values_of_0_7_keep_forwarding_all_checks(release: Release) -> None:
    def forwarding() -> str | None:
        volumes = release.get("deployments")[0]["spec"]["template"]["spec"]["volumes"]
        (name,) = {it["configMap"]["name"] for it in volumes if "configMap" in it}
        (files,) = [it["data"] for it in release.get("configmaps") if it["metadata"]["name"] == name]
        return yaml.safe_load(files["config.yaml"])["distributed"].get("forward")

    release.deploy(chart=source_of("0.7.0") / "helm" / "ringward", **UNSCHEDULED)
    release.deploy("--reuse-values")
    assert forwarding() == "all"
    release.deploy("--reuse-values", cluster__forward="auto")
    assert forwarding() is None


def test_an_upgrade_may_reuse_the_values_of_the_first_chart(release: Release) -> None:
    first = release.cluster.first_chart
    release.deploy("--values", first / "values" / "three-az.yaml", chart=first, nodeSelector={"no": "machine"})
    release.deploy("--reuse-values")
    assert len(release.get("backendtlspolicies")) == 1
    (spread,) = release.get("deployments")[0]["spec"]["template"]["spec"]["topologySpreadConstraints"]
    assert spread["minDomains"] == 2


def test_an_upgrade_from_0_4_keeps_the_pod_template_and_may_add_labels(release: Release) -> None:
    old = source_of("0.4.0") / "helm" / "ringward"
    release.deploy(chart=old, **UNSCHEDULED, migrations__by="job", podLabels={"team": "a"}, image__tag="first")
    before = release.get("deployments")[0]["spec"]
    release.deploy("--reuse-values", cluster__forward="auto")  # which the chart omits, as it once omitted `all`
    assert release.get("deployments")[0]["spec"] == before
    release.deploy("--reuse-values", commonLabels={"year": "2024"}, migrations__podAnnotations={"proxy": "false"})
    assert release.get("deployments")[0]["spec"]["selector"] == before["selector"]
    (job,) = release.get("jobs")
    assert job["spec"]["template"]["metadata"]["annotations"] == {"proxy": "false"}


def test_an_upgrade_on_kubernetes_1_30_needs_no_spare_machine(release: Release) -> None:
    arguments = (RELEASE, CHART, "--namespace", release.namespace, "--kube-version=1.30.0", "--no-hooks")
    values = SMALL | {"replicas": 1, "spread__hosts": "required", "nodeSelector": {"kubernetes.io/hostname": "a1"}}
    for level in ("info", "warn"):
        made = deepcopy(rendered_with(arguments, **values, log__level=level))
        (term,) = made.pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
        del term["matchLabelKeys"]  # as the API server of 1.30 does
        release.cluster.apply(*made.objects, namespace=release.namespace)
        release.kubectl("rollout", "status", "deployment/ringward", f"--timeout={PATIENCE_S}s")

    release.kubectl("scale", "deployment/ringward", "--replicas=2")
    until(lambda: any("anti-affinity" in it for it in release.events("reason=FailedScheduling")), "a pod is refused")


def replicas(release: Release) -> int:
    return int(
        release.cluster.api.get(f"/apis/apps/v1/namespaces/{release.namespace}/deployments/ringward")["spec"][
            "replicas"
        ]
    )


def _scalings(release: Release) -> list[str]:
    return release.events("reason=ScalingReplicaSet")
