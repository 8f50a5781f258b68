"""Reads starts and ends from the cells of a table, and recognizes other cells that hold dates."""

from __future__ import annotations

import re
from datetime import date, datetime, timedelta, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from ringward.model.errors import InvalidRequest
from ringward.model.periods import time_at

_MONTH = r"(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]{0,6}\.?"
_DATE = re.compile(
    r"(?<![a-z\d./-])(\d{4}[-/.]\d\d?[-/.]\d\d?|\d\d?[-/.] ?\d\d?[-/.] ?(\d{4}|\d\d)|\d{8}(?=T\d{4})"
    rf"|\d\d?(st|nd|rd|th|\.)?[ /-]?[^\W\d_]{{3,9}}\.?,?[ /-]?(19|20)\d\d|\d\d?[ /-]?{_MONTH}[ /-]?\d\d"
    rf"|{_MONTH}[ -]\d\d?(st|nd|rd|th)?|{_MONTH} \d{{4}}|(19|20)\d\d-(0\d|1[0-2])|\d{{4}}年\d\d?月)"
    r"((?![a-z\d/-]|\.\d)|(?=T\d)|(?<=月))",
    re.IGNORECASE,
).search
_NUMERIC_DATE = re.compile(r"(19|20)\d\d(0[1-9]|1[0-2])[0-3]\d(\d{6})?|[1-4]\d{9}(\d{3}){0,3}(\.\d+)?").fullmatch
_UNIX_TIME = re.compile(r"(\d{10})(\d{3}|\.\d+)?", re.ASCII).fullmatch
_DAY = re.compile(r"\d{4}-\d\d-\d\d|\d{8}").fullmatch

# The patterns below match the words of a column's name, in lower case and with single blanks.
_PAST_EVENT = re.compile(
    r"((date|time|last|when) ?)*"
    r"((creat|updat|chang)(e|ed|ion)|modified|inserted|added|granted|imported|exported|synced)"
    r"( ?(at|on|date|time|timestamp|ts|utc))*|timestamp|commit ?time"
).fullmatch
_NAMES_A_LIMIT = re.compile(
    r"\b(starts?|begins?|ends?|ending|from|thru|through|till?|effective|valid\w*|deadline|duration|days?|dates?)\b"
).search
_NAMES_A_NUMBER = re.compile(r"(id|\bno|\bnr|number|key|code|phone|mobile|size|bytes|amount|version)$").search


def records_past_event(words: str) -> bool:
    """Whether a column's name says that its dates limit nothing, as ``created at`` does."""
    return bool(_PAST_EVENT(words))


def holds_date(cell: str, words: str) -> bool:
    """Whether a cell may hold a date. A number does so unless the column's name says what else it is."""
    if _NAMES_A_NUMBER(words):
        return bool(_DATE(cell))
    return bool(_DATE(cell) or _NUMERIC_DATE(cell) or (_NAMES_A_LIMIT(words) and re.search(r"\d", cell)))


def is_day(cell: str) -> bool:
    """Whether a cell has a date without a time of day."""
    return bool(_DAY(cell))


def parse_zone(text: str) -> tzinfo:
    """Read ``Europe/Berlin``, ``UTC`` or ``+01:00``. Raises InvalidRequest."""
    try:
        if text.upper() in ("UTC", "Z") or text.startswith(("+", "-")):
            zone = datetime.fromisoformat(f"2000-01-01T00:00{text.upper().replace('UTC', 'Z')}").tzinfo
            assert zone is not None
            return zone
        return ZoneInfo(text)
    except (ZoneInfoNotFoundError, ValueError, OSError) as error:
        raise InvalidRequest(f"expected a time zone such as Europe/Berlin, UTC or +01:00, got {text!r}") from error


def read_time(cell: str, zone: tzinfo | None, *, includes_day: bool = False) -> datetime:
    """Read an ISO 8601 date or time, or a Unix time. Raises InvalidRequest, also where it would have to guess.

    zone: of a time without one. includes_day: a date alone means the end of that day instead of its start.
    """
    if unix := _UNIX_TIME(cell):
        return time_at(int(unix[1]))
    try:
        time = datetime.fromisoformat(cell.upper().replace(" UTC", "Z"))
    except ValueError as error:
        raise InvalidRequest(f"expected a time such as 2027-01-31 or 2027-01-31T17:00Z, got {cell!r}") from error
    if time.tzinfo is not None:
        return time
    if zone is None:
        raise InvalidRequest(f"expected a time with its zone, got {cell!r}; --time-zone gives it one")
    if time.date() == date.max:  # stands for "never", and would overflow
        return time.replace(day=30, tzinfo=zone)
    time = (time + timedelta(days=includes_day and is_day(cell))).replace(tzinfo=zone)
    if not is_day(cell) and time.utcoffset() != time.replace(fold=1).utcoffset():
        raise InvalidRequest(f"{cell!r} is skipped or repeated when the clocks of {zone} change; add its offset")
    return time
