"""Finds the missing relationships whose last entry in the history is their end.

The application's table may keep the row of a temporary grant. Queries have no times, so a repair would make it
permanent. The history is searched by entity quickly, and by caller only in a scan. So a few relationships are looked up
one by one. For many, one scan first collects all ends, which rules out most of them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime

import grpc

from ringward.convert import time_from_proto
from ringward.model.history import SCHEDULE_AUTHOR
from ringward.model.renames.log import RenameLog
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.sdk.rows import Difference
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.pages import pages

_MAX_LOOKUPS = 100  # beyond this many relationships, scan first
_PAGE_SIZE = 1000
_SCHEDULE = SCHEDULE_AUTHOR.caller


class EndedGrants:
    """Searches the history of one tenant.

    Args:
        renames: The tenant's, since a relationship may have ended under an earlier name.
    """

    def __init__(self, node: NodeClient, renames: RenameLog) -> None:
        self._node = node
        self._renames = renames
        self._scanned: set[int] | None = None  # a hash of the entity and the subject of each end

    def among(self, missing: Sequence[Difference], *, may_be_recent: bool) -> Iterator[tuple[Difference, datetime]]:
        """Yield the relationships that have ended, each with its end, or raise CallFailed.

        Args:
            may_be_recent: Whether any of them may have ended after the first call of this method.
        """
        if not may_be_recent and (self._scanned is not None or len(missing) > _MAX_LOOKUPS):
            ends = self._all_ends()
            missing = [each for each in missing if hash((*each[:2], each.subject_type, each.subject_id)) in ends]
        for each in missing:
            entry = self._last_entry(each)
            if entry and entry.operation == pb.HISTORY_OPERATION_DELETE and entry.author.caller == _SCHEDULE:
                yield each, time_from_proto(entry.ends_at if entry.HasField("ends_at") else entry.time)

    def _all_ends(self) -> set[int]:
        if self._scanned is None:
            request = pb.HistoryRequest(caller=_SCHEDULE, operation=pb.HISTORY_OPERATION_DELETE)
            rows = (entry.tuple for entry in self._entries(request))
            self._scanned = {hash((row.entity.type, row.entity.id, row.subject.type, row.subject.id)) for row in rows}
        return self._scanned

    def _last_entry(self, row: Difference) -> pb.HistoryEntry | None:
        relations = self._renames.all_names_of(row.entity_type, row.name)
        usersets = self._renames.all_names_of(row.subject_type, row.subject_relation)
        request = pb.HistoryRequest(entity=row.entity, subject=f"{row.subject_type}:{row.subject_id}")
        for entry in self._entries(request):
            if entry.tuple.relation in relations and entry.tuple.subject.relation in usersets:
                return entry
        return None

    def _entries(self, request: pb.HistoryRequest) -> Iterator[pb.HistoryEntry]:
        """Yield the entries that match, newest first."""
        request.tenant_id = self._node.tenant
        request.page_size = _PAGE_SIZE
        try:
            for page in pages(self._node, "/ringward.v1.Insight/History", request, pb.HistoryResponse):
                yield from page.entries
        except CallFailed as error:
            if error.code is not grpc.StatusCode.PERMISSION_DENIED:
                raise
            message = (
                f"cannot read the history, which tells whether a missing grant has ended: {error}; give the key the"
                " role insight, or pass --allow-ended-grants"
            )
            raise CallFailed(message, error.code) from error
