"""The other ways to install the chart, on a real cluster."""

from __future__ import annotations

import base64
import hashlib
import json
import re
from pathlib import Path

import pytest
import trustme
import yaml

from tests.kubernetes.api import Object
from tests.kubernetes.cluster import MARKS, until
from tests.kubernetes.load import SCHEMA, CallFailed, Load, post
from tests.kubernetes.release import WITH_KEY, Release
from tests.support.chart import CHART, application_chart, values_file

pytestmark = MARKS

ONE_POD = {"database__uriSecret__name": "ringward", "replicas": 1, "shutdown__drainSeconds": 3, "size": "small"}
MIGRATIONS = "app.kubernetes.io/component=migration"
CONNECT = """
import errno, socket, sys
for port in sys.argv[2:]:
    print(errno.errorcode.get(socket.socket().connect_ex((sys.argv[1], int(port))), "open"))
"""


def test_one_node_keeps_its_data_on_a_volume(release: Release) -> None:
    release.add_volume()
    flags = ("--values", values_file("one-node"), "--wait")
    assert "names no registry" in release.deploy(*flags, **WITH_KEY, shutdown__drainSeconds=3)
    assert release.passes_helm_test()
    load = Load(release)
    load.write_data()
    with pytest.raises(CallFailed, match=": 401 "):
        post(f"{load.host}:3476", "schemas/write", {"schema": SCHEMA}, authorization="")
    release.deploy(*flags, **WITH_KEY, shutdown__drainSeconds=3, log__level="warn")
    release.wait_for_pods(1)
    load = Load(release)
    assert (load.allows(1, "u1"), load.allows(1, "u2")) == (True, False)


def test_a_failed_migration_is_retried(release: Release) -> None:
    def jobs() -> list[str]:
        return [job["metadata"]["name"] for job in release.get("jobs")]

    values = ONE_POD | {"migrations": {"by": "job", "uriSecret": {"name": "ringward", "key": "owner-uri"}}}
    release.cluster.postgres.execute("CREATE ROLE migrator LOGIN")
    release.connect_as("postgres", owner="migrator")
    release.deploy(**values)
    (first,) = jobs()
    release.deploy(**values)
    (second,) = jobs()
    assert second != first  # an upgrade tries again at once, even if nothing has changed

    (pod,) = until(lambda: release.pods(f"job-name={second}"), "the Job has a pod")
    until(lambda: "must own" in release.log(pod, "migrate"), "the migration has failed")
    release.kubectl("patch", "pod", pod["metadata"]["name"], "--patch", '{"spec": {"activeDeadlineSeconds": 1}}')
    until(lambda: release.get("jobs")[0]["status"].get("failed"), "the attempt has run out of time")
    assert not release.ready_pods()
    release.cluster.postgres.execute(f"GRANT CREATE ON DATABASE {release.namespace} TO migrator")
    ended = until(lambda: release.get("jobs")[0]["status"].get("conditions"), "the Job has ended")
    assert ended[-1]["type"] in ("Complete", "SuccessCriteriaMet")
    release.wait_for_pods(1)


def test_the_database_is_verified_against_the_given_ca(release: Release) -> None:
    values = ONE_POD | {"migrations__by": "job", "database__caSecret__name": "database-ca"}
    release.put_secret("database-ca", {"ca.crt": trustme.CA().cert_pem.bytes().decode()})
    release.deploy(**values)
    (job,) = until(lambda: release.pods(MIGRATIONS), "the migration has started")
    assert "certificate" in until(lambda: release.log(job, "migrate"), "it has tried to connect")
    assert not release.ready_pods()

    ca = {"ca.crt": release.cluster.ca.cert_pem.bytes().decode()}
    release.cluster.apply(
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "ca"}, "data": ca}, namespace=release.namespace
    )
    release.deploy("--wait", **ONE_POD, migrations__by="job", database__caConfigMap__name="ca")
    Load(release).write_data()


def test_extra_volumes_and_a_password_reach_the_node_and_the_migrations(release: Release) -> None:
    postgres = release.cluster.postgres
    rules = postgres.folder / "data" / "pg_hba.conf"
    rules.write_text(f"host all guarded all scram-sha-256\n{rules.read_text()}")
    postgres.execute("CREATE ROLE guarded LOGIN SUPERUSER PASSWORD 'a password'; SELECT pg_reload_conf()")
    uri = f"postgres://guarded@{postgres.host}:{postgres.port}/{release.namespace}"
    release.put_secret("files", {"root.crt": release.cluster.ca.cert_pem.bytes().decode(), "password": "a password"})
    release.deploy(
        "--wait",
        replicas=1,
        shutdown__drainSeconds=3,
        migrations__by="job",
        database__uri=f"{uri}?sslmode=verify-full&sslrootcert=/files/root.crt",
        database__passwordSecret__name="files",
        extraVolumes=[{"name": "files", "secret": {"secretName": "files"}}],
        extraVolumeMounts=[{"name": "files", "mountPath": "/files", "readOnly": True}],
    )
    Load(release).write_data()


