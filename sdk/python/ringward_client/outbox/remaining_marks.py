"""Makes the marks that stay for what a delivery has not written.

A mark keeps its time, by which a receipt finds it, only while its own change is undelivered.
"""

from __future__ import annotations

import logging
import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping

from ..rows import Difference
from .order import DeliveryStage
from .tables import Mark
from .watches import Watch

log = logging.getLogger("ringward_client")

MAX_REASON = 1000

_RETRY_REFUSED_S = 60.0


def marks_of_refused(refused: Mapping[str, str], marks: Collection[Mark]) -> Iterator[Mark]:
    """Yield the marks that replace those of refused entities, and that are due later.

    Args:
        refused: The reason for each entity.
    """
    now = time.time()
    deleted = {mark.entity for mark in marks if mark.is_deleted}
    # The oldest mark comes last and wins, so that the status shows the true age of the change.
    since = {mark.entity: mark.changed_at for mark in sorted(marks, key=lambda mark: -(mark.changed_at or now))}
    for entity, error in refused.items():
        log.error("a change of %r is not delivered: %r", entity, error)
        yield Mark(entity, since.get(entity) or now, entity in deleted, now + _RETRY_REFUSED_S, error[:MAX_REASON])


def marks_for(changes: Iterable[tuple[str, Difference]], marks: Iterable[Mark], watches: Iterable[Watch]) -> set[Mark]:
    """Return those of the marks that stand for some changes, and a new one for the owner of a change that has none.

    Args:
        changes: Each with the entity on whose behalf it is delivered.
    """
    by_version = {each.version: each for each in watches}
    # By entity, relation or attribute, and the subject's id. An empty part stands for all.
    scoped = defaultdict(list)
    for mark in marks:
        version, _, subject = mark.scope.partition(":")
        if mark.is_deleted or (watch := by_version.get(version)) is None:
            scoped[mark.entity, "", ""].append(mark)
        else:
            for source in watch.sources:
                scoped[mark.entity, source.name, subject if watch.subject and watch.subject.is_id else ""].append(mark)
    found = set[tuple[str, str, str]]()
    unmarked = set[str]()
    for owner, change in changes:
        keys = scoped.keys() & {(owner, "", ""), (owner, change.name, ""), (owner, change.name, change.subject_id)}
        found |= keys
        unmarked.update(() if keys else [owner])
    return {mark for key in found for mark in scoped[key]} | {Mark(each, None) for each in unmarked}


def in_stage(marks: Iterable[Mark], stage: DeliveryStage, *, keeps_time: bool = True) -> set[Mark]:
    """Return marks that wait in a stage, in place of some others."""
    now = time.time()
    return {
        each._replace(changed_at=(keeps_time and each.changed_at) or now, due_at=-float(stage), error="")
        for each in marks
    }
