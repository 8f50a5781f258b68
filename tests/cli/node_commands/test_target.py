"""Flags, variables and saved contexts choose the node and the tenant in the same way for every command."""

from __future__ import annotations

import pytest

from ringward.cli.leading_options import WORDS_OF_OPTION
from ringward.cli.main import main
from ringward.cli.node_commands import command
from tests.cli.node_commands.attempts import CONNECTED, PROD, STAGING
from tests.support.commands import leaves

ALL_THREE = {"ADDRESS": STAGING, "TENANT": "test", "CONTEXT": "staging"}

# Every command is in one of these lists, with the arguments that it requires.
CHANGING = [
    "schema write f", "data apply", "data delete doc", "data write x", "data watch --to other", "import f",
    "reconcile db --repair", "erase user:zoe", "tenant create x", "tenant delete x", "bench load", "undo",
    "lease set 0", "cluster drain m", "sync run db", "sync reconcile db --repair",
]  # fmt: skip
READING = [
    "schema diff f", "schema list", "schema read", "schema write f --dry-run", "data count doc", "data read doc",
    "data token", "data watch", "data delete doc --dry-run", "check x", "lookup x", "filter x --column c", "explain x",
    "grants a:b#c",
    "replay f", "import f --dry-run", "export f", "compare f", "reconcile db", "sync reconcile db",
    "decisions", "history", "erase user:zoe --dry-run", "tenant list", "undo --dry-run", "lease show",
    "bench checks f", "shadow --host localhost --primary localhost:3",
    "cluster members", "cluster zones", "cluster status", "cluster owner t a:1 b c:1",
]  # fmt: skip
CALLING_NO_GIVEN_NODE = [
    "serve", "quickstart", "validate", "coverage", "ast", "schema format", "schema types", "lsp", "key create",
    "key list", "key revoke", "key rotate", "context delete", "context list", "context set", "context use",
    "migrate down", "migrate reset", "migrate status", "migrate up", "migrate wait", "repair datastore",
    "local-cluster", "bench application", "bench compare", "bench run", "config", "version", "completion",
    "sync install", "sync status", "sync uninstall",
]  # fmt: skip


@pytest.fixture
def saved(attempt):
    """The contexts prod, which is in use, and staging."""
    attempt(f"context set prod --address {PROD} --tenant live --token prod-key --tls")
    attempt(f"context set staging --address {STAGING} --tenant test --token staging-key")


def target(result):
    assert result.exit_code == CONNECTED, result.output
    return result.access.address, result.access.tenant, result.access.token


def test_every_command_is_classified():
    def names(lines):
        return {words for words, _ in leaves(main) for line in lines if tuple(line.split()[: len(words)]) == words}

    assert names([*CHANGING, *READING]) == {
        words for words, one in leaves(main) if isinstance(one, command.ClientCommand)
    }
    others = names([*CHANGING, *READING, *CALLING_NO_GIVEN_NODE, "health"])
    assert [words for words, _ in leaves(main) if words not in others] == []


@pytest.mark.parametrize("words", [*CHANGING, *READING, "health"])
def test_every_command_follows_the_variables(attempt, words):
    assert attempt(words, ADDRESS=STAGING).access.address == STAGING
    attempt(f"context set prod --address {PROD}")
    attempt(f"context set staging --address {STAGING}")
    for variables in ({"CONTEXT": "staging"}, ALL_THREE):
        result = attempt(words, **variables)
        assert (result.access.address, result.stderr) == (STAGING, "")
    assert attempt(f"--context prod {words}", **ALL_THREE).access.address == PROD
    assert attempt(f"--address=localhost:4 {words}", **ALL_THREE).access.address == "localhost:4"


@pytest.mark.usefixtures("saved")
@pytest.mark.parametrize("words", CHANGING)
def test_contradiction_stops_a_change_and_names_both(attempt, words):
    result = attempt(words, ADDRESS=STAGING)
    assert (result.exit_code, result.access) == (2, None)
    assert f"RINGWARD_ADDRESS is '{STAGING}', but the context in use, 'prod', has the address '{PROD}'" in result.stderr


@pytest.mark.usefixtures("saved")
@pytest.mark.parametrize("words", READING)
def test_contradiction_warns_a_reader_and_the_context_is_used(attempt, words):
    result = attempt(words, ADDRESS=STAGING, TENANT="test")
    assert result.access == attempt(words).access
    assert result.stderr.startswith(f"warning: RINGWARD_ADDRESS is '{STAGING}'")


