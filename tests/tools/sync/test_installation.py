"""What ``install`` accepts and creates, what ``wait`` answers, and what ``uninstall`` leaves."""

from uuid import uuid4

import psycopg
import pytest

from ringward.tools.sync.connections import StatementFailed
from tests.tools.sync.application import ANN, FILE, SCHEMA, TABLES, share

pytestmark = pytest.mark.slow

OBJECTS = """
SELECT relname::text FROM pg_class WHERE relnamespace::regnamespace::text !~ '^pg_'
UNION ALL SELECT nspname FROM pg_namespace
UNION ALL SELECT proname FROM pg_proc UNION ALL SELECT tgname FROM pg_trigger ORDER BY 1
"""


def test_a_file_that_does_not_fit_the_tables_installs_nothing(empty):
    empty.sql(f"""{TABLES}; CREATE VIEW v AS SELECT * FROM "Share"; ALTER TABLE "Share" ADD f float;
        CREATE COLLATION c (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
        ALTER TABLE "Share" ADD mail text COLLATE c""")
    before = empty.sql(OBJECTS)
    for old, new, message in [
        ("table: Share", "table: share", "sync.yaml:6: the database has no table 'share'; did you mean 'Share'?"),
        ("table: Share", "table: v", "v is not a table"),
        ("{userId}", "{userid}", "sync.yaml:11: the table Share has no column 'userid'; did you mean 'userId'?"),
        ("{userId}", "{f}", "Share.f cannot give an id"),
        ("{userId}", "{mail}", "Share.mail cannot give an id"),
        ("User.id", "User.key", "sync.yaml:2: the table User has no column 'key'"),
        ("revokedAt: null", "role: VIEWR", 'invalid input value for enum "Role": "VIEWR"'),
        ("revokedAt: null", "userId: null", "Share.userId is never null"),
        ("ends: endsAt", "ends: f", "Share.f must be a timestamp"),
        ("document:{docId}", "document:d{docId}", "an id of the same form"),
        ("|{isPublic}", "|yes", "give the kind"),
        ("|{isPublic}", "|integer:x", "sync.yaml:5: "),
    ]:
        assert message in empty.install(FILE.replace(old, new), code=2)
    assert empty.sql(OBJECTS) == before


def test_a_file_that_does_not_fit_the_schema_is_reported(empty):
    empty.set_up(schema=SCHEMA.replace(" @user:*", ""))
    for old, new, message in [
        ("#owner", "#ownr", "sync.yaml:5: document:{id}#ownr@user:{ownerId} does not fit"),
        ("BANNED: banned", "BANNED: view", "#view@user"),
        ("#owner@user:{ownerId}", "#viewer@user:*", "does not take @user:*"),
        ("{isPublic}", "{title}", "$public|string:{title} does not fit"),
        ("team: Team", "tem: Team", "has no entity type 'tem'"),
    ]:
        empty.install(FILE.replace(old, new), "--abandon")
        assert message in empty.command("run", "--once", code=1)


def test_existing_rows_are_loaded(empty):
    empty.set_up(
        tables=f"""{TABLES}; INSERT INTO "Document" VALUES (1), (2);
        {share("bob")}; {share("e e", "BANNED", document=2)}; {share("bob", document=2)}"""
    )
    assert "not loaded yet" in empty.command("status", code=1)
    assert "refused: document:2" in empty.command("run", "--once", code=1)
    assert empty.stored() == {"document:1#viewer@user:bob"}


def test_a_worker_reads_the_tables_that_were_installed_whatever_its_search_path(empty):
    empty.sql(f"{TABLES}; CREATE SCHEMA other; SET search_path = other")
    plain = empty.uri
    empty.uri += f"{'&' if '?' in plain else '?'}schema=other"
    empty.set_up()
    empty.uri = plain
    assert empty.change('INSERT INTO "Document" VALUES (1)', share("bob")) == "visible"
    assert empty.stored() == {"document:1#viewer@user:bob"}


def test_a_missing_index_is_named(empty):
    empty.sql(f'{TABLES}; DROP INDEX "Share_docId_idx"')
    assert 'CREATE INDEX ON "public"."Share" ("docId")' in empty.install()


def test_uninstall_removes_what_install_created_and_nothing_else(empty):
    empty.sql(TABLES)
    before = empty.sql(OBJECTS)  # Ringward's own schema is in this database too
    empty.set_up(tables="SELECT 1")
    assert (
        empty.sql("SELECT 1 FROM pg_class WHERE relname LIKE 'ringward%' AND relnamespace = 'public'::regnamespace")
        == []
    )
    empty.commit('INSERT INTO "Document" VALUES (1)', share("bob"))
    assert "undelivered" in empty.command("uninstall", code=2)
    empty.deliver()
    empty.command("uninstall")
    assert (empty.sql(OBJECTS), empty.stored()) == (before, {"document:1#viewer@user:bob"})
    assert "not installed" in empty.command("uninstall")


def test_uninstall_keeps_the_schema_for_another_object(app):
    app.sql("CREATE TABLE ringward_sync.mine (id int)")
    app.command("uninstall")
    assert app.sql("SELECT relname FROM pg_class WHERE relnamespace = 'ringward_sync'::regnamespace") == [("mine",)]


