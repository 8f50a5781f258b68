"""The program without the CEL library, as on Python 3.15, and without Unix, as on Windows."""

import shlex
from functools import partial

import pytest

from ringward.cli.serve_commands.serve import describe_interfaces
from tests.support.patience import PATIENCE_S
from tests.support.platforms import WITHOUT_CEL, WITHOUT_UNIX
from tests.support.programs import RINGWARD, ROOT, node, started

NO_CEL = "rules need the package cel-expr-python"
PLAIN = "// für alle\nentity user {} entity doc { relation owner @user }"
CONDITIONAL = """
definition user {}
caveat early(hour int) { hour < 9 }
definition doc { relation owner: user with early }
"""


@pytest.fixture
def run(tmp_path):
    (tmp_path / "drive.yaml").write_bytes((ROOT / "examples" / "drive.yaml").read_bytes())
    (tmp_path / "plain.perm").write_text(PLAIN, encoding="utf-8")
    (tmp_path / "caveat.zed").write_text(CONDITIONAL, encoding="utf-8")

    def run(code, command, *, exits=0, address=""):
        variables = {"PYTHONWARNDEFAULTENCODING": "1"} if code == WITHOUT_UNIX else {}
        words = [*shlex.split(command), *(["--address", address] if address else [])]
        with started(*words, home=tmp_path, code=code, environment=variables) as process:
            output = "".join(process.communicate(timeout=PATIENCE_S))
        assert "Traceback" not in output, output
        assert process.returncode == exits, f"{command}: {output}"
        return output

    return run


@pytest.mark.slow
def test_help_imports_every_command_without_unix_and_cel(run):
    assert "validate" in run(WITHOUT_UNIX.replace(RINGWARD, WITHOUT_CEL), "--help")


@pytest.mark.parametrize("host", ["", "0.0.0.0", "::"])
def test_a_node_on_every_interface_says_so(host):
    assert describe_interfaces(host).startswith("on every interface")


def test_a_node_on_one_address_names_it():
    assert describe_interfaces("127.0.0.1") == "on 127.0.0.1 only"


@pytest.mark.extended
def test_quickstart_leaves_out_the_rule_without_cel(run):
    output = run(WITHOUT_CEL, "quickstart --once")
    assert "all 18 sample questions are answered as expected" in output
    assert NO_CEL in output


@pytest.mark.extended
@pytest.mark.parametrize("command", ["validate", "coverage", "ast"])
def test_a_file_with_rules_is_unusable_without_cel(run, command):
    assert NO_CEL in run(WITHOUT_CEL, f"{command} drive.yaml", exits=2)


@pytest.mark.extended
def test_a_client_without_cel_asks_and_exports_but_imports_no_rules(run, tmp_path):
    with node(tmp_path) as (_, address):
        complete, lacking = (partial(run, code, address=address) for code in (RINGWARD, WITHOUT_CEL))
        complete("import drive.yaml")
        assert "ALLOWED" in lacking("explain document:budget view user:ben")
        lacking("export backup.jsonl")
        for command in ("import backup.jsonl", "import caveat.zed", "schema write drive.yaml"):
            assert NO_CEL in lacking(f"{command} --tenant new", exits=2)
        complete("schema read --tenant new", exits=2)
        complete("compare backup.jsonl")
        assert NO_CEL in lacking("schema write plain.perm", exits=2)  # it cannot name the rows that this orphans
        assert "does not compile" not in lacking("import backup.jsonl --dry-run", exits=2)


@pytest.mark.extended
def test_a_tenant_with_rules_stops_no_other_in_a_restore_without_cel(run, tmp_path):
    with node(tmp_path) as (_, address):
        complete, lacking = (partial(run, code, address=address) for code in (RINGWARD, WITHOUT_CEL))
        complete("import drive.yaml --tenant a")
        complete("schema write plain.perm --tenant b")
        complete("export backup --all-tenants")
        complete("tenant delete b --yes")
        assert "not completely restored: a\n" in lacking("import backup", exits=2)
        assert "owner" in complete("schema read --tenant b")


@pytest.mark.extended
def test_commands_read_files_without_unix(run):
    run(RINGWARD, "key create shop --role check --tenant t1 --file keys.yaml")
    for command in (
        "validate drive.yaml",
        "coverage drive.yaml",
        "ast plain.perm",
        "key list --file keys.yaml",
        "config",
    ):
        run(WITHOUT_UNIX, command)


@pytest.mark.extended
def test_commands_call_a_node_without_unix(run, tmp_path):
    with node(tmp_path) as (_, address):
        for command in (
            "import drive.yaml",
            "check document:budget view user:ben",
            "explain document:budget view user:ben",
            "schema diff drive.yaml",
            "export backup.jsonl",
            "import backup.jsonl --tenant new",
            "compare backup.jsonl",
            "history",
            "context set here",
        ):
            run(WITHOUT_UNIX, command, address=address)


@pytest.mark.extended
@pytest.mark.parametrize("command", ["serve", "quickstart", "local-cluster", "bench", "key revoke a --file keys.yaml"])
def test_commands_that_need_unix_say_what_to_use(run, command):
    assert "use WSL or the container image" in run(WITHOUT_UNIX, command, exits=1)
