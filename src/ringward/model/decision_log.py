"""Defines the queries of the decision log, the rows of its table, and the checks that a call notes for it."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, NamedTuple

from ringward.model.check import CheckRequest, Verdict

_TIME_DIGITS = 8  # hexadecimal, of seconds: enough until the year 2106

SLOW_MARK = ',"slow":true'
"""The field that marks the record of a slow check, as it is written."""

RecordPlace = tuple[datetime, str]
"""The time and id of a record, by which they are ordered."""


class AskedChecks:
    """A request of a call, noted in case the call turns out to be slow.

    Attributes:
        method: The RPC that its records name, such as ``Check``.
        results: Its ``CheckResults``; None until it is answered.
        recorded: The indexes of the questions that sampling has recorded.
    """

    __slots__ = ("method", "recorded", "request", "results")

    def __init__(self, method: str, request: CheckRequest, results: Any = None) -> None:
        self.method = method
        self.request = request
        self.results = results
        self.recorded: tuple[int, ...] = ()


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
        only_slow: Select only checks that are marked as slow.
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
    only_slow: bool = False


def id_prefix(time_s: int) -> str:
    """Return the prefix of all record ids of one second, which makes a search by id as fast as one by time."""
    return f"{time_s:0{_TIME_DIGITS}x}"


def second_of_id(text: str) -> datetime | None:
    """Return the second in which the record with this id was made; None if the text is not an id."""
    try:
        return datetime.fromtimestamp(int(text[:_TIME_DIGITS], 16), UTC)
    except ValueError, OverflowError, OSError:
        return None
