"""Calls that can be retried without the writer leave no reference cycles."""

from __future__ import annotations

import asyncio
import gc
import weakref
from typing import Any
from unittest.mock import AsyncMock

from ringward.cluster.tenants.heads.outage import WriterOutage
from ringward.model.errors import Unavailable
from tests.support.patience import NEVER_S


async def test_a_cancelled_call_is_freed_without_the_garbage_collector() -> None:
    outage = WriterOutage()
    gc.disable()
    try:
        call = asyncio.ensure_future(outage.retry_on_outage(asyncio.Event().wait))
        await asyncio.sleep(0)
        task: weakref.ref[Any] = weakref.ref(call)
        call.cancel()
        await asyncio.wait([call])
        del call
        assert task() is None
    finally:
        gc.enable()


async def test_a_call_stops_waiting_for_the_head_when_another_finds_the_writer_lost(monkeypatch):
    monkeypatch.setattr("ringward.cluster.tenants.heads.outage.PATIENCE_S", NEVER_S)
    writer = WriterOutage()
    waiting = asyncio.create_task(writer.read(asyncio.Event().wait, accepts_stale=True))
    await asyncio.sleep(0)
    await writer.read(AsyncMock(side_effect=Unavailable("no writer")), accepts_stale=True)
    assert await waiting is None
