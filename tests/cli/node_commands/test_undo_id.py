"""Commands that change data print the command that undoes them."""

import json
import re
import shlex

import grpc
import pytest

from ringward.proto.base.v1 import service_pb2 as pb
from tests.cli.node_commands.stand_ins import serving
from tests.support.commands import SCHEMA
from tests.support.permify import permify_token
from tests.support.processes import free_ports
from tests.support.programs import node, read_until, started
from tests.support.undo_lines import changes_under, printed_id, undo_commands

ANN = "document:1#owner@user:ann"
BOB = "document:1#owner@user:bob"


class StandIn(grpc.GenericRpcHandler):
    """Answers Data.Write as Permify does, or fails it with ``code``. With ``is_permify``, any service is healthy."""

    def __init__(self):
        self.is_permify = True
        self.code = grpc.StatusCode.OK
        self.methods = []

    def service(self, details):
        def answer(_request, context):
            self.methods.append(details.method)
            if details.method == "/grpc.health.v1.Health/Check":
                context.set_code(grpc.StatusCode.OK if self.is_permify else grpc.StatusCode.NOT_FOUND)
                return b""
            context.set_code(self.code)
            return pb.DataWriteResponse(snap_token=permify_token(2901)).SerializeToString()

        return grpc.unary_unary_rpc_method_handler(answer)


@pytest.fixture
def stand_in():
    handler = StandIn()
    with serving(handler) as address:
        handler.at = ("--address", address)
        yield handler


@pytest.mark.parametrize(
    ("words", "count"),
    [
        (("write", BOB, "document:1$size|integer:3"), 2),
        (("write", BOB, "--for", "1h"), 1),
        (("delete", "document:1", "--yes"), 1),
        (("apply", "--delete", ANN), 1),
        (("apply", "--delete", "document:2", "--write", BOB), 1),
    ],
)
def test_the_history_has_the_changes_under_the_printed_id(run, ringward, words, count):
    earlier = ringward("data", "write", ANN)
    result = ringward("data", *words, "--json")
    [command] = undo_commands(result.stderr)
    assert re.fullmatch("cli-[0-9a-f]{16}", command[2])
    assert command[2] != printed_id(earlier.stderr)
    assert changes_under(run, command) == count
    assert json.loads(result.stdout).keys() <= {"snap_token", "deleted"}


@pytest.mark.parametrize(
    ("words", "code"),
    [
        (("data", "delete", ANN, "--dry-run"), 0),
        (("data", "delete", BOB), 0),
        (("data", "write", "-"), 0),
        (("data", "write", "document:1#ownr@user:ann"), 2),
        (("data", "apply", "--require", ANN), 0),
        (("data", "apply", "--delete", BOB), 0),
        (("data", "apply", "--forbid", ANN, "--write", BOB), 1),
        pytest.param(("erase", "user:ann", "--yes"), 0, marks=pytest.mark.slow),
    ],
)
def test_nothing_is_printed_if_there_is_nothing_to_undo(ringward, words, code):
    ringward("data", "write", ANN)
    assert "to undo" not in ringward(*words, stdin="", code=code).output


def test_a_node_that_was_never_reached_has_nothing_to_undo(run):
    [port] = free_ports(1)
    result = run("data", "write", ANN, "--address", f"127.0.0.1:{port}")
    assert (result.exit_code, undo_commands(result.stderr)) == (2, [])


def test_permify_is_recognized_by_its_answer(run, stand_in):
    result = run("data", "write", ANN, *stand_in.at)
    assert (result.exit_code, result.stderr, stand_in.methods) == (0, "", ["/base.v1.Data/Write"])


@pytest.mark.parametrize("code", [grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.UNAVAILABLE])
@pytest.mark.parametrize(("is_permify", "lines"), [(False, 1), (True, 0)])
def test_an_unknown_outcome_prints_the_command_unless_it_is_permify(run, stand_in, code, is_permify, lines):
    stand_in.code = code
    stand_in.is_permify = is_permify
    result = run("data", "write", ANN, *stand_in.at)
    assert (result.exit_code, len(undo_commands(result.stderr))) == (2, lines)


def test_the_command_repeats_the_context_quoted_and_names_its_tenant(run, address):
    assert run("context", "set", "my prod", "--address", address, "--tenant", "undo-context").exit_code == 0
    run("schema", "write", "-", "--context", "my prod", stdin=SCHEMA)
    [command] = undo_commands(run("--context", "my prod", "data", "write", ANN).stderr)
    assert command[3:] == ["--tenant", "undo-context", "--context", "my prod"]
    assert changes_under(run, command) == 1


def test_a_token_is_asked_for_and_never_printed(ringward):
    result = ringward("data", "write", ANN, "--token", "s3cret")
    assert result.stderr.startswith("to undo, add your --token to: ringward undo --request-id ")
    assert "s3cret" not in result.output
    assert undo_commands(ringward("data", "write", BOB, "--token", "").stderr)[0][-2:] == ["--token", ""]


@pytest.mark.slow
def test_a_copy_prints_the_command_for_its_target_without_the_token_of_its_source(run, address, tmp_path):
    with node(tmp_path) as (_, other):
        at = ("--address", address, "--tenant", "undo-copied")
        for place in (address, other):
            run("schema", "write", "-", "--address", place, "--tenant", "undo-copied", stdin=SCHEMA)
        begin = run("data", "token", *at).stdout.strip()
        run("data", "write", ANN, BOB, *at)
        run("data", "delete", BOB, *at)
        words = ("data", "watch", "--since", begin, "--to", other, *at)
        with started(*words, home=tmp_path, environment={"RINGWARD_TOKEN": "s3cret"}) as process:
            read_until(process, f"- {BOB}")
            line = read_until(process, "to undo", from_stderr=True)
        variable, _, *command = shlex.split(line.removeprefix("to undo: "))
        assert (variable, command[-2:]) == ("RINGWARD_TOKEN=", ["--address", other])
        assert changes_under(run, command) == 3
