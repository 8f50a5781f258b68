"""Which exception a refusal of a node or a proxy raises."""

import pickle
from types import SimpleNamespace

import grpc
import pytest

import ringward_client
from ringward.api.errors import rich_status
from ringward.model.errors import LimitExceeded
from ringward_client import Attribute, CallFailed, InvalidReference, Match, Relationship
from ringward_client.errors import failure_of, is_outside_schema
from tests.support.patience import PATIENCE_S

QUESTION = ("user:ann", "view", "document:plan")


@pytest.mark.parametrize(
    ("method", "arguments"),
    [
        ("check", ("user:ann", "view", "document:a<b")),
        ("check", ("user:" + "a" * 1025, "view", "document:plan")),
        ("check", ("user:ann", "view", "d" * 65 + ":plan")),
        ("filter", ("user:ann", "view", ["document:plan", "document:" + "\U000e0001" * 200])),
        ("lookup_entities", ("user:ann", "view", "no type")),
        ("lookup_subjects", ("no type", "view", "document:plan")),
        ("write", (Attribute("document:a<b", "level", 1),)),
        ("write", (Relationship("document:plan", "öwner", "user:ann"),)),
        ("delete", (Match("document:plan", "öwner"),)),
    ],
)
async def test_a_reference_that_only_the_node_refuses_is_invalid(authz, method, arguments):
    with pytest.raises(InvalidReference) as raised:
        await getattr(authz, method)(*arguments)
    copy = pickle.loads(pickle.dumps(raised.value))
    assert isinstance(copy, InvalidReference)
    assert isinstance(copy, CallFailed)
    assert (copy.code, str(copy)) == (grpc.StatusCode.INVALID_ARGUMENT, str(raised.value))


async def test_other_invalid_arguments_are_not_invalid_references(authz):
    for permission, token in [("no name", ""), ("view", "| caused by: invalid Entity.Id: ")]:
        with pytest.raises(CallFailed) as raised:
            await authz.check("user:ann", permission, "document:plan", snap_token=token)
        assert type(raised.value) is CallFailed


async def test_a_request_over_a_limit_is_too_large(authz, connect, ringward_address):
    with pytest.raises(ringward_client.TooLarge, match="larger than max"):
        await authz.check(*QUESTION, context={"text": "x" * 2**22})
    with pytest.raises(ringward_client.TooLarge, match="the schema has"):
        await authz.write_schema("x" * 2**20)
    for size in (40_000, 70_000):
        with pytest.raises(ringward_client.TooLarge):
            await connect(ringward_address, token="x" * size).check(*QUESTION)


@pytest.mark.parametrize(
    ("code", "status", "expected"),
    [
        ("RESOURCE_EXHAUSTED", "SERVER: Received message larger than max (5 vs. 4)", "TooLarge"),
        ("RESOURCE_EXHAUSTED", "received metadata size exceeds hard limit (value length 5 vs. 4)", "TooLarge"),
        ("RESOURCE_EXHAUSTED", LimitExceeded("the check visits more than 4 relations"), "TooLarge"),
        ("RESOURCE_EXHAUSTED", "the requests in progress take too much memory", "Unavailable"),
        ("RESOURCE_EXHAUSTED", LimitExceeded("too many calls", retry_after_s=0), "Unavailable"),
        ("RESOURCE_EXHAUSTED", LimitExceeded("stalled; go on from the snap token AA=="), "Unavailable"),
        ("UNKNOWN", "Received http2 header with status: 413", "TooLarge"),
        ("UNKNOWN", "Received http2 header with status: 500", "Unavailable"),
        ("UNKNOWN", "Stream removed", "Unavailable"),
        ("UNKNOWN", "Received http2 header with status: 301", "CallFailed"),
    ],
)
def test_a_status_is_unavailable_only_if_it_may_pass(code, status, expected):
    trailers = [] if isinstance(status, str) else [("grpc-status-details-bin", rich_status(status).SerializeToString())]
    error = SimpleNamespace(code=lambda: grpc.StatusCode[code], details=status.__str__, trailing_metadata=trailers.copy)
    assert type(failure_of(error, address="node:1", timeout_s=1)).__name__ == expected


@pytest.mark.parametrize(
    ("permission", "kind"), [("fly", "document"), ("user", "document"), ("view", "ship"), ("view", "is_open")]
)
async def test_a_name_outside_the_schema_has_a_code(authz, permission, kind):
    await authz.write_schema("entity user {} entity document { relation view @user } rule is_open(a boolean) { a }")
    for method, subject, target in [
        ("check", "user:ann", f"{kind}:1"),
        ("filter", "user:ann", [f"{kind}:1"]),
        ("lookup_entities", "user:ann", kind),
        ("lookup_subjects", "user", f"{kind}:1"),
    ]:
        with pytest.raises(CallFailed) as raised:
            await getattr(authz, method)(subject, permission, target)
        copy = pickle.loads(pickle.dumps(raised.value))
        assert (copy.detail_code, is_outside_schema(copy)) == ("OUTSIDE_SCHEMA", True)


def test_a_missing_schema_is_not_outside_the_schema(ringward_address):
    with (
        ringward_client.Client(ringward_address, tenant="no-schema", timeout=PATIENCE_S) as client,
        pytest.raises(CallFailed, match="has no schema") as raised,
    ):
        client.check(*QUESTION)
    assert not is_outside_schema(raised.value)
