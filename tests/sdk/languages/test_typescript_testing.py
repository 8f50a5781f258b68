"""Runs the TypeScript client's test helper under node:test, Vitest and Jest, with real nodes."""

import os
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.eventually import wait_until
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.toolchains import TYPESCRIPT, run
from tests.support.typescript_projects import TSC, application, integrations, save_from_reference

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

FILES = 4
TESTS = FILES * 5
COMPLAINTS = "did not exit", "failed to exit", "open handle", "close timed out"
HELPER = "ringward-client/testing"
VITEST = f"node_modules/vitest/vitest.mjs run --maxWorkers=2 --testTimeout={NEVER_S * 1000}"
JEST = f"node_modules/jest/bin/jest.js --testTimeout={NEVER_S * 1000}"
RUNNERS = {
    "node": "run-tests.mjs",
    "vitest-forks": f"{VITEST} --pool=forks",
    "vitest-threads": f"{VITEST} --pool=threads",
    "jest-workers": f"{JEST} --maxWorkers=2",
    "jest-serial": f"{JEST} --runInBand --detectOpenHandles",
}
TEST_FILES = {
    "node": ("cjs", f'require("./cases.cjs")(require("node:test"), require("{HELPER}").newTenant);'),
    "jest": ("cjs", f'require("./cases.cjs")(test.concurrent, require("{HELPER}").newTenant);'),
    "vitest": (
        "mjs",
        f"""import {{ test }} from "vitest"; import {{ newTenant }} from "{HELPER}"; import define from "./cases.cjs";
        define(test.concurrent, newTenant);""",
    ),
}


class Developer:
    """A project's folder with settings that would break a node, and a command ``ringward`` that records its starts."""

    def __init__(self, folder):
        self.folder = folder
        self.program = folder / ".venv" / "bin" / "ringward"
        self.scratch = folder / "scratch"
        self.scratch.mkdir()
        script(self.program, f'echo $$ >> "{folder}/pids"; exec "{sys.executable}" -m ringward "$@"')
        (folder / "pids").touch()
        (folder / "config").mkdir()
        (folder / "config" / "config.yaml").write_text("no_such_setting: 1")
        self.variables = {
            "PATH": f"{self.program.parent}{os.pathsep}{os.environ['PATH']}",
            "RINGWARD_AUTHN_ENABLED": "true",
            "PERMIFY_HTTP_ENABLED": "false",
            "TEST_RINGWARD_ADDRESS": "",
            "NO_COLOR": "1",
        } | dict.fromkeys(["TMPDIR", "XDG_STATE_HOME", "XDG_DATA_HOME"], str(self.scratch))

    @property
    def pids(self):
        return (self.folder / "pids").read_text().split()

    def has_no_node(self):
        return not any(is_running(pid) for pid in self.pids)

    def run(self, command, **variables):
        return run("node", *command.split(), cwd=self.folder, env=self.variables | variables).stdout


def is_running(pid):
    """A zombie counts as ended, since a container may have no process that reaps it."""
    with suppress(FileNotFoundError, ProcessLookupError):
        return "State:\tZ" not in Path(f"/proc/{pid}/status").read_text()
    return False


def script(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


def suite(runner, folder, *, packed, setup=HELPER):
    """A project with several test files, set up as the reference says."""
    kind = runner.partition("-")[0]
    if kind == "node":
        application(folder, packed=packed, tests=TYPESCRIPT / "test")
        for each in folder.glob("*.test.*"):
            each.unlink()
        shutil.copy(TYPESCRIPT / "test" / "integrations" / "cases.cjs", folder)
        save_from_reference("run-tests.mjs", folder)
    else:
        integrations(folder, packed=packed)
        (folder / "vitest.config.js").write_text(f'export default {{ test: {{ globalSetup: "{setup}" }} }};')
        (folder / "jest.config.js").write_text(f'export default {{ globalSetup: "{setup}" }};')
    extension, text = TEST_FILES[kind]
    for number in range(FILES):
        (folder / f"{number}.test.{extension}").write_text(text)
    return Developer(folder)


@pytest.mark.extended
async def test_tenants_types_and_errors(packed, tmp_path):
    developer = Developer(application(tmp_path, packed=packed, tests=TYPESCRIPT / "test"))
    script(tmp_path / "failing", "echo out of memory >&2; exit 3")
    run(*TSC, "testing.test.ts", cwd=tmp_path)
    assert "# fail 0" in developer.run("--test-reporter=tap testing.test.js", PROGRAM=str(developer.program))
    assert len(developer.pids) == 2
    await wait_until(developer.has_no_node)
    assert not list(developer.scratch.iterdir())


@pytest.mark.extended
@pytest.mark.parametrize("ending", ["success", "SIGKILL", "failure", "SIGINT"])
@pytest.mark.parametrize("runner", RUNNERS)
async def test_all_files_share_one_node_that_ends_with_the_run(packed, tmp_path, runner, ending):
    developer = suite(runner, tmp_path, packed=packed)
    command = ["node", *RUNNERS[runner].split()]
    variables = os.environ | developer.variables | {"ENDING": ending}
    with (tmp_path / "log").open("w") as log:
        streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
        process = subprocess.Popen(command, cwd=tmp_path, env=variables, start_new_session=True, **streams)  # noqa: ASYNC220
    try:
        await wait_until(lambda: (tmp_path / "hanging").exists() or process.poll() is not None)
        if ending == "SIGINT":
            os.killpg(process.pid, signal.SIGINT)  # as a terminal does
        if ending == "SIGKILL":
            process.kill()
        code = process.wait(PATIENCE_S)
        await wait_until(developer.has_no_node)
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)  # the workers of a killed runner
        process.wait()
    output = (tmp_path / "log").read_text()
    assert (code == 0) == (ending == "success"), output
    assert ("planned failure" in output) == (ending == "failure"), output
    assert (tmp_path / "hanging").exists() == ending.startswith("SIG"), output
    if not ending.startswith("SIG"):
        assert not [each for each in COMPLAINTS if each in output], output
    assert len(developer.pids) == 1


@pytest.mark.extended
async def test_a_node_ends_if_its_parent_is_killed_while_it_starts(packed, tmp_path):
    developer = suite("node", tmp_path, packed=packed)
    variables = os.environ | developer.variables
    with subprocess.Popen(["node", "run-tests.mjs"], cwd=tmp_path, env=variables) as process:  # noqa: ASYNC220
        await wait_until(lambda: bool(developer.pids))
        process.kill()
    await wait_until(developer.has_no_node)
    assert not list(developer.scratch.iterdir())


@pytest.mark.extended
@pytest.mark.parametrize("runner", ["vitest-threads", "jest-workers"])
def test_a_program_that_is_not_on_the_path(packed, tmp_path, runner):
    developer = suite(runner, tmp_path, packed=packed, setup="./setup.mjs")
    save_from_reference("setup.mjs", tmp_path)
    assert f"{TESTS} passed" in developer.run(RUNNERS[runner], PATH=os.environ["PATH"])
    assert len(developer.pids) == 1


@pytest.mark.extended
def test_a_given_address_starts_no_node(packed, node, tmp_path):
    developer = suite("node", tmp_path, packed=packed)
    assert f"pass {TESTS}" in developer.run(RUNNERS["node"], TEST_RINGWARD_ADDRESS=node.http)
    assert not developer.pids
