"""values/cloud-sql.yaml on a real cluster, with ``sql_proxy.py`` in place of Google's proxy.

The URIs name 127.0.0.1, so a pod reaches the database only through a proxy of its own.
"""

from __future__ import annotations

from pathlib import Path

import yaml

from tests.kubernetes.api import Object
from tests.kubernetes.cluster import MARKS, until
from tests.kubernetes.load import Load
from tests.kubernetes.release import WITH_KEY, Release
from tests.support.chart import CHART, application_chart, values_file

pytestmark = MARKS

SMALL = {"replicas": 1, "shutdown": {"drainSeconds": 6}, "size": "small"}


def example(release: Release) -> Object:
    values = yaml.safe_load(values_file("cloud-sql").read_text())
    (proxy,) = values["extraSidecars"]
    proxy["image"] = "example/sql-proxy:1"
    proxy["args"][-1] = f"{release.cluster.postgres.host}:{release.cluster.postgres.port}"
    return {**values, **SMALL}


def connect_through_the_proxy(release: Release, *, user: str = "postgres", owner: str = "postgres") -> None:
    release.connect_as(user, owner=owner, place=f"127.0.0.1:5432/{release.namespace}?sslmode=disable")


def test_the_job_ends_and_a_rollout_through_the_proxy_fails_no_call(release: Release) -> None:
    roles = (CHART / "README.md").read_text().partition("```sql\n")[2].partition("```")[0]
    release.cluster.postgres.execute(roles.replace("ringward_", "proxied_"), release.namespace)
    connect_through_the_proxy(release, user="proxied_app", owner="proxied_owner")
    values = example(release) | {"replicas": 2}
    release.deploy("--wait", "--wait-for-jobs", **values)
    assert release.get("jobs")[0]["status"]["succeeded"] == 1
    assert release.passes_helm_test()
    old, _ = release.wait_for_pods(2)
    load = Load(release)
    load.write_data()
    with load.running():
        release.deploy("--wait", "--wait-for-jobs", **values, log__level="warn")
        assert set(release.exit_codes(old).values()) == {0}
    assert (load.wrong, load.failed) == ([], [])


def test_containers_share_a_volume_and_wait_for_a_late_secret(release: Release) -> None:
    def shell(name: str, script: str) -> Object:
        mounts = [{"name": "shared", "mountPath": "/shared"}, {"name": "late", "mountPath": "/late"}]
        command = ["tini", "--", "sh", "-c", script]
        return {"name": name, "image": "example/application:1", "command": command, "volumeMounts": mounts}

    connect_through_the_proxy(release)
    release.deploy(
        **example(release),
        extraInitContainers=[shell("copy", "cp /late/word /shared")],
        extraContainers=[shell("show", "echo $(cat /shared/word); exec sleep infinity")],
        extraVolumes=[{"name": "shared", "emptyDir": {}}, {"name": "late", "secret": {"secretName": "late"}}],
    )
    until(lambda: "late" in "".join(release.events("reason=FailedMount")), "a pod waits for the Secret")
    release.put_secret("late", {"word": "copied"})
    (pod,) = release.wait_for_pods(1)
    assert until(lambda: release.log(pod, "show"), "the extra container runs") == "copied\n"
    until(lambda: release.get("jobs")[0]["status"].get("succeeded"), "the Job has ended")


def test_a_node_beside_an_application_migrates_through_the_proxy(release: Release, tmp_path: Path) -> None:
    connect_through_the_proxy(release)
    values = example(release) | {"sidecar": {"enabled": True}, "migrations": {"by": "node"}}
    release.deploy("--wait", chart=application_chart(tmp_path), ringward=values | WITH_KEY)
    load = Load(release)
    load.write_data()
    assert (load.allows(1, "u1"), load.allows(1, "u2")) == (True, False)
