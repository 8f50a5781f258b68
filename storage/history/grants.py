"""Finds the grants that store a subject's relationships with a condition, also among deleted rows and old entries.

``schema/grants.py`` shows the rows of a grant. A delete may have removed any of them long ago, so an entity of a grant
type counts as the subject's grant in two cases:

- It has a link, and its id is the one that the link's entity and the subject give.
- It has no link, the subject is its holder, and its id has the form of such an id.

An entity that also has another holder is never the subject's alone.
"""
# ruff: noqa: S608 - names in statements are constants

from __future__ import annotations

from collections.abc import Iterable, Iterator, Set

from ringward.model.erasure import SubjectGrants
from ringward.model.tuples import EntityRef, RelationTuple, grant_id, id_batches, is_grant_id
from ringward.model.turns import give_way
from ringward.storage.history.scans import Sql, SqlRunner, windows
from ringward.storage.tables import TUPLES

_TABLES = ("schedule", "tuples", "history")  # in the order in which a relationship moves, so that a scan misses none


async def find_grants(
    runner: SqlRunner, tenant: str, subject: EntityRef, *, types: Set[str], relations: Set[str]
) -> SubjectGrants:
    """See ``HistoryStore.grants_of``."""
    held: dict[EntityRef, str] = {}
    linked: dict[EntityRef, str] = {}
    condition = "AND (subject_type IN ({0}) OR (entity_type IN ({0}) AND subject_type = {{0}} AND subject_id = {{1}}))"
    condition = condition.format(_placeholders(2, len(types)))
    for table in _TABLES:
        select = f"SELECT {', '.join(TUPLES.columns)} FROM ringward.{table} WHERE"
        async for window, _ in windows(runner, table, tenant):
            rows = await runner.fetch(window.then(condition, *subject, *types).after(select))
            for row in map(RelationTuple._make, rows):
                await give_way()
                if row.subject_entity == subject and is_grant_id(row.entity_id):
                    held[row.entity] = max(row.subject_relation, held.get(row.entity, ""))
                for relation in relations:
                    if row.subject_id == grant_id(RelationTuple(*row.entity, row.relation, *subject, relation)):
                        linked[row.subject_entity] = relation

    of_tenant = Sql("tenant = $1", (tenant,))
    with_other_ids = await _occurring(runner, "subject", held.keys() - linked.keys(), of_tenant)
    found = {grant: max(held.get(grant, ""), linked.get(grant, "")) for grant in {*held, *linked} - with_other_ids}
    of_others = of_tenant.then("AND subject_id <> '' AND NOT (subject_type = {0} AND subject_id = {1})", *subject)
    shared = await _occurring(runner, "entity", found, of_others)
    return SubjectGrants({grant: found[grant] for grant in found.keys() - shared}, shared & linked.keys())


def naming(side: str, entities: Iterable[EntityRef], where: Sql) -> Iterator[Sql]:
    """Yield conditions that together narrow ``where`` to the rows with one of some entities on a side."""
    for type_, ids in id_batches(entities):
        yield where.then(f"AND {side}_type = {{0}} AND {side}_id IN ({_placeholders(1, len(ids))})", type_, *ids)


def of_types(sides: Iterable[str], types: Set[str], *, after: int) -> str:
    """Return ``OR`` clauses for the rows with some types, which are the arguments that follow ``after`` others."""
    return "".join(f" OR {side}_type IN ({_placeholders(after, len(types))})" for side in sides if types)


async def _occurring(runner: SqlRunner, side: str, entities: Iterable[EntityRef], where: Sql) -> set[EntityRef]:
    """Return those of some entities that are on a side of a matching relationship, stored or not."""
    found: set[EntityRef] = set()
    for condition in naming(side, entities, where):
        for table in _TABLES:
            query = condition.after(f"SELECT {side}_type, {side}_id FROM ringward.{table} WHERE")
            found.update(map(EntityRef._make, await runner.fetch(query)))
    return found


def _placeholders(first: int, count: int) -> str:
    return ", ".join(f"{{{place}}}" for place in range(first, first + count))
