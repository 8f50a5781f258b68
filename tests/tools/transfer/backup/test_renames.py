"""Export, import, compare and the copy of changes keep every ban and every revocation across a rename."""

import signal

import pytest

from ringward.cli.transfer_commands import export
from ringward.tools.client.data_text import parse_item
from ringward.tools.client.pages import schema_versions
from ringward.tools.transfer.backup.catalog import write_version
from ringward.tools.transfer.backup.schema_versions import is_same_schema
from ringward.tools.transfer.following import change_copier
from ringward.tools.transfer.writing import copying, write_items
from tests.support.filled_nodes import command, create, rows_of
from tests.support.patience import PATIENCE_S
from tests.support.programs import read_until, started
from tests.support.renamed_schemas import BOTH, LIVE, NEW, OLD
from tests.tools.transfer.backup.copies import assert_equal, catch_up, exported, following

pytestmark = pytest.mark.slow

ROWS = (
    "doc:1#blocked@team:x#member",
    "doc:1#blocked@user:eve",
    "doc:1#viewer@user:eve",
    "doc:2#blocked@user:eve from 2998-01-01T00:00:00Z until 2999-01-01T00:00:00Z",
    "doc:2#viewer@team:x#member",
    "doc:2$public|boolean:true",
    "team:x#member@user:ann",
)
TEXTS = {"old": OLD, "live": LIVE, "new": NEW, "both": BOTH}


@pytest.fixture(autouse=True)
def _own_signals(monkeypatch):
    monkeypatch.setattr(signal, "signal", lambda *_: None)


def renamed(row):
    return row.replace("blocked", "banned").replace("member", "people").replace("public", "open")


def fill(node, versions=""):
    create(node, node.tenant)
    write_version(node, OLD)
    command(node, "data", "write", *ROWS)
    go_through(node, versions)


def go_through(node, versions):
    for name in versions.split():
        write_version(node, TEXTS[name])


def change(node, number, name):
    """Add a ban and a grant, and revoke the previous grant, under a name that the version has."""
    spelt = str if name in ("old", "both") else renamed
    flag = "true" if number % 2 else "false"
    added = (f"doc:n{number}#blocked@user:bob", f"team:n{number}#member@user:bob", f"doc:2$public|boolean:{flag}")
    command(node, "data", "write", *map(spelt, added))
    revoked = f"team:n{number - 1}#member@user:bob" if number else "team:x#member@user:ann"
    command(node, "data", "delete", spelt(revoked))


@pytest.mark.parametrize("versions", ["live", "live new", "live old", "live both", "live new live"])
def test_an_export_is_restored_into_a_new_tenant(source, target, tmp_path, versions):
    fill(source, versions)
    exported(source, target, tmp_path)
    assert_equal(source, target)
    command(target, "import", tmp_path / "acme.jsonl")
    assert "equal" in command(target, "compare", tmp_path / "acme.jsonl").stdout


@pytest.mark.parametrize("versions", ["live", "live new"])
def test_a_later_export_continues_an_earlier_one(source, target, tmp_path, versions):
    fill(source)
    exported(source, target, tmp_path)
    go_through(source, versions)
    command(source, "export", tmp_path / "later.jsonl")
    assert "orphans" not in command(target, "import", tmp_path / "later.jsonl").stderr
    assert_equal(source, target)


@pytest.mark.parametrize("side", ["source", "target"])
@pytest.mark.parametrize(("before", "meanwhile"), [("", "live new"), ("live", "new"), ("live", "old")])
def test_an_export_shows_one_moment_while_steps_commit(request, tmp_path, monkeypatch, side, before, meanwhile):
    node = request.getfixturevalue(side)
    fill(node, before)
    command(node, "export", tmp_path / "quiet.jsonl")
    read_state = export.read_state

    def read_then_rename(*arguments, **options):
        state = read_state(*arguments, **options)
        go_through(node, meanwhile)
        return state

    monkeypatch.setattr(export, "read_state", read_then_rename)
    command(node, "export", tmp_path / "busy.jsonl")
    quiet, busy = ((tmp_path / f"{name}.jsonl").read_text().splitlines()[1:-1] for name in ("quiet", "busy"))
    assert sorted(busy) == sorted(quiet)


