"""``schema write`` and ``schema diff`` for many tenants."""

from __future__ import annotations

import json

import grpc
import pytest

from ringward.cli.schema_commands.rollout import tenants
from ringward.cli.schema_commands.rollout.shared_schema import why_not_shared
from ringward.tools.client.connection import CallFailed
from ringward.tools.transfer.backup.catalog import write_version
from tests.support.programs import node

V1 = "entity user {}\nentity doc {\n relation owner @user\n relation guest @user\n permission view = owner\n}\n"
V2, CUSTOM = V1 + "entity team {}\n", V1 + "entity special {}\n"
RULE = 'rule open(size integer) { size < 10 && context.data.word == "a b" }\n'


@pytest.fixture
def cli(run, tmp_path):
    """Runs a command on a new node, where the tenants a, b and c have V1 and are not registered."""
    with node(tmp_path) as (_, address):

        def cli(words, stdin=None, code=0):
            result = run(*words.split(), "--address", address, stdin=stdin)
            assert result.exit_code == code, result.output
            return result

        for tenant in "abc":
            cli(f"schema write - --tenant {tenant}", f"// of {tenant}\n{V1}")
        yield cli


def written(cli, text, options="--all-tenants", code=0):
    report = json.loads(cli(f"schema write - --output json {options}", text, code).stdout)
    return [one["tenant"] for one in report["tenants"] if one["written"]]


def intercept(patch, name, action):
    """Run an action before a function is called for tenant b."""
    real = getattr(tenants, name)

    def intercepted(client, *more):
        if client.tenant == "b":
            action(client)
        return real(client, *more)

    patch.setattr(tenants, name, intercepted)


def fail(_client):
    raise CallFailed("broken", grpc.StatusCode.INTERNAL)


@pytest.mark.parametrize(
    ("histories", "target", "is_shared"),
    [
        pytest.param("1", "2", True, id="one tenant"),
        pytest.param("1 1 1c", "2", False, id="few customised"),
        pytest.param("1 1c 1c", "2", False, id="most customised"),
        pytest.param("1 1 1c1", "2", True, id="customisation removed"),
        pytest.param("12 1 1", "2", True, id="interrupted"),
        pytest.param("122 2 11", "2", True, id="interrupted, with a first schema and repeated writes"),
        pytest.param("12 1 1", "3", False, id="after an abandoned canary"),
        pytest.param("121 1 1", "2", True, id="after a reverted canary"),
        pytest.param("12 1c 1c 1c", "2", False, id="second run"),
        pytest.param("12 1c2 1c", "2", False, id="second run after one was overwritten"),
        pytest.param("2 c c c", "2", False, id="second run without common history"),
        pytest.param("2 2c 2c 2c", "2", False, id="customised after the rollout"),
        pytest.param("12 12", "1", True, id="rollback"),
        pytest.param("121 12 12", "1", True, id="interrupted rollback"),
        pytest.param("1212 121 121", "2", True, id="again after a rollback"),
        pytest.param("12 121", "2", False, id="one rolled back"),
        pytest.param("1212 1212 12121", "2", False, id="one rolled back as all once were"),
    ],
)
def test_only_a_schema_that_all_tenants_share_is_replaced_unasked(histories, target, is_shared):
    assert (not why_not_shared(map(tuple, histories.split()), target)) == is_shared


def test_fingerprint_ignores_only_comments_and_layout():
    same = RULE.replace("&&", "// why\n &&") + V1.replace("= owner", "= (owner)").replace("\n", "\r\n")
    assert tenants.fingerprint(same) == tenants.fingerprint(V1 + RULE)
    others = [V1, V1 + RULE, V1 + RULE.replace("a b", "a  b"), V1.replace("@user", "@user @user:*"), "x", "y"]
    assert len(set(map(tenants.fingerprint, others))) == len(others)


