"""A sample schema, and helpers that compile and evaluate rules."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ringward.model.attributes import AttributeKind, PlainValue
from ringward.schema.rules.rules import Rule

SAMPLE = """
entity user {}
entity team {
  relation lead @user
  relation member @user @team#lead
}
entity file {
  relation owner @user
  relation team @team
  attribute listed boolean
  attribute size integer
  permission read = (owner or team.member) and listed
  action purge = owner not small(size)
}
rule small(size integer) {
  size < 10
}
"""
PARAMETERS = {
    "b": AttributeKind.BOOLEAN,
    "n": AttributeKind.INTEGER,
    "d": AttributeKind.DOUBLE,
    "s": AttributeKind.STRING,
    "bs": AttributeKind.BOOLEAN_ARRAY,
    "ns": AttributeKind.INTEGER_ARRAY,
    "ds": AttributeKind.DOUBLE_ARRAY,
    "ss": AttributeKind.STRING_ARRAY,
}
ARGUMENTS: dict[str, PlainValue] = {
    "b": True,
    "n": 7,
    "d": 1.5,
    "s": "abc",
    "bs": (True, False),
    "ns": (1, 2, 3),
    "ds": (0.5, 1.5),
    "ss": ("a", "b"),
}
DATA = {
    "flag": True,
    "x": 3.0,
    "name": "abc",
    "l": [1.0, 2.0],
    "m": {"k": "v"},
    "none": None,
    "at": "2024-03-01T12:30:00Z",
}


def rule(body: str) -> Rule:
    return Rule.compile("r", PARAMETERS, body)


def evaluate(body: str, arguments: Mapping[str, PlainValue] = ARGUMENTS, data: Mapping[str, Any] = DATA) -> bool:
    return rule(body).evaluate({**ARGUMENTS, **arguments}, data)
