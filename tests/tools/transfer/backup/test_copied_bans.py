"""A copy of changes opens no window between two bans, and reports a ban that the target refuses."""

import signal

import pytest

from ringward.proto.ringward.v1.feed_pb2 import FeedRequest
from ringward.tools.client.feed import follow_to_present, item_of
from ringward.tools.client.pages import readable_snap_token
from ringward.tools.transfer.backup.catalog import write_version
from tests.support.filled_nodes import command, rows_of
from tests.tools.transfer.backup.copies import catch_up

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

    def copy(*changes, code=0):
        since, before = map(readable_snap_token, (source, target))
        command(source, "data", "apply", *changes)
        result = catch_up(source, target, since, code=code)
        commits = (each.changes.data_changes for each in follow_to_present(target, before, FeedRequest()))
        return result, [{str(item_of(change)) for change in each} for each in commits if each]

    return copy


def test_a_transaction_is_copied_as_one(copy):
    assert copy(*SWAP)[1] == [{OLD_BAN, OLD_GRANT, GRANT, BAN}]


def test_a_transaction_with_a_refused_row_is_copied_bans_first(copy):
    result, commits = copy(*SWAP, "--write=shed:1#opener@crew:k#member", code=1)
    assert commits == [{OLD_GRANT}, {BAN}, {GRANT}, {OLD_BAN}]
    assert "ban" not in result.stderr


def test_a_refused_ban_is_reported_and_not_printed_as_copied(copy, target):
    result, _ = copy(f"--write={GRANT}", "--write=shed:1#barred@crew:k#member", code=1)
    assert result.stdout == f"+ {GRANT}\n"
    assert "1 of them may be bans, which have no effect there" in result.stderr
    assert GRANT in rows_of(target)
