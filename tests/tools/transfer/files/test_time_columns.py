import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.model.errors import InvalidRequest
from ringward.model.periods import time_at
from ringward.tools.transfer.files.time_columns import in_zone, parse_date_format, parse_zone, read_time

DAYS = ["%Y-%m-%d", "%Y/%-m/%-d", "%Y. %m. %d.", "%-d %b %Y", "%d-%b-%Y", "%A, %B %-d, %Y", "%Y年%m月%d日"]
CLOCKS = [" %-H:%M:%S", "T%H:%M:%S.000", " %I:%M:%S %p", ", %-I:%M:%S\u202f%p"]
TIMES = st.integers(0, 2**32).map(lambda seconds: time_at(seconds).replace(tzinfo=None))


@given(TIMES)
def test_unambiguous_forms_are_read(time):
    assert {read_time(time.strftime(day + clock)) for day in DAYS for clock in CLOCKS} == {time}


@given(TIMES, st.sampled_from(["%d/%m/%Y", "%m/%d/%Y", "%d.%m.%Y", "%m-%d-%Y"]), st.sampled_from(CLOCKS))
def test_the_order_of_day_and_month_is_never_guessed(time, day, clock):
    cell = time.strftime(day + clock)
    assert read_time(cell, parse_date_format(day)) == time
    if time.day > 12 or time.day == time.month:
        assert read_time(cell) == time
    else:
        with pytest.raises(InvalidRequest, match=f"--date-format {day}"):
            read_time(cell)


@pytest.mark.parametrize(
    ("cell", "date_format", "expected"),
    [
        ("44322", "excel", "2021-05-06 00:00:00"),
        ("44322,333333", "excel", "2021-05-06 08:00:00"),
        ("2958465", "excel", "9999-12-31 00:00:00"),
        ("42860", "excel-1904", "2021-05-06 00:00:00"),
        ("2021-05-06", "excel", "2021-05-06 00:00:00"),
        ("6-May-21 12:00 AM", "%d-%b-%y", "2021-05-06 00:00:00"),
        ("2021-06-05 12:00", "%Y-%d-%m", "2021-05-06 12:00:00"),
        ("Thu, 06 May 2021 17:00:00 GMT", "", "2021-05-06 17:00:00+00:00"),
        ("2021/05/06 7:00 -0500", "", "2021-05-06 07:00:00-05:00"),
    ],
)
def test_formats_and_zones_are_applied(cell, date_format, expected):
    assert str(read_time(cell, date_format)) == expected


@pytest.mark.parametrize(
    ("cell", "date_format"),
    [
        *((cell, "") for cell in ("6-May", "May 2021", "16-May-21", "16/05/21", "44322", "2021/02/30")),
        *((f"2021/05/06 {clock}", "") for clock in ("7:00 CST", "13:00 AM", "25:00")),
        *(("05/16/2021", "%d/%m/%Y"), ("1112027", "%d%m%Y"), ("9999999", "excel"), ("excel", "excel")),
        *(("311220", "excel"), ("011220", "excel")),
    ],
)
def test_incomplete_and_invalid_times_are_refused(cell, date_format):
    with pytest.raises(InvalidRequest, match="--date-format"):
        read_time(cell, date_format)


@pytest.mark.parametrize("text", ["%d-%b", "%d/%M/%Y", "DD/MM/YYYY", "%d%d", "%x", "%d/%m/%Y %I:%M", "%d/%m/%Y %Z"])
def test_a_format_that_loses_a_part_is_refused(text):
    with pytest.raises(InvalidRequest):
        parse_date_format(text)


@given(
    st.text("0123456789-:TZ+. W/,MAYP", max_size=26) | st.datetimes().map(str),
    st.sampled_from(["", "excel", "%d/%m/%y"]),
    st.booleans(),
)
def test_any_cell_is_a_time_with_a_zone_or_is_refused(cell, date_format, includes_day):
    try:
        time = in_zone(read_time(cell, date_format), parse_zone("Europe/Berlin"), includes_day=includes_day)
    except InvalidRequest:
        return
    assert time.utcoffset() is not None


@pytest.mark.parametrize("cell", ["2026-03-02 17.45", "2026-03-02T17,45Z", "2026-03-02 17:45.30"])
def test_a_fraction_of_an_hour_or_a_minute_is_refused(cell):
    with pytest.raises(InvalidRequest, match="expected a time"):
        read_time(cell, "")
