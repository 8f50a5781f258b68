"""A setting that names a file finds it in the pod, or Helm says that it won't. tests/kubernetes starts the nodes."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from helm.schema import settable
from ringward.config.setting import Setting, ValueKind
from ringward.config.settings_table import SETTINGS
from tests.support.chart import Object, Refused, notes_of, rendered

pytestmark = pytest.mark.extended

SOURCE = {"envFrom": [{"secretRef": {"name": "variables"}}]}
WARNING = "nodes may fail because of these files"


def decisions(**settings: object) -> Object:
    return {"config__decisions": {"enabled": True, **settings}}


def volume(path: str, source: Object, **mount: object) -> Object:
    return {"extraVolumes": [{"name": "a", **source}], "extraVolumeMounts": [{"name": "a", "mountPath": path, **mount}]}


def variables(**values: str) -> Object:
    return {"extraEnv": [{"name": name, "value": value} for name, value in values.items()]}


def address(options: str) -> Object:
    return {"database__uriSecret__name": "", "database__uri": f"postgres://app@db/ringward?{options}"}


def names_a_file(setting: Setting) -> bool:
    return setting.kind is ValueKind.TEXT and re.match(r"(\w+ )?file\b", setting.help, re.IGNORECASE) is not None


def test_the_only_file_that_config_can_name_is_the_decision_log() -> None:
    """A new setting of this kind needs a rule in templates/_paths.tpl."""
    assert [it.key for it in settable() if names_a_file(it)] == ["decisions.path"]


def test_notes_name_each_variable_whose_file_is_not_mounted(tmp_path: Path) -> None:
    names = [f"RINGWARD_{it.env_suffix}" for it in SETTINGS if names_a_file(it) and it.key != "decisions.path"]
    names += ["PGPASSFILE", "PGSSLROOTCERT", "SSL_CERT_FILE", "OTEL_EXPORTER_OTLP_TRACES_CLIENT_KEY"]
    notes = notes_of("gossip", tmp_path, **variables(**dict.fromkeys(names, "/missing/file")))
    assert re.findall(r'- (\w+) in extraEnv: no volume has "/missing/file"', notes) == names


@pytest.mark.parametrize(
    ("values", "working_folder", "mounted"),
    [
        (decisions(sink="file"), "/decisions", "/decisions"),
        (variables(PERMIFY_DECISIONS_ENABLED="1", PERMIFY_DECISIONS_SINK="file"), "/decisions", "/decisions"),
        (SOURCE, "/decisions", "/decisions"),
        (decisions(path="/decisions/a"), None, "/decisions"),
        (decisions(path="/data/a"), None, "/data"),
        (decisions() | volume("/decisions/", {"ephemeral": {}}), "/decisions", None),
        (decisions(path="/log/a") | volume("/log", {"emptyDir": {}}), None, None),
        (decisions(path="log/a") | volume("/etc/ringward/log", {"emptyDir": {}}), None, None),
        (decisions(path="/log/a") | {"injectedFolders": ["/log"]}, None, None),
        (decisions(path="/data/log/a") | volume("/data/log", {"emptyDir": {}}), None, None),
        (decisions(path="/data/a") | SOURCE, None, "/data"),
        (decisions(path="/dev/stdout"), None, None),
        (decisions(path="/tmp/a"), None, None),
        (decisions(sink="postgres"), None, None),
        (decisions() | variables(RINGWARD_DECISIONS_SINK="OTLP"), None, None),
        (decisions(enabled=False, path="/log/a"), None, None),
    ],
)
def test_the_log_gets_a_volume_only_if_it_needs_one(values: Object, working_folder: str, mounted: str) -> None:
    release = rendered("gossip", **values)
    mounts = {it["name"]: it["mountPath"] for it in release.node["volumeMounts"]}
    assert (release.node.get("workingDir"), mounts.get("ringward-decision-folder")) == (working_folder, mounted)
    assert ({"name": "ringward-decision-folder", "emptyDir": {}} in release.pod["volumes"]) == bool(mounted)


@pytest.mark.parametrize("file", ["gossip", "one-node", "sidecar"])
@pytest.mark.parametrize("values", [decisions(), variables(RINGWARD_DECISIONS_ENABLED="true")])
def test_a_log_that_would_end_with_its_pod_must_be_chosen(file: str, values: Object) -> None:
    with pytest.raises(Refused, match="the decision log would be lost"):
        rendered(file, **values)


@pytest.mark.parametrize(
    ("file", "values", "said"),
    [
        ("gossip", decisions(path=""), 'cannot write "/decisions"'),
        ("gossip", decisions(path="/etc/ringward/a"), "use /decisions/decisions.jsonl"),
        ("gossip", decisions(path="/log/a") | volume("/log", {"emptyDir": {}}, readOnly=True), "cannot write"),
        ("gossip", decisions(path="/tmp/a/b") | volume("/tmp/a", {"secret": {"secretName": "a"}}), "cannot write"),
        ("gossip", decisions() | volume("/etc/ringward/ca", {"configMap": {"name": "a"}}), "cannot write"),
        ("gossip", decisions(path="/dev/stdout", durable=True), "decisions.durable needs a regular file"),
        ("gossip", address("sslrootcert=ca.crt"), 'option sslrootcert: no volume has "/etc/ringward/ca.crt"'),
    ],
)
def test_a_file_that_would_stop_the_node_is_refused(file: str, values: Object, said: str) -> None:
    with pytest.raises(Refused) as refused:
        rendered(file, **values)
    assert said in str(refused.value)


@pytest.mark.parametrize(
    ("file", "values", "said"),
    [
        ("gossip", decisions(path="/var/log/a"), 'config.decisions.path: a node cannot write "/var/log/a"'),
        ("sidecar", decisions(path="/var/log/a"), 'cannot write "/var/log/a"'),
        ("gossip", decisions(path="../a"), 'cannot write "/a"'),
        ("gossip", decisions(path="/logs/a") | volume("/log", {"emptyDir": {}}), "cannot write"),
        ("gossip", decisions() | variables(RINGWARD_DECISIONS_PATH="/a"), "RINGWARD_DECISIONS_PATH in extraEnv: a"),
        ("one-node", variables(RINGWARD_DATABASE_URI="sqlite:///var/a.db"), 'cannot write "/var/a.db"'),
    ],
)
def test_a_written_file_outside_all_mounts_gets_a_warning(file: str, values: Object, said: str, tmp_path: Path) -> None:
    """A webhook may mount its folder."""
    assert said in notes_of(file, tmp_path, **values)


@pytest.mark.parametrize(
    ("values", "warns"),
    [
        (address("sslmode=verify-full&sslrootcert=%2Fca%2Fca.crt"), True),
        (address("sslrootcert=/ca/ca.crt") | volume("/ca", {"secret": {"secretName": "a"}}), False),
        (address("sslrootcert=/ca/ca.crt") | {"injectedFolders": ["/ca"]}, False),
        (address("sslrootcert=/tls/database/ca.crt") | {"database__caSecret__name": "a"}, False),
        (address("sslrootcert=/etc/ssl/certs/ca-certificates.crt"), False),
        (address("sslrootcert=system&host=db"), False),
        (address("host=/cloudsql/instance"), True),
        (address("passfile=pgpass"), True),
        ({"cluster__membership": {"engine": "redis", "address": "rediss://redis?ca=/ca/ca.crt"}}, True),
        (decisions(path="/var/log/a") | SOURCE, True),
        (variables(PGSSLROOTCERT="$(FOLDER)/ca.crt"), False),
    ],
)
def test_notes_warn_of_a_file_that_may_come_from_elsewhere(values: Object, warns: bool, tmp_path: Path) -> None:
    assert (WARNING in notes_of("gossip", tmp_path, **values)) == warns


@pytest.mark.parametrize(
    ("file", "values", "said"),
    [
        ("gossip", decisions(sink="file"), "NOTE: each node writes its decision log to /decisions/decisions.jsonl"),
        ("gossip", decisions(sink="file", durable=True), "lost with its pod despite decisions.durable"),
        ("gossip", decisions(path="/tmp/a"), "Kubernetes evicts a pod"),
        ("gossip", decisions() | SOURCE, "unless a variable from a Secret or ConfigMap overrides it"),
        ("gossip", decisions(sink="postgres"), None),
        ("gossip", SOURCE, None),
        ("one-node", decisions(path="/data/a"), None),
    ],
)
def test_notes_say_when_decisions_end_with_the_pod(file: str, values: Object, said: str | None, tmp_path: Path) -> None:
    notes = notes_of(file, tmp_path, **values)
    assert said in notes if said else "decision log" not in notes
