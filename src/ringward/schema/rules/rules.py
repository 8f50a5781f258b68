"""Compiles CEL rules once per schema version, and evaluates them with typed arguments and the request's context.

No input may hang or crash a node, and the library cannot be interrupted, so everything is bounded before it runs.
The expression is limited by the library's own depth limit, by MAX_BODY_CHARACTERS, and by the work that it can cause
(rule_cost.py). The values are limited by MAX_VALUE_DEPTH and by their size.
The choice of library: docs/adr/0002-cel-library.md.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from itertools import product
from typing import Any

from ringward.model.attributes import AttributeKind, PlainValue
from ringward.model.errors import ErrorCode, InvalidSchema, RuleFailed
from ringward.schema.rules.cel_chains import shorten_chains
from ringward.schema.rules.cel_library import cel, require_cel
from ringward.schema.rules.cel_tree import context_keys, declared_parameters, tree_of, unwrapped
from ringward.schema.rules.rule_cost import MAX_INPUT_SIZE, MAX_WORK, CostEstimate, RuleExpression, size_of_text
from ringward.schema.rules.rule_errors import failure_reason
from ringward.schema.rules.rule_functions import MAX_VALUE_DEPTH, Parameter, cel_extension
from ringward.schema.rules.time_zones import needs_zone_checks, with_zone_checks, zone_extension
from ringward.schema.tokens import code_replaced, without_block_comments

MAX_BODY_CHARACTERS = 16_384
"""The longest rule body. Longer costs compile time, a few milliseconds per thousand characters at the worst."""

MIN_INPUT_SIZE = 1
"""A rule that cannot take inputs of even this size is refused with its schema."""

_TOO_DEEP = "Exceeded max recursion depth"


@dataclass(frozen=True, slots=True)
class Rule:
    """A compiled rule, which any thread may evaluate.

    Rules are equal if their names, parameters and bodies are.

    Attributes:
        parameters: In order of declaration.
        body: The CEL as written, without surrounding whitespace.
        checked_expr: The serialised google.api.expr.v1alpha1.CheckedExpr, with positions counted in the body.
        context_keys: The keys of the context data that the rule can read; None for all. It is not given the others.
        declared: The parameters that its calls of ``parameters()`` declare.
    """

    name: str
    parameters: Mapping[str, AttributeKind]
    body: str
    checked_expr: bytes = field(compare=False, repr=False)
    context_keys: frozenset[str] | None = field(compare=False, repr=False)
    declared: Mapping[str, Parameter] = field(compare=False, repr=False)
    _expression: cel.Expression = field(compare=False, repr=False)
    _cost_model: RuleExpression = field(compare=False, repr=False)
    _largest_input: int = field(compare=False, repr=False)  # inputs up to this total size need no estimate
    _inputs: tuple[str, ...] = field(compare=False, repr=False)  # the parameters the body mentions
    _reads_context: bool = field(compare=False, repr=False)
    _aliases: Aliases = field(compare=False, repr=False)

    @classmethod
    def compile(cls, name: str, parameters: Mapping[str, AttributeKind], body: str) -> Rule:
        """Type-check a body against its parameters, and return the rule.

        Raises:
            InvalidSchema: With a position that is counted from the start of the body.
            RulesUnavailable: Without the CEL library.
        """
        require_cel()
        if "context" in parameters:
            hint = "every rule has a variable 'context' already; rename the parameter"
            raise _fault("overlapping identifier for name 'context'", hint=hint)
        if len(body) > MAX_BODY_CHARACTERS:
            raise _fault(f"rule body has {len(body)} characters, at most {MAX_BODY_CHARACTERS} are accepted")
        aliases = aliases_for(parameters, body)
        expression = _compiled(parameters, body, aliases)
        if expression.return_type() != cel.Type.BOOL:
            found = expression.return_type().name().lower()
            hint = "compare it, for example with == true" if found == "dyn" else ""
            raise _fault(f"rule expression must result in a boolean type not {found}", hint=hint)
        checked_expr = unwrapped(expression.serialize())
        # An alias is as long as its parameter, so replacing it in the bytes leaves the protobuf encoding valid.
        for parameter, alias in aliases.items():
            checked_expr = checked_expr.replace(alias.encode(), parameter.encode())
        cost_model = RuleExpression(tree_of(checked_expr))
        try:
            declared = declared_parameters(cost_model.tree)
        except ValueError as error:
            raise _fault(str(error)) from None
        # Booleans and numbers have size 1, while a string can have any size.
        elements = {name: None if kind.element is AttributeKind.STRING else 1 for name, kind in parameters.items()}
        largest = cost_model.largest_input({**elements, "context": None})
        if largest < MIN_INPUT_SIZE:
            hint = "a macro repeats a costly operation: nested map calls that double a value, or a large counted regex"
            raise _fault(f"rule may need more than {MAX_WORK} steps even for small inputs", hint=hint)
        # Only the expression that runs gets the checks of time zones. checked_expr stays as the author wrote it.
        if needs_zone_checks(cost_model.tree):
            try:
                expression = _compiled(parameters, with_zone_checks(body, may_nest=True), aliases, zone_extension())
            except InvalidSchema:  # the rule is at the parser's depth limit
                expression = _compiled(parameters, with_zone_checks(body, may_nest=False), aliases, zone_extension())
        mentioned = cost_model.inputs()
        inputs = tuple(parameter for parameter in parameters if parameter in mentioned)
        return cls(
            name,
            parameters,
            body,
            checked_expr,
            context_keys(cost_model.tree),
            declared,
            _expression=expression,
            _cost_model=cost_model,
            _largest_input=largest,
            _inputs=inputs,
            _reads_context="context" in mentioned,
            _aliases=aliases,
        )

    def evaluate(self, arguments: Mapping[str, PlainValue], data: Mapping[str, Any]) -> bool:
        """Return whether the rule holds for the arguments and the request's context data.

        Args:
            arguments: One value per parameter.
            data: JSON values, with numbers as floats.

        Raises:
            RuleFailed: Where CEL fails (a missing key of the data, division by zero, overflow, mixed arithmetic), and
                for values that could need more than MAX_WORK steps. Its text names the rule, and never quotes an
                argument.
        """
        # Pass only what the body mentions, so that nothing else is converted or counts towards the bound.
        variables: dict[str, Any] = {}
        for name in self._inputs:
            if name in arguments:
                value = arguments[name]
                variables[name] = list(value) if isinstance(value, tuple) else value
        if self._reads_context:
            keys = self.context_keys
            variables["context"] = {"data": data if keys is None else {key: data[key] for key in keys if key in data}}
        try:
            self._require_bounded(variables)
        except RuleFailed as error:
            raise self._failure(str(error)) from None
        for name, alias in self._aliases.items():
            if name in variables:
                variables[alias] = variables.pop(name)
        try:
            result = self._expression.eval(data=variables).value()
        except (RuntimeError, MemoryError, TypeError, ValueError) as error:
            result = error
        # The library raises some errors and returns others as the value.
        if isinstance(result, bool):
            return result
        tree = self._cost_model.tree
        raise self._failure(failure_reason(_plain(str(result)), tree, data, reads_attributes=bool(self._inputs)))

    def _failure(self, reason: str) -> RuleFailed:
        return RuleFailed(f"failed to evaluate expression: rule {self.name!r}: {reason}")

    def _require_bounded(self, variables: Mapping[str, Any]) -> None:
        size = sum([size_of_value(value) for value in variables.values()])
        # Inputs up to this size were proved safe when the rule was compiled. Larger ones need an estimate of their own.
        if size <= self._largest_input:
            return
        if size <= MAX_INPUT_SIZE:
            known = {name: CostEstimate.of(value) for name, value in variables.items()}
            if self._cost_model.bound(known) <= MAX_WORK:
                return
        raise RuleFailed(f"inputs too large: it could need more than {MAX_WORK} steps")


def size_of_value(value: object, depth: int = 0) -> int:
    """Return the size of a value in the units of rule_cost.py.

    Raises RuleFailed for what the library cannot take: values nested deeper than MAX_VALUE_DEPTH, and strings that hold
    a NUL, which it would cut off there, or a lone surrogate.
    """
    match value:
        case str():
            return _checked_text_size(value)
        case None | bool() | float() | int():
            return 1
        case dict() | list() | Mapping() if depth == MAX_VALUE_DEPTH:
            raise RuleFailed(f"values nest deeper than {MAX_VALUE_DEPTH} levels")
        case dict() | Mapping():
            return 1 + sum([_checked_text_size(key) + size_of_value(item, depth + 1) for key, item in value.items()])
        case list():
            return 1 + sum([size_of_value(item, depth + 1) for item in value])
        case _:
            raise RuleFailed(f"expected a JSON value, got {type(value).__name__}")


def _checked_text_size(text: str) -> int:
    if "\0" in text or not (text.isascii() or _is_encodable(text)):
        raise RuleFailed("a text holds a NUL or is not valid Unicode")
    return size_of_text(text)


def _is_encodable(text: str) -> bool:
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True


def _compiled(
    parameters: Mapping[str, AttributeKind], body: str, aliases: Aliases, *extensions: cel.CelExtension
) -> cel.Expression:
    variables = {aliases.get(name, name): _cel_type(kind) for name, kind in parameters.items()}
    text = with_aliases(without_block_comments(body), aliases)
    options = cel.Options(enable_pratt_parser=False)  # the newer parser refuses some rules that are already stored
    try:
        environment = cel.NewEnv(
            variables={**variables, "context": cel.Type.DYN}, extensions=[cel_extension(), *extensions], options=options
        )
        return environment.compile(text)
    except (RuntimeError, TypeError) as error:
        if _TOO_DEEP not in str(error):
            raise _first_fault(without_aliases(str(error), aliases)) from error
    # A long chain of operators may be what is too deep. The rewritten text has other positions, so they are not
    # reported.
    try:
        return environment.compile(shorten_chains(text))
    except (RuntimeError, TypeError) as error:
        raise _first_fault(without_aliases(str(error), aliases), has_positions=False) from error


def _cel_type(kind: AttributeKind) -> cel.Type:
    scalar = {
        AttributeKind.BOOLEAN: cel.Type.BOOL,
        AttributeKind.STRING: cel.Type.STRING,
        AttributeKind.INTEGER: cel.Type.INT,
        AttributeKind.DOUBLE: cel.Type.DOUBLE,
    }[kind.element]
    return cel.Type.List(scalar) if kind.is_array else scalar


def _first_fault(text: str, *, has_positions: bool = True) -> InvalidSchema:
    """Return the error of the library's report that comes first in the body; the report is in order of discovery."""
    found = re.findall(r"ERROR: <input>:(-?\d+):(-?\d+): ([^\n]*)", text)
    line, column, message = min(((int(line), int(column), text) for line, column, text in found), default=(1, 1, text))
    if "recursion" in message:
        return _fault(_plain(message), hint="the expression nests too deep or has too long a chain; use parentheses")
    return _fault(_plain(message), max(line, 1), max(column, 1)) if has_positions else _fault(_plain(message))


