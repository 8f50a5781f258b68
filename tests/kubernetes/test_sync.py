"""The chart's sync workers deliver an application's rows, over TLS and through the network policies."""

from tests.kubernetes.cluster import MARKS, until
from tests.kubernetes.load import Load
from tests.kubernetes.release import WITH_KEY

pytestmark = MARKS

WORKERS = "app.kubernetes.io/component=sync"
APPLICATION = """
CREATE TABLE folders (id int PRIMARY KEY, owner text, guest text);
CREATE TABLE documents (id int PRIMARY KEY, folder int);
INSERT INTO folders VALUES (1, 'ann', 'ben');
INSERT INTO documents VALUES (1, 1);
"""
TABLES = """
entities: {folder: folders.id, document: documents.id}
tables:
  - {table: folders, rows: ["folder:{id}#viewer@user:{owner}"]}
  - {table: documents, rows: ["document:{id}#parent@folder:{folder}"]}
"""


def test_workers_deliver_rows_and_follow_a_changed_file(release):
    def execute(statement):
        release.cluster.postgres.execute(statement, release.namespace)

    execute(APPLICATION)
    network = release.three_az_network()
    tls = {"enabled": True, "issuer": {"name": "internal"}}
    values = {"database__uriSecret__name": "ringward", "replicas": 1, "size": "small", "tls__public": tls}
    release.deploy(**values, **WITH_KEY, networkPolicy=network)
    release.issue_certificates()
    release.wait_for_pods(1)
    load = Load(release, is_encrypted=True)
    load.write_schema()

    secrets = {"uriSecret": {"name": "ringward"}, "keySecret": {"name": "ringward", "key": "keys"}}
    sync = {"enabled": True, "tables": TABLES, "egressRules": network["egress"]["rules"], **secrets}
    release.deploy("--wait", "--reuse-values", sync=sync)
    until(lambda: load.allows(1, "ann"), "the existing rows arrive")
    execute("UPDATE folders SET owner = 'eve'")
    until(lambda: load.allows(1, "eve") and not load.allows(1, "ann"), "a change arrives")

    release.deploy("--wait", "--reuse-values", sync__tables=TABLES.replace("{owner}", "{guest}"))
    until(lambda: load.allows(1, "ben") and not load.allows(1, "eve"), "the new file applies")
    for pod in release.wait_for_pods(2, WORKERS):
        assert "\nringward_sync_problems 0" in release.read(pod)
        assert pod["status"]["containerStatuses"][0]["restartCount"] == 0
    release.kubectl("exec", "deployment/ringward-sync", "--", "ringward", "sync", "status")
