"""A pytest plugin that removes three causes of a stalled test run."""

from __future__ import annotations

import faulthandler
import os
import signal
from collections.abc import Generator
from typing import Any

import pytest

GRACE_S = 60
"""How long after a test's timeout the process is ended, if native code or an event loop has swallowed that timeout."""

_TIMEOUT = pytest.StashKey[object]()
_STDERR = pytest.StashKey[int]()


def pytest_configure(config: pytest.Config) -> None:
    """Let child processes receive SIGINT, however the run was started.

    A script that runs ``make test &`` starts it with SIGINT ignored. Children inherit that, and a test that interrupts
    one would wait for ever. A handler, in contrast, is reset to the default in each child.
    """
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    config.stash[_STDERR] = os.dup(2)  # while a test runs, descriptor 2 is captured
    config.add_cleanup(lambda: os.close(config.stash[_STDERR]))


@pytest.hookimpl(tryfirst=True)
def pytest_timeout_set_timer(item: pytest.Item, settings: Any) -> None:
    """Remember the timeout of a test for its teardown, and end the process if the test far outlasts it.

    pytest's own ``faulthandler_timeout`` is the same for all tests, so it would end those with a longer timeout.
    """
    item.stash[_TIMEOUT] = settings
    faulthandler.dump_traceback_later(settings.timeout + GRACE_S, file=item.config.stash[_STDERR], exit=True)


@pytest.hookimpl(tryfirst=True)
def pytest_timeout_cancel_timer() -> None:
    """Cancel the end of the process together with the timeout."""
    faulthandler.cancel_dump_traceback_later()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    """Restart the timeout: pytest-timeout cancels it when a test fails, which leaves the teardown unbounded."""
    if _TIMEOUT in item.stash:
        item.config.hook.pytest_timeout_cancel_timer(item=item)
        item.config.hook.pytest_timeout_set_timer(item=item, settings=item.stash[_TIMEOUT])
    return (yield)
