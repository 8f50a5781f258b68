"""Translates the condition of a list filter for an ORM."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Protocol

import grpc

from .declarations import Declaration
from .errors import CallFailed
from .values import Condition

ID = ""
"""The name of the column with the entity's id."""


class Expressions[E](Protocol):
    """Builds the SQL expressions of an ORM.

    An expression may evaluate to NULL instead of false, except for the result of ``negated``.
    """

    def any_of(self, operands: Sequence[E]) -> E:
        """Return the OR of the operands, which is false if there are none."""

    def all_of(self, operands: Sequence[E]) -> E:
        """Return the AND of the operands, which is true if there are none."""

    def negated(self, operand: E) -> E:
        """Return an expression that is true if the operand is false or NULL."""

    def one_of(self, column: Any, ids: Sequence[str]) -> E:
        """Return an expression that is true if the column's value exactly equals one of the ids."""

    def is_true(self, column: Any) -> E:
        """Return an expression that is true if the boolean column is true."""


def columns_of(declaration: Declaration) -> dict[str, Any]:
    """Return the declared relations and boolean attributes that are one column of the entity's row, by their names.

    A name is ``public`` for an attribute, and ``owner@user`` or ``team@team#member`` for a relation.
    The columns apply only to rows of the declared class.
    """
    found: dict[str, list[Any]] = {}
    for source in declaration.sources:
        name = f"{source.name}@{source.subject_type}#{source.subject_relation}".rstrip("#@")
        is_filtered = source.where or source.conditions
        is_column = source.key is declaration.key and not is_filtered and (source.subject_type or source.kind is bool)
        found.setdefault(name, []).append(source.value if is_column else None)
    # A relation with several sources has subjects that no single column shows.
    return {name: columns[0] for name, columns in found.items() if len(columns) == 1 and columns[0] is not None}


def translated[E](condition: Condition, columns: Mapping[str, Any], expressions: Expressions[E]) -> E:
    """Return the ORM's expression for a condition.

    Args:
        columns: The ORM's columns by their names in the filter, including ``ID``.

    Raises:
        CallFailed: The condition has an unknown operator.
    """
    operands = [translated(each, columns, expressions) for each in condition.operands]
    match condition.operator, operands:
        case "any", _:
            return expressions.any_of(operands)
        case "all", _:
            return expressions.all_of(operands)
        case "not", [operand]:
            return expressions.negated(operand)
        case "in", []:
            return expressions.one_of(columns[condition.column], condition.values)
        case "is_true", []:
            return expressions.is_true(columns[condition.column])
    raise CallFailed(f"the filter has the unknown operator {condition.operator!r}", grpc.StatusCode.UNIMPLEMENTED)
