"""Converts ids to the values of SQLAlchemy columns, and tests a column against any number of them."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from itertools import count
from typing import Any
from uuid import UUID

from sqlalchemy import ARRAY, BigInteger, ColumnElement, Enum, Integer, String, Text, TypeDecorator, Uuid, bindparam
from sqlalchemy.engine.default import DefaultDialect
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql.functions import FunctionElement

from ..keys import EXACT_COLLATIONS, id_text, keys_of

_DIALECT = DefaultDialect()
_FEW_VALUES = 64
_numbers = count()  # make the texts of statements unique; see ``holds``


def holds(column: Any, ids: Iterable[str]) -> ColumnElement[bool]:
    """Return the condition that a column holds exactly one of the ids, whatever its collation."""
    values = values_of(column, ids)
    kind = column.type
    # PostgreSQL hashes an array only of the column's own type. Widen it only if an id would not fit.
    if isinstance(kind, Integer):
        is_narrow = not isinstance(kind, BigInteger) and all(abs(each) < 2**31 for each in values)
        kind = Integer() if is_narrow else BigInteger()
    whole = bindparam(None, values, type_=_ValuesParameter(kind))
    # From its sixth run on, PostgreSQL may use a generic plan for a prepared statement, which scans the array for each
    # row. So a statement with a large set gets a unique number in its text, and is never run again as the same one.
    unique: list[Any] = [bindparam(None, next(_numbers), literal_execute=True)] if len(values) > _FEW_VALUES else []
    return _InSet(column, whole, bindparam(None, values, type_=kind, expanding=True), *unique).as_comparison(1, 2)


class _ValuesParameter(TypeDecorator[Any]):
    """Values of a type as one parameter: an array on PostgreSQL, and else JSON."""

    impl = Text
    cache_ok = True

    def __init__(self, kind: Any) -> None:
        super().__init__()
        self.kind = kind

    def load_dialect_impl(self, dialect: Any) -> Any:
        """Return the parameter's type, which is plain text for any text column: a cast with a length would cut ids."""
        return ARRAY(Text() if _is_text(self.kind, dialect) else self.kind) if dialect.name == "postgresql" else Text()

    def process_bind_param(self, value: Any, dialect: Any) -> Any:
        if dialect.name == "postgresql" and not _is_text(self.kind, dialect):
            return value
        write = self.kind.dialect_impl(dialect).bind_processor(dialect)
        stored = [*map(write, value)] if write else value
        return stored if dialect.name == "postgresql" else json.dumps(stored)


class _InSet(FunctionElement[bool]):
    """The test that a column is in a set.

    Its clauses are the column, the values as one parameter, the same values as many parameters for other databases, and
    perhaps a number that makes the statement's text unique.
    """

    inherit_cache = True


@compiles(_InSet)
def _compile(element: _InSet, compiler: Any, **options: Any) -> str:
    """Return the SQL for ``_InSet``.

    Text is compared twice: in the column's collation, so that its index applies, and byte by byte.
    """
    column, whole, expanded, *unique = element.clauses
    dialect = compiler.dialect
    process = partial(compiler.process, **options)
    fits_json = dialect.name == "sqlite" and bytes not in python_types(column.type)
    if not (dialect.name == "postgresql" or fits_json):
        return f"({process(column.in_(expanded))})"
    forms = ["{} = ANY ({})", 'CAST({} AS text) COLLATE "C" = ANY ({})']
    if dialect.name == "sqlite":
        forms = [f"{{}}{each} IN (SELECT value FROM json_each({{}}))" for each in ("", " COLLATE BINARY")]  # noqa: S608
    forms = forms if _is_text(column.type, dialect) else forms[:1]
    tests = [form.format(process(column.self_group()), process(whole)) for form in forms]
    tests += (f"{process(each)} IS NOT NULL" for each in unique if dialect.name == "postgresql")
    return f"({' AND '.join(tests)})"


def _is_text(kind: Any, dialect: Any) -> bool:
    while isinstance(kind, TypeDecorator):
        kind = kind.load_dialect_impl(dialect)
    return isinstance(kind, String) and not isinstance(kind, Enum)


def caseless_key(column: Any) -> Any:
    """Return the primary key that a column is or refers to, if that may ignore case; else None."""
    key = next((each.column for each in column.foreign_keys), column)
    kind = getattr(key.type, "impl_instance", key.type)
    kinds = (kind, *getattr(kind, "_variant_mapping", {}).values())
    is_caseless = any(
        type(each).__name__.upper() == "CITEXT" or getattr(each, "collation", None) not in EXACT_COLLATIONS
        for each in kinds
    )
    return key if is_caseless and key.primary_key and len(key.table.primary_key) == 1 else None


def is_stored_as_id(kind: Any, dialect: Any) -> bool:
    """Return whether the text of a stored value is its id."""
    stored = kind.dialect_impl(dialect)
    if isinstance(stored, Uuid):
        return bool(dialect.name == "postgresql" and stored.native_uuid)
    if isinstance(stored, TypeDecorator):
        hooks = ("process_result_value", "result_processor", "column_expression")
        is_plain = all(getattr(type(stored), each) is getattr(TypeDecorator, each) for each in hooks)
        return is_plain and is_stored_as_id(stored.impl_instance, dialect)
    is_stock = type(kind).__module__.startswith("sqlalchemy.")
    return is_stock and isinstance(stored, Integer | String) and not isinstance(stored, Enum)


def values_of(column: Any, ids: Iterable[str]) -> list[Any]:
    """Return the values of a column that have these ids.

    A ``TypeDecorator`` need not say which Python type it takes. So a value counts if it is read back as the same id.
    """
    kinds = [*python_types(column.type)]
    if isinstance(column.type, TypeDecorator):
        kinds += (UUID, int, str)
    processed = column.type.dialect_impl(_DIALECT)
    write = processed.bind_processor(_DIALECT)
    read = processed.result_processor(_DIALECT, None)

    def convert(text: str) -> object:
        for kind in kinds:
            with suppress(ValueError, TypeError, AttributeError, LookupError):
                parsed = getattr(kind, "fromisoformat", kind)(text)
                stored = write(parsed) if write else parsed
                value = read(stored) if read else stored
                if id_text(value) == text:
                    return value
        raise ValueError(text)

    return keys_of(ids, convert)


def python_types(kind: Any) -> Iterator[Any]:
    """Yield the Python types of a column's type and of those that it decorates, where they declare one."""
    with suppress(NotImplementedError):
        if kind.python_type is not object:
            yield kind.python_type
    if isinstance(kind, TypeDecorator):
        yield from python_types(kind.impl_instance)
