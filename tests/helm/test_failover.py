"""With values/failover.yaml, nodes pass their probes and answer checks while the database is down."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import aiohttp
import pytest
import yaml

from ringward.api.health import DEGRADED_PING_TIMEOUT_S
from tests.helm.nodes import ChartNode
from tests.support.chart import (
    CHART,
    EXAMPLES,
    Object,
    Rendered,
    application_chart,
    notes_of,
    rendered,
    values_file,
)
from tests.support.eventually import eventually
from tests.support.postgres import PostgresServer, postgres_server, replica_of

pytestmark = pytest.mark.extended

BOUND = "config__service__max_outage_staleness"
VARIABLE = "RINGWARD_SERVICE_MAX_OUTAGE_STALENESS"
OFF = "checks fail during a failover"
ON = "can miss revocations for 2m"
UNKNOWN = "cannot tell whether checks go on"
DURABLE = "a durable decision log"


@pytest.fixture
def server() -> Iterator[PostgresServer]:
    with postgres_server(synchronous_commit="on") as running:
        yield running
        if not running.is_running:
            running.start()  # the context expects to stop it


@pytest.fixture(params=["deployment", "sidecar"])
def release(request: pytest.FixtureRequest, tmp_path: Path) -> Rendered:
    if request.param == "deployment":
        return rendered("failover", database__uriSecret__name="database")
    chart = application_chart(tmp_path)
    (chart / "values.yaml").write_text(yaml.safe_dump({"ringward": yaml.safe_load(values_file("sidecar").read_text())}))
    return rendered(chart=chart, ringward=yaml.safe_load(values_file("failover").read_text()))


async def wait_for_answer(node: ChartNode, user: str, expected: str) -> None:
    async def is_given() -> bool:
        return await node.check(user) == expected

    await eventually(is_given)


async def start_with_tenant_in_memory(node: ChartNode) -> None:
    async def is_loaded() -> bool:
        await node.check("ann")
        async with aiohttp.request("GET", node.url("/metrics", "operations")) as response:
            return "\nringward_index_loads_total 1" in await response.text()

    node.start()
    await node.wait_for("readinessProbe")
    await node.write_data()
    await eventually(is_loaded)


@pytest.mark.parametrize("file", ["aurora", "cloud-sql", "sidecar", "three-az"])
def test_failover_changes_only_the_bound_and_preloading(file: str) -> None:
    expected = rendered(file, "retention").config
    expected["service"] |= {"max_outage_staleness": "2m", "preload": ["*"]}
    assert rendered(file, "retention", "failover").config == expected


def test_the_readme_merges_the_two_files_for_a_sidecar() -> None:
    block = (CHART / "README.md").read_text(encoding="utf-8").partition("```yaml\nringward:\n")[2].partition("```")[0]
    values = yaml.safe_load(block)
    assert rendered(**values).text == rendered("sidecar", "failover").text


@pytest.mark.parametrize("example", EXAMPLES)
@pytest.mark.parametrize("resources", [{}, {"requests": {"cpu": 1}}], ids=["limit", "no-limit"])
def test_only_memory_limits_the_cached_schemas(example: str, resources: Object) -> None:
    service = rendered(*EXAMPLES[example], resources=resources).config["service"]
    assert service.get("schema", {}).get("cache", {}).keys() <= {"max_size"}


def test_health_checks_outlast_the_ping_of_a_silent_database(release: Rendered) -> None:
    annotations = yaml.safe_load((CHART / "snippets/aws-load-balancer.yaml").read_text())["service"]["annotations"]
    balancer_s = int(annotations["service.beta.kubernetes.io/aws-load-balancer-healthcheck-timeout"])
    assert min(balancer_s, release.node["readinessProbe"]["timeoutSeconds"]) >= 2 * DEGRADED_PING_TIMEOUT_S


async def test_a_node_answers_through_a_failover_and_a_new_one_waits(
    release: Rendered, server: PostgresServer, tmp_path: Path
) -> None:
    node = ChartNode(release, tmp_path / "node", server.uri())
    added = ChartNode(release, tmp_path / "added", server.uri())
    with ExitStack() as stack:
        stack.callback(node.stop)
        stack.callback(added.stop)
        await start_with_tenant_in_memory(node)
        standby = stack.enter_context(replica_of(server))
        server.stop("immediate")
        added.start()
        await added.wait_for("livenessProbe")
        assert not await added.passes("readinessProbe")
        assert await node.passes("livenessProbe")
        assert await node.passes("readinessProbe")
        assert await node.check("ann") == "stale allowed"
        assert await node.check("ben") == "stale denied"

        # The standby takes over the writer's address.
        standby.execute("SELECT pg_promote()")
        standby.stop()
        standby.configure(port=str(server.port))
        standby.start()
        await added.wait_for("readinessProbe")
        await added.grant("ben")
        await wait_for_answer(node, "ben", "allowed")


async def test_beyond_the_bound_a_node_is_alive_but_unready_and_recovers(
    server: PostgresServer, tmp_path: Path
) -> None:
    values: Object = {BOUND: "1s", "database__uriSecret__name": "database"}
    node = ChartNode(rendered("failover", **values), tmp_path / "node", server.uri())

    async def is_unready() -> bool:
        return not await node.passes("readinessProbe")

    with ExitStack() as stack:
        stack.callback(node.stop)
        await start_with_tenant_in_memory(node)
        server.stop("immediate")
        await eventually(is_unready)
        assert await node.check("ann") == "503"
        assert await node.passes("livenessProbe")
        server.start()
        await node.wait_for("readinessProbe")
        await wait_for_answer(node, "ann", "allowed")


@pytest.mark.parametrize(
    ("file", "values", "said"),
    [
        ("three-az", {}, [OFF]),
        ("sidecar", {}, [OFF]),
        ("one-node", {}, []),
        ("sidecar", {BOUND: "2m"}, [ON]),
        ("gossip", {BOUND: "0m0.0s"}, [OFF]),
        ("gossip", {BOUND: "2m", "extraEnv": [{"name": VARIABLE, "value": "0"}]}, [OFF]),
        ("gossip", {"extraEnv": [{"name": VARIABLE, "value": "2m"}]}, [ON]),
        ("gossip", {"extraEnv": [{"name": VARIABLE, "value": "1$(REST)"}]}, [UNKNOWN]),
        ("gossip", {"envFrom": [{"secretRef": {"name": "a"}}]}, [UNKNOWN]),
        ("gossip", {BOUND: "2m", "config__decisions": {"enabled": True, "sink": "postgres"}}, [ON]),
        ("gossip", {BOUND: "2m", "config__decisions": {"enabled": True, "durable": True, "sink": "file"}}, [ON]),
        (
            "gossip",
            {BOUND: "2m", "config__decisions": {"enabled": True, "durable": True, "sink": "postgres"}},
            [ON, DURABLE],
        ),
    ],
)
def test_notes_say_what_a_failover_does(file: str, values: Object, said: list[str], tmp_path: Path) -> None:
    notes = notes_of(file, tmp_path, **values)
    assert [it for it in (OFF, ON, UNKNOWN, DURABLE) if it in notes] == said
