"""``ringward bench load`` against a running node that encrypts and asks for a key."""

import signal

import pytest
import trustme
from click.testing import CliRunner

from ringward.bench.results import from_json
from ringward.bench.workloads.drive import DriveData
from ringward.cli.main import main
from tests.support.certificates import Files
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.programs import finished, node, read_until, started

KEY = "open-sesame-hush-hush"
SMALL = ("--tuples=3000", "--duration=0.5", "--warm-up=0.1", "--rate=100")


@pytest.fixture(scope="module")
def access(tmp_path_factory):
    """The options that reach the node."""
    files, ca = Files(tmp_path_factory.mktemp("certificates")), trustme.CA()
    files.write(ca.issue_cert("node.example.com"))
    ca.cert_pem.write_to_path(str(files.client_ca))
    encryption = ("--grpc-tls-enabled", f"--grpc-tls-cert-path={files.cert}", f"--grpc-tls-key-path={files.key}")
    keys = ("--authn-enabled", "--authn-method=preshared", f"--authn-preshared-keys={KEY}")
    with node(tmp_path_factory.mktemp("node"), *encryption, *keys) as (_, address):
        yield (f"--address={address}", f"--tls-ca={files.client_ca}", "--tls-name=node.example.com", "--token", KEY)


def run(*arguments, **options):
    return CliRunner().invoke(main, arguments, **options)


def is_gone(tenant, access):
    listed, schema = run("tenant", "list", *access), run("schema", "read", f"--tenant={tenant}", *access)
    return listed.exit_code == 0 and tenant not in listed.output and schema.exit_code != 0


@pytest.mark.extended
def test_load_reports_all_workloads_and_deletes_its_tenant(access, tmp_path):
    done = finished("bench", *access, *SMALL, "--tenant=whole", "-o", "out", home=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "p99, ms" in done.stdout
    results = (tmp_path / "out" / "results.json").read_text()
    rows = from_json(results).rows
    assert [row.workload for row in rows] == ["cached", "never-seen", "mixed"]
    assert all(row.samples[0].completed == row.samples[0].sent > 0 for row in rows)
    assert KEY not in results
    assert is_gone("whole", access)


@pytest.mark.extended
def test_interrupt_deletes_the_tenant(access, tmp_path):
    with started("bench", "load", *access, *SMALL, "--duration=3", "--tenant=cut", home=tmp_path) as process:
        read_until(process, "cached (")
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 130
    assert is_gone("cut", access)


@pytest.mark.extended
def test_created_tenant_is_refused_and_kept(access, tmp_path):
    assert run("tenant", "create", "created", *access).exit_code == 0
    done = finished("bench", "load", *access, *SMALL, "--tenant=created", home=tmp_path)
    assert (done.returncode, "tenant 'created' exists" in done.stderr) == (1, True), done.stderr
    assert "created" in run("tenant", "list", *access).output


@pytest.mark.extended
def test_tenant_with_only_a_schema_is_refused_and_kept(access, tmp_path):
    assert run("schema", "write", "-", "--tenant=implicit", *access, input="entity mine {}").exit_code == 0
    done = finished("bench", "load", *access, *SMALL, "--tenant=implicit", home=tmp_path)
    assert (done.returncode, "tenant 'implicit' exists" in done.stderr) == (1, True), done.stderr
    assert "entity mine" in run("schema", "read", "--tenant=implicit", *access).output


@pytest.mark.extended
def test_wrong_answers_fail_the_run(access, monkeypatch):
    monkeypatch.setattr(DriveData, "is_allowed", lambda *_: True)
    result = run("bench", "load", *access, *SMALL, "-w", "cached", "--tenant=wrong")
    assert (result.exit_code, "answers False" in result.output) == (1, True), result.output
    assert is_gone("wrong", access)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("words", "code", "text"),
    [
        ("--p50=30s", 0, "met: mixed"),
        ("--p50=30s -w cached --find-rate --max-rate=200", 0, "met at 200 a second"),
        ("--p99=30s -w cached", 2, "too few samples"),
        ("--p50=30s --token=wrong", 2, "cannot create tenant"),
        ("--token=wrong", 1, "cannot create tenant"),
    ],
)
def test_targets_decide_the_exit_code(access, monkeypatch, words, code, text):
    monkeypatch.setattr("ringward.bench.verdict._MAX_LAG_S", NEVER_S)
    result = run("bench", "load", *access, *SMALL, "--tenant=judged", *words.split())
    assert (result.exit_code, text in result.output) == (code, True), result.output
    assert is_gone("judged", access)


@pytest.mark.extended
def test_wrong_answers_miss_any_target(access, monkeypatch, tmp_path):
    monkeypatch.setattr(DriveData, "tuples", lambda _: iter(()))
    result = run("bench", "load", *access, *SMALL, "--p50=30s", f"--output={tmp_path}")
    assert (result.exit_code, "were wrong" in result.output) == (1, True), result.output
    assert "were wrong" in (tmp_path / "report.md").read_text()
