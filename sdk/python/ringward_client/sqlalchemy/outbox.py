"""``Outbox`` and ``AsyncOutbox``, which keep Ringward equal to the declared classes of a SQLAlchemy application."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Collection
from typing import Any

from sqlalchemy import Engine
from sqlalchemy.util import await_only, greenlet_spawn

from ..clients import AsyncClient, Client, stored_rows
from ..metadata import add_tables
from ..outbox.committed import deliver_committed
from ..outbox.delivery import Delivery
from ..outbox.receipts import Receipt
from ..outbox.reconciliation import MAX_DELETIONS, Reconciliation, reconcile
from ..outbox.tables import OutboxStatus
from ..outbox.triggers.installation import verify_triggers
from ..outbox.worker import deliver_due
from .database import SqlalchemyDatabase, schemas_of
from .tracking import EngineTracker

log = logging.getLogger("ringward_client")


class _OutboxBase:
    def __init__(self, client: Client | AsyncClient, engine: Any, base: Any, *, delivery_engine: Any = None) -> None:
        """Deliver the engine's commits from now on.

        Args:
            client: Receives the changes. A test may replace the attribute of the same name.
            base: The declarative base. Its metadata gets the outbox's two tables.
            delivery_engine: Reaches the same database with a role that sees all rows.
        """
        self.client = client
        self._is_async = isinstance(self, AsyncOutbox)
        engines = (engine, delivery_engine or engine)
        if any(isinstance(each, Engine) == self._is_async for each in engines):
            raise TypeError("an AsyncEngine needs AsyncOutbox, and an Engine needs Outbox")
        engine, delivery_engine = (each.sync_engine if self._is_async else each for each in engines)
        sleep = (lambda seconds: await_only(asyncio.sleep(seconds))) if self._is_async else time.sleep
        self._database = SqlalchemyDatabase(
            engine, base, schemas=schemas_of(engine), delivery_engine=delivery_engine, sleep=sleep
        )
        self._tasks: set[asyncio.Task[None]] = set()
        add_tables(base.metadata)
        self._tracker = EngineTracker(base, self._database, self._deliver_committed)

    def close(self) -> None:
        """Stop delivering after commits, but leave the triggers installed."""
        self._tracker.close()

    @property
    def _delivery(self) -> Delivery:
        return Delivery(self._database, stored_rows(self.client, await_only if self._is_async else None))

    def _verify(self) -> None:
        if not self._database.declarations:
            log.warning("the outbox delivers nothing: no class of its base has __ringward__; import the models first")
        self._delivery.verify()
        verify_triggers(self._database, raises=True)

    def _deliver_committed(self, receipts: Collection[Receipt]) -> None:
        """Deliver the marks of a transaction that has just committed."""
        if not self._is_async:
            deliver_committed(self._delivery, receipts)
            return
        # Use a task of its own, which outlives a cancelled request. A cancelled delivery could not even release its
        # lease.
        task = asyncio.ensure_future(greenlet_spawn(deliver_committed, self._delivery, receipts))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        await_only(asyncio.shield(task))


class Outbox(_OutboxBase):
    """The outbox of an ``Engine``.

    Its methods raise CallFailed.
    """

    def verify(self) -> None:
        """Raise InvalidDeclaration if the schema does not admit the declarations, or if a table lacks triggers.

        A database that cannot be reached, or has no tables yet, gives a warning in the log.
        """
        self._verify()

    def deliver(self) -> int:
        """Deliver what is due, and return the number of delivered entities."""
        return deliver_due(self._delivery)

    def status(self) -> OutboxStatus:
        """Return how much is undelivered, and for how long."""
        return self._delivery.status()

    def reconcile(
        self,
        *,
        repair: bool = False,
        max_deletions: int = MAX_DELETIONS,
        allow_mass_deletion: bool = False,
        allow_rejected_bans: bool = False,
        shard: bool = False,
    ) -> Reconciliation:
        """Compare all declared rows with Ringward, and with ``repair`` write the differences.

        Raises InvalidDeclaration and TooManyDeletions.
        """
        return reconcile(
            self._delivery,
            repair=repair,
            max_deletions=max_deletions,
            allow_mass_deletion=allow_mass_deletion,
            allow_rejected_bans=allow_rejected_bans,
            shard=shard,
        )

    def run_command[T](self, command: Callable[[Delivery], T]) -> T:
        """Run a command of ``python -m ringward_client``."""
        return command(self._delivery)


class AsyncOutbox(_OutboxBase):
    """The outbox of an ``AsyncEngine``, with the methods of ``Outbox``."""

    async def verify(self) -> None:
        """See Outbox."""
        await greenlet_spawn(self._verify)

    async def deliver(self) -> int:
        """See Outbox."""
        return await greenlet_spawn(deliver_due, self._delivery)

    async def status(self) -> OutboxStatus:
        """See Outbox."""
        return await greenlet_spawn(self._delivery.status)

    async def reconcile(
        self,
        *,
        repair: bool = False,
        max_deletions: int = MAX_DELETIONS,
        allow_mass_deletion: bool = False,
        allow_rejected_bans: bool = False,
        shard: bool = False,
    ) -> Reconciliation:
        """Compare and repair as ``Outbox.reconcile`` does.

        The comparison blocks the event loop, so don't run it on one that serves requests.
        """
        return await greenlet_spawn(
            reconcile,
            self._delivery,
            repair=repair,
            max_deletions=max_deletions,
            allow_mass_deletion=allow_mass_deletion,
            allow_rejected_bans=allow_rejected_bans,
            shard=shard,
        )

    def run_command[T](self, command: Callable[[Delivery], T]) -> T:
        """Run a command of ``python -m ringward_client``, on an event loop of its own."""

        def run() -> T:
            try:
                return command(self._delivery)
            finally:
                self._database.engine.dispose()  # the threads of aiosqlite would keep the process alive
                self._database.delivery_engine.dispose()

        return asyncio.run(greenlet_spawn(run))
