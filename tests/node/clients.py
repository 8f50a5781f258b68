"""A schema and a client for tests of a whole node."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import grpc

from ringward.node.node import Node, open_node
from ringward.node.settings import NodeSettings
from tests.support.client import Client

SCHEMA = """
entity user {}
entity doc {
  relation viewer @user
  attribute public boolean
  permission view = viewer or public
}
"""


@asynccontextmanager
async def client_of(settings: NodeSettings) -> AsyncIterator[Client]:
    """A client of a new node, which ends with the context."""
    async with open_node(settings) as node, connected(node) as client:
        yield client


@asynccontextmanager
async def connected(node: Node) -> AsyncIterator[Client]:
    async with grpc.aio.insecure_channel(node.grpc_address) as channel:
        yield Client(channel)
