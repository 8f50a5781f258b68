"""Translates a condition of OpenFGA, or a caveat of SpiceDB, into the body of a rule.

Both are CEL already. The rule binds their parameters with ``parameters`` and keeps the expression:

    [parameters("amount: double, ceiling: double", stored, context.data)].all(p,
      p.amount <= p.ceiling
    )
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterator, Mapping
from typing import NamedTuple

from ringward.model.attributes import AttributeKind
from ringward.model.errors import InvalidSchema
from ringward.schema.rules.rule_functions import parse_parameters
from ringward.schema.rules.rules import Rule
from ringward.schema.tokens import split_at_strings
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer.foreign.names import unused_name
from ringward.tools.transfer.foreign.tokens import Tokens

_NAME = re.compile(r"(?P<field>\.\s*)?\b(?P<name>[A-Za-z_]\w*)(?=(?P<call>\s*\()?)")
_MACRO_VARIABLE = re.compile(r"\.\s*(?:all|exists|exists_one|map|filter)\s*\(\s*(\w+)\s*,")
_CONVERSIONS = {"timestamp": "timestamp({})", "duration": "duration({})", "uint": "dyn(uint({}))"}


class ForeignCondition(NamedTuple):
    """A condition as it was written.

    Attributes:
        title: Names it in messages, such as ``caveat at_night``.
        declaration: Its parameters, in the form that the rule function ``parameters`` takes.
    """

    title: str
    declaration: str
    body: str
    place: str
    line: int
    body_line: int


def take_condition(tokens: Tokens, title: str, *, needs_all_values: bool) -> ForeignCondition:
    """Take the parameters and the expression that follow a condition's name.

    Args:
        needs_all_values: Whether a missing value fails the condition even if the others decide it, as in OpenFGA.
    """
    line = tokens.line
    parameters = []
    tokens.take("(")
    while not tokens.skip(")"):
        name = tokens.take()
        tokens.skip(":")
        type_ = tokens.take()
        while tokens.next in ("<", ">") or type_.endswith("<"):
            type_ += tokens.take()
        parameters.append(f"{name}{'' if needs_all_values else '?'}: {type_}")
        if tokens.next != ")":
            tokens.take(",")
    tokens.take("{")
    body_line = tokens.line
    body = tokens.take()
    tokens.take("}")
    return ForeignCondition(title, ", ".join(parameters), body, tokens.place, line, body_line)


def rule_body(condition: ForeignCondition, stored: str) -> str:
    """Return the body of the rule for a condition.

    Args:
        stored: The name of the rule's argument, which holds a grant's values as JSON.

    Raises:
        UnusableFile: The condition is invalid, or would mean something else here.
    """
    pieces = list(split_at_strings(condition.body))
    # Blank out strings but keep their line breaks, so that searches see only code and line numbers stay right.
    code = "".join(part + re.sub(r"[^\n]+", '""', string) for part, string in pieces)
    variable = unused_name("p", set(re.findall(r"\w+", code)))
    try:
        types = {name: each.type for name, each in parse_parameters(condition.declaration).items()}
        values = {name: _converted(f"{variable}.{name}", type_) for name, type_ in types.items()}
    except ValueError as error:
        raise _refusal(condition, condition.line, str(error)) from None
    if difference := min(_differences(code, types, reserved=(stored, "context")), default=None):
        raise _refusal(condition, condition.body_line + code.count("\n", 0, difference[0]), difference[1])

    def replace(found: re.Match[str]) -> str:
        """Turn a parameter such as ``amount`` into ``p.amount``, and leave functions and fields as they are."""
        return found[0] if found["call"] else values.get(found[0], found[0])

    expression = "".join(re.sub(r"\n[ \t]*", "\n    ", _NAME.sub(replace, part)) + string for part, string in pieces)
    binding = f'[parameters("{condition.declaration}", {stored}, context.data)].all({variable},'
    try:
        Rule.compile("", {stored: AttributeKind.STRING}, f"{binding}{expression.rstrip()})")
    except InvalidSchema as error:
        problem = str(error).partition(": ")[2].removesuffix(" (in container '')")
        raise _refusal(condition, condition.body_line + error.line - 1, problem) from None
    return f"  {binding}\n    {expression.strip()}\n  )"


def _converted(value: str, type_: str) -> str:
    """Return the CEL that gives a value of ``parameters`` its declared type, or raise ValueError."""
    outer, _, inner = type_.removesuffix(">").partition("<")
    if not inner:
        return _CONVERSIONS.get(type_, "{}").format(value)
    if (element := _converted("each", inner)) == "each":
        return value
    if outer == "map":
        raise ValueError(f"the type {type_} is not supported")
    return f"{value}.map(each, {element})"


def _differences(code: str, types: Mapping[str, str], *, reserved: Container[str]) -> Iterator[tuple[int, str]]:
    """Yield the offset and reason of everything that would compile here with another meaning.

    Args:
        code: The expression without the content of its strings.
        reserved: The names that the rule itself defines.
    """
    yield from _stray_parentheses(code)
    for found in _MACRO_VARIABLE.finditer(code):
        if found[1] in types:
            yield found.start(), f"the variable {found[1]!r} hides a parameter; rename it"
    for found in re.finditer(r"\bgetMilliseconds\s*\(", code):
        yield found.start(), "getMilliseconds() is not supported, as its result for a duration differs"
    for found in re.finditer(r"\bstring\s*\(\s*(?:(\w+)\s*\))?", code):
        if types.get(found[1]) not in ("int", "uint", "bool", "string"):
            yield found.start(), "string() is supported only for a parameter of type int, uint, bool or string"
    is_dynamic = any("any" in type_ for type_ in types.values()) or re.search(r"\b(dyn|type)\s*\(", code)
    for found in _NAME.finditer(code):
        name = found[0]
        if name in reserved and name not in types:
            yield found.start(), f"{name!r} is not a parameter"
        # An address is a string here, so among dynamically typed values it could equal one.
        is_address = name == "ipaddress" or "ipaddress" in types.get(name, "")
        if is_address and is_dynamic and not re.match(r"\s*\.\s*in_cidr\b", code[found.end() :]):
            yield found.start(), f"beside values of any type, {name!r} is supported only before .in_cidr()"


def _stray_parentheses(code: str) -> Iterator[tuple[int, str]]:
    """Yield the offset and reason of each parenthesis that would close the macro around the expression."""
    depth = 0
    for found in re.finditer(r"[()]", code):
        depth += 1 if found[0] == "(" else -1
        if depth < 0:
            yield found.start(), "')' has no '('"


def _refusal(condition: ForeignCondition, line: int, problem: str) -> UnusableFile:
    return UnusableFile(f"{condition.place}:{line}: {condition.title}: {problem}")
