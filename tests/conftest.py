"""What every package of tests may use."""

from __future__ import annotations

import fcntl
import gc
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from hypothesis import settings
from hypothesis.internal.conjecture import providers
from hypothesis.internal.entropy import deterministic_PRNG

from ringward.model import pacer, turns
from tests.support.environment import isolate
from tests.support.postgres import Databases

# A busy machine is no failure, and the same commit gives the same result. --hypothesis-profile=random looks for more.
settings.register_profile("steady", deadline=None, derandomize=True)
settings.register_profile("random", deadline=None)
settings.load_profile("steady")
# Hypothesis also draws literals from whichever of our modules are imported, so examples would depend on which tests the
# worker ran before. No setting turns that off.
providers.is_local_module_file = lambda _path: False
# On first use it makes a generator, and warns if the garbage collector sees nothing that refers to it. Frozen objects
# are not seen, so that use has to come before any gc.freeze().
with deterministic_PRNG():
    pass

# In this process long work yields one turn at each chance, so that the speed of the machine decides no interleaving.
turns.SLICE_S, turns.QUIET_S = 0, -1
turns.CHECK_SLICE_S = turns.BEGINNING_S = turns.BATCH_S = 3600
# For the same reason, background work pauses only in tests that ask for it (support/rooms.py).
pacer.RECENT_S = -1

# Tests start Python hundreds of times, and without cached bytecode each start compiles every library again.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False

isolate(os.environ)

_BENCH = Path(__file__).with_name("bench")  # the benchmark is no part of a node
_ONLY_EXTENDED = (_BENCH, _BENCH.with_name("kubernetes"), _BENCH.parent / "api" / "rest" / "test_fuzz.py")


def pytest_configure(config: pytest.Config) -> None:
    """Python 3.14 warns of the structures of hdrhistogram when it is imported."""
    config.addinivalue_line("filterwarnings", "ignore:Due to '_pack_', the '.*Header' Structure:DeprecationWarning")


@pytest.hookimpl(wrapper=True)
def pytest_collection(session: pytest.Session) -> Iterator[None]:
    """Keep the garbage collector off the modules and collected tests: they live to the end, and are slow to visit."""
    gc.disable()
    try:
        with _compiled_once(session.config):
            return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.set_threshold(20_000)
        gc.enable()


@contextmanager
def _compiled_once(config: pytest.Config) -> Iterator[None]:
    """In a new checkout one worker collects first, so that the others find bytecode instead of compiling it too."""
    done = Path(__file__).with_name("__pycache__") / "collected"
    if hasattr(config, "workerinput") and not done.exists():
        with Path(__file__).open("rb") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not done.exists():
                yield
                with suppress(OSError):  # a read-only checkout
                    done.touch()
                return
    yield


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """A quick run doesn't even import these, which is slow."""
    return True if config.getoption("quick") and collection_path in _ONLY_EXTENDED else None


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.path.is_relative_to(_BENCH):
        item.add_marker(pytest.mark.extended)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Put the longest tests first, or the other workers would be idle while the last of them runs.

    Workers steal from the end of a queue, so this also keeps the tests that share a control plane with one worker.
    The very first are those that run alone, which then wait for no long test to end.
    """

    def rank(item: pytest.Item) -> tuple[bool, ...]:
        is_alone = item.get_closest_marker("alone") is not None
        return not is_alone, item.path.parent.name != "kubernetes", item.path.name != "test_image.py"

    items.sort(key=rank)


@pytest.fixture(scope="session")
def databases() -> Iterator[Databases]:
    """Databases of one PostgreSQL server, which starts with the first of them and is stopped at the end."""
    made = Databases()
    yield made
    made.close()


@pytest.fixture
def database(databases: Databases) -> Iterator[str]:
    """The URI of a database of the test's own, with our tables, empty."""
    name = databases.new()
    yield databases.server.uri(name)
    databases.remove(name)


@pytest.fixture
def database_without_tables(database: str, databases: Databases) -> str:
    """The URI of a database in which an earlier release can create its own tables."""
    databases.server.execute("DROP SCHEMA ringward CASCADE", database.rpartition("/")[2])
    return database


@pytest.fixture(scope="module", autouse=True)
def _frozen_again() -> None:
    """A node that ran in this process has unfrozen everything when it stopped."""
    gc.collect()
    gc.freeze()
