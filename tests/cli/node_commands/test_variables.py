"""Every connection option has a variable, which never weakens a context, and unknown variables are named."""

import json

import pytest

from ringward.cli.demo_commands import quickstart
from ringward.cli.leading_options import WORDS_OF_OPTION
from ringward.cli.node_commands import command
from ringward.config.sources import TARGET_VARIABLES, from_environment
from tests.cli.node_commands.attempts import CONNECTED, PROD, STAGING


@pytest.fixture
def files(tmp_path, monkeypatch):
    """Files in the working directory, each with its name as content."""
    monkeypatch.chdir(tmp_path)
    for name in ("ca", "cert", "key", "saved"):
        (tmp_path / name).write_text(name)
    (tmp_path / "empty").touch()
    return {"TLS_CA": "ca", "TLS_CERT": "cert", "TLS_KEY": "key", "TLS_NAME": "node"}


def tls(result):
    access = result.access
    return access.is_encrypted, access.ca, access.certificate, access.key, access.server_name


def test_every_connection_option_has_a_variable_that_nodes_ignore():
    names = {f"RINGWARD_{flag[2:].upper().replace('-', '_')}" for flag in WORDS_OF_OPTION}
    assert names == {*TARGET_VARIABLES.values(), "RINGWARD_TOKEN"}
    readings = from_environment(dict.fromkeys(names, "x"))
    assert (readings.given, readings.problems, readings.warnings) == ({}, [], [])


@pytest.mark.parametrize("words", ["", f"--address {STAGING}", "--context plain"])
def test_variables_work_as_their_options(attempt, files, words):
    attempt(f"context set plain --address {PROD}")
    assert attempt(f"data read {words}", TLS="true").access.is_encrypted
    result = attempt(f"data read {words}", **files, TIMEOUT="2m")
    assert (tls(result), result.access.timeout_s, result.stderr) == ((True, b"ca", b"cert", b"key", "node"), 120, "")


@pytest.mark.parametrize("text", ["", " ", "false", "0"])
def test_tls_can_be_off(attempt, text):
    result = attempt("data read", TLS=text, TLS_CA="", TIMEOUT="")
    assert (result.access.is_encrypted, result.stderr) == (False, "")


def test_options_override_variables_even_invalid_ones(attempt, files):
    result = attempt("data read --tls --tls-ca saved --timeout 1s", **{**files, "TLS_CA": "gone"}, TLS="x", TIMEOUT="x")
    assert (result.access.ca, result.access.timeout_s, result.stderr) == (b"saved", 1, "")


@pytest.mark.usefixtures("files")
@pytest.mark.parametrize("saved", ["--tls", "--tls-ca saved --tls-name prod", "--tls-cert saved --tls-key saved"])
@pytest.mark.parametrize("variable", [{"TLS": "false"}, {"TLS_CA": "ca"}, {"TLS_NAME": "node"}])
def test_variables_never_weaken_a_context(attempt, saved, variable):
    attempt(f"context set prod --address {PROD} {saved}")
    result = attempt("data delete doc", **variable)
    assert tls(result) == tls(attempt("data delete doc"))
    assert result.stderr.startswith(f"warning: RINGWARD_{next(iter(variable))} is ignored")


def test_variables_add_a_client_certificate_to_a_context_but_replace_none(attempt, files):
    attempt(f"context set prod --address {PROD} --tls-ca ca --tls-name node")
    result = attempt("data read", **files)
    assert (tls(result), result.stderr) == ((True, b"ca", b"cert", b"key", "node"), "")
    attempt("context set prod --tls-cert saved --tls-key saved")
    result = attempt("data read", **files)
    assert tls(result) == (True, b"ca", b"saved", b"saved", "node")
    assert "RINGWARD_TLS_CERT is ignored" in result.stderr


@pytest.mark.usefixtures("files")
@pytest.mark.parametrize("words", ["data read", f"health --address {PROD}"])
@pytest.mark.parametrize(
    ("variables", "error"),
    [
        ({"TLS": "required"}, "RINGWARD_TLS: expected true or false, got 'required'"),
        ({"TLS_CA": "gone"}, "RINGWARD_TLS_CA: cannot read 'gone': no such file"),
        ({"TLS_CERT": "cert"}, "go together"),
        ({"TLS_CERT": "cert", "TLS_KEY": "-----BEGIN secret"}, "RINGWARD_TLS_KEY: cannot read the file that it names"),
    ],
)
def test_an_invalid_tls_variable_is_refused(attempt, words, variables, error):
    result = attempt(words, **variables)
    assert (result.exit_code, error in result.stderr, "secret" in result.stderr) == (2, True, False), result.output


