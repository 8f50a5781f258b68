"""Reads lists of ids from the indexes (see ``storage/lists.py``), for many callers by one statement.

The runs of all lists that are wanted at the same time are read together, by one statement for each kind of run. A
statement returns a bounded number of ids, packed into arrays: a row for each id costs server and driver five times as
much.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate, groupby
from operator import attrgetter
from typing import NamedTuple

from ringward.model.attributes import AttributeKind, AttributeValue
from ringward.model.snapshot import Snapshot
from ringward.storage.encoding import encode_value
from ringward.storage.lists import ListStatements, Merge, RunQuery, SortedRun
from ringward.storage.postgres.read.reading import SnapshotReads
from ringward.storage.postgres.read.snapshot_query import NO_ROWS, is_searchable
from ringward.storage.postgres.snapshots import visible
from ringward.storage.reads import (
    IdRange,
    Listing,
)
from ringward.storage.statement_batcher import KeyedStatementBatcher
from ringward.storage.tables import COSTLY_SORT

_TRUE_KIND, _TRUE_VALUE = encode_value(AttributeValue(AttributeKind.BOOLEAN, True))

# A *line* is the runs of one list that share a query (``_ListLine``). Parameters: $2 the tenant, $3 the key of each
# run, $4 the id that each run continues after, or null for that of its line. From $5 on, for each line: its first and
# last run, the most ids of a run, the id to continue after, and the values that its runs share (a to d). Each run is
# one descent into an index: its LIMIT is a column, so the planner can't join it in another way.
_VISIBLE = visible("{at}")
_LINES = """
SELECT found.* FROM unnest(
  $5::int4[], $6::int4[], $7::int4[], $8::text[], $9::text[], $10::text[], $11::text[], $12::text[]
) WITH ORDINALITY AS line (first, last, most, beyond, a, b, c, d, place)
CROSS JOIN LATERAL (
  SELECT line.place, array_agg(run.place::int4) AS places, array_agg(found.id) AS ids, {counts} AS counts
  FROM unnest(($3::text[])[first : last], ($4::text[])[first : last]) WITH ORDINALITY AS run (key, beyond, place)
  CROSS JOIN LATERAL ({run}) AS found
) AS found
"""
_BEYOND = "coalesce(run.beyond, line.beyond)"
_HELD_BY = f"""
SELECT entity_id AS id FROM ringward.tuples
WHERE tenant = $2 AND subject_type = line.a AND subject_id = run.key AND subject_relation = line.b
  AND entity_type = line.c AND relation = line.d AND entity_id > {_BEYOND} AND {_VISIBLE}
ORDER BY entity_id LIMIT line.most
"""  # noqa: S608 - names are constants
# Sorted as tuples_by_entity is. If sorted by id alone, a planner without statistics scans all subjects of the type in
# tuples_by_subject. The outer SELECT removes what follows the last subject of the list.
_HOLDERS = f"""
SELECT subject_id AS id FROM (
  SELECT subject_relation, subject_type, subject_id FROM ringward.tuples
  WHERE tenant = $2 AND entity_type = line.a AND entity_id = run.key AND relation = line.b
    AND (subject_relation, subject_type, subject_id) > (line.d, line.c, {_BEYOND}) AND {_VISIBLE}
  ORDER BY subject_relation, subject_type, subject_id LIMIT line.most
) AS following
WHERE subject_type = line.c AND subject_relation = line.d
"""  # noqa: S608 - names are constants
_WITH_ATTRIBUTE = f"""
SELECT entity_id AS id, kind, value FROM ringward.attributes
WHERE tenant = $2 AND entity_type = line.a AND name = run.key AND entity_id > {_BEYOND} AND {_VISIBLE}
ORDER BY entity_id LIMIT line.most
"""  # noqa: S608 - names are constants
_IS_TRUE = f"array_agg(line.b = '' OR (found.kind = {_TRUE_KIND} AND found.value = '{_TRUE_VALUE}'))"
# The conditions on the relation are not in WHERE, so that only the index by entity serves.
_WITH_SEVERAL = f"""
SELECT entity_id AS id,
  count(*) FILTER (WHERE relation = line.a AND subject_type = line.b AND subject_relation = line.c) AS subjects
