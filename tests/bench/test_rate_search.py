"""The search finds the highest rate that keeps the p99, on a made-up system whose limit is known."""

from array import array
from collections import Counter

import pytest
from click.testing import CliRunner

from ringward.bench.load.load import WRONG, LoadResult, Schedule
from ringward.bench.operations import RequestFailed
from ringward.bench.rate_search import highest_rate
from ringward.cli.bench_commands.bench import bench


class MadeUpLoad:
    """Above `limit_per_s`, a share of the requests is slow, or fails with `error`. Below it, 1 % are slow."""

    def __init__(self, limit_per_s, share=0.02, error=""):
        self.limit_per_s = limit_per_s
        self.share = share
        self.error = error
        self.schedules = []

    async def warm_up(self, schedule, warm_up_s):
        del warm_up_s
        self.schedules.append(schedule)

    async def measure(self):
        schedule = self.schedules[-1]
        sent = int(schedule.rate_per_s * schedule.duration_s)
        is_over = schedule.rate_per_s > self.limit_per_s
        late = int(sent * (self.share if is_over else 0.01))
        quick = array("d", [0.029] * (sent - late))
        if is_over and self.error:
            return LoadResult(0, 1, sent, errors=Counter({self.error: late}), latencies_s=quick)
        return LoadResult(0, 1, sent, latencies_s=quick + array("d", [0.031] * late))


async def search(load, min_requests=0):
    return await highest_rate(load, Schedule(1.0, min_requests=min_requests), ceiling_per_s=1_600, p99_ms=30)


@pytest.mark.parametrize(("limit", "found"), [(99, 0), (100, 100), (750, 700), (1_250, 1_200), (9_000, 1_500)])
@pytest.mark.parametrize("error", ["", "RESOURCE_EXHAUSTED"])
async def test_the_result_is_the_highest_sixteenth_at_which_99_percent_are_answered_in_time(limit, found, error):
    assert await search(MadeUpLoad(limit, error=error)) == found


async def test_a_trial_goes_on_until_it_has_enough_requests_or_cannot_pass():
    load = MadeUpLoad(200, share=0.5)
    assert await search(load, min_requests=1_000) == 200
    assert [each.rate_per_s for each in load.schedules] == [800, 400, *[200] * 5, 300]
    assert len({each.seed for each in load.schedules if each.rate_per_s == 200}) == 5


async def test_a_wrong_answer_ends_the_search():
    with pytest.raises(RequestFailed, match="16 answers at 800 a second were wrong"):
        await search(MadeUpLoad(0, error=WRONG))


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("--p99 0", "--p99 must be above 0, got 0.0"),
        ("--p99 nan", "--p99 must be above 0, got nan"),
        ("--p99 30 --rate 5", "--p99 excludes --rate"),
        ("--p99 30 --scale-out", "--p99 excludes --scale-out"),
        ("--p99 30 -w mixed", "--p99 needs a workload without a rate of its own"),
    ],
)
def test_a_search_that_would_do_nothing_is_refused(words, message):
    result = CliRunner().invoke(bench, [*words.split(), "--list"])
    assert result.exit_code != 0
    assert message in result.output
