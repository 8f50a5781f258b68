"""A caller who keeps scheduling grants, and holds each check against the clock, which it shares with the database.

The grants have a tenant of their own, since a start or an end replaces the snap tokens that other callers check at.
"""

import asyncio
import itertools
import time
from contextlib import asynccontextmanager
from dataclasses import dataclass

from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest
from tests.support.client import tuple_message
from tests.support.cluster_load import BALANCED, SCHEMA, client_of
from tests.support.eventually import wait_until

TENANT = "temporary"
_LEADS_S = (2, 3, 8)  # the longest outlasts the node that took the write
_PAUSE_S = 0.05
_ROUNDS = 8  # of checks, between two writes


@dataclass
class Pair:
    """Two rows that change at the same second: one ends, and the other starts."""

    number: int
    moment_s: int
    was_written_in_time: bool = False
    is_checked_afterwards: bool = False

    @property
    def ending(self):
        return f"doc:shift{self.number}#viewer@user:early"

    @property
    def starting(self):
        return f"doc:shift{self.number}#viewer@user:late"


class TemporaryGrants:
    def __init__(self, client):
        self.pairs = []
        self._client = client

    def changes(self):
        """Return the writes (+) and deletions (-) that the history must have, once all moments have passed."""
        # A pair that arrives after its moment is an ordinary write. The others are recorded twice: when they are
        # written, and at their moment.
        scheduled = [pair for pair in self.pairs if pair.was_written_in_time]
        assert scheduled
        return {pair.starting: "++" for pair in scheduled} | {pair.ending: "+-" for pair in scheduled}

    async def one_passes(self):
        """Wait until a pair that is written from now on has changed, and was checked."""
        known = len(self.pairs)
        await wait_until(lambda: any(pair.is_checked_afterwards for pair in self.pairs[known:]))

    async def run(self, is_over):
        for number in itertools.count():
            if not is_over.is_set():
                await self._schedule(number)
            elif all(pair.is_checked_afterwards for pair in self.pairs):
                return
            for _ in range(_ROUNDS):
                await asyncio.sleep(_PAUSE_S)
                await asyncio.gather(*(self._check(pair) for pair in self.pairs if not pair.is_checked_afterwards))

    async def _schedule(self, number):
        pair = Pair(number, int(time.time()) + _LEADS_S[number % len(_LEADS_S)])
        ends = {"tuple": tuple_message(pair.ending), "ends_at": {"seconds": pair.moment_s}}
        starts = {"tuple": tuple_message(pair.starting), "starts_at": {"seconds": pair.moment_s}}
        await self._client.call("Changes.Apply", ApplyRequest(tenant_id=TENANT, relationships=[ends, starts]))
        pair.was_written_in_time = time.time() < pair.moment_s
        self.pairs.append(pair)

    async def _check(self, pair):
        sent_s = time.time()
        answers = [
            await self._client.can(row.replace("#viewer@", "#view@"), tenant=TENANT)
            for row in (pair.ending, pair.starting)
        ]
        if time.time() < pair.moment_s:
            assert answers == [True, False], pair
        elif sent_s >= pair.moment_s:
            assert answers == [False, True], pair
            pair.is_checked_afterwards = True


@asynccontextmanager
async def temporary_grants_on(target):
    """Schedule and check while the context lasts. Leaving it waits for the last moment."""
    is_over = asyncio.Event()
    async with client_of(target, *BALANCED) as client, asyncio.TaskGroup() as group:
        await client.call("Tenancy.Create", pb.TenantCreateRequest(id=TENANT, name=TENANT))
        await client.write_schema(SCHEMA, TENANT)
        grants = TemporaryGrants(client)
        group.create_task(grants.run(is_over))
        try:
            yield grants
        finally:
            is_over.set()
