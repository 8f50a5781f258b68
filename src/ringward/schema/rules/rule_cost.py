"""Bounds the cost of a rule by the size of its inputs.

CEL always terminates, but can take very long: a variable bound by a macro can be doubled in each of thirty nested
``map`` calls, and lists are copied as they grow. The library stops after 10 000 iterations and at its depth limit, but
it does not bound the cost of one iteration, and an evaluation cannot be interrupted. So the bound is computed first:
upper estimates of sizes and work are propagated through the tree, in units of about 20 ns and 16 bytes.

Sizes: a scalar is 1, a string 1 and another for every eight characters, a list or map the sum of its parts.
Source: cel-spec, language definition, "Performance"; see also docs/adr/0002-cel-library.md.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from ringward.schema.rules.cel_tree import Comprehension, Constant, FunctionCall, Ident, Literal, Node, Select, nodes_of
from ringward.schema.rules.rule_functions import parse_parameters, parse_values

MAX_WORK = 4_000_000
"""The most work of one evaluation: about 0.1 s and 100 MB at the very worst, if every estimate were exact.

Raising it allows rules over larger lists, and lets one request block the process for longer.
"""

MAX_ITERATIONS = 10_000
"""How many iterations the library allows one evaluation, over all macros together."""

CHARACTERS_PER_UNIT = 8

_CAP = 1 << 62
_SIZES = (32_768, 4_096, 1_024, 256, 64, 16, 4, 1)  # the first fits most rules; each one more is a walk of the tree
_INPUT_WORK = 10  # units to convert one unit of input from Python
_ADDRESS_WORK = 1500  # units to parse an address and a range in Python
_PARAMETER_WORK = 600  # units to check and convert one unit of a parameter's value in Python
_VALUES_PER_UNIT = CHARACTERS_PER_UNIT // 2  # in a JSON text
_CONSTANT_TIME = {
    "_&&_",
    "_||_",
    "!_",
    "_?_:_",
    "@not_strictly_false",
    "_[_]",
    "dyn",
    "type",
    "-_",
    "_-_",
    "_*_",
    "_/_",
    "_%_",
}
# These compare two values in step, so they end with the shorter one.
_LOCKSTEP = {"_==_", "_!=_", "_<_", "_<=_", "_>_", "_>=_", "startsWith", "endsWith"}


class CostEstimate(NamedTuple):
    """Upper bounds on the size of an expression's value, and on the work to compute it.

    Attributes:
        text: The value itself, if it is a known string.
        fields: The estimates for a map's values, by key, if known.
        element: The size of the largest element of a list, or key of a map; None if only ``size`` is known.
        length: The number of those elements or keys; None if only ``size`` is known.
        only: The estimate for the element of a one-element list. ``[value].all(x, …)`` uses such a list to bind a name.
    """

    size: int
    work: int = 0
    text: str | None = None
    fields: Mapping[str, CostEstimate] | None = None
    element: int | None = None
    length: int | None = None
    only: CostEstimate | None = None

    @classmethod
    def of(cls, value: object) -> CostEstimate:
        """Measure an input value, in one pass over it.

        Recursive: the depth of inputs has been checked before.
        """
        match value:
            case str():
                return cls(size_of_text(value), text=value)
            case Mapping():
                fields = {key: cls.of(item) for key, item in value.items()}
                keys = [size_of_text(key) for key in fields]
                size = 1 + sum(keys) + sum([field.size for field in fields.values()])
                return cls(size, fields=fields, element=max(keys, default=0), length=len(keys))
            case list() | tuple():
                sizes = [cls.of(item).size for item in value]
                return cls(1 + sum(sizes), element=max(sizes, default=0), length=len(sizes))
            case _:
                return cls(1)

    @property
    def largest_element(self) -> int:
        """An upper bound on the size of the largest element."""
        return self.size if self.element is None else self.element

    @property
    def rounds(self) -> int:
        """An upper bound on the iterations of a macro over the value."""
        return min(self.size if self.length is None else self.length, MAX_ITERATIONS)


_EMPTY = CostEstimate(0, element=0, length=0)


@dataclass(frozen=True, slots=True)
class RuleExpression:
    """The expression tree of one rule, with methods that bound its cost."""

    tree: Node

    def bound(self, inputs: Mapping[str, CostEstimate]) -> int:
        """Return an upper bound on the work of one evaluation over inputs of these sizes."""
        return _estimate(self.tree, inputs).work + _INPUT_WORK * sum(given.size for given in inputs.values())

    def largest_input(self, elements: Mapping[str, int | None]) -> int:
        """Return the largest of a few sizes that every input may have within MAX_WORK; 0 if none fits.

        Args:
            elements: For each input, the size of its elements, or None if that is unknown.
        """
        for size in _SIZES:
            inputs = {name: CostEstimate(size, element=element) for name, element in elements.items()}
            if self.bound(inputs) <= MAX_WORK:
                return size
        return 0

    def inputs(self) -> frozenset[str]:
        """Return the names that the expression mentions, including the variables of comprehensions."""
        return frozenset(node.name for node in nodes_of(self.tree) if isinstance(node, Ident))


MAX_INPUT_SIZE = MAX_WORK // _INPUT_WORK
"""The size of inputs that takes MAX_WORK to convert, whatever the rule does with them."""


def size_of_text(text: str) -> int:
    """Return the size of a string, in units."""
    return 1 + len(text) // CHARACTERS_PER_UNIT


def _estimate(node: Node, scope: Mapping[str, CostEstimate]) -> CostEstimate:
    """Estimate an expression, given the estimates of the variables in scope."""
    match node:
        case Constant(text):
            return CostEstimate(size_of_text(text or ""), 1, text)
        case Ident(name):
            # Reading a variable is one step: the work to compute its value is counted where it is bound.
            return scope.get(name, CostEstimate(1))._replace(work=1)
        case Select(operand, field):
            return _estimate_selection(_estimate(operand, scope), field)
        case FunctionCall(function, arguments):
            return _estimate_call(function, [_estimate(argument, scope) for argument in arguments])
        case Literal(items):
            parts = [_estimate(item, scope) for item in items]
            size = 1 + sum(part.size for part in parts)
            work = len(parts) + sum(part.work for part in parts)
            element = max((part.size for part in parts), default=0)
            only = parts[0] if len(parts) == 1 else None
            return CostEstimate(min(size, _CAP), min(work, _CAP), element=element, length=len(parts), only=only)
        case Comprehension():
            return _estimate_fold(node, scope)


def _estimate_selection(operand: CostEstimate, field: str | None) -> CostEstimate:
    """Estimate a map's value or a list's element; if the map or the key is unknown, it may be as large as the whole."""
    whole = CostEstimate(operand.size)
    known = operand.fields.get(field, whole) if operand.fields and field is not None else whole
    return known._replace(work=operand.work + 1)


def _estimate_call(function: str, arguments: Sequence[CostEstimate]) -> CostEstimate:
    sizes = [argument.size for argument in arguments]
    work = 1 + sum(argument.work for argument in arguments)
    if function == "parameters":
        values = _parameters(*arguments)
        return values._replace(work=min(work + _INPUT_WORK * sum(sizes) + _PARAMETER_WORK * values.size, _CAP))
    if function in ("in_cidr", "ipaddress"):
        work += _ADDRESS_WORK + _INPUT_WORK * sum(sizes)
    elif function == "matches":
        work += _regex_work(arguments[0], arguments[-1])
    elif function in _LOCKSTEP:
        work += min(sizes)
    elif function not in _CONSTANT_TIME:
        work += sum(sizes)
    return _result(function, arguments)._replace(work=min(work, _CAP))


def _result(function: str, arguments: Sequence[CostEstimate]) -> CostEstimate:
    """Estimate the size of a function's result and of its elements."""
    match function:
        case "dyn":
            return arguments[0]
        case "_[_]":
            return _estimate_selection(arguments[0], arguments[1].text)
        case "_?_:_":
            # Either branch may be taken, so each bound is the larger of the two.
            chosen = arguments[1:]
            element = max(part.largest_element for part in chosen)
            length = max(part.rounds for part in chosen)
            return CostEstimate(max(part.size for part in chosen), element=element, length=length)
        case "_+_":
            # The operands may be strings or lists, which are concatenated.
            size = min(sum(part.size for part in arguments), _CAP)
            element = max(part.largest_element for part in arguments)
            return CostEstimate(size, element=element, length=sum(part.rounds for part in arguments))
        case "string" | "bytes" | "ipaddress":
            return CostEstimate(4 + sum(part.size for part in arguments))
        case _:
            return CostEstimate(1)


