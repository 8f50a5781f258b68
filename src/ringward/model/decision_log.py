"""Queries of the decision log, and the rows of its table."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import NamedTuple

from ringward.model.check import Verdict

_TIME_DIGITS = 8  # hexadecimal, of seconds: enough until the year 2106

RecordPlace = tuple[datetime, str]
"""The time and id of a record, by which they are ordered."""


class StoredDecision(NamedTuple):
    """A record. record: the whole of it, in the JSON form of ``ringward.v1.Decision``; the rest is for searching it.

    entity, subject: as ``document:plan``. verdict: None for a check that could not be decided.
    """

    id: str
    time: datetime
    tenant: str
    entity: str
    permission: str
    subject: str
    verdict: Verdict | None
    request_id: str
    record: str


@dataclass(frozen=True, slots=True)
class DecisionQuery:
    """Which records are wanted; what is empty matches all. entity, subject: a type alone matches all of that type.

    only_failed: checks that could not be decided. most: only so many, the newest ones; 0 for all. follows: whether to
    go on with new records.
    """

    tenant: str
    since: datetime | None = None
    until: datetime | None = None
    id: str = ""
    verdict: Verdict | None = None
    only_failed: bool = False
    permission: str = ""
    entity: str = ""
    subject: str = ""
    request_id: str = ""
    most: int = 0
    follows: bool = False


def id_prefix(time_s: int) -> str:
    """How the ids of all records of a second begin, so that a record is found as fast by its id as by its time."""
    return f"{time_s:0{_TIME_DIGITS}x}"


def second_of_id(text: str) -> datetime | None:
    """The second of the record with this id; None for what is no id."""
    try:
        return datetime.fromtimestamp(int(text[:_TIME_DIGITS], 16), UTC)
    except (ValueError, OverflowError, OSError):
        return None
