"""With values/failover.yaml, checks go on through a rollout and the promotion of a standby."""

import pytest
import yaml

from tests.kubernetes.cluster import MARKS, postgres_for_pods, until
from tests.kubernetes.load import Load
from tests.kubernetes.release import WITH_KEY
from tests.support.chart import CHART, application_chart, values_file
from tests.support.postgres import replica_of

pytestmark = MARKS


@pytest.mark.parametrize("is_sidecar", [False, True], ids=["deployment", "sidecar"])
def test_a_rollout_and_a_promotion_fail_no_check(release, is_sidecar, tmp_path):
    with postgres_for_pods() as primary, replica_of(primary) as standby:
        primary.configure(synchronous_standby_names="*")
        primary.execute("SELECT pg_reload_conf()")
        uri = f"postgres://postgres@{primary.host}:{primary.port},{standby.host}:{standby.port}/postgres"
        release.put_secret("ringward-database", {"uri": uri})
        shutdown = {"shutdown": {"drainSeconds": 6}}
        if is_sidecar:
            release.put_secret("ringward-cluster", {"cluster-key": "the-cluster-key-of-the-tests"})
            printed = (CHART / "README.md").read_text().partition("## Sidecar\n")[2].split("```")[1]
            values = yaml.safe_load(printed.removeprefix("yaml"))["ringward"]
            release.deploy("--wait", chart=application_chart(tmp_path), ringward=values | shutdown | WITH_KEY)
        else:
            values = {"database__uriSecret__name": "ringward-database", "replicas": 2, "size": "small"}
            release.deploy("--wait", "--values", values_file("failover"), **values, **shutdown)
        load, quiet = Load(release), Load(release, tenant="quiet")
        load.write_data()
        quiet.write_data()
        with load.running(writes=False):
            release.kubectl("rollout", "restart", "deployment/ringward")
            release.kubectl("rollout", "status", "deployment/ringward")
            pods = release.pods()
            primary.stop("immediate")
            try:
                for _ in range(8):  # longer than it takes a readiness probe to fail twice
                    load.wait_for_answers()
                    assert (quiet.allows(1, "u1"), quiet.allows(1, "u2")) == (True, False)
                assert len(release.ready_pods()) == len(pods)
                standby.execute("SELECT pg_promote()")
                until(lambda: all("SERVING" in release.read(it, "/readyz") for it in pods), "answers are exact")
            finally:
                (primary.folder / "data" / "standby.signal").touch()
                primary.start()
        with load.running():
            load.wait_for_answers()
        assert (load.wrong, load.failed) == ([], [])
