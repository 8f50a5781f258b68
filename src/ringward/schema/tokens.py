"""Splits schema text into tokens, keeping newlines, and a rule's body as one raw token.

A token's type is the name in Permify's errors; those without a value in the tree begin with an underscore, which is how
the grammar drops them. The body of a rule is not tokenised: it is CEL, whose strings, comments and braces differ, so it
is cut out whole, up to the brace that closes it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator

from lark import Token
from lark.common import LexerConf
from lark.lexer import Lexer

from ringward.model.errors import ErrorCode
from ringward.schema.source import SchemaText, TextSpan

MAX_NESTING = 250
"""How deep parentheses, and the tree of an expression, may nest. The engine and clients walk these trees."""

KEYWORDS = {
    "entity": "ENTITY",
    "rule": "RULE",
    "relation": "RELATION",
    "attribute": "ATTRIBUTE",
    "permission": "PERMISSION",
    "action": "PERMISSION",
    "and": "AND",
    "or": "OR",
    "not": "NOT",
    "in": "IN",
    "true": "BOOLEAN",
    "false": "BOOLEAN",
}

_SIGNS = {
    "\n": "_NEWLINE",
    ";": "_NEWLINE",
    "{": "_LCB",
    "}": "RCB",
    "(": "LP",
    ")": "RP",
    "[": "_LSB",
    "]": "RSB",
    "=": "_ASSIGN",
    "@": "SIGN",
    ",": "_COMMA",
    ".": "_DOT",
    "#": "_HASH",
    ":": "_COLON",
    "+": "PLUS",
    "-": "MINUS",
    "*": "TIMES",
    "/": "DIVIDE",
    "%": "MOD",
    "^": "POW",
    "<": "LT",
    ">": "GT",
    "!": "EXCL",
    "?": "QM",
    "'": "APOS",
    "&": "AMPERSAND",
}

_TOKEN = re.compile(
    r"""(?P<blank> [ \t]+ | //[^\n]* | /\*.*?(?:\*/|\Z) )
      | (?P<_RENAMED_FROM> renamed [ \t]+ from (?![A-Za-z0-9_]) )  # either word alone is a name
      | (?P<word>  [A-Za-z_][A-Za-z0-9_]* )
      | (?P<DOUBLE> [0-9]+\.[0-9]* )
      | (?P<INTEGER> [0-9]+ )
      | (?P<STRING> "[^"\\]*(?:\\.[^"\\]*)*"? )
      | (?P<sign> . )""",
    re.VERBOSE | re.DOTALL,
)

# Every alternative that can fail to end runs to the end of its line or of the text instead, so that the scan is linear.
BODY_PIECE = re.compile(
    r"""(?P<comment> //[^\n]* | /\*.*?(?:\*/|\Z) )
      | (?P<string>
            [bB]?[rR] (?: \"{3}.*?(?P<e1>\"{3}|\Z) | '{3}.*?(?P<e2>'{3}|\Z) | "[^"\n]*(?P<e3>"|) | '[^'\n]*(?P<e4>'|) )
          | [bB]? (?: \"{3}(?:\\.|[^\\])*?(?P<e5>\"{3}|\\?\Z) | '{3}(?:\\.|[^\\])*?(?P<e6>'{3}|\\?\Z)
                    | "(?:\\.|[^"\\\n])*(?P<e7>"|) | '(?:\\.|[^'\\\n])*(?P<e8>'|) ) )
      | (?P<brace> [{}] )
      | (?: \w+ | [^\w{}"'/]+ | / )""",
    re.VERBOSE | re.DOTALL,
)


class TokenLexer(Lexer):
    """The lexer that lark requires; it only passes on the tokens of ``tokenise``."""

    def __init__(self, _conf: LexerConf) -> None:
        pass

    def lex(self, data: Iterator[Token]) -> Iterator[Token]:  # type: ignore[override]  # lark leaves its type open
        """Return the tokens unchanged."""
        return data


def tokenise(source: SchemaText) -> Iterator[Token]:
    """Yield the tokens of a text lazily, so that the first error in source order is the one reported.

    A character that begins no token yields ILLEGAL. Raises InvalidSchema where parentheses nest deeper than
    MAX_NESTING and where a rule's body holds a string that does not end.
    """
    text = source.text
    length = len(source.text)
    match = _TOKEN.match
    position = 0
    in_rule = False
    nesting = 0
    while position < length:
        found = match(text, position)
        assert found is not None  # the last alternative takes any character
        start = position
        position = found.end()
        group = found.lastgroup
        if group == "blank":
            continue
        value = found.group()
        if group == "word":
            kind = KEYWORDS.get(value, "IDENT")
            # After `rule`, the next brace opens its body. `entity` cancels that: `rule` may be misused as a name.
            in_rule = kind == "RULE" or (in_rule and kind != "ENTITY")
        elif group == "sign":
            kind = _SIGNS.get(value, "ILLEGAL")
            if kind == "LP":
                nesting += 1
                if nesting > MAX_NESTING:
                    raise _too_deep(source, start)
            elif kind == "RP":
                nesting -= 1
        else:
            kind = group or "ILLEGAL"
        yield Token(kind, value, start, end_pos=position)
        if in_rule and kind == "_LCB":
            # The body is CEL, with strings and braces of its own, so it is cut out whole.
            in_rule = False
            end = _end_of_body(source, position)
            yield Token("BODY", text[position:end], position, end_pos=end)
            position = end


def with_extensions(tokens: Iterator[Token]) -> Iterator[Token]:
    """Yield the tokens, with each ``extend entity`` merged into one ENTITY token whose value is ``extend``.

    Elsewhere that word is a name.
    """
    held = None
    for token in tokens:
        if held and token.type == "ENTITY":
            yield Token("ENTITY", held.value, held.start_pos, end_pos=token.end_pos)
            held = None
            continue
        if held:
            yield held
        # Hold back `extend` until the next token shows whether it is a keyword here.
        held = token if (token.type, token.value) == ("IDENT", "extend") else None
        if not held:
            yield token
    if held:
        yield held


def comments_in(source: SchemaText, span: TextSpan) -> Iterator[TextSpan]:
    """Yield the comments in a span that contains no rule body."""
    for found in _TOKEN.finditer(source.text, *span):
        if found.lastgroup == "blank" and found.group().startswith("/"):
            yield TextSpan(*found.span())


def without_block_comments(body: str) -> str:
    """Return a rule's body with spaces in place of ``/* … */``, which CEL does not know, so that no position moves."""
    if "/*" not in body:
        return body
    return BODY_PIECE.sub(_blanked, body)


def code_replaced(body: str, replace: Callable[[str], str]) -> str:
    """Return a rule's body with ``replace`` applied to the code between its strings and comments."""
    parts: list[str] = []
    end = 0
    for piece in BODY_PIECE.finditer(body):
        if piece["string"] is not None or piece["comment"] is not None:
            parts += replace(body[end : piece.start()]), piece.group()
            end = piece.end()
    return "".join([*parts, replace(body[end:])])


def split_at_strings(body: str) -> Iterator[tuple[str, str]]:
    """Yield a rule's body as pairs of code and the string literal after it, which is empty in the last pair.

    Comments become spaces.
    """
    code = ""
    end = 0
    for piece in BODY_PIECE.finditer(body):
        if piece["string"] is not None:
            yield code + body[end : piece.start()], piece.group()
            code = ""
            end = piece.end()
        elif piece["comment"] is not None:
            code = f"{code}{body[end : piece.start()]} "
            end = piece.end()
    yield code + body[end:], ""


def _end_of_body(source: SchemaText, start: int) -> int:
    """Return the offset of the brace that closes a rule's body, or of the end of the text."""
    depth = 0
    for piece in BODY_PIECE.finditer(source.text, start):
        if piece.lastgroup == "brace":
            depth += 1 if piece.group() == "{" else -1
            if depth < 0:
                return piece.start()
        elif piece["string"] is not None and not _is_terminated(piece):
            message = "string literal is not terminated"
            hint = "a string ends with the quote it began with"
            raise source.fault(piece.start(), message, code=ErrorCode.SCHEMA_PARSE, hint=hint)
    return len(source.text)


def _is_terminated(string: re.Match[str]) -> bool:
    # The groups e1 to e8 of BODY_PIECE capture the closing quote of each form of string. A string that runs to the end
    # of its line or of the text captures nothing there, or a lone backslash.
    return any(string[f"e{i}"] not in {None, "", "\\"} for i in range(1, 9))


def _blanked(piece: re.Match[str]) -> str:
    text = piece.group()
    return re.sub(r"[^\n]", " ", text) if text.startswith("/*") else text


def _too_deep(source: SchemaText, offset: int) -> Exception:
    message = f"expression nests deeper than {MAX_NESTING} levels"
    hint = "split the expression into several permissions"
    return source.fault(offset, message, code=ErrorCode.SCHEMA_PARSE, hint=hint)
