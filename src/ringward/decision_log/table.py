"""Writes the decision log to a table that all nodes of a cluster share."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncGenerator, Sequence
from datetime import UTC, datetime, timedelta
from typing import Protocol

import structlog

from ringward.decision_log.search import RESULT_NAMES, as_decision
from ringward.model.backoff import FailureStreak
from ringward.model.decision_log import DecisionQuery, RecordPlace, StoredDecision
from ringward.model.errors import AuthzError
from ringward.proto.ringward.v1.insight_pb2 import Decision
from ringward.telemetry.export_queue import ExportFailed

log = structlog.get_logger(__name__)

_VERDICTS = {result: verdict for verdict, result in RESULT_NAMES.items()}
_PER_PAGE = 500
_PER_SLICE = 50  # records parsed before other tasks may run; each takes about 10 µs
_POLL_S = 1.0
_LATE_S = 5.0  # how long after its time a record is usually written, at most
_SWEEP = timedelta(seconds=60)  # more than a node pauses after a failed write; followers miss records that are later
_BETWEEN_REMOVALS_S = 600.0


class DecisionRows(Protocol):
    """The port to the table's rows, which ``storage/postgres/write/decisions.py`` implements.

    Every method raises AuthzError if the database fails.
    """

    async def add(self, records: Sequence[StoredDecision]) -> None:
        """Add records, and skip those that are already stored."""

    async def read(
        self, query: DecisionQuery, after: RecordPlace | None, limit: int
    ) -> Sequence[tuple[RecordPlace, str]]:
        """Return a page of matching records with their positions, oldest first."""

    async def read_newest(self, query: DecisionQuery) -> Sequence[tuple[RecordPlace, str]]:
        """Return the newest matching records, up to the query's limit, oldest first."""

    async def remove(self, before: datetime) -> int:
        """Remove the records from before a time, and return their number."""


class DecisionTable:
    """Writes and searches a decision log in a table.

    Args:
        keep_s: How long records are kept.
    """

    def __init__(self, rows: DecisionRows, *, keep_s: float) -> None:
        self._rows = rows
        self._keep_s = keep_s
        self.removal_failures = FailureStreak()

    async def write(self, records: Sequence[str]) -> None:
        """Add records to the table.

        Raises:
            ExportFailed: The database failed.
        """
        rows = []
        for number, record in enumerate(records, 1):
            rows.append(_stored(record))
            if number % _PER_SLICE == 0:
                # Not ``give_way``, which would put this behind the checks that are waiting for a durable log.
                await asyncio.sleep(0)
        try:
            await self._rows.add(rows)
        except AuthzError as error:
            raise ExportFailed(str(error), can_retry=True) from error

    async def search(self, query: DecisionQuery) -> AsyncGenerator[Decision | None]:
        """Yield the matching records, as ``DecisionSearch`` describes."""
        place: RecordPlace | None = None  # the time and id of the last record read
        recent: dict[str, datetime] = {}  # the time of each record that a poll must not send, by id
        read_at = datetime.now(UTC)
        if query.limit:
            # The first poll must not send what the limit excludes. Note those records before reading the newest, so
            # that one that is written in between is not lost.
            recent = await self._recent_times(query, read_at) if query.follows else {}
            rows = await self._rows.read_newest(query)
            for place, text in rows:
                time, record_id = place
                recent[record_id] = time
                yield as_decision(text)
        else:
            while rows := await self._rows.read(query, place, _PER_PAGE):
                for place, text in rows:
                    if query.follows:
                        time, record_id = place
                        recent[record_id] = time
                    yield as_decision(text)
        if query.follows:
            # With a limit, ``recent`` lacks the older records that the limit has excluded.
            known_since = read_at - (timedelta(seconds=_LATE_S) if query.limit else _SWEEP)
            async for decision in self._follow(query, recent, read_at=read_at, known_since=known_since):
                yield decision

    async def _follow(
        self, query: DecisionQuery, sent: dict[str, datetime], *, read_at: datetime, known_since: datetime
    ) -> AsyncGenerator[Decision | None]:
        """Yield new records, and None before each poll.

        Nodes write their records late and out of order. So each poll begins some seconds before the last one, and skips
        what was sent. After an outage they are later still, so now and then a poll goes back as far as it can.

        Args:
            sent: The time of each record since ``known_since`` that must not be sent, by id.
            read_at: When the last read began.
        """
        while True:
            yield None
            await asyncio.sleep(_POLL_S)
            is_sweep = read_at - known_since > 2 * _SWEEP
            place = (known_since if is_sweep else read_at - timedelta(seconds=_LATE_S), "")
            read_at = datetime.now(UTC)
            while rows := await self._rows.read(query, place, _PER_PAGE):
                for place, text in rows:
                    time, record_id = place
                    if record_id not in sent:
                        sent[record_id] = time
                        yield as_decision(text)
            if is_sweep:
                known_since = read_at - _SWEEP
                for record_id in [record_id for record_id, time in sent.items() if time < known_since]:
                    del sent[record_id]

    async def remove_old(self) -> None:
        """Remove expired records periodically until cancelled, and log failures."""
        while True:
            try:
                removed = await self._rows.remove(datetime.now(UTC) - timedelta(seconds=self._keep_s))
            except AuthzError as error:
                log.warning("old decisions could not be removed", error=str(error))
                self.removal_failures.add(str(error))
            else:
                self.removal_failures.reset()
                if removed:
                    log.info("removed old decisions", records=removed)
            await asyncio.sleep(_BETWEEN_REMOVALS_S)

    async def _recent_times(self, query: DecisionQuery, read_at: datetime) -> dict[str, datetime]:
        """Return the time of each record that the first poll would read, by id."""
        times: dict[str, datetime] = {}
        place = (read_at - timedelta(seconds=_LATE_S), "")
        while rows := await self._rows.read(query, place, _PER_PAGE):
            times.update((record_id, time) for (time, record_id), _ in rows)
            place, _ = rows[-1]
        return times


def _stored(record: str) -> StoredDecision:
    """Return a record together with the columns that it is searched by."""
    fields = json.loads(record)
    texts = (fields["entity"], fields["permission"], fields["subject"])
    # PostgreSQL cannot store NUL in a text column.
    entity, permission, subject = (text.replace("\0", "\ufffd") for text in texts)
    return StoredDecision(
        fields["id"],
        datetime.fromisoformat(fields["time"]),
        fields["tenant_id"],
        entity,
        permission,
        subject,
        _VERDICTS.get(fields.get("can", "")),
        fields.get("request_id", ""),
        record,
    )
