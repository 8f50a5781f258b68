"""``schema write`` lifts bans and revives grants only if asked, and ``schema diff`` says so beforehand."""

import json

import pytest

SHEDS = """entity user {}
entity shed {
  relation opener @user
  relation barred @user
  permission open = opener not barred
}"""
LOCKED = SHEDS.replace("barred", "locked")
EMPTY = "entity user {}"


@pytest.fixture
def cli(ringward):
    ringward("schema", "write", "-", stdin=SHEDS)
    ringward("data", "write", "shed:s1#opener@user:zoe", "shed:s1#barred@user:zoe")
    return ringward


def test_lifting_bans_needs_its_flag(cli):
    assert "refused: `schema write` needs --lift-bans" in cli("schema", "diff", "-", stdin=LOCKED, code=1).output
    report = json.loads(cli("schema", "diff", "-", "--output", "json", stdin=LOCKED, code=1).stdout)
    assert [each["needs"] for each in report["orphans"]] == ["lifted-bans"]
    refusal = cli("schema", "write", "-", "--revive-grants", stdin=LOCKED, code=2).output
    assert "1 stored row of shed#barred" in refusal
    assert "barred" in cli("schema", "read").output
    cli("schema", "write", "-", "--lift-bans", stdin=LOCKED)
    assert "locked" in cli("schema", "read").output


def test_reviving_grants_needs_its_flag(cli):
    for schema in (EMPTY, f"{EMPTY} entity crew {{}}"):
        cli("schema", "write", "-", stdin=schema)
    assert "needs --revive-grants" in cli("schema", "diff", "-", stdin=SHEDS).output
    assert "revives 1 stored row of shed#opener" in cli("schema", "write", "-", stdin=SHEDS, code=2).output
    cli("schema", "write", "-", "--revive-grants", stdin=SHEDS)


def test_going_back_needs_no_flag_and_is_reported(cli):
    cli("schema", "write", "-", stdin=EMPTY)
    assert "goes back to the previous one; it revives 1 stored row" in cli("schema", "write", "-", stdin=SHEDS).stderr
