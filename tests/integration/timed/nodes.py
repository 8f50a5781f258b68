"""Fixtures for a node on the test's clock."""

from functools import partial

import grpc
import pytest

from ringward.api.settings import WatchSettings
from ringward.node.node import open_node
from ringward.node.settings import DatabaseEngine, DatabaseSettings, NodeSettings
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.sqlite import SqliteStorage


@pytest.fixture
async def node(clock, monkeypatch):
    database = DatabaseSettings()
    if clock.uri:
        database = DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(clock.uri))
    monkeypatch.setattr(SqliteStorage, "open", partial(SqliteStorage.open, clock=clock))
    settings = NodeSettings(
        host="127.0.0.1", grpc_port=0, database=database, watch=WatchSettings(enabled=True), grace_s=0.1
    )
    async with open_node(settings) as opened:
        yield opened


@pytest.fixture
async def channel(node):
    async with grpc.aio.insecure_channel(node.grpc_address) as opened:
        yield opened
