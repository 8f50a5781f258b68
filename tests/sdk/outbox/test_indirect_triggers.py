"""The triggers follow changes that name no declared column: generated columns, enum labels and ``REPLACE``."""

import subprocess

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import DeclarativeBase, mapped_column, relationship

from ringward.tools.local.postgres_server import programs_folder
from ringward_client import Entity, Related
from tests.sdk.drive import stored
from tests.sdk.outboxes import (
    BEN,
    TWO_FOLDERS,
    engine,
    engine_18,
    folders,
    on_postgres,
    on_sqlite,
    run,
    stack,
    start,
)

__all__ = ("engine", "engine_18", "stack", "start")

ADMIN = "team:1#admin@user:ann"
SEATS = "CREATE TABLE seats (id int PRIMARY KEY, team int, who text, role text, a text, b int {})".format


@pytest.fixture
def ringward_schema():
    return """entity user {}  entity folder { relation owner @user }
    entity team { relation admin @user  attribute plan string  attribute tags string[] }"""


def teams(role=sa.Text, **attributes):
    """A base whose teams have admins in the table ``seats``. The arguments are types of columns."""
    base = type("Other", (DeclarativeBase,), {})

    class Seat(base):
        __tablename__, id = "seats", mapped_column(sa.Integer, primary_key=True)
        team, who, kind = mapped_column(sa.ForeignKey("teams.id")), mapped_column(sa.Text), mapped_column("role", role)

    admin = Related("seats.who", type="user", where={"kind": "admin"})
    values = {"__tablename__": "teams", "__ringward__": Entity(relations={"admin": admin}, attributes=[*attributes])}
    values |= {"id": mapped_column(sa.Integer, primary_key=True), "seats": relationship(Seat)}
    base.model = type("Team", (base,), values | {name: mapped_column(kind) for name, kind in attributes.items()})
    return base


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["VIRTUAL", "STORED"])
@pytest.mark.parametrize("which", ["engine", pytest.param("engine_18", marks=pytest.mark.extended)])
@on_sqlite
def test_generated_columns_are_followed(request, start, ringward_client, which, storage):
    engine, generated = request.getfixturevalue(which), f"GENERATED ALWAYS AS ({{}}) {storage}".format
    role = generated("CASE WHEN ended IS NULL THEN 'admin' END")
    run(
        engine,
        f"CREATE TABLE teams (id int PRIMARY KEY, scope text, plan text {generated('lower(scope)')})",
        f"CREATE TABLE seats (id int, n int, name text, ended int, team int {generated('n * 1.0')},"
        f" who text {generated('lower(name)')}, role text {role})",
    )
    outbox = start(teams(plan=sa.Text), engine)
    run(engine, "INSERT INTO teams VALUES (1, 'A'), (2, 'B')")
    for change, expected in (
        ("INSERT INTO seats (n, name) VALUES (1, 'Ann')", {ADMIN}),
        ("UPDATE teams SET scope = 'C'", {ADMIN}),
        ("UPDATE seats SET ended = 1", set()),
        ("UPDATE seats SET ended = NULL", {ADMIN}),
        ("UPDATE seats SET n = 2", {"team:2#admin@user:ann"}),
        ("ALTER TABLE seats RENAME name TO other", {"team:2#admin@user:ann"}),
        ("UPDATE seats SET other = 'Ben'", {"team:2#admin@user:ben"}),
        ("DELETE FROM seats", set()),
    ):
        run(engine, change)
        assert (stored(ringward_client), outbox.reconcile().differences) == (expected, 0), change
    outbox.verify()


@pytest.mark.extended
@on_sqlite
def test_a_virtual_column_may_change_its_expression_or_fail(engine_18, start, ringward_client):
    run(engine_18, "CREATE TABLE folders (id int, b text, owner text GENERATED ALWAYS AS (b))")
    outbox = start(base := folders(), engine_18)
    run(engine_18, "INSERT INTO folders VALUES (1, '07')")
    run(engine_18, "ALTER TABLE folders ALTER owner SET EXPRESSION AS (b::int)")
    base.metadata.create_all(engine_18)
    outbox.deliver()
    assert stored(ringward_client) == {"folder:1#owner@user:7"}
    run(engine_18, "UPDATE folders SET b = 'x'", "UPDATE folders SET b = '8'")
    assert stored(ringward_client) == {"folder:1#owner@user:8"}
    run(engine_18, "TRUNCATE folders")
    assert stored(ringward_client) == set()


@on_postgres
@pytest.mark.parametrize("renamed", ["plan", "tag", "role"])
def test_a_renewal_follows_renamed_enum_labels(engine, start, renamed):
    run(
        engine,
        *(f"CREATE TYPE {each} AS ENUM ('admin', 'other')" for each in ("plan", "tag", "role")),
        "CREATE DOMAIN inner_plan AS plan; CREATE DOMAIN outer_plan AS inner_plan",
        "CREATE TABLE teams (id int PRIMARY KEY, plan outer_plan, tags tag[])",
    )
    role, tag = (sa.Enum("admin", "former", name=each) for each in ("role", "tag"))
    outbox = start(base := teams(role, plan=sa.Text, tags=sa.ARRAY(tag)))
    run(engine, "INSERT INTO teams VALUES (1, 'admin', '{admin}')", "INSERT INTO seats VALUES (1, 1, 'ann', 'admin')")
    rename = f"ALTER TYPE {renamed} RENAME VALUE '{{}}' TO '{{}}'".format
    run(engine, rename("admin", "former"), rename("other", "admin"))
    assert outbox.reconcile().differences == 1
    base.metadata.create_all(engine)
    outbox.deliver()
    base.metadata.create_all(engine)
    assert (outbox.reconcile().differences, outbox.status()) == (0, (0, 0, {}))


