"""A resumed import stops if a row that it would skip can deny access, and is gone."""

import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from ringward.model.periods import Period
from ringward.tools.transfer import importing
from tests.tools.transfer.interruption import interrupted

SCHEMA = """
entity user {}
entity group { relation member @user }
entity folder { relation blocked @user }
entity doc {
  relation parent @folder
  relation viewer @user
  relation blocked @user @group#member
  attribute locked boolean
  attribute level integer
  attribute public boolean
  attribute title string
  permission view = ((viewer or public) and is_low(level)) not blocked not locked not parent.blocked
}
rule is_low(level integer) { level < 3 }
"""
BAN = "doc:1#blocked@user:ann"
GRANT = "doc:1#viewer@user:ann"


@pytest.fixture
def begin(ringward, tmp_path, monkeypatch):
    """A function that imports some rows, is interrupted before the grant, and returns the command that resumes."""
    monkeypatch.setattr(importing, "BATCH_SIZE", 1)
    ringward("schema", "write", "-", stdin=SCHEMA)

    def begin(*rows, mixed=0):
        """Two or more ``mixed`` rows are no batches."""
        file = tmp_path / "rows.txt"
        file.write_text("\n".join([*rows, "doc:2#viewer@user:ben", GRANT]))
        with interrupted(after=len(rows) - mixed + 1):
            ringward("import", str(file), "--calls", "1", code=130)
        return "import", str(file)

    return begin


def stored(ringward):
    return ringward("data", "read").stdout.splitlines()


def delete(ringward, row):
    ringward("data", "delete", row.split("|")[0].split()[0], "--yes")


@pytest.mark.parametrize(
    "row",
    [
        BAN,
        f"{BAN} from 2100-01-01T00:00:00Z",
        "doc:1#blocked@group:a#member",
        "group:a#member@user:ann",
        "doc:1#parent@folder:a",
        "doc:1$locked|boolean:true",
        "doc:1$level|integer:5",
    ],
)
def test_it_writes_nothing_more_if_a_ban_is_gone(ringward, begin, row):
    resume = begin(row)
    delete(ringward, row)
    for _ in range(2):
        errors = ringward(*resume, code=2).stderr
        assert all(text in errors for text in (row, "--from-start", "revoked", "--keep-deletions"))
        assert GRANT not in stored(ringward)


@pytest.mark.parametrize(("option", "has_ban"), [("--from-start", True), ("--keep-deletions", False)])
def test_the_user_says_whether_the_deletion_holds(ringward, begin, option, has_ban):
    resume = begin(BAN)
    delete(ringward, BAN)
    ringward(*resume, option)
    assert GRANT in stored(ringward)
    assert (BAN in stored(ringward)) == has_ban


def test_both_answers_together_are_refused(ringward, begin):
    assert "do not go together" in ringward(*begin(BAN), "--from-start", "--keep-deletions", code=2).stderr


def test_deleted_rows_that_deny_nothing_stay_deleted(ringward, begin):
    harmless = ["doc:3#viewer@user:ann", "doc:1$public|boolean:true", "doc:1$title|string:a", "doc:1$level|integer:0"]
    kept = [BAN, "doc:2#blocked@user:ann from 2100-01-01T00:00:00Z", "doc:1$locked|boolean:true"]
    resume = begin("doc:1$level|integer:5", *kept, *harmless, mixed=2)
    for row in harmless:
        delete(ringward, row)
    assert "were changed" not in ringward(*resume).stderr
    assert {*stored(ringward)} & {GRANT, *harmless} == {GRANT}


@pytest.mark.parametrize(
    ("row", "change"),
    [("doc:1$locked|boolean:true", "doc:1$locked|boolean:false"), (BAN, f"{BAN} until 2100-01-01T00:00:00Z")],
)
def test_a_later_write_holds_with_a_warning(ringward, begin, row, change):
    resume = begin(row)
    ringward("data", "write", change)
    assert f"were changed since, and stay so: {row}" in ringward(*resume).stderr
    assert change in stored(ringward)


def test_a_ban_that_has_ended_is_not_missing(ringward, begin, monkeypatch):
    end = int(time.time()) + 3600
    resume = begin(f"{BAN} {Period(ends_at=end)}")
    delete(ringward, BAN)
    monkeypatch.setattr("ringward.tools.transfer.source.time", SimpleNamespace(time=lambda: end))
    ringward(*resume)
    assert GRANT in stored(ringward)


def test_the_rows_of_a_release_without_a_journal_are_verified(ringward, begin):
    resume = begin(BAN, "doc:3#viewer@user:cy")  # the saved position advances only with the grants
    [journal] = Path.home().rglob("*.batches")
    journal.unlink()
    delete(ringward, BAN)
    for _ in range(2):
        assert BAN in ringward(*resume, code=2).stderr


def test_batches_beyond_the_saved_position_are_verified(ringward, begin):
    resume = begin(BAN)
    [journal] = Path.home().rglob("*.batches")
    journal.with_suffix(".json").unlink()  # as if the run was killed before it saved its position
    delete(ringward, BAN)
    assert BAN in ringward(*resume, code=2).stderr


def test_a_restore_is_verified(ringward, begin, tmp_path):
    ringward(*begin(BAN))
    export = tmp_path / "export.jsonl"
    ringward("export", str(export))
    with interrupted(after=2):
        ringward("import", str(export), "--calls", "1", code=130)
    delete(ringward, BAN)
    assert BAN in ringward("import", str(export), code=2).stderr


CONDITIONAL_STORE = """
schema: |
  definition user {}
  caveat is_low(level int) { level < 3 }
  definition doc {
    relation viewer: user with is_low
    relation blocked: user with is_low
    permission view = viewer - blocked
  }
relationships: |
  doc:1#blocked@user:ann[is_low:{"level":1}]
  doc:1#viewer@user:ben[is_low:{"level":5}]
  doc:1#viewer@user:ann[is_low:{"level":1}]
"""


@pytest.mark.parametrize(("part", "code"), [("blocked", 2), ("viewer", 0), ('"level": 5', 2)])
def test_a_condition_must_be_there_unless_its_grant_was_revoked(ringward, tmp_path, monkeypatch, part, code):
    monkeypatch.setattr(importing, "BATCH_SIZE", 1)
    file = tmp_path / "store.yaml"
    file.write_text(CONDITIONAL_STORE)
    command = ("import", str(file), "--schema", "write", "--calls", "1")
    with interrupted(after=3):
        ringward(*command, code=130)
    rows = [row for row in stored(ringward) if part in row]
    assert rows
    for row in rows:
        delete(ringward, row)
    assert ("they are gone" in ringward(*command, code=code).stderr) == bool(code)
