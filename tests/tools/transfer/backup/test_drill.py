"""Runs the commands of the restore drill in docs/guides/backup.md."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from ringward.tools.local.postgres_server import postgres_server, programs_folder
from tests.support.filled_nodes import command, fill, on_postgres, serving
from tests.support.patience import PATIENCE_S
from tests.support.programs import ROOT


@pytest.mark.extended  # starts the program many times
def test_the_drill_passes_a_whole_backup_and_finds_a_lost_row(database: str, tmp_path: Path) -> None:
    section = (ROOT / "docs" / "guides" / "backup.md").read_text("utf-8").partition("## The restore drill")[2]
    back_up, restore, compare = re.findall(r"```sh\n(.*?)```", section.partition("\n## ")[0], re.DOTALL)
    path = os.pathsep.join([str(Path(sys.executable).parent), str(programs_folder()), os.environ["PATH"]])

    def run(script: str, code: int = 0, **variables: str) -> str:
        result = subprocess.run(
            ["sh", "-ec", script],
            cwd=tmp_path,
            env={"PATH": path, "HOME": str(tmp_path), **variables},
            capture_output=True,
            text=True,
            timeout=PATIENCE_S,
            check=False,
        )
        assert result.returncode == code, result.stdout + result.stderr
        return result.stdout

    with serving(tmp_path, *on_postgres(database)) as node:
        fill(node)
        run(back_up, DATABASE=database, NODE=node.address)
    with postgres_server() as server:
        server.execute("CREATE DATABASE drill")
        run(restore, DRILL_DATABASE=server.uri("drill"))
        with serving(tmp_path, *on_postgres(server.uri("drill"))) as node:
            assert "acme: equal (schema versions: 2, rows: 4, bundles: 1)" in run(compare, DRILL_NODE=node.address)
            command(node, "data", "delete", "doc:1#banned@user:ann")
            assert "acme: missing doc:1#banned@user:ann" in run(compare, 1, DRILL_NODE=node.address)
