"""The chart renders only once the user has chosen who may call, and only what a node would start with."""

from __future__ import annotations

import re
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from ringward.config.loading import Configuration, load_configuration
from tests.helm.nodes import variables_of, written
from tests.support.chart import (
    CHART,
    Refused,
    Rendered,
    application_chart,
    copied,
    environment,
    helm,
    notes_of,
    rendered,
    values_file,
)
from tests.support.releases import source_of

pytestmark = pytest.mark.extended

KEYS: dict[str, Any] = {"authn__method": "preshared", "authn__presharedSecret__name": "keys"}
KEY_FILE: dict[str, Any] = {"authn__method": "preshared", "authn__keysSecret__name": "keys"}
OIDC: dict[str, Any] = {"authn": {"method": "oidc", "oidc": {"issuer": "https://id.example.com", "audience": "a"}}}
ROLES: dict[str, Any] = {"config__authn__oidc__roles": ["check"], "config__authn__oidc__tenants": ["*"]}
CERTIFICATES: dict[str, Any] = {
    "authn__method": "",
    "tls__public": {"enabled": True, "secretName": "public", "clientCertificates": True},
}
CHOICES: dict[str, dict[str, Any]] = {
    "keys": KEYS,
    "key file": KEY_FILE,
    "roles of all tokens": OIDC | ROLES,
    "roles claim": OIDC
    | {"config__authn__oidc": {"roles_claim": "scope", "tenants_claim": "org", "enforce_expiry": True}},
    "roles claim in a variable": OIDC
    | {
        "extraEnv": [{"name": "RINGWARD_AUTHN_OIDC_ROLES_CLAIM", "value": "scope"}],
        "config__authn__oidc__tenants_claim": "org",
    },
    "client certificates": CERTIFICATES,
    "client certificates, and no token": CERTIFICATES | {"authn__method": "none"},
}
NO_CLUSTER_KEY: dict[str, Any] = {"cluster__keySecret__name": ""}
SECRET = {"name": "ringward-cluster", "key": "cluster-key"}


def configuration_of(release: Rendered, folder: Path) -> Configuration:
    """What the node of a release reads, without the defaults of the image."""
    file = written(release, folder) / "config.yaml"
    configuration = load_configuration(flags={}, file=file, environment=variables_of(release.node))
    assert configuration.problems == ()
    return configuration


def hosts_of(configuration: Configuration) -> list[str]:
    return [configuration.text(f"{section}.host") or "::" for section in ("server", "metrics", "distributed")]


def beside_an_application(folder: Path, **values: Any) -> Rendered:
    chart = application_chart(folder)
    (chart / "values.yaml").write_text(yaml.safe_dump({"ringward": yaml.safe_load(values_file("sidecar").read_text())}))
    return rendered(chart=chart, **{f"ringward__{name}": value for name, value in values.items()})


@pytest.mark.parametrize("file", ["aurora", "cloud-sql", "gossip", "one-node"])
def test_an_example_renders_only_with_the_line_that_its_error_names(file: str) -> None:
    command = ("template", CHART, "--values", values_file(file))
    with pytest.raises(Refused, match="choose how callers authenticate") as refused:
        helm(*command)
    assert str(refused.value).count("\n  - ") == 1
    lines = re.findall(r"--set (\S+)", str(refused.value))
    assert len(lines) == 2
    for line in lines:
        assert "kind: Deployment" in helm(*command, "--set", line.replace("SECRET", "keys"))


@pytest.mark.parametrize("is_sidecar", [False, True], ids=["deployment", "sidecar"])
@pytest.mark.parametrize("choice", CHOICES)
def test_a_node_whose_callers_authenticate_listens_everywhere(choice: str, is_sidecar: bool, tmp_path: Path) -> None:
    values = CHOICES[choice]
    release = beside_an_application(tmp_path, **values) if is_sidecar else rendered("aurora", **values)
    configuration = configuration_of(release, tmp_path)
    assert configuration.is_on("authn.enabled") != ("certificates" in choice)
    assert hosts_of(configuration) == ["::"] * 3
    assert "host" not in release.config["server"]  # so a node that loses its authentication does not stay open


@pytest.mark.parametrize("file", ["aurora", "one-node"])
def test_none_opens_a_deployment(file: str, tmp_path: Path) -> None:
    configuration = configuration_of(rendered(file, authn__method="none"), tmp_path)
    assert (configuration.is_on("authn.enabled"), hosts_of(configuration)) == (False, ["::"] * 3)


@pytest.mark.parametrize("values", [{}, {"authn__method": "none"}], ids=["no choice", "none"])
def test_a_sidecar_without_keys_serves_only_its_api_on_loopback(values: dict[str, Any], tmp_path: Path) -> None:
    release = beside_an_application(tmp_path, **values)
    assert hosts_of(configuration_of(release, tmp_path)) == ["127.0.0.1", "::", "::"]
    assert {port["name"] for it in release.all("Service") for port in it["spec"]["ports"]} == {"operations", "peers"}
    notes = notes_of("sidecar", tmp_path / "notes", **{"authn__method": ""} | values)
    assert ("127.0.0.1" in notes, "WARNING" in notes) == (True, False)


