"""Translates SpiceDB's schemas, and reads the YAML of ``zed import`` and ``zed backup``.

In that language, unions bind more tightly than intersections and exclusions.
"""

from __future__ import annotations

import re

from ringward.model.errors import InvalidRequest
from ringward.model.periods import Period, Relationship, parse_time
from ringward.model.tuples import RelationTuple
from ringward.node_access.data_text import DataItem, parse_item
from ringward.transfer.foreign.translation import (
    NO_CONDITIONS,
    Expression,
    Operation,
    Tokens,
    Translated,
    Translation,
    leaves,
    take_target,
)
from ringward.transfer.source import Rejected

_LIMITED = re.compile(r"^[^$\[]*\[(.*)\]$", re.DOTALL)
_EXPIRING = re.compile(r"([^$\[]*)\[expiration:([^\]]*)\]")
_LOOSE = {"&": "and", "-": "not"}


def translate_spicedb(text: str, place: str, first_line: int = 1) -> Translated:
    """Return the schema in our language. Raises UnusableFile for what is not supported, with each line."""
    tokens = Tokens(text, place, first_line)
    schema = Translation(place)
    while tokens.next:
        line = tokens.line
        match tokens.take("definition", "caveat", "use", "partial", "import"):
            case "definition":
                _definition(tokens, schema)
            case "caveat":
                schema.complain(line, f"caveat {tokens.take()}: {NO_CONDITIONS}")
                tokens.skip_braces()
            case "use":
                tokens.take()
            case word:
                schema.complain(line, f"{word} {tokens.take()}: compile the schema into one file first")
                return schema.finish()
    return schema.finish()


def read_spicedb_relationship(text: str) -> DataItem | Rejected:
    """A relationship or an attribute; an expiration becomes its end. Caveats are rejected."""
    expiring = _EXPIRING.fullmatch(text)
    if not expiring and (limited := _LIMITED.search(text)):
        return Rejected(f"is limited by {limited[1]}, which relationships cannot be here")
    try:
        if expiring:
            return Relationship(RelationTuple.parse(expiring[1]), Period.between(None, parse_time(expiring[2])))
        return parse_item(text)
    except InvalidRequest as error:
        return Rejected(str(error))


def _definition(tokens: Tokens, schema: Translation) -> None:
    line, name = tokens.line, schema.take_type(tokens)
    schema.begin_type(name, line)
    tokens.take("{")
    while not tokens.skip("}"):
        line = tokens.line
        kind, member = tokens.take("relation", "permission"), schema.take_member(tokens)
        schema.begin_member(name, member, line)
        if kind == "relation":
            tokens.take(":")
            schema.relations[name][member] = _targets(tokens, schema)
        else:
            tokens.take("=")
            schema.permissions[name][member] = _expression(tokens, schema)
        tokens.skip(";")
    if any("nil" in leaves(each) for each in schema.permissions[name].values()):
        schema.add_empty(name, "nil")


def _targets(tokens: Tokens, schema: Translation) -> list[str]:
    targets: list[str] = []
    while True:
        take_target(tokens, schema, targets, has_expiration=True)
        if not tokens.skip("|"):
            return targets


def _expression(tokens: Tokens, schema: Translation) -> Expression:
    """Parse intersections or exclusions of unions. Mixing the two needs parentheses."""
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
    name = schema.take_member(tokens)
    if tokens.skip("->"):
        return f"{name}.{schema.take_member(tokens)}"
    if tokens.skip("."):
        if tokens.take("any", "all") == "all":
            schema.complain(line, f"{name}.all(…): not supported; an arrow holds if any entity allows")
        tokens.take("(")
        name = f"{name}.{schema.take_member(tokens)}"
        tokens.take(")")
    return name
