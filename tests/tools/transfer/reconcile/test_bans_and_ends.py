"""A repair writes bans first, and makes no temporary grant permanent unless it is asked to."""

import re
import sqlite3
import time
from contextlib import closing
from datetime import UTC, datetime, timedelta

import grpc
import pytest

from ringward.sdk.rows import StoredRows
from ringward.tools.client.connection import CallFailed
from ringward.tools.transfer.reconcile import ended_grants, reconciling
from tests.tools.transfer.crossed_crews import BOTH, CROSSED, SPLIT, sheds_opened

SCHEMA = """
entity user {}
entity crew { relation member @user }
entity shed {
  relation opener @user @crew @crew#member
  relation barred @user @crew#member
  attribute locked boolean
  attribute risk double
  permission open = opener not barred not locked not risky(risk)
}
rule risky(risk double) { risk > 0.5 }
"""
TEMPLATES = (
    "shed:{id}#opener@user:{opener}",
    "shed:{id}#barred@user:{barred}",
    "crew:{id}#member@user:{member}",
    "shed:{id}$locked|{locked}",
    "shed:{id}$risk|{risk}",
)
ZOE = "shed:a#opener@user:zoe"


@pytest.fixture
def repair(ringward, tmp_path):
    """A function that repairs the tenant from a table with the given rows."""
    ringward("schema", "write", "-", stdin=SCHEMA)

    def repair(*rows, options=(), templates=TEMPLATES, code=0):
        with closing(sqlite3.connect(tmp_path / "app.db", isolation_level=None)) as app:
            app.executescript("DROP TABLE IF EXISTS t; CREATE TABLE t (id, opener, barred, member, locked, risk)")
            for row in rows:
                app.execute(f"INSERT INTO t ({', '.join(row)}) VALUES (:{', :'.join(row)})", row)
        query = f"SELECT {', '.join(dict.fromkeys(re.findall(r'{(\w+)}', ''.join(templates))))} FROM t"
        words = [f"--query={query}", "--settle=0", "--repair", "--allow-mass-deletion", *options]
        return ringward("reconcile", str(tmp_path / "app.db"), *words, *(f"--row={t}" for t in templates), code=code)

    return repair


def stored(ringward):
    return sorted(ringward("data", "read").stdout.splitlines())


def write_and_let_end(ringward, *rows):
    end = datetime.now(UTC) + timedelta(seconds=2)
    ringward("data", "write", *(f"{row} until {end:%Y-%m-%dT%H:%M:%SZ}" for row in rows))
    while "until" in ringward("data", "read").stdout:
        time.sleep(0.1)


def test_what_takes_access_away_comes_first_and_what_gives_it_last(ringward, repair, monkeypatch):
    old = ("shed:a#barred@user:old", "shed:b$locked|boolean:true", "shed:z#opener@user:old", "shed:z$risk|double:0.1")
    ringward("data", "write", *old)
    calls = []
    send = StoredRows.repair

    def recording(self, found, **more):
        if not more.get("is_trial"):
            calls.append([*map(str, found)])
        return send(self, found, **more)

    monkeypatch.setattr(StoredRows, "repair", recording)
    repair(
        {"id": "a", "opener": "zoe"},
        {"id": "b", "locked": "false"},
        {"id": "k", "member": "zoe"},
        {"id": "z", "barred": "zoe", "locked": "true", "risk": "0.9"},
    )
    assert calls == [
        ["missing shed:z#barred@user:zoe", "missing shed:z$locked = true", "extra shed:z#opener@user:old"],
        ["missing crew:k#member@user:zoe", "differs shed:z$risk = 0.9, stored as 0.1"],
        [f"missing {ZOE}"],
        ["extra shed:a#barred@user:old", "differs shed:b$locked = false, stored as true"],
    ]


@pytest.mark.slow
@pytest.mark.parametrize("max_lookups", [0, 100])
def test_a_grant_that_has_ended_is_written_only_on_request(ringward, repair, monkeypatch, max_lookups):
    monkeypatch.setattr(ended_grants, "_MAX_LOOKUPS", max_lookups)
    lost = "shed:a#opener@user:ann"
    write_and_let_end(ringward, ZOE, lost, "shed:a#barred@user:bob", "crew:k#member@user:zoe")
    ringward("data", "write", lost)
    ringward("data", "delete", lost)
    rows = [{"id": "a", "opener": "zoe", "barred": "bob"}, {"id": "a", "opener": "ann"}, {"id": "a", "opener": "bob"}]
    rows.append({"id": "k", "member": "zoe"})
    result = repair(*rows, code=1)
    assert f"refused: missing {ZOE}: it ended at 20" in result.stderr
    assert "repaired 3 missing, 0 extra, 0 differing\n2 refused" in result.stdout
    assert stored(ringward) == ["shed:a#barred@user:bob", lost, "shed:a#opener@user:bob"]
    assert "repaired 2 missing" in repair(*rows, options=["--allow-ended-grants"]).stdout
    assert ZOE in stored(ringward)


