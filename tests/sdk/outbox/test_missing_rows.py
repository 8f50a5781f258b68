"""A repair treats a missing row as a deleted one, and lifts no ban while a grant that it must revoke is in force."""

import json
import time

import grpc
import pytest

from ringward_client import Attribute, TooManyDeletions, Unavailable, rows
from ringward_client.clients import stored_rows
from ringward_client.outbox import leases, reconciliation, tables
from ringward_client.rows import StoredRows
from tests.sdk.drive import SCHEMA, stored
from tests.sdk.outboxes import command, drop_triggers, engine, run, stack, start

__all__ = ("engine", "stack", "start")

BAN, GRANT = "document:1#owner@user:eve", "document:1#guest@user:eve"
KEPT = {"document:2#viewer@user:ann", "document:2#guest@user:ann", "folder:1#owner@user:ann"}
NO_DOCUMENT = "DELETE FROM documents WHERE id = 1"
NO_USER = "DELETE FROM users WHERE id = 'eve'"


@pytest.fixture
def ringward_schema():
    """The owner of a document, and that of its folder, are barred from it. No model declares ``guest``."""
    return (
        SCHEMA.replace(
            "owner or viewer or guest or public or parent.view", "(viewer or guest) not owner not parent.owner"
        )
        .replace("relation owner @user  permission view = owner }", "relation owner @user }")
        .replace("permission edit = owner\n  permission delete = owner", "")
    )


@pytest.fixture
def after(engine, start, ringward_client):
    """Returns the outbox after some statements have run without triggers. Eve is a banned guest of document 1."""
    outbox = start()
    run(
        engine,
        "INSERT INTO users VALUES ('ann'), ('eve')",
        "INSERT INTO folders VALUES (1, 'ann')",
        "INSERT INTO documents (id, title, owner_id) VALUES (1, '', 'eve'), (2, '', NULL)",
        "INSERT INTO viewers VALUES (2, 'ann')",
    )
    ringward_client.write(GRANT, "document:2#guest@user:ann")
    assert stored(ringward_client) == {BAN, GRANT, *KEPT}

    def after(*statements):
        command(outbox, "uninstall")
        run(engine, *statements)
        command(outbox, "install")
        return outbox

    return after


@pytest.fixture
def eve_may_view(ringward_client, monkeypatch):
    """Whether Eve may view document 1 after each request of a repair, which then has only one change."""
    answers = []
    send = StoredRows._send

    def checking(*arguments):
        token = send(*arguments)
        answers.append(bool(ringward_client.check("user:eve", "view", "document:1")))
        return token

    monkeypatch.setattr(rows, "CHANGES_PER_CALL", 1)
    monkeypatch.setattr(StoredRows, "_send", checking)
    return answers


@pytest.mark.parametrize("deletions", [[NO_DOCUMENT], [NO_USER], [NO_DOCUMENT, NO_USER]])
@pytest.mark.parametrize("batch_size", [1, tables.BATCH_SIZE])
def test_the_grants_of_a_missing_row_go_before_its_bans(
    after, ringward_client, eve_may_view, monkeypatch, deletions, batch_size
):
    outbox = after(*deletions)
    monkeypatch.setattr(tables, "BATCH_SIZE", batch_size)
    assert sorted(map(str, outbox.reconcile().examples)) == [f"extra {GRANT}", f"extra {BAN}"]
    with pytest.raises(TooManyDeletions, match="would delete 2 of"):
        outbox.reconcile(repair=True, max_deletions=1)
    assert outbox.reconcile(repair=True, max_deletions=2).extra == 2
    assert (stored(ringward_client), eve_may_view) == (KEPT, [False, False])


def test_a_missing_row_loses_its_attributes_and_any_share_of_an_undeclared_relation(after, ringward_client):
    ringward_client.write(Attribute("document:1", "public", True), *(f"document:1#guest@user:{n}" for n in range(5)))
    assert command(after(NO_DOCUMENT), "reconcile", repair=True)[0] == 0
    assert stored(ringward_client) == KEPT
    assert [*stored_rows(ringward_client).attributes(entity={"type": "document"})] == []


@pytest.mark.parametrize("deletion", [NO_DOCUMENT, NO_USER])
def test_the_worker_leaves_the_ban_of_a_missing_row_to_the_user(after, ringward_client, deletion):
    outbox = after(deletion)
    code, output = command(outbox, "deliver", once=True)
    assert (code, "run reconcile --repair" in output, stored(ringward_client)) == (1, True, {BAN, GRANT, *KEPT})
    assert command(outbox, "reconcile", repair=True)[0] == 0
    assert (command(outbox, "status")[0], stored(ringward_client)) == (0, KEPT)


def test_a_cascade_from_a_table_without_triggers_lifts_no_ban(after, ringward_client, engine):
    outbox = after()
    drop_triggers(engine, "users")
    run(engine, NO_USER)
    assert stored(ringward_client) == {BAN, GRANT, *KEPT}
    assert "user:eve has no row" in outbox.status().refused["document:1"]
    outbox.reconcile(repair=True)
    assert (stored(ringward_client), outbox.status().refused) == (KEPT, {})


