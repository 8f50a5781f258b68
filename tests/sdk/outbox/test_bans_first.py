"""A repair writes the bans of all entities before any grant."""

from argparse import ArgumentParser
from functools import partial

import pytest
import sqlalchemy as sa

from ringward_client.outbox import reconciliation, worker
from ringward_client.outbox.commands import add_arguments, run
from ringward_client.rows import StoredRows
from ringward_client.sqlalchemy import Outbox
from tests.sdk.drive import SCHEMA, stored
from tests.sdk.drive.tables import Base, engine_for
from tests.sdk.outboxes import command


@pytest.fixture
def ringward_schema():
    """The owner of a folder is barred from its documents."""
    return SCHEMA.replace("or public or parent.view", "or public not parent.owner").replace(
        "relation owner @user  permission view = owner }", "relation owner @user }"
    )


@pytest.mark.parametrize("is_marked", [False, True])
def test_a_ban_on_a_later_entity_comes_first(application_uri, ringward_client, monkeypatch, is_marked):
    engine = engine_for(application_uri)
    outbox = Outbox(ringward_client, engine, Base)
    Base.metadata.create_all(engine)
    with engine.begin() as connection:
        connection.execute(sa.text("INSERT INTO users VALUES ('zoe')"))
        connection.execute(sa.text("INSERT INTO folders VALUES (1, 'zoe')"))
        connection.execute(sa.text("INSERT INTO documents (id, title, folder_id, owner_id) VALUES (1, '', 1, 'zoe')"))
        if not is_marked:
            connection.execute(sa.text("DELETE FROM ringward_outbox"))
    written = []
    repair = StoredRows.repair
    monkeypatch.setattr(
        StoredRows,
        "repair",
        lambda self, found, **more: written.append([*map(str, found)]) or repair(self, found, **more),
    )
    try:
        assert outbox.reconcile(repair=True).missing == 3
        assert outbox.reconcile().differences == 0
    finally:
        outbox.close()
        engine.dispose()
    assert [*filter(None, written)] == [
        ["missing document:1#parent@folder:1", "missing folder:1#owner@user:zoe"],
        ["missing document:1#owner@user:zoe"],
    ]


def test_the_worker_writes_missed_bans_although_it_may_not_delete(application_uri, ringward_client, monkeypatch):
    engine = engine_for(application_uri)
    outbox = Outbox(ringward_client, engine, Base)
    Base.metadata.create_all(engine)
    monkeypatch.setattr(worker, "reconcile", partial(reconciliation.reconcile, max_deletions=0))
    try:
        with engine.begin() as connection:
            connection.execute(sa.text("INSERT INTO users VALUES ('zoe'), ('old')"))
            connection.execute(sa.text("INSERT INTO folders VALUES (1, 'old')"))
        outbox.deliver()
        command(outbox, "uninstall")
        with engine.begin() as connection:
            connection.execute(sa.text("UPDATE folders SET owner = 'zoe'"))
        command(outbox, "install")
        code, output = command(outbox, "deliver", once=True)
    finally:
        outbox.close()
        engine.dispose()
    assert (code, "would delete 1" in output) == (1, True)
    assert stored(ringward_client) == {"folder:1#owner@user:old", "folder:1#owner@user:zoe"}


@pytest.fixture
def with_refused_ban(application_uri, ringward_client):
    """An outbox whose tables misspell a stored ban, have a new grant, and lack a stored one."""
    engine = engine_for(application_uri)
    outbox = Outbox(ringward_client, engine, Base)
    Base.metadata.create_all(engine)
    with engine.begin() as connection:
        connection.execute(sa.text("INSERT INTO users VALUES ('zoe'), ('old')"))
        connection.execute(sa.text("INSERT INTO folders VALUES (1, 'zoe')"))
        connection.execute(sa.text("INSERT INTO documents (id, title, folder_id, owner_id) VALUES (1, '', 1, 'old')"))
    outbox.reconcile(repair=True)
    with engine.begin() as connection:
        connection.execute(sa.text("UPDATE folders SET owner = 'zoe '"))
        connection.execute(sa.text("UPDATE documents SET owner_id = 'zoe'"))
        connection.execute(sa.text("DELETE FROM ringward_outbox"))
    yield outbox
    outbox.close()
    engine.dispose()


def test_a_repair_with_a_refused_ban_only_takes_access_away(with_refused_ban, ringward_client):
    outbox = with_refused_ban
    report = outbox.reconcile(repair=True)
    assert (report.extra, report.missing, report.refused, report.held_back) == (1, 0, 1, 2)
    assert "folder:1#owner@user:zoe " in report.rejected_bans[0]
    outbox.deliver()
    assert stored(ringward_client) == {"document:1#parent@folder:1", "folder:1#owner@user:zoe"}
    report = outbox.reconcile(repair=True, allow_rejected_bans=True)
    assert (report.refused, report.held_back) == (1, 0)
    assert stored(ringward_client) == {"document:1#parent@folder:1", "document:1#owner@user:zoe"}


def test_the_command_names_the_option_for_a_refused_ban(with_refused_ban):
    parser = ArgumentParser()
    add_arguments(parser)
    errors = []

    def repair(*words):
        options = parser.parse_args(["reconcile", "--repair", *words])
        return with_refused_ban.run_command(partial(run, options=options, out=str, err=errors.append))

    assert repair() == 2
    assert "--allow-rejected-bans" in errors[-1]
    assert repair("--allow-rejected-bans") == 1


def test_the_worker_writes_mixed_rows_of_different_types_in_one_request(application_uri, ringward_client, monkeypatch):
    ringward_client.write_schema(
        SCHEMA.replace("or public or parent.view", "or public or parent.view  permission hide = owner not parent.view")
    )
    engine = engine_for(application_uri)
    outbox = Outbox(ringward_client, engine, Base)
    Base.metadata.create_all(engine)
    requests = []
    send = StoredRows._send
    try:
        with engine.begin() as connection:
            connection.execute(sa.text("INSERT INTO users VALUES ('zoe'), ('old')"))
            connection.execute(sa.text("INSERT INTO folders VALUES (1, 'old'), (2, 'old')"))
            connection.execute(sa.text("INSERT INTO documents (id, title, folder_id) VALUES (1, '', 1)"))
        outbox.deliver()
        with engine.begin() as connection:
            connection.execute(sa.text("UPDATE documents SET folder_id = 2"))
            connection.execute(sa.text("UPDATE folders SET owner = 'zoe' WHERE id = 1"))
        monkeypatch.setattr(StoredRows, "_send", lambda *given: requests.append(given[1]) or send(*given))
        outbox.deliver()
    finally:
        outbox.close()
        engine.dispose()
    assert [{each.entity for each in request} for request in requests] == [{"document:1", "folder:1"}]
