"""Runs the commands of one page as a reader would: in one folder, with variables kept and nodes left running."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
from collections import defaultdict
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from ringward.tools.local.ports import free_port
from tests.support.forked_command import forked_ringward
from tests.support.page_steps import Command, File, matches
from tests.support.patience import PATIENCE_S
from tests.support.programs import ROOT, read_until

_PORT = re.compile(r"(localhost:|127\.0\.0\.1:|-port[ =])(\d+)")
_DEFAULT_PORTS = {"GRPC": "3478", "HTTP": "3476", "METRICS": "9464", "DISTRIBUTED": "5000", "PROFILER": "6060"}
_BASH = ("bash", "-a", "-e", "-o", "pipefail", "-c")


class Session(ExitStack):
    """A shell in a folder with the examples. Each port of the page, the defaults included, stands for a free one."""

    def __init__(self, folder: Path, variables: dict[str, str], *, timeout_s: float | None = PATIENCE_S) -> None:
        super().__init__()
        self._timeout_s = timeout_s
        self._folder = folder
        self._ports: dict[str, int] = defaultdict(free_port)
        self._nodes: dict[str, ExitStack] = defaultdict(lambda: self.enter_context(ExitStack()))
        programs = self.enter_context(TemporaryDirectory())
        self.enter_context(forked_ringward(Path(programs)))
        self._variables = {
            "PATH": os.pathsep.join([programs, str(Path(sys.executable).parent), os.environ["PATH"]]),
            "HOME": str(folder),
            "TZ": "UTC",
            "PYTHONUTF8": "1",
            "PYTHONPATH": str(ROOT / "sdk" / "python"),
            "RINGWARD_SERVER_HOST": "127.0.0.1",
            **{f"RINGWARD_{name}_PORT": str(self._ports[port]) for name, port in _DEFAULT_PORTS.items()},
            **variables,
        }
        shutil.copytree(ROOT / "examples", folder / "examples")
        context = "current-context: page\ncontexts: {page: {address: '127.0.0.1:3478'}}\n"
        self.do(File(".config/ringward/contexts.yaml", context))

    def do(self, step: Command | File) -> None:
        """Save the file, or run the command and assert that it does what the page says."""
        if isinstance(step, File):
            (self._folder / step.name).parent.mkdir(parents=True, exist_ok=True)
            (self._folder / step.name).write_text(self._with_free_ports(step.text), encoding="utf-8")
        elif step.script.startswith("ringward serve"):
            self._serve(step.script)
        elif step.script.startswith("uvicorn "):
            read_until(self._leave_running(step.script), "Uvicorn running")
        elif step.script.startswith("ringward sync run ") and "--once" not in step.script:
            self._leave_running(step.script)
        else:
            self._run(step)

    def _run(self, command: Command) -> None:
        script = f"trap 'env -0 > \"$HOME/.variables\"' EXIT\n{self._with_free_ports(command.script)}"
        with self._start(script) as process:
            try:
                output, _ = process.communicate(timeout=self._timeout_s)
            finally:
                _kill(process)
        variables = (self._folder / ".variables").read_text("utf-8").split("\0")[:-1]
        self._variables = dict(variable.split("=", 1) for variable in variables)
        report = f"{command.script}\nexit code {process.returncode}\n{output}"
        if command.shown is None:
            assert process.returncode == 0, report
        else:
            assert process.returncode in {0, 1}, report  # 1 is an answer: denied, rejected, different
            assert matches(self._with_free_ports(command.shown), output), f"{report}\nthe page shows\n{command.shown}"

    def _serve(self, script: str) -> None:
        """Start a node in place of the one on the same gRPC port, and wait until it serves."""
        port = re.search(r"--grpc-port[ =](\d+)", script)
        node = self._nodes[port[1] if port else "3478"]
        node.close()
        process = node.enter_context(self._start(f"exec {self._with_free_ports(script)}"))
        node.callback(_kill, process)
        read_until(process, "  gRPC  ")

    def _leave_running(self, script: str) -> subprocess.Popen[str]:
        """Start a program that is killed at the end of the session."""
        process = self.enter_context(self._start(f"exec {self._with_free_ports(script)}"))
        self.callback(_kill, process)
        return process

    def _start(self, script: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [*_BASH, script],
            cwd=self._folder,
            env=self._variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )

    def _with_free_ports(self, text: str) -> str:
        return _PORT.sub(lambda found: f"{found[1]}{self._ports[found[2]]}", text)


def toolchain_session(folder: Path, variables: dict[str, str]) -> Session:
    """A session with the user's package caches, proxies and certificates, and the clients as a new clone has them."""
    go_names = ["GOPATH", "GOCACHE", "GOENV"]
    checkout = folder.with_name(f"{folder.name}-checkout")
    shutil.copytree(ROOT / "sdk", checkout / "sdk", ignore=shutil.ignore_patterns("node_modules", "build", "dist"))
    (folder / "node_modules").mkdir()  # or npm would install into a project further up
    own = {
        "CHECKOUT": str(checkout),  # without the prefix RINGWARD_, which a node would take for a setting
        "npm_config_cache": str(Path.home() / ".npm"),
        "npm_config_userconfig": str(Path.home() / ".npmrc"),
        "npm_config_audit": "false",
        "npm_config_update_notifier": "false",
        **dict(zip(go_names, subprocess.check_output(["go", "env", *go_names], text=True).splitlines(), strict=True)),
        **{name: text for name, text in os.environ.items() if re.search(r"(?i)^(go|npm|java|maven)|cert|proxy", name)},
    }
    return Session(folder, own | variables, timeout_s=None)


def _kill(process: subprocess.Popen[str]) -> None:
    """Kill a shell and everything that it started."""
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
