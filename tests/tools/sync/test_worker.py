"""The worker as a process: its comparisons, its probes, and outages."""

import asyncio
import re
import signal
from contextlib import closing

import pytest
import requests

from ringward_client import Client
from tests.support.catalogue import DOCUMENT
from tests.support.failovers import deployment
from tests.support.patience import PATIENCE_S
from tests.support.pgbouncer import pooled
from tests.support.processes import free_port
from tests.support.programs import node
from tests.tools.sync.application import ANN, FILE, NO_COMPARISONS, SCHEMA, Application, share, until

__all__ = ("deployment",)


def get(port, path):
    try:
        response = requests.get(f"http://127.0.0.1:{port}{path}", timeout=PATIENCE_S)
    except requests.ConnectionError:
        return 0, ""
    return response.status_code, response.text


def test_a_commit_is_visible_after_its_wait(app):
    with app.worker() as worker:
        assert (app.wait(app.commit(share("bob")), PATIENCE_S), app.allows("bob")) == ("visible", True)
        assert (app.wait(app.commit('TRUNCATE "Share"'), PATIENCE_S), app.allows("bob")) == ("visible", False)
        worker.send_signal(signal.SIGTERM)
        assert worker.wait(PATIENCE_S) == 0


@pytest.mark.slow
def test_the_worker_reports_what_is_wrong_and_repairs_drift(app):
    port = free_port()
    with app.worker("--metrics-port", str(port), "--compare-every", "1ms"):
        until(lambda: get(port, "/healthz")[0] == 200 and app.status()["compared_at"])
        app.client.write("document:1#viewer@user:eve")
        until(lambda: "ringward_sync_drift_total 1.0" in get(port, "/metrics")[1])
        assert app.stored() == {ANN}
        for damage, message, mend in [
            (lambda: app.sql('ALTER TABLE "Share" DISABLE TRIGGER USER'), "triggers of document on Share", app.install),
            (
                lambda: app.client.write_schema(SCHEMA.replace("public", "open")),
                "$public|boolean:{isPublic} does not fit",
                lambda: app.client.write_schema(SCHEMA),
            ),
            (
                lambda: app.sql('ALTER TABLE "Share" RENAME "endsAt" TO ends'),
                "no column 'endsAt'",
                lambda: app.install(FILE.replace("endsAt", "ends")),
            ),
        ]:
            damage()
            until(lambda message=message: message in get(port, "/healthz")[1] and message in str(app.status()))
            assert (get(port, "/healthz")[0], get(port, "/livez")[0]) == (503, 200)
            mend()
            until(lambda: get(port, "/healthz")[0] == 200 and not app.status()["problems"])
        assert app.wait(app.commit(share("bob")), PATIENCE_S) == "visible"
        app.command("status")
        documented = re.findall(r"`(ringward_sync_\w+)`", DOCUMENT.read_text())
        assert {*re.findall(r"^(\w+)(?<!_created) ", get(port, "/metrics")[1], re.MULTILINE)} == {*documented}


@pytest.mark.slow
def test_a_repair_beyond_the_limits_writes_only_bans(app):
    app.change(*(share(f"u{number}") for number in range(5)))
    with app.unrecorded():
        app.sql(f'DELETE FROM "Share"; {share("eve", "BANNED")}; {share("bob", document=1)}; {share("cy", "INVITED")}')
    before = app.stored()
    assert "would delete 5 of 5 of document.viewer" in app.command("run", "--once", code=1)
    assert app.stored() == {*before, "document:1#banned@user:eve"}
    app.command("reconcile", "--repair", "--allow-mass-deletion")
    assert app.stored() == {ANN, "document:1#banned@user:eve", "document:1#viewer@user:bob"}
    app.command("run", "--once")


