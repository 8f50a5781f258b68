"""A node names the cause of a refused snap token, and clients get the same from the texts of older nodes."""

from dataclasses import replace

import grpc
import pytest

from ringward.api.settings import WatchSettings
from ringward.model.snapshot import decode_snap_token, encode_snap_token
from ringward.node.node import open_node, opened_storage
from ringward.node.settings import DatabaseEngine, DatabaseSettings
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.past_pb2 import PastRequest
from ringward.sdk import errors
from tests.api.feed_calls import feed
from tests.support.client import TENANT, Client

SCHEMA = "entity user {}\nentity doc { relation viewer @user }"
DOCS = {"entity": {"type": "doc"}}


@pytest.fixture
def node_settings(node_settings, any_store, tmp_path):
    is_postgres = any_store.engine is DatabaseEngine.POSTGRES
    database = any_store if is_postgres else DatabaseSettings(DatabaseEngine.SQLITE, tmp_path / "db")
    return replace(node_settings, database=database, watch=WatchSettings(enabled=True))


async def read(channel, token):
    request = pb.AttributeReadRequest(tenant_id=TENANT, metadata={"snap_token": token}, filter=DOCS)
    await Client(channel).call("Data.ReadAttributes", request)


async def watch(channel, token):
    async with feed(channel, snap_token=token) as next_message:
        await next_message()


async def ask_past(channel, token):
    question = {"tenant_id": TENANT, "metadata": {}, "filter": DOCS}
    await Client(channel).call("Past.Ask", PastRequest(tenant_id=TENANT, snap_token=token, read_attributes=question))


async def refused_token(settings, cause):
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        client = Client(channel)
        await client.write_schema(SCHEMA)
        token = await client.write("doc:1#viewer@user:ann")
        await client.write("doc:2#viewer@user:ann")
        if cause == "TOKEN_ERASED":
            await client.call("Tenancy.Delete", pb.TenantDeleteRequest(id=TENANT))
            await client.write_schema(SCHEMA)
    snapshot = decode_snap_token(token)
    async with opened_storage(settings.database) as store:
        if cause == "TOKEN_EXPIRED":
            await store.collect_garbage(0)
        if cause == "TOKEN_LOST":
            snapshot = snapshot._replace(epoch=snapshot.epoch ^ 1)
        return encode_snap_token(snapshot, store.mark ^ (cause == "TOKEN_FOREIGN"))


@pytest.mark.parametrize("cause", ["TOKEN_LOST", "TOKEN_FOREIGN", "TOKEN_EXPIRED", "TOKEN_ERASED"])
async def test_a_refusal_has_its_cause_in_the_metadata(node_settings, cause):
    token = await refused_token(node_settings, cause)
    async with open_node(node_settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        for call in (read, watch, ask_past):
            with pytest.raises(grpc.aio.AioRpcError) as raised:
                await call(channel, token)
            failure = errors.failure_of(raised.value, address="node", timeout_s=1)
            # A read from PostgreSQL tests one horizon for both garbage collection and erasures.
            is_from_postgres = call is read and node_settings.database.engine is DatabaseEngine.POSTGRES
            expected = "TOKEN_EXPIRED" if is_from_postgres and cause == "TOKEN_ERASED" else cause
            assert failure.detail_code == expected, call
            assert failure.reason == ("InvalidRequest" if cause == "TOKEN_FOREIGN" else "SnapshotExpired")
            assert errors.token_refusal(failure).value == expected, call


@pytest.mark.parametrize(
    ("detail_code", "is_lost"), [("TOKEN_LOST", True), ("TOKEN_OF_A_LATER_RELEASE", False), ("", False)]
)
def test_only_a_known_detail_code_names_the_cause(detail_code, is_lost):
    failure = errors.CallFailed("is too old: or a subject was erased", grpc.StatusCode.INVALID_ARGUMENT)
    failure.detail_code = detail_code
    assert errors.token_refusal(failure) is (errors.TokenRefusal.LOST if is_lost else None)
