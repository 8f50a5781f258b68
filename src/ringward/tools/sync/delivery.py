"""Delivers the rows of one tenant, and leaves alone the stored rows that the file doesn't cover."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache

from ringward.model.errors import AuthzError
from ringward.model.tuples import WILDCARD
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.sdk.declarations import InvalidDeclaration
from ringward.sdk.operations import Scope
from ringward.sdk.outbox.delivery import Delivery
from ringward.sdk.outbox.remaining_marks import marks_of_refused
from ringward.sdk.outbox.selections import without_rows
from ringward.sdk.outbox.tables import Mark, Transaction, batches
from ringward.sdk.outbox.watches import parts_of
from ringward.sdk.rows import Difference, Row, StoredRows
from ringward.tools.client.connection import DEPTH, NodeClient
from ringward.tools.sync.database import SyncDatabase, SyncTransaction
from ringward.tools.sync.placement import placed_marks
from ringward.tools.transfer.reconcile.templates import declared_by, split_template


@dataclass
class SyncDelivery(Delivery):
    """The ``Delivery`` of a file."""

    database: SyncDatabase

    def verify(self) -> None:
        """Raise InvalidDeclaration unless the tenant's schema admits each template."""
        _, tenant = self.stored.target
        text = self.stored.schema_text()
        if not text:
            raise InvalidDeclaration(f"the tenant {tenant!r} has no schema; `ringward schema write` gives it one")
        schema = compile_schema(text)
        for kind, table in self.database.mapping.file.entities.items():
            if kind not in schema.entities:
                raise InvalidDeclaration(f"{table.place}: the schema of {tenant!r} has no entity type {kind!r}")
        for template, place in self.database.mapping.templates.items():
            if mismatch := _mismatch(template, schema):
                raise InvalidDeclaration(f"{place}: {template} does not fit the schema of {tenant!r}: {mismatch}")

    def managed(self, rows: Iterable[Row], *, are_deleted: bool = False) -> Iterator[Row]:
        """Yield those of the stored rows that are removed unless the tables produce them.

        A ban that no template can produce is never among them. A row that can both deny and allow access counts as a
        ban, unless it goes with a deleted row that has not been inserted again.
        """
        read_bans = cache(self.stored.bans)
        for batch in batches(super().managed(rows)):
            undecided = []
            for row in batch:
                can_produce, is_covered = self._coverage(row)
                member = f"{row[0]}.{row[2]}"
                if can_produce:
                    yield row
                elif (is_covered or are_deleted) and member not in read_bans()[0]:
                    if member not in read_bans()[1]:
                        yield row
                    elif are_deleted:
                        undecided.append(row)
            yield from self._of_missing_rows(undecided) if undecided else ()

    def resolved(self, transaction: Transaction, marks: Collection[Mark]) -> Iterator[Mark]:
        """Yield this tenant's marks for some unplaced ones."""
        assert isinstance(transaction, SyncTransaction), "it is of this database"
        for kind, declaration in self.database.declarations.items():
            for part in batches(each for each in marks if parts_of(each.entity)[0] == kind):
                placed = placed_marks(transaction, declaration, part)
                yield from (mark for _, tenant, mark in placed if tenant == self.database.tenant)

    def _coverage(self, row: Row) -> tuple[bool, bool]:
        """Return whether a template can produce a row, and whether one is responsible for it, as in ``reconcile``."""
        is_covered = False
        declaration = self.database.declarations.get(row[0])
        for source in declaration.sources if declaration else ():
            if source.name == row[2] and source.key.pattern.matches(row[1]):
                subject = source.value.pattern
                is_same_kind = (source.subject_type, source.subject_relation) == (row[3], row[5])
                # A column never gives the wildcard.
                if not row[3] or (
                    is_same_kind and subject.matches(row[4]) and not (subject.column and row[4] == WILDCARD)
                ):
                    return True, True
                is_covered |= not (subject.prefix or subject.suffix)
        return False, is_covered

    def _of_missing_rows(self, rows: Collection[Row]) -> list[Row]:
        """Return the stored rows whose entity or subject has no row in the application."""

        def named_by(row: Row) -> set[str]:
            return {f"{kind}:{name}" for kind, name in (row[:2], row[3:5]) if kind in self.database.declarations}

        with self.database.transaction(is_snapshot=True) as transaction:
            missing = without_rows(self.database, transaction, {each for row in rows for each in named_by(row)})
        return [row for row in rows if named_by(row) & missing]

    def _marks_of_refused(
        self, refused: Mapping[str, str], marks: Collection[Mark], rows: Collection[Row | Difference]
    ) -> Iterable[Mark]:
        """Return a mark for each transaction whose own change was not delivered, so that ``wait`` can tell."""
        watches = {each.version: each for each in self.database.watches}
        # The subjects of each relation or attribute of each entity. An empty one stands for all, there and in a scope.
        undelivered: dict[str, dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
        for row in rows:
            undelivered[f"{row[0]}:{row[1]}"][row[2]].add(row[4])

        def is_affected(mark: Mark) -> bool:
            version, _, subject = mark.scope.partition(":")
            if version not in watches or mark.entity not in undelivered:
                return True
            of_sources = (undelivered[mark.entity][each.name] for each in watches[version].sources)
            return any(each and (not subject or not each.isdisjoint((subject, ""))) for each in of_sources)

        return marks_by_transaction(refused, [each for each in marks if each.entity in refused and is_affected(each)])


def rows_of_tenant(node: NodeClient, tenant: str) -> StoredRows:
    """Return the rows of a tenant that the tables name, or with an empty one those of the node's options."""
    scope = Scope(node.address, tenant or node.tenant, DEPTH, node.access.timeout_s)
    return StoredRows(scope, node.run, writes_wildcards=True)


def marks_by_transaction(refused: Mapping[str, str], marks: Collection[Mark]) -> Iterator[Mark]:
    """Yield what ``marks_of_refused`` does, but once for each time that an entity's marks have."""
    times = defaultdict(set)
    for mark in marks:
        times[mark.entity].add(mark.changed_at)
    for mark in marks_of_refused(refused, marks):
        yield from (mark._replace(changed_at=each) for each in {mark.changed_at, *times[mark.entity]} - {None})


def _mismatch(template: str, schema: CompiledSchema) -> str:
    try:
        declared = declared_by(template, schema)
    except AuthzError as error:
        return str(error)
    parts = split_template(template)
    wildcards = schema.entities[parts.entity_type].wildcards.get(declared.name, ())
    if parts.subject_id == WILDCARD and (parts.userset or parts.subject_type not in wildcards):
        return f"{parts.entity_type}#{parts.name} does not take @{parts.subject}"
    return ""
