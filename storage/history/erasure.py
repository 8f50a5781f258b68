"""Removes what a store still has of a subject after a commit has deleted its data (docs/adr/0024).

Older snapshots still read the subject's deleted rows, so they must be refused once those are removed. The commit that
removes the rows therefore adds a row to ``deletions_of_tenants``, which every read checks. That row acts as a horizon
for this tenant alone: snapshots that see the subject's deletion stay valid. An erasure that removes no rows adds none.
The erasure's entry names the horizon and the shapes of the removed rows, so that a question about the past can cross
the horizon where those rows don't matter (``history/lost_past.py``).

Until then the history still has the subject's entries, and an interrupted erasure may never get there. So an erasure
begins by adding a *mark*, which keeps an undo from restoring them. The mark is a hidden entry whose entity is the
subject, so every release removes it together with the subject's other entries.

A relationship of the subject may stay stored, such as a ban. Its newest entry is hidden instead of removed, or an undo
would take a later change of its times for its creation, and delete it.

The rows and entries of the subject's grants (``grants.py``) count as the subject's own.

On PostgreSQL a live row may hold its own entry, which moves to the table when the row expires. So those entries are
redacted before the table's, and none can slip between the two passes.
"""
# ruff: noqa: S608 - names in statements are constants

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import AsyncIterator, Iterator, Sequence
from typing import Any

from ringward.model.erasure import Erasure, ErasureTrace, PastErasure, RowShape, is_distinctive
from ringward.model.history import RENAME_CALLER, Author, ItemKind
from ringward.model.tuples import EntityRef
from ringward.model.turns import give_way
from ringward.storage.history.entries import HIDE, IS_HIDDEN, KIND, time_in, time_of
from ringward.storage.history.grants import naming, of_types
from ringward.storage.history.retention import IS_MARK, removable_rows
from ringward.storage.history.scans import Sql, SqlRunner, Windows, windows
from ringward.storage.tables import TUPLES

# With DISTINCT in the same SELECT, SQLite would read all of the tenant's entries, in the order of the index by entity.
MARKS = f"""
SELECT DISTINCT entity_type, entity_id FROM (
    SELECT entity_type, entity_id FROM ringward.history WHERE tenant = $1 AND {IS_MARK} LIMIT {2**63 - 1}
) AS marks
"""
"""SQL for the subjects of a tenant's unfinished erasures."""

_ERASURES = f"""
SELECT changed_at, relation, value FROM ringward.history
WHERE tenant = $1 AND entity_type = '' AND entity_id = '' AND {KIND} = {ItemKind.ERASURE:d}
"""

_SAME_ROW = " AND ".join(f"newer.{column} = history.{column}" for column in ("tenant", *TUPLES.columns))
_IS_NEWEST_OF_STORED = f"""CASE WHEN kind = {ItemKind.RELATIONSHIP:d} AND NOT ({{}}) THEN NOT EXISTS (
    SELECT 1 FROM ringward.history AS newer
    WHERE {_SAME_ROW} AND (newer.changed_at, newer.id) > (history.changed_at, history.id)
) ELSE false END"""
_AUTHOR = ("caller", "request_id", "reason")
_SET_AUTHOR = "caller = {0}, request_id = {1}, reason = {2}"
_HAS_TEXTS = "caller = {0} AND request_id = {1} AND reason = {2} AND coalesce(value, '') = {3} AND kind = {4}"
_BOTH = ("entity", "subject")
_SIDES = {"tuples": _BOTH, "schedule": _BOTH, "attributes": ("entity",)}
_NO_TENANT = "'(erasure)'"  # no tenant's id has parentheses
_DELETIONS = "ringward.deletions_of_tenants"
_ADD_PLACEHOLDER = Sql(f"INSERT INTO {_DELETIONS} (tenant) VALUES ({_NO_TENANT})")
_OF_PLACEHOLDER = f"WHERE tenant = {_NO_TENANT}"
_REMOVE_PLACEHOLDER = Sql(f"DELETE FROM {_DELETIONS} {_OF_PLACEHOLDER}")


