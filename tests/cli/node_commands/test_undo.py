"""``ringward undo`` shows its whole plan, never applies it unasked, and says what is left or unknown."""

import json
import shlex
import signal
from threading import Event

import grpc
import pytest

from ringward.proto.ringward.v1 import undo_pb2 as pb
from tests.cli.node_commands.plans import at_terminal, stored, undo_of
from tests.cli.node_commands.stand_ins import serving
from tests.support.patience import PATIENCE_S
from tests.support.programs import read_until

ANN, BOB, SIZE = "document:plan#owner@user:ann", "document:plan#owner@user:bob", "document:plan$size|integer:3"
BANS = """
entity user {}
entity document {
  relation owner @user
  relation blocked @user
  permission view = owner not blocked
}
"""


@pytest.fixture
def undo(ringward):
    """The words that undo a deletion of three rows."""
    ringward("data", "write", ANN, BOB, SIZE)
    return undo_of(ringward("data", "delete", "document:plan", "--reason", "tidy up"))


def test_an_undo_restores_rows_and_can_be_undone(ringward, undo):
    result = ringward(*undo, "--yes", "--reason", "a mistake")
    assert "Undone: 3 restored, 0 removed, 0 left, 0 ended" in result.stdout
    assert stored(ringward) == {ANN, BOB, SIZE}
    assert ringward("history", "--limit", "1").stdout.endswith(": a mistake\n")
    assert f"  - {ANN}\n" in ringward(*undo_of(result), "--yes").stdout
    assert stored(ringward) == set()


def test_a_dry_run_shows_the_plan_and_changes_nothing(ringward, undo, address):
    result = ringward(*undo, "--dry-run", "--yes")
    lines = result.stdout.splitlines()
    assert lines[:2] == [f"Node: {address}", f"Tenant: {undo[4]}"]
    assert f"0 written, 3 deleted  by an unknown caller, request id {undo[2]}: tidy up" in result.stdout
    assert {f"  + {ANN}", f"  + {BOB}", f"  + {SIZE}"} < set(lines)
    assert lines[-2] == "Plan for 1 call: 3 to restore, 0 to remove, 0 to leave, 0 ended."
    assert "revoked again, or lift a ban that was set again" in lines[-1]
    assert (result.stderr, stored(ringward)) == ("", set())


def test_without_a_terminal_nothing_is_applied_unasked(ringward, undo):
    result = ringward(*undo, stdin="y\n", code=2)
    assert "3 to restore" in result.stdout
    assert "add --yes" in result.stderr
    assert stored(ringward) == set()


@pytest.mark.slow
@pytest.mark.parametrize(("typed", "code", "rows"), [("y\n", 0, {ANN, BOB, SIZE}), ("\n", 1, set())])
def test_at_a_terminal_the_answer_decides(ringward, undo, typed, code, rows):
    with at_terminal([*undo, "--json"]) as (process, type_in):
        type_in(typed)
        out, errors = process.communicate(timeout=PATIENCE_S)
    assert errors.index(f"+ {ANN}") < errors.index("Apply this plan to tenant")
    assert (process.returncode, json.loads(out)["applied"], stored(ringward)) == (code, not code, rows)


@pytest.mark.slow
def test_a_row_that_changes_during_the_prompt_is_left_and_listed(ringward, undo):
    with at_terminal(undo) as (process, type_in):
        read_until(process, "Plan for")
        ringward("data", "write", "document:plan$size|integer:4")
        type_in("y\n")
        out, _ = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 1
    assert "Not as planned:\n  left: ! document:plan$size  (stays document:plan$size|integer:4" in out
    assert stored(ringward) == {ANN, BOB, "document:plan$size|integer:4"}


def test_a_row_that_was_changed_since_is_left_and_listed(ringward, undo):
    other = undo_of(ringward("data", "write", "document:plan$size|integer:4", "--reason", "grown"))
    for option in ("--dry-run", "--yes"):
        [line] = [line for line in ringward(*undo, option, code=1).stdout.splitlines() if line.startswith("  !")]
        assert f"was {SIZE})  changed since: written at " in line
        assert line.endswith(f"request id {other[2]}: grown")
    assert stored(ringward) == {ANN, BOB, "document:plan$size|integer:4"}


def test_with_nothing_to_do_nothing_is_asked_or_applied(ringward):
    undo = undo_of(ringward("data", "write", SIZE))
    ringward("data", "write", "document:plan$size|integer:4")
    result = ringward(*undo, code=1)
    assert result.stdout.endswith("There is nothing to restore or remove.\n")
    assert result.stderr == ""


def test_lifted_bans_stand_at_the_end_of_the_plan_and_in_the_json(ringward):
    ringward("schema", "write", "-", stdin=BANS)
    undo = undo_of(ringward("data", "write", "document:plan#blocked@user:ann", BOB))
    bans, counts = ringward(*undo, "--dry-run").stdout.split("\n\n")[-2:]
    assert bans.splitlines()[1:] == ["  document:plan#blocked@user:ann  (restricts document.view)"]
    assert counts.startswith("Plan for 1 call: 0 to restore, 2 to remove")
    for option in ("--dry-run", "--yes"):
        result = ringward(*undo, option, "--json")
        printed = json.loads(result.stdout)
        assert printed["applied"] == (option == "--yes")
        assert sorted(row["lifts_ban"] for row in printed["rows"]) == ["", "document.view"]
        assert "lift a ban that was set again" in result.stderr


def test_no_matching_change_is_an_error(ringward):
    assert ringward("undo", "--request-id", "unknown", "--yes", code=2).stdout == ""