def test_helm_test_writes_with_a_client_certificate_alone() -> None:
    (container,) = rendered("aurora", **CERTIFICATES).one("Pod")["spec"]["containers"]
    assert environment(container).keys() == {"TENANT", "TLS"}


@pytest.mark.parametrize(
    ("values", "said"),
    [
        ({"authn__method": "", "tls__public": {"enabled": True, "secretName": "a"}}, "choose how callers authenticate"),
        ({"authn__presharedSecret__name": "keys"}, "since authn.presharedSecret.name is given"),
        (CERTIFICATES | {"authn__keysSecret__name": "keys"}, "since authn.keysSecret.name is given"),
        (KEYS | {"authn__method": "", "sidecar__enabled": True}, "since authn.presharedSecret.name is given"),
        ({"authn__oidc__issuer": "https://id.example.com"}, "since authn.oidc.issuer is given"),
        (ROLES, "since config.authn is given"),
        ({"secretEnv__RINGWARD_INSIGHT_KEYS": {"name": "a", "key": "b"}}, "since secretEnv.RINGWARD_INSIGHT_KEYS is"),
        (OIDC | {"config__authn__oidc__tenants": ["t1"]}, "config.authn.oidc.roles_claim: must be given"),
        (OIDC | ROLES | {"config__authn__oidc__roles": []}, "config.authn.oidc.roles_claim: must be given"),
        (OIDC | {"config__authn__oidc__roles": ["check"]}, "config.authn.oidc.tenants_claim: must be given"),
        (OIDC | ROLES | {"config__authn__oidc__tenants_claim": "org"}, "config.authn.oidc.tenants: cannot be given"),
        (OIDC | ROLES | {"config__authn__oidc__enforce_expiry": False}, "enforce_expiry: cannot be false"),
        (NO_CLUSTER_KEY, "cluster.keySecret.name: must be given"),
        (NO_CLUSTER_KEY | KEYS, "cluster.keySecret.name: must be given"),
        (NO_CLUSTER_KEY | CERTIFICATES, "cluster.keySecret.name: must be given"),
        (NO_CLUSTER_KEY | {"sidecar__enabled": True}, "cluster.keySecret.name: must be given"),
        ({"authn": {"method": "preshared", "presharedSecret": SECRET}}, "is also authn.presharedSecret"),
        (KEYS | {"secretEnv__RINGWARD_INSIGHT_KEYS": SECRET}, "is also secretEnv.RINGWARD_INSIGHT_KEYS"),
        (
            NO_CLUSTER_KEY | CERTIFICATES | {"tls__peers": {"enabled": True, "secretName": "public"}},
            "clients could act as nodes",
        ),
        ({"cluster__membership__engine": "serf"}, "cluster.membership.serf.keyringSecret.name: must be given"),
        ({"database__reader": {"uri": "${READER}", "uriSecret": {"name": ""}}}, "database.reader.uri: has an unfilled"),
        ({"database__writer": {"uri": "$(URI)", "uriSecret": {"name": ""}}}, "writer.uri: has an unfilled"),
        (
            KEY_FILE | {"extraEnv": [{"name": "RINGWARD_INSIGHT_KEYS", "value": "${KEY}"}]},
            "RINGWARD_INSIGHT_KEYS has an unfilled",
        ),
    ],
)
def test_values_that_would_let_a_stranger_in_or_stop_a_node_are_refused(values: dict[str, Any], said: str) -> None:
    with pytest.raises(Refused, match=re.escape(said)) as refused:
        rendered("aurora", **values)
    assert str(refused.value).count("\n  - ") == 1


@pytest.mark.parametrize(
    "values",
    [
        {"tls__peers": {"enabled": True, "certManager": True}},
        CERTIFICATES | {"tls__peers": {"enabled": True, "secretName": "peers"}},
        {"secretEnv__RINGWARD_DISTRIBUTED_CLUSTER_KEY": SECRET},
        {"extraEnv": [{"name": "RINGWARD_DISTRIBUTED_CLUSTER_KEY", "valueFrom": {"secretKeyRef": SECRET}}]},
        {"extraEnv": [{"name": "RINGWARD_DISTRIBUTED_CLUSTER_KEY_FILE", "value": "/vault/secrets/key"}]},
        OIDC | {"envFrom": [{"secretRef": {"name": "variables"}}]},
    ],
)
def test_a_cluster_may_protect_its_peer_port_in_another_way(values: dict[str, Any]) -> None:
    assert rendered("aurora", **NO_CLUSTER_KEY | values).config["distributed"]["enabled"]


def test_reused_values_do_not_choose_none(tmp_path: Path) -> None:
    """``helm upgrade --reuse-values`` puts the installed chart's defaults in place of ours, and none was among them."""
    chart = copied(CHART, tmp_path / "ringward")
    shutil.copy(source_of("0.9.0") / "helm/ringward/values.yaml", chart)
    with pytest.raises(Refused, match="--reset-then-reuse-values"):
        helm("template", chart, "--values", values_file("aurora"))
    for file, values in (("three-az", {}), ("sidecar", {}), ("aurora", CHOICES["client certificates, and no token"])):
        assert rendered(file, chart=chart, **values).text == rendered(file, cluster__forward="auto", **values).text
