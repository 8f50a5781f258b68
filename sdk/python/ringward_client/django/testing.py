"""Keeps tests away from the real tenant, and gives them tenants of their own.

A test database is one that Django has set up for tests in this process, or any while pytest runs a test. Its name
proves nothing, nor does ``setup_test_environment``, which Django's tutorial calls in a shell on the real database.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import cache, wraps
from typing import Any, NoReturn
from uuid import uuid4

from django.apps import apps
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.db import DEFAULT_DB_ALIAS, connections, router
from django.db.backends.base.creation import BaseDatabaseCreation

from ..clients import Client, stored_rows
from ..connection import DEFAULT_ADDRESS, DEFAULT_TENANT, Connection
from ..declarations import InvalidDeclaration
from ..outbox.selections import Selection
from ..outbox.tables import DIALECTS
from ..rows import Row, differences
from .database import DjangoDatabase, has_table
from .declared import declarations

log = logging.getLogger("ringward_client")

_NO_TENANT = (
    "tests may not use the tenant of the setting RINGWARD. Set RINGWARD_TEST to the arguments of a client for tests;"
    " if these settings are only for tests, add the line RINGWARD_TEST = RINGWARD"
)

_test_database_names: set[object] = set()


class RingwardTestMixin:
    """Gives each test of a Django ``TestCase`` a new tenant on the node of ``RINGWARD_TEST``.

    The tenant has the schema ``ringward_schema``, and the rows that exist when ``setUp`` is called.
    """

    ringward_schema: str

    def setUp(self: Any) -> None:
        """Switch to the new tenant until the test ends."""
        if not getattr(settings, "RINGWARD_TEST", None):
            raise ImproperlyConfigured(_NO_TENANT)
        arguments = {**settings.RINGWARD_TEST, "tenant": f"test-{uuid4().hex}"}
        self.enterContext(self.settings(RINGWARD=arguments))
        with Client(**arguments) as client:
            client.write_schema(self.ringward_schema)
        load_rows(self.databases, arguments)
        super().setUp()  # type: ignore[misc]  # that of the TestCase


class RefusingClient(Client):
    """The client of a test without a tenant.

    Only its calls raise, so a module may still get the client at import time.
    """

    def __init__(self) -> None:
        super().__init__()
        self._blocking = _RefusingConnection(self._blocking.channels, self._blocking.access)


def client_setting(using: str | None = None) -> str | None:
    """Return the name of the setting with the client's arguments; None in a test that has no tenant.

    Args:
        using: The alias of the database that the client is for; None for the application's own calls.
    """
    if _real_tenant is None or not (is_test_database(using) if using else _is_testing()):
        return "RINGWARD"
    if _tenant_of(getattr(settings, "RINGWARD", {})) != _real_tenant:  # the test has overridden the setting
        return "RINGWARD"
    if arguments := getattr(settings, "RINGWARD_TEST", None):
        return "RINGWARD" if _tenant_of(arguments) == _real_tenant else "RINGWARD_TEST"
    return "RINGWARD" if _pytest_keeps_setting() else None


def may_deliver(using: str) -> bool:
    """Return False for a test database without a tenant, and otherwise True.

    That is not an error, since data migrations may deliver and repair.
    """
    if client_setting(using):
        return True
    if _pytest_keeps_setting() is None:  # the plugin loads the rows later
        _warn_once()
    return False


def load_rows(aliases: Collection[str], arguments: Mapping[str, Any]) -> None:
    """Write the declared rows of some databases to a new tenant.

    Args:
        arguments: The client's arguments. They are read only when needed, since reading them may start a node.
    """
    rows: list[Row] = []
    for alias in connections if aliases == "__all__" else aliases:
        for declaration in (each for each in declarations().values() if _is_loadable(connections[alias], each.table)):
            # Under row-level security a test starts without rows, instead of failing before it begins.
            with suppress(InvalidDeclaration), DjangoDatabase(alias).transaction(as_application=True) as reading:
                rows += [*Selection(declaration).wanted(reading)]
    if rows:
        with Client(**arguments) as client:
            # A test may have frozen the clock, and nothing else writes to the tenant yet.
            for row, error in stored_rows(client).repair(
                differences(rows, ()), reason="test", not_after=lambda _: 2**32
            ):
                log.error("Ringward refused a change of %r: %r", row.entity, error)


class _RefusingConnection(Connection):
    def run(self, *_: object, **__: object) -> NoReturn:
        raise ImproperlyConfigured(_NO_TENANT)

    def iterate(self, *_: object, **__: object) -> NoReturn:
        raise ImproperlyConfigured(_NO_TENANT)


def _is_loadable(connection: Any, model: Any) -> bool:
    if connection.vendor not in DIALECTS or connection.settings_dict["TEST"]["MIRROR"]:
        return False
    if model._meta.managed:
        return bool(router.allow_migrate_model(connection.alias, model))
    return has_table(model._meta.db_table, connection.alias)


def is_test_database(alias: str) -> bool:
    """Return whether a database is a test database, as the module's docstring defines it."""
    return (
        _pytest_keeps_setting() is not None
        or getattr(sys.modules.get("django.test.runner"), "_worker_id", 0) > 0  # of --parallel, which uses clones
        or (bool(_test_database_names) and connections[alias].settings_dict["NAME"] in _test_database_names)
    )


def _is_testing() -> bool:
    """Return whether tests are running.

    Django's runner has no test database while it imports the tests, or if none of them needs one.
    """
    is_running = "django.test.runner" in sys.modules and hasattr(
        getattr(sys.modules.get("django.test.utils"), "_TestState", None), "saved_data"
    )
    return is_running or is_test_database(DEFAULT_DB_ALIAS)


def _pytest_keeps_setting() -> bool | None:
    """Return whether the running pytest test keeps the setting ``RINGWARD``; None if pytest runs no test."""
    return getattr(sys.modules.get("ringward_client.pytest_plugin"), "keeps_setting", None)


def _tenant_of(arguments: Mapping[str, object]) -> tuple[object, object]:
    return arguments.get("address", DEFAULT_ADDRESS), arguments.get("tenant", DEFAULT_TENANT)


@cache
def _warn_once() -> None:
    log.warning("nothing is delivered or compared: %s", _NO_TENANT)


def _record_test_databases() -> None:
    """Wrap the method, since Django has no signal for the switch to a test database."""
    original = BaseDatabaseCreation.create_test_db

    @wraps(original)
    def create_test_db(self: Any, *args: Any, **kwargs: Any) -> Any:
        _test_database_names.add(self._get_test_db_name())
        return original(self, *args, **kwargs)

    BaseDatabaseCreation.create_test_db = create_test_db


# Only an installed application has an outbox, and is imported before a test can override the setting.
_real_tenant = (
    _tenant_of(settings.RINGWARD) if apps.is_installed("ringward_client") and hasattr(settings, "RINGWARD") else None
)
_record_test_databases()
