"""A copy of changes opens no window between two bans, and stops at a ban that the target refuses."""

import re
import signal

import pytest

from ringward.proto.ringward.v1.feed_pb2 import FeedRequest
from ringward.tools.client.feed import follow_to_present, item_of
from ringward.tools.client.pages import readable_snap_token
from ringward.tools.transfer.backup.catalog import write_version
from ringward.tools.transfer.bans import mixed_change
from ringward.tools.transfer.following import change_copier
from tests.support.filled_nodes import command, rows_of
from tests.tools.transfer.backup.copies import catch_up
from tests.tools.transfer.crossed_crews import BOTH, CROSSED, ENDING, SPLIT, sheds_opened

pytestmark = pytest.mark.slow

SCHEMA = """
entity user {}
entity crew { relation member @user }
entity shed {
  relation opener @user @crew#member
  relation barred @user @crew#member
  relation locked_out @user
  permission open = opener not barred not locked_out
}
"""
OLD_GRANT, OLD_BAN = "shed:1#opener@user:ann", "shed:1#barred@user:zoe"
GRANT, BAN = "shed:1#opener@user:zoe", "shed:1#locked_out@user:zoe"
SWAP = (f"--delete={OLD_BAN}", f"--delete={OLD_GRANT}", f"--write={GRANT}", f"--write={BAN}")


@pytest.fixture
def copy(source, target, monkeypatch):
    """A function that copies one transaction to a target without crews, and returns the target's transactions too."""
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    for node, schema in ((source, SCHEMA), (target, SCHEMA.replace(" @crew#member", ""))):
        write_version(node, schema)
        command(node, "data", "write", OLD_GRANT, OLD_BAN)

    def copy(*changes, options=(), code=0):
        since, before = map(readable_snap_token, (source, target))
        command(source, "data", "apply", *changes)
        result = catch_up(source, target, since, *options, code=code)
        commits = (each.changes.data_changes for each in follow_to_present(target, before, FeedRequest()))
        return result, [{str(item_of(change)) for change in each} for each in commits if each]

    return copy


def test_a_transaction_is_copied_as_one(copy):
    assert copy(*SWAP)[1] == [{OLD_BAN, OLD_GRANT, GRANT, BAN}]


def test_a_transaction_with_a_refused_row_is_copied_bans_first(copy):
    result, commits = copy(*SWAP, "--write=shed:1#opener@crew:k#member", code=1)
    assert commits == [{OLD_GRANT}, {BAN}, {GRANT}, {OLD_BAN}]
    assert "ban" not in result.stderr


@pytest.mark.parametrize("ban", ["shed:1#barred@crew:k#member", "shed:1#evicted@user:zoe"])
def test_a_refused_ban_stops_the_copy_before_the_grants_until_the_target_has_the_schema(copy, source, target, ban):
    newer = SCHEMA.replace("permission open = opener", "relation evicted @user\npermission open = opener not evicted")
    write_version(source, newer)
    result, commits = copy(f"--write={GRANT}", f"--write={ban}", f"--delete={OLD_GRANT}", code=2)
    assert commits == [{OLD_GRANT}]
    assert "--allow-rejected-bans" in result.stderr
    [since] = re.findall(r"to go on from here: --since (\S+)", result.stderr)
    write_version(target, newer)
    catch_up(source, target, since)
    assert {GRANT, ban} <= {*rows_of(target)}


def test_a_refused_ban_is_skipped_on_request_and_not_printed_as_copied(copy, target):
    changes = f"--write={GRANT}", "--write=shed:1#barred@crew:k#member"
    result, _ = copy(*changes, options=["--allow-rejected-bans"], code=1)
    assert result.stdout == f"+ {GRANT}\n"
    assert "1 of them may be bans, which have no effect there" in result.stderr
    assert GRANT in rows_of(target)


def test_a_restore_under_a_kept_schema_writes_no_grant_without_its_ban(source, target, tmp_path):
    write_version(source, SCHEMA)
    write_version(target, SCHEMA.replace(" @crew#member", ""))
    command(source, "data", "write", GRANT, "shed:1#barred@crew:k#member")
    command(source, "export", tmp_path / "acme.jsonl")
    restore = ("import", tmp_path / "acme.jsonl", "--schema=keep")
    assert "--allow-rejected-bans" in command(target, *restore, code=2).stderr
    assert GRANT not in rows_of(target)
    command(target, *restore, "--allow-rejected-bans", code=1)
    assert GRANT in rows_of(target)


@pytest.mark.parametrize(("options", "is_safe"), [((), True), ((SPLIT,), False)])
def test_the_mixed_rows_of_a_large_transaction_stay_together(copy, target, options, is_safe):
    write_version(target, SCHEMA)
    copy(*(f"--write={each}" for each in CROSSED))
    for verb in ("write", "delete"):
        with sheds_opened() as opened:
            _, commits = copy(*(f"--{verb}={each}" for each in (*BOTH, GRANT)), options=options)
        assert {row for each in commits for row in each} == {*BOTH, GRANT}
        assert not opened or not is_safe
    assert bool(opened) != is_safe


def test_a_refused_ban_stops_the_copy_before_the_mixed_rows(copy, source, target):
    write_version(source, SCHEMA.replace("member @user", "member @user @crew#member"))
    write_version(target, SCHEMA)
    copy(*(f"--write={each}" for each in CROSSED))
    _, commits = copy(
        f"--write={BOTH[0]}", "--write=crew:y#member@crew:x#member", "--write=crew:x#member@user:b", code=2
    )
    assert commits == []


@pytest.mark.parametrize("name", ["ann{{.x}}", "{{ann", "{{{.braces}}}"])
def test_braces_in_a_revoked_id_are_no_placeholder(copy, target, name):
    grant = f"shed:1#opener@user:{name}"
    copy(f"--write={grant}")
    assert copy(f"--delete={grant}")[1] == [{grant}]
    assert {*rows_of(target)} >= {OLD_GRANT, OLD_BAN}


def test_a_target_without_large_transactions_loses_no_new_end(copy, target, monkeypatch):
    write_version(target, SCHEMA)
    copy(*(f"--write={each}" for each in BOTH))
    monkeypatch.setattr(mixed_change, "APPLY_PARTS", "/ringward.v1.Changes/Unknown")
    monkeypatch.setattr(change_copier, "_CHANGES_AT_ONCE", 1)
    result, commits = copy(*(f"--write={each} {ENDING}" for each in BOTH), code=2)
    assert SPLIT in result.stderr
    assert commits == []
