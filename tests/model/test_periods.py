"""Periods and their text form."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.model.errors import InvalidRequest
from ringward.model.periods import Period, Relationship, parse_relationship
from ringward.model.tuples import RelationTuple

ROW = RelationTuple.parse("doc:1#viewer@group:until#from")
BOUNDS = st.lists(st.integers(0, 253_402_300_799), min_size=2, max_size=2, unique=True).map(sorted)


@given(BOUNDS, st.booleans(), st.booleans())
def test_the_text_form_is_read_back(bounds, has_start, has_end):
    item = Relationship(ROW, Period(bounds[0] if has_start else None, bounds[1] if has_end else None))
    assert parse_relationship(str(item)) == item


def test_zones_count_and_fractions_are_dropped():
    text = f" {ROW}\tFROM 1970-01-01T01:00:01.9+01:00  until 1970-01-01t00:00:02.9z "
    assert parse_relationship(text) == (ROW, Period(1, 2))


@pytest.mark.parametrize(
    ("times", "problem"),
    [
        ("until 2030-01-01T00:00", "with its zone"),
        ("until tomorrow", "'tomorrow'"),
        ("until 2030-01-01T00:00Z from 2029-01-01T00:00Z", r"\[from TIME\] \[until TIME\]"),
        ("from 2030-01-01T00:00:00.1Z until 2030-01-01T00:00:00.9Z", "later than the start"),
        ("until 1969-12-31T23:59:59Z", "1970 to 9999"),
        ("until 9999-12-31T23:59:59-01:00", "1970 to 9999"),
    ],
)
def test_invalid_times_are_named(times, problem):
    with pytest.raises(InvalidRequest, match=problem):
        parse_relationship(f"{ROW} {times}")


SIDES = st.none() | st.integers(0, 8)
PERIODS = st.builds(Period, SIDES, SIDES).filter(lambda period: any(map(period.holds_at, range(-1, 10))))


@given(PERIODS, PERIODS)
def test_a_union_holds_exactly_when_either_period_does(first, second):
    times = [time for time in range(-1, 10) if first.holds_at(time) or second.holds_at(time)]
    union = first.union(second)
    assert (union is None) == (len(times) <= times[-1] - times[0])
    assert union is None or list(filter(union.holds_at, range(-1, 10))) == times
