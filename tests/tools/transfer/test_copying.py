from __future__ import annotations

import json
import signal
from pathlib import Path

import pytest

from tests.support.commands import Run
from tests.support.programs import node, read_until, started

SCHEMA = "entity user {}\nentity team { relation member @user @team @team#member  attribute size integer }"
BOTH = ("team:a#member@team:b", "team:a#member@team:b#member")


@pytest.mark.extended
def test_watched_changes_are_made_at_another_node_too(run: Run, address: str, tmp_path: Path) -> None:
    with node(tmp_path) as (_, other):

        def ringward(place: str, *words: str, stdin: str | None = None) -> str:
            result = run(*words, "--address", place, "--tenant", "copied", stdin=stdin)
            assert result.exit_code == 0, result.output
            return result.stdout

        for place in (address, other):
            ringward(place, "schema", "write", "-", stdin=SCHEMA)
        ringward(other, "data", "write", *BOTH)
        begin = json.loads(ringward(address, "data", "write", *BOTH, "--output", "json"))["snap_token"]
        ringward(address, "data", "write", "team:a$size|integer:1")
        words = ("--address", address, "--tenant", "copied", "--to", other)
        with started("data", "watch", "--since", begin, *words, home=tmp_path) as process:
            read_until(process, "integer:1")
            ringward(address, "data", "write", "team:a$size|integer:2", "team:a#member@user:ann")
            ringward(address, "data", "delete", BOTH[0], "--yes")
            ringward(address, "data", "write", BOTH[1])
            last = ringward(address, "data", "write", "team:end#member@user:ann")
            read_until(process, "team:end")
            process.send_signal(signal.SIGINT)
            assert last.split()[-1] in read_until(process, "--since", from_stderr=True)
        found = {place: set(ringward(place, "data", "read").splitlines()) for place in (address, other)}
        assert found[other] == found[address]
        assert "team:a$size|integer:2" in found[other]
