"""Changes that are committed between a migration and the next ``install`` are neither lost nor reported as visible."""

import psycopg
import pytest

from tests.tools.sync.application import ANN, FILE, share, until

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("removal", ['DELETE FROM "Share"', 'TRUNCATE "Share"'])
def test_triggers_follow_renamed_key_columns(app, removal):
    app.change("""INSERT INTO "User" VALUES ('cy')""", *(share(f"u{number}") for number in range(5)))
    app.client.write("document:1#guest@user:cy")
    app.sql('ALTER TABLE "User" RENAME id TO key; ALTER TABLE "Share" RENAME "docId" TO doc')
    receipt = app.commit("""DELETE FROM "User" WHERE key = 'cy'""", removal)
    app.install(FILE.replace("User.id", "User.key").replace("docId", "doc"))
    assert app.wait(receipt) == "pending"
    app.deliver()
    assert (app.wait(receipt), app.stored()) == ("visible", {ANN})


def test_a_truncation_follows_renamed_key_and_tenant_columns(empty):
    file = '{entities: {document: d.id}, tables: {table: d, tenant: org, rows: "document:{id}#owner@user:{owner}"}}'
    empty.set_up(file, tables="CREATE TABLE d (id int PRIMARY KEY, org text, owner text)")
    empty.change(f"INSERT INTO d VALUES (1, '{empty.tenant}', NULL)")
    empty.client.write("document:1#guest@user:cy")
    empty.sql("""ALTER TABLE d RENAME id TO "the 'key' %s"; ALTER TABLE d RENAME org TO firm; TRUNCATE d""")
    empty.sql("""ALTER TABLE d RENAME "the 'key' %s" TO id; ALTER TABLE d RENAME firm TO org""")
    empty.deliver()
    assert empty.stored() == set()


def test_a_change_without_its_key_column_is_pending_until_a_comparison(app):
    app.change(share("bob"))
    app.sql('ALTER TABLE "Share" ADD doc int DEFAULT 1, DROP "docId"')
    receipt = app.commit('DELETE FROM "Share"')
    app.install(FILE.replace("docId", "doc"))
    app.deliver()
    assert app.wait(receipt) == "pending"
    app.command("run", "--once")
    assert (app.wait(receipt), app.stored()) == ("visible", {ANN})


def test_wait_fails_for_a_table_that_has_taken_the_place_of_the_watched_one(app):
    app.sql('ALTER TABLE "Share" RENAME TO old; CREATE TABLE "Share" (LIKE old)')
    with pytest.raises(psycopg.Error, match="triggers are missing"):
        app.wait(app.commit(share("ann", "BANNED")))


@pytest.mark.parametrize("removal", ["TRUNCATE old CASCADE", "DELETE FROM old"])
def test_emptying_a_table_that_another_has_replaced_deletes_no_entity(app, removal):
    app.client.write(guest := "document:1#guest@user:cy")
    app.sql('ALTER TABLE "Document" RENAME TO old; CREATE TABLE "Document" (LIKE old INCLUDING ALL)')
    app.sql(f'INSERT INTO "Document" SELECT * FROM old; {removal}')
    app.install()
    app.deliver()
    assert app.stored() == {ANN, guest}


def test_the_worker_notices_triggers_that_were_disabled_for_one_transaction(app):
    with app.worker():
        until(lambda: app.status()["compared_at"] and not app.status()["comparing"])
        app.commit(
            'ALTER TABLE "Share" DISABLE TRIGGER USER',
            share("ann", "BANNED"),
            'ALTER TABLE "Share" ENABLE TRIGGER USER',
        )
        until(lambda: not app.allows("ann"))


def test_the_worker_notices_a_dropped_partition_and_a_write_survives_a_renamed_key(empty):
    tables = """CREATE TABLE d (id int, owner text) PARTITION BY LIST (id);
        CREATE TABLE one PARTITION OF d FOR VALUES IN (1); CREATE TABLE rest PARTITION OF d DEFAULT;
        INSERT INTO d VALUES (1, 'ann'), (2, 'bob')"""
    empty.set_up(
        '{entities: {document: d.id}, tables: {table: d, rows: "document:{id}#owner@user:{owner}"}}', tables=tables
    )
    with empty.worker():
        until(lambda: empty.allows("ann") and empty.status()["compared_at"] and not empty.status()["comparing"])
        empty.sql("DROP TABLE one")
        until(lambda: not empty.allows("ann"))
    empty.sql("ALTER TABLE d RENAME id TO key")
    assert empty.wait(empty.commit("DELETE FROM d")) == "pending"


@pytest.mark.parametrize(
    ("old", "new", "name"),
    [
        ("VIEWER: viewer", "VIEWER: guest", "document:{docId}#viewer@user:{userId}"),
        ("user:{ownerId}", "user:x{ownerId}", "document:{id}#owner@user:{ownerId}"),
    ],
)
def test_a_file_that_would_leave_grants_behind_needs_consent(app, old, new, name):
    assert name in app.install(FILE.replace(old, new), code=2)
    app.install(FILE.replace(old, new), "--abandon")


def test_a_constant_that_is_spelled_like_a_column_is_pointed_out(app):
    assert "{org}" in app.install(FILE.replace('{isPublic}"', '{isPublic}", "document:{id}#guest@user:org"'))
