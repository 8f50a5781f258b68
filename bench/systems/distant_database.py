"""Runs PostgreSQL as if across availability zones, with delays to its clients and to a synchronous standby."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

from ringward.bench.systems.system import delayed_server, durable_server
from ringward.tools.local.ports import free_port
from ringward.tools.local.postgres_server import PostgresServer, server_folder

STANDBY_DELAY_MS = 2.0

_AWAIT_STANDBY = """
SET statement_timeout = '60s';
DO $$ BEGIN
  WHILE NOT EXISTS (SELECT FROM pg_stat_replication WHERE sync_state = 'sync' AND state = 'streaming') LOOP
    PERFORM pg_sleep(0.05), pg_stat_clear_snapshot();
  END LOOP;
END $$"""


@asynccontextmanager
async def distant_database(
    folder: Path, delay_ms: float, settings: Mapping[str, str] | None = None
) -> AsyncIterator[tuple[PostgresServer, Mapping[str, int]]]:
    """Run a primary and a standby; yield the primary at its delayed address, and the other processes' ids by name.

    A commit returns when both servers have flushed it. Raises NotStarted and PostgresMissing.

    Args:
        folder: A folder for logs.
        delay_ms: The time that is added to each round trip of a client.
        settings: The user's settings for both servers.
    """
    async with AsyncExitStack() as stack:
        primary = stack.enter_context(durable_server(settings))
        for_clients, proxy = await stack.enter_async_context(delayed_server(primary, delay_ms, folder=folder))
        for_standby, standby_proxy = await stack.enter_async_context(
            delayed_server(primary, STANDBY_DELAY_MS, folder=folder)
        )
        standby = PostgresServer(stack.enter_context(server_folder()), free_port())
        backup = ("--write-recovery-conf", "--create-slot", "--slot=standby", "--checkpoint=fast", "--no-sync")
        primary.run("pg_basebackup", "-D", standby.folder / "data", "-d", for_standby.uri(), *backup)
        standby.configure(port=str(standby.port))
        standby.start()
        stack.callback(standby.stop, "immediate")
        primary.configure(synchronous_standby_names="*")
        primary.execute("SELECT pg_reload_conf()")
        primary.execute(_AWAIT_STANDBY)
        yield for_clients, {"proxy": proxy, "standby": standby.pid, "standby_proxy": standby_proxy}
