"""Parses schema text into a syntax tree, with lark's LALR parser and callbacks that build the nodes.

LALR keeps its own stack, so deep input costs memory but no Python frames. The depth of a tree is still bounded
(``schema/tokens.py``), since later phases walk it recursively. Duplicate names are syntax errors here, as in Permify.
The builder sees definitions in source order, so errors are found in that order.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import cache
from importlib.resources import files
from threading import Lock
from typing import cast

from lark import Lark, Token, Transformer

from ringward.model.errors import ErrorCode, InvalidSchema
from ringward.model.turns import give_way_on_thread
from ringward.schema.compiled import RewriteOperator
from ringward.schema.faults import Faults
from ringward.schema.source import SchemaText, TextSpan
from ringward.schema.syntax.ast import (
    AttributeNode,
    Binary,
    EntityNode,
    Expression,
    Member,
    Name,
    ParameterNode,
    Path,
    PermissionNode,
    RelationNode,
    RuleCallNode,
    RuleNode,
    SchemaNode,
    SubjectPath,
    TargetNode,
)
from ringward.schema.syntax.recovery import RecoveringParser
from ringward.schema.tokens import MAX_NESTING, TokenLexer, tokenise, with_extensions


def parse_schema(text: str, faults: Faults | None = None) -> SchemaNode:
    """Return the syntax tree of a schema text; an empty text has no definitions.

    Args:
        faults: Collects syntax errors instead of raising the first. The tree then lacks what is broken.

    Raises:
        InvalidSchema: For the first syntax error or duplicate name in source order.
        LimitExceeded: For a text longer than ``MAX_SCHEMA_BYTES``.
    """
    source = SchemaText.of(text)
    return cast("SchemaNode", _parse(source, "start", tokenise(source), faults))


def parse_module(text: str, faults: Faults | None = None) -> SchemaNode:
    """Parse one of several files, as ``parse_schema`` does, but also accept ``extend entity`` for composition."""
    source = SchemaText.of(text)
    return cast("SchemaNode", _parse(source, "start", with_extensions(tokenise(source)), faults))


def parse_member(text: str) -> Member:
    """Parse a text that holds one relation, attribute or permission.

    Raises the same errors as ``parse_schema``.
    """
    source = SchemaText.of(text)
    if not text.strip(" \t\r\n;"):
        hint = "a statement begins with relation, attribute or permission"
        raise source.fault(0, "no valid statement found", code=ErrorCode.SCHEMA_PARSE, hint=hint)
    return cast("Member", _parse(source, "statement", tokenise(source), None))


class _Parser:
    """Lark's parser with its tree builder.

    It parses one text at a time, since the builder keeps the names seen so far.
    """

    def __init__(self) -> None:
        grammar = files("ringward.schema.syntax").joinpath("grammar.lark").read_text(encoding="utf-8")
        self._builder = _TreeBuilder()
        starts = ["start", "statement"]
        self._lark = Lark(grammar, parser="lalr", lexer=TokenLexer, transformer=self._builder, start=starts)

    def parse(self, source: SchemaText, start: str, tokens: Iterator[Token], faults: Faults) -> object:
        """Return the node that the builder makes of the start symbol."""
        self._builder.begin(source, faults)
        try:
            parser = self._lark.parse_interactive(start=start)
            return RecoveringParser(parser, source, faults=faults, unread=self._builder.unread).parse(tokens)
        finally:
            # The parser is cached, so don't let it keep this text alive.
            self._builder.begin(_NOTHING, Faults())


def _parse(source: SchemaText, start: str, tokens: Iterator[Token], faults: Faults | None) -> object:
    me = object()
    _parsing.add(me)
    try:
        # Build the parser under the lock too, or each thread that arrives meanwhile would build its own.
        with _LOCK:
            return _parser().parse(source, start, _in_slices(tokens), faults or Faults(all_errors=False))
    finally:
        _parsing.remove(me)


def _in_slices(tokens: Iterator[Token]) -> Iterator[Token]:
    """Yield the tokens, and pause for checks in between.

    There are no pauses while another thread waits for the parser, since checks may be waiting for that thread's schema.
    """
    for token in tokens:
        if len(_parsing) == 1:
            give_way_on_thread()
        yield token


@cache
def _parser() -> _Parser:
    return _Parser()


_LOCK = Lock()
_parsing: set[object] = set()  # the calls that hold the lock or wait for it
_NOTHING = SchemaText("", (0,))


def _name(token: Token) -> Name:
    return Name(token.value, _span(token))


def _span(token: Token) -> TextSpan:
    return TextSpan(cast("int", token.start_pos), cast("int", token.end_pos))


class _TreeBuilder(Transformer[Token, object]):
    """The callbacks, one per grammar rule, each given the rule's children in order."""

    def begin(self, source: SchemaText, faults: Faults) -> None:
        """Reset the builder for a new text."""
        self.unread: set[str] = set()
        self._source = source
        self._faults = faults
        self._entity = ""
        self._definitions: dict[str, Name] = {}
        self._members: dict[str, Name] = {}

    def start(self, children: list[EntityNode | RuleNode | Token]) -> SchemaNode:
        definitions = tuple(child for child in children if not isinstance(child, Token))
        return SchemaNode(self._source, definitions, frozenset(self.unread))

    def statement(self, children: list[Member]) -> Member:
        return children[0]

    def entity(self, children: list[EntityNode | Member | Token]) -> EntityNode:
        head = cast("EntityNode", children[0])
        members = children[1:-1]
        closing = cast("Token", children[-1])
        span = TextSpan(head.span.start, _span(closing).end)
        return replace(head, members=tuple(cast("list[Member]", members)), span=span)

    def entity_head(self, children: list[Token]) -> EntityNode:
        keyword, name, brace = children
        is_extension = keyword.value == "extend"
        if not is_extension:
            self._definition_head(children)
        self._entity = name.value
        self._members = {}
        return EntityNode(_name(name), (), _span(keyword), _span(brace).end, is_extension)

    def rule_head(self, children: list[Token]) -> _Head:
        return self._definition_head(children)

    def relation_head(self, children: list[Token]) -> _Head:
        return self._member_head(children)

    attribute_head = permission_head = relation_head

    def relation(self, children: list[_Head | TargetNode | Name]) -> RelationNode:
        keyword, name = cast("_Head", children[0])
        last = cast("TargetNode | Name", children[-1])
        targets = tuple(child for child in children if isinstance(child, TargetNode))
        old_name = last if isinstance(last, Name) else None
        return RelationNode(name, targets, TextSpan(keyword.start, last.span.end), old_name)

    def target(self, children: list[Token]) -> TargetNode:
        sign, kind, *relation = children
        span = TextSpan(_span(sign).start, _span(children[-1]).end)
        if children[-1].type == "TIMES":
            return TargetNode(_name(kind), None, span, is_wildcard=True)
        return TargetNode(_name(kind), _name(relation[0]) if relation else None, span)

    def attribute(self, children: list[_Head | Name]) -> AttributeNode:
        keyword, name = cast("_Head", children[0])
        names = cast("list[Name]", children[1:])  # the kind, and the old name if there is one
        old_name = names[1] if len(names) > 1 else None
        return AttributeNode(name, names[0], TextSpan(keyword.start, names[-1].span.end), old_name)

    def old_name(self, children: list[Token]) -> Name:
        return _name(children[0])

    def kind(self, children: list[Token]) -> Name:
        brackets = "[]" if len(children) > 1 else ""
        return Name(children[0].value + brackets, TextSpan(_span(children[0]).start, _span(children[-1]).end))

    def permission(self, children: tuple[_Head, Expression]) -> PermissionNode:
        (keyword, name), expression = children
        return PermissionNode(name, expression, TextSpan(keyword.start, expression.span.end))

    def operation(self, children: tuple[Expression, Token, Expression]) -> Binary:
        left, operator, right = children
        depth = 1 + max(_depth(left), _depth(right))
        if depth > MAX_NESTING:
            message = f"expression nests deeper than {MAX_NESTING} levels"
            hint = "group the operands with parentheses, or split the expression into several permissions"
            raise self._fault(_span(operator).start, message, hint)
        return Binary(RewriteOperator(operator.value), left, right, TextSpan(left.span.start, right.span.end), depth)

    def group(self, children: tuple[Token, Expression, Token]) -> Expression:
        opening, expression, closing = children
        return replace(expression, span=TextSpan(_span(opening).start, _span(closing).end))

    def path(self, children: list[Token]) -> Path:
        return Path(tuple(map(_name, children)), TextSpan(_span(children[0]).start, _span(children[-1]).end))

    def subject_path(self, children: tuple[Token, Path]) -> SubjectPath:
        sign, path = children
        if len(path.names) != 2:
            hint = "a path to the subject has its type and one member, as in @user.is_admin"
            summary = "expected two names after `@`"
            raise self._fault(_span(sign).start, "no prefix parse function for SIGN found", hint, summary)
        return SubjectPath(path.names[0], path.names[1], TextSpan(_span(sign).start, path.span.end))

    def call(self, children: list[Token | Path]) -> RuleCallNode:
        rule, _, *arguments, closing = children
        span = TextSpan(_span(cast("Token", rule)).start, _span(cast("Token", closing)).end)
        return RuleCallNode(_name(cast("Token", rule)), tuple(cast("list[Path]", arguments)), span)

    def parameter(self, children: tuple[Token, Name]) -> ParameterNode:
        name, kind = children
        return ParameterNode(_name(name), kind, TextSpan(_span(name).start, kind.span.end))

    def rule(self, children: list[_Head | ParameterNode | Token]) -> RuleNode:
        # The children are the head, "(", the parameters, ")", the body and "}".
        keyword, name = cast("_Head", children[0])
        parameters = cast("list[ParameterNode]", children[2:-3])
        body, closing = cast("list[Token]", children[-2:])
        span = TextSpan(keyword.start, _span(closing).end)
        return RuleNode(name, tuple(parameters), _stripped(body), span)

    def _definition_head(self, children: list[Token]) -> _Head:
        return self._head(children, self._definitions, "")

    def _member_head(self, children: list[Token]) -> _Head:
        return self._head(children, self._members, f"{self._entity}#")

    def _head(self, children: list[Token], declared: dict[str, Name], prefix: str) -> _Head:
        name = _name(children[1])
        if (first := declared.setdefault(name.text, name)) is not name:
            hint = f"{name.text!r} is declared above, in line {self._source.position(first.span.start)[0]}"
            label = prefix + name.text
            self.unread.add(label)
            self._faults.add(
                self._fault(name.span.start, f"duplication found for {label}", hint, f"`{label}` is defined twice")
            )
        return _span(children[0]), name

    def _fault(self, offset: int, message: str, hint: str, summary: str = "") -> InvalidSchema:
        return self._source.fault(offset, message, code=ErrorCode.SCHEMA_PARSE, hint=hint, summary=summary)


_Head = tuple[TextSpan, Name]  # the keyword's span and the name declared


def _depth(expression: Expression) -> int:
    return expression.depth if isinstance(expression, Binary) else 0


def _stripped(body: Token) -> Name:
    """Return a rule's body without surrounding whitespace."""
    text = body.value
    start = _span(body).start
    stripped = text.strip(" \t\n")
    start += len(text) - len(text.lstrip(" \t\n"))
    return Name(stripped, TextSpan(start, start + len(stripped)))
