"""values/checklist.yaml makes the same choices as the configuration for plain machines."""

from __future__ import annotations

from pathlib import Path

import pytest

from ringward.config.loading import load_configuration
from tests.helm.nodes import variables_of, written
from tests.support.chart import rendered
from tests.support.programs import ROOT

pytestmark = pytest.mark.extended

OF_THE_PLATFORM = {
    "addresses": "server.host server.grpc.port server.http.port metrics.port server.name_override database.uri"
    " metrics.host distributed.host distributed.address distributed.advertise distributed.port distributed.zone",
    "where the secrets are": "authn.keys_file authn.preshared.keys database.password_file distributed.cluster_key"
    " distributed.cluster_key_file distributed.tls.cert distributed.tls.key distributed.tls.client_ca"
    " server.grpc.tls.cert server.grpc.tls.key server.http.tls.cert server.http.tls.key",
    "a node's share of the machine": "server.instances server.memory_limit database.max_connections"
    " service.permission.cache.max_cost service.permission.cache.number_of_counters"
    " service.permission.index.max_size service.schema.cache.max_size",
    "how calls are balanced": "server.drain_delay server.max_connection_age distributed.scope",
    "the chart has a Job for it": "database.auto_migrate",
}


def test_the_chart_and_the_file_for_systemd_differ_only_in_what_the_platform_decides(tmp_path: Path) -> None:
    release = rendered("three-az", "checklist")
    file = written(release, tmp_path) / "config.yaml"
    of_chart = load_configuration(flags={}, file=file, environment=variables_of(release.node))
    of_machines = load_configuration(flags={}, file=ROOT / "deploy/systemd/config.yaml", environment={})
    different = {key for key, value in of_chart.values.items() if of_machines.values[key] != value}
    assert different == set(" ".join(OF_THE_PLATFORM.values()).split())
    assert list(of_machines.warnings) == []


def test_it_includes_failover_and_retention() -> None:
    assert rendered("three-az", "checklist", "failover", "retention").text == rendered("three-az", "checklist").text
