"""Loads and merges give way, unless that would cost the checks more, or the scan its snapshot."""

import asyncio

import pytest

from ringward.cluster.tenants.index.pacing import URGENT_SHARE, LoadPacing
from ringward.model.errors import SnapshotExpired
from ringward.model.pacer import MIN_SHARE, paced_step
from tests.support.leaping_loop import leaping
from tests.support.pacers import FixedPacer


async def share_of_a_step():
    now = asyncio.get_running_loop().time
    began_at = now()
    async with paced_step():
        await asyncio.sleep(0.01)
    return pytest.approx(0.01 / (now() - began_at))


def test_all_jobs_hurry_while_a_call_waits_for_a_load():
    async def story():
        pacing = LoadPacing(FixedPacer(), 3600)
        for job in (pacing.scan("t1"), pacing.merge(lambda: False)):
            with job:
                pacing.note_demand()
                assert await share_of_a_step() == URGENT_SHARE
                await asyncio.sleep(2)
                assert await share_of_a_step() == MIN_SHARE

    leaping(story())


def test_a_scan_stops_pausing_long_before_its_snapshot_expires():
    async def story():
        with LoadPacing(FixedPacer(), 100).scan("t1"):
            await asyncio.sleep(10)
            assert await share_of_a_step() == 1

    leaping(story())


def test_a_scan_that_has_expired_is_repeated_without_pauses():
    async def story():
        pacing = LoadPacing(FixedPacer(), 3600)
        with pytest.raises(SnapshotExpired), pacing.scan("t1"):
            raise SnapshotExpired("collected by another node")
        for tenant, share in (("t1", 1), ("t2", MIN_SHARE)):
            with pacing.scan(tenant):
                assert await share_of_a_step() == share

    leaping(story())


def test_an_overdue_merge_does_not_pause():
    async def story():
        with LoadPacing(FixedPacer(), 3600).merge(is_overdue=lambda: True):
            assert await share_of_a_step() == 1

    leaping(story())