def _parameters(declaration: CostEstimate, stored: CostEstimate, data: CostEstimate) -> CostEstimate:
    """Estimate the map that ``parameters`` returns.

    Only values that it leaves unchanged have a known text.
    """
    known = None
    if stored.text is not None and data.fields is not None and stored.size * _PARAMETER_WORK <= MAX_WORK:
        with suppress(ValueError, RecursionError):
            known = {**data.fields, **{key: CostEstimate.of(item) for key, item in parse_values(stored.text).items()}}
    fields = {}
    for name, (type_, _) in parse_parameters(declaration.text or "").items():
        largest = max(data.size, stored.size * (1 if type_ == "string" else _VALUES_PER_UNIT))
        field = CostEstimate(largest) if known is None else known.get(name, CostEstimate(1))
        may_grow = "duration" in type_ or "ipaddress" in type_  # their canonical spelling can be longer
        fields[name] = CostEstimate(3 * field.size, length=field.length) if may_grow else field
    return CostEstimate(declaration.size + sum(1 + field.size for field in fields.values()), fields=fields)


def _regex_work(text: CostEstimate, pattern: CostEstimate) -> int:
    if pattern.text is not None:
        states = states_of(pattern.text)
    else:
        states = pattern.size * CHARACTERS_PER_UNIT * STATES_PER_CHARACTER
    compiling = states * states // 10
    matching = 2 * states * text.size * CHARACTERS_PER_UNIT
    return compiling + matching


