"""Committed changes arrive through the triggers alone, and rows that can't be delivered allow nobody."""

from datetime import UTC, datetime

import pytest

from ringward.sdk import rows
from ringward.tools.sync import rounds
from ringward_client import Everyone, Relationship
from tests.support.patience import NEVER_S
from tests.tools.sync.application import ANN, FILE, SCHEMA, TABLES, share

pytestmark = pytest.mark.slow

BOB = "document:1#viewer@user:bob"
Y2100, Y2101, Y2102, Y2103 = (datetime(year, 1, 1, tzinfo=UTC).timestamp() for year in range(2100, 2104))


def test_updates_cascades_and_truncate_arrive_and_a_rollback_does_not(app):
    assert app.change(share("bob"), share("cy", "INVITED"), 'UPDATE "Document" SET "isPublic" = true') == "visible"
    assert app.stored() == {ANN, BOB, "document:1$public=True"}
    app.sql(f"BEGIN; {share('eve')}; ROLLBACK")
    app.change('UPDATE "Document" SET id = 2, "isPublic" = NULL', """UPDATE "User" SET id = 'anne'""")
    assert app.stored() == {"document:2#owner@user:anne", "document:2#viewer@user:bob"}
    app.change('UPDATE "Share" SET "revokedAt" = now()')
    assert app.stored() == {"document:2#owner@user:anne"}
    assert app.change('TRUNCATE "User" CASCADE') == "visible"
    assert app.stored() == set()


def test_a_change_of_another_column_leaves_no_mark(app):
    assert app.wait(app.commit("""UPDATE "Document" SET title = 'x'""")) == "visible"


@pytest.mark.parametrize("bad_row", [share("eve", "MUTED"), share("eve ", "BANNED"), share("*", "BANNED")])
def test_a_row_that_may_be_a_ban_withholds_grants_but_no_revocation_or_ban(app, bad_row):
    app.change(share("bob"), share("old", "BANNED"), 'INSERT INTO "Document" (id) VALUES (2)')
    assert (
        app.change(bad_row, 'UPDATE "Document" SET "isPublic" = true', share("cy"), share("cy", document=2))
        == "refused"
    )
    assert (app.allows("eve"), app.allows("cy"), app.allows("eve", 2)) == (False, False, True)
    assert app.change("""DELETE FROM "Share" WHERE "userId" = 'old'""") == "refused"
    assert app.change("""DELETE FROM "Share" WHERE "userId" = 'bob'""") == "visible"
    assert app.change(share("ann", "BANNED")) == "visible"
    held = {ANN, "document:1#banned@user:old", "document:1#banned@user:ann"}
    assert {each for each in app.stored() if each.startswith("document:1")} == held
    (refused,) = app.status()["refused"]
    assert (refused["entity"], "withheld" in refused["reason"]) == ("document:1", True)
    assert app.change("""DELETE FROM "Share" WHERE "userId" IN ('eve', 'eve ', '*')""") == "visible"
    assert (app.allows("cy"), app.allows("old"), app.status()["refused"]) == (True, True, [])


def test_a_role_that_becomes_unknown_loses_its_grant_and_keeps_its_ban(app):
    app.change(share("bob"), share("eve", "BANNED"))
    assert app.change("""UPDATE "Share" SET role = 'MUTED'""") == "refused"
    assert app.stored() == {ANN, "document:1#banned@user:eve"}


def test_a_refused_grant_withholds_nothing(app):
    assert app.change(share("a b"), share("bob")) == "refused"
    assert app.stored() == {ANN, BOB}


def test_a_ban_that_the_schema_has_lost_withholds_grants(app):
    app.client.write_schema(SCHEMA.replace("banned", "barred"))
    assert app.change(share("eve", "BANNED"), share("eve")) == "refused"
    assert app.stored() == {ANN}


def test_a_refused_ban_withholds_grants_that_need_several_requests(app, monkeypatch):
    monkeypatch.setattr(rows, "CHANGES_PER_CALL", 3)
    assert app.change(*(share(f"u{number}") for number in range(7)), share("z z", "BANNED")) == "refused"
    assert app.stored() == {ANN}
    app.change("""DELETE FROM "Share" WHERE role = 'BANNED'""")
    assert len(app.stored()) == 8


def test_the_members_of_a_team_that_can_be_banned_change_in_spite_of_an_unknown_role(empty):
    file = """tables: [{table: m, roles: {A: member}, rows: "team:{team}#{role}@user:{person}"}]"""
    schema = SCHEMA.replace("relation blocked @user", "relation blocked @team#member")
    empty.set_up(file, tables="CREATE TABLE m (team int, person text, role text)", schema=schema)
    empty.change("INSERT INTO m VALUES (1, 'ann', 'A'), (1, 'bob', 'A')")
    empty.change("UPDATE m SET role = 'B' WHERE person = 'ann'", "UPDATE m SET person = 'cy' WHERE person = 'bob'")
    assert empty.stored() == {"team:1#member@user:ann", "team:1#member@user:cy"}


