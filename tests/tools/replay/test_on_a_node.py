from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.support.commands import SCHEMA, Run


@pytest.mark.extended
def test_a_schema_is_judged_by_the_data_of_the_recorded_moment(ringward: Run, tmp_path: Path) -> None:
    ringward("data", "write", "document:1#owner@user:ann", "document:2$public|boolean:true")
    log = tmp_path / "decisions.jsonl"
    with log.open("w") as out:
        for entity in ("document:1", "document:2"):
            answer = json.loads(ringward("explain", "user:ann", "view", entity, "--output", "json").output)
            record = {"entity": entity, "permission": "view", "subject": "user:ann"}
            print(
                json.dumps(record | {name: answer[name] for name in ("can", "schema_version", "snap_token")}), file=out
            )
    ringward("data", "delete", "document:1#owner@user:ann")

    candidate = tmp_path / "new.perm"
    candidate.write_text(SCHEMA.replace("view = owner or public", "view = owner"))
    # the fixture names the tenant, of which these records are
    result = ringward("replay", str(log), "--schema", str(candidate), code=1)
    assert (
        "document view: 1 check loses access\n  user:ann  document:2  ann is not owner of document 2" in result.output
    )
    assert "2 checks asked over the data of the recorded moment." in result.output
    assert "nobody gains or loses access" in ringward("replay", str(log)).output

    later = tmp_path / "later.jsonl"  # of moments that are gone
    later.write_text(log.read_text().replace("snap_token", "other"))
    result = ringward("replay", str(later), "--schema", str(candidate), code=1)
    assert "2 checks asked again: 1 loses access" in result.output
    assert "2 checks asked over the data of now" in result.output
