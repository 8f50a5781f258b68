"""What ``schema diff`` and ``schema write`` say about a rename, with the clause and without it."""

import json
import math

import grpc
import pytest

from ringward.cli.schema_commands.rollout.tenants import TenantRollout, fingerprint
from ringward.tools.client.connection import CallFailed, NodeClient, connected
from tests.support.renamed_schemas import BOTH, LIVE, NEITHER, NEW, OLD

ROWS = (
    "team:a#member@user:ann", "doc:1#viewer@team:a#member", "doc:1#viewer@user:eve", "doc:1#blocked@user:eve",
    "doc:2#blocked@team:a#member", "doc:2$public|boolean:true",
)  # fmt: skip
COPY = "the rename copies 5 stored rows; the tenant's writes wait until the copy is done"


@pytest.fixture
def cli(ringward):
    """Runs commands on a tenant with the old schema, and rows of each kind."""
    ringward("schema", "write", "-", stdin=OLD)
    ringward("data", "write", *ROWS)
    return ringward


def test_a_diff_shows_a_rename_and_the_rows_to_copy(cli):
    lines = cli("schema", "diff", "-", stdin=LIVE).stdout.splitlines()
    assert "~ doc#blocked is renamed to banned; both names stay valid until a version drops the clause" in lines
    assert COPY in lines
    assert not [line for line in lines if line.startswith(("orphaned", "revived", "- team", "+ team", "- doc: attr"))]
    report = json.loads(cli("schema", "diff", "-", "--json", stdin=LIVE).stdout)
    assert (report["orphans"], report["copied"]) == ([], {"count": 5, "truncated": False})
    assert {
        "part": "relation team.people",
        "before": "relation member @user",
        "after": "relation people @user renamed from member",
        "rename": "starts",
    } in report["changes"]


@pytest.mark.parametrize(
    ("stored", "draft"), [(OLD, LIVE), (LIVE, NEW), (LIVE, OLD)], ids=["starts", "finishes", "goes back"]
)
def test_a_draft_that_only_renames_passes_both_gates(cli, stored, draft):
    cli("schema", "write", "-", stdin=stored)
    output = cli("schema", "diff", "-", "--fail-on-gain", "--fail-on-loss", stdin=draft).stdout
    assert output.endswith("all permissions are unchanged\n")


def test_a_gain_beside_a_rename_stops_a_pipeline(cli):
    output = cli("schema", "diff", "-", "--fail-on-gain", stdin=LIVE.replace(" not banned", ""), code=3).stdout
    assert "doc.view   widens: 2 users gain it on 2 docs, such as eve on doc:1\n" in output


def test_a_write_announces_the_copy_and_has_no_orphans(cli):
    assert cli("schema", "write", "-", "--fail-on-orphans", stdin=LIVE).stderr == f"{COPY}\n"
    assert cli("schema", "diff", "-", stdin=LIVE).output == "nothing changes\n"
    assert cli("schema", "write", "-", "--fail-on-orphans", stdin=LIVE).stderr == ""


@pytest.mark.parametrize(
    ("text", "effect"),
    [
        (NEW, "ends; this version deletes the rows of doc#blocked"),
        (OLD, "is undone; this version deletes the rows of doc#banned"),
        (BOTH, "ends; both names keep their rows, and change separately from now on"),
    ],
    ids=["forwards", "back", "both"],
)
def test_dropping_the_clause_says_what_is_deleted(cli, text, effect):
    cli("schema", "write", "-", stdin=LIVE)
    output = cli("schema", "diff", "-", stdin=text).stdout
    assert f"~ the rename of doc#blocked to banned {effect}\n" in output
    assert "orphaned" not in output
    assert "revived" not in output
    assert effect in cli("schema", "write", "-", "--fail-on-orphans", stdin=text).stderr


@pytest.mark.parametrize("command", [("schema", "diff"), ("schema", "write"), ("import", "--schema", "write")])
def test_the_clause_of_a_finished_rename_comes_back_without_a_warning(cli, tmp_path, command):
    cli("schema", "write", "-", stdin=LIVE)
    cli("schema", "write", "-", stdin=NEW)
    (file := tmp_path / "schema.perm").write_text(LIVE)
    output = cli(*command, str(file)).output
    assert COPY in output
    assert "was dropped" not in output
    assert "revive" not in output


def test_a_name_that_a_rename_dropped_can_be_declared_again(cli):
    cli("schema", "write", "-", stdin=LIVE)
    cli("schema", "write", "-", stdin=NEW)
    assert "was dropped" not in cli("schema", "diff", "-", stdin=BOTH).output
    assert "was dropped" not in cli("schema", "write", "-", stdin=BOTH).output


