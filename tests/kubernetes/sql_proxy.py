"""Stands in for the Cloud SQL Auth Proxy inside a pod: a plain TCP proxy with the flags of values/cloud-sql.yaml.

The instance is ``HOST:PORT`` of the tests' PostgreSQL. It runs until SIGTERM, which drops all connections at once.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import signal
from contextlib import closing, suppress
from functools import partial


async def main() -> None:
    parser = argparse.ArgumentParser()
    for name in ("instance", "--port", "--http-address", "--http-port"):
        parser.add_argument(name)
    for name in ("--exit-zero-on-sigterm", "--health-check", "--private-ip", "--structured-logs"):
        parser.add_argument(name, action="store_true")
    flags = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0 if flags.exit_zero_on_sigterm else 143))
    server = await asyncio.start_server(partial(_forward, flags.instance), "127.0.0.1", flags.port)
    if flags.health_check:
        await asyncio.start_server(_answer_probe, flags.http_address or "127.0.0.1", flags.http_port)
    await server.serve_forever()


async def _forward(instance: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    host, port = instance.split(":")
    from_database, to_database = await asyncio.open_connection(host, port)
    await asyncio.gather(_copy(reader, to_database), _copy(from_database, writer))


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer), suppress(ConnectionError):
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()


async def _answer_probe(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer):
        path = (await reader.readuntil(b"\r\n\r\n")).split()[1]
        writer.write(b"HTTP/1.0 %d \r\n\r\n" % (200 if path in (b"/startup", b"/liveness") else 404))


if __name__ == "__main__":
    asyncio.run(main())
