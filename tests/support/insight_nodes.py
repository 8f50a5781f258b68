"""Running nodes for the tests of past moments and of undo."""

from contextlib import asynccontextmanager
from dataclasses import replace
from typing import NamedTuple

import grpc
import pytest

from ringward.node.node import Node, open_node
from ringward.node.settings import DatabaseSettings
from tests.support.client import Client, explanation
from tests.support.insight_calls import SETTINGS, client_of

SCHEMA = """
entity user {}
entity group { relation member @user }
entity doc {
  relation viewer @user @group#member
  relation blocked @user @group#member
  attribute note string
  attribute locked boolean
  permission view = viewer not blocked not locked
}
"""


class RunningNode(NamedTuple):
    node: Node
    channel: grpc.aio.Channel
    client: Client
    database: DatabaseSettings


@asynccontextmanager
async def running(database, **settings):
    async with (
        open_node(replace(SETTINGS, database=database, **settings)) as node,
        grpc.aio.insecure_channel(node.grpc_address) as channel,
    ):
        yield RunningNode(node, channel, client_of(channel), database)


async def refusal(call):
    """The status and the explanation of a call that fails."""
    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await call
    return raised.value.code(), explanation(raised.value)
