"""A restore and a copy keep the rows and bundles that other writes refuse, and report the bans without effect."""

import pytest

from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.tools.client.data_text import parse_item
from ringward.tools.client.pages import readable_snap_token
from ringward.tools.transfer.backup.catalog import write_version
from ringward.tools.transfer.writing import copying, write_items
from tests.support.filled_nodes import command, create, rows_of
from tests.tools.transfer.backup.copies import assert_equal, catch_up

pytestmark = pytest.mark.slow

OLD = """
entity user {}
entity shed {
  relation opener @user
  relation guest @user
  relation barred @user
  attribute risk double
  permission open = (opener or guest) not barred not risky(risk)
}
rule risky(risk double) { risk > 0.5 }
"""
NEW = OLD.replace("barred", "locked").replace("relation guest @user", "").replace("(opener or guest)", "opener")
REPORTED = ("shed:1#barred@user:zoe", "shed:1#locked@user:*", "shed:*#locked@user:bob", "shed:2$risk|double:nan")
HARMLESS = ("shed:1#guest@user:zoe", "shed:1#locked@user:ann", "shed:1#opener@user:*", "shed:1$risk|double:0.1")


def fill(node):
    """Store what 0.9.0 accepted."""
    node = copying(node)
    old = write_version(node, OLD).version
    write_items(node, "acme", [parse_item("shed:0#barred@user:zoe")])
    write_version(node, NEW)
    for text in (*HARMLESS, *REPORTED):
        write_items(node, "acme", [parse_item(text)], old if "barred" in text or "guest" in text else "")
    operation = base_pb2.Operation(relationships_delete=["shed:1#openr@user:zoe"])
    request = pb.BundleWriteRequest(
        tenant_id="acme", bundles=[base_pb2.DataBundle(name="typo", operations=[operation])]
    )
    node.call("/base.v1.Bundle/Write", request, pb.BundleWriteResponse)


def assert_reported(result):
    warnings = [line for line in result.stderr.lower().splitlines() if "restrict nobody" in line]
    assert len(warnings) == 4, result.stderr
    names = ("#barred@", "#locked@user:*", "shed:*#locked", "$risk|double:nan")
    assert all(any(name in line for line in warnings) for name in names)


def test_a_restore_keeps_them(source, target, tmp_path):
    fill(source)
    command(source, "export", tmp_path / "acme.jsonl")
    assert_reported(command(target, "import", tmp_path / "acme.jsonl", "--dry-run"))
    assert_reported(command(target, "import", tmp_path / "acme.jsonl"))
    assert len(rows_of(target)) == 9
    assert_equal(source, target)


def test_a_restore_of_a_folder_keeps_them(source, target, tmp_path):
    create(source, "acme")
    fill(source)
    (folder := tmp_path / "all").mkdir()
    command(source, "export", folder, "--all-tenants")
    assert_reported(command(target, "import", folder))
    assert_equal(source, target)


def test_a_copy_keeps_them(source, target, tmp_path):
    write_version(source, OLD)
    since = readable_snap_token(source)
    command(source, "export", tmp_path / "acme.jsonl")
    command(target, "import", tmp_path / "acme.jsonl")
    fill(source)
    assert_reported(catch_up(source, target, since, "--schemas"))
    command(source, "data", "delete", "shed:1#barred@user:zoe")
    catch_up(source, target, since, "--schemas")
    assert_equal(source, target)


def test_a_restore_brings_back_a_schema_that_lifts_later_bans(source, target, tmp_path):
    write_version(source, OLD)
    command(source, "export", tmp_path / "acme.jsonl")
    command(target, "import", tmp_path / "acme.jsonl")
    write_version(target, NEW.replace("relation opener", "relation owner @user\n relation opener"))
    write_version(target, NEW)
    command(target, "data", "write", "shed:1#locked@user:zoe")
    assert "are bans" in command(target, "import", tmp_path / "acme.jsonl", "--schema=force").stderr
    assert "barred" in command(target, "schema", "read").stdout
