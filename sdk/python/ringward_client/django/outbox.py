"""The functions of the outbox that Django applications call, and its system checks."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from traceback import walk_stack
from typing import Any

from django.apps import apps
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.core.management.commands import migrate
from django.db import DEFAULT_DB_ALIAS, connections, router

from ..clients import Client, stored_rows
from ..declarations import InvalidDeclaration, ensure_admitted, ensure_decided, undecided
from ..errors import CallFailed
from ..outbox import reconciliation
from ..outbox.delivery import Delivery
from ..outbox.reconciliation import MAX_DELETIONS, Reconciliation
from ..outbox.tables import DIALECTS, OutboxStatus
from ..outbox.triggers.installation import DELETE_YOURSELF, RECONCILE_INSTEAD, audit, verify_triggers
from ..outbox.worker import deliver_due
from .backend import client
from .database import DjangoDatabase, DjangoTransaction
from .declared import declarations
from .testing import is_test_database, may_deliver


def deliver(*, using: str = DEFAULT_DB_ALIAS) -> int:
    """Deliver what is due, and return the number of delivered entities.

    Within a transaction, except that of a test, it returns 0 and delivers after the commit: a rollback must leave no
    grant. Raises CallFailed.
    """
    if connections[using].in_atomic_block and not is_test_database(using):
        connections[using].on_commit(lambda: deliver(using=using), robust=True)
        return 0
    return deliver_due(delivery_of(using)) if may_deliver(using) else 0


def outbox_status(*, using: str = DEFAULT_DB_ALIAS) -> OutboxStatus:
    """Return how much is undelivered, and for how long."""
    return delivery_of(using).status()


def reconcile(
    *,
    repair: bool = False,
    max_deletions: int = MAX_DELETIONS,
    allow_mass_deletion: bool = False,
    allow_rejected_bans: bool = False,
    shard: bool = False,
    using: str = DEFAULT_DB_ALIAS,
) -> Reconciliation:
    """Compare all declared rows with Ringward, and with ``repair`` write the differences.

    Raises InvalidDeclaration, TooManyDeletions and CallFailed.
    """
    if not may_deliver(using):
        return Reconciliation()
    return reconciliation.reconcile(
        delivery_of(using),
        repair=repair,
        max_deletions=max_deletions,
        allow_mass_deletion=allow_mass_deletion,
        allow_rejected_bans=allow_rejected_bans,
        shard=shard,
    )


def verify(other: Client | None = None, *, using: str = DEFAULT_DB_ALIAS) -> None:
    """Raise InvalidDeclaration if a declaration is incomplete or does not fit the schema, or a table lacks triggers.

    A database that cannot be reached, or has no tables yet, gives a warning in the log. Don't call it in code that
    ``migrate`` imports, since ``migrate`` installs the triggers.

    Args:
        other: The client to ask, in place of that of the settings.
    """
    verify_schema(other)
    ensure_decided(declarations().values())
    if declarations():
        verify_triggers(DjangoDatabase(using), raises=True)


def verify_schema(other: Client | None = None) -> None:
    """Raise InvalidDeclaration unless the schema admits the declarations.

    Args:
        other: The client to ask, in place of that of the settings.
    """
    if declarations():
        ensure_admitted(declarations().values(), stored_rows(other or client()).schema())


def check_declarations(**_: object) -> list[Any]:
    """Return the system check messages about the declarations.

    A failed call is only a warning, so that an application can start while Ringward is down or has no schema yet.
    """
    found = []
    try:
        if declarations() and not apps.is_installed("ringward_client"):
            raise InvalidDeclaration("declared models need ringward_client in INSTALLED_APPS")
        found += [_error_unless_migrating(each, "E004") for each in undecided(declarations().values())]
        found += _unsupported_databases()
        verify_schema()
    except InvalidDeclaration as error:
        found.append(checks.Error(str(error), id="ringward_client.E002"))
    except CallFailed as error:
        found.append(checks.Warning(f"the declarations are not verified: {error}", id="ringward_client.W001"))
    except ImproperlyConfigured:  # check_types reports it
        pass
    return found


def check_triggers(*, databases: Iterable[str] | None = None, **_: object) -> list[Any]:
    """Return the system check warnings about triggers, for ``check --database``.

    They are not errors, since an error would stop ``migrate``, which installs the triggers.
    """
    with suppress(InvalidDeclaration, ImproperlyConfigured):  # the other checks report them
        aliases = [each for each in databases or () if declarations() and connections[each].vendor in DIALECTS]
        found = [audit(DjangoDatabase(each), DjangoTransaction(each)) for each in aliases]
        return [checks.Warning(each.text, id="ringward_client.W002") for each in found if each.unrecorded or each.gaps]
    return []


def delivery_of(using: str) -> Delivery:
    """Return the delivery for the outbox of a database."""
    return Delivery(DjangoDatabase(using), stored_rows(client(using)))


def _error_unless_migrating(text: str, code: str) -> Any:
    """Return an error of the system checks, or a warning if ``migrate`` runs them."""
    # Only the stack tells: since Django 6.1, a check gets the same arguments from ``check`` as from ``migrate``.
    is_migrating = any(isinstance(frame.f_locals.get("self"), migrate.Command) for frame, _ in walk_stack(None))
    return (checks.Warning if is_migrating else checks.Error)(text, id=f"ringward_client.{code}")


def _unsupported_databases() -> Iterator[Any]:
    """Yield a message for each type whose rows are written to a database for which there are no triggers."""
    # "unknown" is the vendor of an alias without settings, which takes no writes.
    unsupported = {each.alias for each in connections.all() if each.vendor not in (*DIALECTS, "unknown")}
    for declaration in declarations().values() if unsupported else ():
        alias = router.db_for_write(declaration.table)
        if alias not in unsupported:
            continue
        text = (
            f"the changes of {declaration.type} are not recorded: the outbox needs PostgreSQL or SQLite, but the"
            f" database {alias!r} is {connections[alias].display_name}"
        )
        if declaration.sources:
            yield _error_unless_migrating(f"{text}; {RECONCILE_INSTEAD}", "E005")
        else:
            yield checks.Warning(f"{text}; {DELETE_YOURSELF}", id="ringward_client.W002")


checks.register(check_declarations)
checks.register(check_triggers, checks.Tags.database)
