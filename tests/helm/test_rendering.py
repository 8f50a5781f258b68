"""Every values file passes Helm's lint and renders deterministically."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from tests.support.chart import (
    CHART,
    REQUIRED,
    VALUE_FILES,
    Refused,
    helm,
    notes_of,
    rendered,
    rendered_with,
    values_file,
)

pytestmark = pytest.mark.extended


def test_helm_lint_passes() -> None:
    assert "0 chart(s) failed" in helm("lint", "--strict", CHART)


@pytest.mark.parametrize("file", VALUE_FILES)
def test_helm_lint_passes_with_values(file: str) -> None:
    assert "0 chart(s) failed" in helm("lint", "--strict", CHART, "--values", REQUIRED, "--values", values_file(file))


@pytest.mark.parametrize("file", VALUE_FILES)
def test_rendering_is_deterministic(file: str) -> None:
    again = helm("template", "ringward", CHART, "--namespace", "authz", "-f", REQUIRED, "-f", values_file(file))
    assert again == rendered(file).text


@pytest.mark.parametrize("file", VALUE_FILES)
def test_output_has_no_trailing_whitespace_or_unset_values(file: str) -> None:
    """No line ends in blanks, but for empty ones of files that are carried as they are; all that is said is known."""
    for line in rendered(file).text.splitlines():
        assert line == line.rstrip() or not line.strip(), line
    assert "<no value>" not in rendered(file).text
    assert "null" not in re.sub(r"^    .*", "", rendered(file).text, flags=re.MULTILINE)


def test_names_follow_the_release_and_stay_short() -> None:
    assert "- name: ringward" in rendered("one-node").text
    long = "x" * 60
    assert all(len(name) <= 63 for _, name in rendered("aurora", fullnameOverride=long).kinds_and_names())


def test_an_old_kubernetes_version_is_rejected_with_a_reason() -> None:
    with pytest.raises(Refused, match="requires kubeVersion"):
        helm("template", "x", CHART, "--values", values_file("one-node"), "--kube-version", "1.29")


@pytest.mark.parametrize("file", VALUE_FILES)
def test_notes_show_the_address_and_warn_of_unauthenticated_access(file: str, tmp_path: Path) -> None:
    notes = notes_of(file, tmp_path)
    assert ("whoever reaches the Service may ask" in notes) == (file in ("one-node", "aurora", "cloud-sql", "gossip"))
    assert ("ringward.authz.svc:3478" in notes) == (file != "sidecar")


def test_notes_say_that_extra_containers_miss_the_migration(tmp_path: Path) -> None:
    notes = notes_of("three-az", tmp_path, extraContainers=[{"name": "proxy", "image": "proxy:1"}])
    assert "A database proxy belongs in extraSidecars" in notes


@pytest.mark.parametrize(("version", "warns"), [("1.30.4-gke.1", True), ("1.31.0-gke.1", False)])
def test_notes_say_when_a_rollout_needs_a_spare_machine(version: str, warns: bool, tmp_path: Path) -> None:
    notes = notes_of("aurora", tmp_path, f"--kube-version={version}", spread__hosts="required")
    assert ("needs a machine without a node" in notes) == warns


@pytest.mark.parametrize("file", VALUE_FILES)
def test_notes_list_no_default_as_unused(file: str, tmp_path: Path) -> None:
    unused = unused_in(notes_of(file, tmp_path, **({"cluster__keySecret__name": ""} if file == "one-node" else {})))
    assert unused == ({"networkPolicy.egress.rules"} if file == "cloud-sql" else set())


UNUSED = {
    "aurora": {
        "authn.oidc.audience": "authz",
        "autoscaling.maxReplicas": 20,
        "cluster.membership.serf.keyringSecret.name": "gossip",
        "database.passwordSecret.key": "other",
        "gateway.parentRefs": [{"name": "public"}],
        "global.imageRegistry": "registry.example.com",
        "ingress.http.tlsSecret": "certificate",
        "migrations.uriSecret.name": "owner",
        "monitoring.serviceMonitor.labels.release": "prometheus",
        "networkPolicy.egress.rules": [{"ports": [{"port": 5432}]}],
        "persistence.size": "20Gi",
        "tls.public.dnsNames": ["authz.example.com"],
        "zone.value": "a",
    },
    "one-node": {"cluster.keySecret.name": "key", "disruptionBudget.maxUnavailable": 2, "ports.peers": 5001},
    "sidecar": {"networkPolicy.clients": [{"podSelector": {}}], "replicas": 5, "service.type": "NodePort"},
}


@pytest.mark.parametrize("file", UNUSED)
def test_notes_list_the_values_that_change_no_object(file: str, tmp_path: Path) -> None:
    values = {key.replace(".", "__"): value for key, value in UNUSED[file].items()}
    assert rendered(file, **values).text == rendered(file).text
    assert unused_in(notes_of(file, tmp_path, **values, log__level="debug")) == UNUSED[file].keys()


def unused_in(notes: str) -> set[str]:
    return set(re.findall(r"^  - (\S+), because ", notes, re.MULTILINE))


@pytest.mark.parametrize("word", ["2024", "no"])
@pytest.mark.parametrize("file", ["three-az", "gossip", "one-node", "sidecar"])
def test_names_that_look_like_numbers_or_booleans_stay_strings(file: str, word: str) -> None:
    def objects(name: str) -> str:
        secret, issuer = {"name": name, "key": name}, {"name": name}
        names = {
            "cluster": {"keySecret": secret, "membership": {"serf": {"image": name, "keyringSecret": secret}}},
            "externalSecrets": {"store": issuer, "secrets": {name: {name: {"key": name}}}},
            "fullnameOverride": name,
            "ingress": {"className": name, "http": {"host": name, "tlsSecret": name}},
            "persistence__storageClass": name,
            "priorityClassName": name,
            "serviceAccount__name": name,
            "tls__peers": {"enabled": True, "secretName": name, "certManager": True},
            "tls__public": {"enabled": True, "secretName": name, "issuer": issuer},
            **({"zone__from": "node"} if file == "gossip" else {}),
        }
        made = rendered_with((name, CHART, "--namespace", name), file, **names)
        lines = json.dumps([it | {"data": None} if it["kind"] == "ConfigMap" else it for it in made.objects], indent=0)
        return re.sub(r"-(config|migrate)-[0-9a-f]+", "", lines)

    assert sorted(objects(word).splitlines()) == sorted(objects("plainword").replace("plainword", word).splitlines())
