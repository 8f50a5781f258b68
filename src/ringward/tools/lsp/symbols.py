"""Finds the names and keywords that are valid at a position in a schema.

Completion lists them all. The other requests pick the one that matches the word at the position.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence

from ringward.model.attributes import AttributeKind
from ringward.schema.source import TextSpan
from ringward.tools.lsp.outline import Outline, OutlineEntry

Candidates = Sequence[OutlineEntry | str]
"""Declared names, and keywords."""

_TOP_LEVEL = ("entity", "extend entity", "rule")
_MEMBERS = ("relation", "attribute", "permission", "action")
_OPERATORS = ("and", "or", "not")
_KINDS = tuple(kind.keyword for kind in AttributeKind)
_BEFORE_OPERAND = {"=", "(", *_OPERATORS}
_CALL = re.compile(r"[ \t]*\(")
# Complete targets or a complete kind, with a space after each token.
_BEFORE_OLD_NAME = re.compile(r"(?:(?:@ \w+ (?:# \w+ |: \* )?)+|\w+ (?:\[ \] )?)(?P<renamed>renamed )?")
_TOKEN = re.compile(r"\w+|[^ \t]")


def word_at(outline: Outline, offset: int) -> TextSpan:
    """Return the span of the word that touches the offset; it may be empty."""
    code = outline.code
    start = offset
    end = offset
    while start and (code[start - 1].isalnum() or code[start - 1] == "_"):
        start -= 1
    while end < len(code) and (code[end].isalnum() or code[end] == "_"):
        end += 1
    return TextSpan(start, end)


class SymbolTable:
    """The declarations in all files of a schema.

    Args:
        only: A name. Of the entities and rules, only those with this name are kept, which makes a search for references
            fast. Members are always kept. Empty to keep all.
    """

    def __init__(self, outlines: Iterable[Outline], *, only: str = "") -> None:
        self._outlines = list(outlines)
        # The members by the name of their entity. Entities, extensions and rules are under "".
        self._by_owner: dict[str, list[OutlineEntry]] = {}
        for each in (each for outline in self._outlines for each in outline.declarations if each.name):
            if each.owner or only in {"", each.name}:
                self._by_owner.setdefault(each.owner, []).append(each)

    def definitions(self, outline: Outline, offset: int) -> list[OutlineEntry]:
        """Return the declarations that the word at the offset refers to: several if a relation has several types."""
        start, end = word_at(outline, offset)
        own = outline.declaration_before(start)
        if own and own.name and own.name_start == start and own.keyword != "extend":
            return [own]
        name = outline.code[start:end]
        is_call = bool(_CALL.match(outline.code, end))
        declared = (each for each in self.candidates(outline, offset) if isinstance(each, OutlineEntry))
        # A rule and a member may have the same name. A word refers to the rule only if "(" follows it.
        return [each for each in declared if each.name == name and (each.keyword == "rule") == is_call]

    def references(
        self, outline: Outline, offset: int, *, with_declarations: bool
    ) -> Iterator[tuple[Outline, TextSpan]]:
        """Yield the words in all files that refer to the same declaration as the word at the offset."""
        if not (targets := set(self.definitions(outline, offset))):
            return
        name = next(iter(targets)).name
        left_out = set() if with_declarations else {(each.outline, each.name_start) for each in targets}
        # With the full table, each occurrence would be compared with every entity.
        table = SymbolTable(self._outlines, only=name)
        for other in self._outlines:
            for word in re.finditer(rf"\b{name}\b", other.code):
                if (other, word.start()) in left_out:
                    continue
                if targets.intersection(table.definitions(other, word.start())):
                    yield other, TextSpan(*word.span())

    def candidates(self, outline: Outline, offset: int) -> Candidates:
        """Return the names and keywords that may replace the word at the offset, whatever has been typed of it."""
        if outline.is_in_comment_or_body(offset):
            return ()
        start = word_at(outline, offset).start
        current = outline.declaration_before(start)
        # The tokens from the start of the declaration up to the word. A semicolon ends a statement, like a line break.
        tokens = _TOKEN.findall(outline.code[current.start if current else 0 : start].replace(";", "\n"))
        if not current or "}" in tokens:
            return ("entity",) if tokens[-1:] == ["extend"] else _TOP_LEVEL
        if current.keyword == "rule":
            # In a rule's head only a parameter's type is completed, which follows "(" or "," and the parameter's name.
            return _KINDS if len(tokens) > 3 and tokens[-2] in {"(", ","} and tokens[-1].isidentifier() else ()
        # After an operator, "=" or "(", the expression continues on the next line.
        if tokens[-1] == "\n" and tokens[-2] in _BEFORE_OPERAND:
            tokens.pop()
        if tokens[-1] in {"\n", "{"}:
            return _MEMBERS
        if current.keyword in {"permission", "action"}:
            return self._in_expression(current.owner, tokens) if "=" in tokens else ()
        return self._in_declaration(tokens)

    def _in_declaration(self, tokens: Sequence[str]) -> Candidates:
        match tokens:
            case ["extend", "entity"] | ["relation", *_, "@"]:
                return self._declared("", "entity")
            case ["relation", *_, "@", entity, "#"]:
                return self._checkable(entity)
            case ["attribute", _]:
                return _KINDS
            case ["relation", _, "@", *_] | ["attribute", _, _, *_]:
                return _clause_after(tokens[2:])
        return ()

    def _in_expression(self, entity: str, tokens: Sequence[str]) -> Candidates:
        match [each for each in tokens if each != "\n"]:
            case [*_, "@"]:
                return self._declared("", "entity")
            case [*_, "@", subject, "."]:
                return self._operands(subject)
            case [*_, relation, "."]:  # `parent.`
                return [each for end in self._types_of(entity, relation) for each in self._checkable(end)]
            case [*_, before, "(" | ","] if before not in _BEFORE_OPERAND:  # an argument of a rule: `is_open(`
                return self._declared(entity, "attribute")
            case [*_, last] if last in _BEFORE_OPERAND:  # `view =`, `owner or`
                return self._operands(entity) + self._declared("", "rule")
        return _OPERATORS

    def _declared(self, owner: str, *keywords: str) -> list[OutlineEntry]:
        return [each for each in self._by_owner.get(owner, ()) if each.keyword in keywords]

    def _checkable(self, entity: str) -> list[OutlineEntry]:
        return self._declared(entity, "relation", "permission", "action")

    def _operands(self, entity: str) -> list[OutlineEntry]:
        """Return what an expression may name in an entity: its relations, permissions and boolean attributes."""
        # The third word of `attribute public boolean` is the type.
        flags = [each for each in self._declared(entity, "attribute") if each.code.split()[2:3] == ["boolean"]]
        return self._checkable(entity) + flags

    def _types_of(self, entity: str, relation: str) -> list[str]:
        """Return the entity types that a relation points to, such as ``folder`` for ``relation parent @folder``."""
        found = (each for each in self._declared(entity, "relation") if each.name == relation)
        return list(dict.fromkeys(name for each in found for name in re.findall(r"@[ \t]*(\w+)", each.code)))


def _clause_after(tokens: Sequence[str]) -> Candidates:
    """Return the missing words of ``renamed from``, given the tokens after the name of a relation or attribute.

    The old name is never completed: it refers to nothing that the schema declares.
    """
    found = _BEFORE_OLD_NAME.fullmatch(" ".join(tokens) + " ")
    if not found:
        return ()
    return ("from",) if found["renamed"] else ("renamed from",)
