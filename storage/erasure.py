"""Removes what a store still has of a subject after a commit has deleted its data (docs/adr/0024).

Deleted rows are what older snapshots read. So the commit that removes them also makes the deletion the tenant's
horizon, by a row in ``deletions_of_tenants``, which every read checks. Snapshots that see the deletion stay valid.
"""
# ruff: noqa: S608 - names in statements are constants

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from typing import Any

from ringward.model.erasure import ErasureReport, SubjectMentions
from ringward.model.history import Author, ItemKind
from ringward.storage.scans import Sql, SqlRunner, windows

_BOTH = ("entity", "subject")
_SIDES = {"tuples": _BOTH, "schedule": _BOTH, "attributes": ("entity",)}
_NO_TENANT = "'(erasure)'"  # no tenant's id has parentheses


class SubjectEraser:
    """Erases one subject from one tenant. Every step can be repeated. Raises as the runner."""

    def __init__(self, runner: SqlRunner, tenant: str, mentions: SubjectMentions) -> None:
        self.report = ErasureReport()
        self._runner = runner
        self._tenant = tenant
        self._of_tenant = Sql("tenant = $1", (tenant,))
        self._mentions = mentions

    async def erase_decisions(self) -> None:
        """Remove or redact the records in the table of the decision log, which only PostgreSQL has."""
        async for window, rows in self._candidates("decisions", "id, record, request_id", ["record"]):
            removed = []
            for id_, record, request_id in rows:
                if (redacted := self._mentions.redact_record(record)) is None:
                    removed.append(id_)
                elif redacted != record:
                    update = window.after(
                        "UPDATE ringward.decisions SET record = {0}, request_id = {1} WHERE id = {2} AND",
                        *(redacted, self._mentions.redact(request_id), id_),
                    )
                    self.report.redacted += await self._runner.execute(update)
            if removed:
                delete = window.after("DELETE FROM ringward.decisions WHERE id = ANY ({0}) AND", removed)
                self.report.decisions += await self._runner.execute(delete)

    async def erase(self, deletion: int, author: Author, *, set_number: str) -> None:
        """Remove the subject's rows and history, record that, and report where its id remains.

        deletion: the stored number of the commit that deleted its data. set_number: SQL that assigns it, as ``$2``, to
        a row of ``deletions_of_tenants``.
        """
        await self._redact_history()
        removals = [
            self._rows_of(side).after(f"DELETE FROM ringward.{table} WHERE expired <= {{0}} AND", deletion)
            for table, sides in _SIDES.items()
            for side in sides
        ]
        removals += await self._removals_of_values(deletion)
        entries = [self._rows_of(side).after("DELETE FROM ringward.history WHERE") for side in _BOTH]
        statements = [*removals, *entries, *self._horizon_and_entry(deletion, set_number)]
        counts = await self._runner.commit(self._tenant, statements, self._mentions.redact_author(author))
        self.report.rows += sum(counts[: len(removals)])
        self.report.history_entries += sum(counts[len(removals) : len(removals) + len(entries)])
        await self._report_ids()
        await self._report_definitions()

    def _rows_of(self, side: str) -> Sql:
        return self._of_tenant.then(f"AND {side}_type = {{0}} AND {side}_id = {{1}}", *self._mentions.subject)

    def _horizon_and_entry(self, deletion: int, set_number: str) -> Sequence[Sql]:
        """Return the statements that set the tenant's horizon and record the erasure.

        Inserting the row would fire the trigger that erases a deleted tenant's history. So it is inserted for no tenant
        and then moved, and so is the entry that the trigger writes with the author.
        """
        return (
            Sql(f"INSERT INTO ringward.deletions_of_tenants (tenant) VALUES ({_NO_TENANT})"),
            Sql(
                f"UPDATE ringward.deletions_of_tenants SET tenant = $1, {set_number} WHERE tenant = {_NO_TENANT}",
                (self._tenant, deletion),
            ),
            Sql(
                "UPDATE ringward.history SET tenant = $1, relation = $2, is_deletion = false"  # see ``history.KIND``
                f" WHERE tenant = {_NO_TENANT}",
                (self._tenant, self._mentions.subject.type),
            ),
        )

    async def _redact_history(self) -> None:
        """Redact the authors and attribute values of entries that are about others."""
        columns = ("caller", "request_id", "reason", "value")
        about_others = "NOT (entity_type = {0} AND entity_id = {1} OR subject_type = {0} AND subject_id = {1})"
        async for window, rows in self._candidates("history", f"kind, {', '.join(columns)}", columns):
            for kind, *names, value in rows:
                author = Author(*names)
                redacted_value = self._redact_value(value) if kind == ItemKind.ATTRIBUTE else value
                if (redacted := (*self._mentions.redact_author(author)[:3], redacted_value)) == (*names, value):
                    continue
                update = (
                    window.then(f"AND {about_others}", *self._mentions.subject)
                    .then("AND kind = {0} AND caller = {1} AND request_id = {2} AND reason = {3}", kind, *names)
                    .then("AND coalesce(value, '') = {0}", value or "")
                    .after(
                        "UPDATE ringward.history SET caller = {0}, request_id = {1}, reason = {2}, value = {3} WHERE",
                        *redacted,
                    )
                )
                self.report.redacted += await self._runner.execute(update)

    def _redact_value(self, text: str) -> str:
        value = json.loads(text)
        return json.dumps(self._mentions.redact(value)) if self._mentions.occurs_in(value) else text

    async def _removals_of_values(self, deletion: int) -> Sequence[Sql]:
        """Return statements that remove the deleted attribute values that mention the subject; report the others."""
        removals, live = [], set()
        async for _, rows in self._candidates("attributes", "id, entity_type, name, value, expired", ["value"]):
            mentioning = [row for row in rows if self._mentions.occurs_in(json.loads(row[3]))]
            live |= {f"{row[1]}${row[2]}" for row in mentioning if row[4] > deletion}
            if ids := ", ".join(f"{row[0]:d}" for row in mentioning if row[4] <= deletion):
                own = "NOT (entity_type = {0} AND entity_id = {1})"  # these are removed and counted with the others
                removal = self._of_tenant.then(f"AND id IN ({ids}) AND {own}", *self._mentions.subject)
                removals.append(removal.after("DELETE FROM ringward.attributes WHERE"))
        for name in sorted(live):
            self._remains(f"values of the attribute {name} contain the id; change them, and erase again")
        return removals

    async def _report_ids(self) -> None:
        """Report rows of the subject that are newer than the deletion, and other ids that contain its id."""
        ids: dict[str, set[str]] = defaultdict(set)
        for table, sides in {**_SIDES, "history": _BOTH}.items():
            columns = ", ".join(f"{side}_type, {side}_id" for side in sides)
            async for _, rows in self._candidates(table, columns, [f"{side}_id" for side in sides]):
                for row in rows:
                    for type_, id_ in zip(row[::2], row[1::2], strict=True):
                        if self._mentions.occurs_in(f"{type_}:{id_}") and self._mentions.needle in id_.lower():
                            ids[type_].add(id_)
        subject = self._mentions.subject
        if subject.id in ids[subject.type]:
            ids[subject.type].remove(subject.id)
            self._remains("the subject was written again during the erasure; stop what writes it, and erase again")
        for type_, found in sorted(ids.items()):
            if found:
                self._remains(f"the id is part of {len(found)} of the ids of the type {type_}; erase these too")

    async def _report_definitions(self) -> None:
        async for _, rows in self._candidates("schemas", "version, text", ["text"]):
            for version, text in rows:
                if self._mentions.occurs_in(text):
                    self._remains(f"the schema version {version} contains the id; versions cannot be changed")
        async for _, rows in self._candidates("bundles", "name, payload", ["payload"]):
            for name, payload in rows:
                if self._mentions.occurs_in(json.loads(payload)):
                    self._remains(f"the bundle {self._mentions.redact(name)} contains the id; write it without")

    def _remains(self, text: str) -> None:
        self.report.remaining.append(text)

    async def _candidates(
        self, table: str, columns: str, searched: Sequence[str]
    ) -> AsyncIterator[tuple[Sql, Sequence[Sequence[Any]]]]:
        """Yield each window of a table with the distinct rows in it that may mention the subject."""
        contains = " OR ".join(map(self._runner.contains, searched))
        distinct = "" if table == "decisions" else "DISTINCT"  # JSON cannot be compared
        async for window in windows(self._runner, table, self._tenant):
            query = window.then(f"AND ({contains})", self._mentions.needle)
            yield (
                window,
                await self._runner.fetch(query.after(f"SELECT {distinct} {columns} FROM ringward.{table} WHERE")),
            )
