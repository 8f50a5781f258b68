"""Translates SpiceDB's schemas, and reads the YAML of ``zed import`` and ``zed backup``.

Source: authzed.com/docs, "Schema Language"; unions bind more tightly than intersections and exclusions there.
"""

from __future__ import annotations

import re

from ringward.client.data_text import Stored, parse_stored
from ringward.model.errors import InvalidRequest
from ringward.transfer.foreign.translation import Expression, Operation, Tokens, Translation, take_target
from ringward.transfer.source import Rejected

_LIMITED = re.compile(r"^[^$\[]*\[(.*)\]$", re.DOTALL)
_LOOSE = {"&": "and", "-": "not"}


def translate_spicedb(text: str, place: str, first_line: int = 1) -> str:
    """The schema in our language. Raises UnusableFile with all that has no counterpart, each with its line."""
    tokens = Tokens(text, place, first_line)
    schema = Translation(place)
    while tokens.next:
        line = tokens.line
        match tokens.take("definition", "caveat", "use", "partial", "import"):
            case "definition":
                _definition(tokens, schema)
            case "caveat":
                schema.complain(line, f"caveat {tokens.take()}: relationships have no conditions here")
                tokens.skip_braces()
            case "use":
                tokens.take()
            case word:
                schema.complain(line, f"{word} {tokens.take()}: a schema is one text here")
                return schema.text()
    return schema.text()


def read_spicedb_relationship(text: str) -> Stored | Rejected:
    """A relationship such as ``doc:1#reader@user:1``, or an attribute; caveats and expiry are rejected."""
    if limited := _LIMITED.search(text):
        return Rejected(f"is limited by {limited[1]}, which relationships cannot be here")
    try:
        return parse_stored(text)
    except InvalidRequest as error:
        return Rejected(str(error))


def _definition(tokens: Tokens, schema: Translation) -> None:
    name, line = tokens.take(), tokens.line
    schema.begin_type(name, line)
    tokens.take("{")
    while not tokens.skip("}"):
        line = tokens.line
        kind, member = tokens.take("relation", "permission"), tokens.take()
        schema.begin_member(name, member, line)
        if kind == "relation":
            tokens.take(":")
            schema.relations[name][member] = _targets(tokens, schema)
        else:
            tokens.take("=")
            schema.permissions[name][member] = _expression(tokens, schema)
        tokens.skip(";")


def _targets(tokens: Tokens, schema: Translation) -> list[str]:
    targets: list[str] = []
    while True:
        take_target(tokens, schema, targets)
        if not tokens.skip("|"):
            return targets


def _expression(tokens: Tokens, schema: Translation) -> Expression:
    """Intersections and exclusions of unions; both mixed have an order that nobody should have to know."""
    line = tokens.line
    found = _union(tokens, schema)
    signs = set()
    while tokens.next in _LOOSE:
        sign = tokens.take()
        signs.add(sign)
        found = Operation(_LOOSE[sign], (found, _union(tokens, schema)))
    if len(signs) > 1:
        schema.complain(line, "'&' and '-' are mixed: put one of them in parentheses")
    return found


def _union(tokens: Tokens, schema: Translation) -> Expression:
    operands = [_operand(tokens, schema)]
    while tokens.skip("+"):
        operands.append(_operand(tokens, schema))
    return operands[0] if len(operands) == 1 else Operation("or", operands)


def _operand(tokens: Tokens, schema: Translation) -> Expression:
    line = tokens.line
    if tokens.skip("("):
        inner = _expression(tokens, schema)
        tokens.take(")")
        return inner
    name = tokens.take()
    if name == "nil":
        schema.complain(line, "nil: there is no permission that nobody has here")
    if tokens.skip("->"):
        return f"{name}.{tokens.take()}"
    if tokens.skip("."):
        if tokens.take("any", "all") == "all":
            schema.complain(line, f"{name}.all(…): an arrow asks for any here")
        tokens.take("(")
        name = f"{name}.{tokens.take()}"
        tokens.take(")")
    return name
