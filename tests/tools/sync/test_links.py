"""Linked entities are delivered in an order in which nobody is allowed whom the tables deny before and after."""

import pytest

from ringward.sdk import rows
from ringward.sdk.outbox import delivery
from ringward.sdk.rows import StoredRows
from ringward.tools.sync import rounds
from tests.support.seeds import seeded
from tests.tools.sync.application import until

pytestmark = pytest.mark.slow

SCHEMA = """
entity user {}
entity team { relation member @user }
entity folder {
  relation parent @folder
  relation barred @user @team#member
  permission denied = barred or parent.denied
  relation viewer @user
  permission view = viewer not denied
}
entity document {
  relation parent @folder
  attribute public boolean
  permission view = (public or parent.view) not parent.denied
}
"""
TABLES = """
CREATE TABLE teams (id text PRIMARY KEY);
CREATE TABLE members (team text REFERENCES teams ON UPDATE CASCADE ON DELETE CASCADE, person text);
CREATE TABLE folders (id text PRIMARY KEY, parent text REFERENCES folders ON UPDATE CASCADE ON DELETE CASCADE);
CREATE TABLE bans (folder text REFERENCES folders ON UPDATE CASCADE ON DELETE CASCADE, person text,
  team text REFERENCES teams ON UPDATE CASCADE ON DELETE CASCADE);
CREATE TABLE documents (id int PRIMARY KEY, folder text REFERENCES folders ON UPDATE CASCADE ON DELETE CASCADE);
"""
FILE = """
entities: {team: teams.id, folder: folders.id, document: documents.id}
tables:
  - {table: members, rows: "team:{team}#member@user:{person}"}
  - {table: folders, rows: "folder:{id}#parent@folder:{parent}"}
  - {table: bans, rows: ["folder:{folder}#barred@user:{person}", "folder:{folder}#barred@team:{team}#member"]}
  - {table: documents, rows: ["document:{id}#parent@folder:{folder}", "document:{id}$public|true"]}
"""
ROWS = """
INSERT INTO teams VALUES ('interns'); INSERT INTO members VALUES ('interns', 'cy');
INSERT INTO folders VALUES ('top', NULL), ('vault', 'top');
INSERT INTO bans VALUES ('vault', 'eve', NULL), ('top', NULL, 'interns');
INSERT INTO documents SELECT generate_series(1, 6), 'vault'
"""
NEW_KEY = "UPDATE folders SET id = 'safe' WHERE id = 'vault'"
NEW_TEAM = "UPDATE teams SET id = 'summer'"
DELETION = "DELETE FROM folders WHERE id = 'top'"
CREATION = """
INSERT INTO folders VALUES ('new'); INSERT INTO documents VALUES (7, 'new'), (8, 'new');
INSERT INTO bans VALUES ('new', 'eve', NULL), ('new', 'cy', NULL)
"""


@pytest.fixture
def app(empty):
    """Public documents in a folder from which Eve is banned, and Cy through a team and the folder above."""
    empty.set_up(FILE, tables=TABLES, schema=SCHEMA)
    assert (empty.change(ROWS), empty.allows("ann"), leaks(empty)) == ("visible", True, [])
    return empty


def leaks(app):
    checks = [(f"user:{user}", "view", f"document:{key}") for user in ("eve", "cy") for key in range(1, 9)]
    return [check for check, is_allowed in zip(checks, app.client.check_many(checks), strict=True) if is_allowed]


def reasons(app):
    return {each["entity"]: each["reason"] for each in app.status()["refused"]}


def settle(app, receipt):
    until(lambda: app.deliver() or app.wait(receipt) != "pending")
    return app.wait(receipt)


@pytest.mark.parametrize("change", [NEW_KEY, NEW_KEY.replace("vault", "top"), NEW_TEAM, DELETION, CREATION])
@pytest.mark.parametrize("batch_size", [1, 3, 100])
def test_no_order_of_deliveries_and_requests_lifts_a_ban(app, monkeypatch, change, batch_size):
    random, send, found = seeded(batch_size), StoredRows._send, []

    def checking(*arguments):
        token = send(*arguments)
        found.extend(leaks(app))
        return token

    monkeypatch.setattr(rows, "_CHANGES_PER_CALL", 2)
    monkeypatch.setattr(delivery, "_MAX_WAIT_S", 0)
    monkeypatch.setattr(StoredRows, "_send", checking)
    receipt = app.commit(change)
    with app.target() as target:
        while app.wait(receipt) == "pending":
            names = sorted(target.due_marks(wait_s=1))
            target.deliver(random.sample(names, min(batch_size, len(names))))
    assert (found, app.wait(receipt)) == ([], "visible")
    app.command("reconcile")


