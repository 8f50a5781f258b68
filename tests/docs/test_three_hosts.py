"""Runs the manual's example of three hosts with serf, on free ports."""

from __future__ import annotations

import asyncio
import os
import re
import subprocess
import sys
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.eventually import wait_until
from tests.support.patience import PATIENCE_S
from tests.support.processes import free_port
from tests.support.programs import ROOT

pytestmark = pytest.mark.extended

SECTION = (ROOT / "docs/guides/membership.md").read_text("utf-8").split("## Three hosts")[1].split("\n## ")[0]
PORTS = {"GRPC": "3478", "HTTP": "3476", "DISTRIBUTED": "5000"}


class Hosts(ExitStack):
    def __init__(self, folder: Path, database: str) -> None:
        super().__init__()
        ports: dict[str, str] = defaultdict(lambda: str(free_port()))
        text = re.sub(r"\b(3478|5000|737\d|7946)\b", lambda found: ports[found[0]], SECTION)
        setup, script, self._starts, self.questions = re.findall(r"```sh\n(.*?)```", text, re.DOTALL)
        self._folder = folder
        self._env = {
            "PATH": os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]]),
            "PYTHONPATH": str(ROOT / "src"),
            "HOME": str(folder),
            "DATABASE": database,
            **{f"RINGWARD_{name}_PORT": ports[port] for name, port in PORTS.items()},
        }
        (folder / "node.sh").write_text(script)
        self.run(setup)

    def run(self, script: str) -> str:
        command = ["sh", "-ec", script]
        return subprocess.check_output(command, cwd=self._folder, env=self._env, text=True, timeout=PATIENCE_S)

    def start(self, host: int) -> None:
        command = self._starts.splitlines()[host].split()
        with (self._folder / f"{host}.log").open("w") as log:
            process = subprocess.Popen(command, cwd=self._folder, env=self._env, stdout=log, stderr=log)
        self.callback(self.enter_context(process).kill)

    def logs(self) -> list[str]:
        return [path.read_text() for path in sorted(self._folder.glob("*.log"))]


@pytest.mark.alone  # a node rightly warns of a call or a read that takes a second
@pytest.mark.parametrize("groups", [[[0, 1, 2]], [[2], [0], [1]]], ids=["together", "in turn"])
async def test_a_healthy_start_logs_no_warning(groups, tmp_path, database, databases):
    databases.server.execute(f"ALTER DATABASE {database.rpartition('/')[2]} SET synchronous_commit = on")
    with await asyncio.to_thread(Hosts, tmp_path, database) as hosts:
        for group in groups:
            for host in group:
                hosts.start(host)
            await wait_until(lambda: all("node started" in log for log in hosts.logs()))
        await wait_until(lambda: all("members=3" in log for log in hosts.logs()))
        output = await asyncio.to_thread(hosts.run, hosts.questions)
        logs = hosts.logs()

    assert all(word in output for word in ("127.0.0.11", "127.0.0.12", "127.0.0.13", "t1"))
    assert not re.findall(r".*\b(?:warn|warning|error)\b.*", "".join(logs), re.IGNORECASE)
    if len(groups) > 1:
        assert re.search(r"joined the cluster .* members=3", logs[1]), "it has warmed up from both peers"
