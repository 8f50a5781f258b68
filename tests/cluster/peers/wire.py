"""A stream between two peers of which the test is one."""

from __future__ import annotations

import asyncio
from typing import Any

from ringward.transport.grpcio import AwaitedStream
from tests.support.patience import PATIENCE_S


class Wire(AwaitedStream):
    """Says what the test has it say; ``may_write`` cleared, it takes nothing. reads, speaks: the types of frames."""

    def __init__(self, *, reads, speaks) -> None:
        self.written: asyncio.Queue[Any] = asyncio.Queue()
        self.coming: asyncio.Queue[bytes | None] = asyncio.Queue()
        self.may_write = asyncio.Event()
        self.may_write.set()
        self._reads, self._speaks = reads, speaks
        super().__init__(self.coming.get, self._keep)

    async def _keep(self, raw: bytes) -> None:
        await self.may_write.wait()
        self.written.put_nowait(self._reads.FromString(raw))

    def says(self, **frame: Any) -> None:
        self.coming.put_nowait(self._speaks(**frame).SerializeToString())

    async def frame(self) -> Any:
        async with asyncio.timeout(PATIENCE_S):
            return await self.written.get()


async def turns(count: int = 20) -> None:
    for _ in range(count):
        await asyncio.sleep(0)
