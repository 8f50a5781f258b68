"""Divides a list of grants into pages that all belong to one state of that list.

Like a page of a lookup, each page is answered at the newest data, so a token cannot show a grant that was revoked.
Unlike ids, grants depend on each other: a page of one state could lack the ban of a grant on a page of another. So a
position holds a digest of the whole list, and a page fails if the list is no longer the same.

The list is cached between pages, for as long as the tenant's invalidation log shows no change to its entities.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from hashlib import blake2b
from typing import NamedTuple

from ringward.cluster.invoker.cache import AnswerCache, CacheKey, GrantsEntry
from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.engine.decisions import ANY_ENTITY
from ringward.engine.grants.values import Chain, Grant, GrantList, GrantsRequest
from ringward.model.check import NO_CONTEXT
from ringward.model.errors import ErrorCode, InvalidRequest
from ringward.model.periods import Forecast
from ringward.model.turns import in_slices

_POSITION = re.compile(r"([0-9]{1,9}):([0-9a-f]{32})")
_GRANT_BYTES = 290  # a grant and its subject, without the characters of the subject's id
_ENTITY_BYTES = 450  # its key, its reference and a link of a chain, without the characters of ids
_GRANTS_PER_SLICE = 200
_ENTITIES_PER_SLICE = 2_000

type TakeGrants = Callable[[Sequence[Grant]], Awaitable[int]]
"""Puts the first of some grants into a response, and returns how many have fitted: at least one, if there is one."""


class GrantPage(NamedTuple):
    """What a page says beside its grants.

    Attributes:
        is_allowed: See ``GrantList``.
        forecast: See ``GrantList``.
        beyond: The position of the next page; empty on the last one.
    """

    is_allowed: bool | None
    forecast: Forecast
    beyond: str


@dataclass(slots=True)
class GrantPages:
    """The pages of one request's list, at the state of the page that is asked for."""

    cache: AnswerCache
    request: GrantsRequest
    at: ResolvedRequest

    async def page(self, find: Callable[[], Awaitable[GrantList]], size: int, take: TakeGrants) -> GrantPage:
        """Pass the next grants to ``take``, at most ``size``.

        Raises InvalidRequest (INVALID_CONTINUOUS_TOKEN) if the list has changed since the previous page.

        Args:
            find: Computes the whole list.
        """
        start, digest = self._position()
        if digest and (entry := await self._cached(start, digest)):
            end = start + await take(entry.found.grants[start - entry.first : start - entry.first + size])
            return GrantPage(
                entry.found.is_allowed, entry.found.forecast, f"{end}:{digest}" if end < entry.length else ""
            )

        found = await find()
        if digest and digest != await _digest_of(found):
            message = "the grants have changed since the previous page; begin the list anew"
            raise InvalidRequest(message, ErrorCode.INVALID_CONTINUOUS_TOKEN)
        end = start + await take(found.grants[start : start + size])
        if end >= len(found.grants):
            return GrantPage(found.is_allowed, found.forecast, "")
        digest = digest or await _digest_of(found)
        await self._keep(found, first=end, digest=digest)
        return GrantPage(found.is_allowed, found.forecast, f"{end}:{digest}")

    def _position(self) -> tuple[int, str]:
        """Return the index at which the page begins, and the digest that the list must have; empty at the start."""
        if not self.request.beyond:
            return 0, ""
        match = _POSITION.fullmatch(self.request.beyond)
        if match is None:
            raise InvalidRequest("the continuous token is not of a list of grants", ErrorCode.INVALID_CONTINUOUS_TOKEN)
        return int(match[1]), match[2]

    async def _cached(self, start: int, digest: str) -> GrantsEntry | None:
        """Return the cached list if it has a page's first grant, and holds at the page's state."""
        tenant = self.at.tenant
        entry = self.cache.windows.get(self._key())
        if not (tenant and isinstance(entry, GrantsEntry) and entry.log is tenant.log and entry.digest == digest):
            return None
        if not entry.first <= start < entry.first + len(entry.found.grants):
            return None
        if entry.snapshot == self.at.snapshot:
            return entry
        step = self._step()
        # The log shows no change that concerns only times, such as the deletion of a pending relationship.
        if step is None or entry.step is None or step < entry.step or not entry.snapshot.sees(tenant.timed_by):
            return None
        if step > entry.step:
            async for entities in in_slices([*entry.found.entities], _ENTITIES_PER_SLICE):
                if max(map(entry.log.last_change, entities)) > entry.step:
                    return None
        return entry

    async def _keep(self, found: GrantList, *, first: int, digest: str) -> None:
        """Cache the grants from an index on, or as many as fit."""
        # Without a head, only the store knows whether the snapshot has expired.
        if (tenant := self.at.tenant) is None:
            return
        max_bytes = self.cache.window_share_bytes
        size_bytes = _ENTITY_BYTES * len(found.entities) + 4 * sum(map(len, found.entities))
        # The entities must leave room for the grants, which are of use without them until the next write.
        if size_bytes > max_bytes // 2:
            found = found._replace(entities=(ANY_ENTITY,))
            size_bytes = 0
        grant_bytes = _GRANT_BYTES + (_ENTITY_BYTES if ANY_ENTITY in found.entities else 0)
        kept: list[Grant] = []
        async for grants in in_slices(found.grants[first:], _GRANTS_PER_SLICE):
            more_bytes = sum(grant_bytes + (len(each.subject.id) if each.subject else 0) for each in grants)
            if size_bytes + more_bytes > max_bytes:
                break
            size_bytes += more_bytes
            kept += grants
        if kept:
            part = found._replace(grants=kept)
            state = (self.at.snapshot, self._step(), tenant.log)
            self.cache.keep_windows(
                self._key(), GrantsEntry(part, first, len(found.grants), digest, *state, size_bytes)
            )

    def _step(self) -> int | None:
        """Return this page's step in the log, which shows no starts and ends that are merely due."""
        return None if self.at.snapshot.time else self.at.step

    def _key(self) -> CacheKey:
        """Return a key that covers the schema version, and every field of the request except its position."""
        request = self.request
        version = self.at.state.schema_version
        asked = replace(request, beyond="", snap_token="", page_version="", schema_version=version, context=NO_CONTEXT)
        return blake2b(repr((asked, request.context.digest)).encode(), digest_size=16).hexdigest()


async def _digest_of(found: GrantList) -> str:
    """Return a digest of all that the pages of a list show."""
    digest = blake2b(repr((found.is_allowed, found.forecast)).encode(), digest_size=16)
    numbers: dict[int, int] = {id(None): 0}  # of the chains that were hashed, so that shared links are hashed once
    async for grants in in_slices(found.grants, _GRANTS_PER_SLICE):
        parts: list[object] = []
        for entity, name, subject, effect, is_partial, is_bannable, period, chain, *of_subject in grants:
            rest: Chain | None = chain
            while rest is not None and id(rest) not in numbers:
                numbers[id(rest)] = len(numbers)
                parts.append(rest.link)
                rest = rest.before
            parts += (numbers[id(rest)], *entity, name, *(subject or ()), effect.value, *period)
            parts += (is_partial, is_bannable, of_subject)
        digest.update(repr(parts).encode())
    return digest.hexdigest()
