"""The commands, which use the client's connection, wait out the refusals of a busy node."""

import grpc
import pytest

from ringward.model.errors import LimitExceeded
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.sdk.operations import Scope
from ringward.sdk.rows import StoredRows
from ringward.tools.client import connection, retries
from ringward.tools.client.connection import CallFailed, NodeAccess, connected
from ringward.tools.client.pages import current_snap_token, schema_versions


@pytest.fixture
def relay(new_relay, monkeypatch):
    monkeypatch.setattr(connection, "_BACKOFF", connection.Backoff(0, 0))
    monkeypatch.setattr(retries, "_CALL_PAUSES_S", (0,))
    return new_relay()


def reconciled_schema(node):
    return StoredRows(Scope(node.address, node.tenant, 1, 30), node.run).schema()


@pytest.mark.parametrize("read", [schema_versions, current_snap_token, reconciled_schema])
def test_a_refused_call_is_repeated(relay, ringward_tenant, read):
    relay.refusals = 12
    with connected(NodeAccess(relay.address, tenant=ringward_tenant)) as node:
        assert read(node)


def test_a_refused_stream_is_opened_again(relay, ringward_tenant, ringward_client):
    request = pb.WatchRequest(tenant_id=ringward_tenant, snap_token=ringward_client.write("team:a#member@user:ann"))
    token = ringward_client.write("team:a#member@user:ben")
    relay.stream_errors = [LimitExceeded("too many calls", retry_after_s=0.001)] * 2
    with connected(NodeAccess(relay.address)) as node:
        assert next(node.stream("/base.v1.Watch/Watch", request, pb.WatchResponse)).changes.snap_token == token


def test_a_wait_beyond_the_timeout_is_an_error_and_not_an_empty_token(relay):
    relay.refusals, relay.retry_after_s = 1, 3600
    with connected(NodeAccess(relay.address)) as node, pytest.raises(CallFailed, match="too many calls"):
        current_snap_token(node)


def test_a_large_request_that_a_busy_node_refuses_is_not_taken_for_too_large(relay):
    relay.refusals, relay.retry_after_s = 2, 3600
    request = pb.SchemaWriteRequest(schema=" " * 2**21)
    with connected(NodeAccess(relay.address)) as node, pytest.raises(CallFailed) as raised:
        retries.RetryingCaller(node).call("/base.v1.Schema/Write", request, pb.SchemaWriteResponse)
    assert raised.value.code is grpc.StatusCode.RESOURCE_EXHAUSTED
