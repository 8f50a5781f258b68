"""An import and a repair take access away before they give any, also where no ban does that."""

import sqlite3
from contextlib import closing

import pytest

from ringward.tools.transfer.bans import stored_states
from ringward.tools.transfer.bans.mixed_change import MixedChange
from ringward.tools.transfer.reconcile import reconciling
from tests.tools.transfer.crossed_crews import sheds_opened
from tests.tools.transfer.input_files import empty, file, lines, stored
from tests.tools.transfer.interruption import interrupted

__all__ = ("empty",)

SCHEMA = """
entity user {}
entity crew { relation member @user }
entity shed {
  relation opener @user @crew#member
  attribute ready boolean
  attribute locked boolean
  permission open = opener and ready
}
"""
GRANT = "shed:a#opener@user:zoe"
ON, OFF = "shed:a$ready|boolean:true", "shed:a$ready|boolean:false"
LOCKED, UNLOCKED = "shed:a$locked|boolean:true", "shed:a$locked|boolean:false"


@pytest.mark.parametrize(
    ("rule", "before", "rows"),
    [
        ("opener and ready", [ON], [GRANT, OFF]),
        ("opener and ready", [GRANT], [ON, "shed:b#opener@user:ann", OFF]),
        ("ready not locked", [ON, LOCKED], [UNLOCKED, OFF]),
    ],
)
def test_an_import_writes_false_first(empty, rule, before, rows):
    empty("schema", "write", "-", stdin=SCHEMA.replace("opener and ready", rule))
    empty("data", "write", *before)
    with sheds_opened() as opened:
        assert f"{len(rows)} read, {len(rows)} written" in empty("import", "-", "--calls=1", stdin=lines(*rows)).stderr
    assert not opened
    assert {*rows} - {*stored(empty)} <= {ON}
    assert ON not in stored(empty)


@pytest.mark.parametrize("values", [(OFF, ON), (ON, OFF), (OFF, ON, OFF), (ON, OFF, ON)])
def test_the_last_value_counts_in_a_resumed_import(empty, values):
    empty("schema", "write", "-", stdin=SCHEMA)
    rows = file(lines(GRANT, *values))
    with sheds_opened():
        with interrupted(after=values.count(OFF) + 1):
            empty("import", rows, "--calls=1", code=130)
        empty("import", rows, "--calls=1")
    assert stored(empty) == [GRANT, values[-1]]


def test_and_under_both_names_of_a_rename(empty):
    empty("schema", "write", "-", stdin=SCHEMA)
    renamed = SCHEMA.replace("and ready", "and done").replace("ready boolean", "done boolean renamed from ready")
    empty("schema", "write", "-", stdin=renamed)
    empty("import", file(lines(ON, OFF.replace("ready", "done"))))
    assert stored(empty) == [OFF.replace("ready", "done"), OFF]


CONDITIONS = """
definition user {}
caveat within(amount int, ceiling int) { amount <= ceiling }
definition shed {
  relation opener: user | user with within
  relation barred: user | user with within
  permission open = opener - barred
}
"""


@pytest.mark.parametrize("max_lookups", [0, 100])
def test_rows_that_replace_conditions_share_a_transaction(empty, monkeypatch, max_lookups):
    monkeypatch.setattr(stored_states, "_MAX_LOOKUPS", max_lookups)
    sizes = []
    commit = MixedChange.commit
    monkeypatch.setattr(MixedChange, "commit", lambda self, rows: sizes.append(len(rows)) or commit(self, rows))
    empty("import", file(CONDITIONS, "schema.zed"))

    def transactions(condition):
        sizes.clear()
        rows = (f"shed:a#{relation}@user:zoe{condition}" for relation in ("opener", "barred"))
        empty("import", file(lines(*rows)))
        return sizes

    low, high = ('[within:{"ceiling": 10}]', '[within:{"ceiling": 500}]')
    assert [[*transactions(each)] for each in ("", "", high, high, low, "")] == [[], [], [2], [], [2], [2]]
    assert stored(empty) == ["shed:a#barred@user:zoe", GRANT]


@pytest.mark.parametrize("batch_size", [1, 100])
def test_a_repair_revokes_first_under_a_schema_without_bans(empty, monkeypatch, batch_size):
    monkeypatch.setattr(reconciling, "_BATCH_SIZE", batch_size)
    empty("schema", "write", "-", stdin=SCHEMA)
    empty("data", "write", "shed:a#opener@crew:x#member", ON)
    with closing(sqlite3.connect("app.db")) as app, app:
        app.execute("CREATE TABLE t AS SELECT 'x' AS crew, 'zoe' AS member, 'a' AS shed, 0 AS ready")
    templates = "--row=crew:{crew}#member@user:{member}", "--row=shed:{shed}$ready|{ready}"
    with sheds_opened() as opened:
        empty("reconcile", "app.db", "--query=SELECT * FROM t", *templates, "--settle=0", "--repair")
    assert (opened, stored(empty)) == (set(), ["crew:x#member@user:zoe", "shed:a#opener@crew:x#member", OFF])
