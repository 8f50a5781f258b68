"""Translates SpiceDB's schemas.

In that language, unions bind most tightly, then intersections, then exclusions: ``a - b & c`` is ``a - (b & c)``.

The first pass checks the syntax of each file, and keeps a cursor at each statement. The second translates from these
cursors, so the members of a partial are read again for each definition that includes it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence, Set
from copy import copy
from functools import reduce

from ringward.schema.source import with_line_feeds
from ringward.tools.documents.documents import SourceDocument, UnusableFile, read_document
from ringward.tools.transfer.foreign.conditions import take_condition
from ringward.tools.transfer.foreign.expressions import ALL, Expression, ForeignTarget, Operation, leaves
from ringward.tools.transfer.foreign.spicedb_composition import (
    ImportResolver,
    Inclusion,
    Partials,
    ZedBlock,
    ZedFile,
    ZedMember,
    inclusion_note,
)
from ringward.tools.transfer.foreign.tokens import Tokens, tokenize
from ringward.tools.transfer.foreign.translation import Translated, Translation

SPICEDB_START = (
    r"""(?:definition|caveat|partial)\s+[\w/]+\s*[{(]|import\s*["']"""
    r"|use[ \t]+\w+(?:[\s;]+(?:definition|caveat|partial|import|use|/)|/[/*])"
)
"""A pattern for the first statement of a schema."""

_WORD = r"""(?:\w|/(?![/*]))+|\.\.\.|"{3}[^"\n]*"{3}|"[^"\n]*"|'[^'\n]*'"""


def translate_spicedb(
    text: str, place: str, first_line: int = 1, *, read: Callable[[str], SourceDocument] = read_document
) -> Translated:
    """Return the schema in Ringward's schema language.

    Args:
        read: Returns an imported file.

    Raises:
        UnusableFile: Something is not supported. Each problem names its file and line.
    """
    return read_spicedb(text, place, first_line, read=read).finish(allows_dangling_arrows=True)


def read_spicedb(text: str, place: str, first_line: int, *, read: Callable[[str], SourceDocument]) -> Translation:
    """Parse a schema like ``translate_spicedb``, but return the unfinished translation, which may have problems."""
    blocks = list(ImportResolver(read, _parse).blocks(_parse(SourceDocument(place, text), first_line)))
    partials = Partials(blocks)
    if blocks and all(block.keyword == "partial" for block in blocks):
        raise UnusableFile(f"{place}: the schema has only partials; use the file that imports it")
    schema = Translation(place)
    for block in blocks:
        tokens = copy(block.start)
        schema.place = block.start.place
        if block.keyword == "definition":
            _definition(tokens, schema, members=partials.expand(block))
        elif block.keyword == "caveat":
            if block.name == "expiration":
                schema.complain(tokens.line, "caveat expiration: the name stands for a relationship's end; rename it")
            schema.take_condition(tokens, "caveat", needs_all_values=False)
    schema.place = place
    return schema


def _parse(document: SourceDocument, first_line: int = 1) -> ZedFile:
    """Check the syntax of one file, and return its statements.

    ``use import`` and ``use partial`` are optional, as they were in earlier versions of zed.
    """
    tokens = Tokens(tokenize(with_line_feeds(document.text), first_line, word=_WORD), document.place)
    imports = []
    blocks = []
    flags = set()
    while tokens.next:
        keyword = tokens.take("definition", "caveat", "use", "partial", "import")
        start = copy(tokens)
        name = tokens.take()
        match keyword:
            case "use":
                flags.add(name)
            case "import":
                if len(name) == 1 or name[0] not in "\"'":
                    raise UnusableFile(f"{start.where}: expected a path in quotes, got {name!r}")
                imports.append(Inclusion(name.strip(name[0]), start.where))
            case "caveat":
                take_condition(tokens, name, needs_all_values=False)
                blocks.append(ZedBlock(keyword, start))
            case _:
                blocks.append(ZedBlock(keyword, start, list(_body(tokens, flags))))
        tokens.skip(";")
    return ZedFile(document, imports, blocks)


def _body(tokens: Tokens, flags: Set[str]) -> Iterator[ZedMember | Inclusion]:
    scratch = Translation(tokens.place)  # its problems are found again in the second pass, if the member is used
    scratch.begin_type("", tokens.line)
    tokens.take("{")
    while not tokens.skip("}"):
        start = copy(tokens)
        if tokens.skip("..."):
            yield Inclusion(tokens.take(), start.where)
        else:
            _member(tokens, scratch, type_="")
            words = tokens.taken_since(start)
            if "self" in flags and "self" in words:  # a file without the flag may define a relation of that name
                raise UnusableFile(f"{start.where}: 'self' is not supported; store a relationship instead")
            yield ZedMember(words[1], start, len(" ".join(words)))
        tokens.skip(";")


def _definition(tokens: Tokens, schema: Translation, *, members: Sequence[ZedMember]) -> None:
    line = tokens.line
    name = schema.take_type(tokens)
    schema.begin_type(name, line)
    for member in members:
        schema.place = member.start.place
        _member(copy(member.start), schema, type_=name, note=inclusion_note(member))
    if any("nil" in leaves(each) for each in schema.permissions[name].values()):
        schema.add_empty(name, "nil")


def _member(tokens: Tokens, schema: Translation, *, type_: str, note: str = "") -> None:
    line = tokens.line
    kind = tokens.take("relation", "permission")
    member = schema.take_member(tokens)
    schema.begin_member(type_, member, line, note=note)
    if kind == "relation":
        tokens.take(":")
        schema.relations[type_][member], expiring = _targets(tokens, schema)
        if expiring:
            schema.expiring[type_, member] = expiring
    else:
        tokens.take("=")
        schema.permissions[type_][member] = _expression(tokens, schema)


def _targets(tokens: Tokens, schema: Translation) -> tuple[list[ForeignTarget], Set[ForeignTarget]]:
    """Return the targets of a relation, and those of them that it takes only with an expiration."""
    targets: list[ForeignTarget] = []
    permanent = set()
    while True:
        start = copy(tokens)
        target = schema.take_target(tokens, targets, has_expiration=True)
        if tokens.taken_since(start)[-2:] not in (["with", "expiration"], ["and", "expiration"]):
            permanent.add(target)
        if not tokens.skip("|"):
            return targets, set(targets) - permanent


def _expression(tokens: Tokens, schema: Translation) -> Expression:
    """Parse exclusions of intersections of unions."""
    intersections = [_union(tokens, schema)]
    while tokens.next in ("&", "-"):
        if tokens.take() == "&":
            intersections[-1] = Operation("and", (intersections[-1], _union(tokens, schema)))
        else:
            intersections.append(_union(tokens, schema))
    return reduce(lambda kept, excluded: Operation("not", (kept, excluded)), intersections)


def _union(tokens: Tokens, schema: Translation) -> Expression:
    operands = [_operand(tokens, schema)]
    while tokens.skip("+"):
        operands.append(_operand(tokens, schema))
    return operands[0] if len(operands) == 1 else Operation("or", operands)


def _operand(tokens: Tokens, schema: Translation) -> Expression:
    if tokens.skip("("):
        inner = _expression(tokens, schema)
        tokens.take(")")
        return inner
    name = schema.take_member(tokens)
    if tokens.skip("->"):
        return f"{name}.{schema.take_member(tokens)}"
    if tokens.skip("."):
        function = tokens.take("any", "all")
        tokens.take("(")
        arrow = f"{name}.{schema.take_member(tokens)}"
        tokens.take(")")
        return Operation(ALL, (arrow,)) if function == "all" else arrow
    return name
