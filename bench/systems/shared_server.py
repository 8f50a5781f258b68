"""Runs the PostgreSQL server that the systems of a run share: on this machine, or as if in another zone."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

from ringward.bench.options import BenchOptions
from ringward.bench.systems.distant_database import STANDBY_DELAY_MS, distant_database
from ringward.bench.systems.system import DURABLE_SETTINGS, durable_server
from ringward.tools.local.postgres_server import PostgresServer


@dataclass(slots=True)
class SharedServer:
    """A server that starts only if a system needs it.

    Attributes:
        server: None until it has started.
        overhead: The ids of the proxies and the standby, by name. Their CPU time counts for no system.
    """

    _options: BenchOptions
    _stack: AsyncExitStack
    server: PostgresServer | None = None
    overhead: Mapping[str, int] = field(default_factory=dict)

    def start(self) -> PostgresServer:
        """Start the server with the first call, and return it; raise NotStarted or PostgresMissing."""
        if self.server is None:
            self.server = self._stack.enter_context(durable_server(self._options.postgres_settings))
        return self.server

    def conditions(self) -> Mapping[str, str]:
        """Describe the server for the report, if it has started."""
        if self.server is None:
            return {}
        place = "on the same machine, with fsync"
        if self.overhead:
            standby = f"a synchronous standby {STANDBY_DELAY_MS:g} ms from it"
            place = f"with fsync, {self._options.database_delay:g} ms away, and {standby}"
        settings = {**DURABLE_SETTINGS, **self._options.postgres_settings}
        return {
            "database": f"PostgreSQL {self.server.version} {place}",
            "database settings": ", ".join(f"{name}={value}" for name, value in settings.items()),
        }


@asynccontextmanager
async def shared_server(options: BenchOptions, folder: Path) -> AsyncIterator[SharedServer]:
    """Provide a new server while the context lasts; raise NotStarted or PostgresMissing.

    Args:
        folder: A folder for logs.
    """
    async with AsyncExitStack() as stack:
        shared = SharedServer(options, stack)
        if options.delays_all_systems and options.database_delay:
            distant = distant_database(folder, options.database_delay, options.postgres_settings)
            shared.server, shared.overhead = await stack.enter_async_context(distant)
        yield shared
