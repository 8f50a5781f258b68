"""Tests the template that adds a node to an application's pod as a sidecar."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import yaml

from tests.support.chart import CHART, Rendered, application_chart, container, helm, notes_of, rendered, values_file

pytestmark = pytest.mark.extended


@pytest.fixture
def application(tmp_path: Path) -> Rendered:
    """The chart of an application that depends on ours, rendered with its file of values below ``ringward``."""
    chart = application_chart(tmp_path)
    values = {"ringward": yaml.safe_load(values_file("sidecar").read_text(encoding="utf-8"))}
    (chart / "values.yaml").write_text(yaml.safe_dump(values), encoding="utf-8")
    text = helm("template", "shop", chart, "--namespace", "authz")
    return Rendered(text, tuple(it for it in yaml.safe_load_all(text) if it))


def test_the_node_is_a_native_sidecar_with_a_readiness_startup_probe(application: Rendered) -> None:
    node = container(application.pod, "ringward")
    assert node in application.pod["initContainers"]
    assert node["restartPolicy"] == "Always"
    assert node["startupProbe"]["httpGet"]["path"] == "/readyz"
    assert application.pod["terminationGracePeriodSeconds"] == 30 + 40


def test_nodes_beside_applications_find_each_other(application: Rendered) -> None:
    (service,) = application.all("Service")
    labels = application.one("Deployment")["spec"]["template"]["metadata"]["labels"]
    assert service["spec"]["selector"].items() <= labels.items()
    config = yaml.safe_load(application.one("ConfigMap")["data"]["config.yaml"])
    assert config["distributed"]["address"] == f"kubernetes:///{service['metadata']['name']}.authz:5000"
    assert config["service"]["permission"]["cache"]["number_of_counters"] > 0


@pytest.mark.parametrize("value", [True, False, None], ids=["on", "off", "missing-with-reuse-values"])
def test_only_false_removes_the_readiness_probe(value: bool | None, application: Rendered, tmp_path: Path) -> None:
    expected = application.node
    assert expected["readinessProbe"]["httpGet"]["path"] == "/readyz"
    if value is False:
        del expected["readinessProbe"]
    assert rendered(chart=tmp_path / "application", ringward__sidecar__readinessProbe=value).node == expected


@pytest.mark.parametrize("file", ["gossip", "sidecar"])
def test_notes_say_that_a_deployment_keeps_its_readiness_probe(file: str, tmp_path: Path) -> None:
    assert rendered(file, sidecar__readinessProbe=False).text == rendered(file).text
    notes = notes_of(file, tmp_path, sidecar__readinessProbe=False)
    assert ("sidecar.readinessProbe, because sidecar.enabled is false" in notes) == (file == "gossip")


def test_the_application_of_the_tests_has_the_pod_template_of_the_readme(tmp_path: Path) -> None:
    printed = (CHART / "README.md").read_text().partition("application's pod template:\n\n```yaml\n")[2].split("```")[0]
    (template,) = (application_chart(tmp_path) / "templates").iterdir()
    without_application = re.sub(r"        app: .*\n|      containers:\n(        .*\n)+", "", template.read_text())
    assert printed == without_application[without_application.index("  template:") :]
