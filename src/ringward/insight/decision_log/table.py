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
from ringward.telemetry.export_queue import NotTaken

log = structlog.get_logger(__name__)

_VERDICTS = {result: verdict for verdict, result in RESULT_NAMES.items()}
_PER_PAGE = 500
_PER_TURN = 50  # of the event loop, some 10 µs each
_POLL_S = 1.0
_LATE_S = 5.0  # a record may be written so long after its time; one that comes later is not followed
_BETWEEN_REMOVALS_S = 600.0


class DecisionRows(Protocol):
    """The rows of the table; ``storage/postgres/write/decisions.py`` has them."""

    async def add(self, records: Sequence[StoredDecision]) -> None:
        """Add records, but for those that are there. Raises AuthzError."""

    async def read(
        self, query: DecisionQuery, after: RecordPlace | None, most: int
    ) -> Sequence[tuple[RecordPlace, str]]:
        """Records that a query wants, with their places, from the oldest on. Raises AuthzError."""

    async def read_newest(self, query: DecisionQuery) -> Sequence[tuple[RecordPlace, str]]:
        """The ``most`` newest of them, the oldest first. Raises AuthzError."""

    async def remove(self, before: datetime) -> int:
        """Remove older records; how many there were. Raises AuthzError."""


class DecisionTable:
    """Writes and searches the log. keep_s: how long records are kept."""

    def __init__(self, rows: DecisionRows, *, keep_s: float) -> None:
        self._rows = rows
        self._keep_s = keep_s

    async def write(self, records: Sequence[str]) -> None:
        """Add records. Raises NotTaken."""
        rows = []
        for number, record in enumerate(records, 1):
            rows.append(_stored(record))
            if number % _PER_TURN == 0:
                await asyncio.sleep(0)  # no ``give_way``: checks wait for a durable log
        try:
            await self._rows.add(rows)
        except AuthzError as error:
            raise NotTaken(str(error), may_come_again=True) from error

    async def search(self, query: DecisionQuery) -> AsyncGenerator[Decision | None]:
        """See ``DecisionSearch``."""
        place: RecordPlace | None = None
        recent: dict[str, datetime] = {}  # ids sent, so that records that come late are found and none is sent twice
        if query.most:
            rows = await self._rows.read_newest(query)
            for place, text in rows:
                recent[place[1]] = place[0]
                yield as_decision(text)
        else:
            while rows := await self._rows.read(query, place, _PER_PAGE):
                for place, text in rows:
                    if query.follows:
                        recent[place[1]] = place[0]
                    yield as_decision(text)
        while query.follows:
            yield None
            await asyncio.sleep(_POLL_S)
            begin = datetime.now(UTC) - timedelta(seconds=_LATE_S)
            recent = {record_id: time for record_id, time in recent.items() if time >= begin}
            place = (begin, "")
            while rows := await self._rows.read(query, place, _PER_PAGE):
                for place, text in rows:
                    if place[1] not in recent:
                        recent[place[1]] = place[0]
                        yield as_decision(text)

    async def remove_old(self) -> None:
        """Remove what is older than is kept, again and again; a failure is logged."""
        while True:
            try:
                removed = await self._rows.remove(datetime.now(UTC) - timedelta(seconds=self._keep_s))
            except AuthzError as error:
                log.warning("old decisions could not be removed", error=str(error))
            else:
                if removed:
                    log.info("removed old decisions", records=removed)
            await asyncio.sleep(_BETWEEN_REMOVALS_S)


def _stored(record: str) -> StoredDecision:
    """A record with what it is searched by. PostgreSQL has no place for a zero character in texts."""
    fields = json.loads(record)
    texts = (fields["entity"], fields["permission"], fields["subject"])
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
