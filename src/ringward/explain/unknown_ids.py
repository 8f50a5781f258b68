"""Finds ids of a question that occur nowhere in a tenant, and stored ids that may have been meant."""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import datetime
from os.path import commonprefix

from ringward.explain.explanation import ExplainRequest, UnknownId, entities_in
from ringward.model.history import HistoryFilter
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import WILDCARD, EntityRef
from ringward.model.turns import give_way
from ringward.storage.base import Storage
from ringward.storage.reads import IdRange, KnownEntities, PageRequest, just_before

_FIRST_IDS = 1000  # if a type has no more ids, all are compared
_IDS_PER_PROBE = 100
_MAX_SIMILAR = 3
_MIN_PREFIX = 6  # characters of a truncated id
_MIN_TYPO_LENGTH = 4  # shorter ids all resemble each other
_PUNCTUATION = re.compile(r"[\W_]")


async def unknown_ids(
    store: Storage, snapshot: Snapshot, request: ExplainRequest, *, known: set[EntityRef], until: datetime | None
) -> Sequence[UnknownId]:
    """Return the subject and the entity if they are not in the data, the context or the history up to a time.

    Args:
        known: Entities that are known to exist, and so need no search.
    """
    tenant = request.check.tenant
    context = request.check.context
    question = request.question
    known = known.union(*map(entities_in, context.tuples), *map(entities_in, context.attributes))
    found = []
    for ref in dict.fromkeys((EntityRef(*question.subject[:2]), question.entity)):
        if ref in known or ref.id == WILDCARD or ref.id in (await _ids_from(store, tenant, snapshot, ref, 1)).ids:
            continue
        changes = await store.history.read(tenant, HistoryFilter(involving=ref, until=until), PageRequest(1))
        if not changes.items:
            found.append(UnknownId(ref, await _similar_ids(store, tenant, snapshot, ref)))
    return found


def distance(given: str, stored: str) -> int | None:
    """Return how far a stored id is from the given one, or None if it is not similar.

    The distance is 0 if they differ in case, 1 in punctuation, 2 if one is truncated, and 3 for a single typo.
    """
    given = given.casefold()
    stored = stored.casefold()
    if given == stored:
        return 0
    bare = _PUNCTUATION.sub("", given)
    if bare and bare == _PUNCTUATION.sub("", stored):
        return 1
    # Most numbers are one digit away from another stored number, so that is no sign of a typo.
    if given.isdecimal() and stored.isdecimal():
        return None
    shorter, longer = sorted((given, stored), key=len)
    # The first case is a user name and the e-mail address that begins with it.
    if longer.startswith(f"{shorter}@") or (len(given) >= _MIN_PREFIX and stored.startswith(given)):
        return 2
    # Strip the common prefix and suffix. A typo leaves one character, or two that are swapped.
    start = len(commonprefix([given, stored]))  # noqa: RUF071 - these are not paths
    end = len(commonprefix([given[start:][::-1], stored[start:][::-1]]))  # noqa: RUF071
    typed = given[start : len(given) - end]
    meant = stored[start : len(stored) - end]
    is_typo = max(len(typed), len(meant)) == 1 or (len(typed) == 2 and typed == meant[::-1])
    return 3 if is_typo and len(longer) >= _MIN_TYPO_LENGTH else None


async def _similar_ids(store: Storage, tenant: str, snapshot: Snapshot, ref: EntityRef) -> Sequence[str]:
    """Return the nearest among the first ids of the type, and those that follow prefixes of the id in byte order."""
    first = await _ids_from(store, tenant, snapshot, ref._replace(id=""), _FIRST_IDS)
    distances = {one: distance(ref.id, one) for one in first.ids}
    lower = ref.id.lower()
    prefixes = [lower, ref.id.upper(), ref.id.title(), ref.id.capitalize()]
    # A stored id with a typo still shares the characters before that typo, so try ever shorter prefixes.
    for size in (len(lower) - 2, len(lower) * 3 // 4, len(lower) // 2, 8, 6, 4, 3, 2, 1):
        prefixes += (ref.id[:size], lower[:size])
    # The type has more ids than were listed, so probe where similar ones would sort.
    if first.through is not None:
        for prefix in dict.fromkeys(prefixes):
            await give_way()
            found = await _ids_from(store, tenant, snapshot, ref._replace(id=prefix), _IDS_PER_PROBE)
            distances.update((one, distance(ref.id, one)) for one in found.ids)
    similar = sorted((far, one) for one, far in distances.items() if far is not None)
    return [one for far, one in similar[:_MAX_SIMILAR] if far == similar[0][0]]


async def _ids_from(store: Storage, tenant: str, snapshot: Snapshot, start: EntityRef, count: int) -> IdRange:
    listings = [KnownEntities(start.type)]
    (found,) = await store.list_ids(tenant, snapshot, listings, beyond=just_before(start.id), about=count)
    return found
