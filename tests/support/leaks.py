"""A pytest plugin that fails the test that leaves a network socket open.

Python warns of such a socket only when it collects it, which would fail whichever test runs then. For the same reason,
whatever a failed test has left open is collected before the next one begins.
"""

from __future__ import annotations

import gc
import socket
import sys
import threading
import warnings
from collections.abc import Generator
from weakref import WeakSet

import pytest

_opened: WeakSet[socket.socket] = WeakSet()  # by the running test and its own fixtures
_opened_by_threads: WeakSet[socket.socket] = WeakSet()  # these may serve a shared fixture
_shared: WeakSet[socket.socket] = WeakSet()
_shared_fixtures: list[str] = []  # that are being set up
_FAILED = pytest.StashKey[bool]()


def pytest_configure(config: pytest.Config) -> None:
    create = socket.socket.__init__

    def create_and_note(self: socket.socket, *arguments: object, **options: object) -> None:
        create(self, *arguments, **options)
        if _shared_fixtures:
            _shared.add(self)
        elif self.family != socket.AF_UNIX:  # grpcio keeps a pair for the whole process
            (_opened if threading.current_thread() is threading.main_thread() else _opened_by_threads).add(self)

    patch = pytest.MonkeyPatch()
    patch.setattr(socket.socket, "__init__", create_and_note)
    config.add_cleanup(patch.undo)


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef) -> Generator[None, object, object]:
    if fixturedef.scope == "function":
        return (yield)
    _shared_fixtures.append(fixturedef.argname)
    try:
        return (yield)
    finally:
        _shared_fixtures.pop()


def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo) -> None:
    if call.excinfo and not call.excinfo.errisinstance(pytest.skip.Exception):
        item.stash[_FAILED] = True


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    result = yield
    if _FAILED in item.stash:
        with warnings.catch_warnings(action="ignore", category=ResourceWarning):
            for name in ("last_exc", "last_type", "last_value", "last_traceback"):  # pytest keeps the frames there
                vars(sys).pop(name, None)
            gc.collect()
    return result


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    try:
        yield
    finally:
        leaked = [each for each in _opened if each.fileno() != -1 and not _is_of_shared_server(each)]
        names = [repr(each) for each in leaked]
        for each in leaked:
            each.close()
        if any(each.fileno() != -1 for each in _opened_by_threads):
            gc.collect()  # warns now of those that nothing uses
        _opened.clear()
        _opened_by_threads.clear()
    if names and _FAILED not in item.stash:
        pytest.fail(f"the test left sockets open: {', '.join(names)}", pytrace=False)


def _is_of_shared_server(accepted: socket.socket) -> bool:
    servers = (
        each for each in _shared if each.fileno() != -1 and each.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN)
    )
    return any(server.getsockname() == accepted.getsockname() for server in servers)
