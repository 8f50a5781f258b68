"""Commands say when a snap token, an option, a pattern or a saved key has no effect."""

import json

import pytest

from ringward.cli.node_commands.contexts import contexts_file
from tests.cli.node_commands.attempts import PROD
from tests.support.programs import node

REPLACED = "did not use the snap token"
OWNER = "document:plan#owner@user:kim"
PERMIFY_TOKEN = "gp/twGSvLBc="


@pytest.fixture
def outdated(ringward):
    """A token at which Kim owns the plan. It is replaced, since a temporary grant has been deleted."""
    ringward("data", "write", "document:memo#owner@user:ann", "--for", "1h")
    token = json.loads(ringward("data", "write", OWNER, "--json").stdout)["snap_token"]
    assert ringward("check", OWNER, "--at", token).stderr == ""
    ringward("data", "delete", OWNER, "document:memo#owner@user:ann")
    return token


def test_check_reports_a_replaced_token_once_and_in_json(ringward, outdated):
    result = ringward("check", OWNER, OWNER, "--at", outdated, "--json", code=1)
    assert result.stderr.count(REPLACED) == 1
    assert json.loads(result.stdout) == [{"question": OWNER, "result": "denied", "snap_token_replaced": True}] * 2
    assert json.loads(ringward("check", OWNER, "--json", code=1).stdout) == [{"question": OWNER, "result": "denied"}]


@pytest.mark.parametrize("question", ["document#view@user:kim", "document:plan#view@user", "user:kim document:plan"])
def test_lookups_report_a_replaced_token(ringward, outdated, question):
    ringward("data", "write", "document:plan$size|integer:1")
    result = ringward("lookup", *question.split(), "--at", outdated, "--json")
    assert (json.loads(result.stdout), result.stderr.count(REPLACED)) == ([], 1)
    result = ringward("lookup", *question.split(), "--at", outdated, "-o", "json-object")
    assert json.loads(result.stdout) == {"results": [], "snap_token_replaced": True}


def test_reads_show_the_state_of_an_outdated_token(ringward, outdated):
    result = ringward("data", "read", "document:plan", "--at", outdated, "-o", "json-object")
    value = json.loads(result.stdout)
    assert (len(value["results"]), value["snap_token_replaced"], result.stderr) == (1, False, "")
    assert ringward("explain", OWNER, "--at", outdated).stderr == ""


@pytest.mark.parametrize(
    "words", ["data read -o json-object", "data count --json", "filter document#owner@user:kim --json"]
)
def test_a_token_of_permify_is_reported_as_replaced(ringward, words):
    result = ringward(*words.split(), "--at", PERMIFY_TOKEN)
    assert ('"snap_token_replaced": true' in result.stdout, result.stderr.count(REPLACED)) == (True, 1)


def test_filter_says_that_it_always_uses_the_newest_state(ringward):
    token = ringward("data", "token").stdout.strip()
    ringward("data", "write", OWNER)
    result = ringward("filter", "document#owner@user:kim", "--at", token)
    assert (result.stdout, "always shows the newest state" in result.stderr) == ("id in [plan]\n", True)


def test_a_stale_answer_is_reported(run, tmp_path):
    with node(tmp_path, "--service-max-staleness=1h") as (_, address):
        run("schema", "write", "-", "--address", address, stdin="entity user { relation friend @user }")
        results = [run("check", "user:a#friend@user:b", "--address", address) for _ in range(2)]
    assert (results[1].exit_code, "gave a stale answer" in results[1].stderr) == (1, True)


@pytest.mark.parametrize(
    "words",
    [
        "data read document:acme-%",
        "data read document:acme-1 document:acme-% --json",
        "data read document:*",
        "data read document --id-prefix acme-%",
        "data read document:acme-% --relation owner",
        "data count document:acme-%",
        "data count document --id-prefix acme-%",
        "data count document#owner@user:a%",
        "data delete document:acme-%",
        "data delete document:acme-% --dry-run",
        "data delete document:acme-1 document:acme-%",
        "data apply --delete document:acme-1 --delete document:acme-%",
        "data apply --forbid document:acme-% --write document:b#owner@user:ann",
        "history document:acme-%",
        "history --subject user:a% --json",
        "history --caller a*",
        "erase user:a% --dry-run",
        "lookup document:acme-%#owner@user",
    ],
)
def test_a_wildcard_that_finds_nothing_is_explained(ringward, words):
    ringward("data", "write", "document:acme-1#owner@user:ann")
    assert ringward(*words.split()).stderr.count("matches only itself") == 1


