"""Django's expressions for the condition of a list filter."""

from __future__ import annotations

import json
from collections.abc import Sequence
from functools import partial
from typing import Any, NamedTuple

from django.core.exceptions import ValidationError
from django.db.models import BigIntegerField, BooleanField, CharField, Func, IntegerField, Q, TextField, Value
from django.db.models.lookups import In

from ..keys import keys_of


class ConditionalKey(NamedTuple):
    """A foreign key that counts only under some conditions, such as that no manager hides its parent."""

    field: Any
    conditions: Sequence[Any]


class DjangoExpressions:
    """Implements ``Expressions``; a column is a field or a ``ConditionalKey``."""

    def any_of(self, operands: Sequence[Any]) -> Any:
        """See Expressions."""
        return Q(*operands, _connector=Q.OR) if operands else Q(Value(False))

    def all_of(self, operands: Sequence[Any]) -> Any:
        """See Expressions."""
        return Q(*operands) if operands else Q(Value(True))

    def negated(self, operand: Any) -> Any:
        """See Expressions."""
        return Q(Func(operand, template="((%(expressions)s) IS NOT TRUE)", output_field=BooleanField()))

    def one_of(self, column: Any, ids: Sequence[str]) -> Any:
        """See Expressions."""
        if isinstance(column, ConditionalKey):
            return Q(self.one_of(column.field, ids), *column.conditions)
        field = target_of(column)
        return Q(_InSetLookup(column.attname, field, keys_of(ids, partial(key_of, field))))

    def is_true(self, column: Any) -> Any:
        """See Expressions."""
        return Q(**{column.attname: True})


def target_of(field: Any) -> Any:
    """Return the field at the end of a chain of foreign keys, whose type a column has."""
    return target_of(field.target_field) if field.is_relation else field


def key_of(field: Any, text: str) -> object:
    """Return the value of a field for an id, or raise ValueError."""
    try:
        return field.to_python(text)
    except ValidationError as error:
        raise ValueError(text) from error


class _InSetLookup(Func):  # type: ignore[misc]  # Django has no types
    """The test that a column holds one of some values, which are a single parameter on PostgreSQL and SQLite.

    Text is compared twice: in the column's collation, so that its index applies, and byte by byte.
    """

    def __init__(self, name: str, field: Any, values: Sequence[Any]) -> None:
        super().__init__(name, output_field=BooleanField())
        self._field = field
        self._values = values

    def as_sql(self, compiler: Any, connection: Any, **_: object) -> tuple[str, Sequence[object]]:
        column = self.source_expressions[0]
        field = self._field
        if connection.vendor not in ("postgresql", "sqlite"):
            return compiler.compile(In(column, self._values))  # type: ignore[no-any-return]  # Django has no types
        stored: Any = [field.get_db_prep_value(each, connection) for each in self._values]
        is_text = isinstance(field, CharField | TextField)
        if connection.vendor == "sqlite":
            stored = json.dumps(stored)
            forms = [f"{{}}{each} IN (SELECT value FROM json_each(%s))" for each in ("", " COLLATE BINARY")]  # noqa: S608
        else:
            kind = "text" if is_text else self._element_type(connection)  # a cast to text with a length would cut ids
            forms = [f"{{}} = ANY (%s::{kind}[])", 'CAST({} AS text) COLLATE "C" = ANY (%s::text[])']
        forms = forms if is_text else forms[:1]
        name, parameters = compiler.compile(column)
        return f"({' AND '.join(form.format(name) for form in forms)})", [*parameters, stored] * len(forms)

    def _element_type(self, connection: Any) -> str:
        """Return the type of the array's elements.

        PostgreSQL hashes an array only of the column's own type, so it is widened only if an id would not fit.
        """
        if not isinstance(self._field, IntegerField):
            return str(self._field.cast_db_type(connection))
        is_narrow = not isinstance(self._field, BigIntegerField) and all(abs(each) < 2**31 for each in self._values)
        return "integer" if is_narrow else "bigint"
