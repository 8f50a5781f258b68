"""A TCP relay whose connections a test can silence."""

import asyncio
from contextlib import closing


class SilentRelay:
    """Passes bytes on to a node. After ``silence`` it drops those of all earlier connections, and closes none."""

    def __init__(self, node_address):
        self._host, self._port = node_address.split(":")
        self._generation = 0

    def silence(self):
        self._generation += 1

    async def pass_on(self, reader, writer):
        generation = self._generation

        async def copy(source, sink):
            while chunk := await source.read(65_536):
                if generation == self._generation:
                    sink.write(chunk)

        node_reader, node_writer = await asyncio.open_connection(self._host, self._port)
        with closing(node_writer):
            await asyncio.gather(copy(reader, node_writer), copy(node_reader, writer))
