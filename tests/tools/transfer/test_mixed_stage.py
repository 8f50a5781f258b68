"""An import writes the rows that can both deny and allow in one transaction."""

import re

import pytest

from ringward.tools.transfer.bans import mixed_change, mixed_stage
from ringward.tools.transfer.bans.mixed_change import MixedChange
from tests.tools.transfer.crossed_crews import BOTH, CROSSED, ENDING, LATER, SCHEMA, SPLIT, sheds_opened
from tests.tools.transfer.input_files import empty, file, lines, stored
from tests.tools.transfer.interruption import interrupted

__all__ = ("empty",)

GRANT = "shed:c#opener@user:zoe"
BAN = "shed:c#barred@user:ann"


@pytest.fixture
def tenant(empty):
    empty("schema", "write", "-", stdin=SCHEMA)
    return empty


@pytest.fixture
def live(tenant):
    tenant("data", "write", *CROSSED)
    return tenant


@pytest.fixture
def transactions(monkeypatch):
    """The rows of each transaction of mixed rows that is tried. More than two rows count as many."""
    found = []
    commit = MixedChange.commit
    monkeypatch.setattr(MixedChange, "commit", lambda self, rows: found.append([*map(str, rows)]) or commit(self, rows))
    monkeypatch.setattr(mixed_stage, "_FEW_ROWS", 2)
    return found


def members(count):
    return [f"crew:x#member@user:u{number}" for number in range(count)]


@pytest.mark.parametrize(("options", "allowed"), [((), set()), ((SPLIT,), {"a"})])
def test_no_check_sees_only_some_memberships(live, options, allowed):
    with sheds_opened() as opened:
        assert "2 read, 2 written" in live("import", file(lines(*BOTH)), "--calls=1", *options).stderr
    assert (opened, stored(live)) == (allowed, sorted(CROSSED + BOTH))


def test_no_check_sees_a_new_value_without_the_membership_that_bans(live):
    live("data", "write", "shed:a#opener@user:zoe", "shed:a$risk|double:0.9", "shed:b$risk|double:0.9")
    with sheds_opened() as opened:
        live("import", file(lines("shed:a$risk|double:0.1", BOTH[1])), "--calls=1")
    assert not opened
    assert "shed:a$risk|double:0.1" in stored(live)


def test_the_transaction_may_exceed_the_limit_of_a_write_and_is_undone_with_the_import(live):
    report = live("import", file(lines(GRANT, *members(2500)))).stderr
    assert "2501 read, 2501 written" in report
    assert len(stored(live)) == 2501 + len(CROSSED)
    live("undo", *re.findall(r"--request-id|cli-\w+", report), "--yes")
    assert stored(live) == sorted(CROSSED)


def test_the_transaction_shortens_no_period(live):
    live("data", "write", BOTH[0], f"{BOTH[1]} until 2098-01-01T00:00:00Z")
    live("import", file(lines(*(f"{each} {ENDING}" for each in BOTH))))
    assert stored(live) == sorted([*CROSSED, BOTH[0], f"{BOTH[1]} {ENDING}"])


def test_the_rows_share_a_transaction_even_if_nothing_is_granted(tenant, transactions):
    tenant("import", file(lines(*BOTH)))
    assert transactions == [[*BOTH]]


def test_many_rows_are_compared_with_the_stored_ones_first(live, transactions):
    live("data", "write", *members(3), "shed:a$risk|double:0.9", "shed:b$risk|double:0.9")
    changed = ["shed:a$risk|double:0.1", "shed:a$risk|double:0.9", *BOTH]
    assert "8 read, 8 written" in live("import", file(lines(*members(3), "shed:b$risk|double:0.9", *changed))).stderr
    assert transactions == [changed]
    assert "shed:a$risk|double:0.9" in stored(live)


def test_a_resumed_import_does_not_repeat_the_transaction(live, transactions):
    rows = file(lines(GRANT, *BOTH))
    with interrupted(after=1):
        live("import", rows, code=130)
    live("data", "delete", BOTH[0])
    assert "they are gone" in live("import", rows, code=2).stderr
    assert "3 read, 3 written" in live("import", rows, "--keep-deletions").stderr
    assert (transactions, stored(live)) == ([[*BOTH]], sorted([*CROSSED, GRANT, BOTH[1]]))


@pytest.mark.parametrize("grants", [CROSSED, ()])
def test_too_many_rows_stop_the_import_after_the_bans(tenant, monkeypatch, grants):
    for each in grants:
        tenant("data", "write", each)
    monkeypatch.setattr(mixed_change, "MAX_ROWS", 2000)
    rows = file(lines(GRANT, BAN, *members(2500)))
    report = tenant("import", rows, code=2).stderr
    assert SPLIT in report
    assert stored(tenant) == sorted([*grants, BAN])
    assert "2502 read, 2502 written" in tenant("import", rows, SPLIT).stderr


def test_a_row_that_the_node_refuses_stops_the_transaction(tenant):
    tenant("data", "write", f"{BOTH[1]} {LATER}")
    before = stored(tenant)
    report = tenant("import", file(lines(GRANT, BOTH[0], f"{BOTH[1]} {ENDING}")), code=2).stderr
    assert f"{BOTH[1]} cannot hold both" in report
    assert stored(tenant) == before


def test_a_restore_keeps_the_mixed_rows_of_an_older_schema_version(empty, transactions):
    empty("schema", "write", "-", stdin=SCHEMA.replace("member @user", "member @user @shed"))
    rows = [*BOTH, "crew:x#member@shed:old"]
    empty("data", "write", *CROSSED, *rows)
    empty("schema", "write", "-", "--lift-bans", stdin=SCHEMA)
    empty("export", "all.jsonl")
    empty("data", "delete", "crew", "--yes")
    assert "7 read, 7 written" in empty("import", "all.jsonl").stderr
    assert (transactions, stored(empty)) == ([[*BOTH]], sorted([*CROSSED, *rows]))


@pytest.mark.parametrize("rows", [BOTH, (GRANT.replace(":c", ":a"), "shed:a#barred@user:zoe")])
def test_the_old_names_of_a_rename_keep_their_stages(live, rows):
    renamed = SCHEMA.replace("not barred", "not banned").replace("#member", "#hand")
    renamed = renamed.replace("member @user", "hand @user renamed from member")
    live(
        "schema",
        "write",
        "-",
        stdin=renamed.replace("barred @user @crew#hand", "banned @user @crew#hand renamed from barred"),
    )
    with sheds_opened() as opened:
        live("import", file(lines(*rows)), "--calls=1")
    assert not opened
    assert {*rows} < {*stored(live)}
