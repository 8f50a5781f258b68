"""Finds the state of a past moment, and runs a question at it (docs/adr/0034).

A moment is given as a time, or as a snap token, which stands for the time of the newest write that it includes. Its
state is the snapshot of that time, the schema version that was the latest then, and the starts and ends of
relationships that were due then, even if no node had applied them yet.

A write is dated before it commits. So a question about a recent time first waits for the tenant's running writes, or
the same time would have another state a moment later.

A state that is gone is refused. No other state is ever used in its place.

After an erasure, earlier states lack the erased rows. A question is still answered there if ``lost_past.py`` finds that
those rows don't matter to it. Its snapshot then names the erasures that were judged, so that a read fails if another
one commits meanwhile. Only the store answers at such a snapshot: no index and no cache.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import NamedTuple

from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.invoker.state.state import State, StateRequest, TokenUse
from ringward.history.lost_past import Loss, PastScope, PermissionScope
from ringward.history.past_subject import with_findings
from ringward.model.erasure import ErasedRows
from ringward.model.errors import ErrorCode, InvalidRequest, NotFound, SnapshotExpired, TokenFault
from ringward.model.history import HistoryFilter
from ringward.model.periods import text_of_time
from ringward.model.renames.log import NO_RENAMES, RenameLog
from ringward.model.renames.names import NameTranslation
from ringward.model.snapshot import Snapshot, decode_snap_token, encode_snap_token
from ringward.model.turns import give_way
from ringward.schema.compiled import CompiledSchema
from ringward.storage.base import Storage, StoredVersion, newest_entry

_CLOCK_SKEW = timedelta(seconds=5)  # how far a caller's clock may be ahead
_TIMER_SLACK_S = 0.002  # a timer may be rounded down to milliseconds
_ANY_VERSION = "any"  # a placeholder, for validating a token before its schema version is known
_LONG_AGO = datetime(1970, 1, 1, tzinfo=UTC)


class Moment(NamedTuple):
    """A past moment, and its state.

    Attributes:
        latest_version: The tenant's latest schema version, if the moment has selected an older one.
        lacks_erased_subjects: Whether rows of the state were erased since.
    """

    time: datetime
    snap_token: str
    schema_version: str
    latest_version: str
    lacks_erased_subjects: bool = False


class _PastQuestion(NamedTuple):
    """What a caller asks, apart from the moment.

    Attributes:
        schema_version: The version to use instead of the moment's, if any.
    """

    tenant: str
    scope: PastScope
    schema_version: str


class _PastData(NamedTuple):
    """A snapshot, and what each later erasure has removed, the newest first."""

    snapshot: Snapshot
    erased: Sequence[ErasedRows] = ()


def version_at(versions: Sequence[StoredVersion], time: datetime) -> str:
    """Return the version that was the latest at a time; empty if there was none."""
    return next((each.version for each in reversed(versions) if each.time <= time), "")


def _version_of_era(versions: Sequence[StoredVersion], version: str, renames: RenameLog, snapshot: Snapshot) -> str:
    """Return the version nearest to a given one that was stored between the same steps of renames as a snapshot.

    A step and its rows are committed together, but are dated a moment apart.
    """
    era = renames.era_of(snapshot)
    places = {each.version: place for place, each in enumerate(versions)}
    # A step that was written after ``versions`` was read comes after all of them.
    starts = [0, *(places.get(step.version, len(versions)) for step in renames.steps), len(versions)]
    of_era = versions[starts[era] : starts[era + 1]]
    if not of_era or starts[era] <= places[version] < starts[era + 1]:
        return version
    return of_era[0 if places[version] < starts[era] else -1].version


class Moments:
    """Answers questions about past moments of one store."""

    def __init__(self, store: Storage, invoker: Invoker) -> None:
        self._store = store
        self._resolver = invoker.resolver

    async def answer[T](
        self,
        tenant: str,
        as_of: datetime | str,
        work: Callable[[Moment, ResolvedRequest], Awaitable[T]],
        *,
        scope: PastScope,
        schema_version: str = "",
    ) -> T:
        """Run work at the state of a time or a snap token, and return its result.

        Args:
            scope: What the work depends on, which decides whether it can do without erased rows.
            schema_version: The version to use instead of the moment's.

        Raises:
            SnapshotExpired: The state is gone. The message names the earliest moment that can be answered.
            NotFound: The tenant had no schema then. The message names that moment too.
            InvalidRequest: The time lies in the future, or the token is of another database.
        """
        question = _PastQuestion(tenant, scope, schema_version)
        asked = _LONG_AGO
        try:
            moment, data = await self._moment_of(question, as_of)
            asked = moment.time
            # The resolver reads the head after the snapshot was found, so memory is at least as new as that.
            wanted = StateRequest(tenant, moment.snap_token, moment.schema_version, use=TokenUse.PAST)
            if not data.erased:
                return await self._resolver.answer(wanted, partial(work, moment))
            at = await self._resolver.resolve_in_store(wanted, data.snapshot)
            if loss := await self._loss_at(question, at, data.erased):
                gone = f"the state of {text_of_time(moment.time)} is gone for {loss.member}"
                raise SnapshotExpired(f"{gone}: {loss.reason}", token_fault=TokenFault.ERASED)
            return await work(moment, at)
        except SnapshotExpired as error:
            raise SnapshotExpired(
                f"{error}{await self._earliest_text(question, asked)}", error.code, token_fault=error.token_fault
            ) from error

    async def is_same_state(self, tenant: str, snapshot: Snapshot, other: Snapshot) -> bool:
        """Return whether two snapshots show the same state of a tenant.

        Two snapshots of one time may differ in the transactions of other tenants and databases.
        """
        if snapshot.time != other.time:
            return False
        return snapshot[:3] == other[:3] or await self._store.times.is_same_state(tenant, snapshot, other)

    async def _loss_at(self, question: _PastQuestion, at: ResolvedRequest, erased: Sequence[ErasedRows]) -> Loss | None:
        """Return why a question cannot be answered across some erasures; None if it can."""
        tenant, scope, _ = question
        loss = await _first_loss(scope, at.plan.schema, at.translation(), erased)
        # The schema alone decides most questions, without any read.
        if loss is None or not isinstance(scope, PermissionScope):
            return loss
        examined = await with_findings(scope, self._store, tenant, at)
        return await _first_loss(examined, at.plan.schema, at.translation(), erased)

    async def _moment_of(self, question: _PastQuestion, as_of: datetime | str) -> tuple[Moment, _PastData]:
        tenant, _, schema_version = question
        if isinstance(as_of, datetime):
            as_of = await self._wait_until_final(tenant, as_of)
        versions = await self._store.schemas.stored_times(tenant)
        if not versions:
            message = f"tenant {tenant!r} has no schema; if it was deleted, its past is gone too"
            raise NotFound(message, ErrorCode.SCHEMA_NOT_FOUND)
        if isinstance(as_of, str):
            (snapshot, erased), time = await self._state_of_token(tenant, as_of, versions[0])
            version = await self._version_at(question, versions, time)
        else:
            time = as_of
            version = await self._version_at(question, versions, time)
            snapshot, erased = await self._state_at(tenant, time)
        if head := self._resolver.tenants.head(tenant):
            version = _version_of_era(versions, version, head.renames, snapshot)
        if time < await self._last_unfinished_erasure(tenant):
            cause = "a subject is being erased (if that was interrupted, repeat the erasure)"
            raise SnapshotExpired(f"the state of {text_of_time(time)} is gone: {cause}", token_fault=TokenFault.ERASED)
        # With a time in the snapshot, the store shows due starts and ends as if they had been applied.
        second = int(time.timestamp())
        if await self._store.times.is_due(tenant, snapshot, second):
            snapshot = snapshot._replace(time=second)
        is_latest = bool(schema_version) or version == versions[-1].version
        token = encode_snap_token(snapshot, self._store.mark)
        moment = Moment(time, token, schema_version or version, "" if is_latest else versions[-1].version, bool(erased))
        return moment, _PastData(snapshot, erased)

    async def _wait_until_final(self, tenant: str, time: datetime) -> datetime:
        """Return a time once its state can no longer change; the present if the store's clock fails to reach it."""
        now = await self._store.times.now()
        if time > now + _CLOCK_SKEW:
            raise InvalidRequest(f"the time {time.isoformat()} lies in the future")
        if time > now:  # the caller's clock is a little ahead
            await asyncio.sleep((time - now).total_seconds() + _TIMER_SLACK_S)
            time = min(time, await self._store.times.now())
        await self._store.times.wait_for_writes(tenant, time)
        return time

    async def _state_at(self, tenant: str, time: datetime) -> _PastData:
        snapshot = await self._store.times.snapshot_at(time)
        try:
            return await self._data_of(tenant, encode_snap_token(snapshot, self._store.mark))
        except SnapshotExpired as error:
            # The resolver's message is about a token, which the caller has not sent.
            cause = "a subject was erased or the tenant deleted since, or it has just been collected"
            raise SnapshotExpired(
                f"the state of {text_of_time(time)} is gone: {cause}", token_fault=error.token_fault
            ) from error

    async def _state_of_token(self, tenant: str, token: str, first: StoredVersion) -> tuple[_PastData, datetime]:
        """Return the data of a token, and the time that it stands for."""
        data = await self._data_of(tenant, token)
        snapshot = data.snapshot
        time = await self._store.times.time_of(snapshot) or _LONG_AGO
        # A token with a time was given while a start or an end was late.
        time = max(time, datetime.fromtimestamp(snapshot.time, UTC))
        if time >= first.time:
            return data, time
        # Writing a schema gives no new token. So a token that was still the newest at the tenant's first schema is of
        # that moment. It was, if that moment has been collected and the token has not.
        with suppress(SnapshotExpired):
            if (await self._store.times.snapshot_at(first.time)).xmax > snapshot.xmax:
                return data, time
        return data, first.time

    async def _data_of(self, tenant: str, token: str) -> _PastData:
        """Return the data of a token; raise as ``choose_state``, except for erasures that have recorded their rows."""

        async def snapshot_of(state: State, _head: object) -> Snapshot:
            return state.snapshot

        wanted = StateRequest(tenant, token, _ANY_VERSION, use=TokenUse.PAST)
        try:
            return _PastData(await self._resolver.run(wanted, snapshot_of))
        except SnapshotExpired as error:
            # The resolver reports this fault only for a token that has no other.
            if error.token_fault is not TokenFault.ERASED:
                raise
            snapshot = decode_snap_token(token)
            later = tuple(each.xid for each in await self._store.times.horizons(tenant) if not snapshot.sees(each.xid))
            recorded = await self._erased_rows(tenant)
            if not later or any(xid not in recorded for xid in later):
                raise
        return _PastData(snapshot._replace(erasures=later), [recorded[xid] for xid in reversed(later)])

    async def _erased_rows(self, tenant: str) -> Mapping[int, ErasedRows]:
        """Return the rows of the erasures that have recorded them, by the ids of their horizons."""
        recorded: dict[int, ErasedRows] = {}
        for erasure in await self._store.history.erasures(tenant):
            await give_way()
            recorded |= erasure.rows_by_horizon()
        return recorded

    async def _version_at(self, question: _PastQuestion, versions: Sequence[StoredVersion], time: datetime) -> str:
        """Return the version that was the latest at a time, or raise NotFound."""
        if version := version_at(versions, time):
            return version
        when = "at the snap token" if time == _LONG_AGO else f"at {text_of_time(time)}"
        cause = "it was created or restored later, and got its data after that"
        message = f"tenant {question.tenant!r} had no schema {when}: {cause}"
        raise NotFound(message + await self._earliest_text(question), ErrorCode.SCHEMA_NOT_FOUND)

    async def _last_unfinished_erasure(self, tenant: str) -> datetime:
        """Return the time before which states show deleted data of a subject whose erasure is unfinished."""
        times = [_LONG_AGO]
        for subject in await self._store.history.unfinished_erasures(tenant):
            deletions = HistoryFilter(involving=subject, is_deletion=True)
            if entry := await newest_entry(self._store.history, tenant, deletions):
                times.append(entry.time)
        return max(times)

    async def _earliest_text(self, question: _PastQuestion, asked: datetime = _LONG_AGO) -> str:
        """Return the end of an error's message, with the earliest moment at which the question can be answered.

        Args:
            asked: The refused moment. Earlier ones are not named, even if their schema would allow an answer.
        """
        tenant = question.tenant
        versions = await self._store.schemas.stored_times(tenant)
        if not versions:
            return ""
        earliest = max(
            asked,
            min(version.time for version in versions),
            await self._store.times.oldest_time(tenant="") or _LONG_AGO,
            await self._last_unfinished_erasure(tenant),
        )
        # A later moment may have another schema, for which other erasures matter.
        while later := await self._last_obstacle(question, earliest, version_at(versions, earliest)):
            earliest = later
        return f"; the earliest moment that can be answered is {text_of_time(earliest)}"

    async def _last_obstacle(self, question: _PastQuestion, time: datetime, version: str) -> datetime | None:
        """Return the time of the last horizon that a question about a time cannot cross; None if there is none."""
        tenant = question.tenant
        horizons = [each for each in await self._store.times.horizons(tenant) if each.time > time]
        if not horizons:
            return None
        recorded = await self._erased_rows(tenant)
        schema = (await self._resolver.plan(tenant, question.schema_version or version)).schema
        head = self._resolver.tenants.head(tenant)
        names = (head.renames if head else NO_RENAMES).translation_for(schema)
        harmless = set()
        for xid, erased_at in reversed(horizons):
            rows = recorded.get(xid)
            if rows is None or (rows not in harmless and await _first_loss(question.scope, schema, names, [rows])):
                return erased_at
            harmless.add(rows)
        return None


async def _first_loss(
    scope: PastScope, schema: CompiledSchema, names: NameTranslation, erased: Iterable[ErasedRows]
) -> Loss | None:
    # Most erasures of a tenant remove rows of the same shapes.
    for rows in dict.fromkeys(erased):
        await give_way()
        if loss := scope.loss(schema, names, rows):
            return loss
    return None
