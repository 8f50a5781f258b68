"""Tests ``ringward reconcile`` with a real node, SQLite and PostgreSQL."""

from __future__ import annotations

import sqlite3
import subprocess
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

import pytest
from click.testing import Result

from tests.support.commands import SCHEMA, Run

OWNER = "document:{id}#owner@user:{owner}"
SIZE = "document:{id}$size|{size}"
OWNERS = ("--query", "SELECT id, owner FROM docs", "--row", OWNER)
TABLES = (
    "CREATE TABLE docs (id integer, owner text, size text); INSERT INTO docs VALUES (1, 'ann', '5'), (2, 'bob', '7');"
)

on_both = pytest.mark.parametrize("app", ["sqlite", pytest.param("postgres", marks=pytest.mark.slow)], indirect=True)


class App(NamedTuple):
    place: str
    execute: Callable[[str], object]
    ringward: Run

    def reconcile(self, *words: str, code: int = 0) -> Result:
        return self.ringward("reconcile", self.place, "--settle", "0", *words, code=code)

    def stored(self) -> set[str]:
        return set(self.ringward("data", "read", "document").stdout.splitlines())


@pytest.fixture
def app(request: pytest.FixtureRequest, tmp_path: Path, ringward: Run) -> App:
    is_postgres = getattr(request, "param", "") == "postgres"
    place = request.getfixturevalue("database") if is_postgres else str(tmp_path / "my app?.db")

    def execute(script: str) -> None:
        if is_postgres:
            subprocess.run(["psql", "-Xq", "-c", script, place], check=True)
            return
        with closing(sqlite3.connect(place)) as connection:
            connection.executescript(script)

    execute(TABLES)
    return App(place, execute, ringward)


@on_both
def test_differences_are_reported_and_then_repaired(app: App) -> None:
    before = {"document:1#owner@user:ann", "document:x#owner@user:eve", "document:1$size|integer:6"}
    app.ringward("data", "write", *before, "document:9$public|boolean:true")
    words = ("--query", "SELECT * FROM docs;", "--row", OWNER, "--row", SIZE)
    assert app.reconcile(*words, code=1).stdout.splitlines() == [
        "differs document:1$size = 5, stored as 6",
        "missing document:2#owner@user:bob",
        "missing document:2$size = 7",
        "extra document:x#owner@user:eve",
        "compared 4, found 2 missing, 1 extra, 1 differing",
    ]
    assert app.stored() > before
    assert app.reconcile(*words, "--repair").stdout == "compared 4, repaired 2 missing, 1 extra, 1 differing\n"
    assert app.reconcile(*words).stdout == "compared 4, found 0 missing, 0 extra, 0 differing\n"
    assert "document:9$public|boolean:true" in app.stored()


def test_a_relation_may_come_from_two_queries(app: App, tmp_path: Path) -> None:
    file = tmp_path / "queries.yaml"
    file.write_text(
        f"queries:\n- query: SELECT id, owner FROM docs -- all\n  rows: {OWNER}\n"
        "- query: SELECT 1 AS id, 'a' AS team UNION SELECT 2, NULL\n  skip_unmatched: true\n"
        "  rows: ['document:{id}#owner@team:{team}#member']\n"
    )
    app.reconcile("--queries", str(file), "--repair")
    assert app.stored() == {"document:1#owner@user:ann", "document:2#owner@user:bob", "document:1#owner@team:a#member"}


@on_both
@pytest.mark.parametrize("template", ["document:d-{id}.x#owner@user:u{owner}", "document:all#owner@user:{id}-{owner}"])
def test_ids_may_have_constant_parts(app: App, template: str) -> None:
    result = app.reconcile("--query", "SELECT id, owner FROM docs", "--row", template, "--repair")
    assert "repaired 2 missing" in result.stdout