class ScriptedNode(grpc.GenericRpcHandler):
    """Streams ``plan`` for Plan, and what ``apply`` returns for Apply."""

    def __init__(self):
        self.requests = []
        self.applying = Event()
        summary = pb.UndoSummary(restored=1, plan_id="p1", since={"seconds": 5}, until={"seconds": 6})
        row = pb.UndoRow(action=pb.UNDO_ACTION_RESTORE, key=ANN, earlier=ANN)
        self.plan = [pb.UndoResponse(rows=[row]), pb.UndoResponse(summary=summary)]
        self.apply = lambda _context: self.plan

    def hang(self, context):
        ended = Event()
        context.add_callback(ended.set)
        self.applying.set()
        ended.wait(PATIENCE_S)
        return []

    def service(self, details):
        def answer(request, context):
            self.requests.append(request)
            yield from self.plan if details.method.endswith("Plan") else self.apply(context)

        return grpc.unary_stream_rpc_method_handler(
            answer, pb.UndoRequest.FromString, pb.UndoResponse.SerializeToString
        )


@pytest.fixture
def fake():
    node = ScriptedNode()
    with serving(node) as address:
        node.undo = ("undo", "--yes", "--address", address)
        yield node


@pytest.mark.parametrize(
    "words",
    [
        "",
        "--caller job --since 1h",
        "--since 1h --until 0s",
        "--request-id '' --caller job --since 1h --until 0s",
        "--request-id r --caller ''",
        "--request-id r --since ''",
        "--request-id r --since 1h --until 2h",
        "--request-id \udcff",
    ],
)
def test_an_incomplete_selection_is_a_usage_error(run, fake, words):
    result = run(*fake.undo, *shlex.split(words))
    assert (result.exit_code, fake.requests) == (2, [])
    assert "Usage:" in result.stderr


def test_apply_is_bound_to_the_plan(run, fake):
    assert run(*fake.undo, "--caller", "job", "--since", "1h", "--until", "0s").exit_code == 0
    expected = pb.UndoRequest(tenant_id="t1", caller="job", plan_id="p1", since={"seconds": 5}, until={"seconds": 6})
    assert fake.requests[1] == expected


def test_a_plan_without_a_summary_is_not_applied(run, fake):
    fake.plan.pop()
    result = run(*fake.undo, "--request-id", "r")
    assert (result.exit_code, result.stdout, len(fake.requests)) == (2, "", 1)


def test_a_plan_with_an_unknown_action_is_not_applied(run, fake):
    fake.plan[0].rows.add(action=99, key=BOB)
    result = run(*fake.undo, "--request-id", "r")
    assert (result.exit_code, result.stdout, len(fake.requests)) == (2, "", 1)


@pytest.mark.parametrize(
    ("code", "is_unknown"),
    [(grpc.StatusCode.OK, True), (grpc.StatusCode.UNAVAILABLE, True), (grpc.StatusCode.FAILED_PRECONDITION, False)],
)
def test_a_broken_apply_says_how_to_find_its_outcome(run, fake, code, is_unknown):
    def broken(context):
        context.set_code(code)
        return []

    fake.apply = broken
    result = run(*fake.undo, "--request-id", "r")
    assert (result.exit_code, len(fake.requests)) == (2, 2)
    assert ("ringward history --request-id cli-" in result.stderr) == is_unknown


@pytest.mark.slow
def test_a_timeout_that_is_given_applies(run, fake):
    fake.apply = fake.hang
    result = run(*fake.undo, "--request-id", "r", "--timeout", "500ms")
    assert result.exit_code == 2
    assert "no complete answer within 0.5 s" in result.stderr


@pytest.mark.slow
def test_ctrl_c_says_how_to_find_the_outcome(fake):
    fake.apply = fake.hang
    with at_terminal([*fake.undo, "--request-id", "r"]) as (process, _):
        assert fake.applying.wait(PATIENCE_S)
        process.send_signal(signal.SIGINT)
        _, errors = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 130
    assert "the undo is either complete or has not happened" in errors


def test_the_plan_keeps_text_as_text_and_says_what_it_omits(run, fake):
    summary = fake.plan[1].summary
    summary.calls.add(author={"caller": "job\x1b[2J", "reason": "x\nPlan for 0 calls"})
    summary.call_count = 3
    summary.other_changes = 2
    plan = run(*fake.undo, "--request-id", "r", "--dry-run").stdout
    assert "by job\\x1b[2J: x\\nPlan for 0 calls\n  and 2 later calls" in plan
    assert "are not undone: 2." in plan


def test_a_wildcard_without_its_erased_ban_needs_the_option(ringward, monkeypatch):
    monkeypatch.setattr("ringward.corrections.erasure.SETTLE_S", 0)
    everyone = "document:plan#owner@user:*"
    ringward("schema", "write", "-", stdin=BANS.replace("owner @user", "owner @user:*"))
    ringward("data", "write", everyone, "document:plan#blocked@user:ann")
    undo = undo_of(ringward("data", "delete", "document:plan"))
    ringward("erase", "user:ann", "--keep-bans", "--yes")
    assert "may grant document.view" in ringward(*undo, "--dry-run").stdout
    assert "--allow-missing-bans" in ringward(*undo, "--yes", code=2).stderr
    assert stored(ringward) == set()
    ringward(*undo, "--yes", "--allow-missing-bans")
    assert stored(ringward) == {everyone}


@pytest.mark.parametrize("option", ["--request-id", "--caller"])
def test_a_second_value_is_refused(run, option):
    result = run("undo", f"{option}=a", f"{option}=b", "--yes")
    assert (result.exit_code, "more than once" in result.stderr) == (2, True)
