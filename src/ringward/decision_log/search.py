"""Defines the port for searching the decision log, and a filter for records in their JSON form."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from datetime import UTC, datetime
from json.encoder import encode_basestring_ascii as quoted
from typing import Protocol

from google.protobuf import json_format

from ringward.convert import RESULTS
from ringward.model.decision_log import SLOW_MARK, DecisionQuery
from ringward.proto.base.v1.base_pb2 import CheckResult
from ringward.proto.ringward.v1.insight_pb2 import Decision

RESULT_NAMES = {verdict: CheckResult.Name(result) for verdict, result in RESULTS.items()}

_TIME_LABEL = b',"time":"'
_TIME_DIGITS = len("2026-12-01T09:00:00.000000")


class DecisionSearch(Protocol):
    """A decision log that can be searched."""

    def search(self, query: DecisionQuery) -> AsyncGenerator[Decision | None]:
        """Yield the records that match a query, oldest first.

        A query that follows the log also yields None about once a second while there are no new records.

        Raises:
            Unavailable, StorageFailed: The log cannot be read.
        """


def as_decision(line: str | bytes) -> Decision:
    """Parse a record from its JSON form.

    Raises:
        json_format.ParseError: The line is not a record.
    """
    return json_format.Parse(line, Decision(), ignore_unknown_fields=True)


class LineFilter:
    """Matches lines against a query without parsing them, by the exact form that ``DecisionEncoder`` writes."""

    def __init__(self, query: DecisionQuery) -> None:
        whole = {
            "id": query.id,
            "tenant_id": query.tenant,
            "can": RESULT_NAMES[query.verdict] if query.verdict else "",
            "permission": query.permission,
            "request_id": query.request_id,
        }
        texts = [f'"{name}":{quoted(value)}' for name, value in whole.items() if value]
        for name, value in (("entity", query.entity), ("subject", query.subject)):
            if ":" in value:
                texts.append(f'"{name}":{quoted(value)}')
            elif value:  # only a type: match its prefix, without the closing quote
                texts.append(f'"{name}":{quoted(f"{value}:")}'.removesuffix('"'))
        if query.only_failed:
            texts.append(',"error":"')
        if query.only_slow:
            texts.append(SLOW_MARK)
        self._texts = [text.encode() for text in texts]
        self._since = _time_text(query.since) if query.since else b""
        self._until = _time_text(query.until) if query.until else b""

    def __call__(self, line: bytes) -> bool:
        """Return whether a line matches the query."""
        # Cut off the context, which is the last field: callers can put anything there, including what is searched for.
        line = line.partition(b',"context":{')[0]
        if not all(text in line for text in self._texts):
            return False
        if not (self._since or self._until):
            return True
        start = line.find(_TIME_LABEL) + len(_TIME_LABEL)
        time = line[start : start + _TIME_DIGITS]
        return self._since <= time and (not self._until or time <= self._until)


def _time_text(time: datetime) -> bytes:
    """Return a time in the format of records, which sorts chronologically."""
    return time.astimezone(UTC).replace(tzinfo=None).isoformat(timespec="microseconds").encode()
