"""Formats the text of a schema file in one style.

Only the space between tokens and comments is rewritten, so order, parentheses and the spelling ``action`` stay.
Semicolons, and the surplus braces that the parser ignores, count as space. Rule bodies are only indented.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Literal, NamedTuple, cast

from ringward.model.errors import InvalidRequest, InvalidSchema
from ringward.schema.faults import Faults
from ringward.schema.rules.rules import MAX_BODY_CHARACTERS
from ringward.schema.source import TextSpan
from ringward.schema.syntax.ast import RuleNode, SchemaNode
from ringward.schema.syntax.parser import parse_module
from ringward.schema.tokens import BODY_PIECE, code_replaced, comments_in, split_at_strings, tokenise

_INDENT = "  "
_NO_SPACE_AFTER = frozenset("([@#:.")
_NO_SPACE_BEFORE = frozenset(")[]#:.,")
_BEFORE_GROUP = frozenset({"=", "and", "or", "not"})


def format_schema(text: str) -> str:
    """Return the formatted text.

    It keeps a byte-order mark, and uses CRLF if the first line did. Raises InvalidSchema with all syntax errors, and
    InvalidRequest if formatting would change a definition or a comment.
    """
    if "\0" in text:  # the parser stops there, so the rest would be lost
        raise InvalidRequest("the text has a NUL character (U+0000); remove it")
    with Faults() as faults:
        tree = parse_module(text, faults)
    formatted = "".join(_layout(_words(tree)))
    try:
        is_same = formatted == tree.source.text or _content(parse_module(formatted)) == _content(tree)
    except InvalidSchema:
        is_same = False
    if not is_same:
        raise InvalidRequest("formatting would change a definition or a comment; please report this as a bug")
    line_end = "\r\n" if re.match(r"[^\r\n]*\r\n", text) else "\n"
    return "\ufeff" * text.startswith("\ufeff") + formatted.replace("\n", line_end)


_Role = Literal["first", "inner", "open", "close", "comment", "body"]


class _Word(NamedTuple):
    """A token or comment.

    Attributes:
        role: Its part in the layout; ``first`` begins a definition or member.
        breaks: The number of line breaks before it in the source.
    """

    text: str
    role: _Role
    breaks: int


def _words(tree: SchemaNode) -> Iterator[_Word]:
    roles: dict[int, _Role] = {}
    for node in tree.definitions:
        roles |= {node.span.start: "first", node.span.end - 1: "close"}
    for entity in tree.entities:
        roles[entity.body_start - 1] = "open"
        roles.update((member.span.start, "first") for member in entity.members)
    text = tree.source.text
    end = 0
    for kind, span in _tokens_and_comments(tree):
        word = tree.source.at(span)
        breaks = text.count("\n", end, span.start)
        if kind == "COMMENT":
            yield _Word(word.rstrip(), "comment", breaks)
        elif kind == "BODY":
            yield _Word("{", "open", 0)
            if body := _indented(word):
                yield _Word(body, "body", 0)
        elif kind == "_RENAMED_FROM":
            yield _Word("renamed from", "inner", breaks)
        else:
            yield _Word(word, roles.get(span.start, "inner"), breaks)
        end = span.end


def _tokens_and_comments(tree: SchemaNode) -> Iterator[tuple[str, TextSpan]]:
    braces = {node.span.end - 1 for node in tree.definitions} | {entity.body_start - 1 for entity in tree.entities}
    source = tree.source
    end = 0
    for token in tokenise(source):
        span = TextSpan(cast("int", token.start_pos), cast("int", token.end_pos))
        if token.type not in {"_NEWLINE", "_LCB", "RCB"} or span.start in braces:
            yield from (("COMMENT", each) for each in comments_in(source, TextSpan(end, span.start)))
            yield token.type, span
            end = span.end
    yield from (("COMMENT", each) for each in comments_in(source, TextSpan(end, len(source.text))))


def _layout(words: Iterator[_Word]) -> Iterator[str]:
    """Yield the words and the space between them."""
    if not (previous := next(words, None)):
        return
    yield previous.text
    level = parentheses = 0
    last_on_line = previous  # not counting trailing comments
    for word in words:
        level += (previous.role == "open") - (word.role == "close")
        parentheses += (previous.text == "(") - (word.text == ")")
        if word.role == "body":
            space = "\n"
        elif word.role == "close":
            space = "" if previous.role == "open" else "\n"
        elif word.role != "first" and not word.breaks:
            # The word stays on its line, as in the source.
            space = " " * _has_space(previous, word)
        elif _continues(last_on_line):
            # The line before ended inside an expression, so this one is a continuation.
            space = "\n" + _INDENT * (2 + parentheses)
        else:
            # One blank line follows each definition. Elsewhere keep at most one of the author's, but none after an
            # opening brace.
            has_gap = last_on_line.role == "close" or (word.breaks > 1 and last_on_line.role != "open")
            space = "\n" * (1 + has_gap) + _INDENT * level
        yield space + word.text
        previous = word
        if word.role != "comment" or word.breaks:
            last_on_line = word
    yield "\n"


def _continues(word: _Word) -> bool:
    return word.text in _BEFORE_GROUP or word.text == "("


def _has_space(previous: _Word, word: _Word) -> bool:
    if "comment" in {previous.role, word.role}:
        return True
    if word.text == "(":
        return previous.text in _BEFORE_GROUP
    return previous.text not in _NO_SPACE_AFTER and word.text not in _NO_SPACE_BEFORE


def _indented(body: str) -> str:
    """Return a rule's body with its margin at one level of indentation.

    Lines inside strings and comments do not move.
    """
    # Split only at the line ends in code. They are marked with NUL, which no schema text contains.
    lines = code_replaced(body, lambda code: code.replace("\n", "\0")).split("\0")
    texts = [line.strip(" \t") for line in lines]
    widths = [len(line.removesuffix(line.lstrip(" \t")).expandtabs(len(_INDENT))) for line in lines]
    widths[0] = margin = min((width for width, text in zip(widths[1:], texts[1:], strict=True) if text), default=0)
    moved = (text and _INDENT + " " * (width - margin) + text for width, text in zip(widths, texts, strict=True))
    result = "\n".join(moved).strip("\n")
    # Indenting must not push the body over the length limit of rules.
    return result if len(result.lstrip(" ")) <= MAX_BODY_CHARACTERS else _INDENT + body.strip(" \t\n")


def _content(tree: SchemaNode) -> list[object]:
    """Return what formatting must keep: definitions, the code and strings of rules, and comments."""
    source = tree.source
    end = 0
    # Replace each rule's body, so that the nodes are compared without it. The loop adds the bodies without their
    # layout.
    content: list[object] = [
        replace(node, body=node.name) if isinstance(node, RuleNode) else node for node in tree.definitions
    ]
    for body in (rule.body for rule in tree.rules):
        content += (source.at(span).rstrip() for span in comments_in(source, TextSpan(end, body.span.start)))
        content += (piece.group().rstrip() for piece in BODY_PIECE.finditer(body.text) if piece["comment"])
        content += ((code.split(), string) for code, string in split_at_strings(body.text))
        end = body.span.end
    return [*content, *(source.at(span).rstrip() for span in comments_in(source, TextSpan(end, len(source.text))))]
