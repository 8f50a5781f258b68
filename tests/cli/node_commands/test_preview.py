"""The dry runs and --fail-on options of ``data apply`` and ``data delete``, and --allow-gain wherever it exists."""

from __future__ import annotations

import json

import pytest

SCHEMA = """
entity user {}
entity workspace { relation banned @user }
entity project {
  relation workspace @workspace
  relation editor @user
  attribute frozen boolean
  permission edit = editor not (workspace.banned or frozen)
  permission view = edit
}
"""
BAN = "workspace:old#banned@user:eve"
LINK = "project:p#workspace@workspace:old"
FROZEN = "project:q$frozen|boolean:true"
ROWS = (BAN, LINK, "project:p#editor@user:eve", FROZEN)
MOVE = ("data", "apply", "--delete", "project:p#workspace", "--write", "project:p#workspace@workspace:new")
UNBAN = ("data", "delete", BAN)
GAIN = "project.edit   widens: 1 user gains it on 1 project, such as eve on project:p"
WITH_COMMENT = SCHEMA.replace("permission view", "permission comment = editor\n  permission view")


@pytest.fixture
def cli(ringward):
    ringward("schema", "write", "-", stdin=SCHEMA)
    ringward("data", "write", *ROWS)
    return ringward


def is_unchanged(cli):
    return sorted(cli("data", "read").stdout.splitlines()) == sorted(ROWS)


def test_a_dry_run_of_apply_names_who_gains_and_changes_nothing(cli):
    result = cli(*MOVE, "--dry-run")
    assert GAIN in result.stdout.splitlines()
    assert f"the change can allow more: {LINK} restricts project.edit by workspace.banned" in result.stderr
    assert "undo" not in result.stderr
    access = json.loads(cli(*MOVE, "--dry-run", "--output", "json").stdout)["access"]
    assert [(one["permission"], one["may_widen"]) for one in access] == [("edit", True), ("view", True)]
    assert is_unchanged(cli)


def test_a_dry_run_of_delete_keeps_standard_output_for_the_rows(cli):
    result = cli(*UNBAN, "--dry-run")
    assert (result.stdout.splitlines(), GAIN in result.stderr.splitlines()) == ([BAN], True)
    assert is_unchanged(cli)


@pytest.mark.parametrize("words", [("apply", "--delete", BAN, "--delete"), ("delete", BAN)])
def test_a_dry_run_names_a_deletion_that_matches_nothing(cli, words):
    lines = cli("data", *words, "project:pp#workspace", "--dry-run").stderr.splitlines()
    assert [line for line in lines if "matches" in line] == ["warning: nothing matches 'project:pp#workspace'"]


def test_a_dry_run_fails_as_the_change_would(cli):
    assert "precondition failed" in cli(*MOVE, "--forbid", LINK, "--dry-run", code=1).stderr
    assert "did you mean" in cli("data", "delete", "workspace:old#baned", "--dry-run", code=2).stderr


@pytest.mark.parametrize("command", [MOVE, UNBAN])
def test_a_gain_stops_a_dry_run_and_a_real_change_unless_it_is_allowed(cli, command):
    for mode in (["--dry-run"], []):
        refused = cli(*command, *mode, "--fail-on-gain", "--allow-gain", "project.view", code=3)
        assert "error: someone gains or may gain project.edit\n" in refused.stderr
    cli(*command, "--dry-run", "--fail-on-loss")
    assert is_unchanged(cli)
    cli(*command, "--fail-on-gain", "--allow-gain", "project.view", "--allow-gain", "project.edit")
    cli("check", "project:p#edit@user:eve")


def test_a_cascade_does_not_pretend_to_compare_access(cli):
    cli("data", "delete", "workspace:old", "--cascade", "project#workspace", "--fail-on-gain", "--yes", code=2)
    assert is_unchanged(cli)


@pytest.mark.parametrize(
    ("options", "lost"),
    [
        (["--delete", "workspace:old"], BAN),
        (["--write", f"{BAN} until 2099-01-01T00:00Z"], BAN),
        (["--write", "project:q$frozen|boolean:false"], "project:q$frozen"),
        (["--delete", "project:q", "--write", "project:q#editor@user:ann"], "project:q$frozen"),
        (["--delete", "project:q"], None),
        (["--delete", "workspace:old", "--write", BAN, "--write", FROZEN], None),
    ],
)
def test_apply_warns_of_the_restrictions_that_it_lifts(cli, options, lost):
    lines = cli("data", "apply", *options).stderr.splitlines()
    rows = [line.split()[6] for line in lines if line.startswith("warning: the change can allow more")]
    assert rows == ([lost] if lost else [])


@pytest.mark.parametrize("command", ["diff -", "write -"])
def test_allow_gain_accepts_a_new_permission_and_no_other_gain(cli, command):
    words = ("schema", *command.split(), "--fail-on-gain")
    allowed = (*words, "--allow-gain", "project.comment")
    cli(*words, stdin=WITH_COMMENT, code=3)
    wider = cli(*allowed, stdin=WITH_COMMENT.replace("view = edit", "view = editor"), code=3)
    assert "someone gains or may gain project.view\n" in wider.stderr
    cli(*allowed, stdin=WITH_COMMENT)


@pytest.mark.parametrize(
    "command",
    [("schema", "diff", "-"), ("schema", "write", "-"), MOVE, UNBAN],
)
def test_allow_gain_needs_a_known_name_and_fail_on_gain(cli, command):
    unknown = cli(*command, "--fail-on-gain", "--allow-gain", "project.veiw", stdin=WITH_COMMENT, code=2)
    assert "did you mean 'project.view'?" in unknown.stderr
    assert "needs that option" in cli(*command, "--allow-gain", "project.view", stdin=WITH_COMMENT, code=2).stderr
    assert is_unchanged(cli)
    assert "comment" not in cli("schema", "read").stdout


def test_allow_gain_may_name_a_permission_that_the_draft_removes(cli):
    draft = SCHEMA.replace("permission view = edit", "")
    cli("schema", "diff", "-", "--fail-on-gain", "--allow-gain", "project.view", stdin=draft)
