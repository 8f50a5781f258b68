"""A gRPC client that connects to HAProxy just as it reloads.

The stopping worker then sends GOAWAY together with its first SETTINGS. grpcio takes such a connection for ready, yet
sends nothing on it, until HAProxy closes it.
"""

import asyncio
import csv
import os
import signal
from contextlib import closing
from functools import partial

import aiohttp
import grpc
import pytest

from tests.deploy.balancers import USUAL_PORTS, Tls, running_balancer
from tests.deploy.stand_in_nodes import StandInNodes
from tests.support.eventually import eventually
from tests.support.loopback import serving
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.processes import free_port

pytestmark = pytest.mark.extended

GOAWAY = bytes.fromhex("000008 07 00 00000000")  # the header of that frame


async def copy(reader, writer):
    with closing(writer):
        while data := await reader.read(2**16):
            writer.write(data)


@pytest.mark.parametrize("has_tls", [True, False])
async def test_a_call_passes_whose_connection_the_stopping_worker_has_accepted(has_tls, tmp_path):
    ports = {usual: free_port() for usual in USUAL_PORTS}
    tls = Tls(tmp_path) if has_tls else None
    context = tls and tls.client_context()
    if context:
        context.set_alpn_protocols(["h2"])

    def connect():
        return asyncio.open_connection("127.0.0.1", ports["3478"], ssl=context)

    async def is_accepted():
        async with aiohttp.request("GET", f"http://127.0.0.1:{ports['8404']}/;csv") as page:
            rows = csv.DictReader((await page.text()).splitlines())
        return any((row["# pxname"], row["svname"], row["scur"]) == ("grpc", "FRONTEND", "1") for row in rows)

    async def relay(from_client, to_client):
        """Give the client's first connection to the old worker, and pass its first frames on in one piece."""
        is_first = bool(early)
        from_balancer, to_balancer = early.pop() if is_first else await connect()
        sending = asyncio.create_task(copy(from_client, to_balancer))
        if is_first:
            to_client.write(await from_balancer.readuntil(GOAWAY) + await from_balancer.readexactly(8))
        await asyncio.gather(sending, copy(from_balancer, to_client))

    async def is_reloaded(balancer):
        """Signal until the old worker stops, since a master ignores the signal while it starts."""
        if "Proxy grpc stopped" in (tmp_path / "haproxy/balancer.log").read_text():
            return True
        os.kill(balancer.pid, signal.SIGUSR2)
        await asyncio.sleep(0.5)
        return False

    def edit(text):
        """No other timeout may close the connection."""
        return text.replace("keep-alive 1m", f"keep-alive {NEVER_S}s")

    async with StandInNodes(ports, tls).running() as nodes:
        with running_balancer("haproxy", ports, tmp_path, tls, edit, options=["-W"]) as balancer:
            early = [await connect()]
            await eventually(is_accepted)
            await eventually(partial(is_reloaded, balancer))
            port = free_port()
            async with serving(relay, "127.0.0.1", port), grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel:
                await channel.unary_unary("/base.v1.Data/Write")(b"write", timeout=PATIENCE_S)
    assert nodes.calls == [b"write"]
