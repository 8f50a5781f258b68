"""Validation of cluster settings: discovery, shared database and peer authentication."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import pytest
import trustme

from ringward.api.settings import TlsSettings
from ringward.config.loading import Configuration, load_configuration, node_settings
from ringward.node.cluster import address_of
from ringward.node.settings import ClusterSettings
from ringward.version import installed_version

CLUSTER = {
    "distributed.enabled": "true",
    "distributed.address": "static://a:5000,b:5000",
    "database.engine": "postgres",
    "database.uri": "postgres://db/ringward",
    "server.host": "127.0.0.1",
}
PRESHARED = {
    "authn.enabled": "true",
    "authn.method": "preshared",
    "authn.preshared.keys": "a-key-of-some-length,another",
}
OIDC = {
    "authn.enabled": "true",
    "authn.method": "oidc",
    "authn.oidc.issuer": "https://login.example.com",
    "authn.oidc.audience": "api",
    "authn.oidc.roles": "check",
    "authn.oidc.tenants": "*",
}
TLS = {"distributed.tls.enabled": "true", "distributed.tls.cert": "c", "distributed.tls.key": "k"}


def load(given: Mapping[str, str]) -> Configuration:
    flags = {key: [text] for key, text in given.items()}
    return load_configuration(flags=flags, file=None, environment={"HOME": "/home/me"}, folder=Path("/nonexistent"))


def cluster_of(given: Mapping[str, str]) -> ClusterSettings:
    cluster = node_settings(load(given)).cluster
    assert cluster
    return cluster


@pytest.mark.parametrize("given", [CLUSTER, CLUSTER | TLS | OIDC | {"distributed.tls.client_ca": "ca"}])
def test_valid_cluster_settings_have_no_problems(given: dict[str, str]) -> None:
    assert load(given).problems == ()


PROBLEMS: list[tuple[dict[str, str], str]] = [
    ({"distributed.address": ""}, "distributed.address: must be given, since distributed.enabled is true"),
    ({"distributed.address": "zookeeper://a"}, "'zookeeper://a' names no membership backend"),
    ({"distributed.address": "static://a:x"}, "distributed.address: "),
    ({"database.engine": "memory", "database.uri": ""}, "nodes of a cluster share a database"),
    ({"database.engine": "sqlite", "database.uri": "/x.db"}, "but database.engine is 'sqlite'"),
    ({"distributed.weight": "101"}, "distributed.weight: expected 1 to 100, got 101"),
    ({"distributed.weight": "0"}, "distributed.weight"),
    ({"distributed.advertise": "node-1"}, "distributed.advertise: expected host:port, got 'node-1'"),
    ({"distributed.advertise": "node-1:70000"}, "distributed.advertise: expected host:port, got 'node-1:70000'"),
    ({"distributed.scope": "zone"}, "distributed.zone: must be given, since distributed.scope is zone"),
    ({"distributed.scope": "planet"}, "distributed.scope: expected cluster or zone, got 'planet'"),
    ({"distributed.address": "serf://127.0.0.1?agent=start&key="}, "key is not 16, 24 or 32 bytes"),
    (TLS, "distributed.tls.client_ca: must be given"),
    ({"distributed.tls.enabled": "true", "distributed.tls.client_ca": "ca"}, "distributed.tls.cert: must be given"),
]


@pytest.mark.parametrize(("given", "problem"), PROBLEMS)
def test_invalid_cluster_settings_are_reported(given: dict[str, str], problem: str) -> None:
    assert any(problem in found for found in load(CLUSTER | given).problems)


@pytest.mark.parametrize("address", ["kubernetes:///authz.prod", "dns:///authz.example", "static://a,b:5000"])
def test_an_address_without_a_port_is_accepted(address: str) -> None:
    assert load({**CLUSTER, "distributed.address": address}).problems == ()


def test_an_address_without_a_cluster_warns() -> None:
    (warning,) = [text for text in load({"distributed.address": "static://a:1"}).warnings if "distributed" in text]
    assert "distributed.address: given, but distributed.enabled is false: this node is alone" in warning


KEY, MTLS = "distributed.cluster_key", {"enabled": "true", "cert": "c", "key": "k", "client_ca": "ca"}


CERTIFICATES = {f"server.{port}.tls.{name}": text for port in ("grpc", "http") for name, text in MTLS.items()}
SERF = "serf://127.0.0.1?agent=start"


@pytest.mark.parametrize(
    "given",
    [
        PRESHARED,
        OIDC,
        CERTIFICATES,
        {"authn.keys_file": "keys.yaml"},
        {"server.host": "::"},
        {"distributed.host": "10.0.0.1"},
        {"distributed.advertise": "node-1:5000"},
        {"distributed.address": SERF},
    ],
    ids=lambda given: next(iter(given)),
)
def test_a_cluster_needs_its_own_key_or_tls(given: dict[str, str]) -> None:
    (problem,) = load(CLUSTER | given).problems
    assert problem.startswith(f"{KEY}: must be given")
    for closed in ({KEY: "hush"}, TLS | {"distributed.tls.client_ca": "nodes-ca"}):
        assert not load(CLUSTER | given | closed).problems


@pytest.mark.parametrize(
    "given", [{}, {"distributed.advertise": "[::1]:5000"}, {"distributed.address": f"{SERF}&bind=127.0.0.1"}]
)
def test_a_keyless_cluster_on_loopback_needs_neither(given: dict[str, str]) -> None:
    configuration = load(CLUSTER | given)
    assert (configuration.problems, configuration.warnings) == ((), ())


@pytest.mark.parametrize("given", [{KEY: "another"}, {KEY: "hush", "insight.keys": "hush"}])
def test_a_clients_key_is_no_cluster_key(given: dict[str, str]) -> None:
    (problem,) = load(CLUSTER | PRESHARED | given).problems
    assert problem.startswith(f"{KEY}: is a client's key too")
    assert cluster_of(CLUSTER | PRESHARED | TLS | {"distributed.tls.client_ca": "ca"}).key == ""


def test_a_clients_certificate_is_no_nodes_certificate(tmp_path: Path) -> None:
    clients, nodes = trustme.CA().cert_pem.bytes(), trustme.CA().cert_pem.bytes()
    for name, content in {"clients": clients, "nodes": nodes, "both": nodes + clients}.items():
        (tmp_path / name).write_bytes(content)
    given = CLUSTER | CERTIFICATES | TLS | {"server.grpc.tls.client_ca": str(tmp_path / "clients")}
    assert not load(given | {"distributed.tls.client_ca": str(tmp_path / "nodes")}).problems
    given["distributed.tls.client_ca"] = str(tmp_path / "both")
    (problem,) = load(given).problems
    assert problem.startswith(f"{KEY}: must be given, since server.grpc.tls.client_ca")
    assert not load(given | {KEY: "hush"}).problems


def test_cluster_settings_reach_the_node() -> None:
    cluster = cluster_of(
        CLUSTER
        | TLS
        | {
            "distributed.port": "5001",
            "distributed.advertise": "node-1:5001",
            "distributed.zone": "north",
            "distributed.weight": "3",
            "distributed.scope": "zone",
            "distributed.cluster_key": "hush",
            "distributed.tls.client_ca": "ca",
            "server.name_override": "nodes.example",
        }
    )
    assert cluster == ClusterSettings(
        engine="static://a:5000,b:5000",
        host="127.0.0.1",
        port=5001,
        advertise="node-1:5001",
        zone="north",
        weight=3,
        release=installed_version(),
        is_zonal=True,
        key="hush",
        tls=TlsSettings(Path("c"), Path("k"), Path("ca")),
        server_name="nodes.example",
    )
    assert "hush" not in repr(cluster)


@pytest.mark.parametrize("host", ["::", "::0", "0.0.0.0"])
def test_a_node_on_every_interface_advertises_its_own_address(host: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ringward.node.cluster.own_host", lambda: "10.0.0.1")
    assert address_of(node_settings(load(CLUSTER | {"server.host": host, KEY: "hush"}))) == "10.0.0.1:5000"


def test_clustering_is_off_by_default() -> None:
    assert node_settings(load({})).cluster is None
