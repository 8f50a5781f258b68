"""Handles the Erasure service: erases a subject from the store and the decision log, and reports what is left."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from ringward.api.rpc.author import current_author
from ringward.cluster.invoker.invoker import Invoker
from ringward.model.erasure import ErasureReport, SubjectMentions
from ringward.model.errors import ErrorCode, InvalidRequest, NotFound
from ringward.model.history import HistoryFilter
from ringward.model.snapshot import encode_snap_token
from ringward.model.tuples import WILDCARD, EntityRef
from ringward.proto.ringward.v1 import erasure_pb2 as pb
from ringward.storage.base import AtomicChange, Storage
from ringward.storage.reads import AttributeFilter, PageRequest, TupleFilter

SETTLE_S = 2.0

EraseDecisions = Callable[[str, SubjectMentions, ErasureReport], Awaitable[None]]
"""Erases a subject of a tenant from a node's decision log, and adds the result to a report."""

_OUT_OF_REACH = (
    "backups and exports; erase again after a restore",
    "PostgreSQL's dead rows, statistics and write-ahead log, until it has vacuumed, analyzed and recycled them",
    "logs and traces of the nodes, and decision logs of nodes or sinks that are no longer in use",
    "copies made by Watch clients and log shippers",
)


class ErasureService:
    """Answers EraseSubject. is_postgres: whether the store is PostgreSQL."""

    def __init__(self, storage: Storage, invoker: Invoker, decisions: EraseDecisions, *, is_postgres: bool) -> None:
        self._storage = storage
        self._invoker = invoker
        self._decisions = decisions
        self._out_of_reach = [text for text in _OUT_OF_REACH if is_postgres or not text.startswith("PostgreSQL")]

    async def erase_subject(self, request: pb.EraseSubjectRequest) -> pb.EraseSubjectResponse:
        """Raises InvalidRequest for the wildcard, NotFound for an unknown tenant, and as a write does."""
        tenant, subject = request.tenant_id, EntityRef(request.subject.type, request.subject.id)
        if subject.id == WILDCARD:
            raise InvalidRequest(f"{subject} is not one subject; delete its relationships", ErrorCode.VALIDATION)
        if not await self._is_known(tenant):  # a mistyped tenant must not pass for an erasure
            raise NotFound(f"tenant {tenant!r} has no schema", ErrorCode.SCHEMA_NOT_FOUND)
        mentions = SubjectMentions(subject)
        author = mentions.redact_author(current_author())
        async with self._invoker.writing(tenant):
            deletion = await self._storage.apply(tenant, _deletion_of(subject), author=author)
        await _settle()
        in_log = ErasureReport()
        await self._decisions(tenant, mentions, in_log)
        async with self._invoker.writing(tenant):
            report = await self._storage.erase(tenant, mentions, deletion.snapshot, author=author)
        return pb.EraseSubjectResponse(
            snap_token=encode_snap_token(deletion.snapshot, self._storage.mark),
            deleted=deletion.deleted,
            rows=report.rows,
            history_entries=report.history_entries,
            decisions=report.decisions + in_log.decisions,
            redacted=report.redacted + in_log.redacted,
            remaining=[*report.remaining, *in_log.remaining],
            out_of_reach=self._out_of_reach,
        )

    async def _is_known(self, tenant: str) -> bool:
        """Whether a tenant exists or was deleted; the decision log keeps the records of a deleted one."""
        if (await self._storage.head(tenant)).schema_version:
            return True
        return bool((await self._storage.history.read(tenant, HistoryFilter(), PageRequest(1))).items)


def _deletion_of(subject: EntityRef) -> AtomicChange:
    type_, ids = subject.type, (subject.id,)
    return AtomicChange(
        deletes=[TupleFilter(type_, ids), TupleFilter(subject_type=type_, subject_ids=ids), AttributeFilter(type_, ids)]
    )


async def _settle() -> None:
    """Let watchers receive the deletion before its rows are removed, and other nodes write their queued decisions."""
    await asyncio.sleep(SETTLE_S)