def test_installing_again_waits_for_no_writer_and_a_new_file_drops_old_triggers(app):
    with psycopg.connect(app.uri) as other:
        other.execute(share("bob"))
        app.install()
    app.install(FILE.partition("  - table: Share")[0], "--abandon")
    assert app.sql("""SELECT 1 FROM pg_trigger WHERE tgrelid = '"Share"'::regclass AND NOT tgisinternal""") == []


def test_a_worker_with_an_outdated_file_takes_no_mark(app):
    with app.target() as target:
        app.install(FILE.replace("INVITED: null", "MUTED: banned"))
        receipt = app.commit(share("ann", "MUTED"))
        with pytest.raises(StatementFailed, match="another file"):
            target.deliver(target.due_marks(wait_s=0))
    assert app.wait(receipt) == "pending"
    app.file.write_text(FILE)
    assert "not the file that is installed" in app.command("run", "--tables", str(app.file), code=2)


def test_a_worker_of_an_earlier_installation_takes_no_mark(app):
    with app.target() as target:
        app.command("uninstall")
        app.install()
        receipt = app.commit(share("ann", "BANNED"))
        with pytest.raises(StatementFailed, match="another file"):
            target.deliver(target.due_marks(wait_s=0))
    assert app.wait(receipt) == "pending"


def test_a_relation_that_has_just_been_added_is_not_refused(app):
    app.install(FILE.replace("INVITED: null", "MUTED: muted"))
    with app.target() as target:
        app.commit(share("bob"))
        target.deliver(target.due_marks(wait_s=0))
        app.client.write_schema(SCHEMA.replace("relation guest", "relation muted @user relation guest"))
        receipt = app.commit(share("cy", "MUTED"))
        target.deliver(target.due_marks(wait_s=0))
    assert app.wait(receipt) == "visible"


def test_a_worker_for_another_tenant_is_refused(app):
    assert f"synced to the tenant '{app.tenant}'" in app.command("run", "--tenant", "other", code=2)


def test_a_role_without_privileges_writes_and_waits(app):
    role = f"r{uuid4().hex}"
    app.sql(f'CREATE ROLE {role}; GRANT USAGE ON SCHEMA public TO {role}; GRANT INSERT ON "Share" TO {role}')
    app.sql(f"SET ROLE {role}")
    ((receipt,),) = app.sql(f"{share('bob')} RETURNING ringward_sync.receipt()")
    assert app.wait(receipt) == "pending"
    app.deliver()
    assert app.wait(receipt) == "visible"
    with pytest.raises(psycopg.errors.InsufficientPrivilege):
        app.sql("DELETE FROM ringward_sync.ringward_outbox")


def test_wait_fails_if_row_level_security_could_hide_the_change(app):
    role = f"r{uuid4().hex}"
    receipt = app.commit(share("ann", "BANNED"))
    app.sql(f"""CREATE ROLE {role}; GRANT SELECT ON ALL TABLES IN SCHEMA ringward_sync TO {role};
        GRANT USAGE ON SCHEMA public TO {role}; ALTER FUNCTION ringward_sync.wait OWNER TO {role};
        ALTER TABLE ringward_sync.ringward_outbox ENABLE ROW LEVEL SECURITY""")
    with pytest.raises(psycopg.Error, match="row-level security"):
        app.wait(receipt)


def test_row_level_security_stops_deliveries_instead_of_hiding_bans(app):
    role = f"r{uuid4().hex}"
    app.sql(f"""CREATE ROLE {role} LOGIN; GRANT USAGE ON SCHEMA public TO {role};
        GRANT ALL ON ALL TABLES IN SCHEMA public, ringward_sync TO {role};
        ALTER TABLE "Share" ENABLE ROW LEVEL SECURITY""")
    app.uri = f"postgresql://{role}@{app.uri.rpartition('@')[2]}"
    assert "BYPASSRLS" in app.command("run", "--once", code=2)
    assert app.stored() == {ANN}


def test_wait_never_says_visible_without_knowing_it(app):
    with psycopg.connect(app.uri) as other:
        other.execute(share("bob"))
        ((receipt,),) = other.execute("SELECT ringward_sync.receipt()")
        assert app.wait(receipt) == "pending"
        with pytest.raises(psycopg.Error, match="commit before"):
            other.execute("SELECT ringward_sync.wait(%s)", [receipt])
        other.rollback()
        other.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        with pytest.raises(psycopg.Error, match="READ COMMITTED"):
            other.execute("SELECT ringward_sync.wait(%s)", [receipt])
        other.rollback()
    for text, message in [(receipt, "rolled back"), (None, "expected the result"), ("1; x", "expected the result")]:
        with pytest.raises(psycopg.Error, match=message):
            app.wait(text)
    app.sql('ALTER TABLE "Share" DISABLE TRIGGER USER')
    with pytest.raises(psycopg.Error, match="triggers are missing"):
        app.wait(app.commit(share("bob")))


def test_an_earlier_refused_change_stays_refused_until_it_is_delivered(app):
    receipts = [app.commit(each) for each in (share("eve", "MUTED"), share("bob"), share("cy"))]
    for _ in range(2):
        app.deliver()
        assert {*map(app.wait, receipts)} == {"refused"}
        app.make_due()
    app.change("""DELETE FROM "Share" WHERE role = 'MUTED'""")
    assert {*map(app.wait, receipts)} == {"visible"}


def test_an_address_with_a_password_is_never_printed(empty):
    for empty.uri in ("mysql://me:secret@db/app", "postgres://me:secret@127.0.0.1:1/app"):
        assert "secret" not in empty.command("status", code=2)
