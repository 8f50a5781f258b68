"""``Outbox`` and ``AsyncOutbox``, which keep Ringward equal to the declared classes of a SQLAlchemy application."""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property
from typing import Any, TypeVar

from sqlalchemy import Connection, Engine, event
from sqlalchemy.orm import Session
from sqlalchemy.util import await_only, greenlet_spawn

from ..clients import AsyncClient, Client, stored_rows
from ..outbox.delivery import Delivery
from ..outbox.reconciliation import MAX_DELETIONS, Reconciliation, reconcile
from ..outbox.tables import OutboxStatus, TableWatch, watches_of
from .database import SqlalchemyDatabase, add_tables
from .tracking import Tracker

T = TypeVar("T")


class _Base:
    def __init__(self, client: Client | AsyncClient, engine: Any, base: Any) -> None:
        """Track the engine's statements from now on. base: the declarative base; its metadata gets two tables.

        client: a test may replace this attribute.
        """
        self.client = client
        self._is_async = not isinstance(engine, Engine)
        if self._is_async != isinstance(self, AsyncOutbox):
            raise TypeError("an AsyncEngine needs AsyncOutbox, and an Engine needs Outbox")
        engine = engine.sync_engine if self._is_async else engine
        sleep = (lambda seconds: await_only(asyncio.sleep(seconds))) if self._is_async else time.sleep
        self._database = SqlalchemyDatabase(
            engine, getattr(base, "_sa_registry", None) or getattr(base, "registry", base), sleep
        )
        self._tracker = Tracker(lambda: self._watches)
        self._engine = engine
        add_tables(base.metadata)
        self._listeners: list[tuple[Any, str, Callable[..., Any]]] = [
            (engine, "before_execute", self._tracker.before_execute),
            (engine, "after_execute", self._tracker.after_execute),
            (Session, "after_begin", self._after_begin),
            (Session, "after_transaction_end", self._after_transaction_end),
            (Session, "after_commit", self._after_commit),
        ]
        for target, name, listener in self._listeners:
            event.listen(target, name, listener, **({"retval": True} if name == "before_execute" else {}))

    def close(self) -> None:
        """Stop tracking and delivering."""
        while self._listeners:
            event.remove(*self._listeners.pop())

    @property
    def _delivery(self) -> Delivery:
        return Delivery(self._database, stored_rows(self.client, await_only if self._is_async else None))

    @cached_property
    def _watches(self) -> Mapping[Any, Sequence[TableWatch]]:
        found = defaultdict(list)
        for watch in watches_of(self._database.declarations.values()):
            found[watch.table].append(watch)
        return found

    def _after_begin(self, session: Session, _transaction: Any, connection: Any) -> None:
        if not isinstance(session.bind, Connection):  # the commit of such a session may be none
            session.info.setdefault((self, "connections"), []).append(connection)

    def _after_commit(self, session: Session) -> None:
        if not session.in_nested_transaction():
            connections = session.info.get((self, "connections"), ())
            session.info[self, "committed"] = [
                each for one in connections for each in self._tracker.marked.pop(one, ())
            ]

    def _after_transaction_end(self, session: Session, transaction: Any) -> None:
        """The session has returned its connection by now, so a full pool can't block the delivery."""
        if transaction.parent is None:
            session.info.pop((self, "connections"), None)
            if committed := session.info.pop((self, "committed"), None):
                self._delivery.deliver_committed(committed)


class Outbox(_Base):
    """The outbox of an ``Engine``. Methods raise CallFailed."""

    def verify(self) -> None:
        """Raise InvalidDeclaration unless the schema admits the declarations."""
        self._delivery.verify()

    def deliver(self) -> int:
        """Deliver what is due; return how many entities that were."""
        return self._delivery.deliver()

    def status(self) -> OutboxStatus:
        """Return how much is undelivered, and for how long."""
        return self._delivery.status()

    def reconcile(
        self,
        *,
        repair: bool = False,
        max_deletions: int = MAX_DELETIONS,
        allow_mass_deletion: bool = False,
        shard: bool = False,
    ) -> Reconciliation:
        """Compare all declared rows, and repair on request. Raises InvalidDeclaration and TooManyDeletions."""
        return reconcile(
            self._delivery,
            repair=repair,
            max_deletions=max_deletions,
            allow_mass_deletion=allow_mass_deletion,
            shard=shard,
        )

    def run_command(self, command: Callable[[Delivery], T]) -> T:
        """Run one of ``python -m ringward_client``."""
        return command(self._delivery)


class AsyncOutbox(_Base):
    """The outbox of an ``AsyncEngine``, with the methods of ``Outbox``."""

    async def verify(self) -> None:
        """See Outbox."""
        await greenlet_spawn(self._delivery.verify)

    async def deliver(self) -> int:
        """See Outbox."""
        return await greenlet_spawn(self._delivery.deliver)

    async def status(self) -> OutboxStatus:
        """See Outbox."""
        return await greenlet_spawn(self._delivery.status)

    async def reconcile(
        self,
        *,
        repair: bool = False,
        max_deletions: int = MAX_DELETIONS,
        allow_mass_deletion: bool = False,
        shard: bool = False,
    ) -> Reconciliation:
        """See Outbox. The comparison blocks the event loop, so it is not for one that serves requests."""
        return await greenlet_spawn(
            reconcile,
            self._delivery,
            repair=repair,
            max_deletions=max_deletions,
            allow_mass_deletion=allow_mass_deletion,
            shard=shard,
        )

    def run_command(self, command: Callable[[Delivery], T]) -> T:
        """See Outbox. Runs an event loop of its own."""

        def run() -> T:
            try:
                return command(self._delivery)
            finally:
                self._engine.dispose()  # the threads of aiosqlite would keep the process alive

        return asyncio.run(greenlet_spawn(run))
