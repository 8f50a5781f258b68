"""``data watch --to`` with ``--schemas`` and ``--once``."""

import json
import signal
from contextlib import ExitStack
from dataclasses import replace
from threading import Event

import pytest
from click.testing import CliRunner

from ringward.cli.main import main
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.feed_pb2 import FeedResponse
from ringward.tools.client.data_text import parse_item
from ringward.tools.client.feed import follow_to_present, in_batches
from ringward.tools.client.pages import readable_snap_token, schema_versions
from ringward.tools.local.ports import free_port
from ringward.tools.transfer.backup.catalog import read_versions, restore_versions, write_version
from ringward.tools.transfer.following import change_copier, schema_copier
from ringward.tools.transfer.writing import copying, write_items
from tests.support.filled_nodes import NEW, OLD, command, create, delete, fill, rows_of, serving, write_bundle
from tests.support.patience import PATIENCE_S
from tests.support.permify_api import permify
from tests.support.programs import read_until
from tests.tools.transfer.backup.copies import assert_equal, catch_up, exported, following

pytestmark = pytest.mark.slow

WATCHED = ("--database-engine=memory", "--service-watch-enabled")


@pytest.fixture(autouse=True)
def _own_signals(monkeypatch):
    monkeypatch.setattr(signal, "signal", lambda *_: None)


def schema_with(name):
    return f"{NEW}\nentity {name} {{ relation reader @user }}"


@pytest.mark.parametrize("case", ["to PostgreSQL", "from PostgreSQL"])
def test_versions_and_bundles_since_the_export_arrive_with_the_rows_that_need_them(source, target, tmp_path, case):
    if case.startswith("from"):
        source, target = target, source
    old = fill(source)
    write_bundle(source, "dropped")
    since = exported(source, target, tmp_path)
    written = []
    for name in ("first", "second", "third"):
        written.append(write_version(source, schema_with(name)).version)
        command(source, "data", "write", f"{name}:1#reader@user:ann", f"{name}:2#reader@user:ann")
    pinned = ["doc:2#banned@user:bob", "doc:3#banned@user:bob until 2099-01-01T00:00:00Z"]
    write_items(copying(source), "acme", [*map(parse_item, pinned)], old)
    command(source, "data", "delete", "first:1#reader@user:ann", "doc:1#banned@user:ann")
    write_bundle(source, "share", "banned")
    source.call(
        "/base.v1.Bundle/Delete", pb.BundleDeleteRequest(tenant_id="acme", name="dropped"), pb.BundleDeleteResponse
    )
    written.append(write_version(source, NEW).version)

    lines = [*map(json.loads, catch_up(source, target, since, "--schemas", "--json").stdout.splitlines())]
    assert [line["schema_version"] for line in lines if "schema_version" in line] == written
    assert_equal(source, target)
    assert "schema version" not in catch_up(source, target, since, "--schemas").stdout
    assert_equal(source, target)


def test_a_running_copy_gets_versions_in_quick_succession_until_the_target_diverges(source, target, tmp_path):
    create(source, "acme")
    exported(source, target, tmp_path)
    with following(source, target, tmp_path) as process:
        for number in range(60):  # more than a page of versions
            write_version(source, schema_with(f"kind_{number}"))
            if number % 20 == 0:
                write_items(source, "acme", [parse_item(f"kind_{number}:1#reader@user:ann")])
        read_until(process, f"schema version {schema_versions(source)[0]}")
        command(source, "data", "write", "doc:last#viewer@user:ann")
        read_until(process, "doc:last")
        assert_equal(source, target)
        own = write_version(target, OLD).version
        write_version(source, NEW)
        assert process.wait(PATIENCE_S) == 2
        assert own in read_until(process, "the schemas have diverged", from_stderr=True)
    assert schema_versions(target)[0] == own


def test_a_copy_has_its_starting_point_when_it_says_so_even_if_the_source_refuses_writes(source, target, monkeypatch):
    create(source, "acme")  # without a schema

    def write_then_follow(node, snap_token, options):
        write_version(source, OLD)
        write_items(source, "acme", [parse_item("doc:1#viewer@user:ann")])
        return follow_to_present(node, snap_token, options)

    monkeypatch.setattr("ringward.cli.node_commands.data.follow", write_then_follow)
    command(source, "data", "watch", "--to", target.address, "--schemas")
    assert rows_of(target) == ("doc:1#viewer@user:ann",)