@pytest.mark.usefixtures("files")
def test_an_empty_ca_file_does_not_turn_encryption_off(attempt):
    for result in (attempt("data read --tls-ca empty"), attempt("data read", TLS_CA="empty")):
        assert (result.exit_code, "empty is empty" in result.stderr) == (2, True), result.output


def test_an_invalid_timeout_only_warns(attempt):
    result = attempt("data read", TIMEOUT="30")
    assert (result.access.timeout_s, "RINGWARD_TIMEOUT is ignored" in result.stderr) == (30, True)


def test_variables_do_not_apply_to_a_second_node(attempt, files, monkeypatch):
    attempt(f"context set other --address {PROD}")
    monkeypatch.setattr(command, "connected", lambda access: pytest.fail(repr(access)))
    for name, value in {**files, "TLS": "true", "TIMEOUT": "1s"}.items():
        monkeypatch.setenv(f"RINGWARD_{name}", value)
    for name in (PROD, "other"):
        with (
            pytest.raises(pytest.fail.Exception, match=r"is_encrypted=False.*timeout_s=30"),
            command.connected_to(name),
        ):
            pass


def test_erase_sends_no_token_unencrypted_to_listed_nodes(attempt):
    assert attempt(f"erase user:zoe --nodes {PROD}", TLS="true", TOKEN="key").access.is_encrypted


def test_health_follows_the_variables_except_for_the_local_node(attempt):
    assert attempt("health", ADDRESS=PROD, TLS="true").access.credentials is not None
    result = attempt("health --address=", ADDRESS=PROD, TLS="x", TIMEOUT="x")
    assert (result.access.credentials, result.stderr) == (None, "")
    result = attempt("health", TLS="true")
    assert (result.access.credentials, "RINGWARD_TLS is ignored" in result.stderr) == (None, True)


@pytest.mark.parametrize("words", ["data delete doc:1", "data read"])
@pytest.mark.parametrize(
    ("variable", "meant"),
    [("TENANT_ID", "TENANT"), ("DEFAULT_TENANT", "TENANT"), ("ADRESS", "ADDRESS"), ("CONTEX", "CONTEXT")],
)
def test_a_command_stops_if_it_would_ignore_a_variable_for_its_target(attempt, words, variable, meant):
    result = attempt(words, **{variable: "stage"})
    assert result.exit_code == 2
    assert f"RINGWARD_{variable} would be ignored; rename it to RINGWARD_{meant}, or choose with" in result.stderr


@pytest.mark.parametrize(("tenant", "code"), [("stage", CONNECTED), ("other", 2)])
def test_a_misnamed_variable_may_repeat_the_real_one(attempt, tenant, code):
    assert attempt("data delete doc:1", TENANT_ID="stage", TENANT=tenant, TEST="1").exit_code == code


@pytest.mark.parametrize("words", ["data delete doc --tenant t2", "tenant list", "health", "context list", "version"])
def test_an_unknown_variable_is_named_with_the_nearest(attempt, words):
    result = attempt(words, TENANT_ID="stage")
    assert result.stderr == "warning: RINGWARD_TENANT_ID: unknown environment variable; did you mean RINGWARD_TENANT?\n"
    assert result.exit_code in (0, CONNECTED)


def test_variables_of_nodes_the_build_and_kubernetes_cause_no_warning(attempt):
    links = {"PORT": "tcp://10.0.0.1:3478", "SERVICE_HOST": "10.0.0.1", "TLS_PORT_443_TCP_ADDR": "10.0.0.1"}
    assert attempt("data read", **links, DATABASE_URI="x", NATIVE="0", TAG="local", UNSET="").stderr == ""


def test_the_warning_spoils_no_output_and_is_not_repeated_as_an_error(attempt):
    assert json.loads(attempt("context list --json", ADRESS="x").stdout) == []
    assert attempt("completion bash", ADRESS="x").stderr == ""
    assert attempt("config", ADRESS="x").stderr.count("did you mean RINGWARD_ADDRESS?") == 1


def test_quickstart_names_the_settings_that_it_ignores(attempt, monkeypatch):
    monkeypatch.setattr(quickstart, "start_logs", lambda *_, **__: None)
    monkeypatch.setattr(quickstart, "run_until_signal", lambda _: None)
    assert "RINGWARD_GRPC_PORT" in attempt("quickstart", GRPC_PORT="4000").stderr
