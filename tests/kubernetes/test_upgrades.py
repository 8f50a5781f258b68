"""Upgrades, failed upgrades and rollbacks on a real cluster."""

from __future__ import annotations

from copy import deepcopy

import pytest

from ringward.version import installed_version
from tests.kubernetes.cluster import MARKS, PATIENCE_S, until
from tests.kubernetes.load import Load
from tests.kubernetes.release import WITH_KEY, Release
from tests.support.chart import CHART, RELEASE, rendered_with, values_file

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


def test_an_upgrade_and_its_rollback_fail_no_call(release: Release) -> None:
    def images() -> set[str]:
        return {pod["spec"]["containers"][0]["image"] for pod in release.wait_for_pods(2)}

    release.deploy("--wait", chart=release.cluster.previous_chart, image__tag="previous", **SMALL, **WITH_KEY)
    load = Load(release)
    load.write_data()
    with load.running():
        release.deploy("--wait", "--reuse-values", image__tag="")
        assert images() == {f"ringward:{installed_version()}"}
    with load.running(writes=False):  # writes fail until the previous release has taken over
        upgraded = release.pods()[0]["metadata"]["name"]
        release.roll_back(1)
        revert = ("ringward", "migrate", "down", "--target=14", "--config", "/etc/ringward/config.yaml")
        release.kubectl("exec", upgraded, "--container=ringward", "--", *revert)
        release.kubectl("rollout", "status", "deployment/ringward", f"--timeout={PATIENCE_S}s")
        assert images() == {"ringward:previous"}
    with load.running():
        load.wait_for_answers()
    assert (load.wrong, load.failed) == ([], [])


def test_a_release_that_was_open_by_default_upgrades_only_with_a_choice(release: Release) -> None:
    release.add_volume()
    old = ("--values", values_file("one-node"), "--set=image.tag=previous,shutdown.drainSeconds=3", "--wait")
    assert release.helm("install", RELEASE, release.cluster.previous_chart, *old).returncode == 0
    Load(release).write_data()

    assert "--reset-then-reuse-values" in release.try_deploy("--reuse-values").stderr
    assert "choose how callers authenticate" in release.try_deploy("--reset-then-reuse-values").stderr
    release.deploy("--reset-then-reuse-values", "--wait", image__tag="", authn__method="none")
    release.wait_for_pods(1)
    assert Load(release).allows(1, "u1")
    release.deploy("--reuse-values")  # the choice is kept from now on


def test_failed_upgrades_leave_the_old_revision_able_to_start_pods(release: Release) -> None:
    values = SMALL | {"replicas": 1, "shutdown__drainSeconds": 3}
    release.deploy("--wait", **values)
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