def test_a_version_that_is_written_while_the_stream_is_broken_arrives(target, tmp_path):
    store = ("--database-engine=sqlite", f"--database-uri={tmp_path / 'source.db'}", "--service-watch-enabled")
    same_port = f"--grpc-port={free_port()}"
    with ExitStack() as stack:
        with serving(tmp_path, *store, same_port) as source:
            fill(source)
            exported(source, target, tmp_path)
            process = stack.enter_context(following(source, target, tmp_path))
        with serving(tmp_path, *store) as elsewhere:
            for name in ("first", "second"):
                write_version(elsewhere, schema_with(name))
                command(elsewhere, "data", "write", f"{name}:1#reader@user:ann")
        with serving(tmp_path, *store, same_port) as source:
            read_until(process, "second:1")
            assert_equal(source, target)


def test_rows_of_an_older_version_are_not_written_one_by_one(source, target, tmp_path, monkeypatch):
    old = fill(source)
    since = exported(source, target, tmp_path)
    for doc in range(5):
        write_items(copying(source), "acme", [parse_item(f"doc:{doc}#banned@user:{user}") for user in range(64)], old)
    calls = []
    monkeypatch.setattr(change_copier, "write_items", lambda *words: calls.append(write_items(*words)))
    catch_up(source, target, since, "--schemas")
    assert len(calls) < 30  # of 320 rows; bisecting to the first one takes a few
    assert_equal(source, target)


def test_without_the_option_rows_that_need_a_newer_schema_are_skipped_and_reported(source, target, tmp_path):
    fill(source)
    since = exported(source, target, tmp_path)
    versions = schema_versions(target)
    write_version(source, schema_with("log"))
    command(source, "data", "write", "log:1#reader@user:ann", "doc:9#viewer@user:ann")
    errors = catch_up(source, target, since, code=1).stderr
    assert "refuses log:1#reader@user:ann" in errors
    assert "copy with --schemas" in errors
    assert "caught up" not in errors
    assert "doc:9#viewer@user:ann" in rows_of(target)
    assert schema_versions(target) == versions
    catch_up(source, target, since, "--schemas")
    assert_equal(source, target)


def test_a_delete_that_cannot_match_at_the_target_is_skipped_and_blocks_no_other(source, target, tmp_path):
    fill(source)
    exported(source, target, tmp_path)
    write_version(source, schema_with("log"))
    command(source, "data", "write", "log:1#reader@user:ann")
    since = readable_snap_token(source)
    command(source, "data", "delete", "log:1#reader@user:ann", "doc:1#viewer@user:ann")
    errors = catch_up(source, target, since).stderr
    assert "skipped 1 of the deletes" in errors
    assert "log:1#reader@user:ann" in errors
    assert rows_of(target) == rows_of(source)


@pytest.mark.parametrize("problem", ["which the source lacks", "where the source has", "another text"])
def test_a_target_with_a_version_of_its_own_is_refused_before_anything_is_copied(source, target, tmp_path, problem):
    fill(source)
    since = exported(source, target, tmp_path)
    if problem != "which the source lacks":
        write_version(source, schema_with("log"))
    if problem == "another text":
        restore_versions(target, [replace(read_versions(source)[-1], text=OLD)])
    else:
        write_version(target, NEW)
    command(source, "data", "write", "doc:9#viewer@user:ann")
    before = schema_versions(target), rows_of(target)
    assert problem in catch_up(source, target, since, "--schemas", code=2).stderr
    assert (schema_versions(target), rows_of(target)) == before


def test_deleting_the_tenant_at_the_source_ends_the_copy_and_leaves_the_target_alone(source, target, tmp_path):
    fill(source)
    since = exported(source, target, tmp_path)
    with following(source, target, tmp_path) as process:
        delete(source, "acme")
        assert process.wait(PATIENCE_S) == 2
    catch_up(source, target, since, "--schemas", code=2)
    command(target, "compare", tmp_path / "acme.jsonl")


def test_a_copy_in_the_wrong_direction_changes_nothing(source, target, tmp_path):
    fill(source)
    since = exported(source, target, tmp_path)
    write_bundle(source, "newer")
    assert "another database" in catch_up(target, source, since, "--schemas", code=2).stderr
    assert "missing bundle newer" in command(target, "compare", "--source", source.address, code=1).stdout


