"""Linked entities are delivered in an order in which nobody is allowed whom the tables deny before and after."""

import pytest

from ringward.sdk import rows
from ringward.sdk.outbox import reconciliation, tables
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
  relation viewer @user @team#member
  permission view = (viewer or parent.view) not denied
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

    monkeypatch.setattr(rows, "CHANGES_PER_CALL", 2)
    monkeypatch.setattr(StoredRows, "_send", checking)
    receipt = app.commit(change)
    with app.target() as target:
        while app.wait(receipt) == "pending":
            names = sorted(target.due_marks(wait_s=0))
            target.deliver(random.sample(names, min(batch_size, len(names))))
            if not names or random.random() < 0.3:
                target.catch_up()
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
    app.client.write_schema(renamed.replace("@team#member", "@team#member renamed from barred", 1))
    app.client.write_schema(renamed)
    receipt = app.commit(NEW_KEY, CREATION)
    assert (settle(app, receipt), leaks(app)) == ("refused", [])
    assert "inherits the bans of folder:safe" in reasons(app)["document:1"]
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
    with_viewers(app)
    assert app.change("INSERT INTO viewers VALUES ('top', 'a b')") == "refused"
    assert (app.change("UPDATE documents SET folder = 'top'"), app.allows("eve")) == ("visible", True)


def test_a_team_keeps_its_members_while_its_ban_cannot_be_read(app):
    with app.target() as target:
        receipt = app.commit(
            "ALTER TABLE bans RENAME person TO who", "INSERT INTO bans VALUES ('top', 'bob')", NEW_TEAM
        )
        target.deliver(target.due_marks(wait_s=0))
    assert (app.wait(receipt), leaks(app)) == ("pending", [])


def with_viewers(app):
    app.sql("CREATE TABLE viewers (folder text, person text)")
    app.install(FILE + '  - {table: viewers, rows: "folder:{folder}#viewer@user:{person}"}')


def recover(app, receipt):
    app.commit("DELETE FROM bans WHERE person = 'a b'")
    assert settle(app, receipt) == "visible"


@pytest.mark.parametrize("size", [1, 100])
def test_all_that_is_new_below_a_folder_that_may_lack_a_ban_is_withheld(app, size):
    receipt = app.commit(
        "INSERT INTO bans VALUES ('top', 'a b')",
        "INSERT INTO folders VALUES ('inner', 'vault'); INSERT INTO documents VALUES (7, 'vault'), (8, 'inner')",
    )
    with app.target() as target:
        while names := sorted(target.due_marks(wait_s=0)):
            target.deliver(names[:size])
    app.deliver()
    assert (app.wait(receipt), app.allows("ann", 7), app.allows("ann", 8)) == ("refused", False, False)
    assert {*reasons(app)} == {"folder:top", "folder:inner", "document:7", "document:8"}
    assert reasons(app)["document:7"].startswith("it inherits the bans of folder:top")
    recover(app, receipt)
    assert (app.allows("ann", 7), app.allows("ann", 8), leaks(app)) == (True, True, [])


def test_a_document_keeps_its_folder_while_the_new_one_lacks_its_own_link(app):
    app.change("INSERT INTO bans VALUES ('top', 'a b'); INSERT INTO folders VALUES ('inner', 'vault')")
    receipt = app.commit("UPDATE documents SET folder = 'inner'")
    assert (settle(app, receipt), leaks(app)) == ("refused", [])
    app.commit("DELETE FROM bans WHERE person = 'a b'")
    with app.target() as target:
        for name in ("folder:top", "document:1"):
            target.deliver([name])
    assert leaks(app) == []


@pytest.mark.parametrize("folder", ["top", "other"])
def test_a_move_to_a_folder_that_may_lack_a_ban_is_delivered(app, folder):
    with_viewers(app)
    app.change("INSERT INTO folders VALUES ('other', 'top')")
    assert app.change(f"INSERT INTO bans VALUES ('{folder}', 'a b'), ('{folder}', 'ann')") == "refused"
    assert app.change(f"UPDATE documents SET folder = '{folder}'") == "visible"
    assert (app.allows("ann"), [each for each in app.stored() if "@folder:vault" in each]) == (False, [])


