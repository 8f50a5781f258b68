"""Defines relationships with times, and the text form ``doc:1#viewer@user:ann from TIME until TIME``."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from ringward.model.errors import ErrorCode, InvalidRequest
from ringward.model.times import WrittenTime
from ringward.model.tuples import RelationTuple

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_LAST_SECOND = 253_402_300_799  # of the year 9999
_TIME = r"\S+(?: (?!from\b|until\b)\S+){0,4}"  # up to five words, as in 2 Mar 2026 09:30 UTC
_TIMES = re.compile(rf"(?: from ({_TIME}))?(?: until ({_TIME}))?", re.IGNORECASE)
_FIRST_KEYWORD = re.compile(r"\s(?:from|until)\s", re.IGNORECASE)


class Period(NamedTuple):
    """The time from ``starts_at`` up to, but not including, ``ends_at``.

    Both are whole Unix seconds. None leaves a side open.
    """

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
        """Return whether a Unix time lies in the period."""
        return (self.starts_at is None or self.starts_at <= time) and (self.ends_at is None or time < self.ends_at)

    def has_ended(self, time: float) -> bool:
        """Return whether the period has ended by a Unix time."""
        return self.ends_at is not None and self.ends_at <= time

    def union(self, other: Period) -> Period | None:
        """Return the period that holds whenever either does; None if there is a gap between them."""
        starts = [bound for bound in (self.starts_at, other.starts_at) if bound is not None]
        ends = [bound for bound in (self.ends_at, other.ends_at) if bound is not None]
        if starts and ends and max(starts) > min(ends):
            return None
        return Period(min(starts) if len(starts) == 2 else None, max(ends) if len(ends) == 2 else None)

    def intersection(self, other: Period) -> Period | None:
        """Return the period in which both hold; None if there is none."""
        start = max((bound for bound in (self.starts_at, other.starts_at) if bound is not None), default=None)
        end = min((bound for bound in (self.ends_at, other.ends_at) if bound is not None), default=None)
        return None if start is not None and end is not None and start >= end else Period(start, end)

    def covers(self, other: Period) -> bool:
        """Return whether this period holds whenever another does."""
        if self.starts_at is not None and (other.starts_at is None or other.starts_at < self.starts_at):
            return False
        return self.ends_at is None or (other.ends_at is not None and other.ends_at <= self.ends_at)

    def next_transition(self, time: float) -> int | None:
        """Return the first start or end after a Unix time; None if there is none."""
        return next((bound for bound in self if bound is not None and bound > time), None)

    def __str__(self) -> str:
        """Return the text form ``from TIME until TIME``, without the open sides."""
        sides = zip(("from", "until"), self, strict=True)
        return " ".join(f"{word} {time_at(bound):%Y-%m-%dT%H:%M:%SZ}" for word, bound in sides if bound is not None)


ALWAYS = Period()


class Forecast(NamedTuple):
    """How long an answer holds if nothing is written.

    Attributes:
        until: None if no start or end changes the answer.
        is_complete: False if the answer is only known to hold up to ``until``, or only now if that is None.
    """

    until: datetime | None = None
    is_complete: bool = True


class Relationship(NamedTuple):
    """A relationship with its times, as commands, files and feeds read and write it.

    Attributes:
        key: The tuple that identifies the relationship. While it holds, a check needs nothing else.
    """

    key: RelationTuple
    period: Period = ALWAYS

    def __str__(self) -> str:
        """Return the text form."""
        return str(self.key) if self.period == ALWAYS else f"{self.key} {self.period}"


def parse_relationship(text: str) -> Relationship:
    """Parse a relationship, optionally followed by ``from TIME`` and ``until TIME``.

    Raises InvalidRequest for any other text.
    """
    keyword = _FIRST_KEYWORD.search(text)
    if keyword is None:
        return Relationship(RelationTuple.parse(text))
    times = _TIMES.fullmatch(" " + " ".join(text[keyword.start() :].split()))
    if times is None:
        raise InvalidRequest(f"expected RELATIONSHIP [from TIME] [until TIME], got {text!r}", ErrorCode.VALIDATION)
    start, end = (None if part is None else parse_time(part) for part in times.groups())
    return Relationship(RelationTuple.parse(text[: keyword.start()]), Period.between(start, end))


def parse_time(text: str) -> datetime:
    """Parse a time in a form of ``WrittenTime``.

    Raises InvalidRequest (VALIDATION) for any other text, and for a time without a zone.
    """
    try:
        time = WrittenTime.parse(text).time
    except ValueError:
        time = None
    if time is None or time.tzinfo is None:
        message = f"expected a time with its zone, such as 2027-01-31T17:00Z or 2027-01-31T18:00+01:00, got {text!r}"
        raise InvalidRequest(message, ErrorCode.VALIDATION)
    return time


def time_at(seconds: int) -> datetime:
    """Return the time for Unix seconds, in UTC."""
    return _EPOCH + timedelta(seconds=seconds)


def text_of_time(time: datetime) -> str:
    """Return a time in UTC as ``parse_time`` reads it, with three or six decimals if it needs any."""
    text = time.astimezone(UTC).replace(tzinfo=None).isoformat(timespec="microseconds")
    return f"{text.removesuffix('000').removesuffix('.000')}Z"


def _seconds_of(time: datetime) -> int:
    seconds = (time - _EPOCH) // timedelta(seconds=1)
    if not 0 <= seconds <= _LAST_SECOND:
        raise InvalidRequest(f"expected a time in the years 1970 to 9999, got {time.isoformat()}", ErrorCode.VALIDATION)
    return seconds
