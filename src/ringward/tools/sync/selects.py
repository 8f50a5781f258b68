"""Reads the rows of the application's tables, with the same ids that the triggers put into marks.

A ``Source`` of the outbox has a ``TableRows`` as its table, and a ``Term`` as its key and its value.
"""
# ruff: noqa: S608 - names and texts are quoted

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from math import inf
from typing import Any, NamedTuple
from uuid import UUID

from ringward.model.attributes import AttributeKind
from ringward.model.errors import InvalidRequest
from ringward.model.tuples import WILDCARD
from ringward.sdk.declarations import Source
from ringward.sdk.keys import keys_of
from ringward.sdk.outbox.tables import quoted
from ringward.sdk.outbox.triggers.postgres import CUT, id_expression, tenant_expression
from ringward.sdk.outbox.wanted import RowFault
from ringward.sdk.outbox.watches import Column, IdForm
from ringward.sdk.periods import RowPeriod
from ringward.tools.sync.catalog import CatalogColumn, CatalogTable
from ringward.tools.sync.connections import BlockingConnection
from ringward.tools.transfer.files.columns import read_value
from ringward.tools.transfer.reconcile.templates import IdPattern

ID_TYPES: dict[str, tuple[str, Callable[[str], object]]] = {
    **dict.fromkeys(("int2", "int4", "int8"), ("int8", int)),
    **dict.fromkeys(("text", "varchar", "enum"), ("text", str)),
    "bpchar": ("bpchar", str),
    "uuid": ("uuid", UUID),
}
"""The types of columns that can hold ids, each with the type that its values are compared as, and their parser."""

_LAST_SECOND = 253_402_300_799  # of the year 9999; a later end counts as none


class Term(NamedTuple):
    """An id, a tenant or a value that a row gives.

    Attributes:
        column: For a constant, the column without which the row gives nothing.
        kind: The kind of an attribute's value.
    """

    table: CatalogTable
    column: CatalogColumn
    pattern: IdPattern
    kind: AttributeKind | None = None

    def watched(self, *, tenant: Term | None = None, is_unplaced: bool = False) -> Column:
        """Return the description for the triggers."""
        prefix, column, suffix = self.pattern
        form = IdForm(prefix, suffix, column is None, tenant.watched() if tenant else None, is_unplaced)
        return Column(self.table.schema, self.table.name, self.column.name, True, None, False, form)


class TableRows(NamedTuple):
    """The rows of a table that count.

    Attributes:
        conditions: SQL about the table ``t``.
        tenant: The term for their tenant; None if there is only one, or if ``entities`` has it.
        entities: The rows that name the tenant of each entity, and the term for their ids.
        role: SQL for the role of a row that the file doesn't cover, and else NULL.
    """

    table: CatalogTable
    conditions: Sequence[str] = ()
    tenant: Term | None = None
    entities: tuple[TableRows, Term] | None = None
    starts: str = ""
    ends: str = ""
    role: str = "NULL"


def select(
    connection: BlockingConnection,
    source: Source,
    *,
    tenant: str,
    ids: Collection[str] | None,
    subjects: Collection[str] | None,
) -> Iterator[Sequence[Any]]:
    """Yield what ``Transaction.select`` does."""
    rows: TableRows = source.table
    value: Term = source.value
    values: list[object] = []
    conditions = [*rows.conditions]
    if ids is not None:
        conditions.append(_has_ids(source.key, ids, values))
    if subjects is not None:
        conditions.append(_has_ids(value, subjects, values))
    if tenant and rows.tenant:
        conditions.append(_has_ids(rows.tenant, [tenant], values))
    elif tenant and rows.entities:
        conditions.append(_has_entity_in(source.key, *rows.entities, tenant=tenant, values=values))
    # An attribute may be an empty text, which an id may not.
    text = _text_of(value.column.name) if value.kind and value.pattern.column else _id_of(value)
    times = (f"floor(extract(epoch FROM t.{quoted(each)}))::float8" if each else "NULL" for each in rows[4:6])
    statement = (
        f"SELECT {_id_of(source.key)}, {text}, {rows.role}, {', '.join(times)} FROM {rows.table.sql} AS t"
        f" WHERE {' AND '.join(conditions) or 'true'}"
    )
    found = connection.stream(statement, *values) if ids is None else connection.fetch(statement, *values)
    return _attributes(source, iter(found)) if value.kind else _relationships(source, iter(found))