@pytest.mark.slow
def test_summary_comes_first_and_current_tenants_get_no_version(cli):
    shown = cli("schema diff - --all-tenants", V2).stdout
    assert shown.startswith("4 tenants: 0 current, 3 to be changed, 1 without a schema, 0 different\n")
    assert shown.count("+ entity team") == 1
    assert cli("schema write - --all-tenants --dry-run", V2).stdout == shown
    assert "no tenant matches 'A*'" in cli("schema write - --tenants a --tenants A*", V2, 2).stderr
    assert written(cli, V2, "--tenants [ab] --tenants a") == ["a", "b"]
    cli("schema write - --tenant *", V2)
    assert written(cli, V2, "--all-tenants --fail-on-gain") == ["c", "t1"]
    assert written(cli, V2 + "// comment") == []
    assert len(cli("schema list --tenant a").stdout.splitlines()) == 2


@pytest.mark.slow
def test_different_tenant_is_overwritten_only_on_request(cli, tmp_path):
    cli("schema write - --tenant b", CUSTOM)
    (tmp_path / "old.perm").write_text(V1)
    previous = f"--all-tenants --previous {tmp_path}/old.perm"
    assert "different: tenant 'b'" in cli(f"schema diff - {previous}", V2, 4).stdout
    assert written(cli, V2, "--tenants b", 4) == []
    assert written(cli, V2, previous, 4) == ["a", "c", "t1"]
    assert written(cli, V2, code=4) == written(cli, V2, f"{previous} --skip-different") == []
    assert written(cli, V2, "--all-tenants --overwrite-different") == ["b"]


def test_customised_schema_of_most_tenants_is_not_taken_for_the_common_one(cli):
    for tenant in "ab":
        cli(f"schema write - --tenant {tenant}", CUSTOM)
    assert written(cli, V2, "--tenants ? --skip-different", 4) == []
    assert cli("schema read --tenant a").stdout == CUSTOM


@pytest.mark.slow
def test_skipping_the_schema_of_most_tenants_is_no_success(cli, tmp_path):
    cli("schema write - --tenant signup", V2)
    assert "--previous" in cli("schema diff - --tenants ? --skip-different --fail-on-gain", V2, 4).stderr
    (tmp_path / "old.perm").write_text(V1)
    assert written(cli, V2, f"--tenants ? --skip-different --previous {tmp_path}/old.perm") == ["a", "b", "c"]


@pytest.mark.slow
def test_many_different_tenants_get_a_short_list_and_a_command_that_helps(cli, tmp_path):
    for tenant in "defghijkl":
        cli(f"schema write - --tenant {tenant}", V1)
    cli("schema write - --tenant signup", V2)
    result = cli("schema diff - --all-tenants", V2, 4)
    assert "'i', 'j' and 2 more: the tenants with the new schema did not change to it from this one" in result.stdout
    assert "--output json names all" in result.stdout
    assert "name the schema to replace with --previous" in result.stderr
    command, _, name = result.stderr.splitlines()[-1].removeprefix("  ringward ").partition(" > ")
    (tmp_path / name).write_text(cli(command).stdout)
    assert written(cli, V2, f"--tenants ? --previous {tmp_path / name}") == list("abcdefghijkl")


def test_previous_names_the_only_schemas_to_replace(cli, tmp_path):
    cli("schema write - --tenant b", CUSTOM)
    (tmp_path / "old.perm").write_text(CUSTOM)
    assert written(cli, V2, f"--tenants ? --previous {tmp_path}/old.perm", 4) == ["b"]


@pytest.mark.slow
def test_last_tenant_stops_all_writes(cli):
    cli("data write doc:1#owner@user:ann doc:1#guest@user:eve --tenant c")
    for option, text, code in (
        ("gain", V1.replace("= owner", "= owner or guest"), 3),
        ("loss", V1.replace("= owner", "= owner and guest"), 3),
        ("orphans", V1.replace("guest", "visitor"), 1),
    ):
        for more in ("", "--dry-run"):
            assert (
                "error: tenant 'c'" in cli(f"schema write - --all-tenants --fail-on-{option} {more}", text, code).stderr
            )
    assert written(cli, V1) == ["t1"]


