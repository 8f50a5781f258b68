from __future__ import annotations

import json
from pathlib import Path

import pytest

from ringward.tools.client import pages
from tests.support.commands import Run
from tests.support.filled_nodes import serving
from tests.support.permify_api import permify
from tests.support.programs import node


def test_tenants_are_created_listed_and_deleted(run: Run, address: str) -> None:
    at = ("--address", address)
    assert run("tenant", "create", "acme", "--name", "Acme Corp.", *at).output == "created acme\n"
    assert "UNIQUE" not in run("tenant", "create", "acme", *at).output
    listed = json.loads(run("tenant", "list", "--output", "json", *at).stdout)
    assert ("acme", "Acme Corp.") in {(each["id"], each["name"]) for each in listed}
    assert run("tenant", "delete", "acme", *at).stdout == "deleted acme\n"
    assert run("tenant", "delete", "acme", *at).exit_code == 2


SCHEMA = "entity user {}"


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["memory", "postgres"])
def test_tenants_that_were_never_created_are_counted_and_listed_on_request(
    run: Run, engine: str, request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pages, "PAGE_SIZE", 2)
    database = [f"--database-uri={request.getfixturevalue('database')}"] if engine == "postgres" else []
    with node(tmp_path, f"--database-engine={engine}", *database) as (_, address):
        at = ("--address", address)
        for tenant in ("acme", "b"):
            run("tenant", "create", tenant, *at)
        before = run("tenant", "list", *at)
        assert before.stderr == run("tenant", "list", "--all", *at).stderr == ""
        for tenant in ("acme", "acmee", "Z", "zenith"):
            run("schema", "write", "-", "--tenant", tenant, *at, stdin=SCHEMA)
        after = run("tenant", "list", *at)
        assert (after.exit_code, after.stdout) == (0, before.stdout)
        assert after.stderr == "left out 3 tenants that were never created; --all lists them\n"
        lines = run("tenant", "list", "--all", *at).output.splitlines()
        assert [line.split()[0] for line in lines] == ["Z", "acme", "acmee", "b", "t1", "zenith"]
        assert [line for line in lines if not line.endswith("  never created")] == before.stdout.splitlines()
        listed = json.loads(run("tenant", "list", "--all", "--json", *at).output)
        assert listed[0] == {"id": "Z", "name": "", "created_at": None}


@pytest.mark.slow
def test_a_key_learns_only_of_its_own_tenants(run: Run, tmp_path: Path) -> None:
    file = str(tmp_path / "keys.yaml")
    writer, reader = (
        run("key", "create", role, "--role", role, "--tenant", tenants, "--file", file).stdout.strip()
        for role, tenants in (("write-schema", "*"), ("read", "eu-*"))
    )
    with node(tmp_path, "--authn-enabled", "--authn-method=preshared", "--authn-keys-file", file) as (_, address):
        for tenant in ("eu-1", "us-1", "us-2"):
            written = run(
                "schema", "write", "-", "--tenant", tenant, "--address", address, "--token", writer, stdin=SCHEMA
            )
            assert (written.exit_code, "first schema" in written.stderr) == (0, False)  # this key cannot tell
        listing = ("tenant", "list", "--address", address, "--token", reader)
        assert run(*listing).output == "left out 1 tenant that was never created; --all lists it\n"
        assert run(*listing, "--all").output == "eu-1  never created\n"


@pytest.mark.slow
def test_permify_lists_only_created_tenants_and_the_command_says_so(run: Run, tmp_path: Path) -> None:
    with serving(tmp_path) as node, permify(node.address, {}) as address:
        write = ("schema", "write", "-", "--tenant", "typo", "--address", address)
        assert ["first schema" in run(*write, stdin=SCHEMA).stderr for _ in range(2)] == [True, False]
        for more in ((), ("--all",)):
            result = run("tenant", "list", *more, "--address", address)
            assert (result.exit_code, result.stdout.split()[0]) == (0, "t1")
            assert "lists only tenants that were created" in result.stderr


def test_schema_write_says_when_it_stores_the_first_schema(run: Run, address: str) -> None:
    def write(tenant: str, *more: str, text: str = SCHEMA) -> tuple[int, str]:
        result = run("schema", "write", "-", "--tenant", tenant, "--address", address, *more, stdin=text)
        return len(result.stdout.splitlines()), result.stderr

    run("tenant", "create", "created", "--address", address)
    assert "first schema" not in write("created", text="entity {")[1]
    assert write("created", "--dry-run")[1] == "this would be the first schema of tenant 'created'\n"
    assert write("created") == (1, "this is the first schema of tenant 'created'\n")
    assert write("created") == (1, "")
    assert write("craeted", "--json")[1] == "this is the first schema of tenant 'craeted', which was never created\n"