def _plain(text: str) -> str:
    """Return the first line of a message of the library, without its status words."""
    return re.sub(r"^[A-Z_]+: | \[[A-Z_]+\]$", "", text.partition("\n")[0])


def _fault(message: str, line: int = 1, column: int = 1, *, hint: str = "") -> InvalidSchema:
    return InvalidSchema(message, line=line, column=column, code=ErrorCode.SCHEMA_COMPILE, hint=hint)


# --- parameters that are named like one of CEL's types ---
#
# The library takes each of these names for declared already. So such a parameter gets an alias of the same length,
# which stands for it wherever the body has its name as a variable; all positions stay right. Where the library names
# the variable, in errors and in the checked expression, the alias is turned back.

_TYPES = frozenset(
    {"bool", "bytes", "double", "dyn", "int", "list", "map", "null_type", "string", "type", "uint"}
)  # Source: cel-spec, language definition, "Values"

Aliases = Mapping[str, str]
"""The alias of each parameter that has one."""


def aliases_for(parameters: Iterable[str], body: str) -> Aliases:
    """Return an alias for each parameter that needs one."""
    return {name: _unused(len(name), body) for name in parameters if name in _TYPES}


def with_aliases(body: str, aliases: Aliases) -> str:
    """Return the body with aliases in place of parameters; fields and functions of the same name stay as they are."""
    if not aliases:
        return body
    names = re.compile(rf"(?<![\w.])({'|'.join(aliases)})(?![\w]|\s*\()")
    return code_replaced(body, lambda code: names.sub(lambda found: _alias_in(code, found, aliases), code))


def without_aliases(text: str, aliases: Aliases) -> str:
    """Return a text of the library with the parameters' names in place of their aliases."""
    for name, alias in aliases.items():
        text = text.replace(alias, name)
    return text


def _alias_in(code: str, found: re.Match[str], aliases: Aliases) -> str:
    is_field = code[: found.start()].rstrip().endswith(".")
    return found[0] if is_field else aliases[found[0]]


def _unused(length: int, body: str) -> str:
    """Return a name of this length that neither the body nor the library uses."""
    return next(name for letters in product("QZXJK", repeat=length) if (name := "".join(letters)) not in body)
