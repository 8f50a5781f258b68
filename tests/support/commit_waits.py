"""Stand-ins for the waits of the read lease, in a node and in its clients."""

import asyncio

from ringward import sdk
from ringward.cluster.tenants.commit_wait import CommitWait
from tests.support.eventually import wait_until


class NoWait:
    """The commit wait of a store without a read lease."""

    def is_off(self):
        return True

    async def wait(self):
        pass


class HeldWait(NoWait):
    """Counts waits, and holds them while ``is_holding``."""

    def __init__(self):
        self.waits = 0
        self.is_holding = False
        self._held = []

    def is_off(self):
        return False

    async def wait(self):
        self.waits += 1
        if self.is_holding:
            self._held.append(asyncio.Event())
            await self._held[-1].wait()

    async def holding(self, work):
        """Start some work, and return its task once a wait is held. Fails if the work ends without one."""
        self.is_holding = True
        task = asyncio.ensure_future(work)
        await wait_until(lambda: task.done() or bool(self._held))
        assert not task.done(), f"no wait came before {task.result()}"
        return task

    def release(self):
        """Let all waits go on, also later ones."""
        self.is_holding = False
        while self._held:
            self._held.pop().set()

    def install(self, monkeypatch):
        """Stand in for the commit wait of every node in this process."""
        monkeypatch.setattr(CommitWait, "is_off", self.is_off)
        monkeypatch.setattr(CommitWait, "wait", self.wait)
        return self


def fail_lease_waits(monkeypatch, code, *, package=sdk):
    """Fail the calls of ``Lease.Wait`` by the commands, or by the Python client; return a list that collects them."""
    calls = []
    send = package.connection.Connection._call

    def call(connection, step):
        if step.method != "/ringward.v1.Lease/Wait":
            return send(connection, step)
        calls.append(step)
        raise package.CallFailed("refused", code)

    monkeypatch.setattr(package.connection.Connection, "_call", call)
    return calls
