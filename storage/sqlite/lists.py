"""Reads lists of ids from the indexes, many runs by one statement (see ``storage/lists.py``)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import lru_cache

from ringward.model.attributes import AttributeKind, AttributeValue
from ringward.model.snapshot import Snapshot
from ringward.storage.encoding import encode_value
from ringward.storage.lists import ListStatements, Merge, RunQuery, SortedRun
from ringward.storage.reads import (
    IdRange,
    Listing,
)
from ringward.storage.sqlite.layout import CREATED
from ringward.storage.sqlite.reader import STATEMENT_COST, CommitRange, Execute, Reader, at_time, run_in_slices

_TRUE_KIND, _TRUE_VALUE = encode_value(AttributeValue(AttributeKind.BOOLEAN, True))

# Parameters of every run: ?1 tenant, ?2 the commit, ?3 how many ids at most, ?4 to ?7 what the runs of a statement
# share; then for each run its key and the id to continue after. A row is the place of its run, an id, and whether the
# id belongs to the list.
_FIRST_OF_RUN = 8
_VISIBLE = f"{CREATED} <= ?2 AND expired > ?2"
_HELD_BY = f"""
SELECT {{run}}, entity_id, 1 FROM tuples INDEXED BY tuples_by_subject
WHERE tenant = ?1 AND subject_type = ?4 AND subject_relation = ?5 AND entity_type = ?6 AND relation = ?7
  AND subject_id = {{key}} AND entity_id > {{beyond}} AND {_VISIBLE}
ORDER BY entity_id LIMIT ?3
"""  # noqa: S608 - names are constants
_HOLDERS = f"""
SELECT {{run}}, subject_id, 1 FROM tuples INDEXED BY tuples_by_entity
WHERE tenant = ?1 AND entity_type = ?4 AND relation = ?5 AND subject_type = ?6 AND subject_relation = ?7
  AND entity_id = {{key}} AND subject_id > {{beyond}} AND {_VISIBLE}
