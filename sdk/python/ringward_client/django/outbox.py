"""The outbox in a Django database: its transactions, the functions that applications call, and the system check."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any

from django.apps import apps
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.db import DEFAULT_DB_ALIAS, connections
from django.db.models import QuerySet
from django.db.transaction import atomic

from ..clients import Client, stored_rows
from ..declarations import Declaration, InvalidDeclaration, Source, ensure_admitted
from ..errors import CallFailed
from ..keys import keys_of
from ..outbox import reconciliation
from ..outbox.delivery import Delivery
from ..outbox.reconciliation import MAX_DELETIONS, Reconciliation
from ..outbox.tables import OutboxStatus
from .backend import client
from .declared import declarations, source_rows
from .expressions import key_of
from .testing import guarded


def deliver(*, using: str = DEFAULT_DB_ALIAS) -> int:
    """Deliver what is due; return how many entities that were. Raises CallFailed."""
    return delivery_of(using).deliver()


def outbox_status(*, using: str = DEFAULT_DB_ALIAS) -> OutboxStatus:
    """Return how much is undelivered, and for how long."""
    return delivery_of(using).status()


def reconcile(
    *,
    repair: bool = False,
    max_deletions: int = MAX_DELETIONS,
    allow_mass_deletion: bool = False,
    shard: bool = False,
    using: str = DEFAULT_DB_ALIAS,
) -> Reconciliation:
    """Compare all declared rows, and repair on request. Raises InvalidDeclaration, TooManyDeletions, CallFailed."""
    return reconciliation.reconcile(
        delivery_of(using),
        repair=repair,
        max_deletions=max_deletions,
        allow_mass_deletion=allow_mass_deletion,
        shard=shard,
    )


def verify(other: Client | None = None) -> None:
    """Raise InvalidDeclaration unless the schema admits the declarations. other: the client to ask."""
    if declarations():
        ensure_admitted(declarations().values(), stored_rows(other or client()).schema())


def check_declarations(**_: object) -> list[Any]:
    """The system check. An application can start while Ringward is down or has no schema yet."""
    try:
        if declarations() and not apps.is_installed("ringward_client"):
            raise InvalidDeclaration("declared models need ringward_client in INSTALLED_APPS")
        verify()
    except InvalidDeclaration as error:
        return [checks.Error(str(error), id="ringward_client.E002")]
    except CallFailed as error:
        return [checks.Warning(f"the declarations are not verified: {error}", id="ringward_client.W001")]
    except ImproperlyConfigured:  # check_types reports it
        pass
    return []


def delivery_of(using: str) -> Delivery:
    """Return the outbox of a database."""
    return guarded(Delivery(DjangoDatabase(using), stored_rows(client(using))), using)


class DjangoDatabase:
    """Implements ``Database``, and ``Transaction`` for whichever the thread's connection is in."""

    sleep = staticmethod(time.sleep)

    def __init__(self, using: str) -> None:
        self._connection = connections[using]
        self.is_sqlite: bool = self._connection.vendor == "sqlite"
        if self._connection.vendor not in ("sqlite", "postgresql"):
            raise InvalidDeclaration(f"the outbox needs PostgreSQL or SQLite, not {self._connection.display_name}")

    @property
    def declarations(self) -> Mapping[str, Declaration]:
        """See Database."""
        return declarations()

    @contextmanager
    def transaction(self, *, is_snapshot: bool = False) -> Iterator[DjangoDatabase]:
        """See Database. Within a transaction, as in tests, it is a savepoint."""
        connection = self._connection
        if connection.errors_occurred and not connection.in_atomic_block:  # a worker has no requests that do this
            connection.close_if_unusable_or_obsolete()
        is_outermost = not connection.in_atomic_block and connection.get_autocommit()
        with atomic(connection.alias):
            if is_outermost and not self.is_sqlite:
                self.execute(
                    f"SET TRANSACTION ISOLATION LEVEL {'REPEATABLE READ' if is_snapshot else 'READ COMMITTED'}"
                )
            yield self

    def execute(self, statement: str, values: Sequence[object] = ()) -> Sequence[Any]:
        """See Transaction."""
        with self._connection.cursor() as cursor:
            cursor.execute(statement.replace("?", "%s"), values)
            return cursor.fetchall() if cursor.description else []

    def select(self, source: Source, ids: Collection[str] | None) -> Iterable[Sequence[Any]]:
        """See Transaction."""
        rows = source_rows(source, self._connection.alias)
        if ids is not None:
            rows = rows.filter(**{f"{source.key.attname}__in": keys_of(ids, partial(key_of, source.key))})
        found: Iterable[Sequence[Any]] = rows.values_list(source.key.attname, source.value.attname).iterator(10_000)
        return found


def all_rows(model: Any, using: str) -> Any:
    """Return a queryset of all rows of a model, in no order."""
    return QuerySet(model, using=using).order_by()


checks.register(check_declarations)
