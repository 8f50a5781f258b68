"""Reads facts about entities, by one statement for each entity.

A statement is a UNION ALL with one SELECT for each fact wanted, and each SELECT is one descent into an index. Running a
statement costs more than a descent, so for seven facts this takes two thirds of the time of seven statements.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ringward.model.attributes import AttributeValue
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import SubjectRef
from ringward.storage.encoding import decode_value
from ringward.storage.reads import FIRST_SUBJECTS, EntityRead, Facts, Wanted
from ringward.storage.sqlite.layout import CREATED
from ringward.storage.sqlite.reader import STATEMENT_COST, CommitRange, Execute, Reader, Row, at_time, run_in_slices

# The kinds of facts, which the code calls *sorts*. Each row starts with one, and the name of the relation or attribute.
_MEMBERSHIP, _USERSET, _SUBJECT, _ATTRIBUTE = range(4)

# Parameters of every part: ?1 tenant, ?2 ?3 the entity, ?4 ?5 ?6 the subject (type, id, relation), ?7 the commit, ?8
# how many subjects at most. The names follow.
_FIRST_NAME = 9
_OF_RELATION = """
FROM tuples INDEXED BY tuples_by_entity
WHERE tenant = ?1 AND entity_type = ?2 AND entity_id = ?3 AND relation = {name}
"""
_VISIBLE = f"AND {CREATED} <= ?7 AND expired > ?7"
_ALL_SUBJECTS = f"""
SELECT {{sort}}, {{name}}, subject_relation, subject_type, subject_id
{_OF_RELATION} AND {{bound}} {_VISIBLE}
"""
_SUBJECTS = f"""
SELECT * FROM ({_ALL_SUBJECTS} ORDER BY subject_relation, subject_type, subject_id LIMIT ?8)
"""  # noqa: S608 - names are constants
_USERSETS_ONLY = "subject_relation > ''"
_ANY_SUBJECT = "subject_relation >= ''"
_PARTS = (
    f"""
    SELECT {{sort}}, {{name}}, '', '', ''
    {_OF_RELATION} AND subject_type = ?4 AND subject_id = ?5 AND subject_relation = ?6 {_VISIBLE}
    """,
    _SUBJECTS.replace("{bound}", _USERSETS_ONLY),
    _SUBJECTS.replace("{bound}", _ANY_SUBJECT),
    f"""
    SELECT {{sort}}, {{name}}, kind, value, '' FROM attributes INDEXED BY attributes_by_entity
    WHERE tenant = ?1 AND entity_type = ?2 AND entity_id = ?3 AND name = {{name}} {_VISIBLE}
    """,  # noqa: S608 - names are constants
)
_UNLIMITED_PARTS = (
    _PARTS[_MEMBERSHIP],
    _ALL_SUBJECTS.replace("{bound}", _USERSETS_ONLY),
    _ALL_SUBJECTS.replace("{bound}", _ANY_SUBJECT),
    _PARTS[_ATTRIBUTE],
)
"""The same parts without limits of their own, which is a tenth faster; the statement as a whole has one."""

MORE_SUBJECTS = _SUBJECTS.format(
    sort=_SUBJECT, name=f"?{_FIRST_NAME}", bound="(subject_relation, subject_type, subject_id) > (?6, ?4, ?5)"
)
"""The subjects of a relation after one that was already read, which is passed as the subject (?4 to ?6)."""

_MAX_PARTS = 100  # SQLite takes 500
_MAX_SUBJECTS = 500

_FEW = 8  # up to this many reads, as for a chain of folders, are first tried without a transaction
_MAX_CACHED_PARTS = 10_000  # of all cached statements, about 500 bytes each

Prepared = tuple[tuple[str, tuple[str, ...]], ...]
"""Statements, each with the names it asks for."""

NOTHING = Facts(frozenset(), {}, {}, {})


class SqliteEntityReader:
    """Reads facts about entities, and caches the SQL for each selection of facts."""

    def __init__(self, reader: Reader, commit_range: CommitRange) -> None:
        self._reader = reader
        self._commit_range = commit_range
        self._cached_parts = 0
        self._prepared: dict[Wanted, Prepared] = {}  # for ``_steps``
        self._whole: dict[Wanted, tuple[str, tuple[str, ...]]] = {}  # for ``_read_one``

    async def read(self, tenant: str, snapshot: Snapshot, reads: Sequence[EntityRead]) -> list[Facts]:
        """Return the facts for each read, in the same order.

        About 90 reads that find little need no await. Raises what ``CommitRange.number_of`` and ``Reader`` raise.
        """
        number = self._commit_range.number_of(snapshot)
        # The fast path: one statement for each read. If any read has too many facts for that, all are read again below.
        if 0 < len(reads) <= _FEW and not snapshot.time:
            found = [one for read in reads if (one := self._read_one(tenant, number, read)) is not None]
            if len(found) == len(reads):
                self._commit_range.ensure_readable(number)
                return found
        facts: list[Facts] = []

        def steps_of(execute: Execute) -> Iterator[int]:
            return self._steps(at_time(execute, snapshot), tenant=tenant, number=number, reads=reads, facts=facts)

        await run_in_slices(self._reader, self._commit_range, number, steps_of)
        return facts

    def _read_one(self, tenant: str, number: int, read: EntityRead) -> Facts | None:
        """Read one entity by one statement; return None if it has too many facts for that."""
        entity_type, entity_id, subject, wanted = read
        statement, names = self._whole.get(wanted) or self._prepare_whole(wanted)
        if not names:
            return NOTHING
        if len(names) > _MAX_PARTS:
            return None
        max_subjects = FIRST_SUBJECTS if wanted.is_partial else _MAX_SUBJECTS
        scope = (tenant, entity_type, entity_id, *subject, number, max_subjects, *names)
        rows = self._reader.rows(statement, scope)
        if not rows:
            return NOTHING
        # The statement has one limit for all parts, so reaching it may have cut off any of them.
        return _facts_in(rows)[0] if len(rows) < max_subjects else None

    def _steps(
        self, execute: Execute, *, tenant: str, number: int, reads: Sequence[EntityRead], facts: list[Facts]
    ) -> Iterator[int]:
        """Append the result of each read to ``facts``; yield the cost of each statement, in rows."""
        for entity_type, entity_id, subject, wanted in reads:
            rows: list[Row] = []
            max_subjects = FIRST_SUBJECTS if wanted.is_partial else _MAX_SUBJECTS
            for statement, names in self._prepared.get(wanted) or self._prepare(wanted):
                scope = (tenant, entity_type, entity_id, *subject, number, max_subjects)
                rows += execute(statement, scope + names).fetchall()
                yield STATEMENT_COST + len(rows)
            found, cut_short = _facts_in(rows)
            for relation, subjects in cut_short:
                while True:
                    scope = (tenant, entity_type, entity_id, *subjects[-1], number, _MAX_SUBJECTS)
                    rows = execute(MORE_SUBJECTS, (*scope, relation)).fetchall()
                    subjects += [SubjectRef(row[3], row[4], row[2]) for row in rows]
                    yield STATEMENT_COST + len(rows)
                    if len(rows) < _MAX_SUBJECTS:
                        break
            facts.append(found)

    def _prepare_whole(self, wanted: Wanted) -> tuple[str, tuple[str, ...]]:
        """Return one statement for the whole selection, with a limit for all rows together, and the names it takes."""
        sorts, names = _parts_of(wanted)
        self._make_room(len(names))
        self._whole[wanted] = f"{statement_of(sorts, _UNLIMITED_PARTS)} LIMIT ?8", names
        return self._whole[wanted]

    def _prepare(self, wanted: Wanted) -> Prepared:
        """Return the statements for a selection, each with the names it takes: usually one; none for no facts."""
        sorts, names = _parts_of(wanted)
        parts = [slice(start, start + _MAX_PARTS) for start in range(0, len(names), _MAX_PARTS)]
        prepared = tuple((statement_of(sorts[part]), names[part]) for part in parts)
        self._make_room(len(names))
        self._prepared[wanted] = prepared
        return prepared

    def _make_room(self, parts: int) -> None:
        self._cached_parts += parts
        if self._cached_parts > _MAX_CACHED_PARTS:
            self._whole.clear()
            self._prepared.clear()
            self._cached_parts = parts


def statement_of(sorts: Sequence[int], forms: Sequence[str] = _PARTS) -> str:
    """Return the statement with these parts.

    It takes the parameters that all parts share, and then a name for each part.
    """
    places = enumerate(sorts, _FIRST_NAME)
    return "UNION ALL".join(forms[sort].format(sort=sort, name=f"?{place}") for place, sort in places)


def _parts_of(wanted: Wanted) -> tuple[list[int], tuple[str, ...]]:
    """Return the kind of each part, and the name it takes."""
    names = wanted.memberships + wanted.usersets + wanted.subjects + wanted.attributes
    shape = (len(wanted.memberships), len(wanted.usersets), len(wanted.subjects), len(wanted.attributes))
    return [sort for sort, many in enumerate(shape) for _ in range(many)], names


def _facts_in(rows: list[Row]) -> tuple[Facts, list[tuple[str, list[SubjectRef]]]]:
    """Return the facts in some rows, and the lists of subjects that may be truncated, each with its relation."""
    memberships: set[str] = set()
    listed: tuple[dict[str, list[SubjectRef]], ...] = ({}, {})
    attributes: dict[str, AttributeValue] = {}
    if len(rows) > 1:
        rows.sort()  # UNION ALL promises no order; Python's order of strings is that of their UTF-8 bytes
    for sort, name, first, second, third in rows:
        if sort == _MEMBERSHIP:
            memberships.add(name)
        elif sort == _ATTRIBUTE:
            attributes[name] = decode_value(first, second)
        else:
            listed[sort - _USERSET].setdefault(name, []).append(SubjectRef(second, third, first))
    cut_short = []
    if len(rows) >= _MAX_SUBJECTS:
        cut_short = [entry for lists in listed for entry in lists.items() if len(entry[1]) >= _MAX_SUBJECTS]
    usersets, subjects = listed
    return Facts(memberships, usersets, subjects, attributes), cut_short