@pytest.mark.slow
def test_an_end_counts_under_the_name_that_the_relation_had(ringward, repair):
    write_and_let_end(ringward, ZOE)
    renamed = SCHEMA.replace("opener", "keyholder")
    ringward(
        "schema", "write", "-", stdin=renamed.replace("@crew @crew#member", "@crew @crew#member renamed from opener")
    )
    ringward("schema", "write", "-", stdin=renamed)
    templates = [each.replace("#opener", "#keyholder") for each in TEMPLATES]
    assert "it ended at" in repair({"id": "a", "opener": "zoe"}, templates=templates, code=1).stderr
    assert stored(ringward) == []


def test_a_repair_that_may_not_read_the_history_writes_no_grant(ringward, repair, monkeypatch):
    def refuse(*_):
        raise CallFailed("the key lacks a role", grpc.StatusCode.PERMISSION_DENIED)

    monkeypatch.setattr(ended_grants, "pages", refuse)
    row = {"id": "a", "opener": "zoe"}
    assert "role insight, or pass --allow-ended-grants" in repair(row, code=2).stderr
    assert stored(ringward) == []
    repair(row, options=["--allow-ended-grants"])
    assert stored(ringward) == [ZOE]


@pytest.mark.parametrize(
    "bad",
    [
        [{"barred": "eve "}],
        [{"barred": "*"}],
        [{"id": "*", "barred": "eve"}],
        [{"member": "eve "}],
        [{"locked": "WAHR"}],
        [{"locked": "true"}, {"locked": "false"}],
        [{"risk": "0.1"}, {"risk": "0.9"}],
        [{"barred": "later"}],
        [{"barred": None}],
    ],
    ids=str,
)
def test_a_repair_that_refuses_a_ban_only_takes_access_away(ringward, repair, bad):
    eve, later = "shed:a#barred@user:eve", "shed:a#barred@user:later from 2090-01-01T00:00:00Z"
    ringward("data", "write", eve, later, "shed:a#opener@user:old")
    rows = [{"id": "a", **each} for each in ({"opener": "zoe", "barred": "bob", "member": "zoe"}, *bad)]
    result = repair(*rows, code=2)
    assert "3 changes that may allow access were not made" in result.stderr
    assert "--allow-rejected-bans" in result.stderr
    assert "repaired 1 missing, 1 extra" in result.stdout
    assert stored(ringward) == ["shed:a#barred@user:bob", eve, later]
    assert "may allow too much" in repair(*rows, options=["--allow-rejected-bans"], code=1).stderr
    assert stored(ringward) == ["crew:a#member@user:zoe", "shed:a#barred@user:bob", later, ZOE]


def test_a_ban_that_only_the_node_refuses_holds_back_the_grants(ringward, repair, monkeypatch):
    send = StoredRows.repair

    def refuse_bans(self, found, **more):
        return [(found[0], "no")] if found[0].name == "barred" else send(self, found, **more)

    monkeypatch.setattr(StoredRows, "repair", refuse_bans)
    repair({"id": "a", "opener": "zoe", "barred": "zoe"}, code=2)
    assert stored(ringward) == []


def test_a_refused_grant_and_a_temporary_ban_in_effect_hold_back_nothing(ringward, repair):
    ringward("data", "write", "shed:a#barred@user:bob", "--for=1h")
    result = repair({"id": "a", "opener": "zoe", "barred": "bob"}, {"id": "a", "opener": "eve "}, code=1)
    assert "2 refused" in result.stdout
    assert ZOE in stored(ringward)


MEMBERS = TEMPLATES[2:3]
IN_BOTH = ({"id": "x", "member": "zoe"}, {"id": "y", "member": "zoe"})


@pytest.mark.parametrize(("options", "is_safe"), [((), True), ((SPLIT,), False)])
def test_mixed_rows_change_together(ringward, repair, options, is_safe):
    ringward("data", "write", *CROSSED)
    for rows, expected in ((IN_BOTH, BOTH), ([{"id": "k", "member": "ann"}], ["crew:k#member@user:ann"])):
        with sheds_opened() as opened:
            repair(*rows, templates=MEMBERS, options=options)
        assert (not opened, stored(ringward)) == (is_safe, sorted([*CROSSED, *expected]))


def test_too_many_mixed_rows_hold_back_the_grants(ringward, repair, monkeypatch):
    monkeypatch.setattr(reconciling, "MAX_ROWS", 2000)
    ringward("data", "write", "shed:b#opener@user:old", ZOE)
    rows = [{"id": "x", "member": f"u{number}"} for number in range(2500)]
    rows += [{"id": "a", "opener": "zoe"}, {"id": "a", "opener": "ann"}]
    assert SPLIT in repair(*rows, templates=TEMPLATES[0:3:2], code=2).stderr
    assert stored(ringward) == [ZOE]
    repair(*rows, templates=TEMPLATES[0:3:2], options=[SPLIT])
    assert len(stored(ringward)) == len(rows)
