import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.model.errors import InvalidRequest
from ringward.transfer.time_columns import holds_date, parse_zone, read_time, records_past_event


@pytest.mark.parametrize(
    "cell",
    [
        *("2021-03-31", "2021-03-31T00:00:00Z", "2021-03-31 17:00:00+01", "2021/3/31", "20210331T170000Z", "2021-03"),
        *(
            "31/03/2021",
            "3/31/21",
            "31.03.2021",
            "31. 3. 2021",
            "31-Mar-21",
            "31 March 2021",
            "31. März 2021",
            "Mar-21",
        ),
        *("March 31, 2021", "March 2021", "Wed, 31 Mar 2021 17:00:00 GMT", "2021年3月31日", "20210331", "1617148800"),
        *("1617148800000", '["2021-01-01","2022-01-01")', "ends 2021-03-31.", '{"until": "2021-03-31"}'),
    ],
)
def test_dates_are_recognized(cell):
    assert holds_date(cell, "x")


@pytest.mark.parametrize(
    "cell",
    [
        "ann",
        "May",
        "7",
        "44286",
        "1.2.3",
        "10.0.12.14",
        "v1.2.10",
        "0b9f6f0e-2021-4e55-9a3b-5d2f4c6e8a10",
        "555-12-3456-7",
    ],
)
def test_non_dates_are_not_recognized(cell):
    assert not holds_date(cell, "x")


def test_the_column_name_decides_whether_a_number_is_a_date():
    assert [holds_date("44286", name) for name in ("end", "last day", "rank")] == [True, True, False]
    assert [holds_date("1617148800", name) for name in ("x", "account id", "phone")] == [True, False, False]


def test_past_event_column_names_are_recognized():
    assert all(map(records_past_event, ("created at", "updated", "last modified", "date added", "timestamp")))
    assert not any(map(records_past_event, ("date", "last day", "end", "updated until", "granted thru", "last")))


@given(st.text("0123456789-:TZ+. W", max_size=26) | st.datetimes().map(str), st.booleans())
def test_any_cell_is_a_time_with_a_zone_or_is_refused(cell, includes_day):
    try:
        time = read_time(cell, parse_zone("Europe/Berlin"), includes_day=includes_day)
    except InvalidRequest:
        return
    assert time.utcoffset() is not None
