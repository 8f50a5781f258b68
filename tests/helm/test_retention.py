"""values/retention.yaml turns garbage collection on, and Helm's notes say when it is off."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.helm.nodes import arguments_of, variables_of, written
from tests.support.chart import Object, notes_of, rendered
from tests.support.patience import PATIENCE_S
from tests.support.programs import started

pytestmark = pytest.mark.extended

KEY = "database.garbage_collection.enabled"
OURS = "RINGWARD_DATABASE_GARBAGE_COLLECTION_ENABLED"
PERMIFYS = "PERMIFY_DATABASE_GARBAGE_COLLECTION_ENABLED"
OFF = "garbage collection is off"
UNKNOWN = "cannot tell whether these nodes collect garbage"
FROM_SECRET = {"valueFrom": {"secretKeyRef": {"name": "a", "key": "b"}}}
SOURCE = {"secretRef": {"name": "variables"}}


@pytest.mark.parametrize("file", ["aurora", "cloud-sql", "sidecar", "three-az"])
def test_retention_adds_a_window_of_30_days_and_nothing_else(file: str) -> None:
    expected = rendered(file).config
    expected["database"].setdefault("garbage_collection", {}).update(enabled=True, window=f"{30 * 24}h")
    assert rendered(file, "retention").config == expected


@pytest.mark.parametrize("in_config", [None, False, True])
@pytest.mark.parametrize(
    "variables",
    [{}, {OURS: " T "}, {OURS: "0"}, {OURS: ""}, {PERMIFYS: "true"}, {PERMIFYS: "1", OURS: "False"}],
    ids=str,
)
def test_notes_agree_with_the_node(in_config: bool | None, variables: dict[str, str], tmp_path: Path) -> None:
    collection = {"window": "1h"} | ({} if in_config is None else {"enabled": in_config})
    values = {
        "config__database__garbage_collection": collection,
        "extraEnv": [{"name": name, "value": value} for name, value in variables.items()],
    }
    release = rendered("gossip", **values)
    options = arguments_of(release.node, written(release, tmp_path))[1:]
    with started("config", *options, home=tmp_path, environment=variables_of(release.node)) as process:
        settings, _ = process.communicate(timeout=PATIENCE_S)
    (enabled,) = (line.split()[1] for line in settings.splitlines() if line.startswith(KEY))
    notes = notes_of("gossip", tmp_path, **values)
    assert (OFF in notes) == (enabled == "false")
    assert UNKNOWN not in notes


@pytest.mark.parametrize(
    ("file", "values", "said"),
    [
        ("three-az", {}, [OFF]),
        ("sidecar", {}, [OFF]),
        ("one-node", {}, []),
        ("aurora", {}, []),
        ("aurora", {"envFrom": [SOURCE]}, []),
        ("gossip", {"envFrom": [SOURCE]}, [UNKNOWN]),
        ("gossip", {"envFrom": [SOURCE | {"prefix": "PERMIFY_DATABASE_"}]}, [UNKNOWN]),
        ("gossip", {"envFrom": [SOURCE | {"prefix": "OTEL_"}]}, [OFF]),
        ("gossip", {"envFrom": [SOURCE], "extraEnv": [{"name": OURS, "value": "false"}]}, [OFF]),
        ("gossip", {"envFrom": [SOURCE], "extraEnv": [{"name": PERMIFYS, "value": "false"}]}, [UNKNOWN]),
        ("gossip", {"extraEnv": [{"name": OURS, **FROM_SECRET}]}, [UNKNOWN]),
        ("gossip", {"extraEnv": [{"name": OURS, "value": "$(COLLECT)"}]}, [UNKNOWN]),
    ],
)
def test_notes_claim_only_what_helm_can_know(file: str, values: Object, said: list[str], tmp_path: Path) -> None:
    notes = notes_of(file, tmp_path, **values)
    assert [it for it in (OFF, UNKNOWN) if it in notes] == said
