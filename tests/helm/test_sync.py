"""The chart's sync workers stay apart from the nodes, reach what they need, and reject incomplete values."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

import pytest

from tests.support.chart import CHART, Object, Refused, Rendered, container, copied, environment, notes_of, rendered
from tests.support.releases import source_of

pytestmark = pytest.mark.extended

TABLES = """\
entities: {document: documents.id}
tables:
  - table: shares
    where: {revoked_at: null}  # {{ not a template }}
    rows: ["document:{id}$public|{is_public}"]
"""
DATABASE_RULE = {"to": [{"ipBlock": {"cidr": "10.1.0.0/16"}}], "ports": [{"port": 5432}]}
SYNC: dict[str, Any] = {
    "sync__enabled": True,
    "sync__tables": TABLES,
    "sync__uriSecret__name": "application",
    "sync__keySecret__name": "worker",
    "sync__egressRules": [DATABASE_RULE],
}


def with_sync(file: str = "three-az", **values: Any) -> Rendered:
    return rendered(file, **SYNC | values)


def template_of(release: Rendered, name: str = "ringward-sync") -> Object:
    return dict(release.one("Deployment", name)["spec"]["template"])


def selecting(release: Rendered, labels: Object) -> set[tuple[str, str]]:
    """Return the kinds and names of the objects whose selector matches these labels."""
    found = set()
    for it in release.objects:
        selector = it.get("spec", {}).get("podSelector") or it.get("spec", {}).get("selector")
        if selector and selector.get("matchLabels", selector).items() <= labels.items():
            found.add((it["kind"], it["metadata"]["name"]))
    return found


def test_sync_adds_its_own_objects_and_changes_only_the_nodes_network_policy() -> None:
    before, after = rendered("three-az"), with_sync()
    kinds = ("ConfigMap", "Deployment", "NetworkPolicy", "Service", "ServiceMonitor")
    assert after.kinds_and_names() - before.kinds_and_names() == {(kind, "ringward-sync") for kind in kinds}
    assert [it["kind"] for it in before.objects if it not in after.objects] == ["NetworkPolicy"]


def test_no_selector_matches_both_workers_and_nodes() -> None:
    release = with_sync()
    of_workers = selecting(release, template_of(release)["metadata"]["labels"])
    of_nodes = selecting(release, template_of(release, "ringward")["metadata"]["labels"])
    assert {name for _, name in of_workers} == {"ringward-sync"}
    assert ("PodDisruptionBudget", "ringward") in of_nodes
    assert not of_workers & of_nodes


def test_workers_are_scraped_as_a_job_of_their_own_even_if_they_cannot_start() -> None:
    release = with_sync(fullnameOverride="authz", monitoring__serviceMonitor__labels={"release": "prometheus"})
    service, monitor = release.one("Service", "authz-sync"), release.one("ServiceMonitor", "authz-sync")
    monitors = {name for kind, name in selecting(release, service["metadata"]["labels"]) if kind == "ServiceMonitor"}
    assert monitors == {"authz-sync"}
    assert monitor["metadata"]["labels"]["release"] == "prometheus"
    assert service["spec"]["publishNotReadyAddresses"]
    (endpoint,) = monitor["spec"]["endpoints"]
    assert endpoint["port"] == service["spec"]["ports"][0]["name"]
    (job,) = [it["replacement"] for it in endpoint["relabelings"] if it["targetLabel"] == "job"]
    assert f'up{{job="{job}"}}' in (CHART / "files" / "alerts.yaml").read_text("utf-8")


def test_network_policies_let_workers_reach_the_nodes_and_their_database() -> None:
    release = with_sync()
    nodes, workers = (release.one("NetworkPolicy", name)["spec"] for name in ("ringward", "ringward-sync"))
    admitting = [rule for rule in nodes["ingress"] if {"podSelector": workers["podSelector"]} in rule["from"]]
    assert [rule["ports"] for rule in admitting] == [[{"port": 3478}, {"port": 3476}]]
    _dns, *rules = workers["egress"]
    assert rules == [{"ports": [{"port": 3478}], "to": [{"podSelector": nodes["podSelector"]}]}, DATABASE_RULE]
    assert workers["ingress"] == [nodes["ingress"][-1]]
    assert with_sync("aurora").one("NetworkPolicy", "ringward-sync")["spec"]["policyTypes"] == ["Ingress"]


def test_a_changed_file_replaces_the_workers_and_keeps_the_name_of_its_config_map() -> None:
    changed = TABLES.replace("shares", "grants")
    before, after = with_sync(), with_sync(sync__tables=changed)
    assert after.one("ConfigMap", "ringward-sync")["data"] == {"sync.yaml": changed}
    assert template_of(before)["metadata"] != template_of(after)["metadata"]
    assert template_of(before)["spec"] == template_of(after)["spec"]
    assert template_of(before, "ringward") == template_of(after, "ringward")


def test_each_container_gets_only_its_own_secrets() -> None:
    def secrets(name: str) -> set[str]:
        variables = environment(container(pod, name)).values()
        return {it["valueFrom"]["secretKeyRef"]["name"] for it in variables if "valueFrom" in it}

    pod = template_of(with_sync(sync__install__uriSecret__name="owner"))["spec"]
    assert (secrets("install"), secrets("sync")) == ({"owner"}, {"application", "worker"})
    (of_nodes,) = [it["secret"] for it in pod["volumes"] if "secret" in it]
    assert of_nodes["items"] == [{"key": "ca.crt", "path": "ca.crt"}]


def test_install_can_be_turned_off() -> None:
    assert "initContainers" not in template_of(with_sync(sync__install__enabled=False))["spec"]


def test_workers_get_their_own_extras_and_not_those_of_the_nodes() -> None:
    variable, mount = {"name": "PGSSLROOTCERT", "value": "/ca/ca.crt"}, {"name": "ca", "mountPath": "/ca"}
    release = with_sync(
        "cloud-sql",
        extraEnv=[{"name": "PGPASSWORD", "value": "of-the-nodes"}],
        sync__extraEnv=[variable],
        sync__extraSidecars=[{"name": "proxy", "image": "proxy:1"}],
        sync__extraVolumeMounts=[mount],
        sync__extraVolumes=[{"name": "ca", "configMap": {"name": "ca"}}],
    )
    pod = template_of(release)["spec"]
    starting = [(it["name"], it.get("restartPolicy")) for it in pod["initContainers"]]
    assert starting == [("proxy", "Always"), ("install", None)]
    assert pod["volumes"][-1]["name"] == "ca"
    for each in (container(pod, "install"), container(pod, "sync")):
        assert variable in each["env"]
        assert mount in each["volumeMounts"]
        assert "PGPASSWORD" not in environment(each)


def test_public_cas_need_no_file() -> None:
    pod = template_of(with_sync(sync__tls={"systemCAs": True, "hostname": "ringward.example.com"}))["spec"]
    variables = {name: it["value"] for name, it in environment(container(pod, "sync")).items() if "TLS" in name}
    assert variables == {"RINGWARD_TLS": "true", "RINGWARD_TLS_NAME": "ringward.example.com"}
    assert not [it for it in pod["volumes"] if "secret" in it]


@pytest.mark.parametrize("more", [{}, {"sync__install__enabled": False, "sync__replicas": 0}])
def test_sync_can_be_enabled_with_the_reused_values_of_0_9_0(more: dict[str, Any], tmp_path: Path) -> None:
    """``helm upgrade --reuse-values`` puts the installed chart's defaults in place of ours."""
    chart = copied(CHART, tmp_path / "ringward")
    shutil.copy(source_of("0.9.0") / "helm/ringward/values.yaml", chart)
    assert with_sync(chart=chart, **more).text == with_sync(cluster__forward="auto", **more).text


