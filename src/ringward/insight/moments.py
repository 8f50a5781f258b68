"""Finds the state of a past moment, and runs a question at it (docs/adr/0034).

A moment is given as a time, or as a snap token, which stands for the time of the newest write that it includes. Its
state is the snapshot of that time, the schema version that was the latest then, and the starts and ends of
relationships that were due then, even if no node had applied them yet.

A state that is gone is refused. No other state is ever used in its place.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import NamedTuple, TypeVar

from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.cluster.invoker.state.state import State, StateRequest, TokenUse
from ringward.model.errors import ErrorCode, InvalidRequest, NotFound, SnapshotExpired, TokenFault
from ringward.model.history import HistoryFilter
from ringward.model.periods import text_of_time
from ringward.model.renames.log import RenameLog
from ringward.model.snapshot import Snapshot, encode_snap_token
from ringward.storage.base import Storage, StoredVersion, newest_entry

T = TypeVar("T")

_CLOCK_SKEW = timedelta(seconds=5)  # how far a caller's clock may be ahead
_ANY_VERSION = "any"  # a placeholder, for validating a token before its schema version is known
_LONG_AGO = datetime(1970, 1, 1, tzinfo=UTC)


class Moment(NamedTuple):
    """A past moment, and its state.

    Attributes:
        latest_version: The tenant's latest schema version, if the moment has selected an older one.
    """

    time: datetime
    snap_token: str
    schema_version: str
    latest_version: str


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

    async def answer(
        self,
        tenant: str,
        as_of: datetime | str,
        work: Callable[[Moment, ResolvedRequest], Awaitable[T]],
        *,
        schema_version: str = "",
    ) -> T:
        """Run work at the state of a time or a snap token, and return its result.

        Args:
            schema_version: The version to use instead of the moment's.

        Raises:
            SnapshotExpired: The state is gone. The message names the earliest moment that can be answered.
            NotFound: The tenant had no schema then. The message names that moment too.
            InvalidRequest: The time lies in the future, or the token is of another database.
        """
        try:
            moment = await self._moment_of(tenant, as_of, schema_version)
            # The resolver reads the head after the snapshot was found, so memory is at least as new as that.
            wanted = StateRequest(tenant, moment.snap_token, moment.schema_version, use=TokenUse.PAST)
            return await self._resolver.answer(wanted, partial(work, moment))
        except SnapshotExpired as error:
            raise SnapshotExpired(
                f"{error}{await self._earliest_text(tenant)}", error.code, token_fault=error.token_fault
            ) from error

    async def _moment_of(self, tenant: str, as_of: datetime | str, schema_version: str) -> Moment:
        versions = await self._store.schemas.stored_times(tenant)
        if not versions:
            message = f"tenant {tenant!r} has no schema; if it was deleted, its past is gone too"
            raise NotFound(message, ErrorCode.SCHEMA_NOT_FOUND)
        if isinstance(as_of, str):
            snapshot, time = await self._state_of_token(tenant, as_of, versions[0])
            version = await self._version_at(tenant, versions, time)
        else:
            time = await self._not_in_future(as_of)
            version = await self._version_at(tenant, versions, time)
            snapshot = await self._state_at(tenant, time)
        if head := self._resolver.tenants.head(tenant):
            version = _version_of_era(versions, version, head.renames, snapshot)
        if time < await self._last_unfinished_erasure(tenant):
            raise SnapshotExpired(
                f"the state of {text_of_time(time)} is gone: a subject is being erased", token_fault=TokenFault.ERASED
            )
        # With a time in the snapshot, the store shows due starts and ends as if they had been applied.
        second = int(time.timestamp())
        if await self._store.times.is_due(tenant, snapshot, second):
            snapshot = snapshot._replace(time=second)
        is_latest = bool(schema_version) or version == versions[-1].version
        token = encode_snap_token(snapshot, self._store.mark)
        return Moment(time, token, schema_version or version, "" if is_latest else versions[-1].version)

    async def _not_in_future(self, time: datetime) -> datetime:
        """Return a time, or the present if the caller's clock is a little ahead."""
        now = await self._store.times.now()
        if time > now + _CLOCK_SKEW:
            raise InvalidRequest(f"the time {time.isoformat()} lies in the future")
        return min(time, now)

    async def _state_at(self, tenant: str, time: datetime) -> Snapshot:
        snapshot = await self._store.times.snapshot_at(time)
        try:
            return await self._valid_snapshot(tenant, encode_snap_token(snapshot, self._store.mark))
        except SnapshotExpired as error:
            # The resolver's message is about a token, which the caller has not sent.
            cause = "a subject was erased or the tenant deleted since, or it has just been collected"
            raise SnapshotExpired(
                f"the state of {text_of_time(time)} is gone: {cause}", token_fault=error.token_fault
            ) from error

    async def _state_of_token(self, tenant: str, token: str, first: StoredVersion) -> tuple[Snapshot, datetime]:
        """Return the snapshot of a token, and the time that it stands for."""
        snapshot = await self._valid_snapshot(tenant, token)
        time = await self._store.times.time_of(snapshot) or _LONG_AGO
        # A token with a time was given while a start or an end was late.
        time = max(time, datetime.fromtimestamp(snapshot.time, UTC))
        if time >= first.time:
            return snapshot, time
        # Writing a schema gives no new token. So a token that was still the newest at the tenant's first schema is of
        # that moment. It was, if that moment has been collected and the token has not.
        with suppress(SnapshotExpired):
            if (await self._store.times.snapshot_at(first.time)).xmax > snapshot.xmax:
                return snapshot, time
        return snapshot, first.time

    async def _valid_snapshot(self, tenant: str, token: str) -> Snapshot:
        """Return the snapshot of a token, or raise as ``choose_state``."""

        async def snapshot_of(state: State, _head: object) -> Snapshot:
            return state.snapshot

        return await self._resolver.run(StateRequest(tenant, token, _ANY_VERSION, use=TokenUse.PAST), snapshot_of)

    async def _version_at(self, tenant: str, versions: Sequence[StoredVersion], time: datetime) -> str:
        """Return the version that was the latest at a time, or raise NotFound."""
        if version := version_at(versions, time):
            return version
        when = "at the snap token" if time == _LONG_AGO else f"at {text_of_time(time)}"
        message = (
            f"tenant {tenant!r} had no schema {when}: it was created or restored later, and got its data after that"
        )
        raise NotFound(message + await self._earliest_text(tenant), ErrorCode.SCHEMA_NOT_FOUND)

    async def _last_unfinished_erasure(self, tenant: str) -> datetime:
        """Return the time before which states show deleted data of a subject whose erasure is unfinished."""
        times = [_LONG_AGO]
        for subject in await self._store.history.unfinished_erasures(tenant):
            deletions = HistoryFilter(involving=subject, is_deletion=True)
            if entry := await newest_entry(self._store.history, tenant, deletions):
                times.append(entry.time)
        return max(times)

    async def _earliest_text(self, tenant: str) -> str:
        """Return the end of an error's message, with the earliest moment that can be answered."""
        versions = await self._store.schemas.stored_times(tenant)
        if not versions:
            return ""
        earliest = max(
            min(version.time for version in versions),
            await self._store.times.oldest_time(tenant) or _LONG_AGO,
            await self._last_unfinished_erasure(tenant),
        )
        return f"; the earliest moment that can be answered is {text_of_time(earliest)}"
