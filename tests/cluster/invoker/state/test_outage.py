"""Calls that can be retried without the writer leave no reference cycles."""

from __future__ import annotations

import asyncio
import gc
import weakref
from typing import Any

from ringward.cluster.invoker.state.outage import WriterOutage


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
