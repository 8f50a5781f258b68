"""Reads facts about entities, for all callers at one snapshot by one statement.

A statement is a UNION ALL with one SELECT for each kind of fact. Each SELECT expands the reads into *lines*, one for
each wanted name: a read of ``doc:1`` that wants ``owner`` and ``viewer`` makes two. Each line is one index lookup.

Three things make the planner choose that plan, with and without statistics. ``OFFSET`` and ``LIMIT`` prevent it from
turning the lines into a join. The name is compared with a column of the line, not by ``= ANY(names)``, which it would
check row by row for an entity with many tuples. And subjects are read in the order of the one index that leads to all
of them.

So there are at most 32 statements, whatever is wanted, and the cost of a line depends only on what it finds.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache, partial
from operator import itemgetter

import asyncpg

from ringward.model.attributes import AttributeValue
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import SubjectRef
from ringward.storage.encoding import decode_value
from ringward.storage.postgres.read.reading import SnapshotReads
from ringward.storage.postgres.read.snapshot_query import NO_ROWS, is_searchable
from ringward.storage.postgres.snapshots import visible, visible_version
from ringward.storage.reads import FIRST_SUBJECTS, EntityRead, Facts, Wanted
from ringward.storage.statement_batcher import KeyedStatementBatcher

# The kinds of facts. The code calls them *sorts*; the column ``kind`` is the type of an attribute's value.
_MEMBERSHIP, _USERSET, _SUBJECT, _ATTRIBUTE = range(4)
_LISTED = {_USERSET, _SUBJECT}

MAX_ROWS = 2000  # what the driver decodes in two or three milliseconds, all at once

# Parameters: $2 the tenant, $3 and $4 the entity type and id of each read, $5 the names of all selections in one array.
# From $6 on there is an array for each kind of fact, with the index in $5 at which each read's names of that kind
# begin, and one more with the index after its last name. The types, ids and relations of the subjects follow.
_FIRST_BOUND = 6
_LINES = """(
  SELECT place::int4, {columns}, unnest(($5::text[])[since : until - 1]) AS name
  FROM unnest({arrays}) WITH ORDINALITY AS reads ({columns}, since, until, place) OFFSET 0
) AS line"""
_OF_ENTITY = "tenant = $2 AND entity_type = line.entity_type AND entity_id = line.entity_id"
_OF_RELATION = f"{_OF_ENTITY} AND relation = line.name"
_VISIBLE = visible("{at}")
_VERSION = visible_version("{at}")
_IS_SUBJECT = " AND ".join(f"{part} = line.{part}" for part in ("subject_relation", "subject_type", "subject_id"))
_ENTITY = {"entity_type": "$3::text[]", "entity_id": "$4::text[]"}
_SUBJECTS = f"""
SELECT {{sort}} AS sort, place, name, found.* FROM {{lines}} CROSS JOIN LATERAL (
  SELECT subject_relation AS first, subject_type AS second, subject_id AS third FROM ringward.tuples
  WHERE {_OF_RELATION} {{bound}} AND {_VISIBLE}
  ORDER BY subject_relation, subject_type, subject_id LIMIT {{most}}
) AS found"""  # noqa: S608 - names are constants
_PARTS = (
    f"""
SELECT {{sort}} AS sort, place, name, '' AS first, '' AS second, '' AS third FROM {{lines}} CROSS JOIN LATERAL (
  SELECT FROM ringward.tuples
  WHERE {_OF_RELATION} AND {_IS_SUBJECT} AND {_VERSION}
) AS found""",  # noqa: S608 - names are constants
    _SUBJECTS.replace("{bound}", "AND subject_relation > ''"),
    _SUBJECTS.replace("{bound}", ""),
    f"""
SELECT {{sort}} AS sort, place, name, kind::text AS first, value AS second, '' AS third
FROM {{lines}} CROSS JOIN LATERAL (
  SELECT kind, value FROM ringward.attributes WHERE {_OF_ENTITY} AND name = line.name AND {_VERSION}
) AS found""",  # noqa: S608 - names are constants
)

MORE_SUBJECTS = f"""
SELECT subject_type, subject_id, subject_relation FROM ringward.tuples
WHERE tenant = $2 AND entity_type = $3 AND entity_id = $4 AND relation = $5
  AND (subject_relation, subject_type, subject_id) > ($6, $7, $8) AND {_VISIBLE}
