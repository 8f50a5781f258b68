"""The harness's servers leave no socket and no task, however far a new connection has got when they stop.

The plugin in ``leaks.py`` fails a test that leaves a socket.
"""

import asyncio
import socket
from contextlib import asynccontextmanager
from urllib.parse import urlsplit

import pytest

from tests.support.database_proxy import database_proxy
from tests.support.loopback import serving
from tests.support.processes import free_port
from tests.support.proxy import Proxy
from tests.support.server_name import ServerName, silent_port

TURNS = 20  # of the event loop; a proxy needs about ten to accept a connection and open its own


def plain_server(_target):
    return serving(lambda reader, _writer: reader.read())


@asynccontextmanager
async def proxy(target):
    async with Proxy(f"127.0.0.1:{target}").running() as running:
        yield running.port


@asynccontextmanager
async def server_name(target):
    name = ServerName(target)
    async with name.listening():
        yield name.port


@asynccontextmanager
async def proxy_of_database(target):
    async with database_proxy(f"postgresql://127.0.0.1:{target}/test") as running:
        yield urlsplit(running.uri).port


@pytest.mark.parametrize("is_target_up", [True, False], ids=["target-up", "target-down"])
@pytest.mark.parametrize("server", [plain_server, proxy, server_name, proxy_of_database])
async def test_a_server_that_stops_during_a_new_connection_leaves_nothing(server, is_target_up):
    with silent_port() as target:
        for turns in range(TURNS):
            with socket.socket() as client:
                async with server(target if is_target_up else free_port()) as port:
                    client.connect(("127.0.0.1", port))
                    client.send(b"hello")
                    for _ in range(turns):
                        await asyncio.sleep(0)
                assert asyncio.all_tasks() == {asyncio.current_task()}, f"after {turns} turns"


async def test_an_error_of_a_conversation_is_raised_when_the_server_stops():
    async def fail(_reader, _writer):
        raise ValueError("a mistake in the test")

    async def call():
        async with serving(fail) as port:
            with socket.create_connection(("127.0.0.1", port)) as client:
                client.setblocking(False)
                assert await asyncio.get_running_loop().sock_recv(client, 1) == b""

    with pytest.raises(ValueError, match="a mistake in the test"):
        await call()