def _estimate_fold(node: Comprehension, scope: Mapping[str, CostEstimate]) -> CostEstimate:
    """Estimate a comprehension.

    Its step is estimated once, with an empty accumulator, or nested folds would take time exponential in their depth.
    That is enough, since only macros make folds and they use the accumulator in one way: as a flag or a counter, or as
    a list that each round may copy and add an element to.
    """
    over = _estimate(node.range, scope)
    init = _estimate(node.init, scope)
    inner = {**scope, node.variable: over.only or CostEstimate(over.largest_element), node.accumulator: _EMPTY}
    step = _estimate(node.step, inner)
    condition = _estimate(node.condition, inner)
    folded = CostEstimate(1)
    copied = 0
    if isinstance(node.init, Literal):
        copied = min(over.rounds * step.size, _CAP)
        folded = CostEstimate(copied, element=step.largest_element, length=over.rounds)
    result = _estimate(node.result, {**inner, node.accumulator: folded})
    work = over.work + init.work + over.rounds * (step.work + condition.work + copied) + result.work
    return result._replace(work=min(work, _CAP))


# --- regular expressions ---
#
# RE2 matches in time linear in the text, whatever the pattern; what an adversary can do is grow the program, since
# counted repetition is unrolled: ``x{0,1000}`` makes a thousand states. Compiling n states takes time in n squared.

MAX_STATES = 1_000_000
"""Where counting stops; RE2 itself refuses programs of about this size."""

STATES_PER_CHARACTER = 112
"""The worst a pattern of unknown text can do: nine characters such as ``x{0,1000}`` make a thousand states."""

_PIECE = re.compile(
    r"""(?P<count> \{(?P<low>\d{1,4})(?:,(?P<high>\d{0,4}))?\} )
      | (?P<property> \\[pP](?:\{[^}]*\}|.)? )
      | (?P<set> \[\^?\]?(?:\[:\^?\w+:\]|\\.|[^\]\\])*\]? )
      | (?P<open> \( ) | (?P<close> \) )
      | (?P<any> \. )
      | (?: \\.? | . )""",
    re.VERBOSE | re.DOTALL,
)
_UNICODE_PROPERTY_STATES = 700
_SET_STATES = 10


def states_of(pattern: str) -> int:
    """Return an upper estimate of the states in a pattern's program, at most MAX_STATES.

    Never raises, even for an invalid pattern.
    """
    levels = [0]  # the states of each open group
    atom = 0  # the states of the last atom, which a count would multiply
    for piece in _PIECE.finditer(pattern):
        match piece.lastgroup:
            case "count":
                times = max(int(piece["high"] or 0), int(piece["low"]), 1)
                levels[-1] += atom * (times - 1)
                atom *= times
            case "open":
                levels.append(0)
                atom = 0
            case "close" if len(levels) > 1:
                atom = levels.pop() + 2
                levels[-1] += atom
            case _:
                atom = _states_of_atom(piece)
                levels[-1] += atom
        if levels[-1] > MAX_STATES:
            return MAX_STATES
    return min(sum(levels) + 1, MAX_STATES)


def _states_of_atom(piece: re.Match[str]) -> int:
    match piece.lastgroup:
        case "property":
            return _UNICODE_PROPERTY_STATES
        case "set":
            text = piece.group()
            return _SET_STATES + len(text) + _UNICODE_PROPERTY_STATES * len(re.findall(r"\\[pP]", text))
        case "any":
            return _SET_STATES
        case _:
            return 2
