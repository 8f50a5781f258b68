"""Translates the condition of a list filter for an ORM."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Protocol, TypeVar

import grpc

from .declarations import Declaration
from .errors import CallFailed
from .values import Condition

E = TypeVar("E")

ID = ""
"""The name of the column with the entity's id."""


class Expressions(Protocol[E]):
    """Makes the expressions of an ORM. They may be NULL in place of false, except for that of ``negated``."""

    def any_of(self, operands: Sequence[E]) -> E:
        """False without operands."""

    def all_of(self, operands: Sequence[E]) -> E:
        """True without operands."""

    def negated(self, operand: E) -> E:
        """True unless the operand is."""

    def one_of(self, column: Any, ids: Sequence[str]) -> E:
        """The column holds exactly one of the ids."""

    def is_true(self, column: Any) -> E:
        """The column is true."""


def columns_of(declaration: Declaration) -> dict[str, Any]:
    """Return the declared relations and boolean attributes that are one column of the entity's row, by their names.

    They apply only to rows of the declared class.
    """
    found: dict[str, list[Any]] = {}
    for source in declaration.sources:
        name = f"{source.name}@{source.subject_type}#{source.subject_relation}".rstrip("#@")
        is_filtered = source.where or source.conditions
        is_column = source.key is declaration.key and not is_filtered and (source.subject_type or source.kind is bool)
        found.setdefault(name, []).append(source.value if is_column else None)
    return {name: columns[0] for name, columns in found.items() if len(columns) == 1 and columns[0] is not None}


def translated(condition: Condition, columns: Mapping[str, Any], expressions: Expressions[E]) -> E:
    """Return the expression. columns: by name, with ``ID``. Raises CallFailed for an unknown operator."""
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
