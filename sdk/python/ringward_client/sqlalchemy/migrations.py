"""Installs the triggers with ``create_all`` and with Alembic."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from sqlalchemy import Connection, event

from ..metadata import add_tables
from ..outbox.privileges import close_outbox
from ..outbox.tables import DIALECTS
from ..outbox.triggers.installation import MigrationRun, audit, install, uninstall
from .database import SqlalchemyDatabase, SqlalchemyTransaction, schemas_of

log = logging.getLogger("ringward_client")


def run_migrations(context: Any, base: Any, **options: Any) -> None:
    """Run Alembic's migrations, and install and renew the triggers.

    Call it in ``env.py`` in place of ``context.run_migrations(**options)``. Commands that only inspect the database,
    and ``--sql``, leave the triggers alone.

    Args:
        base: The declarative base.
    """
    add_tables(base.metadata)
    running = context.get_context()
    if running.as_sql:
        log.warning("the script lacks the outbox triggers; run the command install after it")
    # A command of Alembic that has no destination revision only inspects the database.
    is_command = getattr(running.opts.get("fn"), "__module__", "") == "alembic.command"
    if running.as_sql or (is_command and "destination_rev" not in running.opts):
        context.run_migrations(**options)
        return
    with _migrating(running.connection, base):
        context.run_migrations(**options)


def after_create_all(connection: Any, base: Any, *, created: Any) -> None:
    """Install the triggers and close the outbox, in the schemas that the connection uses.

    Args:
        created: The tables that did not exist before.
    """
    if _is_supported(connection):
        install(_database(connection, base), SqlalchemyTransaction(connection), is_first=_has_outbox(created))
        close_outbox(SqlalchemyTransaction(connection))


def before_drop_all(connection: Any, tables: Any) -> None:
    """Remove the triggers if the outbox is among the tables."""
    if _is_supported(connection) and _has_outbox(tables):
        uninstall(SqlalchemyTransaction(connection))


@contextmanager
def _migrating(connection: Connection, base: Any) -> Iterator[None]:
    """Keep the triggers working while the migrations in the block run."""
    # On SQLite, and with ``transaction_per_migration``, Alembic has no transaction around the whole run. Then the
    # changes to the triggers need commits of their own.
    commit: Callable[[], None] = (lambda: None) if connection.in_transaction() else connection.commit
    database = _database(connection, base)
    transaction = SqlalchemyTransaction(connection)
    migration = MigrationRun(database, transaction)
    commit()
    listeners = {
        "before_cursor_execute": lambda _connection, _cursor, statement, *_: migration.before(statement),
        "after_cursor_execute": lambda _connection, _cursor, statement, *_: migration.after(statement),
    }
    for name, listener in listeners.items():
        event.listen(connection, name, listener)
    try:
        yield
    finally:
        for name, listener in listeners.items():
            event.remove(connection, name, listener)
    migration.finish()
    audit(database, transaction).log()
    commit()


def _has_outbox(tables: Any) -> bool:
    return any(each.name == "ringward_outbox" for each in tables)


def _is_supported(connection: Any) -> bool:
    return isinstance(connection, Connection) and connection.dialect.name in DIALECTS


def _database(connection: Connection, base: Any) -> SqlalchemyDatabase:
    return SqlalchemyDatabase(connection.engine, base, schemas=schemas_of(connection))
