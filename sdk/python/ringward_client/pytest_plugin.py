"""Fixtures for pytest: one real node for the session, and a new tenant for each test."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Collection, Generator, Iterator, Mapping
from functools import cached_property
from importlib import import_module
from importlib.util import find_spec
from threading import Timer
from uuid import uuid4

import pytest

from .clients import AsyncClient, Client
from .connection import DEPTH

_START_TIMEOUT_S = 120
_SERVE = (
    "serve", "--database-engine=memory", "--server-host=127.0.0.1", "--grpc-port=0", "--http-enabled=false",
    "--service-watch-enabled", "--server-rate-limit=0", "--log-level=error", "--server-stop-with-stdin",
)  # fmt: skip

keeps_setting: bool | None = None
"""Whether the running test overrides ``ringward_django`` with an empty fixture; None outside of tests."""


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Set ``keeps_setting`` for ``django/testing.py`` while a test runs.

    A fixture could not do this: it would run after the fixtures of wider scope.
    """
    global keeps_setting  # noqa: PLW0603 - Django may not be set up yet
    fixtures = getattr(getattr(item, "_fixtureinfo", None), "name2fixturedefs", {}).get("ringward_django")
    # The last definition is the one in effect. It is empty if it takes no arguments and uses no names.
    is_empty = bool(fixtures and not fixtures[-1].argnames and not fixtures[-1].func.__code__.co_names)
    before = keeps_setting
    keeps_setting = is_empty
    try:
        return (yield)
    finally:
        keeps_setting = before


@pytest.fixture(scope="session")
def ringward_address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Start a node that serves from memory, and yield its address.

    Override this fixture to use a node of your own.
    """
    home = tmp_path_factory.mktemp("ringward")
    variables = {name: value for name, value in os.environ.items() if not name.startswith(("RINGWARD_", "PERMIFY_"))}
    if max_size := os.environ.get("RINGWARD_SERVICE_SCHEMA_MAX_SIZE"):  # the application's schema may need it
        variables["RINGWARD_SERVICE_SCHEMA_MAX_SIZE"] = max_size
    # The node ends with its input, a pipe from this process, so it does not outlive a pytest that is killed.
    command = [*_program(), *_SERVE]
    with (
        (home / "log").open("w") as log,
        subprocess.Popen(  # noqa: S603 - a fixed command
            command, cwd=home, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True
        ) as process,
    ):
        watchdog = Timer(_START_TIMEOUT_S, process.kill)
        watchdog.start()
        try:
            address = next((line.split()[1] for line in process.stdout or () if line.startswith("  gRPC ")), None)
            watchdog.cancel()
            if address is None:
                pytest.fail(f"ringward did not start:\n{(home / 'log').read_text(errors='replace')}", pytrace=False)
            yield address
        finally:
            watchdog.cancel()
            process.kill()


@pytest.fixture
def ringward_schema() -> str:
    """Return the schema that each new tenant gets, which is empty unless you override this fixture."""
    return ""


@pytest.fixture
def ringward_tenant(ringward_address: str, ringward_schema: str) -> str:
    """Return the id of a new tenant."""
    tenant = f"test-{uuid4().hex}"
    if ringward_schema:
        with Client(ringward_address, tenant=tenant, timeout=60) as client:
            client.write_schema(ringward_schema)
    return tenant


@pytest.fixture
def ringward_client(ringward_address: str, ringward_tenant: str) -> Iterator[Client]:
    """Yield a client for the test's tenant."""
    with Client(ringward_address, tenant=ringward_tenant, timeout=60) as client:
        yield client


@pytest.fixture
def ringward_async_client(ringward_address: str, ringward_tenant: str) -> AsyncClient:
    """Return an AsyncClient for the test's tenant, which works on any event loop."""
    return AsyncClient(ringward_address, tenant=ringward_tenant, timeout=60)


@pytest.fixture(autouse=True)
def ringward_django(request: pytest.FixtureRequest) -> Iterator[None]:
    """Point Django's setting ``RINGWARD`` at the test's tenant.

    Override this fixture with an empty one to keep your own setting.

    The tenant starts with the rows that exist already, as from ``setUpTestData``. Without any, the node is started when
    the setting is first read, so tests that don't use it need none.
    """
    settings = getattr(sys.modules.get("django.conf"), "settings", None)
    if not (settings is not None and settings.configured and hasattr(settings, "RINGWARD")):
        yield
        return
    redirected = _TestSettings(request, settings.RINGWARD.get("depth"))
    with import_module("django.test").override_settings(RINGWARD=redirected):
        if "ringward_tenant" in request.fixturenames or "live_server" in request.fixturenames:
            # Load the lazy settings now, so that their fixtures are requested in this thread.
            len(redirected)
        testing = sys.modules.get(f"{__package__}.django.testing")
        if testing:
            aliases = _databases_of(request)
            if aliases and request.getfixturevalue("ringward_schema"):
                testing.load_rows(aliases, redirected)
        yield


class _TestSettings(Mapping[str, object]):
    """The arguments of a test's client, loaded lazily.

    The first read verifies the declarations against ``ringward_schema``.
    """

    def __init__(self, request: pytest.FixtureRequest, depth: int | None) -> None:
        self._request = request
        self._depth = depth

    def __getitem__(self, key: str) -> object:
        return self._values[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)

    @cached_property
    def _values(self) -> Mapping[str, object]:
        address, tenant, schema = (
            self._request.getfixturevalue(f"ringward_{each}") for each in ("address", "tenant", "schema")
        )
        if schema:
            with Client(address, tenant=tenant, timeout=60) as client:
                import_module(".django.outbox", __package__).verify_schema(client)
        return {"address": address, "tenant": tenant, "timeout": 60, "depth": self._depth or DEPTH}


def _databases_of(request: pytest.FixtureRequest) -> Collection[str]:
    """Return the aliases that a test may query, after pytest-django has given it access."""
    if request.cls and issubclass(request.cls, import_module("django.test").SimpleTestCase):
        aliases: Collection[str] = request.cls.databases
        return aliases
    marker = request.node.get_closest_marker("django_db")
    if "django_db_blocker" not in request.fixturenames or not (
        marker or {"_django_db_helper", "live_server"} & {*request.fixturenames}
    ):
        return ()
    request.getfixturevalue("_django_db_helper")  # behind db and transactional_db, which a suite may have redefined
    return (marker.kwargs.get("databases") if marker else None) or ["default"]


def _program() -> list[str]:
    package = find_spec("ringward")
    if package and package.origin:
        return [sys.executable, "-m", "ringward"]
    if program := shutil.which("ringward"):
        return [program]
    pytest.fail("the Ringward server is needed: install it, or put the command ringward on PATH", pytrace=False)
