"""Writes the decision log to a table that all nodes of a cluster share."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncGenerator, Sequence
from datetime import UTC, datetime, timedelta
from typing import Protocol

import structlog

from ringward.insight.decision_log.search import RESULT_NAMES, as_decision
from ringward.model.decision_log import DecisionQuery, RecordPlace, StoredDecision
from ringward.model.errors import AuthzError
from ringward.proto.ringward.v1.insight_pb2 import Decision
from ringward.telemetry.export_queue import ExportFailed

log = structlog.get_logger(__name__)

_VERDICTS = {result: verdict for verdict, result in RESULT_NAMES.items()}
_PER_PAGE = 500
_PER_TURN = 50  # records parsed before other tasks may run; each takes about 10 µs
_POLL_S = 1.0
_LATE_S = 5.0  # followers miss a record that is written later than this after its time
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

    async def write(self, records: Sequence[str]) -> None:
        """Add records to the table.

        Raises:
            ExportFailed: The database failed.
        """
        rows = []
        for number, record in enumerate(records, 1):
            rows.append(_stored(record))
            if number % _PER_TURN == 0:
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
        read_at = datetime.now(UTC)  # when the last read began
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
        while query.follows:
            yield None
            await asyncio.sleep(_POLL_S)
            # Nodes write their records late and out of order. So each poll reads the last seconds again, and skips the
            # records that were already sent. They count from the last read, which a failover may have held up.
            begin = read_at - timedelta(seconds=_LATE_S)
            read_at = datetime.now(UTC)
            recent = {record_id: time for record_id, time in recent.items() if time >= begin}
            place = (begin, "")
            while rows := await self._rows.read(query, place, _PER_PAGE):
                for place, text in rows:
                    time, record_id = place
                    if record_id not in recent:
                        recent[record_id] = time
                        yield as_decision(text)

    async def remove_old(self) -> None:
        """Remove expired records periodically until cancelled, and log failures."""
        while True:
            try:
                removed = await self._rows.remove(datetime.now(UTC) - timedelta(seconds=self._keep_s))
            except AuthzError as error:
                log.warning("old decisions could not be removed", error=str(error))
            else:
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
