"""Builds the error for an unexpected token: the message that Permify's clients expect, and one for people."""

from __future__ import annotations

import re
import unicodedata
from typing import cast

from lark import Token

from ringward.model.errors import ErrorCode, InvalidSchema
from ringward.schema.source import SchemaText, did_you_mean
from ringward.schema.syntax.foreign_syntax import foreign_hint
from ringward.schema.tokens import KEYWORDS

_TOP_LEVEL = ("ENTITY", "RULE")
_MEMBERS = ("RELATION", "PERMISSION", "ATTRIBUTE")
_OPERATORS = ("AND", "OR", "NOT")
_MESSAGE_ORDER = (*_TOP_LEVEL, *_MEMBERS, "IDENT", "SIGN", "LP", "ASSIGN", "LCB", "COMMA", "RP", "RSB", "RCB", "TIMES")
_SPELLING = {
    "IDENT": "a name",
    "SIGN": "'@'",
    "LP": "'('",
    "RP": "')'",
    "LCB": "'{'",
    "RCB": "'}'",
    "RSB": "']'",
    "ASSIGN": "'='",
    "COMMA": "','",
    "TIMES": "'*'",
    "EOF": "the end of the text",
    "NEWLINE": "a line break",
    "PERMISSION": "'permission'",
}
_LIKELY_MISTAKES = {
    "ILLEGAL": "this character has no meaning here; names are made of letters A to Z, digits and underscores",
    "INTEGER": "a name begins with a letter or an underscore",
    "DOUBLE": "a name begins with a letter or an underscore",
    "TIMES": "a wildcard follows a type, as in @user:*",
    "STRING": "strings may stand only inside rule bodies",
    "NEWLINE": "a line may be broken only once, directly after '=', '(', 'and', 'or' or 'not'",
}
_OPERATOR_AFTER_BREAK = re.compile(r"(?>\s|//.*+)++(and|or|not)\b")
_MAX_QUOTE_LENGTH = 40
_CLAUSE = "as in `relation banned @user renamed from blocked`"
_CLAUSE_IS_LAST = f"`renamed from` and one old name end the line of a relation or attribute, {_CLAUSE}"
_CLAUSE_BEFORE = re.compile(r"\brenamed[ \t]+from[ \t]+\w+[ \t]*\Z")
_KEYWORD = re.compile(r"\b(entity|rule|relation|attribute|permission|action)\b")
_MAX_CONTEXT = 500  # characters before the error


def unexpected(source: SchemaText, token: Token, accepts: set[str], *, after: str) -> InvalidSchema:
    """Return the error for a token that the parser refused, which may be the end of the text.

    Args:
        accepts: The types of token that the parser would have accepted.
        after: The type of the previous token.
    """
    got = _kind(token.type)
    offset = cast("int", token.start_pos)
    kinds = set(map(_kind, accepts))
    wanted = [kind for kind in _MESSAGE_ORDER if kind in kinds]
    is_top_level = "ENTITY" in wanted
    specific = _clause_hint(source, token, kinds, after) or foreign_hint(source.text, offset, is_top_level=is_top_level)
    mistake = _mistake_hint(token, wanted, got)
    summary = f"expected {_expected(kinds)}, found {_found(token, got)}"
    advice = specific or mistake
    next_operator = None
    if got == "NEWLINE" and "AND" in kinds:
        next_operator = _OPERATOR_AFTER_BREAK.match(source.text, offset)
    # These special cases change only the wording for people. Message and hint stay as clients of the API expect them.
    if got == "ILLEGAL" and not token.value.isprintable():
        summary, advice = invisible_character(token.value)
    elif "RELATION" in kinds and got in _OPERATORS and after == "_NEWLINE":
        summary, advice = _leading_operator(token.value)
    elif next_operator:
        summary, advice = _leading_operator(next_operator[1])
    elif "RELATION" in kinds and (got == "EOF" or (got in _TOP_LEVEL and after == "_NEWLINE")):
        summary = f"expected `}}` to close the entity, found {_found(token, got)}"
        advice = ""
    elif got == "IDENT" and not kinds.isdisjoint({"AND", "SIGN", "LSB"}):
        # The name follows a member on the same line, so don't suggest that it is a misspelt keyword.
        advice = specific
    hint = specific or mistake or _listed(wanted)
    code = ErrorCode.SCHEMA_PARSE
    return source.fault(offset, _message(wanted, got), code=code, hint=hint, summary=summary, advice=advice)


