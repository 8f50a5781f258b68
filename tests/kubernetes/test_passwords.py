"""A database password rotates in a running pod, against a PostgreSQL that asks for it."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.kubernetes.api import Object
from tests.kubernetes.cluster import MARKS, until
from tests.kubernetes.load import CallFailed, Load
from tests.kubernetes.release import NODES, WITH_KEY, Release
from tests.support.chart import application_chart, nested

pytestmark = MARKS

ONE_NODE = {"replicas": 1, "shutdown__drainSeconds": 3, "size": "small"}
FIRST = "first password"
TOKEN = "db.example:5432/?Action=connect&X-Amz-Signature=a%2Fb"

# Stands in for a program that fetches tokens. It replaces the file as the README says.
REFRESHER = {
    "name": "refresher",
    "image": "example/application:1",
    "command": [
        "tini",
        "--",
        "sh",
        "-c",
        "umask 027; while :; do cat /issued/password >/out/new && mv /out/new /out/db; sleep 0.2; done",
    ],
    "startupProbe": {"exec": {"command": ["test", "-s", "/out/db"]}, "periodSeconds": 1, "failureThreshold": 60},
    "volumeMounts": [{"name": "issued", "mountPath": "/issued"}, {"name": "token", "mountPath": "/out"}],
}
WAYS: dict[str, Object] = {
    "secret": {"database__passwordFileSecret__name": "password"},
    "refresher": {
        "database__passwordFile": "/token/db",
        "extraSidecars": [REFRESHER],
        "extraVolumeMounts": [{"name": "token", "mountPath": "/token", "readOnly": True}],
        "extraVolumes": [{"name": "token", "emptyDir": {}}, {"name": "issued", "secret": {"secretName": "password"}}],
    },
}


def create_user(release: Release, user: str, password: str) -> str:
    """Create a user who needs a password, and return a URI without it."""
    postgres = release.cluster.postgres
    rules = postgres.folder / "data" / "pg_hba.conf"
    rules.write_text(f"host all {user} all scram-sha-256\n{rules.read_text()}")
    postgres.execute(f"CREATE ROLE {user} LOGIN SUPERUSER PASSWORD '{password}'; SELECT pg_reload_conf()")
    return f"postgres://{user}@{postgres.host}:{postgres.port}/{release.namespace}"


def answers(load: Load) -> bool:
    try:
        return load.allows(1, "u1")
    except CallFailed:
        return False


@pytest.mark.parametrize(("way", "is_sidecar"), [("secret", False), ("refresher", False), ("secret", True)])
def test_a_password_rotates_without_a_restart(release: Release, way: str, is_sidecar: bool, tmp_path: Path) -> None:
    user = release.namespace
    values = ONE_NODE | WAYS[way] | {"database__uri": create_user(release, user, FIRST)}
    release.put_secret("password", {"password": FIRST})
    if is_sidecar:
        values |= WITH_KEY | {"sidecar__enabled": True, "cluster__keySecret__name": "ringward"}
        release.deploy("--wait", chart=application_chart(tmp_path), ringward=nested(values))
    else:
        release.deploy("--wait", "--wait-for-jobs", **values, migrations__by="job")
    selector = "app=ringward" if is_sidecar else NODES
    (pod,) = release.wait_for_pods(1, selector)
    load = Load(release)
    load.write_data()

    release.cluster.postgres.execute(f"ALTER ROLE {user} PASSWORD '{TOKEN}'")
    release.cluster.postgres.execute(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{user}'")
    until(lambda: not answers(load), "the old password is refused")
    # Otherwise failed readiness probes could take the pod out of the Service only after it has recovered.
    until(lambda: not load.connects(), "the pod is unready")
    release.put_secret("password", {"password": f"{TOKEN}\n"})
    until(lambda: answers(load), "the node uses the new password")

    load.write_data()
    assert [it["metadata"]["uid"] for it in release.pods(selector)] == [pod["metadata"]["uid"]]
    log = release.log(pod)
    assert log.count("node started") == 1
    assert "open to all users" not in log
    assert FIRST not in log
    assert TOKEN not in log


def test_a_job_with_its_own_user_has_its_own_password(release: Release) -> None:
    release.put_secret("owner", {"uri": create_user(release, f"{release.namespace}_owner", TOKEN), "token": TOKEN})
    release.put_secret("password", {"password": FIRST})
    release.deploy(
        "--wait",
        "--wait-for-jobs",
        **ONE_NODE,
        **WAYS["secret"],
        database__uri=create_user(release, release.namespace, FIRST),
        migrations={
            "by": "job",
            "uriSecret": {"name": "owner"},
            "passwordFileSecret": {"name": "owner", "key": "token"},
        },
    )
    load = Load(release)
    load.write_data()
    assert load.allows(1, "u1")


def test_a_passfile_from_a_secret_works_although_its_group_can_read_it(release: Release) -> None:
    uri = create_user(release, release.namespace, FIRST)
    release.put_secret("pgpass", {"pgpass": f"*:*:*:*:{FIRST}\n"})
    release.deploy(
        "--wait",
        **ONE_NODE,
        database__uri=f"{uri}?passfile=/pgpass/pgpass",
        extraVolumes=[{"name": "pgpass", "secret": {"secretName": "pgpass", "defaultMode": 0o400}}],
        extraVolumeMounts=[{"name": "pgpass", "mountPath": "/pgpass"}],
    )
    load = Load(release)
    load.write_data()
    assert load.allows(1, "u1")