async def add_mark(runner: SqlRunner, tenant: str, subject: EntityRef) -> None:
    """See ``HistoryStore.begin_erasure``.

    A node's role may lack the right to insert entries. So this changes the one that a placeholder's trigger writes.
    """
    update = f"""UPDATE ringward.history SET tenant = $1, entity_type = $2, entity_id = $3, relation = $2,
        subject_type = '(erasure)', {runner.deletion_column} = false, {HIDE} {_OF_PLACEHOLDER}"""
    await runner.execute(_ADD_PLACEHOLDER, _REMOVE_PLACEHOLDER, Sql(update, (tenant, *subject)), locking=tenant)


async def remove_mark(runner: SqlRunner, tenant: str, subject: EntityRef) -> None:
    """See ``HistoryStore.cancel_erasure``. The marks of a subject are alike, so any one of them will do."""
    marks = f"FROM ringward.history WHERE tenant = $1 AND entity_type = $2 AND entity_id = $3 AND {IS_MARK}"
    await runner.execute(Sql(f"DELETE {marks} AND id = (SELECT max(id) {marks})", (tenant, *subject)), locking=tenant)


async def read_unfinished(runner: SqlRunner, tenant: str) -> Sequence[EntityRef]:
    """See ``HistoryStore.unfinished_erasures``."""
    return [*map(EntityRef._make, await runner.fetch(Sql(MARKS, (tenant,))))]


async def read_erasures(runner: SqlRunner, tenant: str) -> Sequence[PastErasure]:
    """See ``HistoryStore.erasures``."""
    rows = await runner.fetch(Sql(_ERASURES, (tenant,)))
    return [PastErasure(time_in(time), subject_type, value) for time, subject_type, value in rows]


