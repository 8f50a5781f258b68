"""Gives tests the stores of running nodes."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest

from ringward.node.stores import opened_storage
from ringward.storage.base import Storage


@pytest.fixture
def opened_stores(monkeypatch: pytest.MonkeyPatch) -> list[Storage]:
    """The stores of the nodes that are opened from now on."""
    stores: list[Storage] = []

    @asynccontextmanager
    async def opened(*arguments: Any, **options: Any) -> AsyncIterator[Storage]:
        async with opened_storage(*arguments, **options) as storage:
            stores.append(storage)
            yield storage

    monkeypatch.setattr("ringward.node.node.opened_storage", opened)
    return stores
