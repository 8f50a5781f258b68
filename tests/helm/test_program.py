"""The program accepts the configuration, variables and commands that the chart renders."""

from __future__ import annotations

from copy import deepcopy
from pathlib import Path
from typing import Any

import pytest

from tests.helm.nodes import arguments_of, variables_of, written
from tests.support.chart import VALUE_FILES, Rendered, rendered
from tests.support.patience import PATIENCE_S
from tests.support.programs import started

pytestmark = pytest.mark.extended

MORE: dict[str, dict[str, Any]] = {
    "consul": {
        "cluster__membership": {"engine": "consul", "address": "consul://$(HOST_IP):8500/ringward"},
        "database__uriSecret__name": "database",
    },
    "oidc": {
        "authn": {"method": "oidc", "oidc": {"issuer": "https://login.example.com", "audience": "authz"}},
        "cluster__keySecret__name": "cluster",
        "config": {
            "authn": {"oidc": {"valid_methods": ["ES256"], "roles": ["check"], "tenants": ["*"]}},
            "service": {"watch": {"enabled": True}},
        },
        "database": {"uri": "postgres://app@db/ringward", "passwordSecret": {"name": "password"}},
    },
    "secrets": {
        "cluster__membership": {"engine": "consul", "addressSecret": {"name": "consul"}},
        "config": {"tracer": {"enabled": True, "exporter": "otlp", "endpoint": "localhost:4318"}},
        "database": {"writer": {"uriSecret": {"name": "d"}}, "reader": {"uriSecret": {"name": "d"}}},
        "rateLimit__redisSecret__name": "redis",
        "secretEnv": {"RINGWARD_TRACER_HEADERS": {"name": "collector", "key": "headers"}},
    },
    "serf": {
        "cluster__membership": {"engine": "serf", "serf": {"keyringSecret": {"name": "gossip"}}},
        "database__uriSecret__name": "database",
        "zone": {"from": "value", "value": "eu-1a"},
    },
    "tls": {
        "database__uriSecret__name": "database",
        "tls": {
            "public": {"enabled": True, "secretName": "public", "clientCertificates": True},
            "peers": {"enabled": True, "secretName": "peers"},
        },
    },
}


WARNING = "tokens travel unencrypted"


def releases() -> list[Any]:
    return [
        *(pytest.param(lambda file=file: rendered(file), id=file) for file in VALUE_FILES if file != "sidecar"),
        pytest.param(lambda: rendered("sidecar"), id="sidecar"),
        *(pytest.param(lambda values=values: rendered(**values), id=name) for name, values in MORE.items()),
    ]


def shown(release: Rendered, node: dict[str, Any], home: Path) -> tuple[int, str, str]:
    """What ``ringward config`` says to the options, variables and files of a node."""
    arguments = arguments_of(node, written(release, home))
    assert arguments[0] == "serve"
    with started("config", *arguments[1:], home=home, environment=variables_of(node)) as process:
        stdout, stderr = process.communicate(timeout=PATIENCE_S)
    return process.returncode, stdout, stderr


@pytest.mark.parametrize("release", releases())
def test_the_program_accepts_the_rendered_configuration(release: Any, tmp_path: Path) -> None:
    made = release()
    if not made.all("Deployment"):  # a sidecar's container is rendered by the application's chart alone
        cluster = deepcopy(rendered("sidecar", sidecar__enabled=False))
        cluster.all("ConfigMap")[0]["data"] = made.files
        made = cluster
    code, settings, complaints = shown(made, made.node, tmp_path)
    assert code == 0, complaints
    said = [line for line in complaints.splitlines() if WARNING not in line]
    assert said == []
    values = {line.split()[0]: line.split()[1] for line in settings.splitlines()}
    for key, value in _leaves(made.config).items():
        assert key in values, key
        if isinstance(value, bool):
            assert values[key] == str(value).lower()
    if made.config.get("distributed"):
        assert values["distributed.advertise"] == "127.0.0.1:5000"
        assert values["distributed.zone"] == "eu-1a"


def test_a_setting_the_program_does_not_know_would_be_noticed(tmp_path: Path) -> None:
    release = deepcopy(rendered("one-node"))
    release.all("ConfigMap")[0]["data"]["config.yaml"] += "\nmetric: {port: 1}\n"
    code, _, complaints = shown(release, release.node, tmp_path)
    assert code == 1
    assert "metric: unknown key; did you mean metrics?" in complaints


def _leaves(section: dict[str, Any], above: str = "") -> dict[str, Any]:
    found: dict[str, Any] = {}
    for name, value in section.items():
        found |= _leaves(value, f"{above}{name}.") if isinstance(value, dict) else {above + name: value}
    return found
