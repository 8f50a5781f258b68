"""A move from Permify writes bans first, and keeps what other writes refuse."""

import pytest

from ringward.tools.transfer.writing import BatchWriter
from tests.tools.transfer.crossed_crews import BOTH, CROSSED, SPLIT, sheds_opened

pytestmark = pytest.mark.slow

DEFINITIONS = {
    "user": "entity user {\n}",
    "shed": "entity shed {\n relation opener @user\n relation barred @user\n permission open = opener not barred\n}",
}
GRANT, BAN = "shed:1#opener@user:zoe", "shed:1#barred@user:zoe"
OLD_GRANT, OLD_BAN = "shed:1#opener@user:ann", "shed:1#barred@user:ann"


@pytest.fixture
def move(run, address, permify, permify_uri, tenant, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    permify.write_schema(tenant, **DEFINITIONS)

    def move(*options, code=0):
        result = run("import", permify_uri, "--address", address, "--tenant", tenant, *options)
        assert result.exit_code == code, result.output
        return result

    return move


@pytest.fixture
def calls(monkeypatch):
    """The batches that are written and deleted, in order."""
    found = []

    def record(name):
        method = getattr(BatchWriter, name)
        monkeypatch.setattr(
            BatchWriter, name, lambda self, items: found.append((name, *map(str, items))) or method(self, items)
        )

    record("write")
    record("delete")
    return found


def test_rows_and_bundles_without_effect_are_moved_and_reported(run, address, permify, tenant, move):
    permify.write(tenant, GRANT, "shed:1#barred@user:*")
    permify.write_bundle(tenant, "typo", {"operations": [{"relationships_delete": ["shed:1#openr@user:zoe"]}]})
    assert "rows like shed:1#barred@user:* are copied, but restrict nobody" in move().stderr
    # The second row was never stored here, since no version admits it.
    permify.write(tenant, "shed:1#openr@user:zoe")
    permify.delete(tenant, "shed:1#openr@user:zoe", GRANT)
    assert "equal, 1 relationships" in move().stdout
    assert "typo" in run("export", "-", "--address", address, "--tenant", tenant).stdout


def test_the_copy_and_the_changes_begin_with_bans(permify, tenant, move, calls):
    permify.write(tenant, OLD_GRANT, OLD_BAN)
    assert "written: 2" in move().stderr
    assert calls == [("write", OLD_BAN), ("write", OLD_GRANT)]
    calls.clear()
    permify.delete(tenant, OLD_BAN, OLD_GRANT)
    permify.write(tenant, GRANT, BAN)
    assert "2 written, 2 deleted" in move().stderr
    assert calls == [("delete", OLD_GRANT), ("write", BAN), ("write", GRANT), ("delete", OLD_BAN)]


def test_a_repair_begins_with_bans(run, address, permify, tenant, move, calls):
    permify.write(tenant, GRANT, BAN)
    move()
    at = ("--address", address, "--tenant", tenant)
    assert run("data", "delete", GRANT, BAN, "--yes", *at).exit_code == 0
    assert run("data", "write", OLD_BAN, OLD_GRANT, *at).exit_code == 0
    calls.clear()
    move("--reconcile")
    assert calls == [("delete", OLD_GRANT), ("write", BAN), ("write", GRANT), ("delete", OLD_BAN)]


def test_a_repair_that_rejects_a_ban_only_takes_access_away(run, address, permify, tenant, move, calls):
    permify.write(tenant, GRANT, "shed:1#barred@shed:2")
    move(code=1)
    at = ("--address", address, "--tenant", tenant)
    assert run("data", "delete", GRANT, *at).exit_code == 0
    assert run("data", "write", OLD_BAN, OLD_GRANT, *at).exit_code == 0
    calls.clear()
    assert "--allow-rejected-bans" in move("--reconcile", code=2).stderr
    assert calls == [("delete", OLD_GRANT)]
    assert "equal, 1 relationships" in move("--reconcile", "--allow-rejected-bans", code=1).stdout


@pytest.mark.parametrize(("options", "is_safe"), [((), True), ((SPLIT,), False)])
def test_mixed_rows_change_together(run, address, permify, tenant, move, options, is_safe):
    shed = DEFINITIONS["shed"].replace("@user", "@user @crew#member")
    permify.write_schema(tenant, user=DEFINITIONS["user"], crew="entity crew {\n relation member @user\n}", shed=shed)
    permify.write(tenant, *CROSSED)
    move()
    at = ("--address", address, "--tenant", tenant)

    def stays_closed(*more, report):
        with sheds_opened() as opened:
            assert report in move("--calls=1", *options, *more).output
        return not opened

    permify.write(tenant, *BOTH)
    assert stays_closed(report="2 written, 0 deleted") == is_safe
    for again in ("--reconcile", "--from-start"):
        assert run("data", "delete", *BOTH, "--yes", *at).exit_code == 0
        assert stays_closed(again, report="equal, 6 relationships") == is_safe
    permify.delete(tenant, *BOTH)
    assert stays_closed(report="0 written, 2 deleted") == is_safe
