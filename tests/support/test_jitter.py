"""The plugin that finds flaky tests."""

import asyncio
import random
import subprocess
from pathlib import Path

import pytest

from tests.support.eventually import wait_until
from tests.support.jitter import delays, jitter


def test_delays_are_bounded_and_become_rarer():
    delay_s = delays(random.Random(1), share=1, first=10, longest_s=0.5)
    drawn = [delay_s() for _ in range(2000)]
    assert all(0 < each <= 0.5 for each in drawn[:10])
    assert sum(map(bool, drawn[1000:])) < 20


@pytest.mark.extended
async def test_a_child_is_paused_and_runs_again_afterwards():
    def is_stopped():
        return Path(f"/proc/{child.pid}/stat").read_text().split()[2] == "T"

    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child:  # noqa: ASYNC220
        with jitter("1"):
            assert await asyncio.to_thread(int, "10", base=2) == 2
            await wait_until(is_stopped)
        assert not is_stopped()
