"""The period in which a relationship holds, and the text form ``doc:1#viewer@user:ann from TIME until TIME``."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from ringward.model.errors import ErrorCode, InvalidRequest
from ringward.model.tuples import RelationTuple

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_LAST_SECOND = 253_402_300_799  # of the year 9999
_TIMES = re.compile(r"(?: from (\S+))?(?: until (\S+))?", re.IGNORECASE)
_FIRST_KEYWORD = re.compile(r"\s(?:from|until)\s", re.IGNORECASE)


class Period(NamedTuple):
    """From ``starts_at`` up to, but not including, ``ends_at``; in whole Unix seconds. None leaves a side open."""

    starts_at: int | None = None
    ends_at: int | None = None

    @classmethod
    def between(cls, start: datetime | None, end: datetime | None) -> Period:
        """Return the period without fractions of a second.

        Raises InvalidRequest (VALIDATION) if it is empty, or a time is not in the years 1970 to 9999.
        """
        period = cls(None if start is None else _seconds_of(start), None if end is None else _seconds_of(end))
        if period.starts_at is not None and period.ends_at is not None and period.starts_at >= period.ends_at:
            raise InvalidRequest(f"the end must be later than the start, got {period}", ErrorCode.VALIDATION)
        return period

    def holds_at(self, time: float) -> bool:
        """Whether a Unix time lies in the period."""
        return (self.starts_at is None or self.starts_at <= time) and (self.ends_at is None or time < self.ends_at)

    def next_transition(self, time: float) -> int | None:
        """The first start or end after a Unix time; None if there is none."""
        return next((bound for bound in self if bound is not None and bound > time), None)

    def __str__(self) -> str:
        """The text form ``from TIME until TIME``, without the open sides."""
        sides = zip(("from", "until"), self, strict=True)
        return " ".join(f"{word} {time_at(bound):%Y-%m-%dT%H:%M:%SZ}" for word, bound in sides if bound is not None)


ALWAYS = Period()


class TimedTuple(NamedTuple):
    """A relationship that holds only in a period."""

    relationship: RelationTuple
    period: Period

    def __str__(self) -> str:
        """The text form."""
        return f"{self.relationship} {self.period}"


def with_period(relationship: RelationTuple, period: Period) -> RelationTuple | TimedTuple:
    """Return the relationship itself if the period is ``ALWAYS``."""
    return relationship if period == ALWAYS else TimedTuple(relationship, period)


def parse_relationship(text: str) -> RelationTuple | TimedTuple:
    """Read a relationship, which ``from TIME`` and ``until TIME`` may follow. Raises InvalidRequest."""
    keyword = _FIRST_KEYWORD.search(text)
    if keyword is None:
        return RelationTuple.parse(text)
    times = _TIMES.fullmatch(" " + " ".join(text[keyword.start() :].split()))
    if times is None:
        raise InvalidRequest(f"expected RELATIONSHIP [from TIME] [until TIME], got {text!r}", ErrorCode.VALIDATION)
    start, end = (None if part is None else parse_time(part) for part in times.groups())
    return TimedTuple(RelationTuple.parse(text[: keyword.start()]), Period.between(start, end))


def parse_time(text: str) -> datetime:
    """Read an ISO 8601 time. Raises InvalidRequest (VALIDATION), also if it names no zone: that would be a guess."""
    try:
        time = datetime.fromisoformat(text.upper().replace(" UTC", "Z"))
    except ValueError:
        time = None
    if time is None or time.tzinfo is None:
        message = f"expected a time with its zone, such as 2027-01-31T17:00Z or 2027-01-31T18:00+01:00, got {text!r}"
        raise InvalidRequest(message, ErrorCode.VALIDATION)
    return time


def time_at(seconds: int) -> datetime:
    """Return the time for Unix seconds, in UTC."""
    return _EPOCH + timedelta(seconds=seconds)


def _seconds_of(time: datetime) -> int:
    seconds = (time - _EPOCH) // timedelta(seconds=1)
    if not 0 <= seconds <= _LAST_SECOND:
        raise InvalidRequest(f"expected a time in the years 1970 to 9999, got {time.isoformat()}", ErrorCode.VALIDATION)
    return seconds
