"""Reads entities with all of their relationships, to be kept. Callers at one snapshot share a statement."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby
from operator import itemgetter
from sys import intern

from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.storage.postgres.reading import SnapshotReads
from ringward.storage.postgres.snapshot_query import is_searchable
from ringward.storage.postgres.snapshots import visible
from ringward.storage.reads import Center, Relationships, Surroundings
from ringward.storage.statement_batcher import KeyedStatementBatcher

MOST_RELATIONSHIPS = 50
"""Of an entity that is read as a whole. More are seldom needed together, and take longer to read than to look for."""

MOST_BESIDE = 50
"""Entities in one place that are read together. Where more lie, a caller will hardly ask for all of them."""

_VISIBLE = visible("{at}")
_RELATIONSHIPS = f"""(
  SELECT relation, subject_type, subject_id, subject_relation FROM ringward.tuples
  WHERE tenant = $2 AND entity_type = line.entity_type AND entity_id = line.entity_id AND {_VISIBLE}
  ORDER BY relation, subject_relation, subject_type, subject_id LIMIT {MOST_RELATIONSHIPS + 1}
) AS found"""  # noqa: S608 - names are constants

ENTITIES = f"""
SELECT place, found.* FROM unnest($3::text[], $4::text[]) WITH ORDINALITY AS line (entity_type, entity_id, place)
CROSS JOIN LATERAL {_RELATIONSHIPS}
"""  # noqa: S608 - names are constants

# For each center: the first subject that its relation holds directly; the ids of up to MOST_BESIDE entities that hold
# it, too, none if there are more; and then the relationships of all of them. Each step is one descent into an index.
# OFFSET 0 keeps the planner from inlining the list of ids, which it would then read once for each use. Usersets
# sort last and are left out behind the limit: else tuples_by_subject has the order too, and the tenant may be scanned.
SURROUNDINGS = f"""
SELECT line.place, line.is_beside, line.entity_type, line.entity_id, found.*
FROM unnest($3::text[], $4::text[], $5::text[]) WITH ORDINALITY AS center (type, id, relation, place)
LEFT JOIN LATERAL (
  SELECT subject_type AS type, subject_id AS id, subject_relation AS relation FROM ringward.tuples
  WHERE tenant = $2 AND entity_type = center.type AND entity_id = center.id AND relation = center.relation
    AND {_VISIBLE}
  ORDER BY subject_relation, subject_type, subject_id LIMIT 1
) AS holds ON holds.relation = ''
CROSS JOIN LATERAL (
  SELECT CASE WHEN cardinality(ids) <= {MOST_BESIDE} THEN ids ELSE '{{}}' END AS ids FROM (
    SELECT ARRAY(
      SELECT entity_id FROM ringward.tuples
      WHERE tenant = $2 AND subject_type = holds.type AND subject_id = holds.id AND subject_relation = ''
        AND entity_type = center.type AND relation = center.relation AND {_VISIBLE}
      ORDER BY entity_id LIMIT {MOST_BESIDE + 1}
    ) AS ids OFFSET 0
  ) AS held
) AS beside
CROSS JOIN LATERAL (
  SELECT center.place, true AS is_beside, center.type AS entity_type, unnest(beside.ids) AS entity_id
  UNION ALL SELECT center.place, false, center.type, center.id WHERE center.id <> ALL (beside.ids)
  UNION ALL SELECT center.place, false, holds.type, holds.id
    WHERE holds.type <> center.type OR (holds.id <> center.id AND holds.id <> ALL (beside.ids))
) AS line
CROSS JOIN LATERAL {_RELATIONSHIPS}
"""  # noqa: S608 - names are constants

_ENTITIES_PER_STATEMENT = 500  # some 20 ms of the database
_CENTERS_PER_STATEMENT = 50
_STATEMENTS_AT_ONCE = 1  # with two there are twice as many statements, half as large; one is enough for any node


class WholeEntityReader:
    """Implements ``storage.reads.EntityReader``. Raises as ``SnapshotReads.fetch``."""

    def __init__(self, reads: SnapshotReads) -> None:
        self._reads = reads
        self._entities = KeyedStatementBatcher(
            self._read_entities, at_once=_STATEMENTS_AT_ONCE, most=_ENTITIES_PER_STATEMENT
        )
        self._surroundings = KeyedStatementBatcher(
            self._read_surroundings, at_once=_STATEMENTS_AT_ONCE, most=_CENTERS_PER_STATEMENT
        )

    async def read_entities(
        self, tenant: str, snapshot: Snapshot, entities: Sequence[EntityRef]
    ) -> Sequence[Relationships | None]:
        """See EntityReader."""
        found: list[Relationships | None] = []
        for start in range(0, len(entities), _ENTITIES_PER_STATEMENT):
            some = await self._entities.ask((tenant, snapshot), entities[start : start + _ENTITIES_PER_STATEMENT])
            assert some is not None, "each entity has a limit of its own"
            found += some
        return found

    async def read_surroundings(self, tenant: str, snapshot: Snapshot, center: Center) -> Surroundings:
        """See EntityReader."""
        found = await self._surroundings.ask((tenant, snapshot), [center])
        assert found is not None, "each place has a limit of its own"
        return found[0]

    async def _read_entities(
        self, scope: tuple[str, Snapshot], entities: Sequence[EntityRef]
    ) -> Sequence[Relationships | None]:
        tenant, snapshot = scope
        searchable = [entity if is_searchable(*entity) else EntityRef("", "") for entity in entities]
        columns = map(list, zip(*searchable, strict=True))
        found: list[list[tuple[str, SubjectRef]]] = [[] for _ in entities]
        rows = await self._reads.fetch_of_tenant(snapshot, ENTITIES, tenant, *columns)
        for row in rows:
            found[row[0] - 1].append(_relationship(*row[1:5]))
        return [_unless_wide(one) for one in found]

    async def _read_surroundings(
        self, scope: tuple[str, Snapshot], centers: Sequence[Center]
    ) -> Sequence[Surroundings]:
        tenant, snapshot = scope
        lines = [(*center.entity, center.relation) for center in centers]
        columns = map(list, zip(*(line if is_searchable(*line) else ("", "", "") for line in lines), strict=True))
        found: list[dict[EntityRef, list[tuple[str, SubjectRef]]]] = [{center.entity: []} for center in centers]
        beside: list[dict[str, None]] = [{} for _ in centers]
        rows = await self._reads.fetch_of_tenant(snapshot, SURROUNDINGS, tenant, *columns)
        for (place, is_beside, entity_type, entity_id), of_entity in groupby(rows, itemgetter(0, 1, 2, 3)):
            entity = EntityRef(entity_type, entity_id)
            found[place - 1].setdefault(entity, []).extend([_relationship(*row[4:8]) for row in of_entity])
            if is_beside:
                beside[place - 1][entity_id] = None
        return [_surroundings(*one) for one in zip(centers, found, map(tuple, beside), strict=True)]


def _relationship(relation: str, subject_type: str, subject_id: str, subject_relation: str) -> tuple[str, SubjectRef]:
    """Names are interned: they are few, and kept for long."""
    return intern(relation), SubjectRef(intern(subject_type), subject_id, intern(subject_relation))


def _surroundings(
    center: Center, entities: dict[EntityRef, list[tuple[str, SubjectRef]]], beside: Sequence[str]
) -> Surroundings:
    held = (subject for relation, subject in entities[center.entity] if relation == center.relation)
    place = next((EntityRef(subject.type, subject.id) for subject in held if not subject.relation), None)
    if place is not None:
        entities.setdefault(place, [])  # it may have no relationships
    return Surroundings(place, beside, {entity: _unless_wide(one) for entity, one in entities.items()})


def _unless_wide(relationships: list[tuple[str, SubjectRef]]) -> Relationships | None:
    return relationships if len(relationships) <= MOST_RELATIONSHIPS else None
