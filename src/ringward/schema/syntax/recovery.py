"""Feeds tokens to the parser, and resumes after a syntax error.

This is panic-mode recovery. The broken statement is popped off the parser's stack, and tokens are skipped up to a
keyword that begins a line, or to the brace that closes the entity. No token is read twice. Whatever the dropped text
may have declared is recorded as unread, so that the compiler does not report it as missing.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise

from lark import Token, UnexpectedToken
from lark.parsers.lalr_interactive_parser import InteractiveParser

from ringward.model.errors import InvalidSchema
from ringward.schema.faults import Faults
from ringward.schema.source import SchemaText
from ringward.schema.syntax.ast import EVERYTHING
from ringward.schema.syntax.syntax_errors import unexpected

_DEFINITIONS = frozenset({"ENTITY", "RULE"})
_MEMBERS = frozenset({"RELATION", "ATTRIBUTE", "PERMISSION"})
_DECLARATIONS = _DEFINITIONS | _MEMBERS
_BEFORE_LINE_BREAK = frozenset({"_ASSIGN", "LP", "AND", "OR", "NOT"})


class RecoveringParser:
    """Parses one text, and continues after syntax errors.

    Args:
        unread: Receives the labels for ``SchemaNode.unread``.
    """

    def __init__(self, parser: InteractiveParser, source: SchemaText, *, faults: Faults, unread: set[str]) -> None:
        self._parser = parser
        self._source = source
        self._faults = faults
        self._unread = unread
        self._statement: list[Token] = []  # the tokens of the unfinished member, rule, or head of an entity
        self._depth = 0  # the depth of the parser's stack before that statement
        self._entity = ""  # the name of the open entity, if any
        self._previous = "_NEWLINE"
        self._was_closed_early = False  # recovery closed the last entity, so more of its members may follow

    def parse(self, tokens: Iterator[Token]) -> object:
        """Return the node that the builder makes of the statements that parse.

        Raises the same errors as ``Faults.add``.
        """
        end = Token("$END", "", len(self._source.text), end_pos=len(self._source.text))
        with self._faults.catching():  # the lexer cannot resume
            token: Token | None = next(tokens, end)
            while token is not None:
                try:
                    result = self._feed(token)
                except InvalidSchema as error:
                    # If recovery closed the entity too early, its remaining members are not errors of their own.
                    if self._entity or not (self._was_closed_early and token.type in _MEMBERS):
                        self._faults.add(error)
                    token = self._skip(token, tokens)
                else:
                    if token is end:
                        return result
                    token = next(tokens, end)
        # The rest of the text could not be read. Close what is open, so that the parser can return a tree.
        self._drop_statement()
        if self._entity:
            self._close_entity(end)
        self._unread.add(EVERYTHING)
        return self._feed(end)

    def _feed(self, token: Token) -> object:
        try:
            result: object = self._parser.feed_token(token)
        except UnexpectedToken:
            accepts = self._parser.accepts()  # type: ignore[no-untyped-call]
            raise unexpected(self._source, token, accepts, after=self._previous) from None
        kind = token.type
        statement = self._statement
        if kind in _DECLARATIONS:
            self._statement = [token]
            self._depth = len(self._parser.parser_state.state_stack) - 1
        elif kind == "RCB":
            self._statement = []
            self._entity = ""
        elif kind == "_LCB" and statement and statement[0].type == "ENTITY":
            self._entity = statement[1].value
            self._statement = []
            self._was_closed_early = False
        elif (kind == "_LCB" and self._entity) or (kind == "_NEWLINE" and self._previous not in _BEFORE_LINE_BREAK):
            # A surplus brace in an entity ends the statement. So does a line break, unless an expression continues.
            self._statement = []
        else:
            statement.append(token)
        self._previous = kind
        return result

    def _skip(self, refused: Token, tokens: Iterator[Token]) -> Token | None:
        """Drop the broken statement, and return the token to resume with; None if there is none."""
        dropped = self._drop_statement()
        braces = 0
        token: Token | None = refused
        while token is not None and not self._resumes_at(token, braces=braces, is_refused=token is refused):
            if token.type == "STRING" and "\n" in token.value:  # a stray quote has swallowed what follows
                return None
            braces += (token.type == "_LCB") - (token.type == "RCB")
            dropped.append(token)
            following = next(tokens, None)
            self._previous = token.type
            token = following
        self._unread.update(self._declared_in(dropped))
        if token is not None and self._entity:
            self._was_closed_early = token.type == "RCB"
            if token.type in _DEFINITIONS:
                self._close_entity(token)
        return token

    def _resumes_at(self, token: Token, *, braces: int, is_refused: bool) -> bool:
        if token.type == "RCB":
            return bool(self._entity) and not braces
        if self._previous != "_NEWLINE":
            return False
        if token.type == "ILLEGAL":  # such as a no-break space in the indentation, which is an error of its own
            return not (is_refused or token.value.isprintable())
        return token.type in (_DECLARATIONS if self._entity else _DEFINITIONS)

    def _drop_statement(self) -> list[Token]:
        dropped = self._statement
        self._statement = []
        if dropped:
            state = self._parser.parser_state
            del state.state_stack[self._depth :], state.value_stack[self._depth - 1 :]
        return dropped

    def _close_entity(self, before: Token) -> None:
        self._feed(Token("RCB", "", before.start_pos, end_pos=before.start_pos))
        self._was_closed_early = True
        self._unread.add(EVERYTHING)

    def _declared_in(self, dropped: list[Token]) -> list[str]:
        """Return the labels of all that the tokens may have been meant to declare."""
        kinds = [token.type for token in dropped]
        if self._entity and "_LCB" in kinds:
            return [EVERYTHING]
        scope = [self._entity or EVERYTHING]
        if not _DECLARATIONS.isdisjoint(kinds[1:]) or _has_line_of_its_own(kinds):
            return scope
        # One statement with an intact head hides only its own name. The rest of an expression declares nothing.
        match kinds[:3]:
            case ["PERMISSION", "IDENT", "_ASSIGN"] | ["RELATION", "IDENT", "SIGN" | "_COLON"] if self._entity:
                return [f"{self._entity}#{dropped[1].value}"]
            case ["RULE", "IDENT", "LP"] if kinds.count("_LCB") == kinds.count("RCB") == 1:
                return [dropped[1].value]
            case [] | ["AND" | "OR" | "NOT", *_] if self._entity:
                return []
        return scope


def _has_line_of_its_own(kinds: list[str]) -> bool:
    """Return whether a line begins with a word, such as a misspelt keyword, and does not continue the line before."""
    last = ""  # before the line breaks
    for previous, kind in pairwise(kinds):
        if previous != "_NEWLINE":
            last = previous
        elif kind == "IDENT" and last not in _BEFORE_LINE_BREAK and last != "_COMMA":
            return True
    return False
