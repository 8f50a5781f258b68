"""A node as its users run it, on the native transport, for clients that mean it no good."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator

import grpc
import pytest

from tests.integration.transport.victim import MAX_GROWTH_MB, Victim
from tests.support.api import SCHEMA
from tests.support.client import Client
from tests.support.needs import require_native
from tests.support.patience import PATIENCE_S
from tests.support.programs import read_until, started


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Victim]:
    require_native()
    home = tmp_path_factory.mktemp("home")
    options = ["--grpc-transport=native", "--grpc-port=0", "--http-enabled=false", "--server-host=127.0.0.1"]
    with started("serve", *options, "--database-engine=memory", "--log-level=error", home=home) as process:
        yield Victim(process, read_until(process, "gRPC").split()[1])
        process.terminate()
        _, errors = process.communicate(timeout=PATIENCE_S)
        assert errors.replace("stopping; once more to end at once", "").strip() == ""


@pytest.fixture
async def victim(node: Victim) -> AsyncIterator[Victim]:
    """The node; at the end it still answers, nobody is held on to, and its memory is what it was, or nearly."""
    async with grpc.aio.insecure_channel(node.address) as channel:
        client = Client(channel)
        await client.write_schema(SCHEMA)
        await client.write("doc:1#owner@user:1")
        before_mb, files = node.memory_mb, node.open_files
        yield node
        assert await client.within(5).can("doc:1#view@user:1")
        assert node.memory_mb - before_mb < MAX_GROWTH_MB
        assert node.open_files < files + 100
