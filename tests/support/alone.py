"""A pytest plugin for ``@pytest.mark.alone``: while such a test runs, the other xdist workers run none.

It is for a test that bounds how long something takes, or whose servers keep all cores busy. ``tests/conftest.py`` puts
these tests first, so they form a serial phase.
"""

from __future__ import annotations

import fcntl
from collections.abc import Generator
from pathlib import Path

import pytest


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "alone: needs real time or all cores, so no other test runs meanwhile")


@pytest.hookimpl(wrapper=True, tryfirst=True)  # outside the timeouts, so that the wait counts against none
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Hold a lock that all workers share, or for a marked test hold it exclusively."""
    if not hasattr(item.config, "workerinput"):
        return (yield)
    folder = Path(item.config.option.basetemp).parent  # xdist gives each worker a folder in that of the run
    with (folder / "running.lock").open("w") as running:
        with (folder / "waiting.lock").open("w") as waiting:
            fcntl.flock(waiting, fcntl.LOCK_EX)  # no test overtakes one that waits to be alone
            fcntl.flock(running, fcntl.LOCK_EX if item.get_closest_marker("alone") else fcntl.LOCK_SH)
        try:
            return (yield)
        finally:
            fcntl.flock(running, fcntl.LOCK_UN)  # closing would leave it to a process that the test has forked