def test_an_export_from_before_the_rename_needs_the_clause(source, tmp_path):
    fill(source)
    command(source, "export", file := tmp_path / "before.jsonl")
    command(source, "data", "delete", "doc", "team", "--yes")
    go_through(source, "live new")
    for choice in ("keep", "write", "force"):
        assert "rename" in command(source, "import", file, "--schema", choice, code=2).stderr
    assert (rows_of(source), len(schema_versions(source))) == ((), 3)
    go_through(source, "live")
    command(source, "import", file, "--schema", "keep")
    go_through(source, "new")
    assert set(rows_of(source)) == set(map(renamed, ROWS))


def test_writing_the_schema_of_an_earlier_export_undoes_a_live_rename(source, tmp_path):
    fill(source)
    command(source, "export", file := tmp_path / "before.jsonl")
    go_through(source, "live")
    command(source, "data", "write", "doc:9#banned@user:eve")
    assert "is undone" in command(source, "import", file, "--schema", "write").stderr
    assert set(rows_of(source)) == {*ROWS, "doc:9#blocked@user:eve"}


def test_an_export_from_after_the_rename_is_not_imported_without_its_bans(source, target, tmp_path):
    fill(source, "live new")
    command(source, "export", file := tmp_path / "after.jsonl")
    write_version(target, OLD)
    assert "doc#banned" in command(target, "import", file, "--schema", "keep", code=2).stderr
    assert rows_of(target) == ()


def test_a_restore_does_not_stop_at_a_version_that_ignores_the_bans_of_the_tenant(source, target, tmp_path):
    fill(source, "live new")
    command(source, "export", file := tmp_path / "after.jsonl")
    own = write_version(target, NEW).version
    command(target, "data", "write", "doc:9#viewer@user:eve", "doc:9#banned@user:eve")
    refusal = command(target, "import", file, code=2).stderr
    assert schema_versions(target) == [own]
    assert "--schema keep" in refusal
    command(target, "import", file, "--schema", "keep")
    assert set(rows_of(target)) > set(map(renamed, ROWS))


@pytest.mark.parametrize("versions", ["live", "live new"])
@pytest.mark.parametrize("sides", [("source", "target"), ("target", "source")])
def test_orphans_from_before_a_rename_are_restored(request, tmp_path, sides, versions):
    source, target = map(request.getfixturevalue, sides)
    fill(source)
    wider = OLD.replace("relation blocked @user", "relation blocked @log @user")
    write_version(source, f"{wider}entity log {{ relation reader @user @team#member }}")
    command(source, "data", "write", "log:1#reader@user:ann", "log:1#reader@team:x#member", "doc:1#blocked@log:1")
    write_version(copying(source), OLD)
    go_through(source, versions)
    exported(source, target, tmp_path)
    assert_equal(source, target)
    assert {"log:1#reader@user:ann", "log:1#reader@team:x#people", "doc:1#banned@log:1"} < set(rows_of(target))


def test_a_clause_is_not_the_same_as_declaring_both_names(source, tmp_path):
    clause = "entity user {}\nentity doc {\n  relation banned @user renamed from blocked\n}\n"
    both = clause.replace(" renamed from blocked", "\n  relation blocked @user")
    assert not is_same_schema(clause, both)
    assert not is_same_schema(clause, clause.replace(" renamed from blocked", ""))
    assert is_same_schema(clause, f"// a comment\n{clause}")
    for stored, given in ((both, clause), (clause, both)):
        node = source.acting_for("", f"has-{len(stored)}")
        write_version(node, stored)
        (file := tmp_path / "schema.perm").write_text(given)
        assert "another schema" in command(node, "import", file, code=2).stderr
        file.write_text(stored)
        assert "schema: unchanged" in command(node, "import", file).stderr


def test_a_validation_file_with_the_clause_is_exported_and_imported(source, target, tmp_path):
    fill(source, "live")
    command(source, "export", file := tmp_path / "acme.yaml")
    command(target, "import", file)
    assert rows_of(target) == rows_of(source)


