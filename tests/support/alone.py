"""A pytest plugin for ``@pytest.mark.alone``: while such a test runs, the other xdist workers run none.

It is for a test that bounds how long something takes, or whose servers keep all cores busy. ``tests/conftest.py`` puts
these tests first, so they form a serial phase.
"""

from __future__ import annotations

import fcntl
from collections.abc import Generator
from pathlib import Path

import pytest

_held = []  # the lock file, while this worker holds it


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "alone: needs real time or all cores, so no other test runs meanwhile")


@pytest.hookimpl(wrapper=True, tryfirst=True)  # outside the timeouts, so that the wait counts against none
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None, object, object]:
    """Hold a lock that all workers share, or for a series of marked tests hold it exclusively."""
    if not hasattr(item.config, "workerinput"):
        return (yield)
    folder = Path(item.config.option.basetemp).parent  # xdist gives each worker a folder in that of the run
    is_alone = item.get_closest_marker("alone") is not None
    if not _held:
        _held.append((folder / "running.lock").open("w"))
        with (folder / "waiting.lock").open("w") as waiting:
            fcntl.flock(waiting, fcntl.LOCK_EX)  # no test overtakes one that waits to be alone
            fcntl.flock(_held[0], fcntl.LOCK_EX if is_alone else fcntl.LOCK_SH)
    try:
        return (yield)
    finally:
        if not (is_alone and nextitem and nextitem.get_closest_marker("alone")):
            with _held.pop() as running:
                fcntl.flock(running, fcntl.LOCK_UN)  # closing would leave it to a process that the test has forked