def test_a_deletion_that_was_refused_lifts_no_ban_either(after, ringward_client, engine):
    after()
    drop_triggers(engine, "users")
    refused = f"INSERT INTO ringward_outbox ({tables.MARK_COLUMNS}) VALUES ('user:eve', 1, true, 1e10, 'why')"
    run(engine, refused, NO_USER)
    assert stored(ringward_client) == {BAN, GRANT, *KEPT}


def test_such_a_cascade_lifts_a_ban_that_holds_no_grant_back(after, ringward_client, engine):
    outbox = after()
    ringward_client.delete(GRANT)
    drop_triggers(engine, "users")
    run(engine, NO_USER)
    assert (stored(ringward_client), outbox.status().refused) == (KEPT, {})


def test_a_recorded_deletion_in_a_later_batch_holds_back_no_ban(after, ringward_client, engine):
    outbox = after()
    outbox.deliver()
    with engine.begin() as connection:
        connection.exec_driver_sql(NO_USER)
    outbox.deliver()  # one type after the other
    assert (stored(ringward_client), outbox.status().refused) == (KEPT, {})


def test_a_deleted_folder_keeps_its_ban_until_its_documents_have_left_it(after, ringward_client, engine, monkeypatch):
    outbox = after()
    run(engine, "UPDATE documents SET folder_id = 1 WHERE id = 2")
    send, answers = StoredRows._send, []

    def checking(*arguments):
        token = send(*arguments)
        answers.append(bool(ringward_client.check("user:ann", "view", "document:2")))
        return token

    monkeypatch.setattr(StoredRows, "_send", checking)
    with engine.begin() as connection:
        connection.exec_driver_sql("UPDATE folders SET owner = 'ann ' WHERE id = 1")  # the worker takes it first
        connection.exec_driver_sql("DELETE FROM folders")
    outbox.deliver()
    assert (stored(ringward_client), outbox.status().undelivered, {*answers}) == ({BAN, GRANT}, 0, {False})


def test_a_subject_without_a_foreign_key_needs_no_row(after, ringward_client, engine):
    run(engine, "INSERT INTO folders VALUES (2, 'rowless')")
    ringward_client.write(grant := "document:2#guest@user:rowless")
    after("UPDATE folders SET owner = 'ann' WHERE id = 2").reconcile(repair=True)
    assert stored(ringward_client) == {BAN, GRANT, grant, "folder:2#owner@user:ann", *KEPT}


def test_the_repeat_of_a_failed_repair_deletes_the_grants_too(after, ringward_client, engine, monkeypatch):
    def lose(_self, _part, _call, not_after):
        not_after(0)
        raise Unavailable("lost", grpc.StatusCode.UNAVAILABLE)

    outbox = after(NO_DOCUMENT)
    with monkeypatch.context() as patch:
        patch.setattr(StoredRows, "_send", lose)
        with pytest.raises(Unavailable):
            outbox.reconcile(repair=True)
    run(engine, "UPDATE ringward_outbox SET due_at = 1", "DELETE FROM ringward_leases")
    outbox.deliver()
    assert stored(ringward_client) == KEPT


@pytest.fixture
def with_lifted_ban(after, ringward_client, engine):
    """An outbox that has missed that Eve has lost a ban on document 1, and the team through which she views it."""
    ringward_client.delete(GRANT)
    run(
        engine,
        "INSERT INTO teams VALUES (1)",
        "INSERT INTO memberships VALUES (1, 1, 'eve', '')",
        "INSERT INTO shares VALUES (1, 1)",
    )
    return after("DELETE FROM memberships", "UPDATE documents SET owner_id = NULL")


def test_a_grant_of_a_later_entity_goes_before_a_ban(with_lifted_ban, eve_may_view):
    assert with_lifted_ban.reconcile(repair=True).extra == 2
    assert eve_may_view == [False, False]


def test_no_ban_is_lifted_while_an_entity_with_a_revoked_grant_is_busy(
    with_lifted_ban, ringward_client, engine, monkeypatch
):
    monkeypatch.setattr(reconciliation, "_WAIT_FOR_LEASE_S", 0)
    run(engine, f"INSERT INTO ringward_leases VALUES ('team:1', 'other', {time.time() + 10 * leases.LEASE_S})")
    assert with_lifted_ban.reconcile(repair=True).undelivered == 1
    assert BAN in stored(ringward_client)


def test_status_finds_an_awaited_repair_behind_many_refusals(engine, start):
    def refuse(entity):
        run(engine, f"INSERT INTO ringward_outbox ({tables.MARK_COLUMNS}) VALUES ('{entity}', 1, false, 1, 'why')")

    outbox = start()
    for number in range(tables.MAX_EXAMPLES):
        refuse(f"folder:{number}/all:")
    assert command(outbox, "status")[0] == 0
    refuse("folder/all:")
    code, output = command(outbox, "status")
    assert (code, "folder/all:" in json.loads(output)["refused"]) == (1, True)
