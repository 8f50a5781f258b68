"""Reads the starts and ends in a table's cells, as programs and spreadsheets write them.

It never guesses a year, a zone, or the order of day and month. Names of months are English in every locale.
"""

from __future__ import annotations

import re
import shlex
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from ringward.model.errors import InvalidRequest
from ringward.model.periods import time_at
from ringward.model.times import WrittenTime

_SERIAL_EPOCHS = {"excel": "1899-12-30", "excel-1904": "1904-01-01"}
_MONTH_NAMES = "JANUARY FEBRUARY MARCH APRIL MAY JUNE JULY AUGUST SEPTEMBER OCTOBER NOVEMBER DECEMBER"
# Each month by its first three letters, its first four, and its whole name.
_MONTHS = {name[:length]: number for number, name in enumerate(_MONTH_NAMES.split(), 1) for length in (3, 4, None)}

# The patterns match text in upper case and with single blanks.
_UNIX_TIME = re.compile(r"(\d{10})(\d{3}|\.\d+)?", re.ASCII).fullmatch
# A spreadsheet's serial day number has five digits. Six are refused, since 311220 may be a date. The two long numbers
# are 9999-12-31 in the two epochs.
_SERIAL = re.compile(r"(\d{5}|2958465|2957003)([.,]\d+)?").fullmatch
_CLOCK = re.compile(
    r"(?:,? (?:AT )?|T)(\d\d?)(:\d\d(?::\d\d(?:[.,]\d+)?)?) ?([AP]M)? ?(Z|UTC|GMT|[+-]\d\d(?::?\d\d)?)?$"
).search
_WEEKDAY = re.compile(r"^(MON|TUES?|WED(NES)?|THU(RS)?|FRI|SAT(UR)?|SUN)(DAY)?,? ")
_ORDERED_DATES = (
    re.compile(r"(?P<year>\d{4})[-/. 年] ?(?P<month>\d\d?|[A-Z]+)[-/. 月] ?(?P<day>\d\d?)[.日]?"),
    re.compile(r"(?P<day>\d\d?)(ST|ND|RD|TH|\.)?[-/ ]?(?P<month>[A-Z]+)\.?,?[-/ ]?(?P<year>\d{4})"),
    re.compile(r"(?P<month>[A-Z]+)\.?[-/ ](?P<day>\d\d?)(ST|ND|RD|TH)?,?[-/ ](?P<year>\d{4})"),
)
_YEAR_LAST = re.compile(r"(?P<first>\d\d?)(?P<sign>[-/.] ?)(?P<second>\d\d?)(?P=sign)(?P<year>\d{4}|\d\d)(?!\d)")


def parse_zone(text: str) -> tzinfo:
    """Parse ``Europe/Berlin``, ``UTC`` or ``+01:00``, or raise InvalidRequest."""
    try:
        if text.upper() in ("UTC", "Z") or text.startswith(("+", "-")):
            zone = datetime.fromisoformat(f"2000-01-01T00:00{text.upper().replace('UTC', 'Z')}").tzinfo
            assert zone is not None
            return zone
        return ZoneInfo(text)
    except (ZoneInfoNotFoundError, ValueError, OSError) as error:
        raise InvalidRequest(f"expected a time zone such as Europe/Berlin, UTC or +01:00, got {text!r}") from error


def parse_date_format(text: str) -> str:
    """Return a format for ``read_time`` unchanged, or raise InvalidRequest if it would lose a part of the time."""
    if text in _SERIAL_EPOCHS:
        return text
    sample = datetime(2027, 11, 23, 17, tzinfo=UTC)
    with suppress(ValueError, re.error):
        if not re.search("%[^%a-zA-Z]*[EO]?[YyGFD]", text):  # no year, of which strptime warns
            raise ValueError(text)
        read = _by_format(sample.strftime(text), text)
        if read.date() == sample.date() and read.hour in (0, sample.hour) and not re.search("%[ZcxX]", text):
            return text
    raise InvalidRequest(
        "expected excel, excel-1904, or a format with day, month and year such as %d/%m/%Y"
        f" (%I needs %p, and a zone is %z), got {text!r}"
    )


