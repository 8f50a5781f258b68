"""Runs Go tests that use the package ``ringwardtest``, and watches the nodes that it starts."""

import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.eventually import wait_until
from tests.support.extended import if_extended
from tests.support.patience import PATIENCE_S
from tests.support.programs import RINGWARD, read_until
from tests.support.toolchains import GO, run

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

INTEGRATION = GO / "integration"
PASSING = "-test.skip=Fails|Ending"


class Machine:
    """A developer's folders, with a command ``ringward`` on PATH that records the id of each of its processes."""

    def __init__(self, root):
        self.home, self.temporary, self.programs = root / "home", root / "tmp", root / "bin"
        for folder in (self.home, self.temporary, self.programs):
            folder.mkdir()
        self._pids = root / "pids"
        self._pids.touch()
        self.install(RINGWARD)
        self.variables = dict.fromkeys(("TMPDIR", "XDG_STATE_HOME", "XDG_DATA_HOME"), str(self.temporary))
        self.variables["PATH"] = f"{self.programs}{os.pathsep}{os.environ['PATH']}"
        self.variables["TEST_RINGWARD_ADDRESS"] = ""

    def install(self, code):
        """Make ``ringward`` run this Python code."""
        program = self.programs / "ringward"
        command = shlex.join([sys.executable, "-c", code])
        program.write_text(f'#!/bin/sh\necho $$ >>{shlex.quote(str(self._pids))}\nexec {command} "$@"\n')
        program.chmod(0o755)

    def run(self, *command, check=True, **variables):
        return run(*command, cwd=self.home, env=self.variables | variables, check=check).stdout

    @contextmanager
    def started(self, *command):
        """Run a command in a process group of its own, as a shell does."""
        streams = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        with subprocess.Popen(command, cwd=self.home, env=self.variables, process_group=0, **streams) as process:
            try:
                yield process
            finally:
                process.kill()

    def nodes(self):
        return [int(pid) for pid in self._pids.read_text().split()]

    async def wait_until_clean(self):
        await wait_until(lambda: not any(map(is_running, self.nodes())))
        assert list(self.temporary.iterdir()) == []


