from __future__ import annotations

import json

from tests.support.commands import Run


def test_tenants_are_created_listed_and_deleted(run: Run, address: str) -> None:
    at = ("--address", address)
    assert run("tenant", "create", "acme", "--name", "Acme Corp.", *at).output == "created acme\n"
    assert "UNIQUE" not in run("tenant", "create", "acme", *at).output
    listed = json.loads(run("tenant", "list", "--output", "json", *at).output)
    assert ("acme", "Acme Corp.") in {(each["id"], each["name"]) for each in listed}
    assert run("tenant", "delete", "acme", *at).stdout == "deleted acme\n"
    assert run("tenant", "delete", "acme", *at).exit_code == 2
