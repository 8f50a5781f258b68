"""An import from Permify exits with 0 only if the node answers as Permify does."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import Result

from tests.support.commands import Run
from tests.support.permify import DEFINITIONS, PermifyStore
from tests.support.permify_api import permify as base_api_only

ANN, BOB = "document:1#owner@user:ann", "document:1#owner@user:bob@example.com"
BUNDLE = {"arguments": ["u"], "operations": [{"relationships_write": ["document:1#owner@user:{{- .u -}}"]}]}
BANS = "entity document { relation owner @user relation banned @%s permission view = owner not banned }"


@pytest.fixture
def ringward(run: Run, address: str, tenant: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Run:
    """Runs a command on the tenant, and checks its exit code."""
    monkeypatch.chdir(tmp_path)

    def ringward(*words: str, stdin: str | None = None, code: int = 0) -> Result:
        result = run(*words, "--address", address, "--tenant", tenant, stdin=stdin)
        assert result.exit_code == code, result.output
        return result

    return ringward


@pytest.mark.slow
@pytest.mark.parametrize("event", ["state lost", "collected", "recreated", "deleted"])
def test_revoked_grants_are_listed_or_reconciled(
    ringward: Run, permify: PermifyStore, permify_uri: str, tenant: str, event: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    permify.write(tenant, ANN, BOB)
    permify.write_bundle(tenant, "share", BUNDLE)
    ringward("import", permify_uri)
    assert "{{- .u -}}" in ringward("export", "-").output
    permify.delete(tenant, BOB)
    permify.execute("DELETE FROM bundles")
    if event == "state lost":
        monkeypatch.setenv("XDG_STATE_HOME", str(Path.cwd()))
    elif event == "collected":
        permify.collect_garbage()
    else:
        permify.delete_tenant(tenant)
    if event == "recreated":
        permify.create_tenant(tenant)
        permify.write_schema(tenant, **DEFINITIONS)
        permify.write(tenant, ANN)
    for _ in range(2):
        output = ringward("import", permify_uri, code=1).output
        assert f"only here: {BOB}" in output
        assert ("only here: bundle 'share'" in output) is (event == "state lost")
    ringward("import", permify_uri, "--reconcile")
    assert ringward("data", "read").output.split() == ([] if event == "deleted" else [ANN])
    assert "{{- .u -}}" not in ringward("export", "-").output


@pytest.mark.slow
def test_reconcile_undoes_changes_at_the_node(
    ringward: Run, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    permify.write(tenant, ANN, "document:1$size|integer:1")
    ringward("import", permify_uri)
    ringward("data", "delete", ANN)
    ringward("data", "write", "document:1$size|integer:2", "document:1$public|boolean:true")
    ringward("import", permify_uri, "--reconcile")
    assert ringward("data", "read").output.split() == [ANN, "document:1$size|integer:1"]


@pytest.mark.slow
def test_reconcile_never_takes_renamed_rows_for_surplus(
    ringward: Run, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    permify.write_schema(tenant, **DEFINITIONS | {"document": BANS % "user"})
    permify.write(tenant, "document:1#banned@user:ann")
    ringward("import", permify_uri)
    renamed = ringward("schema", "read").stdout.replace("banned", "barred")
    for text in (renamed.replace("barred @user", "barred @user renamed from banned"), renamed):
        ringward("schema", "write", "-", stdin=text)
        assert "rename of" in ringward("import", permify_uri, "--reconcile", "--schema", "keep", code=2).output
        assert "document:1#barred@user:ann" in ringward("data", "read").output


@pytest.mark.slow
def test_pinned_versions_keep_their_ids_and_rows(
    ringward: Run, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    old = permify.write_schema(tenant, **DEFINITIONS, log="entity log { relation reader @user }")
    permify.write(tenant, "log:1#reader@user:ann")
    latest = permify.write_schema(tenant, **DEFINITIONS)
    ringward("schema", "write", "-", stdin="\n".join(DEFINITIONS.values()))  # as an import of the last release left it
    ringward("import", permify_uri)
    permify.write(tenant, "log:1#reader@user:bob")
    ringward("import", permify_uri)
    ringward("check", "log:1#reader@user:ann", "log:1#reader@user:bob", "--schema-version", old)
    listed = ringward("schema", "list").output.splitlines()
    assert (len(listed), listed[0]) == (4, f"{latest}  2025-06-04 08:12:48 +0000 UTC  latest")


@pytest.mark.slow
def test_schema_write_makes_permifys_the_latest_again(ringward: Run, permify_uri: str) -> None:
    ringward("import", permify_uri)
    imported = ringward("schema", "read").output
    ringward("schema", "write", "-", stdin="entity user {}")
    ringward("import", permify_uri, code=2)
    ringward("import", permify_uri, "--schema", "write")
    assert ringward("schema", "read").output == imported


@pytest.mark.slow
def test_a_ban_that_no_longer_fits_is_reported(
    ringward: Run, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    permify.write_schema(tenant, **DEFINITIONS | {"document": BANS % "user"})
    permify.write(tenant, ANN, "document:1#banned@user:ann")
    permify.write_schema(tenant, **DEFINITIONS | {"document": BANS % "team#member"})
    for options in (["--dry-run"], [], ["--reconcile"]):
        assert "1 rows of document#banned@user" in ringward("import", permify_uri, *options, code=1).stderr
    permify.write_schema(tenant, **DEFINITIONS | {"document": BANS % "team#member @user"})
    ringward("import", permify_uri)
    ringward("check", "document:1#view@user:ann", code=1)


@pytest.mark.extended
def test_a_bad_schema_stops_only_its_tenant(
    ringward: Run, run: Run, address: str, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    permify.write_schema("a-broken", user="entity user { relation of @nothing }")
    permify.write(tenant, ANN)
    result = run("import", permify_uri, "--address", address)
    assert (result.exit_code, "does not compile" in result.stderr) == (2, True)
    assert ringward("data", "read").output.split() == [ANN]


@pytest.mark.slow
def test_omitted_versions_and_bundles_are_reported(
    ringward: Run, permify: PermifyStore, permify_uri: str, tenant: str
) -> None:
    broken = permify.write_schema(tenant, user="entity user { relation of @nothing }")
    permify.write_schema(tenant, **DEFINITIONS)
    permify.write_bundle(tenant, "clever", {"operations": [{"relationships_write": ["{{if .a}}x{{end}}"]}]})
    for options in (["--dry-run"], [], []):
        errors = ringward("import", permify_uri, *options, code=1).stderr
        assert f"version {broken}" in errors
        assert "bundle 'clever' is left out" in errors


@pytest.mark.slow
def test_a_permify_as_target_cannot_keep_ids(ringward: Run, run: Run, address: str, permify_uri: str) -> None:
    with base_api_only(address, {}) as target:
        for _ in range(2):
            result = run("import", permify_uri, "--address", target)
            assert (result.exit_code, "pin a schema version fail" in result.stderr) == (1, True)
    assert len(ringward("schema", "list").output.splitlines()) == 1
