"""Changes.ApplyParts writes all parts of a change in one transaction, or nothing."""

from contextlib import asynccontextmanager

import grpc
import pytest

from ringward.api.limits import request_memory
from ringward.node.node import open_node
from ringward.proto.ringward.v1.changes_pb2 import ApplyResponse, ChangePart
from tests.support.client import TENANT, Client, explanation, tuple_message

pytestmark = pytest.mark.both_transports

SCHEMA = "entity user {}  entity shed { relation opener @user  permission open = opener }"
OLD = "shed:old#opener@user:zoe"


def part(*texts, deletes=(), has_more=True, tenant=TENANT, **more):
    return ChangePart(
        tenant_id=tenant,
        relationships=[{"tuple": tuple_message(each)} for each in texts],
        deletes=[{"tuple": tuple_message(each)} for each in deletes],
        has_more=has_more,
        **more,
    )


def sheds(first, count):
    return [f"shed:{number}#opener@user:zoe" for number in range(first, first + count)]


@asynccontextmanager
async def node(settings):
    """Yields a function that sends parts, and one that says whether Zoe opens some sheds."""
    async with open_node(settings) as opened, grpc.aio.insecure_channel(opened.grpc_address) as channel:
        client = Client(channel)
        await client.write_schema(SCHEMA)
        await client.write(OLD)
        method = "/ringward.v1.Changes/ApplyParts"
        send = channel.stream_unary(method, ChangePart.SerializeToString, ApplyResponse.FromString)

        async def opens(*ids):
            return [await client.can(f"shed:{each}#open@user:zoe") for each in ids]

        yield send, opens


async def test_the_parts_may_have_more_rows_than_one_write(node_settings):
    async with node(node_settings) as (send, opens):
        parts = [part(*sheds(0, 1001)), part(), part(*sheds(1001, 500), deletes=[OLD, *sheds(0, 1)], has_more=False)]
        response = await send(iter(parts))
        assert (response.deleted, await opens("old", 0, 1500)) == (1, [False, True, True])


async def test_an_addition_shortens_no_period(node_settings):
    async with node(node_settings) as (send, opens):
        later = {"tuple": tuple_message(OLD), "starts_at": {"seconds": 4_000_000_000}}
        await send(iter([part(*sheds(0, 1)), part(additions=[later], has_more=False)]))
        assert await opens("old", 0) == [True, True]


FIRST = part(*sheds(0, 1), deletes=[OLD])


@pytest.mark.parametrize(
    ("parts", "code", "words"),
    [
        ([FIRST], "INVALID_ARGUMENT", "the last part of the change is missing"),
        ([FIRST, part(tenant="other", has_more=False)], "INVALID_ARGUMENT", "another tenant"),
        ([FIRST, part(has_more=False), part(has_more=False)], "INVALID_ARGUMENT", "follows the last one"),
        ([FIRST, part("shed:1#opens@user:zoe", has_more=False)], "NOT_FOUND", "opens"),
        ([FIRST, part("shed:a b#opener@user:zoe", has_more=False)], "INVALID_ARGUMENT", "id"),
        ([FIRST, part(not_after={"seconds": 1}, has_more=False)], "DEADLINE_EXCEEDED", "not_after"),
        ([FIRST, *[part(*sheds(1, 50))] * 9, part(has_more=False)], "RESOURCE_EXHAUSTED", "max_request_memory"),
    ],
)
async def test_a_faulty_change_writes_nothing(monkeypatch, node_settings, parts, code, words):
    monkeypatch.setattr(request_memory, "_MIN_STREAMED_BYTES", 5000)
    monkeypatch.setattr(request_memory, "_EXPANSION", 2**20)
    async with node(node_settings) as (send, opens):
        with pytest.raises(grpc.aio.AioRpcError) as refusal:
            await send(iter(parts))
        assert (refusal.value.code().name, words in explanation(refusal.value)) == (code, True)
        assert await opens("old", 0) == [True, False]


async def test_neither_does_a_cancelled_one(node_settings):
    async with node(node_settings) as (send, opens):
        call = send()
        await call.write(FIRST)
        assert await opens("old", 0) == [True, False]
        call.cancel()
        await send(iter([part(*sheds(1, 1), has_more=False)]))
        assert await opens("old", 0, 1) == [True, False, True]
