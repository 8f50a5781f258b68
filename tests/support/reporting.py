"""Opens nodes in the test's process, and reads their reports."""

import grpc

from ringward.api.settings import OperationsSettings, RestSettings
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from ringward.proto.ringward.v1.inspect_pb2 import DescribeClusterRequest
from tests.support.client import Client

SCHEMA = "entity user {} entity doc { relation viewer @user }"


async def opened(stack, *, console=True, metrics=False, **more):
    http = RestSettings(port=0, console=console)
    operations = OperationsSettings(port=0) if metrics else None
    settings = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, http=http, operations=operations, **more)
    node = await stack.enter_async_context(open_node(settings))
    return node, Client(await stack.enter_async_context(grpc.aio.insecure_channel(node.grpc_address)))


async def described(client, **request):
    return await client.call("Inspect.DescribeCluster", DescribeClusterRequest(**request))
