"""Real nodes behind nginx, which keeps its connections to them and does not repeat a POST that it has sent."""

from __future__ import annotations

import asyncio
import json
import socket
import subprocess
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path

import pytest

from tests.support.eventually import eventually
from tests.support.patience import PATIENCE_S
from tests.support.processes import free_port
from tests.support.rest import CAN, CHECK, WATCH, Rest, client_of
from tests.support.running_node import running_node

pytestmark = pytest.mark.extended

SCHEMA = {"schema": "entity user {} entity doc { relation view @user }"}
CALLERS = 16
CONFIGURATION = """
daemon off; master_process off; pid nginx.pid; error_log stderr;
events {}
http {
  access_log off;
  client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
  upstream nodes { %s keepalive 32; }
  server {
    listen 127.0.0.1:%d;
    location / { proxy_pass http://nodes; proxy_http_version %s; proxy_set_header Connection ""; }
  }
}
"""


@asynccontextmanager
async def nginx(folder: Path, *urls: str, version: str = "1.1") -> AsyncIterator[Rest]:
    """A client of nginx, in front of nodes that get a schema."""
    for url in urls:
        async with client_of(url) as direct:
            await direct.post("/v1/tenants/t1/schemas/write", SCHEMA)
    port, servers = free_port(), "".join(f"server {url.removeprefix('http://')};" for url in urls)
    (folder / "nginx.conf").write_text(CONFIGURATION % (servers, port, version))

    async def listens() -> bool:
        with socket.socket() as attempt:
            return attempt.connect_ex(("127.0.0.1", port)) == 0

    command = ["nginx", "-p", folder, "-c", "nginx.conf", "-e", "stderr"]
    with subprocess.Popen(command) as process:  # noqa: ASYNC220
        try:
            await eventually(listens)
            async with client_of(f"http://127.0.0.1:{port}") as client:
                yield client
        finally:
            process.kill()


async def test_no_check_fails_while_a_node_stops(tmp_path: Path) -> None:
    statuses: Counter[int] = Counter()
    with running_node(home=tmp_path) as staying, ExitStack() as stack:
        leaving = stack.enter_context(running_node("--server-drain-delay=200ms", home=tmp_path))
        async with nginx(tmp_path, staying.rest, leaving.rest) as client:
            is_loaded = asyncio.Event()

            async def stop() -> None:
                await is_loaded.wait()
                await asyncio.to_thread(stack.close)

            async def ask() -> None:
                while not stopping.done():
                    statuses[(await client.post(CHECK, CAN)).status] += 1
                    if statuses.total() > 10 * CALLERS:
                        is_loaded.set()

            stopping = asyncio.create_task(stop())
            await asyncio.gather(stopping, *(ask() for _ in range(CALLERS)))
    assert set(statuses) == {200}


@pytest.mark.parametrize("version", ["1.0", "1.1"])
async def test_watch_is_not_buffered(tmp_path: Path, version: str) -> None:
    row = {"entity": CAN["entity"], "relation": "view", "subject": CAN["subject"]}
    with running_node(home=tmp_path) as node:
        async with (
            nginx(tmp_path, node.rest, version=version) as client,
            asyncio.timeout(PATIENCE_S),
            client.session.post(client.url + WATCH, json={}) as stream,
        ):
            written = await client.post("/v1/tenants/t1/data/write", {"metadata": {}, "tuples": [row]})
            line = json.loads(await stream.content.readline())
    assert line["result"]["changes"]["snap_token"] == written.body["snap_token"]
