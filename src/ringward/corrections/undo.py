"""Handles the Undo service: plans how to take back the changes of some calls, and applies that plan.

Both calls select the changes from the history without a lock (``undo_selection.py``). The store then reads the entries
of their rows, and ``model/undo.py`` decides about each row. For Apply, that happens under the lock of the write.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import NamedTuple

from ringward.api.rpc.author import current_author
from ringward.api.streams import Responses
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.state.snapshot_resolver import latest_version
from ringward.convert import time_from_proto, time_to_proto
from ringward.corrections.bans import BanFinder
from ringward.corrections.missing_bans import MissingBans, erased_rows, truncated_rows
from ringward.corrections.undo_selection import (
    SelectedChanges,
    ensure_apart_from_renames,
    history_cut,
    history_gaps,
    plans_of_changes,
    possible_gaps,
    select,
    stored_before,
)
from ringward.engine.plan import Plan
from ringward.history.entries import author_to_proto, entry_to_proto
from ringward.history.facts import FactReader, FoundFact
from ringward.model.attributes import Attribute
from ringward.model.erasure import REDACTED
from ringward.model.errors import ErrorCode, FailedPrecondition, InvalidRequest, NotFound
from ringward.model.history import UNDO_BUNDLE, HistoryFilter
from ringward.model.periods import ALWAYS, Relationship
from ringward.model.renames.lineage import Lineage
from ringward.model.snapshot import decode_snap_token, encode_snap_token
from ringward.model.turns import give_way
from ringward.model.undo import RowKey, RowUndo, StoredRow, Undo, UndoAction, UndoObstacle, ensure_complete
from ringward.proto.ringward.v1 import undo_pb2 as pb
from ringward.schema.admission import admit_attribute, admit_tuple
from ringward.schema.compiled import CompiledSchema
from ringward.storage.base import Head, RequiredSchema, Storage

_MAX_CALLS = 1000  # in a summary; each may carry a reason of a kilobyte
_ROWS_PER_MESSAGE = 500
_MESSAGE_BYTES = 1_000_000  # attribute values can be large, and gRPC clients refuse 4 MiB by default
_ACTIONS = {action: getattr(pb, f"UNDO_ACTION_{action.name}") for action in UndoAction}

# Ends the id of a plan that misses bans. Apply may not find those itself, since callers narrow it to the plan's times.
_MISSES_BANS = "-misses-bans"
_REFUSED = "The undo cannot be applied, since it could allow more than was ever allowed"
_OVERRIDE = "To undo anyway, write the bans that should hold, and set allow_missing_bans (--allow-missing-bans)."


class _PreparedUndo(NamedTuple):
    """The selected changes, and the head and schema under which they were examined."""

    undo: Undo
    selection: SelectedChanges
    head: Head
    plan: Plan
    warnings: Sequence[str]
    missing: MissingBans
    allows_missing_bans: bool


class UndoService:
    """Implements the Undo service.

    Both handlers raise InvalidRequest for an incomplete request, NotFound if no change matches, and as
    ``select`` and ``ensure_complete``.

    Args:
        retention_s: How long this node keeps entries of the history; 0 is for ever.
    """

    def __init__(self, storage: Storage, invoker: Invoker, *, retention_s: float) -> None:
        self._storage = storage
        self._invoker = invoker
        self._retention_s = retention_s

    async def plan(self, request: pb.UndoRequest) -> Responses:
        """Stream what an undo would do, with the bans that it lifts."""
        for field in ("plan_id", "plan_token"):
            if getattr(request, field):
                raise InvalidRequest(f"{field} is for Apply; leave it out to make a plan", ErrorCode.VALIDATION)
        tenant = request.tenant_id
        prepared = await self._prepare(request)
        rows = await self._storage.history.plan_undo(tenant, prepared.undo)
        summary = _summary_of(prepared, rows)
        summary.plan_token = await self._plan_token(tenant, prepared)
        async for message in _messages_of(rows, await self._lifted_bans(tenant, prepared.plan, rows)):
            yield message
        yield pb.UndoResponse(summary=summary)

    async def apply(self, request: pb.UndoRequest) -> Responses:
        """Commit an undo, then stream what it did.

        It can also fail like any write.

        Raises:
            FailedPrecondition: The request's plan is of other changes or another schema version, or saw lost writes.
                Or the undo could restore a grant without its ban.
        """
        if not request.plan_id:
            raise InvalidRequest("Apply needs the plan_id of a plan; call Plan first", ErrorCode.VALIDATION)
        tenant = request.tenant_id
        author = current_author()._replace(bundle=UNDO_BUNDLE)
        prepared = await self._prepare(request)
        version = prepared.head.schema_version
        if request.plan_id.removesuffix(_MISSES_BANS) != prepared.selection.plan_id(version):
            raise _outdated(request.plan_id)
        if request.plan_id.endswith(_MISSES_BANS) and not request.allow_missing_bans:
            raise FailedPrecondition(f"{_REFUSED}: its plan warns that a ban may not return. {_OVERRIDE}")
        undo = replace(prepared.undo, refusal=partial(_refusal, prepared))
        try:
            async with self._invoker.writes.writing(tenant):
                schema = RequiredSchema(version)
                snapshot, rows = await self._storage.undo(tenant, undo, schema=schema, author=author)
        except NotFound as error:
            raise _outdated(request.plan_id) from error
        async for message in _messages_of(rows, {}):
            yield message
        summary = _summary_of(prepared, rows)
        summary.snap_token = encode_snap_token(snapshot, self._storage.mark)
        summary.request_id = author.request_id
        yield pb.UndoResponse(summary=summary)

    async def _prepare(self, request: pb.UndoRequest) -> _PreparedUndo:
        tenant = request.tenant_id
        where = _filter_of(request)
        before = await self._storage.head(tenant)
        selection = await select(self._storage.history, tenant, where, Lineage(before.renames))
        # Read after the entries: a pass of the retention raises its watermark before it removes any.
        complete_since = await self._complete_since()
        if where.since is not None:
            ensure_complete(where.since, complete_since)
        if not selection.ids:
            raise _nothing_found(tenant, where)
        ensure_complete(selection.since, complete_since)
        head = await self._storage.head(tenant)
        if head.renames != before.renames:
            return await self._prepare(request)
        ensure_apart_from_renames(selection)
        plan = await self._invoker.resolver.plan(tenant, latest_version(tenant, head))
        undo = Undo(
            selected=selection.ids,
            first_entries=selection.first_entries,
            since=selection.since,
            gaps=await history_gaps(self._storage, self._invoker, tenant, selection, complete_since=complete_since),
            stored_before=await stored_before(self._storage, tenant, selection),
            planned_at=decode_snap_token(request.plan_token) if request.plan_token else head.snapshot,
            admits=partial(_admits, plan.schema),
            lineage=selection.lineage,
            merged=selection.merged,
        )
        missing = [*await erased_rows(self._storage, tenant, plan, where=where, first_change=selection.since)]
        cut_at = await history_cut(self._storage, tenant, where, undo.gaps)
        if cut_at:
            truncated = await truncated_rows(
                self._storage, tenant, plan, since=where.since, first_change=selection.since, cut_at=cut_at
            )
            missing.append(truncated)
        warnings = await possible_gaps(self._storage, tenant, where, selection, cut_at)
        earlier = await plans_of_changes(self._storage, self._invoker, tenant, selection)
        bans = MissingBans(plan, missing, undo=undo, earlier=earlier, renames=head.renames)
        return _PreparedUndo(undo, selection, head, plan, warnings, bans, request.allow_missing_bans)

    async def _plan_token(self, tenant: str, prepared: _PreparedUndo) -> str:
        """Return a snap token with the writes that a finished plan has seen."""
        before = prepared.head.snapshot
        after = (await self._storage.head(tenant)).snapshot
        # After a failover in between, only the earlier snapshot shows what was lost.
        is_continued = after.epoch == before.epoch and after.xmax >= before.xmax
        return encode_snap_token(after if is_continued else before, self._storage.mark)

    async def _complete_since(self) -> datetime | None:
        """Return from when on the retention has certainly removed no entry; None if it never removes any."""
        watermark = await self._storage.history.complete_since()
        if not self._retention_s:
            return watermark
        now = await self._storage.times.now()
        # A retention may reach back beyond the year 1, which a datetime can't.
        own = datetime.fromtimestamp(max(now.timestamp() - self._retention_s, 0), UTC)
        return max(own, watermark or own)

    async def _lifted_bans(self, tenant: str, plan: Plan, rows: Sequence[RowUndo]) -> Mapping[RowKey, str]:
        """Return the rows that are bans and restrict less after the undo, each with a permission that it restricts."""
        facts = [_fact_of(row.current) for row in rows if row.current and row.takes_away()]
        if not facts:
            return {}
        reader = FactReader.at(self._storage, tenant, (await self._storage.head(tenant)).snapshot)
        return {ban.fact.key: ban.denies for ban in await BanFinder(reader, plan).bans(facts)}


def _filter_of(request: pb.UndoRequest) -> HistoryFilter:
    since = time_from_proto(request.since) if request.HasField("since") else None
    until = time_from_proto(request.until) if request.HasField("until") else None
    if not (request.request_id or (request.caller and since and until)):
        raise InvalidRequest("an undo needs request_id, or caller with since and until", ErrorCode.VALIDATION)
    if since and until and since > until:
        raise InvalidRequest(f"since, {since.isoformat()}, is after until, {until.isoformat()}", ErrorCode.VALIDATION)
    # An erasure gives the same text to the callers and request ids of different people.
    if REDACTED in request.request_id or REDACTED in request.caller:
        raise InvalidRequest(f"{REDACTED} may stand for several calls or callers", ErrorCode.VALIDATION)
    return HistoryFilter(caller=request.caller, request_id=request.request_id, since=since, until=until)


def _nothing_found(tenant: str, where: HistoryFilter) -> NotFound:
    names = (("the request id", where.request_id), ("the caller", where.caller))
    given = " and ".join(f"{name} {value[:200]!r}" for name, value in names if value)
    times = " at those times" if where.since or where.until else ""
    return NotFound(
        f"the history of tenant {tenant!r} has no change of a relationship or attribute with {given}{times};"
        " a write that changed nothing has no entry, and old entries are removed",
        ErrorCode.NOT_FOUND,
    )


def _outdated(plan_id: str) -> FailedPrecondition:
    cause = "other changes match now, or the schema has changed"
    return FailedPrecondition(f"the plan {plan_id[:200]!r} is outdated: {cause}; nothing was undone, so plan again")


def _admits(schema: CompiledSchema, row: StoredRow) -> bool:
    try:
        if isinstance(row, Attribute):
            admit_attribute(schema, row)
        else:
            admit_tuple(schema, row.key)
    except NotFound, InvalidRequest:
        return False
    return True


def _fact_of(row: StoredRow) -> FoundFact:
    return FoundFact(row.key if isinstance(row, Relationship) else row)


async def _messages_of(rows: Sequence[RowUndo], bans: Mapping[RowKey, str]) -> AsyncIterator[pb.UndoResponse]:
    message = pb.UndoResponse()
    size_bytes = 0
    for row in rows:
        key = str(row.key)
        added = message.rows.add()
        added.action = _ACTIONS[row.action]
        added.key = key
        if row.earlier:
            added.earlier = _text_of_row(row.earlier, key)
        if row.current:
            added.current = _text_of_row(row.current, key)
        if row.obstacle:
            added.obstacle = getattr(pb, f"UNDO_OBSTACLE_{row.obstacle.name}")
        if row.changed_by:
            added.changed_by.CopyFrom(entry_to_proto(row.changed_by))
        if row.key in bans:
            added.lifts_ban = bans[row.key]
        size_bytes += added.ByteSize()
        if len(message.rows) == _ROWS_PER_MESSAGE or size_bytes >= _MESSAGE_BYTES:
            yield message
            await give_way()
            message = pb.UndoResponse()
            size_bytes = 0
    if message.rows:
        yield message


def _text_of_row(row: StoredRow, text_of_key: str) -> str:
    return text_of_key if isinstance(row, Relationship) and row.period == ALWAYS else str(row)


def _left_bans(plan: Plan, rows: Sequence[RowUndo], obstacle: UndoObstacle) -> list[RowUndo]:
    """Return the rows that are left for one reason, and may be bans."""
    return [row for row in rows if row.obstacle is obstacle and plan.restrictions.may_be_ban(row.earlier or row.key)]


def _changes_any(rows: Sequence[RowUndo]) -> bool:
    return any(row.action in (UndoAction.RESTORE, UndoAction.REMOVE) for row in rows)


def _refusal(prepared: _PreparedUndo, rows: Sequence[RowUndo]) -> str:
    """Return why an undo is refused, if it could bring back a grant without its ban; else empty."""
    risk = "" if prepared.allows_missing_bans else prepared.missing.risk_of(rows)
    return _refusal_for_risk(risk) if risk else _refusal_for_unknown_state(prepared.plan, rows)


def _refusal_for_risk(risk: str) -> str:
    return f"{_REFUSED}: {risk}. {_OVERRIDE}"


def _refusal_for_unknown_state(plan: Plan, rows: Sequence[RowUndo]) -> str:
    missing = [ban.key for ban in _left_bans(plan, rows, UndoObstacle.UNKNOWN_TIMES) if ban.current is None]
    if not missing or not _changes_any(rows):
        return ""
    return (
        f"{_REFUSED}: {missing[0]} may be a ban, and"
        " its earlier state is unknown. Write each such row, undo again, and then delete those that did not exist."
    )


def _ban_warnings(plan: Plan, rows: Sequence[RowUndo]) -> Iterator[str]:
    if refusal := _refusal_for_unknown_state(plan, rows):
        yield refusal
    elif bans := _left_bans(plan, rows, UndoObstacle.UNKNOWN_TIMES):
        yield (
            f"Rows that may be bans are left because their earlier state is unknown, such as {bans[0].key}. Write those"
            " that existed with their earlier times, or more can be allowed than ever was."
        )
    # Only a warning: the later call may have lifted the ban on purpose.
    lifted = [ban.key for ban in _left_bans(plan, rows, UndoObstacle.CHANGED) if ban.earlier and not ban.current]
    if lifted and _changes_any(rows):
        yield (
            f"Rows that may be bans stay deleted because another call or undo has changed them since, such as"
            f" {lifted[0]}. Write those that should hold, or the undo can allow more than was ever allowed."
        )


def _summary_of(prepared: _PreparedUndo, rows: Sequence[RowUndo]) -> pb.UndoSummary:
    selection = prepared.selection
    counts = Counter(row.action for row in rows)
    calls = sorted(selection.calls.items(), key=lambda each: each[1].since)
    summary = pb.UndoSummary(
        calls=[
            pb.UndoneCall(
                author=author_to_proto(author),
                since=time_to_proto(call.since),
                until=time_to_proto(call.until),
                written=call.written,
                deleted=call.deleted,
            )
            for author, call in calls[:_MAX_CALLS]
        ],
        call_count=len(calls),
        restored=counts[UndoAction.RESTORE],
        removed=counts[UndoAction.REMOVE],
        left=counts[UndoAction.LEAVE],
        ended=counts[UndoAction.ENDED],
        other_changes=selection.other_changes,
        since=time_to_proto(selection.since),
        until=time_to_proto(selection.until),
        warnings=[*prepared.warnings, *_ban_warnings(prepared.plan, rows)],
        plan_id=selection.plan_id(prepared.head.schema_version),
    )
    risk = prepared.missing.risk_of(rows)
    if risk and prepared.allows_missing_bans:
        summary.warnings.append(f"Missing bans are allowed: {risk}.")
    elif risk:
        summary.warnings.append(_refusal_for_risk(risk))
        summary.plan_id += _MISSES_BANS
    return summary
