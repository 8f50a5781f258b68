"""Who gains and who loses access, in ``schema diff`` and ``schema write``."""

from __future__ import annotations

import json

import pytest

from ringward.cli.node_commands.impact import ImpactOptions
from ringward.proto.ringward.v1 import insight_pb2 as pb
from tests.support.commands import SCHEMA
from tests.support.programs import node

WITHOUT_TEAMS = SCHEMA.replace(" @team#member", "")
ANY_SIZE = SCHEMA.replace("size < 10", "size < 100")
REVIVED = "1 stored relationships document#owner@team#member, such as document:1#owner@team:a#member"


@pytest.fixture(autouse=True)
def _rows(ringward):
    ringward("data", "write", "team:a#member@user:bob", "document:1#owner@team:a#member", "document:1$size|integer:50")


def test_a_diff_says_who_gains_and_keeps_its_exit_code(ringward):
    assert ringward("schema", "diff", "-", "--examples=3", stdin=ANY_SIZE).stdout.split("\n\n")[-1].splitlines() == [
        "document.print   widens: 1 user gains it on 1 document, such as bob on document:1",
        "  gain: user:bob on document:1",
        "  gain: team:a#member on document:1",
        "document.view    unchanged",
    ]


@pytest.mark.parametrize(
    ("draft", "option", "code"),
    [(ANY_SIZE, "gain", 3), (ANY_SIZE, "loss", 0), (WITHOUT_TEAMS, "gain", 1), (WITHOUT_TEAMS, "loss", 3)],
)
def test_a_pipeline_fails_in_the_chosen_direction(ringward, draft, option, code):
    result = ringward("schema", "diff", "-", f"--fail-on-{option}", "--output=json", stdin=draft, code=code)
    assert any(one["may_widen"] for one in json.loads(result.stdout)["access"]) == (draft == ANY_SIZE)
    ringward("schema", "write", "-", f"--fail-on-{option}", stdin=draft, code=3 if code == 3 else 0)
    assert ringward("schema", "read").stdout.strip() == (SCHEMA if code == 3 else draft).strip()


def test_a_new_type_that_gains_public_documents_stops_a_pipeline_until_it_is_allowed(ringward):
    ringward("data", "write", "document:2$public|boolean:true")
    draft = SCHEMA + "entity guest {}"
    gate = ("schema", "write", "-", "--fail-on-gain")
    allowed = (*gate, "--allow-gain", "guest:*")
    assert "every guest gains it on 1 document" in ringward(*gate, stdin=draft, code=3).output
    assert "did you mean 'guest:*'?" in ringward(*gate, "--allow-gain", "guest", stdin=draft, code=2).stderr
    for wider in (draft + " entity robot {}", draft.replace("size < 10", "size < 100")):
        ringward(*allowed, stdin=wider, code=3)
    ringward(*allowed, stdin=draft)
    ringward("check", "document:2#view@guest:g")


@pytest.mark.parametrize(
    ("gaining", "incomplete", "is_accepted"),
    [
        (["guest", "guest#friend"], "", True),
        (["guest"], "the time limit was reached", False),
        (["guest", ""], "", False),
        ([], "", False),
    ],
)
def test_an_allowed_type_excuses_only_gains_that_are_known_to_be_its_own(gaining, incomplete, is_accepted):
    options = ImpactOptions(fail_on_gain=True, allow_gain=["guest:*"], fail_on_loss=False, time_limit=1, examples=None)
    impact = pb.PermissionImpact(may_widen=True, incomplete=incomplete)
    impact.changes.add(kind=pb.ACCESS_CHANGE_KIND_LOSS, subject_type="user")
    for subject_type in gaining:
        impact.changes.add(kind=pb.ACCESS_CHANGE_KIND_GAIN, subject_type=subject_type)
    assert (not options.violations([impact])) == is_accepted


@pytest.mark.slow
def test_revived_rows_are_named(ringward, tmp_path):
    ringward("schema", "write", "-", stdin=WITHOUT_TEAMS)
    assert f"revived: {REVIVED}" in ringward("schema", "diff", "-", stdin=SCHEMA).stdout
    revived, returned = ringward("schema", "write", "-", stdin=SCHEMA).stderr.splitlines()
    assert revived == f"warning: revived: {REVIVED}"
    assert "goes back to the previous one; it revives 1 stored row" in returned
    ringward("schema", "write", "-", stdin=WITHOUT_TEAMS)
    (file := tmp_path / "model.yaml").write_text(f"schema: {json.dumps(SCHEMA)}\n")
    assert f"revives {REVIVED}" in ringward("import", str(file), "--schema=force").stderr


def test_a_name_too_long_for_requests_has_no_rows(ringward):
    draft = SCHEMA.replace("team {", f"team {{ relation {'x' * 65} @user")
    assert "unchanged for the stored data (it is new)" in ringward("schema", "diff", "-", stdin=draft).stdout


def test_a_gain_at_a_later_start_stops_a_pipeline(ringward):
    ringward("data", "delete", "team:a#member@user:bob", "document:1#owner@team:a#member", "--yes")
    ringward("schema", "diff", "-", "--fail-on-gain", stdin=ANY_SIZE.replace("100", "20"))
    ringward("data", "write", "document:1#owner@user:kim", "--from", "2099-01-01T00:00:00Z")
    ringward("schema", "diff", "-", "--fail-on-gain", stdin=ANY_SIZE.replace("100", "20"))
    result = ringward("schema", "diff", "-", "--fail-on-gain", stdin=ANY_SIZE, code=3)
    assert "1 user gains it on 1 document as of 2099-01-01T00:00:00Z, such as kim" in result.stdout
    ringward("schema", "write", "-", "--fail-on-gain", stdin=ANY_SIZE, code=3)


def test_a_mistyped_tenant_does_not_pass_a_pipeline(run, address):
    words = ("schema", "diff", "-", "--address", address, "--tenant=mistyped")
    first = run(*words, stdin=SCHEMA)
    assert (first.exit_code, {line[0] for line in first.stdout.splitlines() if "entity" in line}) == (0, {"+"})
    result = run(*words, "--fail-on-loss", stdin=SCHEMA)
    assert (result.exit_code, "has no schema" in result.stderr) == (2, True)


@pytest.mark.slow
def test_without_the_role_insight_access_is_unknown(run, tmp_path):
    with node(tmp_path, "--authn-enabled", "--authn-method=preshared", "--authn-preshared-keys=deploy") as (_, address):
        at = ("-", "--address", address, "--token=deploy")
        run("schema", "write", *at, stdin=SCHEMA)
        result = run("schema", "diff", *at, "--output=json", stdin=ANY_SIZE)
        assert (result.exit_code, json.loads(result.stdout)["access"]) == (0, None)
        assert "access is unknown" in result.stderr
        assert run("schema", "write", *at, "--fail-on-loss", stdin=ANY_SIZE).exit_code == 2