@pytest.mark.usefixtures("saved")
@pytest.mark.parametrize(
    ("words", "variables", "expected"),
    [
        ("data delete doc", {"ADDRESS": "", "TENANT": " ", "CONTEXT": ""}, (PROD, "live", "prod-key")),
        ("data delete doc", {"ADDRESS": "dns:///LOCALHOST:1", "TENANT": "live"}, (PROD, "live", "prod-key")),
        ("data delete doc", {"ADDRESS": "127.0.0.1:1", "TOKEN": "own"}, (PROD, "live", "own")),
        ("data delete doc", ALL_THREE, (STAGING, "test", "staging-key")),
        ("data delete doc", {"CONTEXT": "staging", "TENANT": "other"}, (STAGING, "other", "staging-key")),
        ("data delete doc --context prod", {**ALL_THREE, "CONTEXT": "gone"}, (PROD, "live", "prod-key")),
        ("data delete doc --tenant x", {"TENANT": "test"}, (PROD, "x", "prod-key")),
        ("data delete doc --address localhost:4", ALL_THREE, ("localhost:4", "test", "")),
        ("data delete doc --address localhost:4 --tenant x", {"CONTEXT": "staging"}, ("localhost:4", "x", "")),
        ("data delete doc --address localhost:4 --context prod", ALL_THREE, ("localhost:4", "live", "prod-key")),
        ("schema write f --all-tenants", {"TENANT": "test"}, (PROD, "live", "prod-key")),
        ("schema write f --tenants x", {"TENANT": "test"}, (PROD, "live", "prod-key")),
        ("tenant delete x", {"TENANT": "test"}, (PROD, "t1", "prod-key")),
        ("erase user:zoe --nodes localhost:4", {"ADDRESS": STAGING}, (PROD, "live", "prod-key")),
        ("--tenant x data --context staging delete doc --tenant y", {}, (STAGING, "y", "staging-key")),
    ],
)
def test_precedence(attempt, words, variables, expected):
    result = attempt(words, **variables)
    assert (target(result), result.stderr) == (expected, "")


@pytest.mark.usefixtures("saved")
@pytest.mark.parametrize(
    ("variables", "error"),
    [
        ({"TENANT": "test"}, "RINGWARD_TENANT is 'test', but the context in use, 'prod', has the tenant 'live'"),
        ({"CONTEXT": "staging", "ADDRESS": PROD}, "the context of RINGWARD_CONTEXT, 'staging', has the address"),
        ({"CONTEXT": "stagin"}, "RINGWARD_CONTEXT: there is no context 'stagin'; did you mean 'staging'?"),
    ],
)
def test_other_contradictions_stop_a_change(attempt, variables, error):
    result = attempt("data delete doc", **variables)
    assert (result.exit_code, error in result.stderr) == (2, True), result.output


@pytest.mark.parametrize("selected", ["", "local"])
def test_address_from_the_environment_gets_no_saved_credentials_and_stays_encrypted(attempt, tmp_path, selected):
    (pem := tmp_path / "pem").write_text("pem")
    attempt(f"context set local --tenant acme --token key --tls-ca {pem} --tls-cert {pem} --tls-key {pem}")
    result = attempt("data delete doc", ADDRESS=STAGING, CONTEXT=selected)
    assert target(result) == (STAGING, "acme", "")
    access = result.access
    assert (access.is_encrypted, access.ca, access.certificate, access.key) == (True, b"pem", None, None)


def test_variables_do_not_apply_to_a_second_node(monkeypatch):
    for name, value in {**ALL_THREE, "TOKEN": "key"}.items():
        monkeypatch.setenv(f"RINGWARD_{name}", value)
    with command.connected_to(PROD) as node:
        assert (node.address, node.tenant, node.access.token) == (PROD, "t1", "")


@pytest.mark.usefixtures("saved")
def test_health_takes_tls_from_a_named_context_and_can_always_check_the_local_node(attempt, tmp_path):
    assert attempt("health", CONTEXT="prod").access.credentials is not None
    (file := tmp_path / "node.yaml").write_text("server: {host: localhost}")
    for words, variables in (("health", {}), ("health --address=", ALL_THREE), (f"health -c {file}", ALL_THREE)):
        assert attempt(words, **variables).access.address == "localhost:3478"


