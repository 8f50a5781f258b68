"""Tests the chart's services, network policies, ingresses and gateway routes."""

from __future__ import annotations

import re
from typing import Any

import pytest

from ringward.api.rest.calls import Binding
from ringward.proto.base.v1 import service_pb2
from ringward.proto.ringward.v1 import feed_pb2, insight_pb2
from tests.support.chart import CHART, Refused, Rendered, helm, rendered, values_file

pytestmark = pytest.mark.extended

NEXT_UPSTREAM = "nginx.ingress.kubernetes.io/proxy-next-upstream"

PUBLIC, PEERS, OPERATIONS = {3478, 3476}, {5000}, {9464}


def ingress(release: Rendered) -> dict[frozenset[int], Any]:
    """Who is let in, by the ports; None for everybody."""
    rules = release.one("NetworkPolicy")["spec"]["ingress"]
    return {frozenset(port["port"] for port in rule["ports"]): rule.get("from") for rule in rules}


def test_only_nodes_reach_the_peer_port() -> None:
    release = rendered("aurora")
    nodes = release.one("Deployment")["spec"]["selector"]
    assert ingress(release)[frozenset(PEERS)] == [{"podSelector": nodes}]
    server = {"podSelector": {"matchLabels": {"app": "consul"}}}
    assert ingress(rendered("aurora", networkPolicy__peers=[server]))[frozenset(PEERS)][1:] == [server]


def test_monitoring_alone_reaches_the_operations_port() -> None:
    (who,) = ingress(rendered("aurora"))[frozenset(OPERATIONS)]
    assert who == {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "monitoring"}}}
    assert frozenset(OPERATIONS) not in ingress(rendered("aurora", networkPolicy__monitoring=[]))


def test_all_clients_are_allowed_unless_restricted() -> None:
    assert ingress(rendered("aurora"))[frozenset(PUBLIC)] is None
    release = rendered("three-az")
    *given, test = ingress(release)[frozenset(PUBLIC)]
    assert len(given) == 2
    assert test["podSelector"]["matchLabels"].items() <= release.one("Pod")["metadata"]["labels"].items()


def test_egress_can_be_restricted() -> None:
    assert rendered("aurora").one("NetworkPolicy")["spec"]["policyTypes"] == ["Ingress"]
    spec = rendered("three-az").one("NetworkPolicy")["spec"]
    assert spec["policyTypes"] == ["Ingress", "Egress"]
    open_to_all = [{port["port"] for port in rule["ports"]} for rule in spec["egress"] if "to" not in rule]
    assert open_to_all == [{53}, {443, 6443}]
    assert {"port": 5432} in spec["egress"][-1]["ports"]


def test_gossip_has_the_same_network_policy_as_peer_traffic() -> None:
    release = rendered("gossip")
    assert frozenset({5000, 7946}) in ingress(release)
    ports = {port["name"]: port for port in release.one("Service", "ringward-peers")["spec"]["ports"]}
    assert ports["gossip"]["port"] == ports["gossip-udp"]["port"] == 7946
    assert ports["gossip-udp"]["protocol"] == "UDP"


def test_nodes_find_each_other_before_they_are_ready() -> None:
    release = rendered("aurora")
    peers = release.one("Service", "ringward-peers")["spec"]
    assert peers["clusterIP"] == "None"
    assert peers["publishNotReadyAddresses"] is True
    assert release.config["distributed"]["address"] == "kubernetes:///ringward-peers.authz:5000"


def test_clients_reach_only_nodes_that_are_ready_and_only_public_ports() -> None:
    for name in ("ringward", "ringward-clients"):
        service = rendered("aurora").one("Service", name)["spec"]
        assert not service.get("publishNotReadyAddresses")
        assert {port["port"] for port in service["ports"]} == PUBLIC
    assert rendered("aurora").one("Service", "ringward-clients")["spec"]["clusterIP"] == "None"
    assert len(rendered("aurora", service__headless=False).all("Service")) == 2


@pytest.mark.parametrize(
    ("is_encrypted", "grpc", "http"), [(False, "kubernetes.io/h2c", "http"), (True, "https", "https")]
)
def test_protocols_are_declared_for_load_balancers(is_encrypted: bool, grpc: str, http: str) -> None:
    tls = {"enabled": is_encrypted, "secretName": "x" if is_encrypted else ""}
    ports = rendered("aurora", tls__public=tls).one("Service", "ringward")["spec"]["ports"]
    assert [(port["name"], port["appProtocol"]) for port in ports] == [("grpc", grpc), ("http", http)]


