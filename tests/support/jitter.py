"""A pytest plugin that finds flaky tests: with ``--jitter SEED`` it adds the delays that a busy machine would.

While a test runs, its database calls, pool threads and event loop are delayed at random, and its child processes are
paused. Delays within the process become rarer as a test goes on, so long tests take little longer. On the shared
PostgreSQL server, transactions of another database overlap the test's own: ids belong to the server.
"""

import asyncio
import os
import random
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext, suppress
from itertools import count
from pathlib import Path

import asyncpg
import pytest

from ringward.tools.local.postgres_server import programs_folder
from tests.support.leaping_loop import LeapingLoop

_MAX_CHILD_PAUSE_S = 0.5


def pytest_addoption(parser):
    parser.addoption("--jitter", metavar="SEED", help="delay tests and their servers at random, to find flaky tests")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    if (seed := item.config.getoption("jitter")) is None:
        return (yield)
    databases = getattr(item, "funcargs", {}).get("databases")
    with jitter(seed + item.nodeid), _foreign_transactions(databases.server) if databases else nullcontext():
        return (yield)


@contextmanager
def jitter(seed):
    """Add all kinds of delays while the context lasts."""
    chance = random.Random(seed)
    with pytest.MonkeyPatch.context() as patch, _children_paused(patch, chance):
        _delay_statements(patch, delays(chance, share=0.3, first=40, longest_s=0.12))
        _delay_threads(patch, delays(chance, share=0.2, first=10, longest_s=0.06))
        _stall_loops(patch, delays(chance, share=0.015, first=60, longest_s=0.4))
        yield


def delays(chance, *, share, first, longest_s):
    """A function that returns the next delay: not zero for a share of the first calls, and ever more rarely after."""
    calls = count(1)
    return lambda: longest_s * chance.random() ** 2 if chance.random() < share * min(1, first / next(calls)) else 0


def _delay_statements(patch, delay_s):
    def delayed(method):
        async def call(*arguments, **options):
            if seconds := delay_s():
                await asyncio.sleep(seconds)
            return await method(*arguments, **options)

        return call

    for name in ("execute", "fetch", "fetchrow", "fetchval"):
        patch.setattr(asyncpg.Connection, name, delayed(getattr(asyncpg.Connection, name)))


def _delay_threads(patch, delay_s):
    submit = ThreadPoolExecutor.submit

    def submit_delayed(executor, work, /, *arguments, **options):
        def delayed():
            time.sleep(delay_s())
            return work(*arguments, **options)

        return submit(executor, delayed)

    patch.setattr(ThreadPoolExecutor, "submit", submit_delayed)


def _stall_loops(patch, delay_s):
    run = asyncio.Handle._run

    def run_late(handle):
        if (seconds := delay_s()) and not isinstance(handle._loop, LeapingLoop):
            time.sleep(seconds)
        run(handle)

    patch.setattr(asyncio.Handle, "_run", run_late)


@contextmanager
def _children_paused(patch, chance):
    kill, is_over, held = os.kill, threading.Event(), set()

    def kill_for_the_test(pid, number):
        if number == signal.SIGSTOP:
            held.discard(pid)  # what the test stops stays stopped
        kill(pid, number)

    def pause_some():
        while not is_over.wait(chance.uniform(0.2, 1)):
            with suppress(OSError, IndexError):  # it has ended, or there is none
                pid = chance.choice(_running_children())
                held.add(pid)
                kill(pid, signal.SIGSTOP)
                is_over.wait(_MAX_CHILD_PAUSE_S * chance.random() ** 2)
                if pid in held:
                    kill(pid, signal.SIGCONT)

    patch.setattr(os, "kill", kill_for_the_test)
    thread = threading.Thread(target=pause_some)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


@contextmanager
def _foreign_transactions(server):
    psql = [programs_folder() / "psql", "-X", server.uri()]
    with subprocess.Popen(psql, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True) as session:
        session.stdin.write("SELECT pg_current_xact_id(), pg_sleep(random() / 20) \\watch 0.001\n")
        session.stdin.flush()
        try:
            yield
        finally:
            session.kill()


def _running_children():
    """Needs Linux; empty elsewhere."""
    pids = [pid for file in Path("/proc/self/task").glob("*/children") for pid in file.read_text().split()]
    return [int(pid) for pid in pids if Path("/proc", pid, "stat").read_text().rpartition(") ")[2][0] not in "TZ"]
