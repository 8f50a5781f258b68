"""Finds the rows that a delete must also remove, because they store its relationships with a condition.

``schema/grants.py`` shows these rows. Only a filter that names subjects misses them: any other matches the link.

- A filter with the ids of entity and subject gives the grant's id, so nothing is read.
- A filter for all entities deletes the holders, by a filter too. The other two rows stay, and allow nothing.
- For any other filter, the links and then their holders are read. A grant that is written between these reads and the
  commit stays, as if the delete had come first.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Sequence, Set
from dataclasses import replace
from itertools import product

from ringward.api.headers import allowances
from ringward.api.rpc.writes.write_schemas import WriteSchemas
from ringward.engine.plan import Plan
from ringward.model.attributes import EntityAttribute
from ringward.model.caller import Allowance
from ringward.model.tuples import WILDCARD, RelationTuple, grant_id
from ringward.model.turns import give_way, in_slices
from ringward.schema.compiled import RelationTarget
from ringward.schema.grants import GrantType, grant_types
from ringward.storage.base import Changeset, Storage
from ringward.storage.matches import matching_tuples
from ringward.storage.reads import AttributeFilter, DataFilter, TupleFilter, filter_for

_IDS_PER_READ = 400
_MAX_COMPUTED_IDS = 1000  # of one filter, whose lists of ids multiply


class GrantDeletes:
    """Extends the deletes of one change by the grant types of its schema versions."""

    def __init__(self, storage: Storage, schemas: WriteSchemas) -> None:
        self._storage = storage
        self._schemas = schemas
        # Until the pinned version is retired, the requests that pin it are allowed by its grants.
        plans = dict.fromkeys((schemas.latest, schemas.pinned))
        self._types = [(plan, grant) for plan in plans for grant in plan.derived(_grant_types_of)]

    def can_match(self, where: DataFilter) -> bool:
        """Return whether a filter can match a relationship with a condition."""
        return any(self._matches(where))

    async def filters(self, deletes: Sequence[DataFilter], written: Sequence[RelationTuple]) -> Sequence[DataFilter]:
        """Return filters for the grants of the relationships that the deletes match.

        Args:
            written: What the same change writes. A grant whose link is among it replaces the deleted relationship.
        """
        return [
            AttributeFilter(each.entity_type, (each.entity_id,), (each.name,))
            if isinstance(each, EntityAttribute)
            else each
            async for each in self._rows(deletes, written)
        ]

    async def extended(self, changes: Changeset) -> Changeset:
        """Return a changeset that also deletes the grants of the tuples that it deletes, as in ``filters``."""
        # A tuple has the id of its entity, so its grant has only keys.
        keys = [each async for each in self._rows(changes.tuples_deleted, changes.tuples_written)]
        tuples = [*changes.tuples_deleted, *(key for key in keys if isinstance(key, RelationTuple))]
        attributes = [*changes.attributes_deleted, *(key for key in keys if isinstance(key, EntityAttribute))]
        return replace(changes, tuples_deleted=tuples, attributes_deleted=attributes)

    async def _rows(
        self, deletes: Sequence[DataFilter], written: Sequence[RelationTuple]
    ) -> AsyncIterator[RelationTuple | EntityAttribute | TupleFilter]:
        if not (self._types and deletes) or Allowance.KEPT_GRANTS in allowances():
            return
        kept = {row.subject[:2] for row in written}
        for each in deletes:
            await give_way()
            for grant, where, holders in self._matches(each):
                if not (where.entity_ids or grant.is_shared):
                    for holder in holders:
                        yield _holders_of(grant, (), where, holder)
                    continue
                async for row, id_ in self._relationships(grant, where, holders):
                    if (grant.name, id_) not in kept:
                        # Another relation may link to a shared grant, which then must keep its own rows.
                        for key in grant.keys(row, id_)[: 1 if grant.is_shared else None]:
                            yield key

    def _matches(self, where: DataFilter) -> Iterator[tuple[GrantType, TupleFilter, Set[RelationTarget]]]:
        """Yield each grant type in which a filter's subjects can be holders, with the kinds of those subjects."""
        if not self._types or isinstance(where, AttributeFilter):
            return
        is_exact = isinstance(where, RelationTuple)
        where = filter_for(where) if isinstance(where, RelationTuple) else where
        # Without a subject the filter matches the links, and with nothing else it matches the holders.
        names_subjects = where.subject_type or where.subject_ids or where.subject_relation
        if not (names_subjects and (where.entity_type or where.entity_ids or where.relation)):
            return
        is_any_relation = not (is_exact or where.subject_relation)
        for plan, grant in self._types:
            if where.entity_type not in ("", grant.entity_type):
                continue
            name = self._schemas.renames.translation_for(plan.schema).name
            if name(grant.entity_type, where.relation) not in ("", grant.relation):
                continue
            definition = plan.schema.entities[grant.name]
            targets = set(definition.relations[grant.holder])
            if WILDCARD in (where.subject_ids or (WILDCARD,)):
                targets.update(map(RelationTarget, definition.wildcards.get(grant.holder, ())))
            holders = {
                target
                for target in targets
                if where.subject_type in ("", target.type)
                and (is_any_relation or name(target.type, where.subject_relation) == target.relation)
            }
            if holders:
                yield grant, where, holders

    async def _relationships(
        self, grant: GrantType, where: TupleFilter, holders: Set[RelationTarget]
    ) -> AsyncIterator[tuple[RelationTuple, str]]:
        """Yield the matching relationships that may have a grant of a type, each with the grant's id."""
        is_renamed = any(len(self._names_of(holder)) > 1 for holder in holders)
        if not is_renamed and 0 < len(where.entity_ids) * len(where.subject_ids) <= _MAX_COMPUTED_IDS:
            for entity_id, subject_id, (subject_type, relation) in product(
                where.entity_ids, where.subject_ids, holders
            ):
                row = RelationTuple(grant.entity_type, entity_id, grant.relation, subject_type, subject_id, relation)
                yield row, grant_id(row)
            return
        tenant = self._schemas.tenant
        snapshot = (await self._storage.head(tenant)).snapshot
        linked = TupleFilter(grant.entity_type, where.entity_ids, grant.relation, grant.name)
        links = [row async for row in matching_tuples(self._storage, tenant, snapshot, linked)]
        async for some in in_slices(links, _IDS_PER_READ):
            entity_ids: dict[str, list[str]] = {}
            for link in some:
                entity_ids.setdefault(link.subject_id, []).append(link.entity_id)
            for holder in holders:
                held = _holders_of(grant, tuple(entity_ids), where, holder)
                async for stored in matching_tuples(self._storage, tenant, snapshot, held):
                    for entity_id in entity_ids[stored.entity_id]:
                        row = RelationTuple(grant.entity_type, entity_id, grant.relation, *stored.subject)
                        # An entity with another id stands for no relationship, and may have other holders too.
                        if stored.entity_id in self._ids_of(row):
                            yield row, stored.entity_id

    def _ids_of(self, row: RelationTuple) -> Iterator[str]:
        """Yield the ids that a relationship's grant may have: its userset may have been renamed since."""
        names = self._names_of(RelationTarget(row.subject_type, row.subject_relation))
        return (grant_id(row._replace(subject_relation=name)) for name in names)

    def _names_of(self, target: RelationTarget) -> Set[str]:
        return self._schemas.renames.all_names_of(*target) if target.relation else {""}


def _grant_types_of(plan: Plan) -> Sequence[GrantType]:
    return tuple(grant_types(plan.schema))


def _holders_of(grant: GrantType, ids: Sequence[str], where: TupleFilter, holder: RelationTarget) -> TupleFilter:
    return TupleFilter(grant.name, ids, grant.holder, holder.type, where.subject_ids, holder.relation)
