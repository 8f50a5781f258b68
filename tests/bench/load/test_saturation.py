"""Only the time in which the generator wanted nearly a whole core counts as saturated."""

import pytest

from ringward.bench.load.saturation import SaturationMeter


@pytest.mark.parametrize(
    ("period", "expected_s"), [((0.1, 0.9), 0), ((1.5, 1.5), 1), ((0.5, 2.5), 2), ((3.1, 9), 0), ((-1, 9), 2)]
)
def test_a_period_has_the_saturated_intervals_that_it_touches(period, expected_s):
    meter = SaturationMeter()
    for now_s, demand_s in enumerate((7, 7.5, 8.5, 11, 11.1)):
        meter.record(now_s, demand_s)
    assert meter.saturated_s(*period) == expected_s
