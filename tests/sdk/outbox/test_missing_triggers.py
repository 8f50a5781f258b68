"""A type without triggers fails ``verify`` and the worker's health, blocks no other, and is repaired with them."""

import json
from contextlib import closing

import pytest
import sqlalchemy as sa

from ringward_client import InvalidDeclaration
from ringward_client.sqlalchemy import Outbox
from ringward_client.sqlalchemy.database import SqlalchemyDatabase
from tests.sdk.drive import stored
from tests.sdk.drive.tables import Base, Folder
from tests.sdk.outboxes import (
    ANN,
    BEN,
    TWO_FOLDERS,
    command,
    drop_triggers,
    engine,
    folders,
    on_postgres,
    on_sqlite,
    ringward_schema,
    run,
    stack,
    start,
)

__all__ = ("engine", "ringward_schema", "stack", "start")

DOCUMENT = "INSERT INTO documents (title, folder_id) VALUES ('', 1)"
PARENT = "document:1#parent@folder:1"


def test_a_type_without_triggers_is_named_and_blocks_no_other(engine, start, ringward_client):
    outbox = start()
    drop_triggers(engine, "folders")
    run(engine, sa.insert(Folder).values(owner="ann"))
    with pytest.raises(InvalidDeclaration, match=r"^the outbox triggers of folder on folders .*OUTBOX install"):
        outbox.verify()
    code, output = command(outbox, "status")
    assert (code, [*json.loads(output)["unrecorded"]]) == (1, ["folder"])
    with engine.begin() as connection:
        connection.exec_driver_sql(DOCUMENT)
    code, output = command(outbox, "deliver", once=True)
    assert (code, "triggers of folder" in output, stored(ringward_client)) == (1, True, {PARENT})


def test_the_worker_logs_missing_triggers_and_keeps_delivering(engine, start, ringward_client, caplog, monkeypatch):
    def stop(*_):
        raise KeyboardInterrupt

    outbox = start()
    drop_triggers(engine, "folders")
    with engine.begin() as connection:
        for each in (TWO_FOLDERS, DOCUMENT):
            connection.exec_driver_sql(each)
    monkeypatch.setattr(SqlalchemyDatabase, "sleep", stop)
    with pytest.raises(KeyboardInterrupt):
        command(outbox, "deliver")
    assert [each.levelname for each in caplog.records if "triggers of folder" in each.message] == ["ERROR"]
    assert stored(ringward_client) == {PARENT}


def test_tables_that_were_created_without_triggers_fail_verify(engine, ringward_client, caplog):
    with closing(Outbox(ringward_client, engine, Base)) as outbox:
        outbox.verify()  # without tables, nothing can be missed
    assert "lacks the table ringward_outbox" in caplog.text
    Base.metadata.create_all(engine)
    with closing(Outbox(ringward_client, engine, Base)) as outbox:
        with pytest.raises(InvalidDeclaration, match="missing or outdated"):
            outbox.verify()
        assert command(outbox, "install")[0] == 0
        outbox.verify()


@pytest.mark.parametrize("step", ["install", "create_all"])
def test_changes_without_triggers_are_repaired_once_they_are_back(engine, start, ringward_client, step):
    outbox = start(base := folders())
    run(engine, TWO_FOLDERS)
    command(outbox, "uninstall")
    run(engine, "UPDATE folders SET owner = NULL WHERE id = 2")
    assert stored(ringward_client) == {ANN, BEN}
    command(outbox, step) if step == "install" else base.metadata.create_all(engine)
    assert (command(outbox, "deliver", once=True)[0], stored(ringward_client)) == (0, {ANN})


@pytest.mark.parametrize("deletion", ["DELETE FROM folders WHERE id = 2", "DELETE FROM folders"])
def test_rows_that_were_deleted_without_triggers_fail_the_health_until_a_repair(engine, start, deletion):
    outbox = start(folders())
    run(engine, TWO_FOLDERS)
    command(outbox, "uninstall")
    run(engine, deletion)
    command(outbox, "install")
    code, output = command(outbox, "deliver", once=True)
    assert (code, "run reconcile --repair" in output, command(outbox, "status")[0]) == (1, True, 1)
    command(outbox, "reconcile", repair=True, allow_mass_deletion=True)
    assert (command(outbox, "status", max_age=0)[0], outbox.reconcile().differences) == (0, 0)


@on_postgres
def test_a_table_that_was_restored_with_its_triggers_counts_as_unrecorded(engine, start, ringward_client):
    outbox = start(folders())
    run(engine, TWO_FOLDERS)
    run(engine, "CLUSTER folders USING folders_pkey")  # rewrites the table, and changes no row
    assert command(outbox, "verify")[0] == 0
    with engine.connect() as connection:
        query = "SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE tgrelid = 'folders'::regclass"
        triggers = connection.scalars(sa.text(query)).all()
    # As pg_restore --clean does: the triggers come after the rows.
    copy = "CREATE TABLE restored AS SELECT * FROM folders WHERE id = 1 UNION SELECT 2, NULL, NULL"
    run(engine, copy, "DROP TABLE folders", "ALTER TABLE restored RENAME TO folders", *triggers)
    assert [command(outbox, each)[0] for each in ("verify", "status")] == [1, 1]
    assert "missing or outdated" in command(outbox, "reconcile")[1]
    command(outbox, "install")
    assert (command(outbox, "deliver", once=True)[0], stored(ringward_client)) == (0, {ANN})


@on_sqlite
def test_the_first_outbox_leaves_loading_existing_rows_to_the_user(engine, start):
    run(engine, "CREATE TABLE folders (id int, owner text, b text)", TWO_FOLDERS)
    assert start(folders()).status() == (0, 0, {})


def test_a_declared_view_is_refused_and_blocks_no_other_type(engine, start, ringward_client):
    run(engine, "CREATE VIEW folders AS SELECT 1 AS id, 'ann' AS owner")
    run(engine, "CREATE TABLE documents (id int PRIMARY KEY, title text, folder_id int, owner_id text, level int)")
    outbox = start()
    with pytest.raises(InvalidDeclaration, match=r"^the changes of folder .* is a view.* ringward reconcile$"):
        outbox.verify()
    run(engine, "INSERT INTO documents (id, folder_id) VALUES (1, 1)")
    assert (command(outbox, "status")[0], stored(ringward_client)) == (1, {PARENT})


@on_sqlite
def test_a_view_of_undeclared_subjects_gives_a_warning(engine, start, caplog):
    run(engine, "CREATE VIEW users AS SELECT 'ann' AS id")
    outbox = start()
    outbox.verify()
    assert ("changes of user are not recorded" in caplog.text, command(outbox, "status")[0]) == (True, 0)
