"""The check pipeline of one node over a store whose reads are recorded."""

import asyncio
from collections import defaultdict
from functools import partial
from time import monotonic
from types import SimpleNamespace

import pytest

from ringward.api.rpc.reads import read_rows, state_request
from ringward.cluster.invoker.routing.router import Forwarding
from ringward.cluster.invoker.state.state import StateRequest, TokenUse
from ringward.cluster.task_group import kept_running
from ringward.cluster.tenants import Residency
from ringward.cluster.tenants.index import loaded_tenant
from ringward.model.attributes import Attribute
from ringward.model.check import CheckRequest, Question, Verdict
from ringward.model.current_call import current_call
from ringward.model.snapshot import encode_snap_token
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.node.check_stack import CheckStack
from ringward.node.settings import ClusterSettings, NodeSettings
from ringward.storage.base import Changeset
from ringward.storage.sqlite import SqliteStorage
from tests.support.writes import write_to

SCHEMA = """
entity user {}
entity group { relation member @user }
entity doc {
    relation viewer @user @group#member
    attribute level integer
    permission view = viewer
    permission open = view and cleared(level)
}
rule cleared(level integer) { double(level) <= context.data.clearance }
"""
GRANT, MEMBERSHIP = "doc:1#viewer@group:g#member", "group:g#member@user:ann"
COSTLY = ClusterSettings("static://", forwarding=Forwarding.COSTLY)


class RecordingStore:
    """Wraps a store. calls: the names of the methods called. locks: by method; hold one to delay its results."""

    def __init__(self, store):
        self.mark = store.mark
        self.lease = store.lease
        self.calls = []
        self.locks = defaultdict(asyncio.Lock)
        self._store = store
        self.schemas = SimpleNamespace(
            read=self._recorded("read_schema", store.schemas.read),
            digests=self._recorded("digests", store.schemas.digests),
            tenant_ids=lambda *page: store.schemas.tenant_ids(*page),  # noqa: PLW0108 - not every fake has it
        )

    @property
    def history(self):
        return SimpleNamespace(
            **{name: self._recorded(name, getattr(self._store.history, name)) for name in ("read", "complete_since")}
        )

    def __getattr__(self, name):
        return self._recorded(name, getattr(self._store, name))

    def _recorded(self, name, method):
        async def recorded(*arguments, **options):
            result = await method(*arguments, **options)
            await self._record(name)
            return result

        return recorded

    async def scan_versions(self, *arguments, **options):
        for page in [page async for page in self._store.scan_versions(*arguments, **options)]:
            await self._record("scan_versions")
            yield page

    def scan_expiries(self, *arguments, **options):
        return self._store.scan_expiries(*arguments, **options)

    def scan_timed(self, *arguments, **options):
        self.calls.append("scan_timed")
        return self._store.scan_timed(*arguments, **options)

    def scan_schedule(self, *arguments):
        self.calls.append("scan_schedule")
        return self._store.scan_schedule(*arguments)

    async def called(self, name):
        """Wait until a method has been called."""
        while name not in self.calls:  # noqa: ASYNC110
            await asyncio.sleep(0)

    async def _record(self, name):
        self.calls.append(name)
        async with self.locks[name]:
            pass


class Pipeline:
    """Loads tenants only in ``load``. skipped_s: added to its clock."""

    def __init__(self, storage, *, is_placed_here=lambda _: True, **settings):
        self.store = RecordingStore(storage)
        self.stack = CheckStack.over(self.store, NodeSettings(**settings), is_placed_here=is_placed_here)
        self.heads, self.indexes, self.cache = self.stack.heads, self.stack.indexes, self.stack.cache
        self.tenants = self.stack.tenants
        self.skipped_s = 0.0
        self.heads.now = lambda: monotonic() + self.skipped_s
        self.invoker = self.stack.invoker()

    @property
    def evaluations(self):
        return self.stack.evaluator.rounds.count

    async def load(self, name="t1"):
        """Use a tenant and finish the background work; returns it if it is complete, else None."""
        tenant = (await self.resolve(name)).tenant
        self.indexes.want(tenant)
        async with kept_running(self.indexes.run):
            await self.indexes.settled()
        return self.indexes.find(tenant) if self.is_complete(name) else None

    def is_complete(self, name="t1"):
        return self.tenants.residency(name) is Residency.CURRENT

    async def resolve(self, name="t1", snap_token=""):
        """The state of a token whatever has happened since, or the head."""
        return await self.invoker.resolver.resolve(StateRequest(name, snap_token, use=TokenUse.PAST))

    async def at(self, asked):
        """The state at which a request is answered."""
        resolver = self.invoker.resolver
        return await resolver.resolve(state_request(asked, current_call().bound, advances=resolver.advances()))

    async def can(self, *users, **options):
        results = await self.invoker.check(request(*users, **options), current_call().bound)
        return [answer.verdict() is Verdict.ALLOWED for answer in results.answers]


async def rows_snapshot(invoker, snap_token="", **options):
    """The snapshot at which stored rows are read."""
    return await read_rows(invoker, "t1", partial(asyncio.sleep, 0), snap_token=snap_token, **options)


def question(text):
    row = RelationTuple.parse(text)
    return Question(EntityRef(*row[:2]), row.relation, row.subject)


def request(*users, member="doc:1#view", tenant="t1", depth=20, **options):
    return CheckRequest(tenant, tuple(question(f"{member}@user:{user}") for user in users), depth, **options)


async def write(storage, *rows, deleted=(), tenant="t1"):
    """Write tuples and attributes given as text; returns the snap token."""
    tuples = [RelationTuple.parse(row) for row in rows if "$" not in row]
    attributes = [Attribute.parse(row) for row in rows if "$" in row]
    changes = Changeset(tuples, attributes, [RelationTuple.parse(row) for row in deleted])
    return encode_snap_token(await write_to(storage, tenant, [changes]), storage.mark)


@pytest.fixture
async def storage():
    storage = await SqliteStorage.open(None)
    await storage.schemas.write("t1", SCHEMA)
    await write(storage, GRANT, MEMBERSHIP)
    yield storage
    await storage.close()


@pytest.fixture
def pipeline(storage):
    return Pipeline(storage)


@pytest.fixture(autouse=True)
def only_rows_take_memory(monkeypatch):
    """The tests that import this have budgets of a few rows."""
    monkeypatch.setattr(loaded_tenant, "TENANT_BYTES", 0)
