"""The server at the address of a running node's database is replaced by one that counts from a lower transaction id."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import grpc
import pytest

from ringward.node.node import open_node
from ringward.storage.postgres.admin.repair import Counter, Repair
from ringward.storage.postgres.settings import PostgresSettings
from tests.integration.postgres.load import failure_of
from tests.integration.postgres.serving import SCHEMA, settings_of, until_not_serving, until_serving
from tests.support.client import Client
from tests.support.postgres import PostgresServer, postgres_server

IDS_BEFORE = 20_000


@contextmanager
def replaced(server: PostgresServer) -> Iterator[None]:
    """Meanwhile another server answers at its address, with the same data."""
    dump = server.folder / "dump"
    server.run("pg_dump", "--format=custom", "--file", dump, server.uri())
    server.stop()
    try:
        with postgres_server() as other:
            other.run("pg_restore", "--exit-on-error", "--dbname", other.uri(), dump)
            other.stop()
            other.configure(port=str(server.port))
            other.start()
            yield
    finally:
        server.start()


def ignored(_: Counter) -> None:
    """A report nobody reads."""


@pytest.mark.slow
@pytest.mark.parametrize("max_used_up", [10 * IDS_BEFORE, 100], ids=["ids used up", "stored ids lowered"])
async def test_a_running_node_refuses_until_the_repair_and_goes_on_after_it(
    max_used_up: int, capsys: pytest.CaptureFixture[str]
) -> None:
    with postgres_server() as server:
        server.execute(
            f"DO $$ BEGIN FOR _ IN 1..{IDS_BEFORE} LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$"
        )
        async with open_node(settings_of(server)) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
            client = Client(channel).at_snapshot()
            version = await client.write_schema(SCHEMA)
            token = await client.write("doc:1#viewer@user:1")
            pinned = {"snap_token": token, "schema_version": version}  # needs no head
            with replaced(server):
                await until_not_serving(client)
                for call in (
                    client.can("doc:1#view@user:1"),
                    client.can("doc:1#view@user:1", **pinned),
                    client.write("doc:1#viewer@user:2"),
                ):
                    assert await failure_of(call) is grpc.StatusCode.INTERNAL
                assert "run `ringward repair datastore`" in capsys.readouterr().out
                await Repair(PostgresSettings(server.uri()), max_used_up=max_used_up).run(ignored)
                await until_serving(client)
                assert await client.can("doc:1#view@user:1", **pinned)
                later = await client.write("doc:1#viewer@user:2")
                answers = [await client.can("doc:1#view@user:2", snap_token=one) for one in ("", token, later)]
                assert answers == [True, False, True]