def test_deleting_a_row_removes_undeclared_grants_and_keeps_undeclared_bans(app):
    bans = {"document:1#blocked@user:eve", "document:1#banned@team:7", "document:9#blocked@user:ann"}
    app.client.write(*bans, "document:1#guest@user:cy", "document:9#guest@user:ann")
    assert (
        app.change('DELETE FROM "Document"', 'INSERT INTO "Document" (id) VALUES (1)', 'DELETE FROM "User"')
        == "visible"
    )
    assert app.stored() == bans
    app.command("reconcile", "--repair", "--allow-mass-deletion")
    assert app.stored() == bans


def test_an_undeclared_ban_is_kept_during_its_rename(app):
    app.client.write("document:1#blocked@user:eve")
    app.change(share("bob"), share("cy", "BANNED"))
    renamed = SCHEMA.replace("or blocked", "or locked").replace("blocked @user", "locked @user renamed from blocked")
    app.client.write_schema(
        renamed.replace("(banned", "(barred").replace("banned @user @team", "barred @user @team renamed from banned")
    )
    assert app.change(share("dee", "BANNED")) == "visible"
    app.command("reconcile")
    app.change('DELETE FROM "Document"')
    assert app.stored() == {"document:1#blocked@user:eve", "document:1#locked@user:eve"}


def test_periods_are_merged_and_one_after_a_gap_is_scheduled(app):
    app.sql("SET TimeZone = 'Asia/Tokyo'")  # a time without a zone is UTC all the same
    app.change(share("bob", starts="'2000-01-01Z'", ends="'2100-01-01 00:00:00.7'"), share("old", ends="'2001-01-01'"))
    assert app.periods() == {ANN: (None, None), BOB: (None, Y2100)}
    app.change(
        share("bob", starts="'2100-01-01Z'", ends="'2101-01-01'"),
        share("bob", starts="'2102-01-01Z'", ends="'infinity'"),
    )
    assert app.periods()[BOB] == (None, Y2101)
    assert app.sql("SELECT due_at FROM ringward_sync.ringward_outbox WHERE entity = 'document:1'") == [(Y2101,)]
    with app.unrecorded():  # as if the time had come
        app.sql("""DELETE FROM "Share" WHERE "endsAt" < '2102-01-01'""")
    app.make_due()
    app.deliver()
    assert (app.periods()[BOB], app.allows("bob")) == ((Y2102, None), False)
    assert "0 differing" in app.command("reconcile")


def test_while_grants_are_withheld_a_period_only_restricts_more(app):
    times = {"starts": "'2101-01-01Z'", "ends": "'2103-01-01'"}
    app.change(share("bob", **times), share("cy", "BANNED", **times))
    app.change(share("eve", "MUTED"), """UPDATE "Share" SET "startsAt" = '2100-01-01Z', "endsAt" = '2102-01-01'""")
    assert (app.periods()[BOB], app.periods()["document:1#banned@user:cy"]) == ((Y2101, Y2102), (Y2100, Y2103))


def test_wildcards_prefixes_constants_and_types_without_a_table(empty):
    file = """
entities: {document: other.docs.id, user: people.id}
tables:
  - table: other.docs
    where: {state: [open, "it's"], hidden: {not: true}}
    rows: ["document:d-{id}-x#viewer@user:*", "document:d-{id}-x$public|true"]
  - table: people
    where: {since: {not: null}}
    rows: ["team:staff#member@user:p-{id}", "team:{dept}#member@user:p-{id}"]
"""
    person = "00000000-0000-0000-0000-00000000000a"
    tables = """CREATE SCHEMA other; CREATE TABLE other.docs (id bigint PRIMARY KEY, state varchar(9), hidden boolean);
        CREATE DOMAIN key AS uuid; CREATE TABLE people (id key PRIMARY KEY, dept char(2), since date)"""
    empty.set_up(file, tables=tables)
    others = {"document:9#viewer@user:*", "team:staff#member@user:robot"}
    empty.client.write("team:staff#member@user:robot", f"document:9#guest@user:p-{person}")
    empty.client.write(Relationship("document:9", "viewer", Everyone("user")))
    empty.change(
        "INSERT INTO other.docs VALUES (1, 'it''s', NULL), (2, 'open', true), (3, 'closed', false)",
        f"INSERT INTO people VALUES ('{person}', 'qa', '2020-01-01')",
    )
    assert empty.stored() - others == {
        "document:d-1-x#viewer@user:*",
        "document:d-1-x$public=True",
        f"team:staff#member@user:p-{person}",
        f"team:qa#member@user:p-{person}",
        f"document:9#guest@user:p-{person}",
    }
    empty.command("reconcile")
    empty.change("TRUNCATE other.docs, people")
    assert empty.stored() == others


