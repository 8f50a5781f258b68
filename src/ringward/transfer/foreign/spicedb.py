"""Translates SpiceDB's schemas.

In that language, unions bind more tightly than intersections and exclusions.
"""

from __future__ import annotations

from ringward.schema.source import with_line_feeds
from ringward.transfer.foreign.tokens import Tokens, tokenize
from ringward.transfer.foreign.translation import Expression, Operation, Translated, Translation, leaves

_LOOSE = {"&": "and", "-": "not"}


def translate_spicedb(text: str, place: str, first_line: int = 1) -> Translated:
    """Return the schema in our language. Raises UnusableFile for what is not supported, with each line."""
    tokens = Tokens(tokenize(with_line_feeds(text), first_line, word=r"[\w/]+"), place)
    schema = Translation(place)
    while tokens.next:
        line = tokens.line
        match tokens.take("definition", "caveat", "use", "partial", "import"):
            case "definition":
                _definition(tokens, schema)
            case "caveat":
                if tokens.next == "expiration":
                    schema.complain(line, "caveat expiration: the name stands for a relationship's end; rename it")
                schema.take_condition(tokens, "caveat", needs_all_values=False)
            case "use":
                tokens.take()
            case word:
                schema.complain(line, f"{word} {tokens.take()}: compile the schema into one file first")
                break
    return schema.finish(allows_dangling_arrows=True)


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
        schema.take_target(tokens, targets, has_expiration=True)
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