ORDER BY subject_relation, subject_type, subject_id LIMIT $9
"""  # noqa: S608 - names are constants
"""The subjects of a relation that follow one of them."""

_BEFORE_ALL = ("", "", "")
_BEFORE_USERSETS = ("\x01", "", "")  # nothing that can be stored lies between the empty relation and this

READS_PER_STATEMENT = 500  # some 20 ms of the database
_STATEMENTS_AT_ONCE = 1  # with two there are twice as many statements, half as large; one is enough for any node

NOTHING = Facts(frozenset(), {}, {}, {})
_NOTHING_WANTED = Wanted()

_PartialFacts = tuple[set[str], dict[str, list[SubjectRef]], dict[str, list[SubjectRef]], dict[str, AttributeValue]]


class PostgresEntityReader:
    """Reads facts about entities."""

    def __init__(self, reads: SnapshotReads) -> None:
        self._reads = reads
        self._batcher = KeyedStatementBatcher(
            self._answer_at_once, at_once=_STATEMENTS_AT_ONCE, max_size=READS_PER_STATEMENT
        )

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        """Return the facts for each read, in the same order.

        Text that cannot be stored finds nothing, and does not make the statement fail for the other reads. Raises as
        ``SnapshotReads.fetch``.
        """
        facts = None
        if len(reads) < READS_PER_STATEMENT:
            facts = await self._batcher.ask((tenant, snapshot), reads)
        # The reads, or the batch that they joined, were too large for one statement: read them alone, in parts.
        return facts if facts is not None else await self._answer(tenant, snapshot, reads)

    async def _answer(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> list[Facts]:
        """Return the facts for any number of reads, by statements of limited size."""
        facts: list[Facts] = []
        for start in range(0, len(reads), READS_PER_STATEMENT):
            facts += await self._answer_some(tenant, snapshot, reads[start : start + READS_PER_STATEMENT])
        return facts

    async def _answer_some(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> Sequence[Facts]:
        """Return facts; if there are too many for one statement, read half of them at a time, down to a single read."""
        facts = await self._answer_at_once((tenant, snapshot), reads)
        if facts is not None:
            return facts
        if len(reads) == 1:
            return [await self._answer_wide(tenant, snapshot, reads[0])]
        half = len(reads) // 2
        first = await self._answer_some(tenant, snapshot, reads[:half])
        return [*first, *await self._answer_some(tenant, snapshot, reads[half:])]

    async def _answer_at_once(self, scope: tuple[str, Snapshot], reads: Sequence[EntityRead]) -> Sequence[Facts] | None:
        """Return facts by one statement; None if there are too many."""
        tenant, snapshot = scope
        sorts, arguments = _arguments_of(reads)
        if sorts:
            is_partial = all(one.is_partial for one in {read.wanted for read in reads} if one.usersets or one.subjects)
            statement = statement_of(sorts, FIRST_SUBJECTS if is_partial else MAX_ROWS)
            rows = await self._reads.fetch_at_time(snapshot, statement, tenant, *arguments)
        else:
            # No facts are wanted, but the snapshot must still be validated.
            rows = await self._reads.fetch(snapshot, statement_of(sorts))
        # The statement's LIMIT may have cut off subjects.
        if len(rows) >= MAX_ROWS and not _LISTED.isdisjoint(sorts):
            return None
        return _facts_in(rows, len(reads))

    async def _answer_wide(self, tenant: str, snapshot: Snapshot, read: EntityRead) -> Facts:
        """Return the facts of an entity with very many subjects, by several statements."""
        wanted = read.wanted
        narrow = Wanted(memberships=wanted.memberships, attributes=wanted.attributes)
        (facts,) = await self._answer_some(tenant, snapshot, [read._replace(wanted=narrow)])
        all_of = partial(self._all_subjects, tenant, snapshot, read)
        usersets = {name: found for name in wanted.usersets if (found := await all_of(name, _BEFORE_USERSETS))}
        subjects = {name: found for name in wanted.subjects if (found := await all_of(name, _BEFORE_ALL))}
        return facts._replace(usersets=usersets, subjects=subjects)

    async def _all_subjects(
        self, tenant: str, snapshot: Snapshot, read: EntityRead, relation: str, after: tuple[str, str, str]
    ) -> list[SubjectRef]:
        found: list[SubjectRef] = []
        scope = (tenant, read.entity_type, read.entity_id, relation)
        while True:
            rows = await self._reads.fetch_at_time(snapshot, MORE_SUBJECTS, *scope, *after, MAX_ROWS)
            found += [SubjectRef(row[0], row[1], row[2]) for row in rows]
            if len(rows) < MAX_ROWS:
                return found
            after = _place_in_order(found[-1])


@lru_cache(maxsize=32)
def statement_of(sorts: tuple[int, ...], max_subjects: int = MAX_ROWS) -> str:
    """Return the statement that reads some kinds of facts.

    Args:
        sorts: The kinds of facts.
        max_subjects: The most subjects to read of each relation.
    """
    if not sorts:
        return NO_ROWS
    subject = _FIRST_BOUND + len(sorts) + 1
    subjects = {f"subject_{part}": f"${subject + n}::text[]" for n, part in enumerate(("type", "id", "relation"))}
    parts = []
    for bound, sort in enumerate(sorts, _FIRST_BOUND):
        columns = {**_ENTITY, **subjects} if sort == _MEMBERSHIP else _ENTITY
        arrays = ", ".join([*columns.values(), f"${bound}::int4[]", f"${bound + 1}::int4[]"])
        lines = _LINES.replace("{columns}", ", ".join(columns)).replace("{arrays}", arrays)
        parts.append(_PARTS[sort].replace("{sort}", str(sort)).replace("{lines}", lines))
    limit = f" LIMIT {MAX_ROWS}" if not _LISTED.isdisjoint(sorts) else ""
    return " UNION ALL ".join(parts).replace("{most}", str(max_subjects)) + limit


def _arguments_of(reads: Sequence[EntityRead]) -> tuple[tuple[int, ...], tuple[Sequence[object], ...]]:
    """Return the kinds of facts wanted, and the arguments of the statement from $3 on."""
    kinds = {read.wanted for read in reads}
    kinds.add(_NOTHING_WANTED)
    sorts = tuple(sort for sort in range(4) if any(_names(wanted)[sort] for wanted in kinds))
    names: list[str] = []
    bounds_of: dict[Wanted, tuple[int, ...]] = {}
    for wanted in kinds:
        bounds = [len(names) + 1]
        for sort in sorts:
            names += _names(wanted)[sort]
            bounds.append(len(names) + 1)
        bounds_of[wanted] = tuple(bounds)
    lines = []
    for entity_type, entity_id, subject, wanted in reads:
        if is_searchable(entity_type, entity_id, *subject):
            lines.append((entity_type, entity_id, *bounds_of[wanted], *subject))
        else:
            # Text that can't be stored would fail the statement. This line wants nothing, and keeps the read's place.
            lines.append(("", "", *bounds_of[_NOTHING_WANTED], "", "", ""))
    columns = tuple(zip(*lines, strict=True))
    if _MEMBERSHIP not in sorts:
        columns = columns[:-3]
    return sorts, (*columns[:2], names, *columns[2:])


def _names(wanted: Wanted) -> tuple[tuple[str, ...], ...]:
    return (wanted.memberships, wanted.usersets, wanted.subjects, wanted.attributes)


def _facts_in(rows: Sequence[asyncpg.Record], count: int) -> Sequence[Facts]:
    """Return the facts for each of ``count`` reads, from the rows of the statement."""
    partial_facts: dict[int, _PartialFacts] = {}
    several: list[list[SubjectRef]] = []
    for row in rows:
        sort, place, name, first, second, third, *_ = row
        if (found := partial_facts.get(place)) is None:
            found = partial_facts[place] = (set(), {}, {}, {})
        if sort == _MEMBERSHIP:
            found[0].add(name)
        elif sort == _ATTRIBUTE:
            found[3][name] = decode_value(int(first), second)
        else:
            by_relation = found[1] if sort == _USERSET else found[2]
            subject = SubjectRef(second, third, first)
            if (subjects := by_relation.get(name)) is None:
                by_relation[name] = [subject]
            else:
                if len(subjects) == 1:
                    several.append(subjects)
                subjects.append(subject)
    # The subjects are usually sorted already, but that depends on the plan.
    for subjects in several:
        subjects.sort(key=_place_in_order)
    return [Facts._make(partial_facts[place]) if place in partial_facts else NOTHING for place in range(1, count + 1)]


_place_in_order = itemgetter(2, 0, 1)
