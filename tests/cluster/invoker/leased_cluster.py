"""Nodes with their real services over one distant database that has a read lease, in virtual time."""

import asyncio
import random
from concurrent.futures import Executor, Future
from contextlib import suppress
from functools import partial
from inspect import iscoroutinefunction
from types import SimpleNamespace
from unittest.mock import Mock, patch

from ringward.api.settings import WatchSettings
from ringward.cluster.task_group import kept_running
from ringward.cluster.tenants.heads.head_tracker import HeadTracker
from ringward.model.errors import AuthzError, Unavailable
from ringward.node import check_stack
from ringward.node.services import services_of, tails_of
from ringward.node.settings import NodeSettings
from ringward.storage.lease import NO_LEASE, LeaseChange, ReadLease
from ringward.storage.sqlite import SqliteStorage, writer


def now():
    """The true time, which no node knows."""
    return asyncio.get_running_loop().time()


class InPlace(Executor):
    """Replaces SQLite's writer thread, since time must not leap while a thread is at work."""

    def submit(self, work, /, *arguments):
        done = Future()
        try:
            done.set_result(work(*arguments))
        except Exception as error:
            done.set_exception(error)
        return done


class LeasedDatabase:
    """SQLite in memory, with the lease and the failovers of PostgreSQL. leases: each stored value, oldest first."""

    def __init__(self, storage):
        self.storage = storage
        self.leases = [NO_LEASE]
        self.timeline = 0
        self.lease = SimpleNamespace(begin_change=self._begin_change, finish_change=self._finish_change)

    @classmethod
    async def open(cls):
        with patch.object(writer, "ThreadPoolExecutor", lambda **_: InPlace()):
            return cls(await SqliteStorage.open(None, clock=now))

    def __getattr__(self, name):
        return getattr(self.storage, name)

    async def read_head(self, previous, tenants, due):
        timeline = str(self.timeline)
        lease = self.leases[-1]
        if previous is None or previous.timeline != timeline:
            previous = None
            tenants = dict.fromkeys(tenants)
        # The cursor carries SQLite's own head.
        update = await self.storage.read_head(previous and previous.cursor, tenants, due)
        head = update.head._replace(timeline=timeline, lineage=timeline, lease=lease, cursor=update.head)
        return update._replace(head=previous if head == previous else head)

    async def _begin_change(self, lease_ms):
        old = self.leases[-1]
        self.leases.append(ReadLease(lease_ms, max(lease_ms, old.wait_ms), old.changes + 1))
        return LeaseChange(self.leases[-1], str(self.timeline))

    async def _finish_change(self, change):
        if change != (self.leases[-1], str(self.timeline)):
            return False
        self.leases.append(change.stored._replace(wait_ms=change.stored.lease_ms))
        return True


class _Distant:
    """Delays each call of a store on its way there and back."""

    def __init__(self, target, caller):
        self._target = target
        self._caller = caller

    def __getattr__(self, name):
        found = getattr(self._target, name)
        if name in ("schemas", "feed", "lease", "tenants"):
            return _Distant(found, self._caller)
        return partial(self._call, name, found) if iscoroutinefunction(found) else found

    async def _call(self, name, method, *arguments, **options):
        await self._caller.travel()
        if name == "read_head" and now() < self._caller.heads_fail_until:
            raise Unavailable("the connection broke")
        try:
            result = await method(*arguments, **options)
        except AuthzError:
            await self._caller.travel()
            raise
        await self._caller.travel()
        return result


class LeasedNode:
    """One process. Its timers follow the true time, so they fire early if its clock is slow."""

    def __init__(self, database, *, distance_s=0.01, clock_rate=1.0, seed=0, **settings):
        self._chance = random.Random(seed)
        self.distance_s = distance_s
        self.paused_until = self.heads_fail_until = 0.0
        offset_s = self._chance.uniform(1, 1000)
        self.clock = lambda: offset_s + now() * clock_rate
        self.store = _Distant(database, self)
        settings = NodeSettings(watch=WatchSettings(enabled=True), **settings)
        with patch.object(check_stack, "HeadTracker", partial(HeadTracker, clock=self.clock)):
            self.stack = check_stack.CheckStack.over(self.store, settings)
        self.heads = self.stack.heads
        self.invoker = self.stack.invoker()
        self._tails = tails_of(settings, self.store, self.invoker)
        inspect = Mock(["describe_cluster"])
        self.services = services_of(settings, self.store, self.invoker, self._tails, inspect=inspect, erasure=None)
        self._tasks = set()

    async def travel(self):
        await asyncio.sleep(self.distance_s * self._chance.uniform(0.4, 0.6))
        await asyncio.sleep(self.paused_until - now())

    async def run(self):
        """Run until cancelled, which is a crash for the calls that are ``attached``."""
        stack = self.stack
        background = stack.follower.keep_renewing, stack.heads.watch_writer, stack.indexes.run
        async with kept_running(*background), self._tails.running():
            try:
                await asyncio.Event().wait()
            finally:
                for task in self._tasks:
                    task.cancel()

    async def attached(self, work):
        """Run work until it ends, loses the database, or the node crashes."""
        task = asyncio.create_task(work)
        self._tasks.add(task)
        try:
            await asyncio.wait([task])
        finally:
            self._tasks.remove(task)
            task.cancel()
        if not task.cancelled():
            with suppress(Unavailable):
                task.result()

    def call(self, rpc, **fields):
        """Return the awaitable response of an RPC, or its stream."""
        endpoint = self.services.endpoints[rpc]
        request = endpoint.rpc.request_type(**fields)
        return endpoint.handler(request) if endpoint.rpc.descriptor.server_streaming else endpoint.answer(request)
