"""Files made for Permify, used as they are: configurations and validation files, by the program itself."""

from __future__ import annotations

import json
import signal
import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from ringward.config.sources import from_file
from ringward.text.located_yaml import YamlMap, YamlNode, read_yaml
from tests.support.patience import PATIENCE_S
from tests.support.programs import finished, read_until, started

CONFIGURATIONS = Path(__file__).parent / "contract_files"
SCENARIOS = Path(__file__).parents[1] / "scenarios"
VALIDATION_FILES = ["github_like", "shared_documents", "notion_like", "bank_rules"]


class QuietServer(SimpleHTTPRequestHandler):
    """Serves a folder."""

    def log_message(self, *_arguments: object) -> None:
        """Say nothing."""


@pytest.fixture
def scenarios_on_the_web() -> Iterator[str]:
    """The address of a web server that shows the scenario files."""
    handler = partial(QuietServer, directory=str(SCENARIOS))
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()


def keys_of(node: YamlNode, prefix: str = "") -> set[str]:
    """The keys of all values in a tree, such as ``server.grpc.port``."""
    if not isinstance(node, YamlMap):
        return {prefix}
    return {key for name, entry in node.entries.items() for key in keys_of(entry, f"{prefix}.{name}".lstrip("."))}


@pytest.mark.parametrize("name", ["single_node", "cluster"])
def test_every_key_of_a_configuration_file_is_read(name: str) -> None:
    path = CONFIGURATIONS / f"{name}.yaml"
    readings = from_file(path)
    keys = keys_of(read_yaml(path.read_text(encoding="utf-8"), name=path.name))

    assert readings.problems == []
    assert set(readings.given) | {"logger.file", "service.data"} == keys
    assert [warning.partition(": ")[2] for warning in readings.warnings] == ["logger.file: nothing reads this key"]


@pytest.mark.extended
def test_a_node_runs_with_the_configuration_of_a_single_node(tmp_path: Path) -> None:
    shown = finished("config", "-c", str(CONFIGURATIONS / "single_node.yaml"), home=tmp_path)
    assert shown.returncode == 0, shown.stderr
    assert "service.permission.cache.max_cost" in shown.stdout

    with started("serve", "-c", str(CONFIGURATIONS / "single_node.yaml"), home=tmp_path) as process:
        event = json.loads(read_until(process, "node started", from_stderr=True))
        process.send_signal(signal.SIGTERM)
        process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 0
    assert event["data"].startswith("memory")


@pytest.mark.slow
def test_cluster_configuration_is_fully_parsed_and_secrets_are_hidden(tmp_path: Path) -> None:
    command = ("config", "-c", str(CONFIGURATIONS / "cluster.yaml"))
    assert "error: distributed.cluster_key: must be given" in finished(*command, home=tmp_path).stderr
    result = finished(*command, "--distributed-cluster-key=the-key-of-the-nodes", home=tmp_path)

    assert result.returncode == 0, result.stderr
    assert result.stderr.count("service.circuit_breaker") == 1
    lines = {line.split()[0]: line for line in result.stdout.splitlines()}
    assert "200h0m0s" in lines["database.garbage_collection.window"]
    assert "kubernetes:///permify.default:5000" in lines["distributed.address"]
    assert "256MiB" in lines["service.permission.cache.max_cost"]
    assert all("cluster.yaml" in lines[key] for key in ("authn.preshared.keys", "database.uri", "account_id"))
    assert not any(secret in result.stdout + result.stderr for secret in ("first-secret", "hidden-password", "3fa9"))


@pytest.mark.slow
def test_validation_files_pass_as_paths_and_file_urls(tmp_path: Path) -> None:
    paths = [SCENARIOS / f"{name}.yaml" for name in VALIDATION_FILES]
    sources = [*map(str, paths[:2]), *(path.as_uri() for path in paths[2:])]
    result = finished("validate", *sources, home=tmp_path)

    assert result.returncode == 0, result.stdout + result.stderr
    assert result.stdout.count("\nSUCCESS: ") == len(paths)
    for kind in ("checks", "entity_filters", "subject_filters"):
        assert f"  {kind}:\n    success: " in result.stdout


@pytest.mark.extended
def test_validation_file_over_http_passes_or_fails_by_its_assertions(scenarios_on_the_web: str, tmp_path: Path) -> None:
    result = finished("validate", f"{scenarios_on_the_web}/bank_rules.yaml", home=tmp_path)
    assert result.returncode == 0, result.stdout + result.stderr

    text = (SCENARIOS / "bank_rules.yaml").read_text(encoding="utf-8")
    wrong = tmp_path / "wrong.yaml"
    wrong.write_text(text.replace('audit: ["company"]', 'audit: ["savings"]'), encoding="utf-8")
    result = finished("validate", str(wrong), home=tmp_path)
    assert result.returncode == 1
    assert "    fail: user:mia audit account\n      expected: [savings]\n      actual:   [company]\n" in result.stdout
    assert "      missing:  [savings]\n      too many: [company]\n" in result.stdout


@pytest.mark.extended
def test_a_schema_may_lie_beside_the_file_on_disk_and_on_the_web(tmp_path: Path) -> None:
    (tmp_path / "parts").mkdir()
    (tmp_path / "parts" / "doc.perm").write_text("entity user {}\nentity doc {\n relation owner @user\n}\n", "utf-8")
    (tmp_path / "file.yaml").write_text(
        "schema: parts/doc.perm\nrelationships: ['doc:1#owner@user:1']\nscenarios:\n"
        "  - checks: [{entity: 'doc:1', subject: 'user:1', assertions: {owner: true}}]\n",
        encoding="utf-8",
    )
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(QuietServer, directory=str(tmp_path))) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        address = f"http://127.0.0.1:{server.server_port}"
        validated = finished("validate", str(tmp_path / "file.yaml"), f"{address}/file.yaml", home=tmp_path)
        shown = finished("ast", f"{address}/file.yaml", home=tmp_path)
        missing = finished("ast", f"{address}/parts/nothing.perm", home=tmp_path)
        server.shutdown()
        thread.join()

    assert validated.returncode == 0, validated.stderr
    assert validated.stdout.count("SUCCESS: 1 of 1") == 2
    assert set(json.loads(shown.stdout)["entityDefinitions"]) == {"user", "doc"}
    assert (missing.returncode, missing.stderr.count("cannot read: 404 ")) == (1, 1)


@pytest.mark.extended
def test_coverage_of_a_validation_file_is_reported(tmp_path: Path) -> None:
    path = str(SCENARIOS / "notion_like.yaml")
    result = finished("coverage", path, "--coverage-relationships=70", "--output=json", home=tmp_path)

    assert result.returncode == 0, result.stdout + result.stderr
    report = json.loads(result.stdout)
    assert report["result"] == "SUCCESS"
    (page,) = (entity for entity in report["entities"] if entity["name"] == "page")
    assert page["relationships"]["uncovered"] == ["page#reader@workspace#guest"]