def is_running(pid):
    """A zombie does not count: in a container, the first process may never collect it."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except FileNotFoundError, ProcessLookupError:
        return False


@pytest.fixture
def machine(tmp_path):
    return Machine(tmp_path)


@pytest.fixture(scope="module")
def tests(tmp_path_factory):
    """The compiled Go tests."""
    program = tmp_path_factory.mktemp("go") / "helper.test"
    run("go", "test", "-c", "-vet=off", "-tags=helper", "-o", program, "./helper", cwd=INTEGRATION)
    return program


@pytest.mark.extended
@pytest.mark.parametrize("race", ["-race=false", "-race"])
async def test_go_test_starts_one_node_for_each_package_and_leaves_nothing(machine, race):
    for name in ("go.mod", "go.sum"):
        shutil.copy(INTEGRATION / name, machine.home)
    machine.run("go", "mod", "edit", "-module=app", f"-replace=ringward={GO}")
    for package in ("one", "two"):
        shutil.copytree(INTEGRATION / "helper", machine.home / package)
    output = machine.run("go", "test", "-v", "-vet=off", "-tags=helper", "-count=2", race, "./...", PASSING)
    assert output.count("--- PASS: TestParallelTestsHaveTheirOwnTenants ") == 4
    assert "ringwardtest:" not in output
    assert len(machine.nodes()) == 2
    await machine.wait_until_clean()


@pytest.mark.parametrize("ending", [*if_extended("fail", "panic", "Ctrl-C"), "SIGKILL"])
async def test_the_node_ends_with_the_test_process(machine, tests, ending):
    with machine.started(tests, "-test.run=Ending") as process:
        read_until(process, "waiting")
        assert list(map(is_running, machine.nodes())) == [True]
        if ending == "SIGKILL":
            process.kill()
        elif ending == "Ctrl-C":
            os.killpg(process.pid, signal.SIGINT)
        else:
            process.stdin.write(ending)
            process.stdin.close()
        process.wait(PATIENCE_S)
    expected = {"fail": 1, "panic": 2, "Ctrl-C": -signal.SIGINT, "SIGKILL": -signal.SIGKILL}
    assert process.returncode == expected[ending]
    await machine.wait_until_clean()


@pytest.mark.extended
async def test_the_node_ends_after_a_timeout(machine, tests):
    with machine.started(tests, "-test.run=Ending", "-test.timeout=5s") as process:
        assert "test timed out" in process.stdout.read()
    await wait_until(machine.nodes)
    await machine.wait_until_clean()


async def test_a_node_that_is_still_starting_ends_with_the_test_process(machine, tests):
    with machine.started(tests, "-test.run=Ending"):
        await wait_until(machine.nodes)
    await machine.wait_until_clean()


@pytest.mark.extended
def test_a_node_that_exits_fails_the_later_tests(machine, tests):
    with machine.started(tests, "-test.run=Ending") as process:
        read_until(process, "waiting")
        os.kill(machine.nodes()[0], signal.SIGKILL)
        output, _ = process.communicate("outlive the node", timeout=PATIENCE_S)
    assert "ringward has exited during the tests (signal: killed); its log:" in output


def test_a_named_program_ignores_the_settings_of_the_developer(machine, tests):
    (machine.home / "config").mkdir()
    (machine.home / "config" / "config.yaml").write_text("no_such_key: 1\n")
    (machine.programs / "ringward").rename(machine.home / "server")
    settings = {"RINGWARD_AUTHN_ENABLED": "true", "PERMIFY_DATABASE_MAX_DATA_PER_WRITE": "none"}
    assert "--- PASS" in machine.run(tests, "-test.v", "-test.run=TestStart", TEST_PROGRAM="./server", **settings)
    assert len(machine.nodes()) == 1


def test_a_given_address_needs_no_program(machine, tests, secured_node):
    output = machine.run(tests, "-test.v", PASSING, TEST_NODE=secured_node.grpc, TEST_TOKEN="the-key-of-the-admin")
    assert f"node: {secured_node.grpc}" in output
    assert machine.nodes() == []


def test_the_variable_names_a_running_node(machine, tests, secured_node):
    variables = {"TEST_RINGWARD_ADDRESS": secured_node.grpc, "TEST_TOKEN": "the-key-of-the-admin"}
    assert f"node: {secured_node.grpc}" in machine.run(tests, "-test.v", "-test.run=Parallel", PATH="", **variables)


def test_the_config_overrides_the_variable(machine, tests, secured_node):
    variables = {"TEST_RINGWARD_ADDRESS": "ipv4:malformed", "TEST_TOKEN": "the-key-of-the-admin"}
    machine.run(tests, "-test.run=TestStart", TEST_NODE=secured_node.grpc, **variables)
    assert "./missing" in machine.run(tests, "-test.run=TestStart", check=False, TEST_PROGRAM="./missing", **variables)


def test_a_url_in_the_variable_is_left_to_typescript(machine, tests):
    output = machine.run(tests, "-test.v", "-test.run=TestStart", TEST_RINGWARD_ADDRESS="HTTP://127.0.0.1:1")
    assert "ignoring TEST_RINGWARD_ADDRESS" in output
    assert len(machine.nodes()) == 1


def test_mistakes_are_reported_at_the_line_of_the_test(machine, tests):
    output = machine.run(tests, "-test.run=Fails", check=False)
    messages = re.findall(r"(\w+\.go):\d+: ringwardtest: (.*)", output)
    assert [file for file, _ in messages] == ["helper_test.go"] * 7
    expected = [
        "cannot write Config.Schema: 2:36",
        "cannot write Config.Rows: 'document' has no relation 'veiwer'",
        '"user:a b"',
        "Config.Rows[1] and Config.Rows[2] give document:plan$public different",
        "Config.Rows[0] and Config.Rows[1001] give document:plan#viewer@user:ann different",
        "has no schema",
        "set only one of Config.Program",
    ]
    for (_, message), part in zip(messages, expected, strict=True):
        assert part in message


@pytest.mark.parametrize("variables", [{"PATH": ""}, {"TEST_PROGRAM": "./missing"}], ids=["on PATH", "named"])
def test_a_missing_program_is_reported(machine, tests, variables):
    assert "install the Ringward server" in machine.run(tests, "-test.run=TestStart", check=False, **variables)


@pytest.mark.extended
def test_a_failed_start_shows_the_log_in_each_test_and_is_not_repeated(machine, tests):
    """The limit of a schema's size is the one setting that reaches the node."""
    output = machine.run(
        tests, "-test.run=TestStart", "-test.count=2", check=False, RINGWARD_SERVICE_SCHEMA_MAX_SIZE="x"
    )
    assert len(re.findall(r"ringward did not start \(exit status \d+\); its log:", output)) == 2
    assert "RINGWARD_SERVICE_SCHEMA_MAX_SIZE" in output
    assert len(machine.nodes()) == 1