def read_time(cell: str, date_format: str = "") -> datetime:
    """Parse a date or time, which has a zone only if the cell does, or raise InvalidRequest.

    Args:
        date_format: The format of dates that would be ambiguous. A time of day may follow without being part of it.
    """
    text = " ".join(cell.upper().split())
    if date_format:
        with suppress(ValueError, OverflowError):
            return _by_format(text, date_format)
        with suppress(ValueError, OverflowError):
            day, clock = _split_clock(text)
            return datetime.fromisoformat(f"{_by_format(day, date_format).date()}T{clock}")
    if unix := _UNIX_TIME(text):
        return time_at(int(unix[1]))
    with suppress(ValueError):
        return WrittenTime.parse(text).time
    try:
        day, clock = _split_clock(text)
        return datetime.fromisoformat(f"{_unambiguous_date(day, date_format)}T{clock}")
    except ValueError as error:
        raise InvalidRequest(_advice(cell, date_format)) from error


def is_midnight(time: datetime) -> bool:
    """Return whether a time is the beginning of its day."""
    return not (time.hour or time.minute or time.second or time.microsecond)


def in_zone(time: datetime, zone: tzinfo | None, *, includes_day: bool = False) -> datetime:
    """Give a zone to a time that has none, or raise InvalidRequest where that would be a guess.

    Args:
        includes_day: Whether a date means the end of that day. Midnight counts as a date, since spreadsheets save dates
            that way.
    """
    if time.tzinfo is not None:
        return time
    if zone is None:
        raise InvalidRequest(f"expected a time with its zone, got '{time}'; --time-zone gives it one")
    # 9999-12-31 stands for "never". Take the day before, since adding a day or an offset to it would overflow.
    if time.date() == date.max:
        return time.replace(day=30, tzinfo=zone)
    zoned = time.replace(tzinfo=zone)
    if is_midnight(time):
        return zoned + timedelta(days=includes_day)
    if zoned.utcoffset() != zoned.replace(fold=1).utcoffset():
        raise InvalidRequest(f"'{time}' is skipped or repeated when the clocks of {zone} change; add its offset")
    return zoned


def _by_format(text: str, date_format: str) -> datetime:
    if date_format in _SERIAL_EPOCHS:
        if not _SERIAL(text):
            raise ValueError(text)
        seconds = round(float(text.replace(",", ".")) * 86_400)
        return datetime.fromisoformat(_SERIAL_EPOCHS[date_format]) + timedelta(seconds=seconds)
    time = datetime.strptime(text, date_format)  # noqa: DTZ007 - in_zone adds it
    if text.isdecimal() and time.strftime(date_format) != text:  # 1112027 may be 1 November or 11 January
        raise ValueError(text)
    return time


def _unambiguous_date(text: str, date_format: str) -> date:
    text = _WEEKDAY.sub("", text)
    for pattern in _ORDERED_DATES:
        if found := pattern.fullmatch(text):
            return date(int(found["year"]), _MONTHS.get(found["month"]) or int(found["month"]), int(found["day"]))
    # A date that contradicts the given format shows that the format is wrong, so it is not read in the other order.
    found = None if date_format else _YEAR_LAST.fullmatch(text)
    if found and len(found["year"]) == 4:
        month, day = sorted((int(found["first"]), int(found["second"])))
        # The order of day and month is clear only if one number cannot be a month, or both are equal.
        if day > 12 or day == month:
            return date(int(found["year"]), month, day)
    raise ValueError(text)


def _split_clock(text: str) -> tuple[str, str]:
    """Return the date as it is written, and the time of day in ISO 8601."""
    clock = _CLOCK(text)
    if clock is None:
        return text, "00:00"
    hour, rest, half, zone = clock.groups("")
    if half and not 1 <= int(hour) <= 12:
        raise ValueError(hour)
    hours = int(hour) % 12 + 12 * (half == "PM") if half else int(hour)
    return text[: clock.start()], f"{hours:02}{rest}{'Z' if zone.isalpha() else zone}"


def _advice(cell: str, date_format: str) -> str:
    if date_format:
        return f"{cell!r} does not match --date-format {shlex.quote(date_format)}"
    if _SERIAL(cell):
        return f"{cell!r} may be a spreadsheet's serial number; if so, pass --date-format excel"
    if found := _YEAR_LAST.match(cell):
        year = "%Y" if len(found["year"]) == 4 else "%y"
        formats = [shlex.quote(found["sign"].join([*order, year])) for order in (("%d", "%m"), ("%m", "%d"))]
        return f"{cell!r} is ambiguous or invalid; pass --date-format {formats[0]} or --date-format {formats[1]}"
    return (
        f"expected a time such as 2027-01-31 or 2027-01-31T17:00Z, got {cell!r}; if it has day, month and year,"
        " pass its format, such as --date-format %d-%b-%y"
    )