@pytest.mark.parametrize(
    "words",
    [
        "data read document:acme-*",
        "data count document:acme-*",
        "data delete document:acme-*",
        "history document:acme-*",
    ],
)
def test_a_wildcard_that_is_refused_is_explained(ringward, words):
    assert "matches only itself" in ringward(*words.split(), code=2).stderr


@pytest.mark.parametrize("option", ["--type=doc*", "--relation=own%"])
def test_a_wildcard_in_the_filter_of_a_watch_is_explained(run, option):
    assert "matches only itself" in run("data", "watch", option, "--address", PROD).stderr


def test_a_failed_precondition_with_a_wildcard_is_explained(ringward):
    assert "matches only itself" in ringward("data", "apply", "--require", "document:acme-%", code=1).stderr


@pytest.mark.parametrize("words", ["data read", "data count", "history", "data delete document:other"])
def test_an_id_with_a_percent_sign_that_exists_causes_no_warning(ringward, words):
    ringward("data", "write", "document:a%20b#owner@user:ann")
    assert "matches only itself" not in ringward(*words.split(), "document:a%20b").stderr


@pytest.mark.parametrize(
    ("words", "warning"),
    [
        ("history --written --deleted", "only the last of --written and --deleted counts"),
        ("decisions --denied --failed", "only the last of --denied and --failed counts"),
        ("history --entity a --entity b", "only the last --entity counts"),
        ("history --entity=", "--entity is empty, so it is ignored"),
        ("check a:1#b@c:1 --at=", "--at is empty, so it is ignored"),
        ("data delete doc --context=", "--context is empty, so it is ignored"),
        (f"health --address {PROD} --config f", "--config is ignored"),
    ],
)
def test_options_without_effect_are_named_before_connecting(attempt, words, warning):
    assert f"warning: {warning}" in attempt(words).stderr


def test_options_that_may_be_repeated_or_empty_cause_no_warning(attempt):
    assert attempt("history --kind schema --kind bundle --written --written --token= -o text -o json").stderr == ""


@pytest.mark.parametrize(
    ("words", "option"),
    [
        ("decisions show 1 --denied", "--denied"),
        ("erase user:zoe --dry-run --nodes localhost:2", "--address"),
        ("export {folder} --all-tenants", "--tenant"),
        ("export {folder}/a.yaml --bundle b", "--bundle"),
        ("compare {folder} --all-tenants", "--tenant"),
        ("schema write - --examples 3", "--examples"),
        ("reconcile {folder}/db --max-deletions 3", "--max-deletions"),
    ],
)
def test_options_that_another_makes_void_are_named(run, tmp_path, words, option):
    words = f"{words} --address {PROD} --tenant t".format(folder=tmp_path)
    assert f"warning: {option} is ignored" in run(*words.split(), stdin="entity user {}").stderr


def test_the_tenant_of_a_second_context_is_not_dropped_in_silence(run):
    run("context", "set", "other", "--address", PROD, "--tenant", "acme")
    result = run("compare", "--source", "other", "--address", PROD)
    assert "the tenant 'acme' of the context 'other' is ignored" in result.stderr


def save(text):
    contexts_file().parent.mkdir(parents=True)
    contexts_file().write_text(text)


def test_an_unknown_key_of_the_contexts_file_is_named(attempt):
    save("current_context: prod\ncontexts: {prod: {tenant: acme}}")
    assert (
        "current_context: unknown key, which is ignored; did you mean current-context?" in attempt("data read").stderr
    )


@pytest.mark.parametrize("tenant", ["007", "no", "1.10"])
def test_saved_values_are_read_as_they_are_written(attempt, tenant):
    save(f"current-context: prod\ncontexts: {{prod: {{tenant: {tenant}, token: , tls: false}}}}")
    access = attempt("data read").access
    assert (access.tenant, access.token, access.is_encrypted) == (tenant, "", False)


def test_no_tls_warns_if_another_saved_option_keeps_it_on(attempt):
    attempt("context set prod --tls-name node")
    assert "--no-tls is ignored while the context has tls-name" in attempt("context set prod --no-tls").stderr


@pytest.mark.parametrize("output", ["json", "json-object"])
@pytest.mark.parametrize("words", ["data read document:plan", "lookup document#view@user:kim"])
def test_a_list_whose_first_call_fails_prints_nothing(ringward, words, output):
    assert ringward(*words.split(), "--at", "no-token", "-o", output, code=2).stdout == ""
