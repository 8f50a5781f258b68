"""A column names the tenant, and no row reaches another one."""

import pytest

from tests.tools.sync.application import ANN, FILE, SCHEMA, share

pytestmark = pytest.mark.slow

BOB = "document:1#viewer@user:bob"


@pytest.fixture
def tenants(empty):
    names = [f"{empty.tenant}-{each}" for each in "ab"]
    for each in names:
        empty.client.using(tenant=each).write_schema(SCHEMA)
    return names


@pytest.fixture
def app(empty, tenants):  # noqa: ARG001 - they get their schemas
    empty.set_up(FILE.replace("  - table: Share", f'    tenant: "{empty.tenant}-{{org}}"\n  - table: Share'))
    empty.change(
        """INSERT INTO "User" VALUES ('ann');
        INSERT INTO "Document" VALUES (1, 'ann', NULL, 'a'), (2, 'ann', NULL, 'b')"""
    )
    return empty


def test_links_follow_their_entity_to_another_tenant(app, tenants):
    a, b = tenants
    assert app.change(share("bob")) == "visible"
    assert (app.stored(a), app.stored(b), app.stored()) == ({ANN, BOB}, {"document:2#owner@user:ann"}, set())
    app.client.using(tenant=a).write("document:1#guest@user:cy")
    assert app.change("""UPDATE "Document" SET org = 'b' WHERE id = 1""", share("eve", "BANNED")) == "visible"
    assert (app.stored(a), len(app.stored(b))) == (set(), 4)
    app.command("reconcile")
    app.change('TRUNCATE "Share"')
    assert app.stored(b) == {ANN, "document:2#owner@user:ann"}
    app.change('TRUNCATE "Document" CASCADE')
    assert app.stored(b) == set()


def test_a_backlog_of_several_tenants_is_delivered_whole_and_delays_no_new_change(app, tenants):
    app.change(share("bob"))
    documents = """INSERT INTO "Document" (id, org) SELECT n, chr(97 + n % 2) FROM generate_series(3, 1202) AS n"""
    backlog = app.commit(
        documents, """INSERT INTO "Share" SELECT n, 'cy', 'VIEWER' FROM generate_series(3, 1202) AS n"""
    )
    receipt = app.commit('DELETE FROM "Share" WHERE "docId" = 1')
    with app.target() as target:
        target.deliver(target.due_marks(wait_s=0))
    assert (app.wait(receipt), app.wait(backlog)) == ("visible", "pending")
    app.deliver()
    assert [len(app.stored(each)) for each in tenants] == [601, 601]


def test_a_deleted_user_loses_undeclared_grants_in_all_tenants(app, tenants):
    for each in tenants:
        app.client.using(tenant=each).write("document:9#guest@user:ann")
    assert app.change('DELETE FROM "User"') == "visible"
    assert [*map(app.stored, tenants)] == [set(), set()]


@pytest.mark.parametrize("org", ["new", "a/x", "a b"])
def test_a_tenant_that_fails_delays_no_other(app, tenants, org):
    bad = app.commit(f"""INSERT INTO "Document" VALUES (3, 'ann', NULL, '{org}')""")
    assert (app.change(share("bob")), app.wait(bad)) == ("visible", "refused")
    assert app.stored(tenants[0]) == {ANN, BOB}
    assert [each["entity"] for each in app.status()["refused"]] == ["document:3"]
    with app.unrecorded():
        app.sql(share("cy"))
    app.command("reconcile", "--repair", code=2)
    assert "document:1#viewer@user:cy" in app.stored(tenants[0])


def test_an_invalid_tenant_is_no_longer_refused_once_its_row_is_corrected(app):
    app.change("""INSERT INTO "Document" VALUES (3, 'ann', NULL, 'a b')""")
    assert app.change("""UPDATE "Document" SET org = 'a' WHERE id = 3""") == "visible"
    assert "compared 3," in app.command("reconcile")
    app.command("run", "--once")


def test_a_new_tenant_gets_its_rows_once_it_has_a_schema(app):
    receipt = app.commit("""INSERT INTO "Document" VALUES (3, 'ann', NULL, 'new')""")
    app.deliver()
    app.client.using(tenant=f"{app.tenant}-new").write_schema(SCHEMA)
    app.make_due()
    app.deliver()
    assert (app.wait(receipt), app.stored(f"{app.tenant}-new")) == ("visible", {"document:3#owner@user:ann"})


def test_a_tenant_whose_rows_are_gone_is_still_compared(app, tenants):
    with app.unrecorded():
        app.sql('DELETE FROM "Document" WHERE id = 2')
    assert f"{tenants[1]}: extra document:2#owner@user:ann" in app.command("reconcile", code=1)


def test_a_tenant_that_is_deleted_on_both_sides_is_forgotten(app, tenants):
    app.client.delete_tenant(tenants[1])
    assert "has no schema" in app.command("run", "--once", code=1)
    app.change('DELETE FROM "Document" WHERE id = 2')
    app.command("run", "--once")
    assert app.sql("SELECT * FROM ringward_sync.ringward_tenants") == [(tenants[0],)]


def test_ids_may_repeat_in_partitions_of_different_tenants(empty, tenants):
    a, b = tenants
    tables = f"""CREATE TABLE docs (org text, id int, owner text, PRIMARY KEY (org, id)) PARTITION BY LIST (org);
        CREATE TABLE a PARTITION OF docs FOR VALUES IN ('{a}'); CREATE TABLE b PARTITION OF docs DEFAULT;
        CREATE TABLE bans (org text NOT NULL, doc int, person text)"""
    file = """
entities: {document: docs.id}
tables:
  - {table: docs, tenant: org, rows: "document:{id}#owner@user:{owner}"}
  - {table: bans, tenant: org, rows: "document:{doc}#banned@user:{person}"}
"""
    empty.sql(tables)
    assert "tenant of the rows of bans is unknown" in empty.install(file.replace("bans, tenant: org", "bans"), code=2)
    empty.install(file)
    empty.change(
        f"INSERT INTO docs VALUES ('{a}', 1, 'ann'), ('{b}', 1, 'bob'); INSERT INTO bans VALUES ('{b}', 1, 'eve')"
    )
    empty.client.using(tenant=a).write("document:1#guest@user:cy")
    empty.change("DELETE FROM docs WHERE owner = 'ann'")
    assert (empty.stored(a), empty.stored(b)) == (set(), {"document:1#owner@user:bob", "document:1#banned@user:eve"})


def test_a_dropped_tenant_column_asks_for_a_comparison_and_fails_no_write(app):
    app.command("run", "--once")
    app.sql('ALTER TABLE "Document" DROP org')
    assert app.wait(app.commit('UPDATE "Document" SET "ownerId" = NULL')) == "pending"
    assert app.wait(app.commit('TRUNCATE "Document" CASCADE')) == "pending"
    assert app.status()["comparing"]


def test_tenants_cannot_be_switched_off_under_undelivered_changes(app):
    assert "uninstall" in app.install(FILE, code=2)


def test_a_change_that_names_no_tenant_yet_is_no_drift(app):
    app.commit(share("bob"))
    assert "0 missing" in app.command("reconcile", code=None)