@pytest.mark.parametrize("change", [NEW_KEY, NEW_TEAM, DELETION, CREATION])
def test_one_round_delivers_a_small_change(app, monkeypatch, change):
    monkeypatch.setattr(rounds, "_ROUND_S", 0)
    receipt = app.commit(change)
    with app.target() as target:
        target.deliver(target.due_marks(wait_s=0))
    assert (app.wait(receipt), leaks(app)) == ("visible", [])


@pytest.mark.parametrize(("table", "old"), [("folders", "vault"), ("folders", "top"), ("teams", "interns")])
def test_a_key_that_becomes_invalid_lifts_no_ban(app, table, old):
    receipt = app.commit(f"UPDATE {table} SET id = 'a b' WHERE id = '{old}'")
    assert (settle(app, receipt), leaks(app)) == ("refused", [])
    assert "keeps its bans" in reasons(app)[f"{table[:-1]}:{old}"]
    app.command("reconcile", "--repair", "--allow-mass-deletion", code=None)
    assert leaks(app) == []
    app.commit(f"UPDATE {table} SET id = 'ab' WHERE id = 'a b'")
    until(lambda: app.make_due() or app.deliver() or app.wait(receipt) == "visible")
    assert (leaks(app), [each for each in app.stored() if old in each]) == ([], [])


@pytest.mark.parametrize("change", [NEW_KEY, DELETION])
def test_a_deleted_folder_keeps_its_bans_while_its_documents_are_not_recorded(app, change):
    receipt = app.commit(
        "ALTER TABLE documents DISABLE TRIGGER USER", change, "ALTER TABLE documents ENABLE TRIGGER USER"
    )
    assert (settle(app, receipt), leaks(app)) == ("refused", [])
    app.command("reconcile", "--repair", "--allow-mass-deletion")
    assert (leaks(app), reasons(app), [each for each in app.stored() if "vault" in each]) == ([], {}, [])


def test_a_link_that_the_tables_still_have_keeps_no_ban(app):
    app.sql("ALTER TABLE documents DROP CONSTRAINT documents_folder_fkey")
    assert (app.change(DELETION), app.allows("eve")) == ("visible", True)


def test_documents_keep_their_folder_while_the_bans_of_the_new_one_are_refused(app):
    renamed = SCHEMA.replace("barred", "banned")
    app.client.write_schema(renamed.replace("@team#member", "@team#member renamed from barred"))
    app.client.write_schema(renamed)
    receipt = app.commit(NEW_KEY, CREATION)
    assert (settle(app, receipt), leaks(app)) == ("refused", [])
    assert "linked to folder:safe" in reasons(app)["document:1"]
    app.install(FILE.replace("barred", "banned"), "--abandon")
    until(lambda: app.deliver() or app.wait(receipt) == "visible")
    assert (leaks(app), app.allows("ann", 7)) == ([], True)


def test_a_comparison_gives_no_grant_to_a_document_whose_folder_may_lack_a_ban(app):
    receipt = app.commit(CREATION.replace("'cy'", "'*'"))
    assert settle(app, receipt) == "refused"
    app.command("run", "--once", code=None)
    assert (app.wait(receipt), leaks(app), {*reasons(app)}) == (
        "refused",
        [],
        {"folder:new", "document:7", "document:8"},
    )


def test_a_refused_grant_of_a_folder_keeps_no_document_out_of_it(app):
    app.sql("CREATE TABLE viewers (folder text, person text)")
    app.install(FILE + '  - {table: viewers, rows: "folder:{folder}#viewer@user:{person}"}')
    assert app.change("INSERT INTO viewers VALUES ('top', 'a b')") == "refused"
    assert (app.change("UPDATE documents SET folder = 'top'"), app.allows("eve")) == ("visible", True)


def test_a_team_keeps_its_members_while_its_ban_cannot_be_read(app):
    with app.target() as target:
        receipt = app.commit(
            "ALTER TABLE bans RENAME person TO who", "INSERT INTO bans VALUES ('top', 'bob')", NEW_TEAM
        )
        target.deliver(target.due_marks(wait_s=0))
    assert (app.wait(receipt), leaks(app)) == ("pending", [])
