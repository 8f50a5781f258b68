"""Finds out from the stored rows whether a question about the past can be about an erased subject.

With ``(viewer or public) not blocked``, a user whose ban was erased would appear as allowed, and the node no longer
knows that user's id. Two findings make the answer safe all the same:

- The subject of the question still has a row at that moment, so it is not the erased one.
- The entity denies a *stranger*: a subject without any row, as the erased one is now.
"""

from __future__ import annotations

from dataclasses import replace

from ringward.cluster.invoker.state.snapshot_resolver import ResolvedRequest
from ringward.engine.check.check import check
from ringward.history.facts import FactReader
from ringward.history.lost_past import PermissionScope
from ringward.model.check import CheckRequest, Question, Verdict
from ringward.model.erasure import REDACTED, RowShape
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.storage.base import Storage

_DEPTH = 100  # a stranger whose check needs more counts as not denied


async def with_findings(scope: PermissionScope, store: Storage, tenant: str, at: ResolvedRequest) -> PermissionScope:
    """Return a scope with ``subject_rows`` and ``denies_strangers``; raise as the store."""
    rows = await _shapes_of_rows(FactReader.at(store, tenant, at.snapshot), EntityRef(*scope.subject[:2]))
    return replace(scope, subject_rows=rows, denies_strangers=await _denies_strangers(scope, store, tenant, at))


async def _shapes_of_rows(reader: FactReader, subject: EntityRef) -> frozenset[RowShape]:
    """Return the shapes of the first rows on each side of a subject; none if it has no id."""
    shapes: set[RowShape] = set()
    for read in (reader.references, reader.own_facts) if subject.id else ():
        async for facts in read([subject]):
            shapes.update(RowShape.of(fact.key, subject) for fact in facts)
            if facts:
                break
    return frozenset(shapes)


async def _denies_strangers(scope: PermissionScope, store: Storage, tenant: str, at: ResolvedRequest) -> bool:
    # Contextual rows may name the erased subject, which then is no stranger.
    if not scope.entity_id or scope.arguments or scope.context.tuples or scope.context.attributes:
        return False
    entity = EntityRef(scope.entity_type, scope.entity_id)
    stranger = SubjectRef(scope.subject.type, REDACTED)  # no stored id has parentheses
    questions = [Question(entity, name, stranger) for name in scope.names_in(at.plan.schema, at.translation())]
    answers = await check(store, at.plan, at.snapshot, CheckRequest(tenant, questions, _DEPTH, context=scope.context))
    return all(answer.outcome is Verdict.DENIED for answer in answers)
