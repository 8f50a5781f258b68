"""``ringward bench checks`` against a running node, with a key that may only check."""

import asyncio
import json
import signal
import time
from contextlib import closing, suppress
from unittest.mock import Mock

import pytest
import trustme
from click.testing import CliRunner

from ringward.bench.load.load import Schedule
from ringward.bench.results import from_json
from ringward.bench.systems.delay_proxy import run_proxy
from ringward.cli.main import main
from ringward.tools.local.ports import free_port
from tests.support.certificates import Files, issue
from tests.support.commands import SCHEMA
from tests.support.needs import if_native
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.programs import read_until, started
from tests.support.proxy import Proxy
from tests.support.running_node import running_node

KEY = "may-only-check-hush-hush"
ADMIN = "may-do-anything-hush-hush"
QUESTIONS = "document:plan#view@user:annabel\ndocument:other#view@user:annabel\n"
SHORT = ("--rate=100", "--duration=0.4", "--warm-up=0", f"--timeout={PATIENCE_S}s")
CALLS = len(list(Schedule(0.4, rate_per_s=100).starts_s()))
GENEROUS = f"--p50={PATIENCE_S}s"


def run(*words, stdin=None):
    return CliRunner().invoke(main, words, input=stdin)


def checks(*words, stdin=QUESTIONS):
    return run("bench", "checks", "-", *SHORT, f"--token={KEY}", *words, stdin=stdin)


def only_test(folder):
    return from_json((folder / "results.json").read_text()).load_tests[0]


@pytest.fixture(autouse=True)
def _busy_machine(monkeypatch):
    monkeypatch.setattr("ringward.bench.verdict._MAX_LAG_S", NEVER_S)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    home = tmp_path_factory.mktemp("node")
    keys = [
        {"name": role, "key": key, "roles": [role], "tenants": ["*"]}
        for role, key in (("check", KEY), ("admin", ADMIN))
    ]
    (home / "keys").write_text(json.dumps(keys))
    with running_node("--authn-enabled", "--authn-method=preshared", "--authn-keys-file=keys", home=home) as node:
        access = (f"--address={node.grpc}", f"--token={ADMIN}")
        assert run("schema", "write", "-", *access, stdin=SCHEMA).exit_code == 0
        assert run("data", "write", "document:plan#owner@user:annabel", *access).exit_code == 0
        yield node


class StallingProxy(Proxy):
    """Passes the first check. Holds the other answers until all calls have come, and then longer than any lag."""

    def __init__(self, address):
        super().__init__(address)
        self.calls = 0
        self.began_s = 0.0

    async def _pass_on(self, reader, writer):
        is_reply = writer.get_extra_info("sockname")[1] == self.port
        seen = b""
        with closing(writer), suppress(ConnectionError):
            while chunk := await reader.read(65_536):
                for _ in range((seen + chunk).count(b"annabel") - seen.count(b"annabel")):
                    self._count_call()
                seen += chunk
                if is_reply:
                    await self.passes.wait()
                writer.write(chunk)

    def _count_call(self):
        self.calls += 1
        if self.calls == 1:
            self.began_s = time.monotonic()
        elif self.calls == 2:
            self.passes.clear()
        elif self.calls == CALLS + 1:
            asyncio.get_running_loop().call_later(3 * (time.monotonic() - self.began_s), self.passes.set)


async def checks_as_process(*words, home, name="questions"):
    def finish():
        (home / name).write_text(QUESTIONS)
        with started("bench", "checks", name, *SHORT, "--token", KEY, "-o", ".", *words, home=home) as process:
            output = "".join(process.communicate(timeout=PATIENCE_S))
        return process.returncode, output

    return await asyncio.to_thread(finish)


@pytest.mark.extended
@pytest.mark.parametrize("is_rest", [False, True])
def test_met_targets_exit_with_0_and_all_repeats_and_answers_are_counted(node, is_rest):
    result = checks(f"--rest={node.rest}" if is_rest else f"--address={node.grpc}", GENEROUS)
    assert result.exit_code == 0, result.output
    # The first question was asked before the load.
    assert f"{CALLS} sent, {CALLS - 1} repeats, {CALLS} answered, {(CALLS + 1) // 2} allowed" in result.output