def test_allow_gain_accepts_one_permission_in_all_tenants(cli):
    cli("data write doc:1#guest@user:ann --tenant b")
    commenting = V1.replace("permission view", "permission comment = guest\n permission view")
    options = "--tenants ? --fail-on-gain --allow-gain doc.comment"
    assert "did you mean 'doc.comment'?" in cli(f"schema write - {options}s", commenting, 2).stderr
    assert written(cli, commenting.replace("view = owner", "view = guest"), options, 3) == []
    assert written(cli, commenting, options) == ["a", "b", "c"]


def test_first_schema_that_may_grant_access_is_not_written_under_fail_on_gain(cli):
    text = V1.replace("= owner", "= owner or open(size)\n attribute size integer") + RULE
    options = "--tenants t1 --fail-on-gain"
    for more, code in (("", 4), ("--skip-different", 0), ("--overwrite-different", 3)):
        assert written(cli, text, f"{options} {more}", code) == []
    assert written(cli, text.replace(" or ", " and "), options) == ["t1"]


def test_data_without_a_schema_may_be_a_gain(cli, monkeypatch):
    cli("data write doc:1#owner@user:ann --tenant c")
    monkeypatch.setattr(tenants, "read_versions", lambda _: [])
    assert "no schema, but data" in cli("schema write - --tenants c --fail-on-gain", V2, 4).stdout


@pytest.mark.parametrize(
    ("call", "option", "left"),
    [
        ("read_versions", "", "abc"),
        ("comparison_of", "--fail-on-loss", "abc"),
        ("find_orphans", "--fail-on-orphans", "abc"),
        ("find_orphans", "", "b"),
        ("write_version", "", "b"),
    ],
)
def test_failure_is_named_and_a_second_run_finishes(cli, monkeypatch, call, option, left):
    with monkeypatch.context() as patch:
        intercept(patch, call, fail)
        assert "error: tenant 'b'" in cli(f"schema write - --tenants ? {option}", V2, 2).stderr
    assert written(cli, V2, "--tenants ?") == list(left)


@pytest.mark.parametrize(
    ("call", "other", "problem", "result"),
    [
        ("find_orphans", CUSTOM, "changed meanwhile", CUSTOM),
        ("write_version", CUSTOM, "at the same time", V2),
        ("find_orphans", V2, "", V2),
        ("write_version", V2, "", V2),
    ],
    ids=["after the plan", "after the last read", "same after the plan", "same after the last read"],
)
def test_concurrent_write_is_kept_or_reported(cli, monkeypatch, *, call, other, problem, result):
    intercept(monkeypatch, call, lambda client: write_version(client, other))
    assert problem in cli("schema write - --all-tenants", V2, 2 if problem else 0).stderr
    assert cli("schema read --tenant b").stdout == result


def test_conflicting_options_are_refused(cli):
    for more in ("--tenant a", "--tenants a", "--version x", "--skip-different --overwrite-different"):
        assert "cannot be combined" in cli(f"schema diff - --all-tenants {more}", V2, 2).stderr
    assert "needs --all-tenants" in cli("schema write - --skip-different", V2, 2).stderr


def test_scoped_key_covers_its_own_tenants_and_needs_insight_for_a_gate(run, tmp_path):
    keys = str(tmp_path / "keys.yaml")
    rights = ("--role=read", "--role=write-schema", "--tenant=a", "--tenant=b")
    key = run("key", "create", "deploy", *rights, "--file", keys).stdout.strip()
    with node(tmp_path, "--authn-enabled", "--authn-method=preshared", "--authn-keys-file", keys) as (_, address):
        write = ("schema", "write", "-", "--address", address, "--token", key)
        for tenant in "ab":
            run(*write, "--tenant", tenant, stdin=V1)
        for more, code in (("--fail-on-gain", 2), ("--dry-run", 0), ("--fail-on-orphans", 0)):
            result = run(*write, "--all-tenants", more, stdin=V2)
            assert result.exit_code == code, result.output
            assert result.stdout.startswith("2 tenants visible to this key: 0 current, 2 to be changed")
            assert ("access is unknown" in result.stderr) == (more != "--fail-on-orphans")
