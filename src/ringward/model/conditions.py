"""Defines and combines the conditions on an application's rows that ``Lookup.Filter`` returns."""

from __future__ import annotations

from collections.abc import Iterable, Set
from dataclasses import dataclass
from enum import Enum, auto

ID = ""
"""The column that holds the entity's id; no relation or attribute has this name."""


class Operator(Enum):
    """The operator of a condition.

    IN and IS_TRUE are false for a column without a value, so their negation is true.
    """

    ANY = auto()
    ALL = auto()
    NOT = auto()
    IN = auto()
    IS_TRUE = auto()


@dataclass(frozen=True, slots=True, eq=False)
class Condition:
    """A tree of conditions, whose parts may be shared.

    Attributes:
        size: The number of nodes and values when the tree is written out.
        levels: The height of the tree.
    """

    operator: Operator
    operands: tuple[Condition, ...] = ()
    column: str = ID
    values: Set[str] = frozenset()
    size: int = 1
    levels: int = 1


TRUE = Condition(Operator.ALL)
FALSE = Condition(Operator.ANY)


def one_of(column: str, values: Set[str]) -> Condition:
    """Return the condition that a column has one of the values."""
    return Condition(Operator.IN, column=column, values=values, size=1 + len(values)) if values else FALSE


def is_true(column: str) -> Condition:
    """Return the condition that a column is true."""
    return Condition(Operator.IS_TRUE, column=column)


def negated(condition: Condition) -> Condition:
    """Return the negation of a condition."""
    if condition.operator is Operator.NOT:
        return condition.operands[0]
    if condition is TRUE:
        return FALSE
    if condition is FALSE:
        return TRUE
    return _combine(Operator.NOT, [condition])


def any_of(conditions: Iterable[Condition]) -> Condition:
    """Return the disjunction of conditions, with the value sets of each column merged."""
    operands = _flattened(Operator.ANY, conditions)
    if TRUE in operands:
        return TRUE
    sets: dict[str, Set[str]] = {}
    for each in operands:
        if each.operator is Operator.IN:
            sets[each.column] = sets[each.column] | each.values if each.column in sets else each.values
    others = [each for each in operands if each.operator is not Operator.IN]
    return _combine(Operator.ANY, [*(one_of(*each) for each in sets.items()), *others]) if operands else FALSE


def all_of(conditions: Iterable[Condition]) -> Condition:
    """Return the conjunction of conditions."""
    operands = _flattened(Operator.ALL, conditions)
    if FALSE in operands:
        return FALSE
    return _combine(Operator.ALL, operands) if operands else TRUE


def _flattened(operator: Operator, conditions: Iterable[Condition]) -> list[Condition]:
    parts = (each.operands if each.operator is operator else (each,) for each in conditions)
    return [*dict.fromkeys(each for part in parts for each in part)]


def _combine(operator: Operator, operands: list[Condition]) -> Condition:
    if len(operands) == 1 and operator is not Operator.NOT:
        return operands[0]
    size = sum(each.size for each in operands)
    levels = max(each.levels for each in operands)
    return Condition(operator, tuple(operands), size=size + 1, levels=levels + 1)