@pytest.mark.slow
@pytest.mark.parametrize("app", ["postgres"], indirect=True)
@pytest.mark.parametrize("value", ["md5('a')::uuid", "7::smallint", "7.50", "'a''b'::char(9)", "DATE '2027-01-01'"])
def test_postgres_ids_of_any_type_are_found_again(app: App, value: str) -> None:
    app.ringward("data", "write", "document:99999999999999999999#owner@user:ann")
    words = ("--query", f'SELECT {value} AS "I""d"', "--row", 'document:{I"d}#owner@user:ann')
    assert "repaired 1 missing, 1 extra" in app.reconcile(*words, "--repair").stdout


def test_sqlite_ids_of_any_type_are_found_again(app: App) -> None:
    query = "SELECT 7 AS id UNION SELECT '007' UNION SELECT 7.5 UNION SELECT 'é''s' UNION SELECT '1e+999'"
    result = app.reconcile("--query", query, "--row", "document:{id}#owner@user:ann", "--repair")
    assert "repaired 5 missing" in result.stdout


def test_wildcards_and_lists_are_written_and_an_empty_list_is_no_value(app: App) -> None:
    schema = SCHEMA.replace("owner @user", "owner @user:* @user").replace(
        "size integer\n", "size integer attribute tags string[]\n"
    )
    app.ringward("schema", "write", "-", stdin=schema)
    query = """SELECT 1 AS id, '*' AS owner, '["a"]' AS tags UNION SELECT 2, NULL, '[]'"""
    words = ("--query", query, "--row", OWNER, "--row", "document:{id}$tags|{tags}")
    app.reconcile(*words, "--repair")
    app.reconcile(*words)
    assert app.stored() == {"document:1#owner@user:*", "document:1$tags|string[]:a"}


def test_refused_rows_are_named_and_block_no_others(app: App) -> None:
    app.execute(
        "INSERT INTO docs VALUES (3, 'a' || char(27) || 'b', 'big'), (4, '*', NULL), (5, NULL, NULL), (2, 'bob', '6')"
    )
    kept = {"document:3$size|integer:1", "document:2$size|integer:7"}
    app.ringward("data", "write", *kept)
    repair = ("--repair", "--allow-rejected-bans")  # a rule reads the size
    result = app.reconcile("--query", "SELECT * FROM docs", "--row", OWNER, "--row", SIZE, *repair, code=1)
    for part in (r"owner='a\x1bb'", "got 'big'", "is a wildcard only", "matches no template", "different values"):
        assert part in result.stderr
    assert "5 refused" in result.stdout
    assert app.stored() == {
        *kept,
        "document:1#owner@user:ann",
        "document:2#owner@user:bob",
        "document:1$size|integer:5",
    }


def test_a_relationship_with_an_end_is_named_and_left_alone(app: App) -> None:
    app.ringward("data", "write", "document:1#owner@user:ann", "document:3#owner@user:cy", "--for", "1h")
    before = app.stored()
    assert app.reconcile(*OWNERS, "--repair", code=1).stderr.count("has a start or an end") == 2
    assert app.stored() == {*before, "document:2#owner@user:bob"}


@pytest.mark.parametrize(
    ("where", "option", "message"),
    [("id = 1", "--max-deletions=0", "would delete 1 of 1"), ("id = 0", "--max-deletions=9", "--allow-empty")],
)
def test_suspect_deletions_change_nothing(app: App, where: str, option: str, message: str) -> None:
    app.ringward("data", "write", "document:2#owner@user:bob")
    words = ("--query", f"SELECT id, owner FROM docs WHERE {where}", "--row", OWNER, "--repair")
    assert message in app.reconcile(*words, option, code=2).stderr
    assert app.stored() == {"document:2#owner@user:bob"}
    assert "1 extra" in app.reconcile(*words, "--allow-empty").stdout


