"""A node starts and answers from each example, and with each sink of the decision log, under its pod's restrictions."""

from __future__ import annotations

import base64
import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.kubernetes.api import Object, collection
from tests.kubernetes.cluster import MARKS, until
from tests.kubernetes.load import Load
from tests.kubernetes.release import WITH_KEY, Release
from tests.support.chart import CHART, EXAMPLES, application_chart, container, nested, values_file

pytestmark = MARKS

ONE_NODE = {"replicas": 1, "autoscaling__minReplicas": 1, "shutdown__drainSeconds": 3}
POSTGRES = {"database__uriSecret__name": "ringward", **ONE_NODE}

COLLECTOR = """
from http.server import BaseHTTPRequestHandler, HTTPServer
import gzip
class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        print(gzip.decompress(body) if self.headers["content-encoding"] == "gzip" else body, flush=True)
        self.send_response(200)
        self.send_header("content-type", "application/x-protobuf")
        self.end_headers()
HTTPServer(("127.0.0.1", 4318), Handler).serve_forever()
"""


def provide_what_examples_need(release: Release) -> None:
    """Create the Secrets that the examples name, and a volume for a claim."""
    secret = release.cluster.api.get(f"{collection('secrets', release.namespace)}/ringward")["data"]
    data = {key: base64.b64decode(text).decode() for key, text in secret.items()}
    data |= {"writer-uri": data["uri"], "reader-uri": data["uri"]}
    data["keyring.json"] = json.dumps([base64.b64encode(bytes(range(32))).decode()])
    for name in ("ringward", "ringward-aurora", "ringward-cluster", "ringward-database"):
        release.put_secret(name, data)
    release.add_volume()


def start(release: Release, folder: Path, *files: str, **more: Any) -> Object:
    """Install one node, have it answer an allowed and a denied check, and return its pod."""
    provide_what_examples_need(release)
    values: Object = {}
    for section in (*(yaml.safe_load(values_file(file).read_text()) for file in files), nested(ONE_NODE | more)):
        values = merged(values, section)
    postgres = release.cluster.postgres
    for proxy in (it for it in values.get("extraSidecars", ()) if it["name"] == "cloud-sql-proxy"):
        proxy["image"] = "example/sql-proxy:1"
        proxy["args"][-1] = f"{postgres.host}:{postgres.port}"
        release.connect_as("postgres", owner="postgres", place=f"127.0.0.1:5432/{release.namespace}?sslmode=disable")
    if "three-az" in files:
        values["networkPolicy"] = release.three_az_network()
    is_sidecar = "sidecar" in values
    selector = "app=ringward" if is_sidecar else "app.kubernetes.io/component=node"
    if is_sidecar:
        release.deploy(chart=application_chart(folder), ringward=values | WITH_KEY)
    else:
        release.deploy(**values)
    release.issue_certificates()
    (pod,) = release.wait_for_pods(1, selector)
    load = Load(release, is_encrypted="tls" in values)
    load.write_data()
    assert (load.allows(1, "u1"), load.allows(1, "u2")) == (True, False)
    return pod


def merged(first: Object, second: Object) -> Object:
    both = {key: merged(first[key], it) for key, it in second.items() if isinstance(it, dict) and key in first}
    return first | second | both


@pytest.mark.parametrize("example", EXAMPLES)
def test_a_node_starts_from_each_example(release: Release, example: str, tmp_path: Path) -> None:
    pod = start(release, tmp_path, *EXAMPLES[example])
    assert release.log(pod).count("node started") == 1
    collects = example in ("aurora", "checklist", "retention")
    assert ("\nringward_garbage_collection_enabled 1" in release.read(pod)) == collects


def test_a_node_starts_from_the_defaults_and_a_database(release: Release, tmp_path: Path) -> None:
    pod = start(release, tmp_path, **POSTGRES)
    assert release.log(pod).count("node started") == 1


@pytest.mark.parametrize(
    ("example", "values", "file"),
    [
        (
            "aurora",
            {"config__decisions": {"enabled": True, "sink": "file"}},
            "ringward-decision-folder/decisions.jsonl",
        ),
        ("sidecar", {"config__decisions": {"enabled": True, "path": "a/b"}}, "ringward-decision-folder/a/b"),
        ("aurora", {"config__decisions": {"enabled": True, "path": "~/log"}}, "ringward-decision-folder/log"),
        ("aurora", {"envFrom": [{"secretRef": {"name": "variables"}}]}, "ringward-decision-folder/decisions.jsonl"),
        ("one-node", {"config__decisions": {"enabled": True, "path": "/data/log"}}, "/data/log"),
        ("aurora", {"config__decisions": {"enabled": True, "path": "/dev/stdout"}}, ""),
    ],
    ids=["default", "relative", "home", "envFrom", "claim", "stdout"],
)
def test_decisions_reach_a_file(release: Release, example: str, values: Object, file: str, tmp_path: Path) -> None:
    release.put_secret("variables", {"RINGWARD_DECISIONS_ENABLED": "true"})
    pod = start(release, tmp_path, example, **values)
    for mount in container(pod["spec"], "ringward")["volumeMounts"]:
        if file.startswith(f"{mount['name']}/"):
            file = file.replace(mount["name"], mount["mountPath"])
    until(lambda: "user:u2" in (release.execute(pod, "cat", file) if file else release.log(pod)), "it is recorded")


def test_decisions_reach_postgres(release: Release, tmp_path: Path) -> None:
    start(release, tmp_path, **POSTGRES, config__decisions={"enabled": True, "sink": "postgres", "durable": True})
    is_recorded = "DO $$ BEGIN ASSERT EXISTS (SELECT FROM ringward.decisions); END $$"
    release.cluster.postgres.execute(is_recorded, release.namespace)


def test_decisions_reach_a_collector(release: Release, tmp_path: Path) -> None:
    image = f"ringward:{yaml.safe_load((CHART / 'Chart.yaml').read_text())['appVersion']}"
    collector = {"name": "collector", "image": image, "command": ["tini", "--", "python", "-c", COLLECTOR]}
    config = {
        "decisions": {"enabled": True, "sink": "otlp"},
        "logger": {"endpoint": "127.0.0.1:4318", "insecure": True},
    }
    pod = start(release, tmp_path, **POSTGRES, config=config, extraSidecars=[collector])
    until(lambda: "user:u2" in release.log(pod, "collector"), "the denial has arrived")
