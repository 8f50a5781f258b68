"""The worker repeats the deliveries that Ringward's database has lost."""

import pytest

from ringward_client import Client
from tests.sdk.drive import SCHEMA, stored
from tests.sdk.outboxes import ANN, BEN, TWO_FOLDERS, engine, ringward_schema, run, stack, start
from tests.support.extended import if_extended
from tests.support.failovers import deployment
from tests.support.patience import PATIENCE_S

__all__ = ("deployment", "engine", "ringward_schema", "stack", "start")

JOURNAL = "ringward_client.outbox.journal"
GUEST = "document:1#guest@user:cy"  # not declared, so no comparison finds it


def entries(engine):
    with engine.connect() as connection:
        names = connection.exec_driver_sql("SELECT entity FROM ringward_leases").scalars()
        return sum(name.startswith("/delivered:") for name in names)


@pytest.mark.slow
@pytest.mark.parametrize("application_uri", [*if_extended("sqlite"), "postgres"], indirect=True)
@pytest.mark.parametrize("is_verified", [True, *if_extended(False)])
async def test_revocations_that_a_failover_loses_are_delivered_again(
    deployment, engine, start, stack, caplog, monkeypatch, is_verified
):
    monkeypatch.setattr(f"{JOURNAL}._BATCH_SIZE", 2)
    client = stack.enter_context(Client(deployment.grpc, timeout=PATIENCE_S))
    client.write_schema(SCHEMA)
    outbox = start(client=client)
    run(engine, TWO_FOLDERS, "INSERT INTO users VALUES ('cy')")
    client.write(GUEST)
    outbox.deliver()
    async with deployment.losing_writes():
        run(engine, "DELETE FROM folders WHERE id = 2")
        run(engine, "DELETE FROM users")
        assert stored(client) == {ANN}
        if is_verified:
            assert outbox.deliver() == 0
    assert stored(client) == {ANN, BEN, GUEST}
    # A delivery to the new primary must not hide the loss.
    run(engine, "DELETE FROM folders WHERE id = 1")

    assert outbox.deliver() == 2
    assert stored(client) == set()
    assert "has lost" in caplog.text
    caplog.clear()
    assert (outbox.deliver(), outbox.status().undelivered, caplog.text) == (0, 0, "")


def test_verified_entries_are_dropped_after_their_time(engine, start, monkeypatch):
    outbox = start()
    run(engine, TWO_FOLDERS)
    outbox.deliver()
    run(engine, "DELETE FROM folders WHERE id = 1")
    assert (outbox.deliver(), entries(engine)) == (0, 2)
    monkeypatch.setattr(f"{JOURNAL}._RETENTION_S", -1)
    run(engine, "DELETE FROM folders WHERE id = 2")
    assert (outbox.deliver(), entries(engine)) == (0, 0)


def test_an_expired_token_repeats_no_deletion(engine, start, ringward_client, ringward_tenant, caplog):
    outbox = start()
    ringward_client.write(GUEST)
    run(engine, "INSERT INTO users VALUES ('cy')", "DELETE FROM users")
    outbox.deliver()
    assert stored(ringward_client) == set()
    ringward_client.delete_tenant(ringward_tenant)
    ringward_client.write_schema(SCHEMA)
    ringward_client.write(GUEST)
    outbox.deliver()
    assert (stored(ringward_client), caplog.text) == ({GUEST}, "")


def test_an_outage_leaves_entries_for_later(engine, start, stack, new_relay, ringward_tenant, caplog):
    relay = new_relay()
    outbox = start(client=stack.enter_context(Client(relay.address, tenant=ringward_tenant, timeout=PATIENCE_S)))
    run(engine, TWO_FOLDERS)
    outbox.deliver()
    relay.failures = 100
    assert (outbox.deliver(), entries(engine)) == (0, 1)
    assert "are not verified" in caplog.text
