"""``data delete --cascade`` shows its plan and lifts nothing unasked; a plain delete warns of what it lifts."""

import json

import grpc
import pytest

from ringward.proto.ringward.v1 import cascade_pb2 as pb
from ringward.proto.ringward.v1 import changes_pb2
from tests.cli.node_commands.plans import at_terminal, stored, undo_of
from tests.cli.node_commands.stand_ins import serving
from tests.support.customers import SCHEMA
from tests.support.patience import PATIENCE_S

ACME = {
    "organization:acme$is_frozen|boolean:true",
    "folder:top#organization@organization:acme",
    "doc:1#folder@folder:top",
    "doc:1#viewer@user:guest",
}
SHARED = {"folder:joint#organization@organization:acme", "folder:joint#organization@organization:beta"}
CASCADE = ("data", "delete", "organization:acme", "--cascade", "folder#organization", "--cascade", "doc#folder")


@pytest.fixture(autouse=True)
def _customer(ringward):
    ringward("schema", "write", "-", stdin=SCHEMA)
    ringward("data", "write", *ACME)


def test_the_plan_is_printed_and_applied_and_one_undo_takes_it_back(ringward):
    planned = ringward(*CASCADE, "--dry-run")
    assert [line.split() for line in planned.stdout.splitlines()] == [
        ["To", "delete:"],
        ["type", "entities", "relationships", "attributes", "references"],
        ["doc", "1", "2", "0", "0"],
        ["folder", "1", "1", "0", "0"],
        ["organization", "1", "0", "1", "0"],
        [],
        ["rows", "to", "delete:", "4"],
    ]
    assert (planned.stderr, stored(ringward)) == ("", ACME)

    result = ringward(*CASCADE, "--reason", "contract ended")
    assert result.stdout.removeprefix(planned.stdout).startswith("deleted: 4, snap token ")
    assert stored(ringward) == set()
    again = ringward(*CASCADE)
    assert (again.stdout, again.stderr) == ("rows to delete: 0\n", "warning: Nothing is stored of organization:acme.\n")
    assert "contract ended" in ringward(*undo_of(result), "--yes").stdout
    assert stored(ringward) == ACME


def test_a_lost_restriction_needs_the_option(ringward):
    ringward("data", "write", *SHARED)
    for more in ((), ("--dry-run",), ("--yes",)):
        refused = ringward(*CASCADE, *more, code=1)
        assert "folder:joint belongs to organization:beta" in refused.stdout
        assert "folder:joint#organization@organization:acme restricts doc.download by folder.frozen" in refused.stdout
        assert "--lift-restrictions" in refused.stderr
    plan = json.loads(ringward(*CASCADE, "--json", code=1).stdout)
    assert (plan["applied"], len(plan["restrictions"]), stored(ringward)) == (False, 1, ACME | SHARED)

    result = json.loads(ringward(*CASCADE, "--lift-restrictions", "--json").stdout)
    assert (result["applied"], result["deleted"], bool(result["snap_token"])) == (True, 5, True)
    assert result["shared"] == [{"entity": "folder:joint", "belongs_to": "organization:beta"}]
    assert stored(ringward) == {"folder:joint#organization@organization:beta"}


@pytest.mark.slow
@pytest.mark.parametrize(("typed", "code", "rows"), [("y\n", 0, set()), ("\n", 1, ACME)])
def test_at_a_terminal_the_answer_decides(ringward, address, typed, code, rows):
    tenant = undo_of(ringward("data", "write", *ACME))[4]
    with at_terminal([*CASCADE, "--address", address, "--tenant", tenant, "--json"]) as (process, type_in):
        type_in(typed)
        _, errors = process.communicate(timeout=PATIENCE_S)
    assert errors.index("rows to delete: 4") < errors.index("Apply this plan to tenant")
    assert (process.returncode, stored(ringward)) == (code, rows)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("organization --cascade doc#folder", "got 'organization'"),
        ("organization:acme#admin --cascade doc#folder", "got 'organization:acme#admin'"),
        ("organization:acme --cascade doc", "expected TYPE#RELATION"),
        ("organization:acme --cascade doc:1#folder", "expected TYPE#RELATION"),
        ("organization:acme --cascade doc#fodler", "did you mean 'folder'"),
        ("organization:acme --lift-restrictions", "is for --cascade"),
    ],
)
def test_a_mistake_deletes_nothing(ringward, words, message):
    assert message in ringward("data", "delete", *words.split(), code=2).stderr
    assert stored(ringward) == ACME


@pytest.mark.parametrize(
    ("pattern", "row"),
    [
        ("organization:acme", "organization:acme$is_frozen"),
        ("folder#organization", "folder:top#organization@organization:acme"),
    ],
)
def test_a_plain_delete_warns_of_what_it_lifts(ringward, pattern, row):
    warning = f"the deletion can allow more: {row} restricts doc.download by folder.frozen"
    assert warning in ringward("data", "delete", pattern, "--dry-run").stderr
    assert warning in ringward("data", "delete", pattern).stderr
    ringward("check", "doc:1#download@user:guest")
    assert "allow more" not in ringward("data", "delete", "doc:1").stderr


class StandIn(grpc.GenericRpcHandler):
    """Answers Delete, and a cascade's Plan if it is given one. Apply then fails, and other calls are unknown."""

    def __init__(self, plan=None):
        self._plan = plan

    def service(self, details):
        if details.method.endswith("Changes/Delete"):
            response = changes_pb2.ApplyResponse(deleted=1).SerializeToString()
            return grpc.unary_unary_rpc_method_handler(lambda *_: response)
        if self._plan is None:
            return None
        if details.method.endswith("Cascade/Plan"):
            return grpc.unary_stream_rpc_method_handler(lambda *_: iter([self._plan.SerializeToString()]))
        return grpc.unary_stream_rpc_method_handler(lambda _, call: call.abort(grpc.StatusCode.UNAVAILABLE, "gone"))


def test_permify_deletes_no_half_cascade_and_a_plain_delete_still_works(run):
    with serving(StandIn()) as address:
        refused = run(*CASCADE, "--address", address)
        plain = run("data", "delete", "organization:acme#admin@user:ann", "--yes", "--address", address)
    assert (refused.exit_code, "does not have this call" in refused.stderr) == (2, True)
    assert (plain.exit_code, "cannot tell whether the deletion lifts restrictions" in plain.stderr) == (0, True)


def test_an_unknown_outcome_says_what_to_do(run):
    with serving(StandIn(pb.CascadeResponse(summary={"deleted": 4, "plan_id": "1"}))) as address:
        result = run(*CASCADE, "--address", address)
    assert result.exit_code == 2
    assert "repeat the command" in result.stderr
    assert "to undo: ringward undo --request-id" in result.stderr