@pytest.mark.slow
def test_a_killed_workers_entities_are_taken_over_and_delivered_once_more(app):
    app.change(share("bob"))
    short = f"{NO_COMPARISONS}; leases.SHORT_LEASE_S = 0.5; leases._CLOCK_SKEW_S = 0"
    hanging = (
        f"{short}; import time; from ringward.sdk.rows import StoredRows; StoredRows._send = lambda *_: time.sleep(999)"
    )
    leases = "SELECT ends_at FROM ringward_sync.ringward_leases WHERE entity = 'document:1'"
    receipt = app.commit('DELETE FROM "Share"')
    with app.worker(code=hanging):
        until(lambda: app.sql(leases))
        ((first_end,),) = app.sql(leases)
        until(lambda: app.sql(leases)[0][0] > first_end)  # a living worker renews its lease
    with app.worker(code=f"{NO_COMPARISONS}; leases.LEASE_S = 1e6"):
        assert (app.wait(receipt, PATIENCE_S), app.allows("bob")) == ("visible", False)
    assert app.sql("SELECT DISTINCT changed_at FROM ringward_sync.ringward_outbox WHERE entity = 'document:1'") == [
        (None,)
    ]


@pytest.mark.slow
def test_a_long_delivery_delays_no_other_entity(app):
    app.change('INSERT INTO "Document" VALUES (2)', share("bob", document=2))
    hanging = """from ringward.sdk.rows import StoredRows; import time; send = StoredRows._send
StoredRows._send = lambda self, part, *more: time.sleep(999) if part[0].entity_id == '1' else send(self, part, *more)"""
    app.commit(share("cy"))
    with app.worker(code=f"{NO_COMPARISONS}; {hanging}"):
        until(lambda: app.sql("SELECT 1 FROM ringward_sync.ringward_leases WHERE entity = 'document:1'"))
        assert app.wait(app.commit('DELETE FROM "Share" WHERE "docId" = 2'), PATIENCE_S) == "visible"


@pytest.mark.extended
def test_the_worker_outlasts_outages_of_the_node_and_of_its_connections(application_database, tmp_path):
    port = free_port()
    with closing(Application(application_database, f"127.0.0.1:{port}", tmp_path)) as app:
        with node(tmp_path, f"--grpc-port={port}"):
            app.set_up()
        with app.worker():
            receipt = app.commit('INSERT INTO "Document" VALUES (1)', share("bob"))
            until(lambda: any("fail" in each for each in app.status()["problems"]))
            app.sql(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
                " WHERE application_name = 'ringward sync' AND datname = current_database()"
            )
            assert app.wait(receipt) == "pending"
            with node(tmp_path, f"--grpc-port={port}"):
                until(lambda: any("no schema" in each for each in app.status()["problems"]))
                with Client(app.address, tenant=app.tenant, timeout=PATIENCE_S) as client:
                    client.write_schema(SCHEMA)
                    until(lambda: app.wait(receipt) == "visible")
                    assert client.check("user:bob", "view", "document:1")


@pytest.mark.extended
async def test_a_revocation_that_a_failover_loses_is_repeated(application_database, deployment, tmp_path):
    with closing(Application(application_database, deployment.grpc, tmp_path)) as app:
        await asyncio.to_thread(app.set_up)
        await asyncio.to_thread(app.change, 'INSERT INTO "Document" VALUES (1)', share("bob"))
        async with deployment.losing_writes():
            assert await asyncio.to_thread(app.change, 'DELETE FROM "Share"') == "visible"
        assert app.allows("bob")
        with app.worker(code=NO_COMPARISONS):
            await asyncio.to_thread(until, lambda: not app.allows("bob"))


@pytest.mark.extended
def test_everything_works_through_a_pooler(databases, application_database, address, tmp_path):
    with pooled(databases.server, connections=8) as pooler:
        uri = pooler.uri(application_database.rpartition("/")[2])
        with closing(Application(uri, address, tmp_path)) as app:
            app.set_up()
            with app.worker():
                receipt = app.commit('INSERT INTO "Document" VALUES (1)', share("bob"))
                assert (app.wait(receipt, PATIENCE_S), app.allows("bob")) == ("visible", True)
                until(lambda: app.status()["compared_at"])
            app.command("uninstall")