def test_health_finds_the_local_node_if_the_context_of_the_variable_has_no_address(attempt):
    attempt("context set bare --tenant live")
    assert attempt("health", CONTEXT="bare", GRPC_PORT="4000").access.address == "localhost:4000"
    assert attempt("health --context bare", GRPC_PORT="4000").access.address == "localhost:3478"


@pytest.mark.parametrize(
    ("words", "variables", "advice"),
    [
        ("tenant list --address http://localhost:3476", {}, "gRPC port: by default localhost:3478"),
        ("tenant list", {"ADDRESS": "https://ann:secret@[::1]/"}, "and --tls for encryption: by default [::1]:3478"),
        ("health --address http://localhost", {}, "gRPC port: by default localhost:3478"),
        ("cluster status --address http://localhost:3476", {}, "gRPC port: by default localhost:3478"),
        ("context set x --address http://localhost:3476", {}, "gRPC port: by default localhost:3478"),
    ],
)
def test_a_url_is_answered_with_the_port_that_is_meant(attempt, words, variables, advice):
    result = attempt(words, **variables)
    assert (result.access, advice in result.stderr, "secret" in result.stderr) == (None, True, False), result.output


@pytest.mark.usefixtures("saved")
def test_a_warning_says_when_an_address_drops_the_tenant_of_the_context_variable(attempt):
    result = attempt("erase user:zoe --address localhost:4", CONTEXT="staging")
    assert target(result) == ("localhost:4", "t1", "")
    assert "RINGWARD_CONTEXT is 'staging', but --address overrides it, so its tenant is not used" in result.stderr


@pytest.mark.usefixtures("saved")
def test_the_warning_of_a_reader_says_where_the_token_of_the_environment_goes(attempt):
    result = attempt("data read doc", ADDRESS=STAGING, TOKEN="own")
    assert target(result) == (PROD, "live", "own")
    assert "The context is used, and its node gets RINGWARD_TOKEN" in result.stderr


def test_an_empty_address_is_refused(attempt):
    result = attempt("data delete doc --address=")
    assert (result.access, result.exit_code, "the address is empty" in result.stderr) == (None, 2, True)


def test_all_connection_options_may_stand_before_the_command():
    options = command.ClientCommand("any").params
    assert {option.opts[0]: 1 if option.is_flag else 2 for option in options} == WORDS_OF_OPTION


@pytest.mark.parametrize(
    ("words", "code", "text"),
    [
        (f"--address {PROD} bench", CONNECTED, ""),
        (f"--address {PROD}", 2, "Missing command"),
        (f"--address {PROD} dat read", 2, "Did you mean 'data'?"),
        (f"--address {PROD} data", 2, "Commands:"),
        (f"--address {PROD} data --help", 0, "Commands:"),
        (f"--address {PROD} version", 2, "No such option"),
        (f"--address {PROD} -- data delete doc", 2, "No such option"),
        ("tenant list --tenant x", 2, "No such option"),
    ],
)
def test_an_option_before_the_command_is_never_dropped(attempt, words, code, text):
    result = attempt(words)
    assert (result.exit_code, text in result.output) == (code, True), result.output


@pytest.mark.slow
def test_variables_choose_where_data_is_deleted_and_the_prompt_says_so(run, address, monkeypatch):
    monkeypatch.setenv("RINGWARD_ADDRESS", address)
    for tenant in ("kept", "emptied"):
        monkeypatch.setenv("RINGWARD_TENANT", tenant)
        run("schema", "write", "-", stdin="entity user {} entity doc { relation owner @user }")
        run("data", "write", "doc:1#owner@user:ann")
    assert f"from tenant 'emptied' at {address}" in run("data", "delete", "doc:1").stderr
    assert run("data", "read", "doc").output == ""
    assert run("--tenant", "kept", "data", "read", "doc").output == "doc:1#owner@user:ann\n"


def test_tenant_variable_does_not_narrow_a_folder_in_silence(ringward, run, address, tmp_path, monkeypatch):
    ringward("export", str(tmp_path / "one.jsonl"))
    monkeypatch.setenv("RINGWARD_TENANT", "other")
    for name in ("compare", "import --dry-run"):
        assert "covers all tenants of the folder" in run(*name.split(), str(tmp_path), "--address", address).stderr
