"""Commands with --as-of answer for a past moment or fail, and never answer for the present."""

import json
from datetime import UTC, datetime, timedelta

import grpc
import pytest

from ringward.proto.ringward.v1.past_pb2 import PastRequest, PastResponse
from ringward.tools.client.connection import NodeAccess, connected
from ringward.tools.client.pages import read_schema
from ringward.tools.client.past import PastClient
from tests.cli.node_commands.stand_ins import serving
from tests.support.commands import SCHEMA

ANSWERS = {
    "check document:plan#view@user:ann": "document:plan#view@user:ann  allowed\n",
    "lookup document#view@user:ann": "document:plan\n",
    "lookup document:plan#view@user": "user:ann\n",
    "lookup user:ann document:plan": "print\nview\n",
    "data read document": "document:plan#owner@user:ann\ndocument:plan$size|integer:3\n",
    "data read document --id-prefix pl": "document:plan#owner@user:ann\n",
    "data count document": "1\n",
    "explain user:ann view document:plan": "ALLOWED",
}


@pytest.fixture
def token(ringward):
    """The snap token of a state whose data has been deleted since."""
    written = ringward("data", "write", "document:plan#owner@user:ann", "document:plan$size|integer:3", "--json")
    ringward("data", "delete", "document:plan")
    return json.loads(written.stdout)["snap_token"]


class RecordingNode(grpc.GenericRpcHandler):
    """Gives the ``responses`` in turn, and then has no method at all."""

    def __init__(self):
        self.methods, self.requests, self.responses = [], [], []

    def service(self, details):
        self.methods.append(details.method)
        if not self.responses:
            return None

        def answer(request, context):
            self.requests.append(request)
            response = self.responses.pop(0)
            return response(context) if callable(response) else response

        return grpc.unary_unary_rpc_method_handler(answer, PastRequest.FromString, PastResponse.SerializeToString)


@pytest.fixture
def fake():
    node = RecordingNode()
    with serving(node) as address:
        node.address = address
        yield node


@pytest.mark.parametrize("command", ANSWERS)
def test_a_command_answers_for_the_moment_and_names_it(ringward, token, command):
    result = ringward(*command.split(), "--as-of", token)
    assert result.stdout.startswith(ANSWERS[command])
    [line] = result.stderr.splitlines()
    assert line.startswith("as of 20")
    assert ", with schema version " in line


@pytest.mark.slow
def test_a_moment_that_is_gone_is_an_error(ringward, token):
    ringward("data", "write", "document:plan#owner@team:ops#member")
    lost = "loses its past: document.view (the erased rows of document#owner@team#member may have mattered to other"
    assert lost in ringward("erase", "team:ops", "--dry-run").stdout
    assert lost in ringward("erase", "team:ops", "--yes").stdout
    for command in ANSWERS:
        result = ringward(*command.split(), "--as-of", token, "--json", code=2)
        assert (result.stdout, "earliest" in result.stderr) == ("", True), command


@pytest.mark.slow
def test_an_answer_across_an_erasure_says_that_subjects_are_missing(ringward, token):
    ringward("data", "write", "document:plan#owner@user:zoe")
    assert "loses its past" not in ringward("erase", "user:zoe", "--yes").stdout
    for command, answer in ANSWERS.items():
        result = ringward(*command.split(), "--as-of", token)
        assert result.stdout.startswith(answer), command
        assert result.stderr.splitlines()[1:] == ["subjects that were erased since are missing from the answer"]
    for command in ("data count document --json", "lookup document#view@user:ann --output json-object"):
        assert json.loads(ringward(*command.split(), "--as-of", token).stdout)["as_of"]["erased_subjects_missing"]


@pytest.mark.parametrize("command", ANSWERS)
def test_a_server_without_a_past_is_asked_nothing_about_the_present(run, fake, command):
    result = run(*command.split(), "--as-of", "1h", "--address", fake.address)
    assert (result.exit_code, result.stdout) == (2, "")
    assert "cannot answer for a past moment" in result.stderr
    assert fake.methods == ["/ringward.v1.Past/Ask"]


def test_json_objects_have_the_moment(ringward, token):
    def printed(command):
        return json.loads(ringward(*command.split(), "--as-of", token).stdout)

    moment = printed("data count document --json")["as_of"]
    assert set(moment) == {"time", "snap_token", "schema_version", "erased_subjects_missing"}
    assert printed("check user:ann view document:plan --json")[0]["as_of"] == moment
    assert printed("explain user:ann view document:plan --json")["as_of"] == moment
    assert printed("data read team -o json-object") == {"results": [], "snap_token_replaced": False, "as_of": moment}
    assert printed("lookup document#view@user:ann --json") == ["document:plan"]


def test_the_schema_is_that_of_the_moment_unless_one_is_named(ringward, token):
    ringward("schema", "write", "-", stdin=SCHEMA.replace("owner or public", "public"))
    latest = json.loads(ringward("explain", "user:ann", "view", "document:plan", "--json", code=1).stdout)
    question = ("check", "document:plan#view@user:ann", "--as-of", token)
    assert latest["schema_version"] not in ringward(*question).stderr
    assert latest["schema_version"] in ringward(*question, "--schema-version", latest["schema_version"], code=1).stderr


def test_an_empty_list_names_the_moment_too(ringward, token):
    result = ringward("lookup", "document#view@user:bob", "--as-of", token)
    assert result.stdout == ""
    assert result.stderr.startswith("as of ")


def test_later_pages_ask_for_the_moment_of_the_first(run, fake):
    moment = {"time": datetime(2026, 12, 1, 9, tzinfo=UTC), "schema_version": "v1"}
    fake.responses = [
        PastResponse(moment=moment, lookup_entity={"entity_ids": ["a"], "continuous_token": "next"}),
        PastResponse(moment=moment, lookup_entity={"entity_ids": ["b"]}),
    ]
    before = datetime.now(UTC)
    result = run("lookup", "document#view@user:ann", "--as-of", "3d", "--address", fake.address)
    assert result.stdout == "document:a\ndocument:b\n"
    assert result.stderr == "as of 2026-12-01T09:00:00Z, with schema version v1\n"
    first, second = fake.requests
    assert before <= first.time.ToDatetime(UTC) + timedelta(days=3) <= datetime.now(UTC)
    assert (second.time.ToDatetime(UTC), second.lookup_entity.continuous_token) == (moment["time"], "next")


def test_a_response_without_the_answer_is_no_denial(run, fake):
    fake.responses = [PastResponse()]
    result = run("check", "document:plan#view@user:ann", "--as-of", "1h", "--address", fake.address)
    assert (result.exit_code, result.stdout) == (2, "")


def test_a_method_without_a_past_form_is_not_sent(fake):
    with connected(NodeAccess(fake.address)) as node, pytest.raises(TypeError, match="Schema/Read"):
        read_schema(PastClient(node, datetime.now(UTC)))
    assert fake.methods == []


@pytest.mark.parametrize("command", ANSWERS)
@pytest.mark.parametrize(
    "words", [["--as-of", ""], ["--as-of", "yesterday"], ["--as-of", "1h", "--at", "AQAAAAAAAAA="]]
)
def test_an_unclear_moment_is_a_usage_error(run, fake, command, words):
    result = run(*command.split(), *words, "--address", fake.address)
    assert (result.exit_code, fake.methods) == (2, [])
    assert "--as-of" in result.stderr
