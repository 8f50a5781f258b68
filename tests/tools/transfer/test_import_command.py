from __future__ import annotations

import csv
import gzip
import json
import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest

from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.tools.transfer.writing import DELETION_BUNDLE
from tests.support.commands import SCHEMA, Run
from tests.support.patience import PATIENCE_S
from tests.support.programs import started
from tests.support.releases import program_of

TABLE = """entity,relation,subject
document:1,owner,user:ann
document:1,owner,user:ann
document:2,ownr,user:ann
document:3,owner,team:a#member
"""
STORED = ["document:1#owner@user:ann", "document:3#owner@team:a#member"]


@pytest.fixture
def table(tmp_path: Path) -> Path:
    file = tmp_path / "table.csv"
    file.write_text(TABLE)
    return file


def test_rows_are_imported_and_those_that_do_not_fit_are_named(ringward: Run, table: Path) -> None:
    for _ in range(2):  # the second time changes nothing
        result = ringward("import", str(table), "--allow-rejected-bans", code=1)
        assert "written: 3" in result.stderr
        assert ringward("data", "read").output.splitlines() == STORED
    with table.with_name("table.rejected.csv").open(newline="") as file:
        (rejected,) = csv.DictReader(file)
    assert (rejected["line"], rejected["relation"]) == ("4", "ownr")
    assert rejected["reason"].startswith("'document' has no relation 'ownr'")


def test_a_dry_run_writes_nothing_but_the_rejected_rows(ringward: Run, table: Path) -> None:
    assert "would be written: 3" in ringward("import", str(table), "--dry-run", "--allow-rejected-bans", code=1).stderr
    assert ringward("data", "read").output == ""
    assert table.with_name("table.rejected.csv").exists()


@pytest.mark.parametrize("name", ["all.jsonl", "all.jsonl.gz", "all.yaml"])
def test_an_export_can_be_imported_into_another_tenant(
    ringward: Run, run: Run, address: str, tmp_path: Path, name: str
) -> None:
    texts = [*STORED, "document:1$public|boolean:false", "document:1$size|integer:-3"]
    ringward("data", "write", *texts)
    file = tmp_path / name
    ringward("export", str(file))
    other = ("--address", address, "--tenant", f"copy-{file.name}")
    assert run("import", str(file), *other).exit_code == 0
    assert sorted(run("data", "read", *other).output.splitlines()) == sorted(texts)
    assert run("schema", "read", *other).output == ringward("schema", "read").output


def test_an_export_during_an_import_leaves_out_the_bundle_that_the_import_needs(
    run: Run, address: str, tmp_path: Path
) -> None:
    at = ("--address", address, "--tenant", "with-bundles")
    run("schema", "write", "-", *at, stdin=SCHEMA)
    operation = base_pb2.Operation(relationships_write=["document:{{.id}}#owner@user:{{.user}}"])
    bundles = [base_pb2.DataBundle(name=name, operations=[operation]) for name in ("grant", DELETION_BUNDLE)]
    with grpc.insecure_channel(address) as channel:
        write = channel.unary_unary("/base.v1.Bundle/Write", pb.BundleWriteRequest.SerializeToString)
        write(pb.BundleWriteRequest(tenant_id=at[-1], bundles=bundles))
    file = tmp_path / "all.jsonl"
    assert run("export", str(file), *at).exit_code == 0
    lines = [json.loads(line) for line in file.read_text().splitlines()]
    assert [line["bundle"]["name"] for line in lines if "bundle" in line] == ["grant"]


def test_export_to_a_pipe_does_not_replace_the_pipe(ringward: Run, tmp_path: Path) -> None:
    ringward("data", "write", *STORED)
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    with ThreadPoolExecutor(1) as pool:
        read = pool.submit(pipe.read_text)
        ringward("export", str(pipe))
        assert STORED[0] in read.result()
    assert pipe.is_fifo()


def test_an_export_that_was_cut_is_not_imported(ringward: Run, tmp_path: Path) -> None:
    ringward("data", "write", *STORED)
    file = tmp_path / "all.jsonl"
    ringward("export", str(file))
    lines = file.read_text().splitlines(keepends=True)
    for broken in (lines[:-1], [*lines[:-3], *lines[-2:]]):
        file.write_text("".join(broken))
        assert "it is not whole" in ringward("import", str(file), code=2).stderr
    packed = tmp_path / "all.jsonl.gz"
    packed.write_bytes(gzip.compress("".join(lines).encode())[:-20])
    assert "cannot read" in ringward("import", str(packed), code=2).stderr


def test_a_file_with_another_schema_requires_the_schema_option(ringward: Run, tmp_path: Path) -> None:
    file = tmp_path / "scenarios.yaml"
    file.write_text("schema: |\n  entity user {}\nrelationships: []\n")
    assert "choose --schema write or keep" in ringward("import", str(file), code=2).stderr
    ringward("import", str(file), "--schema", "write")
    assert ringward("schema", "read").output == "entity user {}\n"


def test_a_missing_schema_is_reported_with_a_hint(run: Run, address: str, table: Path) -> None:
    result = run("import", str(table), "--address", address, "--tenant", "bare")
    assert (result.exit_code, "`ringward schema write`" in result.stderr) == (2, True)


@pytest.mark.extended
def test_all_tenants_are_exported_into_a_folder(run: Run, address: str, tmp_path: Path) -> None:
    at = ("--address", address)
    run("tenant", "create", "listed", *at)
    run("schema", "write", "-", *at, "--tenant", "listed", stdin=SCHEMA)
    run("export", str(tmp_path / "all"), "--all-tenants", *at)
    assert "listed.jsonl" in {file.name for file in (tmp_path / "all").iterdir()}


@pytest.mark.extended
def test_an_import_that_release_0_5_left_unfinished_is_resumed(run: Run, address: str, table: Path) -> None:
    at = ("--address", address, "--tenant", "left-unfinished")
    assert run("schema", "write", "-", *at, stdin=SCHEMA).exit_code == 0
    # The release keeps its progress, as if it were interrupted after the last row.
    interrupt = "from ringward.transfer.import_log import ImportLog; ImportLog.finish = ImportLog.save"
    release = f"{program_of('0.5.0').removesuffix('main()')}{interrupt}; main()"
    with started("import", str(table), *at, home=Path.home(), code=release) as process:
        _, errors = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 1, errors  # one row is rejected
    assert "going on behind line 5" in run("import", str(table), *at).stderr
