"""Defines the queries of the decision log, and the rows of its table."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import NamedTuple

from ringward.model.check import Verdict

_TIME_DIGITS = 8  # hexadecimal, of seconds: enough until the year 2106

RecordPlace = tuple[datetime, str]
"""The time and id of a record, by which they are ordered."""


class StoredDecision(NamedTuple):
    """One row of the decision log.

    Attributes:
        entity: In text form, such as ``document:plan``.
        subject: In text form too.
        verdict: None for a check that could not be decided.
        record: The whole record, in the JSON form of ``ringward.v1.Decision``. The other fields serve searches.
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
    """Selects records of the decision log; an empty field matches all.

    Attributes:
        only_failed: Select only checks that could not be decided.
        entity: An entity, or a type alone to match all of that type.
        subject: A subject, or likewise a type.
        limit: Return only this many records, the newest ones; 0 for all.
        follows: Whether to continue with new records as they arrive.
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
    limit: int = 0
    follows: bool = False


def id_prefix(time_s: int) -> str:
    """Return the prefix of all record ids of one second, which makes a search by id as fast as one by time."""
    return f"{time_s:0{_TIME_DIGITS}x}"


def second_of_id(text: str) -> datetime | None:
    """Return the second in which the record with this id was made; None if the text is not an id."""
    try:
        return datetime.fromtimestamp(int(text[:_TIME_DIGITS], 16), UTC)
    except (ValueError, OverflowError, OSError):
        return None