@pytest.mark.extended
def test_questions_that_the_run_does_not_reach_give_a_warning(node):
    result = checks(f"--address={node.grpc}", stdin="".join(f"document:{n}#view@user:annabel\n" for n in range(500)))
    assert f"only {CALLS} of the 500 different questions" in result.output


@pytest.mark.extended
def test_repeats_include_the_warm_up_and_other_generators(node):
    result = checks(f"--address={node.grpc}", "--warm-up=0.2", "--generators=2")
    assert (result.exit_code, f"{CALLS} sent, {CALLS} repeats" in result.output) == (0, True), result.output


@pytest.mark.extended
@pytest.mark.parametrize("option", ["--address=", "--rest=http://"])
async def test_a_stalled_server_exits_with_1_and_names_the_target(node, tmp_path, option):
    target = node.grpc if "address" in option else node.rest.removeprefix("http://")
    async with StallingProxy(target).running() as proxy:
        code, output = await checks_as_process(option + proxy.address, "--p50=30ms", home=tmp_path)
    assert (code, "missed p50" in output, "generator" in output) == (1, True, False), output


@pytest.mark.extended
async def test_a_known_delay_is_in_the_report_and_secrets_and_markup_are_not(node, tmp_path):
    port = free_port()
    async with run_proxy(port, int(node.grpc.rpartition(":")[2]), 0.2):
        words = (f"--address=127.0.0.1:{port}", "--p50=150ms", '--data={"pin": "hush"}')
        code, output = await checks_as_process(*words, home=tmp_path, name="<script>")
    assert code != 0, output
    assert only_test(tmp_path).trials[0].latency_ms["p50"] >= 200
    html = (tmp_path / "report.html").read_text()
    assert "p50 target, 150 ms" in html
    assert ("<script" in html, "&lt;script" in html) == (False, True)
    assert "hush" not in html + (tmp_path / "results.json").read_text() + (tmp_path / "report.md").read_text()


@pytest.mark.extended
@pytest.mark.parametrize(
    ("words", "stdin", "message"),
    [
        ("--rate=1000000 --duration=0.1", QUESTIONS, "generator fell behind"),
        ("--p99=1s", QUESTIONS, "too few samples"),
        ("--token=wrong", QUESTIONS, "UNAUTHENTICATED"),
        ("--tenant=empty", QUESTIONS, "answers no check of tenant 'empty'"),
        ("--node=127.0.0.1:{port}", QUESTIONS, "UNAVAILABLE"),
        ("-o {tmp}/file/report", QUESTIONS, "Not a directory"),
        ("", "document:a#typo@user:ann\n" * 8 + QUESTIONS, "because of their question"),
        ("", "rubbish", "standard input:1"),
    ],
)
def test_what_prevents_a_measurement_exits_with_2(node, tmp_path, words, stdin, message):
    (tmp_path / "file").touch()
    result = checks(
        f"--address={node.grpc}", GENEROUS, *words.format(port=free_port(), tmp=tmp_path).split(), stdin=stdin
    )
    assert (result.exit_code, message in result.output, "missed" in result.output) == (2, True, False), result.output


@pytest.mark.slow
def test_a_crash_is_no_missed_target(node, monkeypatch):
    monkeypatch.setattr("ringward.bench.trials.TrialRunner.run", Mock(side_effect=MemoryError))
    assert checks(f"--address={node.grpc}").exit_code == 2


@pytest.mark.extended
def test_an_interrupted_search_reports_its_trials_without_a_verdict(node, tmp_path):
    (tmp_path / "questions").write_text(QUESTIONS)
    words = (f"--address={node.grpc}", f"--token={KEY}", GENEROUS, "--find-rate", "--warm-up=2", "-o", ".")
    with started("bench", "checks", "questions", *SHORT, *words, home=tmp_path) as process:
        read_until(process, "answered")
        process.send_signal(signal.SIGINT)
        _, errors = process.communicate(timeout=PATIENCE_S)
    assert (process.returncode, "Traceback" in errors) == (130, False), errors
    assert (only_test(tmp_path).verdict, only_test(tmp_path).highest_rate_per_s) == ("no verdict", None)


