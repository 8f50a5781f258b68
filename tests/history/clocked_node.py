"""A node's services in this process, on a clock that the test sets, with no work in the background."""

import asyncio
from contextlib import asynccontextmanager, contextmanager, nullcontext
from datetime import UTC, datetime
from unittest.mock import patch

from ringward.api.services import StreamEndpoint
from ringward.cluster.tenants.heads.transitions import Transitions
from ringward.convert import time_to_proto
from ringward.model.caller import ALL_ROLES, Caller
from ringward.model.current_call import REQUEST_ID, CurrentCall, set_call
from ringward.model.history import SCHEDULE_AUTHOR, HistoryFilter
from ringward.model.periods import ALWAYS
from ringward.node.node import open_services
from ringward.node.settings import DatabaseEngine, DatabaseSettings, NodeSettings
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import AttributeFilter, PageRequest, TupleFilter
from ringward.storage.sqlite import SqliteStorage
from tests.history.model import Actor, Grant
from tests.support.database_clock import DatabaseClock, postgres_clock

TICK_S = 1 / 64  # exact as a float and in microseconds, but not in milliseconds

_ALL = PageRequest(1000)
_AUDITOR = Actor("auditor", "audit")

# ``postgres_clock`` leaves the times of garbage collection, and those that triggers record, to the real clock.
_REPLACE_OTHER_CLOCKS = """DO $$ DECLARE name regprocedure; BEGIN
    ALTER TABLE ringward.moments ALTER seen_at SET DEFAULT public.clock_timestamp();
    ALTER TABLE ringward.tenants ALTER created_at SET DEFAULT public.clock_timestamp();
    FOR name IN SELECT oid FROM pg_proc
        WHERE pronamespace = 'ringward'::regnamespace AND prosrc LIKE '%ringward.history%clock_timestamp()%'
    LOOP
        EXECUTE format('ALTER FUNCTION %s SET search_path = public, pg_catalog', name);
    END LOOP;
END $$"""


def timestamp(time):
    return time_to_proto(datetime.fromtimestamp(time, UTC))


class ClockedNode:
    def __init__(self, services, storage, clock):
        self.storage = storage
        self.uri = clock.uri
        self._clock = clock
        self._endpoints = {name.rpartition(".")[2]: endpoint for name, endpoint in services.endpoints.items()}

    @property
    def now(self):
        return self._clock()

    def wait(self, seconds=TICK_S):
        self._clock.set(self._clock.elapsed_s + seconds)

    async def call(self, method, request, actor=_AUDITOR):
        """Return the response of ``Service/Method``, or the list of those that it streams."""
        return await asyncio.create_task(self._call(self._endpoints[method], request, actor))

    async def _call(self, endpoint, request, actor):
        call = CurrentCall(_Headers(actor.request_id))
        call.caller = Caller(actor.caller, roles=ALL_ROLES)
        set_call(call)
        if not isinstance(endpoint, StreamEndpoint):
            return await endpoint.answer(request)
        stream = _CollectedStream()
        await endpoint.send_all(request, stream)
        return stream.responses

    async def stored_rows(self, tenant):
        """Return the rows in the store as the model has them, without applying transitions."""
        storage = self.storage
        snapshot = (await storage.head(tenant)).snapshot
        tuples = (await storage.read_tuples(tenant, snapshot, TupleFilter(), _ALL)).items
        periods = await storage.schedule.read_periods(tenant, snapshot, tuples)
        pending = (await storage.schedule.read_pending(tenant, snapshot, TupleFilter(), _ALL)).items
        attributes = (await storage.read_attributes(tenant, snapshot, AttributeFilter(), _ALL)).items
        rows = {key: Grant(periods.get(key, ALWAYS)) for key in tuples}
        rows |= {key: Grant(period, is_pending=True) for key, period in pending}
        return rows | {each.key: each.value for each in attributes}

    async def history(self, tenant):
        return (await self.storage.history.read(tenant, HistoryFilter(), _ALL)).items

    async def has_just_applied_transitions(self, tenant):
        where = HistoryFilter(caller=SCHEDULE_AUTHOR.caller, since=datetime.fromtimestamp(self.now, UTC))
        return bool((await self.storage.history.read(tenant, where, _ALL)).items)


@asynccontextmanager
async def clocked_node(databases):
    """Yield a node on a new database of PostgreSQL, or on SQLite if ``databases`` is None."""
    with _clock_of(databases) as clock:
        if clock.uri:
            database = DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(clock.uri))
            storage = await PostgresStorage.open(database.postgres, clock)
        else:
            database = DatabaseSettings()
            storage = await SqliteStorage.open(None, clock=clock)
        try:
            with (
                patch("ringward.node.node.opened_storage", lambda *_: nullcontext(storage)),
                patch.object(Transitions, "start", _without_starting),
            ):
                async with open_services(NodeSettings(database=database)) as services:
                    yield ClockedNode(services, storage, clock)
        finally:
            await storage.close()


@contextmanager
def _clock_of(databases):
    if databases is None:
        yield DatabaseClock()
        return
    with postgres_clock(databases) as clock:
        databases.server.execute(_REPLACE_OTHER_CLOCKS, clock.uri.rpartition("/")[2].partition("?")[0])
        yield clock


def _without_starting(_transitions, _tenant):
    """Keep checks from starting transitions, whose task would race with the test's clock."""


class _Headers:
    def __init__(self, request_id):
        self.header = {REQUEST_ID: request_id, "ringward-allow": "lifted-bans,revived-grants"}.get


class _CollectedStream:
    def __init__(self):
        self.responses = []

    async def open(self, metadata=()):
        pass

    async def send(self, response):
        self.responses.append(response)
