"""Rewrites long arithmetic chains in CEL so that they fit the parser's fixed depth of 32 levels.

``a + b + c + d`` becomes ``[a + b].map(x, x + c + d)[0]``. Unlike parentheses, this keeps the order of the operations,
and with it rounding, overflow and types.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from ringward.schema.tokens import split_at_strings

_OPERATORS_PER_STEP = 12
_TOKEN = re.compile(r"\s*(?:0[xX]\w+|\d*\.?\d+[eE][+-]?\d+|\w+|[=!<>]=|&&|\|\||\S)")
_SEPARATORS = frozenset({",", "?", ":", "||", "&&", "==", "!=", "<", "<=", ">", ">=", "in"})
_PRECEDENCE = (_SEPARATORS, frozenset("+-"), frozenset("*/%"))
_OPERATORS = frozenset("!").union(*_PRECEDENCE)


def shorten_chains(body: str) -> str:
    """Return an equivalent expression without long chains, or the body itself if its brackets are unbalanced."""
    # The variable of the steps must not shadow a name in the body.
    variable = next(name for number in range(len(body) + 1) if (name := f"partial{number}") not in body)
    groups: list[list[str]] = [[]]  # the tokens in each open bracket; a closed bracket is one token
    for token in _tokens(body):
        if token.strip() in {"(", "[", "{"}:
            groups.append([token])
        elif token.strip() not in {")", "]", "}"}:
            groups[-1].append(token)
        elif len(groups) == 1:
            return body
        else:
            opening, *inner = groups.pop()
            groups[-1].append(opening + _rewrite(inner, variable) + token)
    return _rewrite(groups[0], variable) if len(groups) == 1 else body


def _tokens(body: str) -> Iterator[str]:
    """Yield the tokens, each with the whitespace before it."""
    for code, string in split_at_strings(body):
        trimmed = code.rstrip()
        yield from _TOKEN.findall(trimmed)
        if string:
            yield code[len(trimmed) :] + string


def _rewrite(tokens: Sequence[str], variable: str, *, level: int = 0) -> str:
    """Join the tokens, splitting the chains of one level of precedence and of all tighter ones into steps."""
    if level == len(_PRECEDENCE):
        return "".join(tokens)
    links: list[tuple[str, list[str]]] = [("", [])]  # each operand with the operator before it
    for token in tokens:
        operand = links[-1][1]
        # An operator at the start, or after another operator, is unary and belongs to its operand.
        if token.strip() in _PRECEDENCE[level] and operand and operand[-1].strip() not in _OPERATORS:
            links.append((token, []))
        else:
            operand.append(token)
    texts = [operator + _rewrite(operand, variable, level=level + 1) for operator, operand in links]
    if _PRECEDENCE[level] is _SEPARATORS or len(texts) <= _OPERATORS_PER_STEP:
        return "".join(texts)
    first, *steps = ("".join(texts[at : at + _OPERATORS_PER_STEP]) for at in range(0, len(texts), _OPERATORS_PER_STEP))
    return f" [{first}]" + "".join(f".map({variable}, {variable}{step})" for step in steps) + "[0]"