@pytest.mark.extended
def test_rest_verifies_the_node_and_shows_a_certificate(tmp_path):
    files, ca = Files(tmp_path), trustme.CA()
    files.write(issue(ca))
    ca.cert_pem.write_to_path(str(files.client_ca))
    tls = {"enabled": True, "cert": str(files.cert), "key": str(files.key), "client_ca": str(files.client_ca)}
    settings = {"server": {"http": {"tls": tls}}, "authn": {"enabled": False}}  # gRPC stays open
    (tmp_path / "node.yaml").write_text(json.dumps(settings))
    with running_node("--config=node.yaml", home=tmp_path) as node:
        run("schema", "write", "-", f"--address={node.grpc}", stdin=SCHEMA)
        own = (f"--rest={node.rest}", GENEROUS, f"--tls-cert={files.cert}", f"--tls-key={files.key}")
        trust = f"--tls-ca={files.client_ca}"
        assert [checks(*own, *more).exit_code for more in ([trust], [], [trust, "--tls-name=other"])] == [0, 2, 2]


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("--p99=30", "with units"),
        ("--p99=0", "above 0"),
        ("--rate=nan", "must be a number"),
        ("--find-rate", "needs a target"),
        ("--max-rate=5", "needs --find-rate"),
        ("--find-rate --p99=1s --max-rate=5", "is above --max-rate"),
        ("--p99=1h", "no shorter than the targets"),
        ("--rate=9999 --duration=3600", "a trial may have"),
        ("--rest=http://ann:hush@{address}", "without user"),
        ("--rest=http://{address} --tls", "use https"),
        ("--rest=http://{address} --node={address}", "excludes"),
    ],
)
def test_options_that_do_not_fit_are_refused(monkeypatch, words, message):
    address = f"127.0.0.1:{free_port()}"
    monkeypatch.setenv("RINGWARD_ADDRESS", address)
    result = checks(*words.format(address=address).split())
    assert (result.exit_code, message in result.output, "hush" in result.output) == (2, True, False), result.output


def test_a_saved_key_goes_to_no_other_host(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    assert run("context", "set", "saved", f"--address=127.0.0.2:{free_port()}", f"--token={KEY}").exit_code == 0
    assert run("context", "use", "saved").exit_code == 0
    result = run("bench", "checks", "-", f"--rest=http://127.0.0.1:{free_port()}")
    assert "give --context" in result.output


@pytest.mark.extended
@pytest.mark.parametrize("transport", [if_native("native"), "grpcio"])
def test_no_call_fails_when_connections_reach_their_age(tmp_path, transport):
    with running_node("--server-max-connection-age=1s", f"--grpc-transport={transport}", home=tmp_path) as node:
        assert run("schema", "write", "-", f"--address={node.grpc}", stdin=SCHEMA).exit_code == 0
        result = checks(f"--address={node.grpc}", "--rate=2000", "--duration=4", f"--output={tmp_path}")
    # A busy machine may not keep this rate, which is high so that calls are under way at each GOAWAY.
    assert only_test(tmp_path).trials[0].answered
    assert "UNAVAILABLE" not in result.output


@pytest.mark.extended
@pytest.mark.parametrize("form", ["dns:///{0}", "dns:{0}", "ipv4:{0}", "ipv4:{0},{0}"])
def test_it_takes_the_addresses_that_check_takes(node, form):
    address = form.format(node.grpc)
    assert run("check", QUESTIONS.split(maxsplit=1)[0], f"--address={address}", f"--token={KEY}").exit_code == 0
    for nodes in ([f"--address={address}"], [f"--address={node.grpc}", f"--node={address}"]):
        result = checks(*nodes)
        assert result.exit_code == 0, result.output