def test_a_diff_refuses_the_old_schema_after_a_finished_rename(cli):
    cli("schema", "write", "-", stdin=LIVE)
    cli("schema", "write", "-", stdin=NEW)
    assert "would ignore the rows of doc#banned" in cli("schema", "diff", "-", stdin=OLD, code=2).stderr


def test_a_diff_refuses_to_drop_both_names(cli):
    cli("schema", "write", "-", stdin=LIVE)
    assert "doc#blocked to banned must end first" in cli("schema", "diff", "-", stdin=NEITHER, code=2).stderr


def test_rows_that_the_new_targets_do_not_admit_are_orphans(cli):
    output = cli("schema", "diff", "-", stdin=LIVE.replace("banned @user", "banned"), code=1).stdout
    assert "- doc: relation blocked @user @team#member\n+ doc: relation banned @team#people renamed from" in output
    assert "orphaned: 1 stored relationships doc#blocked@user, such as doc:1#blocked@user:eve\n" in output
    assert "hint" not in output


def test_without_the_clause_the_warning_names_the_bans_and_the_clause(cli):
    report = json.loads(cli("schema", "diff", "-", "--json", stdin=NEW, code=1).stdout)
    assert {each["data"].split()[1]: each.get("bans") for each in report["orphans"]} == {
        "doc#blocked": "certain",
        "doc#viewer@team#member": None,
        "doc$public": None,
        "team#member": "possible",
    }
    assert "copied" not in report
    clause = "renamed from blocked"
    assert cli("schema", "write", "-", "--lift-bans", stdin=NEW).stderr.splitlines()[:3] == [
        "warning: orphaned: 2 stored relationships doc#blocked, such as doc:1#blocked@user:eve",
        "warning: bans: the rows of doc#blocked are bans: without them, subjects that they deny can gain access",
        f"warning: hint: to rename doc#blocked and keep its rows, end the line of the new name with `{clause}`",
    ]


def test_an_import_of_a_schema_with_the_clause_is_not_refused(cli, tmp_path):
    file = tmp_path / "schema.perm"
    file.write_text(NEW)
    assert "`renamed from blocked`" in cli("import", str(file), "--schema", "write", code=2).stderr
    file.write_text(LIVE)
    assert COPY in cli("import", str(file), "--schema", "write").stderr
    assert "schema: unchanged" in cli("import", str(file)).stderr


def test_a_rollout_shows_the_rename(run, address, tmp_path):
    (previous := tmp_path / "previous.perm").write_text(OLD)
    at = ("--address", address, "--tenant", "renaming-a")
    run("schema", "write", "-", *at, stdin=OLD)
    run("data", "write", *ROWS, *at)
    many = ("--address", address, "--tenants", "renaming-*", "--previous", str(previous))
    result = run("schema", "diff", "-", *many, stdin=LIVE)
    assert result.exit_code == 0, result.output
    assert "~ doc#blocked is renamed to banned" in result.stdout
    assert f"tenant 'renaming-a': {COPY}" in result.stderr


def test_a_rollout_tells_the_steps_of_a_rename_apart():
    assert len({fingerprint(text) for text in (OLD, LIVE, NEW, BOTH)}) == 4
    unused = "entity doc { relation a @doc%s }"
    assert fingerprint(unused % " renamed from b") != fingerprint(unused % "; relation b @doc")


@pytest.mark.parametrize("is_rollout", [False, True])
def test_only_the_steps_of_a_rename_are_stored_without_the_default_timeout(cli, monkeypatch, is_rollout):
    access = []
    call = NodeClient.call

    def record(node, method, *rest):
        if method == "/base.v1.Schema/Write":
            access.append(node.access)
        return call(node, method, *rest)

    monkeypatch.setattr(NodeClient, "call", record)
    cli("schema", "write", "-", stdin=OLD)
    for text in (LIVE, NEW, f"{NEW}entity more {{}}\n"):
        if is_rollout:
            with connected(access[0]) as node:
                rollout = TenantRollout(node)
                rollout.read()
                rollout.write(text)
        else:
            cli("schema", "write", "-", stdin=text)
    assert [each.timeout_s == math.inf for each in access] == [False, True, True, False]


def test_a_rename_that_exceeds_a_given_timeout_says_what_to_do(cli, monkeypatch):
    def time_out(node, _text):
        raise CallFailed(f"no answer within {node.access.timeout_s:g} s", grpc.StatusCode.DEADLINE_EXCEEDED)

    monkeypatch.setattr("ringward.cli.schema_commands.schema.write_version", time_out)
    message = cli("schema", "write", "-", "--timeout", "45s", stdin=LIVE, code=2).stderr
    assert ("within 45 s" in message, "again without --timeout" in message) == (True, True)
