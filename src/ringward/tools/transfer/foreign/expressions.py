"""Defines the targets of relations and the expressions of permissions during translation, and prints them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

ALL = "all"
"""The operator of SpiceDB's ``label.all(allows)``, whose one operand is the arrow. It is replaced before printing."""


class ForeignTarget(NamedTuple):
    """A kind of subject that a relation takes, such as ``group#member`` or ``user:* with at_night``."""

    type: str
    relation: str = ""
    is_wildcard: bool = False
    condition: str = ""

    def __str__(self) -> str:
        """Return the text without the condition."""
        return self.type + (":*" if self.is_wildcard else self.relation and f"#{self.relation}")


class Operation(NamedTuple):
    """Members combined by ``or``, ``and`` or ``not``, from left to right."""

    operator: str
    operands: Sequence[Expression]


Expression = str | Operation
"""A member, an arrow such as ``parent.view``, or an operation."""


def leaves(expression: Expression) -> Iterator[str]:
    """Yield the members and arrows of an expression."""
    if isinstance(expression, str):
        yield expression
    else:
        for operand in expression.operands:
            yield from leaves(operand)


def print_expression(expression: Expression) -> str:
    """Return the text of an expression, with parentheses wherever operators are mixed."""
    if isinstance(expression, str):
        return expression
    operands = [each if isinstance(each, str) else f"({print_expression(each)})" for each in expression.operands]
    first = expression.operands[0]
    if not isinstance(first, str) and first.operator == expression.operator:  # chains associate to the left
        operands[0] = operands[0][1:-1]
    return f" {expression.operator} ".join(operands)