def test_rows_with_either_name_are_imported_while_the_rename_is_live(source, tmp_path):
    write_version(source, LIVE.replace("banned @user", "banned @user:* @user"))
    (file := tmp_path / "rows.csv").write_text("id,who,flag\n1,*,true\n")
    command(source, "import", file, "--row", "doc:{id}#blocked@user:{who}", "--row", "doc:{id}$public|{flag}")
    assert {"doc:1#banned@user:*", "doc:1$open|boolean:true"} < set(rows_of(source))


@pytest.mark.parametrize("is_from_postgres", [False, True])
@pytest.mark.parametrize("versions", ["live", "live new", "live old live", "live new live", "live both"])
def test_a_copy_with_schemas_catches_up_across_steps(source, target, tmp_path, versions, is_from_postgres):
    if is_from_postgres:
        source, target = target, source
    fill(source)
    since = exported(source, target, tmp_path)
    for number, name in enumerate(["old", *versions.split()]):
        go_through(source, name)
        change(source, number, name)
    for _ in range(2):  # a resumed copy finds that the target has all versions
        catch_up(source, target, since, "--schemas")
        assert_equal(source, target)


def test_the_deletions_of_a_drop_never_reach_a_target_with_the_clause(source, target, tmp_path, monkeypatch):
    fill(source, "live")
    since = exported(source, target, tmp_path)
    go_through(source, "new")
    # A commit of this size ends a batch, so that the drop and the next copy can't cancel out.
    write_items(source, "acme", [parse_item(f"doc:{number}#viewer@user:bob") for number in range(600)])
    go_through(source, "live")
    deleted = []
    monkeypatch.setattr(change_copier.BatchWriter, "delete", lambda _, items: deleted.extend(items))
    catch_up(source, target, since, "--schemas")
    assert deleted == []
    assert_equal(source, target)


def test_a_running_copy_follows_a_rename_and_its_rollback(source, target, tmp_path):
    fill(source)
    exported(source, target, tmp_path)
    with following(source, target, tmp_path) as process:
        for number, name in enumerate(["old", "live", "new", "live", "old"]):
            go_through(source, name)
            change(source, number, name)
            command(source, "data", "write", f"doc:end{number}#viewer@user:ann")
            read_until(process, f"doc:end{number}")
            assert_equal(source, target)


@pytest.mark.parametrize(
    ("at_source", "at_target"),
    [
        ("live new", "live"),
        ("live new", ""),
        ("live", ""),
        ("live", "live new"),
        ("", "live new"),
        ("live old", "live"),
    ],
)
def test_a_copy_without_schemas_writes_the_names_that_the_target_has(source, target, tmp_path, at_source, at_target):
    fill(source)
    since = exported(source, target, tmp_path)
    go_through(target, at_target)
    for number, name in enumerate(["old", *at_source.split()]):
        go_through(source, name)
        change(source, number, name)
    catch_up(source, target, since)
    assert set(map(renamed, rows_of(target))) == set(map(renamed, rows_of(source)))


def test_a_running_copy_without_schemas_notices_the_steps_of_both_sides(source, target, tmp_path):
    fill(source)
    exported(source, target, tmp_path)
    at = ("--address", source.address, "--tenant", source.tenant)
    latest = "old"
    steps = [(source, "live"), (target, "live"), (source, "new"), (source, "live"), (target, "new"), (source, "new")]
    with started("data", "watch", *at, "--to", target.address, home=tmp_path) as process:
        read_until(process, "copying", from_stderr=True)
        for number, (node, name) in enumerate(steps):
            go_through(node, name)
            latest = name if node is source else latest
            change(source, number, latest)
            command(source, "data", "write", f"doc:end{number}#viewer@user:ann")
            read_until(process, f"doc:end{number}")
            assert set(map(renamed, rows_of(target))) == set(map(renamed, rows_of(source)))
        process.send_signal(signal.SIGINT)
        assert process.wait(PATIENCE_S) == 130