OIDC = {"method": "oidc", "oidc": {"issuer": "https://login.example.com", "audience": "authz"}}


@pytest.mark.parametrize(
    ("values", "said"),
    [
        ({"sync__tables": "\n"}, "sync.tables: must be given"),
        ({"sync__tables": "sync.yaml"}, "use --set-file"),
        ({"sync__tables": {"tables": []}}, "at '/sync/tables': got object, want string"),
        ({"sync__uriSecret__name": ""}, "sync.uriSecret.name: must be given"),
        ({"sync__keySecret__name": ""}, "sync.keySecret.name: must be given"),
        ({"sync__keySecret__name": "ringward", "sync__keySecret__key": "cluster-key"}, "a worker could act as a node"),
        ({"authn": OIDC}, "sync workers cannot renew an OIDC token"),
        ({"tls__public__clientCertificates": True}, "sync.tls.secretName: must be given"),
        ({"sync__egressRules": []}, "sync.egressRules: must be given"),
        ({"sync__extraEnv": [{"name": "RINGWARD_ADDRESS", "value": "a"}]}, "RINGWARD_ADDRESS is already set"),
        ({"sync__podLabels": {"app.kubernetes.io/component": "node"}}, "sync.podLabels: the chart selects by"),
        ({"sidecar__enabled": True}, "which sidecars don't have"),
    ],
)
def test_incomplete_or_unsafe_values_are_refused(values: dict[str, Any], said: str) -> None:
    with pytest.raises(Refused) as refused:
        with_sync(**values)
    assert said in str(refused.value)


def test_notes_name_the_sync_values_without_effect(tmp_path: Path) -> None:
    notes = notes_of("aurora", tmp_path / "on", **SYNC)
    assert "rollout status deployment/ringward-sync" in notes
    assert "sync.keySecret.name, because authn.method is neither" in notes
    assert "sync.egressRules, because" in notes
    assert "sync.tables" not in notes
    assert "sync.tables, because sync.enabled is false" in notes_of("aurora", tmp_path / "off", sync__tables=TABLES)