@on_postgres
def test_a_mark_with_a_renamed_label_blocks_no_other(engine, start, ringward_client):
    run(engine, "CREATE TYPE name_of AS ENUM ('old', '2')")
    outbox = start(folders(key=sa.Enum("1", "2", name="name_of")))
    rename = "ALTER TYPE name_of RENAME VALUE 'old' TO '1'"
    run(engine, "INSERT INTO folders (id, owner) VALUES ('old', 'ann'), ('2', 'ben')", rename)
    assert (stored(ringward_client), [*outbox.status().refused]) == ({BEN}, ["folder/key:old"])


UPDATE = "UPDATE OR REPLACE seats SET {} WHERE id = 2".format
INSERT = "REPLACE INTO seats (id, {}) VALUES (3, {})".format


@on_sqlite
@pytest.mark.parametrize(
    ("table", "index", "change"),
    [
        (SEATS(""), "(team, who, a)", UPDATE("a = 'x'")),
        (SEATS("") + " WITHOUT ROWID", "(team, who, a)", UPDATE("a = 'x'")),
        (SEATS(", UNIQUE (team, who, a) ON CONFLICT REPLACE"), "", "UPDATE seats SET a = 'x' WHERE id = 2"),
        (SEATS(""), "(team, who) WHERE seats.B = '1'", UPDATE("b = 1")),
        (SEATS(""), '(who) /* ) */ WHERE("b" = 1) -- one', UPDATE("b = 1")),
        (SEATS(""), "(lower(a) DESC, team)", UPDATE("a = 'X'")),
        (SEATS(""), "(trim([a], ',)') COLLATE NOCASE) WHERE id > 0", INSERT("a", "'X,'")),
        (SEATS(""), "(json_extract(iif(b = 1, '1', a), '$')) WHERE b = 1", UPDATE("b = 1")),
        (SEATS(""), "((1)) WHERE b = 1", INSERT("b", "1")),
        (SEATS(", c text AS (a || (b > 0)), d AS (a || c)"), "(d)", UPDATE("a = 'x'")),
        (SEATS(", c text AS (a || b) STORED"), "(c)", INSERT("a, b", "'x', 1")),
        (SEATS("NOT NULL DEFAULT 1"), "(b)", UPDATE("b = NULL")),
        (SEATS(", c NOT NULL DEFAULT word"), "(a, c)", INSERT("a, c", "'x', NULL")),
        (SEATS(""), "", UPDATE("rowid = 1")),
        (SEATS("").replace("PRIMARY KEY", ""), "", INSERT("oid", "1")),
        (SEATS("").replace("id int", "id integer"), "", UPDATE("rowid = 1")),
    ],
)
def test_replace_revokes_through_any_unique_key(engine, start, ringward_client, table, index, change):
    run(engine, table, *[f'CREATE UNIQUE INDEX "one (" ON seats {index}'] * bool(index))
    outbox = start(base := teams())
    other = "ann" if "who" in index or "UNIQUE" in table else "ben"
    rows = f"(1, 1, 'ann', 'admin', 'x', 1), (2, 1, '{other}', '', 'y', 2)"
    run(engine, "INSERT INTO teams VALUES (1)", f"INSERT INTO seats (id, team, who, role, a, b) VALUES {rows}")
    assert stored(ringward_client) == {ADMIN}
    run(engine, change)
    base.metadata.create_all(engine)
    assert (stored(ringward_client), outbox.status()) == (set(), (0, 0, {}))


@on_postgres
def test_a_dump_of_one_table_is_restored_without_its_triggers(engine, start, ringward_client):
    def program(name, *words, **options):
        command = [programs_folder() / name, "-d", str(engine.url.set(drivername="postgresql")), *words]
        return subprocess.run(command, capture_output=True, text=True, check=False, **options)

    outbox = start(base := folders())
    run(engine, TWO_FOLDERS)
    dump, restore = program("pg_dump", "-t", "folders").stdout, ("psql", "-1", "-v", "ON_ERROR_STOP=1", "-f-")
    base.metadata.drop_all(engine)
    assert "function public.ringward_" in program(*restore, input=dump).stderr
    kept = subprocess.check_output(["grep", "-v", "^CREATE TRIGGER ringward_"], input=dump, text=True)
    assert program(*restore, input=kept).returncode == 0
    base.metadata.create_all(engine)
    run(engine, "DELETE FROM folders WHERE id = 1")
    assert (stored(ringward_client), outbox.reconcile().differences) == ({BEN}, 0)
