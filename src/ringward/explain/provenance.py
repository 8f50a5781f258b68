"""Searches the history for the authors of an explanation's facts, and for revocations behind a denial."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from itertools import dropwhile, pairwise, takewhile
from typing import NamedTuple, cast

from ringward.engine.decisions import ALLOWED
from ringward.explain.evaluation import ExplainEvaluation
from ringward.explain.explanation import (
    Event,
    EventKind,
    Evidence,
    ExplainRequest,
    Explanation,
    Fact,
    FactChange,
)
from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.errors import InvalidRequest, LimitExceeded, NotFound
from ringward.model.history import RENAME_CALLER, SCHEDULE_AUTHOR, HistoryEntry, HistoryFilter, ItemKind
from ringward.model.periods import Period, time_at
from ringward.model.renames.log import RenameLog
from ringward.model.renames.names import NameTranslation
from ringward.model.tuples import WILDCARD, EntityRef, RelationTuple
from ringward.schema.admission import admit_row
from ringward.storage.base import HistoryStore, StoredSince
from ringward.storage.reads import Page, PageRequest

_PAGE = PageRequest(50, "")
_MAX_ENTITIES = 16  # entities whose deletions are read
_MAX_CANDIDATES = 24  # each costs up to three checks


class TenantHistory(NamedTuple):
    """The history of one tenant, and the renames that link its names."""

    store: HistoryStore
    tenant: str
    renames: RenameLog

    async def read(self, where: HistoryFilter) -> Page[HistoryEntry]:
        """Return the newest page of entries."""
        return await self.store.read(self.tenant, where, _PAGE)


async def evidence_of(
    history: TenantHistory, fact: Fact, *, since: StoredSince, period: Period, until: datetime | None
) -> Evidence:
    """Return a stored fact with who wrote it and who last changed its times, as far as the history has that.

    Args:
        period: Its times at the explained moment.
        until: That moment; None for the present.
    """
    earliest = None if since.is_at_latest else since.time
    writes = await _last_writes(history, fact, since=earliest, until=since.time)
    # A large write's entries have the time of its start, and its rows that of its end.
    if earliest and not writes:
        writes = await _last_writes(history, fact, until=since.time)
    if not writes:
        evidence = Evidence(fact, since=since.time, since_at_latest=since.is_at_latest)
    elif writes[0].author != SCHEDULE_AUTHOR:
        evidence = Evidence(fact, since=writes[0].time, author=writes[0].author)
    else:
        # The schedule stored the row when its start came. Its real author is the caller who wrote it as pending.
        start = writes[0].period.starts_at
        began = writes[0].time if start is None else time_at(start)  # the entry only has when the start was applied
        earlier = await _last_writes(history, fact, until=writes[0].time, whole=True)
        writes = _while_pending(_of_callers(earlier))
        evidence = Evidence(fact, since=began, author=writes[-1].author if writes else None)
        evidence = evidence._replace(rescheduled=writes[0] if len(writes) > 1 else None)
    # The end differs from the one that was written, so a later write changed it.
    if writes and writes[0].period.ends_at != period.ends_at:
        evidence = evidence._replace(rescheduled=await entry_of_times(history, fact, period.ends_at, until))
    return evidence


async def entry_of_times(
    history: TenantHistory, fact: Fact, ends_at: int | None, until: datetime | None
) -> HistoryEntry | None:
    """Return the last write by a caller, up to ``until``, that gave a relationship the end ``ends_at``."""
    writes = _of_callers(await _last_writes(history, fact, until=until))
    return next((entry for entry in writes if entry.period.ends_at == ends_at), None)


async def event_of(history: TenantHistory, fact: Fact, deletion: HistoryEntry) -> Event:
    """Return whether a deleted fact was revoked, was cancelled or expired, and who decided that.

    Args:
        fact: The entry's item, with the names of the explained schema version.
    """
    starts_at, ends_at = deletion.period
    if deletion.author == SCHEDULE_AUTHOR and ends_at is not None:
        write = await entry_of_times(history, cast(Fact, deletion.item), ends_at, deletion.time)
        return Event(EventKind.EXPIRED, fact, time_at(ends_at), write.author if write else None)
    was_pending = starts_at is not None and time_at(starts_at) > deletion.time
    return Event(EventKind.CANCELLED if was_pending else EventKind.REVOKED, fact, deletion.time, deletion.author)


async def _last_writes(
    history: TenantHistory,
    fact: Fact,
    *,
    until: datetime | None,
    since: datetime | None = None,
    whole: bool = False,
) -> Sequence[HistoryEntry]:
    """Return the writes of a fact from the newest one back to the deletion before it, or to the end of a page.

    Args:
        whole: Whether to search a second time for older writes, even if a caller's write was found.
    """
    entity_type, entity_id, name = fact[:3]
    where = HistoryFilter(entity_type, entity_id, name, since=since, until=until)
    searches = [where]
    # A page scans a limited number of changes. If the entity has more, a second search by subject may still find them.
    if isinstance(fact, RelationTuple):
        where = replace(where, subject_type=fact.subject_type, subject_id=fact.subject_id)
        searches = [where, replace(where, entity_id="")]
    writes: list[HistoryEntry] = []
    for search in searches:
        page = await history.read(search)
        of_fact = (one for one in page.items if one.item == fact)
        entries = list(dropwhile(lambda entry: entry.is_deletion, of_fact))
        found = list(takewhile(lambda entry: not entry.is_deletion, entries))
        writes = max(writes, found, key=len)
        # Stop if the search was exhaustive, reached the deletion before the writes, or found the write that is needed.
        if not page.next_token or len(writes) < len(entries) or (_of_callers(writes) and not whole):
            break
    if not writes or writes[-1].author.caller != RENAME_CALLER:
        return writes
    # The fact is a copy, and was granted by whoever wrote its original.
    *later, copy = writes
    names = history.renames.to_originals(copy.author.request_id)
    original = names.relation_tuple(fact) if isinstance(fact, RelationTuple) else names.attribute(fact)
    earlier = await _last_writes(history, original, until=copy.time, whole=whole) if original != fact else ()
    return [*later, *(earlier or [copy])]


def _while_pending(writes: Sequence[HistoryEntry]) -> Sequence[HistoryEntry]:
    """Return the newest write, and those before it that were replaced before their start.

    Older ones are of an earlier grant, whose deletion the history may no longer have.
    """
    for count, (later, earlier) in enumerate(pairwise(writes), 1):
        if earlier.period.starts_at is None or time_at(earlier.period.starts_at) <= later.time:
            return writes[:count]
    return writes


def _of_callers(entries: Iterable[HistoryEntry]) -> Sequence[HistoryEntry]:
    return [entry for entry in entries if entry.author != SCHEDULE_AUTHOR]


async def revocations_of(
    history: TenantHistory,
    evaluation: ExplainEvaluation,
    request: ExplainRequest,
    denial: Explanation,
    *,
    until: datetime | None,
) -> Mapping[Fact, HistoryEntry]:
    """Return deleted facts that together would allow a denied check, with their entries; empty if none are found.

    The facts have the names of the evaluation's schema, and the entries those that they were written with.

    A single one is preferred, the newest first. Otherwise deletions are undone from the newest on until the check is
    allowed, and those that are not needed are dropped.
    """
    schema = evaluation.plan.schema
    # A row may have been revoked under a name that it no longer has.
    former = {key: name for key, name in history.renames.successors().names.items() if key not in schema.reach}
    names = NameTranslation({**former, **history.renames.translation_for(schema).names})
    deleted = await _recent_deletions(history, denial, until, names)
    deleted |= await _deleted_attributes(history, evaluation, denial, until, names)
    rows = [row for row in deleted if row not in request.without and _is_admitted(evaluation, row)]
    subject = request.question.subject
    own = (subject, subject._replace(id=WILDCARD))
    # Relationships of other subjects of the same type go last, so that the limit cuts them first.
    rows.sort(
        key=lambda row: isinstance(row, RelationTuple) and row.subject not in own and row.subject_type == subject.type
    )
    del rows[_MAX_CANDIDATES:]
    for row in rows:
        if await _allows(evaluation, denial, [row]):
            return {row: deleted[row]}
    for count in range(2, len(rows) + 1):
        needed = rows[:count]
        if await _allows(evaluation, denial, needed):
            # The last row is certainly needed: the check was denied before it was added.
            for row in rows[: count - 1]:
                fewer = [other for other in needed if other != row]
                if await _allows(evaluation, denial, fewer):
                    needed = fewer
            return {row: deleted[row] for row in needed}
    return {}


async def _recent_deletions(
    history: TenantHistory, denial: Explanation, until: datetime | None, names: NameTranslation
) -> dict[Fact, HistoryEntry]:
    """Return the last deletion of relationships of the subject and of the entities that were examined, newest first."""
    deletions = HistoryFilter(kinds=frozenset({ItemKind.RELATIONSHIP}), is_deletion=True, until=until)
    subject = denial.question.subject
    entries: list[HistoryEntry] = []
    for where in (
        replace(deletions, subject_type=subject.type, subject_id=subject.id),
        *(replace(deletions, entity_type=entity.type, entity_id=entity.id) for entity in _examined(denial)),
    ):
        entries += (await history.read(where)).items
    newest: dict[Fact, HistoryEntry] = {}
    for entry in sorted(entries, key=lambda entry: entry.time, reverse=True):
        if isinstance(entry.item, RelationTuple) and entry.author.caller != RENAME_CALLER:
            newest.setdefault(names.relation_tuple(entry.item), entry)
    return newest


async def _deleted_attributes(
    history: TenantHistory,
    evaluation: ExplainEvaluation,
    denial: Explanation,
    until: datetime | None,
    names: NameTranslation,
) -> dict[Fact, HistoryEntry]:
    """Return the last values of the examined entities' attributes that were deleted, and not written again."""
    types = evaluation.plan.schema.entities
    last: dict[EntityAttribute, tuple[Attribute, HistoryEntry]] = {}
    for entity in _examined(denial):
        if entity.type not in types or not types[entity.type].attributes:
            continue
        where = HistoryFilter(*entity, kinds=frozenset({ItemKind.ATTRIBUTE}), until=until)
        # A new value is a deletion and a write at one time, of which the write must count.
        for entry in sorted((await history.read(where)).items, key=lambda entry: (entry.time, not entry.is_deletion)):
            if isinstance(entry.item, Attribute) and entry.author.caller != RENAME_CALLER:
                attribute = names.attribute(entry.item)
                last[attribute.key] = attribute, entry
    return {attribute: entry for attribute, entry in last.values() if entry.is_deletion}


def _examined(denial: Explanation) -> Sequence[EntityRef]:
    return list(dict.fromkeys(step.entity for step in denial.tree.walk()))[:_MAX_ENTITIES]


def _is_admitted(evaluation: ExplainEvaluation, row: Fact) -> bool:
    try:
        admit_row(evaluation.plan.schema, row)
    except NotFound, InvalidRequest:  # the schema has changed since
        return False
    return True


async def _allows(evaluation: ExplainEvaluation, denial: Explanation, rows: Iterable[Fact]) -> bool:
    restored = evaluation.changed([FactChange(adds=True, fact=row) for row in rows])
    with suppress(LimitExceeded):
        return await restored.outcomes([(denial.question.entity, denial.question.permission)]) == [ALLOWED]
    return False
