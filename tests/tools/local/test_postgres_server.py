"""Migrating a local PostgreSQL server."""

from unittest.mock import AsyncMock

import pytest

from ringward.model.errors import Unavailable
from ringward.tools.local import postgres_server


async def test_a_failed_migration_raises_in_the_caller(monkeypatch):
    monkeypatch.setattr(postgres_server.Migrations, "up", AsyncMock(side_effect=Unavailable("the disk is full")))
    with pytest.raises(Unavailable, match="the disk is full"):
        postgres_server.migrate("postgresql://postgres@127.0.0.1/unused")