def test_attributes_of_each_kind_agree_with_their_stored_form(empty):
    kinds = {
        "a": "integer",
        "b": "double",
        "c": "string",
        "d": "string[]",
        "e": "double[]",
        "f": "double",
        "g": "string",
    }
    schema = f"entity thing {{ {' '.join(f'attribute {name} {kind}' for name, kind in kinds.items())} }}"
    templates = [f"thing:{{id}}${name}|{'double:' * (name == 'f')}{{{name}}}" for name in kinds]
    tables = "CREATE TABLE t (id int, a int8, b numeric, c text, d text[], e real[], f int, g timestamptz)"
    empty.set_up(f"tables: [{{table: t, rows: {templates}}}]", tables=tables, schema=schema)
    empty.change("INSERT INTO t VALUES (1, 2000000001, 2, '', '{\"x,y\",z}', '{0.1,1}', 3, '2020-01-01 01:00+01')")
    values = {each.name: each.value for each in empty.client.attributes("thing")}
    assert [values[name] for name in "abcfg"] == [2000000001, 2.0, "", 3.0, "2020-01-01T00:00:00+00:00"]
    assert ([*values["d"]], [*values["e"]]) == (["x,y", "z"], [0.1, 1.0])
    assert "0 missing, 0 extra, 0 differing" in empty.command("reconcile")
    assert empty.change("INSERT INTO t (id, a) VALUES (1, 5)", "UPDATE t SET d = '{NULL}' WHERE a > 5") == "refused"
    assert {each.name: each.value for each in empty.client.attributes("thing")} == values


def test_a_type_whose_table_cannot_be_read_delays_no_ban_of_another(empty):
    file = FILE + '  - {table: m, rows: "team:{team}#member@user:{person}"}'
    empty.set_up(file, tables=f"{TABLES}; CREATE TABLE m (team int, person text)")
    ban = "document:1#banned@user:eve"
    with empty.target() as target:
        empty.sql("ALTER TABLE m RENAME person TO member")
        document = 'INSERT INTO "Document" VALUES (1)'
        receipt = empty.commit("INSERT INTO m VALUES (1, 'ann')", document, share("bob"), share("eve", "BANNED"))
        target.deliver(target.due_marks(wait_s=0))
        assert target.unreadable_types() == ["the changes of team are not delivered: column t.person does not exist"]
        assert (empty.stored(), empty.wait(receipt)) == ({ban}, "pending")
    empty.install(file.replace("{person}", "{member}"))
    empty.deliver()
    assert empty.stored() == {ban, BOB, "team:1#member@user:ann"}


def test_a_new_change_does_not_wait_for_a_backlog(app):
    app.change(share("bob"))
    app.commit('INSERT INTO "Document" (id, "isPublic") SELECT n, false FROM generate_series(2, 1200) AS n')
    receipt = app.commit('DELETE FROM "Share"')
    with app.target() as target:
        target.deliver(target.due_marks(wait_s=0))
    assert (app.wait(receipt), app.allows("bob"), app.status()["undelivered"] > 0) == ("visible", False, True)


@pytest.fixture
def in_folders(empty):
    """Eve views document 1, but is banned from its folder 2, and from the folder 3."""
    schema = SCHEMA.replace("or blocked)", "or parent.banned)").replace("or guest", "or parent.viewer")
    file = FILE.replace('{isPublic}"', '{isPublic}", "document:{id}#parent@document:{org}"')
    empty.set_up(file, schema=schema.replace("relation guest @user", "relation parent @document"))
    bans = (share("eve", "BANNED", document=each) for each in (2, 3))
    empty.change("""INSERT INTO "Document" (id, org) VALUES (1, '2'), (2, NULL), (3, NULL)""", *bans, share("eve"))
    return empty


def test_a_move_between_folders_keeps_their_bans_while_grants_are_withheld(in_folders):
    app = in_folders
    app.change(share("bob", "MUTED"))
    assert app.change("""UPDATE "Document" SET org = '3' WHERE id = 1""") == "visible"
    assert ({each for each in app.stored() if "#parent" in each}, app.allows("eve")) == (
        {"document:1#parent@document:3"},
        False,
    )


@pytest.mark.parametrize("folder", ["a b", "*"])
@pytest.mark.parametrize("is_recorded", [True, False])
def test_a_link_stays_while_the_one_that_replaces_it_is_refused(in_folders, folder, is_recorded):
    app = in_folders
    app.change(share("bob"))
    changes = f"""UPDATE "Document" SET org = '{folder}' WHERE id = 1; DELETE FROM "Share" WHERE "userId" = 'bob'"""
    if is_recorded:
        assert app.change(changes) == "refused"
    else:
        with app.unrecorded():
            app.sql(changes)
        app.command("run", "--once", code=None)
    assert (app.allows("eve"), app.allows("bob")) == (False, False)
    assert app.change("""UPDATE "Document" SET org = NULL WHERE id = 1""") == "visible"
    assert app.allows("eve")


