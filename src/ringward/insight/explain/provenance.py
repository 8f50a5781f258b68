"""Searches the history for who wrote the facts of an explanation, and for revoked relationships that would allow it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime

from ringward.engine.decisions import ALLOWED
from ringward.insight.explain.evaluation import Evaluation
from ringward.insight.explain.explanation import ExplainRequest, Explanation, Fact, FactChange
from ringward.model.errors import InvalidRequest, LimitExceeded, NotFound
from ringward.model.history import HistoryEntry, HistoryFilter, ItemKind
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.schema.admission import admit_tuple
from ringward.storage.base import HistoryStore, StoredSince
from ringward.storage.reads import PageRequest

_PAGE = PageRequest(50, "")
_MAX_ENTITIES = 16  # whose revocations are read
_MAX_CANDIDATES = 24  # each costs up to three checks


async def entry_of_write(store: HistoryStore, tenant: str, fact: Fact, since: StoredSince) -> HistoryEntry | None:
    """Return the entry of the write that stored a fact; None if the history does not have it."""
    where = HistoryFilter(
        fact[0], fact[1], fact[2], is_deletion=False, since=None if since.is_at_latest else since.time, until=since.time
    )
    searches = [where]
    if isinstance(fact, RelationTuple):  # the second is by subject, for an entity with too many changes to scan
        where = replace(where, subject_type=fact.subject_type, subject_id=fact.subject_id)
        searches = [where, replace(where, entity_id="")]
    for search in searches:
        page = await store.read(tenant, search, _PAGE)
        found = next((entry for entry in page.items if entry.item == fact), None)
        if found or not page.next_token:
            return found
    return None


async def revocations_of(
    store: HistoryStore, evaluation: Evaluation, request: ExplainRequest, denial: Explanation, *, until: datetime | None
) -> Sequence[HistoryEntry]:
    """Return deletions of relationships that together would allow a denied check; empty if none are found.

    A single one is preferred, the newest first. Otherwise deletions are undone from the newest on until the check is
    allowed, and those that are not needed are dropped.
    """
    deleted = await _recent_deletions(store, request.check.tenant, denial, until)
    rows = [row for row in deleted if row not in request.without and _is_admitted(evaluation, row)]
    subject = request.question.subject
    own = (subject, subject._replace(id=WILDCARD))
    rows.sort(key=lambda row: row.subject not in own and row.subject_type == subject.type)  # those of others last
    del rows[_MAX_CANDIDATES:]
    for row in rows:
        if await _allows(evaluation, denial, [row]):
            return [deleted[row]]
    for count in range(2, len(rows) + 1):
        needed = rows[:count]
        if await _allows(evaluation, denial, needed):
            for row in rows[: count - 1]:
                if await _allows(evaluation, denial, fewer := [other for other in needed if other != row]):
                    needed = fewer
            return [deleted[row] for row in needed]
    return ()


async def _recent_deletions(
    store: HistoryStore, tenant: str, denial: Explanation, until: datetime | None
) -> dict[RelationTuple, HistoryEntry]:
    """Return the last deletion of relationships of the subject and of the entities that were examined, newest first."""
    deletions = HistoryFilter(kinds=frozenset({ItemKind.RELATIONSHIP}), is_deletion=True, until=until)
    subject = denial.question.subject
    entities = list(dict.fromkeys(step.entity for step in denial.tree.walk()))[:_MAX_ENTITIES]
    entries: list[HistoryEntry] = []
    for where in (
        replace(deletions, subject_type=subject.type, subject_id=subject.id),
        *(replace(deletions, entity_type=entity.type, entity_id=entity.id) for entity in entities),
    ):
        entries += (await store.read(tenant, where, _PAGE)).items
    newest: dict[RelationTuple, HistoryEntry] = {}
    for entry in sorted(entries, key=lambda entry: entry.time, reverse=True):
        if isinstance(entry.item, RelationTuple):
            newest.setdefault(entry.item, entry)
    return newest


def _is_admitted(evaluation: Evaluation, row: RelationTuple) -> bool:
    try:
        admit_tuple(evaluation.plan.schema, row)
    except (NotFound, InvalidRequest):  # the schema has changed since
        return False
    return True


async def _allows(evaluation: Evaluation, denial: Explanation, rows: Iterable[RelationTuple]) -> bool:
    restored = evaluation.changed([FactChange(adds=True, fact=row) for row in rows])
    with suppress(LimitExceeded):
        return await restored.outcomes([(denial.question.entity, denial.question.permission)]) == [ALLOWED]
    return False
