"""Following the decision log in a table."""

import json
from contextlib import aclosing
from datetime import UTC, datetime, timedelta

import pytest

from ringward.decision_log import table
from ringward.model.decision_log import DecisionQuery
from tests.support.patience import NEVER_S


class MemoryRows:
    """The rows of one tenant, without filters."""

    def __init__(self):
        self._rows = []

    async def add(self, records):
        self._rows = sorted([*self._rows, *(((one.time, one.id), one.record) for one in records)])

    async def read(self, _query, after, limit):
        return [(place, text) for place, text in self._rows if after is None or place > after][:limit]

    async def read_newest(self, query):
        return self._rows[-query.limit :]


def record(name, *, age_s):
    time = datetime.now(UTC) - timedelta(seconds=age_s)
    fields = {"tenant_id": "t1", "entity": "document:1", "permission": "view", "subject": "user:ann"}
    return json.dumps({"id": name, "time": time.isoformat(), **fields})


async def ids_until_heartbeat(decisions):
    ids = []
    while (decision := await anext(decisions)) is not None:
        ids.append(decision.id)
    return ids


@pytest.mark.parametrize(("limit", "first"), [(0, ["a", "b", "c"]), (2, ["b", "c"]), (5, ["a", "b", "c"])])
async def test_a_follower_gets_the_records_within_its_limit_and_then_only_new_ones(monkeypatch, limit, first):
    monkeypatch.setattr(table, "_POLL_S", 0)
    monkeypatch.setattr(table, "_LATE_S", NEVER_S)
    monkeypatch.setattr(table, "_SWEEP", timedelta(seconds=NEVER_S))
    log = table.DecisionTable(MemoryRows(), keep_s=NEVER_S)
    await log.write([record("a", age_s=3), record("b", age_s=2), record("c", age_s=1)])
    async with aclosing(log.search(DecisionQuery("t1", limit=limit, follows=True))) as decisions:
        assert await ids_until_heartbeat(decisions) == first
        assert await ids_until_heartbeat(decisions) == []
        await log.write([record("late", age_s=60), record("d", age_s=0)])
        assert await ids_until_heartbeat(decisions) == ["late", "d"]
        assert await ids_until_heartbeat(decisions) == []


@pytest.fixture
def clock(monkeypatch):
    class ShiftedClock(datetime):
        ahead_s = 0

        @classmethod
        def now(cls, zone):
            return datetime.now(zone) + timedelta(seconds=cls.ahead_s)

    monkeypatch.setattr(table, "_POLL_S", 0)
    monkeypatch.setattr(table, "datetime", ShiftedClock)
    return ShiftedClock


async def test_a_follower_that_was_held_up_gets_the_records_from_that_time(clock):
    log = table.DecisionTable(MemoryRows(), keep_s=NEVER_S)
    async with aclosing(log.search(DecisionQuery("t1", follows=True))) as decisions:
        assert await ids_until_heartbeat(decisions) == []
        await log.write([record("meanwhile", age_s=0)])
        clock.ahead_s = NEVER_S
        assert await ids_until_heartbeat(decisions) == ["meanwhile"]
        assert await ids_until_heartbeat(decisions) == []


async def test_a_follower_gets_a_record_that_a_node_stores_late_after_an_outage(clock):
    log = table.DecisionTable(MemoryRows(), keep_s=NEVER_S)
    found = []
    async with aclosing(log.search(DecisionQuery("t1", follows=True))) as decisions:
        for clock.ahead_s in range(300):
            found += await ids_until_heartbeat(decisions)
            if clock.ahead_s == 140:
                await log.write([record("late", age_s=-100), record("in time", age_s=-140)])
    assert found == ["in time", "late"]
