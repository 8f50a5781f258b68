"""Makes each write change both names of a live rename (``model/renames/log.py``).

A node does not read a tenant's renames before it writes. It expands the change by the log that it last saw, and the
transaction verifies that log. If the log is another one, nothing is written, and the change is expanded again.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from math import inf
from typing import cast

from cachetools import LRUCache

from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.errors import ErrorCode, FailedPrecondition, InvalidRequest, NotFound
from ringward.model.history import UNKNOWN_AUTHOR, Author
from ringward.model.periods import ALWAYS, Relationship
from ringward.model.renames.log import NO_RENAMES, RenameLog
from ringward.model.renames.names import DataName, NameUse
from ringward.model.tuples import RelationTuple
from ringward.storage.base import AppliedChange, AtomicChange, Changeset, Head, RequiredSchema
from ringward.storage.changes import last_values
from ringward.storage.reads import AttributeFilter, DataFilter, TupleFilter
from ringward.storage.write_queue import RenamesChanged, WriteQueue

_MAX_TENANTS = 100_000  # with renames; the first write to a tenant that was evicted takes a second attempt


class TwinWriter:
    """Implements ``DataWriter`` on top of a store's queue.

    Args:
        read_head: ``Storage.head``.
    """

    def __init__(self, queue: WriteQueue, read_head: Callable[[str], Awaitable[Head]]) -> None:
        self._queue = queue
        self._read_head = read_head
        self._logs: LRUCache[str, RenameLog] = LRUCache(_MAX_TENANTS)

    async def apply(
        self,
        tenant: str,
        change: AtomicChange,
        *,
        schema: RequiredSchema | None = None,
        author: Author = UNKNOWN_AUTHOR,
        not_after: float = inf,
    ) -> AppliedChange:
        """See DataWriter."""
        log = self._logs.get(tenant, NO_RENAMES)
        while True:
            try:
                expanded = expanded_change(change, schema, log)
                return await self._queue.apply(
                    tenant, expanded, schema=schema, renames=log, author=author, not_after=not_after
                )
            except RenamesChanged:
                log = await self._read_log(tenant)
            except NotFound, InvalidRequest, FailedPrecondition:
                # Nothing was written, and no transaction has verified the log that this refusal may be due to.
                if not log or log == (current := await self._read_log(tenant)):
                    raise
                log = current

    async def _read_log(self, tenant: str) -> RenameLog:
        log = self._logs[tenant] = (await self._read_head(tenant)).renames
        return log


def names_in(item: DataFilter | EntityAttribute | Attribute) -> Iterator[DataName]:
    """Yield the names of members that a row or a filter has."""
    if isinstance(item, AttributeFilter):
        yield from (DataName(NameUse.ATTRIBUTE, item.entity_type, name) for name in item.names)
    elif isinstance(item, EntityAttribute | Attribute):
        yield DataName(NameUse.ATTRIBUTE, item.entity_type, item.name)
    else:
        if item.relation:
            yield DataName(NameUse.RELATION, item.entity_type, item.relation)
        if item.subject_relation:
            yield DataName(NameUse.USERSET, item.subject_type, item.subject_relation)


def names_in_change(change: AtomicChange) -> Iterator[DataName]:
    """Yield the names in all rows, filters and preconditions of a change."""
    filters = [*change.deletes, *(precondition.where for precondition in change.preconditions)]
    keys = [key for changes in change.writes for key in changes.keys]
    for item in (*filters, *keys):
        yield from names_in(item)


def forms_of[Key: RelationTuple | EntityAttribute](key: Key, log: RenameLog) -> Sequence[Key]:
    """Return a key and its twins.

    A tuple has three twins if both its relation and that of its subject are renamed.
    """
    if isinstance(key, EntityAttribute):
        names = _both(DataName(NameUse.ATTRIBUTE, key.entity_type, key.name), log)
        return cast("list[Key]", [key._replace(name=name) for name in names])
    assert isinstance(key, RelationTuple)
    relations = _both(DataName(NameUse.RELATION, key.entity_type, key.relation), log)
    usersets = _both(DataName(NameUse.USERSET, key.subject_type, key.subject_relation), log)
    forms = [key._replace(relation=one, subject_relation=other) for one in relations for other in usersets]
    return cast("list[Key]", forms)


def with_twins(changes: Changeset, log: RenameLog) -> Changeset:
    """Return a changeset that also changes the twins of its rows.

    Raises InvalidRequest (VALIDATION) if it gives two twins different values or times.
    """
    if not log.live:
        return changes
    periods = _spread({row: changes.periods.get(row, ALWAYS) for row in changes.tuples_written}, log, "times")
    values = _spread(last_values(changes.attributes_written), log, "values")
    return Changeset(
        tuples_written=list(periods),
        attributes_written=[Attribute(*key, value) for key, value in values.items()],
        tuples_deleted=_all_forms(changes.tuples_deleted, log),
        attributes_deleted=_all_forms(changes.attributes_deleted, log),
        periods={row: period for row, period in periods.items() if period != ALWAYS},
        additions=[Relationship(form, each.period) for each in changes.additions for form in forms_of(each.key, log)],
    )


def expanded_change(change: AtomicChange, schema: RequiredSchema | None, log: RenameLog) -> AtomicChange:
    """Return a change for both names of each live rename; raise NotFound if it has a name that was dropped."""
    if not log:
        return change
    log.ensure_not_dropped(names_in_change(change))
    if schema is not None and not schema.is_copy:
        if error := log.retirement(schema.names, schema.era):
            raise error
        log.ensure_not_detached(schema.names, names_in_change(change))
    # Preconditions stay as they are, since a row exists exactly if its twins do.
    deletes = [form for where in change.deletes for form in _filter_forms(where, log)]
    return AtomicChange(change.preconditions, deletes, [with_twins(changes, log) for changes in change.writes])


def _filter_forms(where: DataFilter, log: RenameLog) -> Iterator[DataFilter]:
    """Yield a filter, and those that match the twins of its rows."""
    if isinstance(where, RelationTuple):
        yield from forms_of(where, log)
    elif isinstance(where, AttributeFilter):
        yield where
        for name in where.names:
            for entity_type, twin in _twins_in_filter(DataName(NameUse.ATTRIBUTE, where.entity_type, name), log):
                yield AttributeFilter(entity_type, where.entity_ids, (twin,))
    else:
        yield from _tuple_filter_forms(where, log)


def _tuple_filter_forms(where: TupleFilter, log: RenameLog) -> Iterator[TupleFilter]:
    relation = DataName(NameUse.RELATION, where.entity_type, where.relation)
    userset = DataName(NameUse.USERSET, where.subject_type, where.subject_relation)
    for entity_type, name in (relation[1:], *_twins_in_filter(relation, log)):
        form = replace(where, entity_type=entity_type, relation=name)
        for subject_type, subject_relation in (userset[1:], *_twins_in_filter(userset, log)):
            yield replace(form, subject_type=subject_type, subject_relation=subject_relation)


def _twins_in_filter(name: DataName, log: RenameLog) -> Sequence[tuple[str, str]]:
    """Return the type and the other name for each rename of a filter's name, whose type may be open."""
    return [
        (each.entity_type, twin)
        for each, twin in log.twins.items()
        if (each.use, each.name) == (name.use, name.name) and name.entity_type in ("", each.entity_type)
    ]


def _both(name: DataName, log: RenameLog) -> Sequence[str]:
    twin = log.twins.get(name)
    return (name.name,) if twin is None else (name.name, twin)


def _all_forms[Key: RelationTuple | EntityAttribute](keys: Iterable[Key], log: RenameLog) -> Sequence[Key]:
    return list(dict.fromkeys(form for key in keys for form in forms_of(key, log)))


def _spread[Key: RelationTuple | EntityAttribute, V](
    given: Mapping[Key, V], log: RenameLog, what: str
) -> Mapping[Key, V]:
    """Return a mapping in which the twins of each key have its value."""
    spread: dict[Key, V] = {}
    for key, value in given.items():
        for form in forms_of(key, log):
            if spread.setdefault(form, value) != value:
                message = f"{key} is given under both names of a rename, with different {what}"
                raise InvalidRequest(message, ErrorCode.VALIDATION)
    return spread
