"""A Permify, too, gets the rows that can both deny and allow in one transaction, or none of them."""

import signal
from dataclasses import replace

import pytest

from ringward.proto.ringward.v1.feed_pb2 import FeedRequest
from ringward.tools.client.connection import connected
from ringward.tools.client.feed import follow_to_present, item_of
from ringward.tools.client.pages import readable_snap_token
from ringward.tools.transfer.backup.catalog import write_version
from ringward.tools.transfer.bans import base_transaction
from tests.support.filled_nodes import command, rows_of
from tests.support.permify_api import permify
from tests.tools.transfer.backup.copies import catch_up
from tests.tools.transfer.crossed_crews import BOTH, CROSSED, SPLIT

pytestmark = pytest.mark.slow

SCHEMA = """
entity user {}
entity crew { relation member @user }
entity shed {
  relation opener @user @crew#member
  relation barred @user @crew#member
  attribute tags string[]
  permission open = opener not barred not closed(tags)
}
rule closed(tags string[]) { 'closed' in tags }
"""
ANN = "crew:x#member@user:ann"
MAILED = ("crew:x#member@user:kim@example.com", "crew:y#member@user:kim@example.com")
GRANT = "shed:c#opener@user:zoe"


@pytest.fixture
def copy(source, target, monkeypatch):
    """A function that copies one transaction to a Permify, and returns the target's transactions too."""
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    for node in (source, target):
        write_version(node, SCHEMA)
        command(node, "data", "write", *CROSSED, *BOTH, *MAILED)
    with permify(target.address, {}) as address, connected(replace(target.access, address=address)) as other:

        def copy(*, delete=(), write=(), options=(), code=0):
            since, before = map(readable_snap_token, (source, target))
            changes = [*(f"--delete={x}" for x in delete), *(f"--write={x}" for x in write)]
            command(source, "data", "apply", "--literal-values", *changes)
            result = catch_up(source, other, since, *options, code=code)
            commits = (each.changes.data_changes for each in follow_to_present(target, before, FeedRequest()))
            return result, [{str(item_of(change)) for change in each} for each in commits if each]

        yield copy


@pytest.mark.parametrize("written", [(), (ANN,), (ANN, "shed:a$tags|string[]:closed,for now")])
def test_deletions_and_writes_share_a_bundle(copy, source, target, written):
    assert copy(delete=BOTH, write=[*written, GRANT])[1] == [{*BOTH, *written}, {GRANT}]
    assert rows_of(target) == rows_of(source)


def test_writes_alone_may_have_any_id(copy):
    written = [each.replace("kim", "lee") for each in MAILED]
    assert copy(delete=CROSSED[:1], write=written)[1] == [{CROSSED[0]}, {*written}]


def test_more_writes_than_a_call_takes_share_a_bundle(copy, monkeypatch):
    monkeypatch.setattr(base_transaction, "_ROWS_PER_WRITE", 1)
    monkeypatch.delattr(base_transaction, "write_items")
    written = [ANN, ANN.replace(":x", ":y")]
    assert copy(delete=CROSSED[:1], write=written)[1] == [{CROSSED[0]}, {*written}]


@pytest.mark.parametrize(
    ("deleted", "written"),
    [
        (MAILED, ()),
        (BOTH, ("crew:x#member@user:lee@example.com",)),
        (BOTH, ("shed:a$tags|string[]:a:b",)),
        (BOTH, ("shed:a$tags|string[]:",)),
        (BOTH, ("shed:a$tags|string[]:a,closed ",)),
    ],
)
def test_a_row_that_no_bundle_can_spell_stops_the_copy(copy, deleted, written):
    result, commits = copy(delete=deleted, write=[*written, GRANT], code=2)
    assert commits == []
    assert "cannot spell" in result.stderr
    assert SPLIT in result.stderr


def test_such_a_row_is_named_among_too_many_writes(target, tmp_path):
    write_version(target, SCHEMA)
    file = tmp_path / "rows.txt"
    file.write_text("\n".join([*(f"crew:x#member@user:u{number}" for number in range(1000)), MAILED[0]]))
    with permify(target.address, {}) as address, connected(replace(target.access, address=address)) as other:
        assert f"cannot spell {MAILED[0]!r}" in command(other, "import", file, code=2).stderr
    assert not rows_of(target)


def test_such_rows_are_copied_on_request(copy, source, target):
    copy(delete=MAILED, write=[GRANT], options=[SPLIT])
    assert rows_of(target) == rows_of(source)


def test_a_row_that_the_schema_there_lacks_stays_out_of_the_bundle(copy, source):
    write_version(source, SCHEMA.replace("member @user", "member @user @crew#member"))
    result, commits = copy(delete=BOTH, write=["crew:y#member@crew:x#member"], code=2)
    assert commits == []
    assert "--allow-rejected-bans" in result.stderr