def test_a_document_that_keeps_its_former_folder_gets_the_bans_of_the_new_one(app):
    receipt = app.commit(NEW_KEY, "INSERT INTO bans VALUES ('safe', 'a b')")
    assert (settle(app, receipt), leaks(app), app.allows("ann")) == ("refused", [], True)
    assert (app.change("INSERT INTO bans VALUES ('safe', 'ann')"), app.allows("ann")) == ("visible", False)
    recover(app, receipt)
    assert [each for each in app.stored() if "vault" in each] == []


def test_a_repair_leaves_a_later_change_of_a_key_to_the_deliveries(app, monkeypatch):
    app.client.write("team:interns#member@user:stray")
    repair = reconciliation._repair

    def after_a_change(*arguments):
        app.commit(NEW_TEAM)
        with app.target() as target:
            target.deliver(["folder:top"])
        return repair(*arguments)

    monkeypatch.setattr(reconciliation, "_repair", after_a_change)
    app.command("reconcile", "--repair", "--allow-mass-deletion", code=None)
    assert leaks(app) == []


def test_a_new_folder_that_may_lack_a_ban_gets_no_link(app):
    receipt = app.commit("INSERT INTO folders VALUES ('new', 'top'); INSERT INTO bans VALUES ('new', 'a b')")
    assert (settle(app, receipt), [each for each in app.stored() if "new" in each]) == ("refused", [])
    recover(app, receipt)
    assert "folder:new#parent@folder:top" in app.stored()


def test_folders_in_a_cycle_do_not_outlast_the_refusal_that_holds_them(app):
    with_viewers(app)
    app.sql("ALTER TABLE folders DROP CONSTRAINT folders_parent_fkey")
    app.change("INSERT INTO folders VALUES ('third', 'vault'); UPDATE folders SET parent = 'third' WHERE id = 'top'")
    receipt = app.commit("INSERT INTO bans VALUES ('top', 'a b'); INSERT INTO viewers SELECT id, 'ann' FROM folders")
    assert (settle(app, receipt), len(reasons(app))) == ("refused", 3)
    app.commit("DELETE FROM bans WHERE person = 'a b'")
    with app.target() as target:
        for name in ("top", "vault", "third"):
            target.deliver([f"folder:{name}"])
    assert app.wait(receipt) == "visible"


@pytest.mark.parametrize("person", ["*", "a b"])
def test_the_first_load_withholds_the_documents_of_a_folder_that_may_lack_a_ban(empty, monkeypatch, person):
    monkeypatch.setattr(tables, "BATCH_SIZE", 2)
    empty.set_up(FILE, tables=f"{TABLES}{ROWS}; INSERT INTO bans VALUES ('top', '{person}')", schema=SCHEMA)
    empty.command("run", "--once", code=None)
    assert (empty.allows("ann"), {"folder:top", "document:1"} - {*reasons(empty)}) == (False, set())


def test_a_rule_allows_nobody_on_a_new_document_before_it_has_its_link(empty):
    schema = SCHEMA.replace("attribute public boolean", "attribute level integer").replace(
        "public or", "open(level) or"
    )
    file = FILE.replace("$public|true", "$level|integer:1")
    (app := empty).set_up(file, tables=TABLES, schema=schema + "rule open(level integer) { level > 0 }")
    app.change(ROWS)
    receipt = app.commit("INSERT INTO bans VALUES ('top', 'a b'); INSERT INTO documents VALUES (7, 'vault')")
    assert (settle(app, receipt), app.allows("eve", 7)) == ("refused", False)
    recover(app, receipt)
    assert (app.allows("eve", 7), app.allows("ann", 7)) == (False, True)
