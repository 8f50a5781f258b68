"""Opens a stream of the Feed service, and reads its messages."""

import asyncio
from contextlib import asynccontextmanager

from ringward.convert import tuple_from_proto
from ringward.proto.ringward.v1.feed_pb2 import FeedRequest, FeedResponse
from tests.support.client import TENANT
from tests.support.patience import PATIENCE_S


def texts(response):
    """The relationships that a message creates."""
    assert all(each.operation == each.OPERATION_CREATE for each in response.changes.data_changes)
    return [f"+{tuple_from_proto(each.tuple)}" for each in response.changes.data_changes]


@asynccontextmanager
async def feed(channel, tenant=TENANT, **options):
    """Yield a function that returns the next message."""
    method = channel.unary_stream("/ringward.v1.Feed/Watch", FeedRequest.SerializeToString, FeedResponse.FromString)
    call = method(FeedRequest(tenant_id=tenant, **options))
    async with asyncio.timeout(PATIENCE_S):
        await call.initial_metadata()
        yield call.read
    call.cancel()