def test_a_tenant_that_is_deleted_between_two_calls_takes_no_bundle_along(source, target, tmp_path, monkeypatch):
    fill(source)
    since = exported(source, target, tmp_path)

    def delete_before_listing(node, listing=schema_copier._bundles):
        if node.address == source.address:
            delete(source, "acme")
        return listing(node)

    monkeypatch.setattr(schema_copier, "_bundles", delete_before_listing)
    catch_up(source, target, since, "--schemas", code=2)
    command(target, "compare", tmp_path / "acme.jsonl")


def test_an_erasure_ends_a_copy_from_before_it_and_a_new_export_recovers(source, target, tmp_path):
    source, target = target, source
    fill(source)
    since = exported(source, target, tmp_path)
    command(source, "erase", "user:ann", "--yes", code=1)  # the bundle names her
    assert "erased" in catch_up(source, target, since, "--schemas", code=2).stderr
    assert "doc:1#viewer@user:ann" in rows_of(target)
    delete(target, "acme")
    catch_up(source, target, exported(source, target, tmp_path), "--schemas")
    assert_equal(source, target)
    assert "user:ann" not in command(target, "history").stdout


def test_permify_is_refused_where_it_cannot_do_what_is_asked(source, target, tmp_path):
    fill(source)
    since = exported(source, target, tmp_path)
    words = ("data", "watch", "--since", since, "--tenant", "acme")
    with permify(target.address, {}) as other:
        assert "--schemas needs Ringward" in command(source, *words[:4], "--to", other, "--schemas", code=2).stderr
        result = CliRunner().invoke(main, [*words, "--address", other, "--to", source.address, "--once"])
        assert (result.exit_code, "--once needs Ringward" in result.stderr) == (2, True)


@pytest.mark.parametrize("options", [("--to", "127.0.0.1:1"), ("--since", "MTozOjM6")])
def test_once_needs_a_target_and_a_token(source, options):
    assert "needs --to and --since" in command(source, "data", "watch", "--once", *options, code=2).stderr


def test_roles_are_tested_at_the_start_and_the_source_needs_only_read(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    roles = {
        "admin": ["admin"],
        "read": ["read"],
        "no-schema": ["read", "write-data"],
        "no-data": ["read", "write-schema"],
        "no-admin": ["read", "write-data", "write-schema"],
    }
    keys = [{"name": name, "key": name.ljust(16, "-"), "roles": roles[name], "tenants": ["acme"]} for name in roles]
    (tmp_path / "keys.yaml").write_text(json.dumps(keys))
    options = (*WATCHED, "--service-watch-heartbeat-interval=1s", "--authn-enabled", "--authn-method=preshared")
    with (
        serving(tmp_path, *options, "--authn-keys-file=keys.yaml") as source,
        serving(tmp_path, *options, "--authn-keys-file=keys.yaml") as target,
    ):
        admin = source.acting_for("admin".ljust(16, "-"), "acme")
        write_version(admin, OLD)
        since = readable_snap_token(admin)
        write_items(admin, "acme", [parse_item("doc:1#viewer@user:ann")])

        def copy_as(name, *, code):
            saving = ["context", "set", "new", "--address", target.address, "--token", name.ljust(16, "-")]
            assert CliRunner().invoke(main, saving).exit_code == 0
            words = ("--to", "new", "--since", since, "--schemas", "--once", "--token", "read".ljust(16, "-"))
            return command(source, "data", "watch", *words, code=code)

        assert "write-schema" in copy_as("no-schema", code=2).stderr
        assert "write-data" in copy_as("no-data", code=2).stderr
        assert not schema_versions(target.acting_for(admin.access.token, "acme"))
        result = copy_as("no-admin", code=0)
        assert "lacks the role admin" in result.stderr
        assert "+ doc:1#viewer@user:ann" in result.stdout


@pytest.mark.parametrize("ending", [None, ConnectionError("lost")])
def test_a_backlog_is_batched_in_order_and_an_error_comes_after_it(ending):
    responses = [FeedResponse(changes={"snap_token": str(n), "data_changes": [{}] * 100}) for n in range(13)]
    is_busy, is_read = Event(), Event()

    def feed():
        yield responses[0]
        assert is_busy.wait(PATIENCE_S)
        yield from responses[1:]
        is_read.set()
        if ending:
            raise ending

    batches = in_batches(feed())
    assert next(batches) == responses[:1]
    is_busy.set()
    assert is_read.wait(PATIENCE_S)
    assert [next(batches) for _ in range(3)] == [responses[1:6], responses[6:11], responses[11:]]
    with pytest.raises(ConnectionError if ending else StopIteration):
        next(batches)
