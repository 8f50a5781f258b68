"""Export, import and compare, as users run them."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import grpc
import pytest

from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.storage.base import SchemaRecord, Tenant
from ringward.tools.client.connection import CallFailed, NodeClient, connected
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.documents.text_file import TextFile
from ringward.tools.transfer.backup.catalog import (
    list_tenant_ids,
    read_versions,
    restore_tenant,
    restore_versions,
    write_version,
)
from ringward.tools.transfer.backup.export_file import ExportFile
from ringward.tools.transfer.backup.state import client_for
from ringward.tools.transfer.import_log import ImportLog
from ringward.tools.transfer.writing import BatchWriter
from tests.support.commands import Run
from tests.support.filled_nodes import NEW, OLD, ROWS, command, create, delete, fill, rows_of, serving, write_bundle
from tests.support.patience import PATIENCE_S
from tests.support.permify_api import permify
from tests.support.programs import started
from tests.support.releases import program_of
from tests.tools.transfer.failovers import after_calls

TIME = datetime(2020, 1, 1, tzinfo=UTC)


@pytest.fixture
def export(source: NodeClient, tmp_path: Path) -> Path:
    fill(source)
    command(source, "export", tmp_path / "acme.jsonl")
    return tmp_path / "acme.jsonl"


@pytest.mark.slow
def test_a_pinned_version_answers_as_before(source: NodeClient, target: NodeClient, export: Path) -> None:
    for _ in range(2):  # the second import changes nothing
        command(target, "import", export)
        assert (rows_of(target), read_versions(target)) == (ROWS, read_versions(source))
    question = ("check", "doc:1#view@user:ann")
    command(target, *question)
    command(target, *question, "--schema-version", read_versions(source)[0].version, code=1)
    assert command(target, "compare", export).stdout == "acme: equal (schema versions: 2, rows: 4, bundles: 1)\n"


def test_a_dry_run_restores_nothing(target: NodeClient, export: Path) -> None:
    assert "would be written: 4" in command(target, "import", export, "--dry-run").stderr
    assert list_tenant_ids(target) == ([], True)


def test_an_interrupted_history_is_continued(source: NodeClient, target: NodeClient, export: Path) -> None:
    restore_versions(target, read_versions(source)[:1])
    command(target, "import", export)
    command(target, "compare", export)


def test_saved_progress_is_ignored_for_a_deleted_tenant(
    target: NodeClient, export: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ImportLog, "finish", lambda _: None)  # as if it were killed at the end
    command(target, "import", export)
    assert "going on behind line" in command(target, "import", export).stderr
    delete(target, "acme")
    command(target, "import", export)
    assert rows_of(target) == ROWS


def test_an_export_without_its_first_line_is_refused(target: NodeClient, export: Path) -> None:
    export.write_text(export.read_text().partition("\n")[2])
    assert "an export that has lost its first line" in command(target, "import", export, code=2).stderr
    assert rows_of(target) == ()


def test_an_export_is_read_from_a_pipe(run: Run, target: NodeClient, export: Path) -> None:
    words = ("import", "-", "--address", target.address, "--tenant", "acme")
    assert (run(*words, stdin=export.read_text()[:-9]).exit_code, rows_of(target)) == (2, ())
    assert (run(*words, stdin=export.read_text()).exit_code, rows_of(target)) == (0, ROWS)


def test_a_failing_tenant_stops_no_other(source: NodeClient, target: NodeClient, tmp_path: Path) -> None:
    for tenant in ("acme", "zenith"):
        fill(client_for(source, tenant))
    write_version(target, OLD)
    command(source, "export", tmp_path, "--all-tenants")
    assert "not completely restored: acme" in command(target, "import", tmp_path, code=2).stderr
    for name in ("compare", "import"):
        command(target, name, tmp_path, "--tenant", "zenith")


def test_an_export_continues_after_a_failing_tenant(source: NodeClient, tmp_path: Path) -> None:
    create(source, "acme")
    fill(client_for(source, "zenith"))
    result = command(source, "export", tmp_path, "--all-tenants", "--bundle", "share", code=2)
    assert "tenant 'acme' cannot be exported" in result.stderr
    assert [file.name for file in tmp_path.iterdir()] == ["zenith.jsonl"]


def test_a_newer_schema_is_replaced_only_on_request(source: NodeClient, export: Path) -> None:
    write_version(source, OLD)
    before = read_versions(source)
    assert "choose --schema write or keep" in command(source, "import", export, code=2).stderr
    command(source, "import", export, "--schema", "keep")
    assert read_versions(source) == before
    assert "doc#banned" in command(source, "import", export, "--schema", "write", code=2).stderr
    command(source, "import", export, "--schema", "force")
    assert [record.text for record in read_versions(source)[3:]] == [before[1].text]


def test_a_version_id_with_another_text_is_refused(source: NodeClient, target: NodeClient, export: Path) -> None:
    first = read_versions(source)[0]
    restore_versions(target, [replace(first, text=NEW)])
    assert "with another text" in command(target, "import", export, "--schema", "write", code=2).stderr
    with pytest.raises(CallFailed, match="exists with another text"):
        restore_versions(target, [first])
    assert (rows_of(target), len(read_versions(target))) == ((), 1)


@pytest.mark.parametrize(
    "record",
    [SchemaRecord("a b", NEW, TIME), SchemaRecord("a", "entity", TIME), SchemaRecord("a", NEW, TIME.replace(year=1))],
)
def test_an_invalid_version_is_refused(target: NodeClient, record: SchemaRecord) -> None:
    with pytest.raises(CallFailed) as refused:
        restore_versions(target, [SchemaRecord("valid", NEW, TIME), record])
    assert (refused.value.code, read_versions(target)) == (grpc.StatusCode.INVALID_ARGUMENT, [])


def test_a_long_history_is_restored_in_order(source: NodeClient, target: NodeClient, tmp_path: Path) -> None:
    records = [SchemaRecord(f"v{200 - number}", f"// {'x' * 10_000}\n{NEW}", TIME) for number in range(120)]
    restore_versions(source, records)
    command(source, "export", tmp_path / "long.jsonl.gz")
    command(target, "import", tmp_path / "long.jsonl.gz")
    assert read_versions(target) == records


def export_history(source: NodeClient, file: Path, *, kibibytes: int) -> list[SchemaRecord]:
    """Export a tenant whose schema versions have about so much text, and return them."""
    records = [SchemaRecord(f"v{n}", f"// {'x' * 102_400}\n{OLD}", TIME) for n in range(kibibytes // 100)]
    records.append(SchemaRecord("last", NEW, TIME))
    restore_versions(source, records)
    command(source, "export", file)
    return records


@pytest.mark.parametrize("has_latest", [False, True])
def test_no_older_version_is_the_latest_during_an_import(
    source: NodeClient, target: NodeClient, tmp_path: Path, has_latest: bool
) -> None:
    records = export_history(source, tmp_path / "long.jsonl", kibibytes=200 if has_latest else 1200)
    restore_versions(target, records[-1:] if has_latest else [SchemaRecord("own", NEW, TIME)])
    latest = []
    look = dict.fromkeys(range(1, 5), lambda: latest.append(read_versions(target)[-1].text))
    with after_calls("/ringward.v1.Backup/WriteSchemas", look):
        command(target, "import", tmp_path / "long.jsonl")
    assert latest == [NEW]
    assert set(records) < set(read_versions(target))


@pytest.mark.slow
@pytest.mark.parametrize("has_rows", [False, True])
def test_versions_that_need_several_calls_are_refused_for_a_tenant_with_rows(
    source: NodeClient, target: NodeClient, tmp_path: Path, has_rows: bool
) -> None:
    file = tmp_path / "long.jsonl"
    records = export_history(source, file, kibibytes=4500)
    restore_versions(target, records[:1])
    if has_rows:
        command(target, "data", "write", *ROWS)
        for options in (["--dry-run"], []):
            assert "--schema keep" in command(target, "import", file, *options, code=2).stderr
    else:
        command(target, "import", file)
    assert read_versions(target) == (records[:1] if has_rows else records)


@pytest.mark.slow
def test_an_export_that_is_cut_anywhere_is_refused(target: NodeClient, export: Path) -> None:
    whole = export.read_bytes()
    for size in range(1, len(whole) - 1):
        export.write_bytes(whole[:size])
        with pytest.raises(UnusableFile, match="it is not whole"):
            ExportFile(TextFile(str(export)))
    export.write_bytes(whole[: whole.index(b"entity user")])
    for name in ("import", "compare"):
        assert "it is not whole" in command(target, name, export, code=2).stderr
    assert list_tenant_ids(target) == ([], True)


def test_a_misspelled_tenant_is_an_error(source: NodeClient, target: NodeClient, tmp_path: Path) -> None:
    assert "not registered" in command(source, "export", tmp_path / "a.jsonl", code=2).stderr
    assert "neither side" in command(target, "compare", "--source", source.address, code=2).stderr


def test_a_folder_restores_its_newest_export_only(source: NodeClient, target: NodeClient, tmp_path: Path) -> None:
    for tenant in ("a", "b", "gone"):
        create(source, tenant)
    command(source, "export", tmp_path, "--all-tenants")
    delete(source, "gone")
    command(source, "export", tmp_path, "--all-tenants")
    assert "gone.jsonl is skipped" in command(target, "import", tmp_path).stderr
    assert list_tenant_ids(target)[0] == ["a", "b"]
    (tmp_path / "b.jsonl").unlink()
    for name in ("import", "compare"):
        assert "has 1 of the 2 files" in command(target, name, tmp_path, code=2).stderr


@pytest.mark.slow
def test_a_used_example_tenant_is_kept(source: NodeClient, target: NodeClient, tmp_path: Path) -> None:
    create(source, "a")
    create(target, "t1", "example tenant")
    write_version(client_for(target, "t1"), NEW)
    command(source, "export", tmp_path, "--all-tenants")
    command(target, "import", tmp_path)
    assert list_tenant_ids(target)[0] == ["a", "t1"]


ONE_TAG = Attribute("doc", "1", "tags", AttributeValue(AttributeKind.STRING_ARRAY, ("a,b",)))
CHANGES: dict[str, Callable[[NodeClient], object]] = {
    "surplus doc:2#viewer@user:bob": lambda node: command(node, "data", "write", "doc:2#viewer@user:bob"),
    "missing doc:1#banned@user:ann": lambda node: command(node, "data", "delete", "doc:1#banned@user:ann"),
    '"value": ["a,b"]': lambda node: BatchWriter(node).write([ONE_TAG]),
    "surplus schema version": lambda node: write_version(node, NEW),
    "surplus bundle other": lambda node: write_bundle(node, "other"),
    "bundle share differs": lambda node: write_bundle(node, "share", "banned"),
    "since 2020-01-01": lambda node: restore_tenant(node, Tenant("acme", "ACME", TIME)),
    "other: surplus tenant": lambda node: write_bundle(client_for(node, "other"), "share"),
    "acme: missing tenant": lambda node: delete(node, "acme"),
}


@pytest.mark.parametrize("message", CHANGES)
def test_compare_names_a_difference(source: NodeClient, target: NodeClient, export: Path, message: str) -> None:
    compare = ("compare", "--source", source.address, "--all-tenants")
    command(target, "import", export)
    command(target, *compare)
    CHANGES[message](target)
    assert message in command(target, *compare, code=1).stdout


def test_compare_checks_order_time_and_text_of_versions(source: NodeClient, target: NodeClient, export: Path) -> None:
    old, new = read_versions(source)
    restore_versions(target, [replace(new, text=f"{new.text} ", created_at=TIME), replace(old, text=NEW)])
    output = command(target, "compare", export, code=1).stdout
    assert f"{new.version} has the same definitions in another layout" in output
    for message in ("another order", f"{new.version} has the time 2020", f"{old.version} has another text"):
        assert message in output


@pytest.mark.extended
def test_an_export_of_0_1_0_is_imported(source: NodeClient, tmp_path: Path) -> None:
    release = program_of("0.1.0-2")
    file = tmp_path / "old.jsonl"
    with serving(tmp_path, code=release) as old:
        pinned = fill(old)
        words = ("export", str(file), "--address", old.address, "--tenant", "acme")
        with started(*words, home=tmp_path, code=release) as process:
            assert process.wait(PATIENCE_S) == 0
        command(source, "import", file)
        assert (rows_of(source), read_versions(source)[0].version) == (ROWS, pinned)
        assert "cannot compare its name" in command(source, "compare", file, code=2).stderr


@pytest.mark.slow
def test_permify_is_a_source_and_a_target(target: NodeClient, tmp_path: Path) -> None:
    folder = tmp_path / "all"
    with (
        serving(tmp_path) as node,
        permify(node.address, {}) as address,
        connected(replace(node.access, address=address)) as other,
    ):
        create(node, "acme")
        write_version(node, OLD)
        write_version(node, NEW)
        command(node, "data", "write", "doc:1#viewer@user:ann")
        rows = rows_of(node)
        assert "lists only tenants that were created" in command(other, "export", folder, "--all-tenants").stderr
        command(target, "import", folder)
        compared = command(target, "compare", "--source", other.address, code=2)
        assert ("acme: equal" in compared.stdout, "cannot compare all its bundles" in compared.stderr) == (True, True)
        assert "cannot tell" in command(target, "compare", folder, code=2).stderr

        delete(other, "acme")
        warnings = command(other, "import", folder / "acme.jsonl").stderr
        assert "cannot keep the ids and times" in warnings
        assert "cannot restore its creation time" in warnings
        command(other, "import", folder / "acme.jsonl")
        assert (rows_of(other), len(read_versions(other))) == (rows, 2)


def test_an_import_warns_if_it_was_begun_through_another_address(
    run: Run, target: NodeClient, export: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    elsewhere = (
        "import",
        str(export),
        "--tenant",
        target.tenant,
        "--address",
        f"localhost:{target.address.split(':')[-1]}",
    )
    warning = f"unfinished import through {target.address}"
    with monkeypatch.context() as patch:
        patch.setattr("ringward.tools.transfer.resuming.ResumableImport.finish", lambda _: None)
        command(target, "import", export)
    assert warning in run(*elsewhere).stderr
    assert warning not in run(*elsewhere, "--from-start").stderr
    assert warning not in command(target, "import", export).stderr
    assert warning not in run(*elsewhere).stderr