@on_both
@pytest.mark.parametrize(
    "query",
    [
        "SELECT id, owner FROM nowhere",
        "SELECT id, owner FROM docs WHERE id = $1",
        "DELETE FROM docs RETURNING id, owner",
        "SELECT id, owner FROM docs) AS a; DELETE FROM docs; SELECT * FROM (SELECT 1",
        "SELECT id, owner FROM docs WHERE abs(-9223372036854775806 - id) > 0",  # overflows in the second row
    ],
)
def test_a_failing_query_changes_neither_side(app: App, query: str) -> None:
    app.ringward("data", "write", "document:2#owner@user:bob")
    assert "error: --query: " in app.reconcile("--query", query, "--row", OWNER, "--repair", code=2).stderr
    assert "compared 2, found 1 missing, 0 extra" in app.reconcile(*OWNERS, code=1).stdout


@pytest.mark.parametrize(
    ("template", "message"),
    [
        ("document:{id}#{owner}@user:a", "one template for each"),
        ("{owner}:{id}#owner@user:a", "one template for each"),
        ("{id}", "expected TYPE:ID"),
        ("document:{id}-{owner}#owner@user:a", "at most one column"),
        ("documnt:{id}#owner@user:{owner}", "no entity type 'documnt'"),
        ("document:{id}#view@{owner}", "it is a permission"),
        ("document:{id}#owner@team:{owner}", "not @team"),
        ("document:{id}$sise|{owner}", "no attribute 'sise'"),
        ("document:{id}$size|string:{owner}", "is integer"),
        ("document:{id}#owner@user:{ownr}", "no column 'ownr'"),
        ("document:{id}#owner@user:ann", "no template uses the column 'owner'"),
    ],
)
def test_an_inexact_template_is_refused(app: App, template: str, message: str) -> None:
    assert message in app.reconcile("--query", "SELECT id, owner FROM docs", "--row", template, code=2).stderr


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", ":1: expected a map with 'queries'"),
        ("queries: []", "'queries' is empty"),
        ("queries:\n- query: a\n  row: b", ":3: unknown key 'row'; did you mean 'rows'?"),
        ("queries:\n- query: a", ":2: missing key 'rows'"),
        ("queries:\n- {query: a, rows: b, allow_empty: maybe}", "got 'maybe'"),
    ],
)
def test_a_mistake_in_the_file_is_named_with_its_line(app: App, tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / "q.yaml").write_text(text)
    assert message in app.reconcile("--queries", str(tmp_path / "q.yaml"), code=2).stderr


@pytest.mark.parametrize(
    "places",
    [["mysql://u:secret@localhost/a"], ["postgres://u:secret@localhost:0/a"], ["a.db", "postgres://u:secret@"]],
)
def test_a_password_is_never_printed(ringward: Run, places: list[str]) -> None:
    assert "secret" not in ringward("reconcile", *places, *OWNERS, code=2).output


def test_a_missing_file_is_not_created(ringward: Run, tmp_path: Path) -> None:
    assert "no such file" in ringward("reconcile", str(tmp_path / "a.db"), *OWNERS, code=2).stderr
    assert not (tmp_path / "a.db").exists()


@pytest.mark.parametrize("options", [(), ("--allow-empty",)])
def test_a_repair_from_another_database_needs_the_option(app: App, options: tuple[str, ...]) -> None:
    before = {f"document:{each}#owner@user:eve" for each in range(20)}
    app.ringward("data", "write", *before)
    assert "20 of 20 of document.owner" in app.reconcile(*OWNERS, "--repair", *options, code=2).stderr
    assert app.stored() == before
    assert "20 extra" in app.reconcile(*OWNERS, "--repair", "--allow-mass-deletion").stdout


def test_a_small_relation_may_be_replaced_but_not_emptied(app: App) -> None:
    app.ringward("data", "write", *(f"document:1#owner@user:{each}" for each in "abc"))
    app.execute("DELETE FROM docs")
    app.reconcile(*OWNERS, "--repair", code=2)
    app.execute("INSERT INTO docs (id, owner) VALUES (1, 'd'), (1, 'e'), (1, 'f')")
    app.reconcile(*OWNERS, "--repair")
    assert app.stored() == {f"document:1#owner@user:{each}" for each in "def"}


