"""Makes the calls that ``aged_database.py`` measures, and verifies their answers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from datetime import datetime
from functools import partial
from itertools import islice
from typing import Any

import grpc

from ringward.bench.operations import RequestFailed
from ringward.bench.workloads.aged import DROPPED_RELATION, FEW_ROWS, MISTAKE, RARE_RELATION, TENANT, AgedData
from ringward.proto.base.v1 import service_pb2
from ringward.proto.ringward.v1 import changes_pb2, insight_pb2, past_pb2, undo_pb2
from ringward.sdk.clients import AsyncClient

Operation = Callable[[], Awaitable[None]]

_TOKEN_CHECKS = 50
_TIMEOUT_S = 600.0


class AgedCalls:
    """Calls a node that has the tenant of ``workloads/aged.py``.

    Methods raise RequestFailed, or the client's CallFailed.

    Args:
        time: That of the ``RecentState``.
        token: Its snap token.
    """

    def __init__(
        self, client: AsyncClient, channel: grpc.aio.Channel, data: AgedData, time: datetime, token: str
    ) -> None:
        self._client = client
        self._channel = channel
        self._data = data
        self._time = time
        self._token = token

    @classmethod
    @asynccontextmanager
    async def to(cls, address: str, data: AgedData, time: datetime, token: str) -> AsyncIterator[AgedCalls]:
        """Connect to a node while the context lasts."""
        async with AsyncClient(address, timeout=_TIMEOUT_S) as client, grpc.aio.insecure_channel(address) as channel:
            yield cls(client, channel, data, time, token)

    @property
    def operations(self) -> Mapping[str, Operation]:
        """The operations on a loaded tenant, by name. None of them changes a row."""
        return {
            f"{_TOKEN_CHECKS} checks with a recent snap token": partial(self.check, _TOKEN_CHECKS, self._token),
            "a check in the past": self._check_in_past,
            "the first list filter": self._list_filter,
            "a count": self._count,
            "a page of a rare relation": self._read_rare,
            "history by request id": partial(self._history, request_id=MISTAKE.request_id),
            "history by caller": partial(self._history, caller=MISTAKE.caller),
            "history by request id since a time": partial(
                self._history, request_id=MISTAKE.request_id, since=self._time
            ),
            "undo's plan": self._plan_undo,
            "undo's plan since a time": partial(self._plan_undo, since=self._time),
            "counting a dropped relation": self._count_dropped,
            "deleting a dropped relation": self._delete_dropped,
        }

    async def check(self, count: int = 1, token: str = "") -> None:
        """Ask the first questions of the drive."""
        drive = self._data.drive
        for question in islice(drive.questions(), count):
            asked = (str(question.subject), question.permission, str(question.entity))
            is_allowed = await self._client.check(*asked, snap_token=token)
            _expect(" ".join(asked), is_allowed, drive.is_allowed(question))

    async def lookup(self) -> None:
        """List what the user of the hot rows may view, which includes a large folder."""
        ids = [each async for each in self._client.lookup_entities("user:on-call", "view", "document")]
        _expect("whether a lookup has the user's own document", "d0" in ids, True)

    async def _check_in_past(self) -> None:
        check = service_pb2.PermissionCheckRequest(
            metadata={"depth": 20},
            entity={"type": "document", "id": "d0"},
            permission="viewer",
            subject={"type": "user", "id": "guest0"},
        )
        request = past_pb2.PastRequest(tenant_id=TENANT, time=self._time, check=check)
        (response,) = await self._call("Past/Ask", request, past_pb2.PastResponse)
        _expect("a check before the mistake", response.check.can, 1)

    async def _list_filter(self) -> None:
        await self._client.lookup_filter("user:u0", "view", "document", columns=["parent"])

    async def _count(self) -> None:
        _expect("the number of parents", await self._client.count("document", "parent"), self._data.drive.documents)

    async def _read_rare(self) -> None:
        where = {"entity": {"type": "document"}, "relation": RARE_RELATION}
        request = service_pb2.RelationshipReadRequest(tenant_id=TENANT, metadata={}, filter=where, page_size=100)
        (page,) = await self._call("/base.v1.Data/ReadRelationships", request, service_pb2.RelationshipReadResponse)
        _expect("the rows of a rare relation", len(page.tuples), FEW_ROWS)

    async def _history(self, **where: Any) -> None:
        request = insight_pb2.HistoryRequest(tenant_id=TENANT, page_size=100, **where)
        entries = 0
        while True:
            (page,) = await self._call("Insight/History", request, insight_pb2.HistoryResponse)
            entries += len(page.entries)
            if not page.continuous_token:
                break
            request.continuous_token = page.continuous_token
        _expect("the entries of the mistake", entries, FEW_ROWS)

    async def _plan_undo(self, since: datetime | None = None) -> None:
        request = undo_pb2.UndoRequest(tenant_id=TENANT, request_id=MISTAKE.request_id, since=since)
        *_, last = await self._call("Undo/Plan", request, undo_pb2.UndoResponse)
        _expect("the rows that an undo restores", last.summary.restored, FEW_ROWS)

    async def _count_dropped(self) -> None:
        _expect("the rows of a dropped relation", await self._client.count("document:d0", DROPPED_RELATION), 1)

    async def _delete_dropped(self) -> None:
        """Delete from an entity that has no such row, so that each turn finds the same data."""
        where = {"entity": {"type": "document", "ids": [f"d{FEW_ROWS}"]}, "relation": DROPPED_RELATION}
        request = changes_pb2.DeleteRequest(tenant_id=TENANT, filters=[{"tuple_filter": where}])
        (response,) = await self._call("Changes/Delete", request, changes_pb2.ApplyResponse)
        _expect("the deleted rows", response.deleted, 0)

    async def _call(self, method: str, request: Any, response: Any) -> list[Any]:
        """Return the messages of a call that the client lacks; ``method`` may leave out our own package."""
        path = method if method.startswith("/") else f"/ringward.v1.{method}"
        call = self._channel.unary_stream(path, type(request).SerializeToString, response.FromString)
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                return [message async for message in call(request)]
        except grpc.aio.AioRpcError as error:
            raise RequestFailed(error.code().name, f"{path}: {error.details()}") from error


def _expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise RequestFailed("WRONG", f"{what}: got {found}, expected {expected}")
