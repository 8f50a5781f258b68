"""Reads a time in ISO 8601, or in any other form that Ringward prints."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

_MICROSECOND = timedelta(microseconds=1)
_MONTHS = ("JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC")

# ``datetime.fromisoformat`` alone takes 17.45 for 17:00:00.45, and the offset in 2026-03-02+01:00 for a time of day.
_ISO = re.compile(
    r"""(?P<date> \d{4} -? (?: \d\d -? \d\d | W\d\d (?: -?\d )? ) )
    (?: [^\d+]
        (?P<clock> \d\d (?P<minute> :?\d\d (?P<second> :?\d\d (?: [.,] (?P<fraction> \d+ ) )? )? )? )
        (?: [ ]? (?P<zone> Z | UTC | [+-] \d\d (?: :?\d\d ){0,2} ) )?
    )?""",
    re.ASCII | re.VERBOSE,
)
_OF_EXPLANATION = re.compile(rf"(\d\d?) ({'|'.join(_MONTHS)}) (\d{{4}})( [\d:]+ UTC)?", re.ASCII)
_ZONE_OF_SCHEMA_LIST = " +0000 UTC"


class WrittenTime(NamedTuple):
    """A time, and how exactly it was written.

    Attributes:
        time: Has a zone only if the text has.
        unit: What the last digit counts, such as a second.
        is_rounded: Whether it has a form in which Ringward prints the times of changes rounded down.
    """

    time: datetime
    unit: timedelta = _MICROSECOND
    is_rounded: bool = False

    @classmethod
    def parse(cls, text: str) -> WrittenTime:
        """Parse ISO 8601, ``2026-03-02 09:30:00 +0000 UTC`` or ``2 Mar 2026 09:30 UTC``, or raise ValueError."""
        text = text.strip().upper()
        if text.endswith(_ZONE_OF_SCHEMA_LIST):
            return _parse_iso(text.removesuffix(" UTC"))._replace(is_rounded=True)
        if found := _OF_EXPLANATION.fullmatch(text):
            day, month, year, clock = found.groups("")
            time, unit, _ = _parse_iso(f"{year}-{_MONTHS.index(month) + 1:02}-{day:0>2}{clock}")
            return cls(time.replace(tzinfo=UTC), unit, is_rounded=True)
        return _parse_iso(text)

    @property
    def end(self) -> datetime:
        """The last microsecond that has the written digits."""
        room = datetime.max.replace(tzinfo=self.time.tzinfo) - self.time
        return self.time + min(self.unit - _MICROSECOND, room)

    @property
    def upper_bound(self) -> datetime:
        """The time as an inclusive end: a rounded one includes the change that it was printed for."""
        return self.end if self.is_rounded else self.time


def _parse_iso(text: str) -> WrittenTime:
    found = _ISO.fullmatch(text)
    if found is None:
        raise ValueError(f"invalid time {text!r}")
    zone = (found["zone"] or "").replace("UTC", "Z")
    time = datetime.fromisoformat(f"{found['date']}T{found['clock'] or '00'}{zone}")
    if found["second"]:
        return WrittenTime(time, _MICROSECOND * 10 ** max(6 - len(found["fraction"] or ""), 0))
    if found["minute"]:
        return WrittenTime(time, timedelta(minutes=1))
    return WrittenTime(time, timedelta(hours=1 if found["clock"] else 24))
