from __future__ import annotations

import csv
import json
from pathlib import Path
from unittest.mock import Mock

import grpc
import pytest

from ringward.tools.transfer.permify.mirror import Mirror
from tests.support.commands import Run
from tests.support.commit_waits import fail_lease_waits
from tests.support.permify import DEFINITIONS, LIVE_BEFORE_2025, PermifyStore
from tests.support.pgbouncer import pooled
from tests.support.postgres import Databases
from tests.support.processes import free_ports
from tests.support.undo_lines import changes_under, printed_id, undo_commands

OWNERS = ["document:1#owner@user:ann", "document:1#owner@team:a", "document:1#owner@team:a#member"]


@pytest.fixture(autouse=True)
def _folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Rejected rows go to the working folder."""
    monkeypatch.chdir(tmp_path)


def stored(run: Run, address: str, tenant: str) -> list[str]:
    return sorted(run("data", "read", "--address", address, "--tenant", tenant).output.splitlines())


@pytest.mark.slow
def test_all_tenants_come_with_schemas_data_and_bundles(
    run: Run, address: str, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    other = f"{tenant}-b"
    permify.write_schema(other, user="entity user {\n}")
    permify.write_schema(other, user="entity user {\n}", log="entity log {\n\trelation reader @user \n}")
    permify.write(tenant, *OWNERS, "document:2#owner@user:bob")
    permify.delete(tenant, "document:2#owner@user:bob")
    permify.write(other, "log:1#reader@user:ann")
    bundle = {
        "name": "share",
        "arguments": ["id"],
        "operations": [{"relationships_write": ["document:{{.id}}#owner@user:ann"]}],
    }
    permify.write_bundle(tenant, "share", bundle)

    result = run("import", permify_uri, "--address", address)
    assert (result.exit_code, "written: 4" in result.stderr) == (0, True), result.output
    assert stored(run, address, tenant) == sorted(OWNERS)
    assert stored(run, address, other) == ["log:1#reader@user:ann"]
    assert f"{tenant} Inc." in run("tenant", "list", "--address", address).output
    versions = run("schema", "list", "--address", address, "--tenant", other, "--output", "jsonl").output
    assert len(versions.splitlines()) == 2
    exported = run("export", "-", "--address", address, "--tenant", tenant).output
    assert json.loads(next(line for line in exported.splitlines() if line.startswith('{"bundle"')))["bundle"] == bundle


def test_one_tenant_can_be_chosen(run: Run, address: str, permify: PermifyStore, permify_uri: str, tenant: str) -> None:
    permify.create_tenant(f"{tenant}-b")
    assert run("import", permify_uri, "--address", address, "--tenant", tenant).exit_code == 0
    assert f"{tenant}-b" not in run("tenant", "list", "--address", address).output
    result = run("import", permify_uri, "--address", address, "--tenant", "nobody")
    assert (result.exit_code, f"there are: {tenant}, {tenant}-b" in result.stderr) == (2, True)


@pytest.mark.slow
def test_the_legacy_live_row_marker_is_recognized(run: Run, address: str, permify_uri: str) -> None:
    store = PermifyStore(permify_uri, live=LIVE_BEFORE_2025)
    store.create_tables()
    store.write_schema("old", **DEFINITIONS)
    store.write("old", *OWNERS, "document:1$public|boolean:true", "document:1$size|integer:5")
    store.delete("old", OWNERS[0], "document:1$public|boolean:true")
    assert run("import", permify_uri, "--address", address).exit_code == 0
    store.delete("old", OWNERS[1])
    assert run("import", permify_uri, "--address", address).exit_code == 0
    store.close()
    assert stored(run, address, "old") == [OWNERS[2], "document:1$size|integer:5"]


def test_attributes_of_every_kind_keep_their_values(
    run: Run, address: str, permify: PermifyStore, permify_uri: str
) -> None:
    kinds = ("boolean", "string", "integer", "double")
    names = {f"{kind}{ending}": f"{kind}{word}" for kind in kinds for ending, word in (("", ""), ("[]", "s"))}
    attributes = "".join(f"\tattribute {name} {kind}\n" for kind, name in names.items())
    permify.write_schema("kinds", box=f"entity box {{\n{attributes}}}")
    values = {
        "boolean": "true", "string": "a b", "integer": "-3", "double": "0.5",
        "boolean[]": "true,false", "string[]": "a,b", "integer[]": "1,2", "double[]": "1.5,2.5",
    }  # fmt: skip
    full = [f"box:1${name}|{kind}:{values[kind]}" for kind, name in names.items()]
    zero = [f"box:2${name}|{kind}:{'false' if kind == 'boolean' else ''}" for kind, name in names.items()]
    zero = [text + "0" if "|integer:" in text or "|double:" in text else text for text in zero]
    permify.write("kinds", *full, *zero)
    ((without_data,),) = permify.fetch("SELECT count(*) FROM attributes WHERE NOT value ? 'data'")
    assert without_data == 8
    assert run("import", permify_uri, "--address", address).exit_code == 0
    assert stored(run, address, "kinds") == sorted(
        [*full, *(text.replace(":0", ":0.0") if "|double:" in text else text for text in zero)]
    )


@pytest.mark.slow
def test_rows_that_the_schema_does_not_admit_are_named(
    run: Run, address: str, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    permify.write(
        tenant, "ghost:1#owner@user:ann", OWNERS[0], "document:1$colour|string:red", "document:1$size|string:big"
    )
    permify.execute(
        "INSERT INTO attributes (tenant_id, entity_type, entity_id, attribute, value)"
        " VALUES ($1, 'document', '2', 'size', '{\"a\": 1}')",
        tenant,
    )
    for _ in range(2):
        result = run("import", permify_uri, "--address", address, "--from-start")
        file = Path(f"{tenant}.permify.rejected.csv")
        assert (result.exit_code, f"rejected: 4 rows, see {file}" in result.stderr) == (1, True)
        with file.open(newline="") as lines:
            rows = list(csv.DictReader(lines))
        assert [(row["entity_type"], row["relation"] or row["attribute"]) for row in rows] == [
            ("ghost", "owner"), ("document", "colour"), ("document", "size"), ("document", "size"),
        ]  # fmt: skip
        assert "ghost" in rows[0]["reason"]
    assert stored(run, address, tenant) == [OWNERS[0]]
    corrected = Path("corrected.csv")
    corrected.write_text(file.read_text().replace("ghost", "document").replace("string,big", "integer,7"))
    run("import", str(corrected), "--address", address, "--tenant", tenant)
    assert stored(run, address, tenant) == sorted([OWNERS[0], "document:1$size|integer:7"])
    run("data", "delete", "document:1$size", "--address", address, "--tenant", tenant)
    permify.write_schema(tenant, **DEFINITIONS, ghost="entity ghost {\n\trelation owner @user \n}")
    assert "rejected: 3" in run("import", permify_uri, "--address", address).stderr
    assert stored(run, address, tenant) == [OWNERS[0], "ghost:1#owner@user:ann"]


@pytest.mark.slow
def test_a_second_run_imports_the_changes(
    run: Run, address: str, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    """Also of a transaction that was open during the first run, and commits after others with higher ids."""
    permify.write(
        tenant, *OWNERS, "document:3#owner@user:ann", "document:1$size|integer:1", "document:2$size|integer:1"
    )
    late = PermifyStore(permify_uri)
    with late.transaction(tenant):
        late.execute(
            "INSERT INTO relation_tuples (tenant_id, entity_type, entity_id, relation, subject_type, subject_id,"
            " subject_relation) VALUES ($1, 'document', 'late', 'owner', 'user', 'ann', '')",
            tenant,
        )
        late.execute("UPDATE relation_tuples SET expired_tx_id = pg_current_xact_id() WHERE entity_id = '3'")
        permify.write(tenant, "document:4#owner@user:ann")
        assert run("import", permify_uri, "--address", address).exit_code == 0
        assert "document:3#owner@user:ann" in stored(run, address, tenant)
    late.close()
    permify.delete(tenant, OWNERS[1], "document:2$size|integer:1")  # and not the members of the team
    permify.write(tenant, "document:1$size|integer:2")
    result = run("import", permify_uri, "--address", address)
    assert "going on from the last run" in result.stderr
    assert stored(run, address, tenant) == sorted(
        [OWNERS[0], OWNERS[2], "document:1$size|integer:2", "document:4#owner@user:ann", "document:late#owner@user:ann"]
    )


@pytest.mark.slow
def test_a_tenant_is_recopied_after_permify_garbage_collection(
    run: Run, address: str, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    permify.write(tenant, *OWNERS)
    run("import", permify_uri, "--address", address)
    permify.delete(tenant, OWNERS[0])
    permify.write(tenant, "document:5#owner@user:ann")
    permify.execute("DELETE FROM relation_tuples WHERE expired_tx_id <> $1", permify.live)
    permify.execute("DELETE FROM transactions WHERE id <> (SELECT id FROM transactions ORDER BY id DESC LIMIT 1)")
    result = run("import", permify_uri, "--address", address)
    assert f"tenant {tenant!r} is copied anew" in result.stderr
    assert stored(run, address, tenant) == sorted([*OWNERS, "document:5#owner@user:ann"])


@pytest.mark.slow
def test_from_start_also_applies_deletions_since_the_last_run(
    run: Run, address: str, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    permify.write(tenant, *OWNERS)
    run("import", permify_uri, "--address", address)
    permify.delete(tenant, OWNERS[1])
    at = ("--address", address, "--tenant", tenant)
    run("data", "delete", OWNERS[0], *at)
    assert "written: 2" in run("import", permify_uri, "--address", address, "--from-start").stderr
    assert stored(run, address, tenant) == sorted([OWNERS[0], OWNERS[2]])


@pytest.mark.slow
def test_another_database_of_the_same_name_is_copied_from_its_start(
    run: Run, address: str, databases: Databases, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    permify.write(tenant, OWNERS[0])
    run("import", permify_uri, "--address", address)
    name = permify_uri.rpartition("/")[2]
    databases.remove(name)
    databases.server.execute(f"CREATE DATABASE {name}")
    other = PermifyStore(permify_uri)
    other.create_tables()
    other.write_schema(tenant, **DEFINITIONS)
    other.write(tenant, OWNERS[1])
    other.execute("UPDATE relation_tuples SET created_tx_id = '5'")
    other.close()
    run("import", permify_uri, "--address", address)
    assert stored(run, address, tenant) == sorted(OWNERS[:2])


@pytest.mark.slow
def test_a_node_that_has_lost_its_data_gets_it_again(
    run: Run, address: str, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    permify.write(tenant, *OWNERS)
    run("import", permify_uri, "--address", address)
    run("tenant", "delete", tenant, "--address", address)
    run("import", permify_uri, "--address", address)
    assert stored(run, address, tenant) == sorted(OWNERS)


@pytest.mark.extended
def test_import_works_through_a_connection_pooler(
    run: Run, address: str, databases: Databases, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    permify.write(tenant, *OWNERS)
    with pooled(databases.server, connections=1) as pooler:
        for _ in range(3):
            result = run("import", pooler.uri(permify_uri.rpartition("/")[2]), "--address", address)
            assert result.exit_code == 0, result.stderr
    assert stored(run, address, tenant) == sorted(OWNERS)


def test_a_tenant_with_an_invalid_id_is_skipped(
    run: Run, address: str, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    permify.create_tenant("a b")
    permify.write(tenant, *OWNERS)
    assert run("import", permify_uri, "--address", address, "--dry-run").exit_code == 0
    result = run("import", permify_uri, "--address", address)
    assert (result.exit_code, "tenant 'a b' is left out" in result.stderr) == (0, True)
    assert stored(run, address, tenant) == sorted(OWNERS)


def test_a_dry_run_writes_nothing(run: Run, address: str, permify: PermifyStore, permify_uri: str, tenant: str) -> None:
    permify.write(tenant, *OWNERS, "ghost:1#owner@user:ann")
    result = run("import", permify_uri, "--address", address, "--dry-run")
    assert (result.exit_code, "would be written: 3" in result.stderr) == (1, True)
    assert stored(run, address, tenant) == []
    assert run("import", permify_uri, "--address", address).exit_code == 1
    assert stored(run, address, tenant) == sorted(OWNERS)


@pytest.mark.slow
def test_a_tenant_with_another_schema_requires_the_schema_option(
    run: Run, address: str, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    permify.write(tenant, *OWNERS)
    at = ("--address", address, "--tenant", tenant)
    run("schema", "write", "-", *at, stdin="entity user {} entity document { relation owner @user }")
    assert "choose --schema write or keep" in run("import", permify_uri, *at).stderr
    assert run("import", permify_uri, *at, "--schema", "keep").exit_code == 1
    assert stored(run, address, tenant) == [OWNERS[0]]
    assert run("import", permify_uri, *at, "--schema", "write").exit_code == 0
    assert stored(run, address, tenant) == sorted(OWNERS)


@pytest.mark.parametrize(
    ("place", "reason"),
    [
        ("postgres://ann:s3cret@127.0.0.1:{port}/permify", "/permify cannot be reached"),
        ("postgres:/ann:s3cret@127.0.0.1/permify", "the address of the database cannot be read"),
        ("postgres://ann:s3cret@127.0.0.1:{port}0000/permify", "a port from 1 to 65535"),
        ("host=127.0.0.1 port={port} user=ann password=s3cret", "cannot be reached"),
    ],
)
def test_no_message_shows_a_password(run: Run, address: str, place: str, reason: str) -> None:
    (port,) = free_ports(1)
    result = run("import", place.format(port=port), "--address", address)
    assert (result.exit_code, reason in result.stderr) == (2, True), result.output
    assert "s3" not in result.output


def test_a_non_permify_database_is_reported(run: Run, address: str, permify_uri: str) -> None:
    result = run("import", permify_uri, "--address", address)
    assert (result.exit_code, "is no database of Permify" in result.stderr) == (2, True)


def test_a_read_only_user_is_sufficient(
    run: Run, address: str, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    permify.write(tenant, *OWNERS)
    permify.execute("DROP ROLE IF EXISTS reader")
    permify.execute("CREATE ROLE reader LOGIN")
    uri = permify_uri.replace("postgres@", "reader@")
    assert "grant SELECT on all tables of Permify" in run("import", uri, "--address", address).stderr
    permify.execute("GRANT SELECT ON ALL TABLES IN SCHEMA public TO reader")
    assert run("import", uri, "--address", address).exit_code == 0
    assert stored(run, address, tenant) == sorted(OWNERS)
    permify.execute("DROP OWNED BY reader")
    permify.execute("DROP ROLE reader")


@pytest.mark.usefixtures("tenant")
def test_rows_that_a_policy_hides_are_not_left_out(
    run: Run, address: str, permify: PermifyStore, permify_uri: str
) -> None:
    role = f"reader_of_{permify_uri.rpartition('/')[2]}"
    permify.execute(f"CREATE ROLE {role} LOGIN")
    permify.execute(f"GRANT SELECT ON ALL TABLES IN SCHEMA public TO {role}")
    permify.execute("ALTER TABLE relation_tuples ENABLE ROW LEVEL SECURITY")
    result = run("import", permify_uri.replace("postgres@", f"{role}@"), "--address", address)
    assert result.exit_code != 0
    assert "BYPASSRLS" in result.stderr


def test_options_for_files_are_refused(run: Run, address: str, permify_uri: str) -> None:
    for words in (("--columns", "a,b"), ("--row", "a:{b}#c@d:{e}"), ("--dry-run", "--follow")):
        assert run("import", permify_uri, "--address", address, *words).exit_code == 2


@pytest.mark.slow
def test_a_resumed_import_keeps_its_request_id_and_a_later_one_has_another(
    run: Run, address: str, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    words = ("import", permify_uri, "--address", address)
    permify.write(tenant, *OWNERS)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Mirror, "verify", Mock(side_effect=KeyboardInterrupt))
        [command] = undo_commands(run(*words).stderr)
    permify.delete(tenant, OWNERS[0])
    assert undo_commands(run(*words).stderr) == [command]
    assert (command[4], changes_under(run, command)) == (tenant, 4)
    assert "to undo" not in run(*words).stderr
    permify.delete(tenant, OWNERS[1])
    assert printed_id(run(*words).stderr) != command[2]


@pytest.mark.usefixtures("permify")
def test_tenants_are_reported_equal_only_after_the_read_lease(run, address, permify_uri, monkeypatch):
    fail_lease_waits(monkeypatch, grpc.StatusCode.UNKNOWN)
    result = run("import", permify_uri, "--address", address)
    assert (result.exit_code, result.stdout, "the read lease" in result.stderr) == (2, "", True)