FROM ringward.tuples WHERE tenant = $2 AND entity_type = run.key AND entity_id > {_BEYOND} AND {_VISIBLE}
GROUP BY entity_id ORDER BY entity_id LIMIT line.most
"""  # noqa: S608 - names are constants

# An id may have many rows, so each step leaps to the next id that has a visible row.
_LEAPING = f"""
WITH RECURSIVE leap (id) AS (
  SELECT {_BEYOND} COLLATE "C"
  UNION ALL
  SELECT (
    SELECT {{column}} FROM ringward.{{table}} {COSTLY_SORT}
    WHERE tenant = $2 AND {{where}} AND {{column}} > leap.id AND {_VISIBLE}
    ORDER BY {{column}} LIMIT 1
  ) FROM leap WHERE leap.id IS NOT NULL
)
SELECT id FROM leap WHERE id IS NOT NULL LIMIT line.most OFFSET 1
"""  # noqa: S608 - names are constants


def _lines(run: str, *, counts: str = "NULL::boolean[]") -> str:
    return _LINES.replace("{run}", run).replace("{counts}", counts)


def _leaping(column: str, table: str, where: str) -> str:
    return _lines(_LEAPING.replace("{column}", column).replace("{table}", table).replace("{where}", where))


HELD_BY = _lines(_HELD_BY)
HOLDERS = _lines(_HOLDERS)
WITH_ATTRIBUTE = _lines(_WITH_ATTRIBUTE, counts=_IS_TRUE)
ENTITIES = _leaping("entity_id", "tuples", "entity_type = run.key")
OWNERS = _leaping("entity_id", "attributes", "entity_type = run.key")
SUBJECTS = _leaping("subject_id", "tuples", "subject_type = run.key")
SUBJECTS_OF_RELATION = _leaping("subject_id", "tuples", "subject_type = run.key AND subject_relation = line.a")

_MAX_IDS = 2000  # of one caller in a statement; the driver and the merge take under half a millisecond for these
_MAX_IDS_PER_BATCH = 16_000  # of all callers in a statement; it rarely returns half as many
_MIN_PORTION = 8
_STATEMENTS_AT_ONCE = 2


_STATEMENTS = ListStatements(
    entities_holding=HELD_BY,
    subjects_held=HOLDERS,
    with_attribute=WITH_ATTRIBUTE,
    with_true=WITH_ATTRIBUTE,
    entities_in_tuples=ENTITIES,
    entities_in_attributes=OWNERS,
    subjects_in_tuples=SUBJECTS,
    known_subjects=SUBJECTS_OF_RELATION,
    with_several=_lines(_WITH_SEVERAL, counts="array_agg(found.subjects > 1)"),
)


class _ListLine(NamedTuple):
    """The runs of one query that are read for one list, at most ``portion`` ids of each."""

    merge: Merge[RunQuery]
    query: RunQuery
    runs: Sequence[SortedRun[RunQuery]]
    portion: int
    beyond: str

    @property
    def statement(self) -> str:
        return self.query.statement

    @property
    def max_ids(self) -> int:
        """How many ids it returns at most."""
        return self.portion * len(self.runs)


class _LineRows(NamedTuple):
    """What was read for a line, as ``Merge.add`` takes it."""

    places: Sequence[int] = ()
    ids: Sequence[str] = ()
    counts: Sequence[bool] | None = None


class PostgresListReader:
    """Reads lists of ids."""

    def __init__(self, reads: SnapshotReads) -> None:
        self._reads = reads
        self._batcher = KeyedStatementBatcher(
            self._read, at_once=_STATEMENTS_AT_ONCE, max_size=_MAX_IDS_PER_BATCH, size_of=_size_of
        )

    async def list_ids(
        self, tenant: str, snapshot: Snapshot, listings: Sequence[Listing], *, beyond: str, about: int
    ) -> list[IdRange]:
        """See SnapshotReader.

        Concurrent lists at the same snapshot are read together. Raises as ``SnapshotReads.fetch``.
        """
        # Text that can't be stored fails the statement, so it must not join the batch of other callers.
        ask = self._batcher.ask if is_searchable(beyond) else self._read
        runs = [_runs_of(listing, beyond) for listing in listings]
        # The first round shares one statement's ids among all runs, since most lists need no second statement.
        first = max(_MIN_PORTION, _MAX_IDS // max(1, sum(map(len, runs))))
        merges = [Merge(of_listing, about, max_portion=_MAX_IDS, first=first) for of_listing in runs]
        # There is nothing to read, but the snapshot must still be validated.
        if not any(merge.pending for merge in merges):
            await self._reads.fetch(snapshot, NO_ROWS)
        while unfinished := [merge for merge in merges if merge.pending]:
            for lines in _statements(line for merge in unfinished for line in _lines_of(merge, beyond)):
                answers = await ask((tenant, snapshot, lines[0].statement), lines)
                for line, found in zip(lines, answers or (), strict=True):
                    line.merge.add(line.runs, *found)
            for merge in unfinished:
                merge.end_round()
        return [merge.result() for merge in merges]

    async def _read(self, scope: tuple[str, Snapshot, str], lines: Sequence[_ListLine]) -> list[_LineRows]:
        tenant, snapshot, statement = scope
        runs = [(run.key, None if run.last == line.beyond else run.last) for line in lines for run in line.runs]
        keys, lasts = zip(*runs, strict=True)
        # No run has advanced yet, so the array can be empty: each run then starts at its line's ``beyond``.
        if lasts.count(None) == len(lasts):
            lasts = ()
        ends = list(accumulate(len(line.runs) for line in lines))
        starts = [end - len(line.runs) + 1 for end, line in zip(ends, lines, strict=True)]
        columns = zip(*((line.portion, line.beyond, *line.query.shared) for line in lines), strict=True)
        found = [_LineRows()] * len(lines)
        for row in await self._reads.fetch_at_time(snapshot, statement, tenant, keys, lasts, starts, ends, *columns):
            if row["ids"]:
                found[row["place"] - 1] = _LineRows(row["places"], row["ids"], row["counts"])
        return found


def _size_of(lines: Sequence[_ListLine]) -> int:
    return sum(line.max_ids for line in lines)


def _lines_of(merge: Merge[RunQuery], beyond: str) -> Iterator[_ListLine]:
    for query, runs in groupby(merge.pending, key=attrgetter("query")):
        yield _ListLine(merge, query, list(runs), merge.portion, beyond)


def _statements(lines: Iterable[_ListLine]) -> Iterator[Sequence[_ListLine]]:
    """Group lines so that one statement can read each group: lines of one statement, with a bounded number of ids."""
    by_statement = attrgetter("statement")
    for _, alike in groupby(sorted(lines, key=by_statement), key=by_statement):
        together: list[_ListLine] = []
        room = _MAX_IDS
        for line in alike:
            runs = line.runs
            while runs:
                if room < line.portion and together:
                    yield together
                    together = []
                    room = _MAX_IDS
                fitting = max(1, room // line.portion)
                part = line._replace(runs=runs[:fitting])
                together.append(part)
                room -= part.max_ids
                runs = runs[fitting:]
        yield together


def _runs_of(listing: Listing, beyond: str) -> list[SortedRun[RunQuery]]:
    """Return the runs of a list, without those whose names can't be stored."""
    runs = _STATEMENTS.runs_of(listing, beyond)
    if not runs or is_searchable(*runs[0].query.shared, *(run.key for run in runs)):
        return runs
    return [run for run in runs if is_searchable(run.key, *run.query.shared)]