def invisible_character(character: str) -> tuple[str, str]:
    """Return summary and advice for a character that an editor may not show."""
    advice = "replace it with a space" if character.isspace() else "delete it"
    return f"invisible character {_code_point(character)}", advice


def _clause_hint(source: SchemaText, token: Token, kinds: set[str], after: str) -> str:
    """Return the hint for an incomplete or misplaced ``renamed from``; empty for any other error."""
    offset = cast("int", token.start_pos)
    line = source.text[max(0, offset - _MAX_CONTEXT) : offset].rpartition("\n")[2]
    if token.type == "_RENAMED_FROM":
        match _KEYWORD.findall(line)[-1:]:
            case ["permission" | "action"]:
                return "a permission has no stored rows to rename; to keep its old name, add `permission old = new`"
            case ["entity" | "rule"]:
                return "only relations and attributes take `renamed from`"
        return _CLAUSE_IS_LAST
    if token.value == "renamed" and "RENAMED_FROM" in kinds:
        return f"write `renamed from` and the old name, {_CLAUSE}"
    if after == "_RENAMED_FROM":
        return f"the old name follows `renamed from`, {_CLAUSE}"
    return _CLAUSE_IS_LAST if after == "IDENT" and _CLAUSE_BEFORE.search(line) else ""


def _code_point(character: str) -> str:
    return f"U+{ord(character):04X} {unicodedata.name(character, '')}".rstrip()


def _leading_operator(word: str) -> tuple[str, str]:
    return f"a line cannot begin with `{word}`", f"to continue a permission, move `{word}` to the end of the line above"


def _expected(kinds: set[str]) -> str:
    if "AND" in kinds:
        return f"`and`, `or`, `not` or {'`)`' if 'RP' in kinds else 'the end of the line'}"
    if "RELATION" in kinds:
        if "SIGN" in kinds:
            return "`@` or the end of the line"
        return "the end of the line" if "LSB" in kinds else "`relation`, `attribute`, `permission` or `}`"
    if "ENTITY" in kinds:
        return "`entity` or `rule`"
    return " or ".join(_SPELLING[kind].replace("'", "`") for kind in _MESSAGE_ORDER if kind in kinds) or "nothing more"


def _found(token: Token, got: str) -> str:
    if got == "EOF" or token.value == "\n":
        return _SPELLING[got]
    if got == "STRING":
        return "a string"
    quoted = f"`{token.value[:_MAX_QUOTE_LENGTH]}`"
    return quoted if token.value.isascii() else f"{quoted} ({_code_point(token.value)})"


def _kind(terminal: str) -> str:
    return "EOF" if terminal == "$END" else terminal.lstrip("_")


def _message(wanted: list[str], got: str) -> str:
    if _is_operand(wanted):
        return f"no prefix parse function for {got} found"
    if wanted[:2] == list(_TOP_LEVEL):
        return f"expected token to be ENTITY, RULE, got {got} instead"
    if "RELATION" in wanted and got == "EOF":
        return "expected token to be RCB, got EOF instead"
    if "RELATION" in wanted:
        return f"expected token to be {', '.join(_MEMBERS)}, got {got} instead"
    if len(wanted) > 1:
        return f"expected token to be {', '.join(wanted)}, got {got} instead"
    return f"expected next token to be {wanted[0] if wanted else 'NEWLINE'}, got {got} instead"


def _listed(wanted: list[str]) -> str:
    expected = ", ".join(_SPELLING.get(kind, f"{kind.lower()!r}") for kind in wanted)
    return f"expected here: {expected}" if expected else "nothing more may stand here"


def _mistake_hint(token: Token, wanted: list[str], got: str) -> str:
    places = {"RELATION": [*_MEMBERS, "ACTION"], "ENTITY": _TOP_LEVEL}
    for first, kinds in places.items():
        if got == "IDENT" and first in wanted:
            return did_you_mean(token.value, [kind.lower() for kind in kinds])
    if _is_operand(wanted) and got == "NOT":
        return "'not' stands between two operands: 'a not b' is a without b"
    if got.lower() in KEYWORDS and "IDENT" in wanted:
        return f"{token.value!r} is a keyword and cannot be a name"
    return _LIKELY_MISTAKES.get(got, "")


def _is_operand(wanted: list[str]) -> bool:
    return "LP" in wanted and "IDENT" in wanted
