"""Every command that takes a list in the text form shows how it read one that looks mistyped."""

import json
import sqlite3
from contextlib import closing

import pytest

SCHEMA = "entity user {}\nentity room {\n relation guest @user\n attribute barred string[]\n}"
PREFIX = "room:a$barred|string[]:"
TEXT, READ = f"{PREFIX}ru, kp", '["ru", " kp"]'


@pytest.fixture(autouse=True)
def _rooms(ringward, tmp_path, monkeypatch):
    ringward("schema", "write", "-", stdin=SCHEMA)
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("text", ["ru, kp", "ru ", '["ru","kp"]', "[ru,kp]", "{ru,kp}", "[]", "'ru','kp'", "ru,"])
def test_a_list_is_stored_as_typed_with_a_warning(ringward, text):
    assert json.dumps(text.split(",")) in ringward("data", "write", PREFIX + text).stderr
    assert PREFIX + text.strip() in ringward("data", "read", "room").stdout


@pytest.mark.parametrize("text", ["", "ru,kp", "New York,O'Hare", "[::1]:80,Congo (Kinshasa)"])
def test_an_ordinary_list_gives_no_warning(ringward, text):
    assert "warning" not in ringward("data", "write", PREFIX + text).stderr


@pytest.mark.parametrize("command", ["check", "explain"])
def test_a_contextual_list_warns(ringward, command):
    question = "room:a#guest@user:1"
    assert READ in ringward(command, question, "--with", question, "--with", TEXT).stderr


@pytest.mark.parametrize(
    ("name", "content"), [("a.txt", TEXT), ("a.yaml", f"schema: {json.dumps(SCHEMA)}\nattributes: ['{TEXT}']")]
)
def test_an_import_warns_once(ringward, tmp_path, name, content):
    (tmp_path / name).write_text(content)
    assert ringward("import", name).stderr.count(READ) == 1


def test_validate_warns_about_stored_written_and_contextual_lists(run):
    check = {"entity": "room:a", "subject": "user:1", "context": {"attributes": [TEXT]}, "assertions": {"guest": False}}
    file = {"schema": SCHEMA, "attributes": [TEXT], "scenarios": [{"changes": [{"write": [TEXT]}], "checks": [check]}]}
    result = run("validate", "-", stdin=json.dumps(file, indent=1))
    assert (result.exit_code, result.stderr.count(READ)) == (0, 3)


def test_reconcile_warns_once_for_a_template(ringward):
    with closing(sqlite3.connect("app.db")) as database:
        database.executescript("CREATE TABLE t (id, v); INSERT INTO t VALUES ('a', 'ru, kp'), ('b', 'ru, kp')")
    query = ("--query", "SELECT * FROM t", "--row", "room:{id}$barred|string[]:{v}")
    assert ringward("reconcile", "app.db", *query, "--repair", "--settle", "0s").stderr.count(READ) == 1
