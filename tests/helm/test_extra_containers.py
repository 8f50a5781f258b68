"""The user's containers reach the right pods in the right order, and conflicts are refused."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tests.support.chart import Object, Refused, application_chart, container, helm, rendered

pytestmark = pytest.mark.extended

VALUES = ("extraSidecars", "extraInitContainers", "extraContainers")
OWN_CONTAINERS: dict[str, Any] = {"migrations__by": "job", "zone__from": "node"}


def extra(name: str, *ports: int, **fields: Any) -> Object:
    return {"name": name, "image": "example/any:1", "ports": [{"containerPort": port} for port in ports], **fields}


def names(pod: Object) -> list[str]:
    return [" ".join(it["name"] for it in pod.get(kind, ())) for kind in ("initContainers", "containers")]


def test_sidecars_start_first_and_the_job_gets_no_container_that_would_keep_it_running() -> None:
    release = rendered(
        "gossip",
        **OWN_CONTAINERS,
        extraSidecars=[extra("proxy"), extra("agent")],
        extraInitContainers=[extra("setup")],
        extraContainers=[extra("logs"), extra("debug")],
    )
    job = release.one("Job")["spec"]["template"]["spec"]
    assert names(release.pod) == ["proxy agent setup migrated zone serf", "ringward logs debug"]
    assert names(job) == ["proxy agent setup", "migrate"]
    assert names(release.one("Pod")["spec"]) == ["", "ask"]
    assert [it.get("restartPolicy") for it in job["initContainers"]] == ["Always", "Always", None]
    assert job["initContainers"] == release.pod["initContainers"][:3]


def test_the_job_is_no_hook_and_has_the_annotated_account_of_the_nodes() -> None:
    release = rendered("cloud-sql")
    account, job = release.one("ServiceAccount")["metadata"], release.one("Job")
    assert list(account["annotations"]) == ["iam.gke.io/gcp-service-account"]
    assert job["spec"]["template"]["spec"]["serviceAccountName"] == release.pod["serviceAccountName"] == account["name"]
    assert "annotations" not in job["metadata"]


def test_restricted_egress_lets_the_proxy_out_and_does_not_select_the_job() -> None:
    release = rendered("cloud-sql", networkPolicy__egress__restricted=True)
    policy = release.one("NetworkPolicy")["spec"]
    assert {port["port"] for rule in policy["egress"] for port in rule["ports"]} == {53, 5000, 3307, 443, 80, 988}
    labels = release.one("Job")["spec"]["template"]["metadata"]["labels"]
    assert not policy["podSelector"]["matchLabels"].items() <= labels.items()


@pytest.mark.parametrize("value", VALUES)
def test_a_container_has_the_security_context_of_a_node_except_for_fields_that_it_sets(value: str) -> None:
    own = {"readOnlyRootFilesystem": False, "runAsUser": 1_000_660_000}
    values: Object = {value: [extra("own", securityContext=own), extra("plain")]}
    release = rendered("one-node", **values)
    assert container(release.pod, "own")["securityContext"] == release.node["securityContext"] | own
    assert container(release.pod, "plain")["securityContext"] == release.node["securityContext"]


@pytest.mark.parametrize("value", VALUES)
def test_the_autoscaler_measures_only_the_node(value: str) -> None:
    def cpu(**values: Any) -> Any:
        return rendered("three-az", **values).one("HorizontalPodAutoscaler")["spec"]["metrics"][0]

    only_the_node = cpu()["resource"] | {"container": "ringward"}
    assert cpu(**{value: [extra("proxy")]}) == {"type": "ContainerResource", "containerResource": only_the_node}


@pytest.mark.parametrize(
    ("values", "said"),
    [
        *(
            ({"extraSidecars": [extra(name)]}, f"extraSidecars: another container is already named {name};")
            for name in ("ringward", "migrate", "migrated", "zone", "serf")
        ),
        ({"extraSidecars": [extra("a")], "extraContainers": [extra("a")]}, "extraContainers: another container"),
        ({"extraSidecars": [extra("a", 9090)], "ports__operations": 9090}, "9090/TCP of a is .* container ringward"),
        ({"extraInitContainers": [extra("a", 7373, restartPolicy="Always")]}, "7373/TCP of a is .* container serf"),
        ({"extraSidecars": [extra("a", 80)], "extraContainers": [extra("b", 80)]}, "80/TCP of b is .* container a"),
        ({"extraSidecars": [extra("a") | {"ports": [{"name": "http", "containerPort": 80}]}]}, "port name http of a"),
        ({"extraContainers": [extra("a")], "sidecar__enabled": True}, "extraContainers: has no effect"),
        ({"extraContainers": [{"name": "a"}]}, "/extraContainers/0': missing property 'image'"),
        ({"extraInitContainers": [extra("My_Proxy")]}, "/extraInitContainers/0/name': 'My_Proxy' does not match"),
        ({"extraSidecars": [extra("a", restartPolicy="Never")]}, "/extraSidecars/0/restartPolicy': value must be"),
        ({"extraSidecars": [extra("a") | {"ports": [5432]}]}, "/extraSidecars/0/ports/0': got number, want object"),
        ({"extraSidecars": "- name: a"}, "/extraSidecars': got string, want array"),
    ],
)
def test_conflicting_or_malformed_containers_are_refused(values: Object, said: str) -> None:
    with pytest.raises(Refused, match=said):
        rendered("gossip", **OWN_CONTAINERS, **values)


def test_names_and_ports_that_are_free_in_this_release_are_accepted() -> None:
    udp = extra("udp") | {"ports": [{"containerPort": 3476, "protocol": "UDP"}]}
    release = rendered("one-node", extraSidecars=[extra("serf", 5000), udp], extraInitContainers=[extra("zone", 3476)])
    assert names(release.pod) == ["serf udp zone", "ringward"]


def test_a_subchart_refuses_sidecars_on_an_old_kubernetes(tmp_path: Path) -> None:
    values = "sidecar.enabled=true database.uriSecret.name=d cluster.keySecret.name=k"
    values += " extraSidecars[0].name=proxy extraSidecars[0].image=i"
    command = ("template", str(application_chart(tmp_path)), *(f"--set=ringward.{it}" for it in values.split()))
    assert "name: proxy" in helm(*command, "--kube-version=1.30.0-gke.1")
    with pytest.raises(Refused, match=r"proxy is a native sidecar, .* 1\.30 or newer, not v1\.28"):
        helm(*command, "--kube-version=1.28.9")