ORDER BY subject_id LIMIT ?3
"""  # noqa: S608 - names are constants
_WITH_ATTRIBUTE = f"""
SELECT {{run}}, entity_id, 1 FROM attributes INDEXED BY attributes_by_name
WHERE tenant = ?1 AND entity_type = ?4 AND name = {{key}} AND entity_id > {{beyond}} AND {_VISIBLE}
ORDER BY entity_id LIMIT ?3
"""  # noqa: S608 - names are constants
_WITH_TRUE = _WITH_ATTRIBUTE.replace(", 1 FROM", f", kind = {_TRUE_KIND} AND value = '{_TRUE_VALUE}' FROM")
_WITH_SEVERAL = f"""
SELECT {{run}}, entity_id, sum(relation = ?4 AND subject_type = ?5 AND subject_relation = ?6) > 1
FROM tuples INDEXED BY tuples_by_entity
WHERE tenant = ?1 AND entity_type = {{key}} AND entity_id > {{beyond}} AND {_VISIBLE}
GROUP BY entity_id ORDER BY entity_id LIMIT ?3
"""  # noqa: S608 - names are constants

# An id may have many rows, so each step leaps to the next id that has a visible row.
_LEAPING = f"""
SELECT {{{{run}}}}, id, 1 FROM (
  WITH RECURSIVE leap(id) AS (
    SELECT {{{{beyond}}}}
    UNION ALL
    SELECT (
      SELECT {{column}} FROM {{table}} INDEXED BY {{index}}
      WHERE tenant = ?1 AND {{where}} AND {{column}} > leap.id AND {_VISIBLE}
      ORDER BY {{column}} LIMIT 1
    ) FROM leap WHERE leap.id IS NOT NULL
    LIMIT ?3 + 1
  )
  SELECT leap.id FROM leap WHERE leap.id IS NOT NULL LIMIT -1 OFFSET 1
)
""".replace("(id >> 24)", "({table}.id >> 24)")  # noqa: S608 - names are constants
_ENTITIES = _LEAPING.format(column="entity_id", table="tuples", index="tuples_by_entity", where="entity_type = {key}")
_OWNERS = _LEAPING.format(
    column="entity_id", table="attributes", index="attributes_by_entity", where="entity_type = {key}"
)
_SUBJECTS = _LEAPING.format(
    column="subject_id", table="tuples", index="tuples_by_subject", where="subject_type = {key}"
)
_SUBJECTS_OF_RELATION = _SUBJECTS.replace("subject_type = {key}", "subject_type = {key} AND subject_relation = ?4")

_RUNS_PER_STATEMENT = 64


_STATEMENTS = ListStatements(
    entities_holding=_HELD_BY,
    subjects_held=_HOLDERS,
    with_attribute=_WITH_ATTRIBUTE,
    with_true=_WITH_TRUE,
    entities_in_tuples=_ENTITIES,
    entities_in_attributes=_OWNERS,
    subjects_in_tuples=_SUBJECTS,
    known_subjects=_SUBJECTS_OF_RELATION,
    with_several=_WITH_SEVERAL,
)


class SqliteListReader:
    """Reads lists of ids."""

    def __init__(self, reader: Reader, commit_range: CommitRange) -> None:
        self._reader = reader
        self._commit_range = commit_range

    async def list_ids(
        self, tenant: str, snapshot: Snapshot, listings: Sequence[Listing], *, beyond: str, about: int
    ) -> list[IdRange]:
        """See SnapshotReader.

        Raises what ``CommitRange.number_of`` and ``Reader`` raise.
        """
        number = self._commit_range.number_of(snapshot)
        ranges: list[IdRange] = []

        def steps_of(execute: Execute) -> Iterator[int]:
            execute = at_time(execute, snapshot)
            for listing in listings:
                yield from _steps(execute, (tenant, number), listing, beyond=beyond, about=about, ranges=ranges)

        await run_in_slices(self._reader, self._commit_range, number, steps_of)
        return ranges


def _steps(
    execute: Execute, scope: tuple[str, int], listing: Listing, *, beyond: str, about: int, ranges: list[IdRange]
) -> Iterator[int]:
    """Add the ids of a list to ``ranges``; yield the cost of each statement, in rows."""
    merge = Merge(_STATEMENTS.runs_of(listing, beyond), about, max_portion=about + 1)
    while merge.pending:
        for runs in _statements(merge.pending):
            query = runs[0].query
            own = [part for run in runs for part in (run.key, run.last)]
            statement = _statement_of(query.statement, len(runs))
            rows = execute(statement, (*scope, merge.portion, *query.shared, *own)).fetchall()
            places, ids, counts = zip(*rows, strict=True) if rows else ((), (), ())
            merge.add(runs, places, ids, counts)
            yield STATEMENT_COST + 2 * len(runs) + len(rows)
        merge.end_round()
    ranges.append(merge.result())


def _statements(runs: Sequence[SortedRun[RunQuery]]) -> Iterator[Sequence[SortedRun[RunQuery]]]:
    """Yield groups of consecutive runs that share a query, each small enough for one statement."""
    start = 0
    for end in range(1, len(runs) + 1):
        if end == len(runs) or end - start == _RUNS_PER_STATEMENT or runs[end].query is not runs[start].query:
            yield runs[start:end]
            start = end


@lru_cache(maxsize=1024)
def _statement_of(run_sql: str, runs: int) -> str:
    """Return the statement that reads a number of runs."""
    texts = (
        run_sql.format(
            run=number + 1, key=f"?{_FIRST_OF_RUN + 2 * number}", beyond=f"?{_FIRST_OF_RUN + 2 * number + 1}"
        )
        for number in range(runs)
    )
    return " UNION ALL ".join(f"SELECT * FROM ({text})" for text in texts)  # noqa: S608 - made of constants
