"""Tests the labels, annotations, variables and affinity that values add to pods and objects."""

from __future__ import annotations

from typing import Any

import pytest

from tests.support.chart import CHART, RELEASE, VALUE_FILES, Object, Rendered, container, rendered, rendered_with

pytestmark = pytest.mark.extended

JOB: dict[str, Any] = {"database__uriSecret__name": "database", "migrations__by": "job"}
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"


def pods(release: Rendered) -> list[Object]:
    """The pods of the nodes, the migration and the test."""
    return [release.one("Deployment")["spec"]["template"], release.one("Job")["spec"]["template"], release.one("Pod")]


@pytest.mark.parametrize("file", VALUE_FILES)
def test_common_labels_reach_every_object_and_pod_and_nothing_else(file: str) -> None:
    release = rendered(file, commonLabels={"cost-center": "007"})
    labelled = [*release.objects, *(it["spec"]["template"] for it in release.all("Deployment") + release.all("Job"))]
    assert {it["metadata"]["labels"]["cost-center"] for it in labelled} == {"007"}
    assert release.text.count("cost-center") == len(labelled)


def test_each_kind_has_its_own_labels_and_annotations() -> None:
    release = rendered(
        "three-az",
        commonLabels={"a": "common"},
        podLabels={"a": "1"},
        podAnnotations={"a": "1"},
        migrations={"podLabels": {"a": "false"}, "podAnnotations": {"a": "false"}, "annotations": {"a": "job"}},
        test={"podLabels": {"a": ""}, "podAnnotations": {"a": ""}},
        deploymentLabels={"a": "007"},
        deploymentAnnotations={"a": "007"},
        monitoring__serviceMonitor__labels={"a": "monitor"},
    )
    for field in ("labels", "annotations"):
        found = [it["metadata"][field]["a"] for it in (*pods(release), release.one("Deployment"))]
        assert found == ["1", "false", "", "007"]
    assert release.one("Job")["metadata"]["annotations"] == {"a": "job"}
    assert release.one("Pod")["metadata"]["annotations"]["helm.sh/hook"] == "test"
    assert release.one("ServiceMonitor")["metadata"]["labels"]["a"] == "monitor"
    assert release.one("Service", "ringward")["metadata"]["labels"]["a"] == "common"


def test_pod_labels_stay_on_the_nodes_and_may_repeat_their_own() -> None:
    release = rendered(**JOB, podLabels={"team": "a", "app.kubernetes.io/name": "ringward"})
    assert ["team" in it["metadata"]["labels"] for it in pods(release)] == [True, False, False]


@pytest.mark.parametrize(
    "database",
    [
        {"database__uri": "postgres://app@db/ringward"},
        {"database__uriSecret__name": "database", "migrations__uriSecret__name": "owner"},
    ],
)
def test_variables_follow_those_of_the_chart_wherever_ringward_runs(database: Object) -> None:
    def containers(**values: Any) -> list[Object]:
        node, job, _ = (it["spec"] for it in pods(rendered(**database, migrations__by="job", **values)))
        return [container(node, "ringward"), container(node, "migrated"), container(job, "migrate")]

    extra = [{"name": "A", "value": "no"}, {"name": "B", "value": "two\nlines\n"}]
    sources = [{"prefix": "PG", "secretRef": {"name": "2024"}}]  # without a prefix, the decision log gets a volume
    expected = [it | {"env": it.get("env", []) + extra, "envFrom": sources} for it in containers()]
    assert containers(extraEnv=extra, envFrom=sources) == expected


def test_the_job_has_its_own_resources() -> None:
    resources = {"limits": {"cpu": 1, "memory": "1Gi"}}
    usual, given = (pods(rendered(**JOB, migrations__resources=it))[1]["spec"] for it in ({}, resources))
    assert container(given, "migrate") == container(usual, "migrate") | {"resources": resources}


@pytest.mark.parametrize("hosts", ["preferred", "required", "ignored"])
def test_affinity_is_merged_with_that_of_the_spread(hosts: str) -> None:
    term, machines = {"topologyKey": "rack"}, {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": []}}}
    terms = {REQUIRED: [term], REQUIRED.replace("required", "preferred"): [{"weight": 1, "podAffinityTerm": term}]}
    given = machines | {"podAffinity": {REQUIRED: [term]}, "podAntiAffinity": terms}
    own = rendered(**JOB, spread__hosts=hosts).pod.get("affinity", {}).get("podAntiAffinity", {})
    merged = given | {"podAntiAffinity": {field: its + own.get(field, []) for field, its in terms.items()}}
    release = rendered(**JOB, spread__hosts=hosts, affinity=given)
    assert [it["spec"]["affinity"] for it in pods(release)] == [merged, machines, machines]


def test_on_kubernetes_1_30_a_label_follows_the_pod_template() -> None:
    def revision(version: str = "1.30.2", **values: Any) -> str | None:
        release = rendered_with(
            (RELEASE, CHART, f"--kube-version={version}"), **JOB, spread__hosts="required", **values
        )
        labels = pods(release)[0]["metadata"]["labels"]
        (term,) = release.pod["affinity"]["podAntiAffinity"][REQUIRED]
        assert term["labelSelector"]["matchLabels"] == labels
        assert "ringward/revision" not in release.one("Deployment")["spec"]["selector"]["matchLabels"]
        return labels.get("ringward/revision")

    assert revision() == revision(replicas=5, deploymentLabels={"a": "b"})
    changes = ({}, {"image__tag": "next"}, {"log__level": "warn"}, {"podAnnotations": {"a": "b"}})
    assert len({revision(**it) for it in changes}) == len(changes)
    assert revision("1.31.0") is None