def tenants_of(connection: BlockingConnection, rows: TableRows) -> list[str]:
    """Return the tenants that a table names."""
    assert rows.tenant
    distinct = f"SELECT DISTINCT {quoted(rows.tenant.column.name)} FROM {rows.table.sql}"
    found = connection.fetch(f"SELECT {tenant_expression(rows.tenant.watched(), _text_of)} FROM ({distinct}) AS t")
    return [each for (each,) in found if each]


def tenants_by_id(connection: BlockingConnection, rows: TableRows, key: Term, ids: Collection[str]) -> dict[str, str]:
    """Return the tenant of each of the entities that has one."""
    assert rows.tenant
    values: list[object] = []
    columns = f"{_id_of(key)}, {tenant_expression(rows.tenant.watched(), _text_of)}"
    statement = f"SELECT {columns} FROM {rows.table.sql} AS t WHERE {_has_ids(key, ids, values)}"
    return {name: tenant for name, tenant in connection.fetch(statement, *values) if tenant}


def _relationships(source: Source, found: Iterator[Any]) -> Iterator[Sequence[Any]]:
    table = source.table.table.name
    # An id from a column must never stand for everyone.
    forbidden = WILDCARD if source.subject_type and source.value.pattern.column else None
    now = time.time()
    for entity, subject, role, start, end in found:
        detail: str | RowFault = ""
        if start is not None or end is not None:
            period = _period(start, end, now)
            if period is None:
                continue
            detail = period.text
        if role is not None:
            detail = RowFault(f"{table} has the role {role!r} for {source.subject_type}:{subject}, which 'roles' lacks")
        elif subject == forbidden:
            detail = RowFault(f"{table}.{source.value.column.name} has the id *, which would stand for everyone")
        yield entity, subject, detail


def _period(start: float | None, end: float | None, now: float) -> RowPeriod | None:
    """Return what is left of a period; None if nothing is."""
    period = RowPeriod(
        -inf if start is None or start <= now else start, inf if end is None or end > _LAST_SECOND else end
    )
    return period if max(period.start, now) < min(period.end, _LAST_SECOND) else None


def _attributes(source: Source, found: Iterator[Any]) -> Iterator[Sequence[Any]]:
    for entity, text, *_ in found:
        if text is None:
            continue
        try:
            value = read_value("", text, source.value.kind).value
        except InvalidRequest as error:
            yield entity, text, RowFault(f"{source.table.table.name}.{source.value.column.name}: {error}")
        else:
            yield entity, [*value] if isinstance(value, tuple) else value


def _has_ids(term: Term, ids: Collection[str], values: list[object], alias: str = "t") -> str:
    """Return the condition that a term gives one of the ids, in a form that can use an index, and add its parameter."""
    pattern = term.pattern
    matching = [each for each in ids if pattern.matches(each)]
    if pattern.column is None:
        return str(bool(matching))
    kind, parse = ID_TYPES[term.column.type]
    values.append(keys_of((each.removeprefix(pattern.prefix).removesuffix(pattern.suffix) for each in matching), parse))
    cast = "::text" if term.column.type == "enum" else ""
    condition = f"{alias}.{quoted(term.column.name)}{cast} = ANY (${len(values)}::{kind}[])"
    if cut := [each for each in ids if each.endswith(CUT)]:
        values.append(cut)
        return (
            f"({condition} OR {id_expression(term.watched(), partial(_text_of, alias=alias))} = ANY (${len(values)}))"
        )
    return condition


def _has_entity_in(key: Term, own: TableRows, own_key: Term, *, tenant: str, values: list[object]) -> str:
    """Return the condition that the entity of a row belongs to a tenant."""
    assert own.tenant
    cast = "" if ID_TYPES[key.column.type] == ID_TYPES[own_key.column.type] else "::text"
    cast = "::text" if "enum" in (key.column.type, own_key.column.type) else cast
    same = f"e.{quoted(own_key.column.name)}{cast} = t.{quoted(key.column.name)}{cast}"
    return f"EXISTS (SELECT FROM {own.table.sql} AS e WHERE {same} AND {_has_ids(own.tenant, [tenant], values, 'e')})"


def _id_of(term: Term) -> str:
    return id_expression(term.watched(), _text_of)


def _text_of(column: str, alias: str = "t") -> str:
    return f"(to_jsonb({alias}.{quoted(column)}) #>> '{{}}')"
