"""Implements the outbox's database interface for the tables of a file."""

from __future__ import annotations

import re
import time
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property
from itertools import count
from typing import Any

from ringward.sdk.declarations import Declaration, Source
from ringward.sdk.outbox.tables import literal
from ringward.sdk.outbox.watches import Watch
from ringward.tools.sync.connections import SCHEMA, BlockingConnection, Connections
from ringward.tools.sync.mapping import SyncMapping
from ringward.tools.sync.selects import select

INSTALL_STEP = "run `ringward sync install`"

# The outbox changes too fast for statistics, so the planner would read a whole backlog for each batch.
_BY_INDEX = "SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off"
_BY_ANY_PLAN = "SET LOCAL enable_seqscan = DEFAULT; SET LOCAL enable_bitmapscan = DEFAULT"


class SyncTransaction:
    """Implements ``Transaction``."""

    is_sqlite = False
    schema = SCHEMA

    def __init__(self, connection: BlockingConnection, tenant: str = "") -> None:
        self._connection = connection
        self.tenant = tenant

    @cached_property
    def connection(self) -> BlockingConnection:
        """The connection, for reading the application's tables."""
        self._connection.run_script(_BY_ANY_PLAN)
        return self._connection

    def execute(self, statement: str, values: Sequence[object] = ()) -> Sequence[Any]:
        """See Transaction."""
        numbers = count(1)
        if values:
            statement = re.sub(r"\?", lambda _: f"${next(numbers)}", statement)
        return self._connection.fetch(statement, *values)

    def select(
        self, source: Source, ids: Collection[str] | None, subjects: Collection[str] | None = None
    ) -> Iterable[Sequence[Any]]:
        """See Transaction."""
        return select(self.connection, source, tenant=self.tenant, ids=ids, subjects=subjects)

    def loaded(self, column: Any, stored: Sequence[object]) -> Sequence[object]:  # noqa: ARG002 - of the interface
        """Return the values unchanged, since the triggers write ids."""
        return stored


@dataclass(slots=True)
class SyncDatabase:
    """Implements ``Database``, on any thread.

    Attributes:
        stamp: Identifies the installation and its file.
        tenant: As in ``Transaction``.
        table_names: The tables whose triggers an installation removes, unless the file needs them.
    """

    connections: Connections
    mapping: SyncMapping
    stamp: str = ""
    tenant: str = ""
    table_names: Collection[str] = ()
    install_step: str = INSTALL_STEP
    bypass_step: str = ""

    @property
    def declarations(self) -> Mapping[str, Declaration]:
        """See Database."""
        return self.mapping.declarations

    @property
    def watches(self) -> Sequence[Watch]:
        """See Database."""
        return self.mapping.watches

    @property
    def file_check(self) -> str:
        """A statement that fails if another file has been installed."""
        return f"SELECT {SCHEMA}.expect({literal(self.stamp)})"

    def stores(self, declaration: Declaration) -> bool:  # noqa: ARG002 - of the interface
        """Return True, since a file describes one database."""
        return True

    @contextmanager
    def transaction(
        self,
        *,
        is_snapshot: bool = False,
        as_application: bool = False,  # noqa: ARG002 - there is one role
    ) -> Iterator[SyncTransaction]:
        """Begin a transaction, as ``Database`` describes.

        A snapshot fails if another file has been installed. Otherwise a delivery could remove the mark of a ban that
        only the new file knows.
        """
        connection = self.connections.current
        first = f"{self.file_check}; {_BY_INDEX}" if is_snapshot else ""
        with connection.transaction(is_snapshot=is_snapshot, then=first):
            yield SyncTransaction(connection, self.tenant)

    def sleep(self, seconds: float) -> None:
        """See Database."""
        time.sleep(seconds)