def test_allow_empty_exempts_only_what_the_empty_template_describes(app: App) -> None:
    words = ("--query", "SELECT id, owner, NULL AS team FROM docs", "--row", OWNER, "--repair", "--allow-empty")
    for subject, code in ("team:a#member", 0), ("user:eve", 2):
        app.ringward("data", "write", *(f"document:{each}#owner@{subject}" for each in range(20)))
        app.reconcile(*words, "--row", "document:{id}#owner@team:{team}#member", code=code)


def test_relationships_with_an_end_are_no_mass_deletion(app: App) -> None:
    app.ringward("data", "write", *(f"document:{each}#owner@user:eve" for each in range(5)), "--for", "1h")
    assert "repaired 2 missing" in app.reconcile(*OWNERS, "--repair", code=1).stdout


@on_both
def test_shards_are_compared_together(app: App, tmp_path: Path) -> None:
    with closing(sqlite3.connect(shard := str(tmp_path / "shard.db"))) as connection:
        connection.executescript("CREATE TABLE docs (owner, id); INSERT INTO docs VALUES ('cy', 3), ('cy', 4)")
    app.ringward("data", "write", "document:3#owner@user:cy", "document:9#owner@user:eve")
    words = ("--repair", "--with-shard", shard)
    assert "compared 4, repaired 3 missing, 1 extra" in app.reconcile(*OWNERS, *words).stdout
    unlike = app.reconcile("--query", "SELECT * FROM docs", "--row", OWNER, "--row", SIZE, *words, code=2)
    assert "different columns" in unlike.stderr


@pytest.mark.parametrize(
    ("template", "extra", "others"),
    [
        ("1#owner@user:{id}", "1#owner@user:eve", ["2#owner@user:eve", "11#owner@user:eve"]),
        ("a-{id}#owner@user:{id}", "a-9#owner@user:eve", ["b-9#owner@user:eve", "a-#owner@user:eve"]),
        ("{id}.x$size|{id}", "9.x$size|integer:1", ["9-x$size|integer:1", "9.xy$size|integer:1"]),
        ("{id}#owner@user:ann", "9#owner@user:ann", ["1#owner@user:anna", "1#owner@team:ann#member"]),
        ("{id}#owner@team:t{id}-{id}#member", "1#owner@team:t8-9#member", ["1#owner@team:t8#member"]),
        ("{id}#owner@user:{id}", "1#owner@team:a#member", []),
    ],
)
def test_the_constants_in_ids_limit_what_is_deleted(app: App, template: str, extra: str, others: list[str]) -> None:
    kept = {f"document:{each}" for each in others}
    app.ringward("data", "write", f"document:{extra}", *kept)
    result = app.reconcile("--query", "SELECT id FROM docs", "--row", f"document:{template}", "--repair")
    assert "repaired 2 missing, 1 extra" in result.stdout
    assert app.stored() > kept


def test_an_empty_template_does_not_block_deletions_from_other_entities(app: App) -> None:
    app.ringward("data", "write", "document:1#owner@user:eve")
    rows = ("--row", "document:1#owner@user:{a}", "--row", "document:2#owner@user:{b}")
    assert "1 extra" in app.reconcile("--query", "SELECT 'ann' AS a, NULL AS b", *rows, "--repair").stdout


@pytest.mark.slow
@pytest.mark.parametrize("app", ["postgres"], indirect=True)
def test_rows_hidden_by_row_level_security_fail_the_run(app: App) -> None:
    app.reconcile(*OWNERS, "--repair")
    app.execute(
        "ALTER TABLE docs ENABLE ROW LEVEL SECURITY; CREATE POLICY one ON docs USING (id = 1);"
        f'ALTER DATABASE "{urlsplit(app.place).path[1:]}" SET role = pg_read_all_data'
    )
    assert "BYPASSRLS" in app.reconcile(*OWNERS, "--repair", code=2).stderr
    assert len(app.stored()) == 2