@pytest.mark.parametrize("release", ["2024"], indirect=True)
def test_variables_and_labels_reach_the_pods_in_a_namespace_of_digits(release: Release) -> None:
    release.put_secret("ca", {"ca.crt": release.cluster.ca.cert_pem.bytes().decode()})
    release.put_secret("variables", {"PGSSLROOTCERT": "/ca/ca.crt"})  # without it, no container could connect
    release.deploy(
        "--wait",
        replicas=2,
        shutdown__drainSeconds=3,
        database__uriSecret__name="ringward",
        commonLabels={"year": "2024"},
        migrations={"by": "job", "podLabels": {"sidecar.istio.io/inject": "false"}},
        extraEnv=[{"name": "PGSSLMODE", "value": "verify-full"}],
        envFrom=[{"secretRef": {"name": "variables"}}],
        extraVolumes=[{"name": "ca", "secret": {"secretName": "ca"}}],
        extraVolumeMounts=[{"name": "ca", "mountPath": "/ca", "readOnly": True}],
    )
    pods = release.wait_for_pods(2)
    until(lambda: all(re.search(r'"members": ?2', release.log(it)) for it in pods), "a ring forms")
    assert len(release.pods("year=2024")) == 3
    (unmeshed,) = release.pods("sidecar.istio.io/inject=false")
    assert unmeshed["metadata"]["ownerReferences"][0]["kind"] == "Job"
    assert release.passes_helm_test()


def test_serf_agents_find_each_other_and_leave_when_their_pod_stops(release: Release) -> None:
    keyring = json.dumps([base64.b64encode(bytes(range(32))).decode()])
    release.kubectl("patch", "secret", "ringward", "--patch", json.dumps({"stringData": {"keyring.json": keyring}}))
    release.deploy("--values", values_file("gossip"), "--wait", shutdown__drainSeconds=3)
    staying, leaving, _ = pods = release.wait_for_pods(3)

    def logs() -> list[str]:
        return [release.log(pod) for pod in pods]

    until(lambda: all(re.search(r'"members": ?3', log) for log in logs()), "the ring is complete")
    warnings = [
        line for line in "".join(logs()).splitlines() if re.search(r'"(warn|warning|error)"', line, re.IGNORECASE)
    ]
    assert all("no authentication" in line for line in warnings), warnings
    assert release.passes_helm_test()
    name = leaving["metadata"]["name"]
    until(lambda: f"EventMemberJoin: {name}" in release.log(staying, "serf"), "the agents have met")
    release.kubectl("delete", "pod", name)
    assert release.exit_codes(leaving) == {"ringward": 0, "serf": 0}
    until(lambda: f"EventMemberLeave: {name}" in release.log(staying, "serf"), "the agent has left")


def sidecar_values() -> Object:
    values = yaml.safe_load(values_file("sidecar").read_text())
    values["database"]["uriSecret"]["name"] = values["cluster"]["keySecret"]["name"] = "ringward"
    return dict(values) | {"shutdown": {"drainSeconds": 3}}


def test_a_sidecar_without_keys_answers_only_its_own_pod(release: Release, tmp_path: Path) -> None:
    def in_application(pod: Object, *command: str) -> str:
        return release.kubectl("exec", pod["metadata"]["name"], "--container=application", "--", *command)

    release.deploy(chart=application_chart(tmp_path), ringward=sidecar_values())
    release.kubectl("scale", "deployment/ringward", "--replicas=2")
    first, second = pods = release.wait_for_pods(2, "app=ringward")
    until(lambda: all(release.metric(it, "ringward_ring_members") == 2 for it in pods), "a ring forms")

    script = (CHART / "files" / "ask.py").read_text()
    said = in_application(first, "env", "TENANT=shop", "python", "-c", script, "http://localhost:3476")
    assert "both checks are right" in said
    assert in_application(first, "ringward", "health", "--address=localhost:3478").split()[-1] == "serving"
    ports = ("3476", "3478", "5000", "9464")
    reached = in_application(second, "python", "-c", CONNECT, first["status"]["podIP"], *ports)
    assert reached.split() == ["ECONNREFUSED", "ECONNREFUSED", "open", "open"]


def test_a_sidecar_with_keys_answers_other_pods(release: Release, tmp_path: Path) -> None:
    release.deploy("--wait", chart=application_chart(tmp_path), ringward=sidecar_values() | WITH_KEY)
    load = Load(release)
    load.write_data()
    assert (load.allows(1, "u1"), load.allows(1, "u2")) == (True, False)
    (pod,) = release.pods("app=ringward")
    ports = [
        port["name"] for it in (*pod["spec"]["initContainers"], *pod["spec"]["containers"]) for port in it["ports"]
    ]
    assert len(set(ports)) == len(ports)


def test_named_keys_rotate_without_a_restart(release: Release) -> None:
    def store(key: str) -> None:
        entry = {"name": "deploy", "sha256": hashlib.sha256(key.encode()).hexdigest(), "roles": ["admin"]}
        release.put_secret("named", {"keys.yaml": yaml.safe_dump([entry | {"tenants": ["*"]}])})

    def accepts(key: str) -> bool:
        try:
            post(f"{pod['status']['podIP']}:3476", "schemas/write", {"schema": SCHEMA}, authorization=f"Bearer {key}")
        except CallFailed as failure:
            if ": 401 " not in str(failure):
                raise
            return False
        return True

    old, new = "the-old-key-of-the-deployment", "the-new-key-of-the-deployment"
    store(old)
    authn = {"method": "preshared", "keysSecret": {"name": "named"}}
    release.deploy("--wait", **ONE_POD, authn=authn, cluster__keySecret__name="ringward")
    (pod,) = release.wait_for_pods(1)
    assert (accepts(old), accepts(new)) == (True, False)
    store(new)
    until(lambda: accepts(new), "the node has read the new key")
    assert not accepts(old)
    assert release.log(pod).count("node started") == 1
    assert release.passes_helm_test()