@pytest.mark.parametrize(
    ("given", "expected"),
    [({}, {NEXT_UPSTREAM: "off"}), ({"a": "b"}, {"a": "b", NEXT_UPSTREAM: "off"}), ({NEXT_UPSTREAM: "error"},) * 2],
)
def test_the_ingress_for_rest_keeps_nginx_from_repeating_a_deletion(
    given: dict[str, str], expected: dict[str, str]
) -> None:
    release = rendered("aurora", ingress={"http": {"host": "h.example", "annotations": given}})
    assert release.one("Ingress")["metadata"]["annotations"] == expected


def test_an_ingress_is_made_for_each_host_with_its_own_annotations() -> None:
    release = rendered(
        "aurora", ingress={"grpc": {"host": "g.example", "annotations": {"a": "GRPC"}, "tlsSecret": "t"}}
    )
    made = release.one("Ingress")
    assert made["metadata"]["name"] == "ringward-grpc"
    assert made["metadata"]["annotations"] == {"a": "GRPC"}
    assert made["spec"]["tls"] == [{"hosts": ["g.example"], "secretName": "t"}]
    backend = made["spec"]["rules"][0]["http"]["paths"][0]["backend"]
    assert backend == {"service": {"name": "ringward", "port": {"name": "grpc"}}}


def test_custom_ports_replace_the_defaults_everywhere() -> None:
    ports = {"grpc": 13478, "http": 13476, "peers": 15000, "operations": 19464, "gossip": 17946}
    release = rendered("gossip", ports=ports)
    for old in (3478, 3476, 5000, 9464, 7946):
        assert f" {old}" not in release.text
        assert f":{old}" not in release.text
    assert release.config["server"]["grpc"]["port"] == 13478
    assert release.config["distributed"]["port"] == 15000


def test_a_gateway_may_take_the_ca_from_a_config_map_or_have_a_policy_of_its_own() -> None:
    release = rendered("three-az", gateway__backendTLS={"caConfigMap": "ca", "hostname": "nodes.example"})
    assert release.one("BackendTLSPolicy")["spec"]["validation"] == {
        "hostname": "nodes.example",
        "caCertificateRefs": [{"group": "", "kind": "ConfigMap", "name": "ca"}],
    }
    assert rendered("three-az", gateway__backendTLS__enabled=False).all("BackendTLSPolicy") == []


def test_a_cluster_with_an_older_gateway_api_gets_no_policy() -> None:
    old = ("--api-versions", "gateway.networking.k8s.io/v1/HTTPRoute")
    assert "kind: BackendTLSPolicy" not in helm("template", CHART, "--values", values_file("three-az"), *old)


def test_streams_without_an_end_have_no_timeout_and_other_calls_keep_that_of_the_gateway() -> None:
    grpc_rules, http_rules = (route["spec"]["rules"] for route in rendered("three-az").all("HTTPRoute"))
    for usual, streams in (grpc_rules, http_rules):
        assert (usual.keys(), streams["timeouts"]) == ({"backendRefs"}, {"request": "0s"})
        assert streams["backendRefs"] == usual["backendRefs"]
    exact = {match["path"]["value"] for match in grpc_rules[1]["matches"]}
    (pattern,) = (match["path"]["value"] for match in http_rules[1]["matches"])
    for file in (service_pb2, feed_pb2, insight_pb2):
        for service in file.DESCRIPTOR.services_by_name.values():
            for rpc in service.methods:
                is_endless = rpc.server_streaming and rpc.name != "LookupEntityStream"
                assert (f"/{service.full_name}/{rpc.name}" in exact) == is_endless
                assert bool(re.fullmatch(pattern, Binding.of(rpc).path)) == is_endless


def test_the_timeout_of_streams_can_be_set_or_left_to_the_gateway() -> None:
    def timeouts(value: str | None) -> list[Any]:
        route = rendered("three-az", gateway__streamTimeout=value).one("HTTPRoute", "ringward-http")
        return [rule.get("timeouts") for rule in route["spec"]["rules"]]

    assert timeouts("1h") == [None, {"request": "1h"}]
    assert timeouts("") == timeouts(None) == [None]
    with pytest.raises(Refused, match="streamTimeout"):
        timeouts("1 day")


@pytest.mark.parametrize(("options", "is_gke"), [((), False), (("--set=gateway.provider=gke",), True)])
def test_the_gateway_of_gke_gets_plain_routes_and_a_health_check(options: tuple[str, ...], is_gke: bool) -> None:
    on_gke = "--api-versions=networking.gke.io/v1/HealthCheckPolicy"
    text = helm("template", CHART, "--values", values_file("three-az"), on_gke, *options)
    assert ("RegularExpression" in text) == ("timeouts:" in text) == (not is_gke)
    assert ("kind: HealthCheckPolicy" in text) == is_gke


def test_a_grpc_route_gets_no_timeouts() -> None:
    (rule,) = rendered("three-az", gateway__grpcRouteKind="GRPCRoute").one("GRPCRoute")["spec"]["rules"]
    assert rule.keys() == {"backendRefs"}
