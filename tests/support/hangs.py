"""A pytest plugin that removes two causes of a stalled test run."""

from __future__ import annotations

import signal
from collections.abc import Generator

import pytest

_TIMEOUT = pytest.StashKey[object]()


def pytest_configure() -> None:
    """Let child processes receive SIGINT, however the run was started.

    A script that runs ``make test &`` starts it with SIGINT ignored. Children inherit that, and a test that interrupts
    one would wait for ever. A handler, in contrast, is reset to the default in each child.
    """
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.hookimpl(tryfirst=True)
def pytest_timeout_set_timer(item: pytest.Item, settings: object) -> None:
    """Remember the timeout of a test for its teardown."""
    item.stash[_TIMEOUT] = settings


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    """Restart the timeout: pytest-timeout cancels it when a test fails, which leaves the teardown unbounded."""
    if _TIMEOUT in item.stash:
        item.config.hook.pytest_timeout_cancel_timer(item=item)
        item.config.hook.pytest_timeout_set_timer(item=item, settings=item.stash[_TIMEOUT])
    return (yield)
