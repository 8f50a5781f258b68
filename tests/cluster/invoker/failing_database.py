"""A database with a standby and outages, and nodes that follow it, in virtual time."""

import asyncio
import sqlite3
from contextlib import asynccontextmanager, closing
from functools import partial
from unittest.mock import patch

from ringward.api.rpc.reads import state_request
from ringward.cluster.invoker.results import completed
from ringward.cluster.task_group import kept_running
from ringward.model.check import Verdict
from ringward.model.current_call import StalenessBound
from ringward.model.errors import Unavailable
from ringward.model.lookup import EntitiesRequest, SubjectsRequest
from ringward.model.periods import ALWAYS, Period
from ringward.model.snapshot import encode_snap_token
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.storage.base import Changeset
from ringward.storage.lease import ReadLease
from ringward.storage.sqlite import SqliteStorage, writer
from tests.cluster.invoker.leased_cluster import InPlace, LeasedNode, now
from tests.support.database_clock import START
from tests.support.pipeline import request
from tests.support.writes import write_to

SCHEMA = """
entity user {}
entity group { relation member @user }
entity folder { relation viewer @user @group#member }
entity doc {
    relation parent @folder
    relation viewer @user @group#member
    relation banned @user @group#member
    permission view = (viewer or parent.viewer) not banned
}
"""
BOUND = StalenessBound(0, 60)


def period(start=None, end=None):
    return Period(*(None if bound is None else START + bound for bound in (start, end)))


class FailingDatabase:
    """SQLite with a lease of 50 ms. outage: None, "refusing" or "silent". behind_s: of its clock."""

    lease = True

    def __init__(self, folder):
        self.outage = None
        self.behind_s = 0
        self.scans = 0
        self.primaries = []
        self._folder = folder

    def __getattr__(self, name):
        return getattr(self.primaries[-1], name)

    def replicate(self):
        """Give the standby what is committed now."""
        number = len(self.primaries)
        with (
            closing(sqlite3.connect(self._file(number - 1))) as primary,
            closing(sqlite3.connect(self._file(number))) as standby,
        ):
            primary.backup(standby)

    async def promote(self):
        with patch.object(writer, "ThreadPoolExecutor", lambda **_: InPlace()):
            file = self._file(len(self.primaries))
            self.primaries.append(await SqliteStorage.open(file, clock=lambda: START + now() - self.behind_s))
        self.outage = None

    async def grant(self, *texts, times=ALWAYS, deleted=(), tenant="t1"):
        """Return the snap token."""
        rows = [*map(RelationTuple.parse, texts)]
        periods = {} if times == ALWAYS else dict.fromkeys(rows, times)
        changes = Changeset(rows, tuples_deleted=[*map(RelationTuple.parse, deleted)], periods=periods)
        return encode_snap_token(await write_to(self.primaries[-1], tenant, [changes]), self.mark)

    async def reach(self):
        if self.outage is not None:
            while self.outage == "silent":  # noqa: ASYNC110
                await asyncio.sleep(0.2)
            raise Unavailable("the connection broke")

    async def read_head(self, previous, tenants, due):
        update = await self.primaries[-1].read_head(previous, tenants, due)
        return (
            update
            if update.head is previous
            else update._replace(head=update.head._replace(lease=ReadLease(50, 50, 1)))
        )

    async def due_tenants(self):
        await self.reach()
        return await self.schedule.due_tenants()

    async def scan_schedule(self, *arguments):
        self.scans += 1
        await self.reach()
        async for page in self.primaries[-1].scan_schedule(*arguments):
            await asyncio.sleep(0.05)  # so that head reads overtake it
            yield page

    def _file(self, number):
        return self._folder / f"{number}.db"


class FollowingNode(LeasedNode):
    """Its calls return the answer and its state."""

    def __init__(self, database, **options):
        super().__init__(database, **{"staleness": BOUND, "preload": ("*",), **options})
        self._database = database

    async def travel(self):
        await super().travel()
        await self._database.reach()

    @asynccontextmanager
    async def running(self):
        stack = self.stack
        apply_due = partial(self.heads.transitions.run, self._database)
        async with kept_running(self.run, stack.follower.run, stack.preloader.run, apply_due):
            await stack.preloader.load(60)
            yield self

    async def check(self, doc, user, *, bound=BOUND, terms=None, **options):
        asked = request(user, member=f"doc:{doc}#view", **options)
        arrived = self.clock()
        await self.invoker.resolver.refresh([asked.tenant], bound)
        results = await completed(self.invoker.submit(asked, arrived, bound, terms))
        return results.answers[0].verdict() is Verdict.ALLOWED, results.state

    async def can(self, doc, user, **options):
        return (await self.check(doc, user, **options))[0]

    async def docs(self, user, **options):
        asked = EntitiesRequest("t1", "doc", "view", SubjectRef("user", user), depth=20, **options)
        return await self._listed(self.invoker.lookups.entities, asked)

    async def users(self, doc, **options):
        asked = SubjectsRequest("t1", EntityRef("doc", doc), "view", "user", "", **options)
        return await self._listed(self.invoker.lookups.subjects, asked)

    async def _listed(self, look_up, asked):
        async def work(at):
            return [each async for each in (await look_up(asked, at, about=2)).ids], at.state

        resolver = self.invoker.resolver
        return await resolver.answer_lookup(state_request(asked, BOUND, advances=resolver.advances()), work)


@asynccontextmanager
async def failing_database(folder):
    folder.mkdir(exist_ok=True)
    database = FailingDatabase(folder)
    await database.promote()
    try:
        await database.schemas.write("t1", SCHEMA)
        yield database
    finally:
        for each in database.primaries:
            await each.close()