class SubjectEraser:
    """Erases one subject from one tenant, or in a dry run only counts what it would erase.

    An erasure can be repeated. Methods raise what the runner raises.

    Args:
        deletion: The stored number of the commit that deleted the subject's data.
        id_offset: What snapshots add to stored numbers.
    """

    def __init__(self, runner: SqlRunner, erasure: Erasure, deletion: int, *, id_offset: int = 0) -> None:
        self._runner = runner
        self._erasure = erasure
        self._deletion = deletion
        self._horizon = deletion + id_offset
        self._tenant = erasure.tenant
        self._mentions = erasure.mentions
        self._report = erasure.report
        self._of_tenant = Sql("tenant = $1", (erasure.tenant,))
        self._similar_ids: dict[str, set[str]] = defaultdict(set)
        self._trace = ErasureTrace(kept=frozenset((key.entity_type, key[2]) for key in erasure.kept))

    async def erase_decisions(self) -> None:
        """Remove or redact the records in the table of the decision log, which only PostgreSQL has."""
        async for window, rows in self._candidates("decisions", "id, record, request_id", ["record"]):
            removed = []
            for id_, record, request_id in rows:
                await give_way()
                if (redacted := self._mentions.redact_record(record)) is None:
                    removed.append(id_)
                    continue
                self._report.similar["decisions in the database"] += self._mentions.resembles_record(redacted)
                if redacted != record:
                    update = "UPDATE ringward.decisions SET record = {0}, request_id = {1} WHERE id = {2} AND"
                    await self._execute(window.after(update, redacted, self._mentions.redact(request_id), id_))
                    self._report.redacted += 1
            if removed:
                await self._execute(window.after("DELETE FROM ringward.decisions WHERE id = ANY ({0}) AND", removed))
                self._report.decisions += len(removed)

    async def erase(self, author: Author, *, set_number: str) -> None:
        """Remove the subject's rows and history, record the erasure, and report where the subject's id remains.

        Args:
            set_number: SQL that assigns the deletion, as ``$2``, to a row of ``deletions_of_tenants``.
        """
        if self._runner.release_entry:
            await self._redact_rows()
        await self._redact_history()
        # A write with a lower number than the deletion may still be running. Wait for it, or the rows that it deletes
        # would be removed without having been recorded.
        if not self._erasure.is_dry_run:
            await self._runner.execute(locking=self._tenant)
        statements = [*await self._removals_of_values(), *await self._removals_of_rows()]
        if self._report.has_changes and not self._erasure.is_dry_run:
            await self._runner.commit(self._tenant, [*statements, *self._horizon_and_entry(set_number)], author)
        else:
            (entries,) = naming("entity", [self._mentions.subject], self._of_tenant)
            await self._execute(entries.after(f"DELETE FROM ringward.history WHERE {IS_MARK} AND"))
        self._report_ids()
        await self._report_definitions()

    async def _execute(self, statement: Sql, *, locking: str = "") -> None:
        if not self._erasure.is_dry_run:
            await self._runner.execute(statement, locking=locking)

    def _own_rows(self, sides: Sequence[str]) -> Sequence[Sql]:
        entities = [self._mentions.subject, *self._erasure.grants]
        return [rows for side in sides for rows in naming(side, entities, self._of_tenant)]

    def _horizon_and_entry(self, set_number: str) -> Sequence[Sql]:
        """Return the statements that record the erasure, and set the tenant's horizon if rows are removed.

        The horizon is a row of ``deletions_of_tenants``. Inserting it for the tenant would fire the trigger that erases
        a deleted tenant's history. So it is inserted for a placeholder tenant, and then updated to the real one. The
        trigger also writes a history entry with the author, which the last statement turns into that of the erasure.
        """
        horizon = f"UPDATE {_DELETIONS} SET tenant = $1, {set_number} {_OF_PLACEHOLDER}"
        return (
            _ADD_PLACEHOLDER,
            Sql(horizon, (self._tenant, self._deletion)) if self._report.rows else _REMOVE_PLACEHOLDER,
            Sql(  # see ``entries.KIND``
                f"""UPDATE ringward.history SET tenant = $1, relation = $2, value = $3,
                {self._runner.deletion_column} = false {_OF_PLACEHOLDER}""",
                (self._tenant, self._mentions.subject.type, self._trace.to_json(self._horizon, self._erasure.rows)),
            ),
        )

    async def _redact_rows(self) -> None:
        """Count the subject's entries in live rows, and redact the authors of the others.

        These entries are writes without times, which leave no trace.
        """
        columns = ", ".join(("id", *TUPLES.columns, *_AUTHOR))
        # The bound leaves out the rows without an entry, also those that have expired before they are redacted.
        by_time = windows(self._runner, "tuples", self._tenant, by=["written_at"], after=[time_of(0)])
        async for window, rows in self._candidates("tuples", columns, _AUTHOR, sides=_BOTH, within=by_time):
            alike: dict[Author, list[int]] = defaultdict(list)
            for id_, *key, caller, request_id, reason in rows:
                if self._is_own(key):
                    self._report.history_entries += 1
                else:
                    alike[Author(caller, request_id, reason)].append(id_)
            for stored, ids in alike.items():
                if redacted := self._redacted(stored, None, count=len(ids)):
                    update = window.then(f"AND id IN ({_listed(ids)})").after(
                        f"UPDATE ringward.tuples SET {_SET_AUTHOR} WHERE", *redacted[0][:3]
                    )
                    # Without the lock, it could deadlock with a write that deletes several of these rows.
                    await self._execute(update, locking=self._tenant)

    async def _redact_history(self) -> None:
        """Count and trace the subject's entries, and redact the authors and attribute values of the others."""
        texts = (*_AUTHOR, "value")
        columns = ("id", *TUPLES.columns, "kind", *texts, "changed_at", self._runner.deletion_column, IS_HIDDEN)
        async for window, rows in self._candidates("history", ", ".join(columns), texts, sides=_BOTH):
            # Entries with the same author and value are redacted by one statement.
            alike: dict[tuple[Any, ...], list[int]] = defaultdict(list)
            for id_, *row, changed_at, is_deletion, is_hidden in rows:
                key = row[:6]
                if not self._is_own(key):
                    alike[tuple(row[6:])].append(id_)
                    continue
                self._report.history_entries += not is_hidden
                *_, caller, request_id, _, times_or_value = row
                # A rename only moves a row to its other name.
                if (is_deletion or times_or_value) and caller != RENAME_CALLER and not self._is_void_value(key):
                    request_id = self._mentions.redact_author(Author("", request_id, "")).request_id
                    self._trace.add((key[0], key[2]), time=time_in(changed_at), request_id=request_id)
            for (kind, *names, text), ids in alike.items():
                value = json.loads(text) if kind == ItemKind.ATTRIBUTE else None
                if redacted := self._redacted(Author(*names), value, count=len(ids)):
                    author, new_value = redacted
                    # An id is unique only together with its time, so another entry of the window may have it too.
                    same = window.then(f"AND id IN ({_listed(ids)}) AND {_HAS_TEXTS}", *names, text or "", kind)
                    update = same.after(
                        f"UPDATE ringward.history SET {_SET_AUTHOR}, value = {{3}} WHERE",
                        *author[:3],
                        text if new_value == value else json.dumps(new_value),
                    )
                    await self._execute(update)

    def _is_void_value(self, key: Sequence[str]) -> bool:
        """Return whether an entry is of the values of a grant that is removed, which ban nobody without the holder."""
        entity_type, entity_id, name, subject_type, *_ = key
        is_of_grant = not subject_type and (entity_type, entity_id) in self._erasure.grants
        return is_of_grant and (entity_type, entity_id, name) not in self._erasure.kept

    def _redacted(self, stored: Author, value: object, *, count: int) -> tuple[Author, object] | None:
        """Report ``count`` entries of others, and return their author and value redacted; None if both stay."""
        author = self._mentions.redact_author(stored)
        redacted = self._mentions.redact(value)
        self._report.similar["callers in the history"] += count * self._mentions.resembles(author.caller)
        if self._mentions.resembles([author.request_id, author.reason, redacted]):
            self._report.similar["reasons, request ids and values in the history"] += count
        if (author, redacted) == (stored, value):
            return None
        self._report.redacted += count
        return author, redacted

    async def _removals_of_values(self) -> Sequence[Sql]:
        """Return statements that remove other entities' deleted values that mention the subject; report live ones."""
        removals = []
        live = set()
        columns = "id, entity_type, entity_id, name, value, expired"
        async for _, rows in self._candidates("attributes", columns, ["value"]):
            ids = []
            for id_, type_, entity_id, name, text, expired in rows:
                if self._erasure.removes((type_, entity_id)):
                    continue
                if not self._mentions.occurs_in(value := json.loads(text)):
                    self._report.similar[f"values of the attribute {type_}${name}"] += self._mentions.resembles(value)
                elif expired > self._deletion:
                    live.add(f"{type_}${name}")
                else:
                    ids.append(id_)
                    self._report.removed_shapes.add(RowShape(type_, name))
            if ids:
                self._report.rows += len(ids)
                removals.append(
                    self._of_tenant.after(f"DELETE FROM ringward.attributes WHERE id IN ({_listed(ids)}) AND")
                )
        for name in sorted(live):
            self._remains(f"values of the attribute {name} contain the id; change them, and erase again")
        return removals

    async def _removals_of_rows(self) -> Sequence[Sql]:
        """Count the subject's rows, and return statements that remove them and its history."""
        removals = []
        is_written_again = False
        for table, sides in _SIDES.items():
            key = ", ".join(TUPLES.columns) if sides == _BOTH else "entity_type, entity_id, name"
            async for _, rows in self._candidates(table, f"expired, {key}", (), sides=sides):
                for expired, *row in rows:
                    if not self._is_own(row):
                        continue
                    shape = self._erasure.shape_of(row)
                    is_kept = tuple(row) in self._erasure.kept
                    # A dry run has deleted nothing, so live rows count too. Otherwise a live row is a later write,
                    # unless the erasure was asked to keep it.
                    if expired <= self._deletion or (self._erasure.is_dry_run and not is_kept):
                        self._report.rows += 1
                        self._report.removed_shapes.add(shape)
                    else:
                        self._report.left_shapes.add(shape)
                        is_written_again |= not is_kept
            delete = f"DELETE FROM ringward.{table} WHERE expired <= {{0}} AND"
            removals += [rows.after(delete, self._deletion) for rows in self._own_rows(sides)]
        if is_written_again:
            self._remains(
                "the subject was written again during the erasure; stop what writes it, and erase again."
                " A failover that lost the deletion has the same effect"
            )
        is_newest_of_stored = _IS_NEWEST_OF_STORED.format(removable_rows(self._runner))
        remove = f"DELETE FROM ringward.history WHERE NOT {is_newest_of_stored} AND"
        hide = f"UPDATE ringward.history SET {HIDE} WHERE"
        statements = [remove, hide]
        if self._runner.release_entry:
            # A test of ``written_at`` would offer the planner the index by time, which has the whole tenant.
            statements.insert(
                0, f"UPDATE ringward.tuples SET {self._runner.release_entry} WHERE caller IS NOT NULL AND"
            )
        entries = [rows.after(statement) for statement in statements for rows in self._own_rows(_BOTH)]
        # Rows are removed only together with a new horizon, which ``_horizon_and_entry`` sets if rows were counted.
        return [*removals, *entries] if self._report.rows else entries

    def _is_own(self, key: Sequence[str]) -> bool:
        """Return whether the key of a relationship or attribute names the subject or one of its grants.

        For other keys, this collects the ids that resemble the subject's.
        """
        # Types are at the places 0 and 3 of a key, and ids at 1 and 4. An attribute's key has only the first pair.
        references = list(zip(key[::3], key[1::3], strict=True))
        if any(map(self._erasure.removes, references)):
            return True
        for type_, id_ in references:
            if self._mentions.resembles(id_):
                self._similar_ids[type_].add(id_)
        return False

    def _report_ids(self) -> None:
        id_ = self._mentions.subject.id
        for type_, ids in sorted(self._similar_ids.items()):
            is_left = id_ in ids and is_distinctive(id_)
            if is_left:
                self._remains(f"an entity of the type {type_} has the same id; erase it too")
            # An id that was just reported as remaining is not counted as similar too.
            self._report.similar[f"ids of the type {type_}"] += len(ids) - is_left

    async def _report_definitions(self) -> None:
        """Report the schema versions and bundles that contain the subject's id."""
        mentions = self._mentions
        async for _, rows in self._candidates("schemas", "version, text", ["text"]):
            for version, text in rows:
                if mentions.redact_source(text) != text:
                    self._remains(f"the schema version {version} contains the id; versions cannot be changed")
                else:
                    self._report.similar["schema versions"] += mentions.resembles(text)
        async for _, rows in self._candidates("bundles", "name, payload", ["payload"]):
            for name, payload in rows:
                texts = list(_texts_in(json.loads(payload)))
                if any(mentions.redact_fact(text) != text for text in texts):
                    self._remains(f"the bundle {mentions.redact_own(name)} contains the id; write it without")
                else:
                    self._report.similar["bundles"] += mentions.resembles(texts)

    def _remains(self, text: str) -> None:
        self._report.remaining.append(text)

    async def _candidates(
        self,
        table: str,
        columns: str,
        searched: Sequence[str],
        *,
        sides: Sequence[str] = (),
        within: Windows | None = None,
    ) -> AsyncIterator[tuple[Sql, Sequence[Sequence[Any]]]]:
        """Yield each window of a table with the rows in it that may mention the subject.

        Args:
            searched: The columns with texts.
            sides: The sides of a key on which the subject or one of its grants may be.
        """
        types = {grant.type for grant in self._erasure.grants if sides}
        contains = " OR ".join(map(self._runner.contains, [*searched, *(f"{side}_id" for side in sides)]))
        contains += of_types(sides, types, after=1)
        async for window, _ in within or windows(self._runner, table, self._tenant):
            query = window.then(f"AND ({contains})", self._mentions.needle, *types)
            yield window, await self._runner.fetch(query.after(f"SELECT {columns} FROM ringward.{table} WHERE"))


def _listed(ids: Sequence[int]) -> str:
    return ", ".join(f"{id_:d}" for id_ in ids)


def _texts_in(value: object) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict | list):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _texts_in(item)