def test_a_refused_member_of_a_team_that_can_be_banned_keeps_no_other_in_it(empty):
    schema = SCHEMA.replace("relation blocked @user", "relation blocked @team#member")
    file = """tables: [{table: m, rows: "team:1#member@user:{person}"}]"""
    empty.set_up(file, tables="CREATE TABLE m (person text)", schema=schema)
    empty.change("INSERT INTO m VALUES ('ann')")
    assert (empty.change("UPDATE m SET person = 'a b'"), empty.stored()) == ("refused", set())


def test_a_cascade_from_a_table_without_triggers_lifts_no_ban(app):
    app.change(share("eve", "BANNED"), share("bob"))
    app.client.write("document:1#guest@user:eve")
    app.sql('ALTER TABLE "Document" DISABLE TRIGGER USER; DELETE FROM "Document"')
    app.deliver()
    assert (app.allows("eve"), app.allows("bob")) == (False, False)
    assert "document:1 has no row" in app.status()["refused"][0]["reason"]
    app.command("run", "--once", code=None)
    assert (app.stored(), app.status()["refused"]) == (set(), [])


def test_a_revocation_right_after_a_rename_has_finished_is_not_taken_for_delivered(app, monkeypatch):
    monkeypatch.setattr(rounds, "_SCHEMA_AGE_S", NEVER_S)
    with app.target() as target:
        app.commit(share("bob"))
        target.deliver(target.due_marks(wait_s=0))
        renamed = SCHEMA.replace("viewer", "other")
        app.client.write_schema(renamed.replace("@team#member", "@team#member renamed from viewer"))
        app.client.write_schema(renamed)
        receipt = app.commit('DELETE FROM "Share"')
        target.deliver(target.due_marks(wait_s=0))
    assert app.wait(receipt) == "refused"


@pytest.mark.parametrize("old", ["viewer", "banned"])
def test_a_name_that_a_finished_rename_has_dropped_delays_no_other_revocation(app, old):
    app.change(share("bob"), share("eve", "BANNED"))
    renamed = SCHEMA.replace(old, "other")
    (line,) = (each for each in renamed.splitlines() if "relation other" in each)
    app.client.write_schema(renamed.replace(line, f"{line} renamed from {old}"))
    app.client.write_schema(renamed)
    assert app.change('DELETE FROM "Share"', 'UPDATE "Document" SET "ownerId" = NULL') == "refused"
    assert not app.allows("ann")
    app.client.write(ANN)
    app.make_due()  # the retry reads all relations of the entity
    app.deliver()
    assert not app.allows("ann")
    app.install(FILE.replace(f": {old}", ": other"), "--abandon")
    app.make_due()
    app.deliver()
    assert app.stored() == set()


def test_an_id_that_is_too_long_for_an_index_is_refused_and_fails_no_write(empty):
    empty.set_up(
        'tables: [{table: m, rows: "team:{team}#member@user:{who}"}]', tables="CREATE TABLE m (team text, who text)"
    )
    assert (
        empty.change("INSERT INTO m SELECT string_agg(md5(n::text), ''), 'ann' FROM generate_series(1, 200) n")
        == "refused"
    )
    assert "1 entities were refused" in empty.command("reconcile", "--repair", code=1)
    assert empty.stored() == set()
    assert empty.change("UPDATE m SET team = left(team, 1024)") == "visible"
    assert ([*map(len, empty.stored())], empty.status()["refused"]) == ([1024 + len("team:#member@user:ann")], [])


def test_a_poll_reads_one_lease_for_a_mark_even_if_the_statistics_are_of_empty_tables(app):
    app.sql("VACUUM ANALYZE ringward_sync.ringward_outbox, ringward_sync.ringward_leases")
    with app.connection.transaction():
        app.sql('INSERT INTO "Document" (id) VALUES (2)')
        for _ in range(10):  # from the sixth call on, PostgreSQL may keep a plan
            app.sql("SELECT ringward_sync.due(200, '{}', 0)")
        app.sql('INSERT INTO "Document" (id) SELECT generate_series(3, 1001)')
        app.sql(
            "INSERT INTO ringward_sync.ringward_leases"
            " SELECT 'document:' || n, 'other', 1e10 FROM generate_series(2, 101) n"
        )
        assert len(app.sql("SELECT ringward_sync.due(200, '{}', 0)")) >= 100
        [(leases_read,)] = app.sql(
            "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables WHERE relname = 'ringward_leases'"
        )
    assert leases_read < 2000
