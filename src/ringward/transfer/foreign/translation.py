"""Holds a schema during translation from another language, and prints it as schema text."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from ringward.model.identifiers import name_fault
from ringward.text.documents import UnusableFile
from ringward.transfer.foreign.names import local_name

NO_CONDITIONS = "conditions on relationships are not supported"


class Operation(NamedTuple):
    """Members combined by ``or``, ``and`` or ``not``, from left to right."""

    operator: str
    operands: Sequence[Expression]


Expression = str | Operation
"""A member, an arrow such as ``parent.view``, or an operation."""


class Translated(NamedTuple):
    """A schema in our language. renamed: the new name for each name that had to change."""

    text: str
    renamed: Mapping[str, str]


@dataclass(slots=True)
class Translation:
    """The types of a schema with their relations and permissions, by name. problems: what is not supported."""

    place: str
    relations: dict[str, dict[str, list[str]]] = field(default_factory=dict)
    permissions: dict[str, dict[str, Expression]] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)
    _defined_at: dict[tuple[str, str], str] = field(default_factory=dict)
    _originals: dict[tuple[str, str], str] = field(default_factory=dict)

    def take_type(self, tokens: Tokens) -> str:
        """Take the name of a type, and return it as it is spelt here."""
        return self._take_name(tokens, "type")

    def take_member(self, tokens: Tokens) -> str:
        """Take the name of a relation or permission, and return it as it is spelt here."""
        return self._take_name(tokens, "member")

    def _take_name(self, tokens: Tokens, kind: str) -> str:
        """Members of different types collide too, because an arrow can lead to both."""
        line, name = tokens.line, tokens.take()
        local = local_name(name)
        other = self._originals.setdefault((kind, local), name)
        if other != name:
            self.complain(line, f"{name!r} and {other!r} would both be named {local!r}; rename one, in tuples too")
        return local

    def begin_type(self, name: str, line: int, *, is_extension: bool = False) -> None:
        """Add a type. An extension adds members to a type that is defined before or after it."""
        if not is_extension:
            self.begin_member("", name, line)
        self.relations.setdefault(name, {})
        self.permissions.setdefault(name, {})

    def begin_member(self, type_: str, name: str, line: int) -> None:
        """Record where a name is defined, and report it if it is invalid or taken."""
        if fault := name_fault(name):
            self.complain(line, f"{fault}; rename it, in tuples too")
        if (type_, name) in self._defined_at:
            self.complain(line, f"{name!r} is already defined at {self._defined_at[type_, name]}")
        self._defined_at[type_, name] = f"{self.place}:{line}"

    def complain(self, line: int, problem: str) -> None:
        """Record what cannot be translated."""
        self.problems.append(f"{self.place}:{line}: {problem}")

    def add_empty(self, type_: str, name: str) -> None:
        """Give a type a permission that never holds, unless it has a member of that name."""
        if name not in self.relations[type_]:
            self.permissions[type_].setdefault(name, name)  # a cycle contributes nothing

    def finish(self) -> Translated:
        """Return the schema. Raises UnusableFile if anything is not supported: leaving it out would change answers."""
        for type_ in self.relations:
            if ("", type_) not in self._defined_at:
                self.problems.append(f"{self.place}: type {type_!r} is extended, but no module defines it")
        if self.problems:
            advice = "write a schema of your own with `ringward schema write`, then import with --schema keep"
            raise UnusableFile(*self.problems, f"the schema cannot be translated; {advice}")
        for type_ in self.relations:
            self._complete_arrows(type_)
        text = "\n".join(_entity(name, self.relations[name], self.permissions[name]) for name in self.relations)
        return Translated(text, {name: local for (_, local), name in self._originals.items() if name != local})

    def _complete_arrows(self, type_: str) -> None:
        """Add an arrow's name to the types that lack it: other systems skip those, and our compiler refuses them."""
        for leaf in [leaf for expression in self.permissions[type_].values() for leaf in leaves(expression)]:
            relation, dot, name = leaf.partition(".")
            owners = [target.partition("#")[0] for target in self.relations[type_].get(relation, ()) if dot]
            if any((owner, name) in self._defined_at for owner in owners):  # otherwise the compiler reports the name
                for owner in owners:
                    if owner in self.relations:
                        self.add_empty(owner, name)


def leaves(expression: Expression) -> Iterator[str]:
    """Yield the members and arrows of an expression."""
    if isinstance(expression, str):
        yield expression
    else:
        for operand in expression.operands:
            yield from leaves(operand)


def _entity(name: str, relations: Mapping[str, Sequence[str]], permissions: Mapping[str, Expression]) -> str:
    lines = [f"  relation {key} {' '.join(f'@{target}' for target in targets)}" for key, targets in relations.items()]
    lines += [f"  permission {key} = {_print(expression)}" for key, expression in permissions.items()]
    return "\n".join((f"entity {name} {{", *lines, "}\n"))


def _print(expression: Expression) -> str:
    if isinstance(expression, str):
        return expression
    operands = [each if isinstance(each, str) else f"({_print(each)})" for each in expression.operands]
    first = expression.operands[0]
    if not isinstance(first, str) and first.operator == expression.operator:  # chains associate to the left
        operands[0] = operands[0][1:-1]
    return f" {expression.operator} ".join(operands)


class Tokens:
    """The words and signs of a text, with their lines. Blanks and comments are passed over. first_line: of the text."""

    def __init__(self, text: str, place: str, first_line: int = 1, *, word: str = r"[\w/]+") -> None:
        self._place = place
        self._found = list(_tokens(text, first_line, word))
        self._next = 0

    @property
    def next(self) -> str:
        """The next word or sign, which stays; empty at the end."""
        return self._found[self._next][0] if self._next < len(self._found) else ""

    @property
    def line(self) -> int:
        """The line of the next word or sign; at the end the last."""
        return self._found[min(self._next, len(self._found) - 1)][1] if self._found else 1

    def take(self, *expected: str) -> str:
        """Take the next word or sign. Raises UnusableFile if something else is expected, or if there is none."""
        token = self.next
        if not token or (expected and token not in expected):
            wanted = " or ".join(map(repr, expected)) or "more"
            raise UnusableFile(f"{self._place}:{self.line}: expected {wanted}, got {token or 'the end'!r}")
        self._next += 1
        return token

    def skip(self, token: str) -> bool:
        """Take the next word or sign if it is this one; return whether it was."""
        if self.next != token:
            return False
        self._next += 1
        return True

    def skip_braces(self) -> None:
        """Take everything up to the end of the next pair of braces."""
        while self.take() != "{":
            pass
        depth = 1
        while depth and self.next:  # a string in between may hide a brace
            depth += {"{": 1, "}": -1}.get(self.take(), 0)


def take_target(tokens: Tokens, schema: Translation, targets: list[str], *, has_expiration: bool = False) -> None:
    """Take a target of a relation, such as ``group#member`` or ``user:*``, and add it to the targets.

    has_expiration: ``with expiration`` is no condition. Any relationship may have an end here.
    """
    line, target = tokens.line, schema.take_type(tokens)
    if tokens.skip(":"):
        target += f":{tokens.take('*')}"
    elif tokens.skip("#"):
        target += f"#{schema.take_member(tokens)}"
    if tokens.skip("with"):
        sign = "$" if tokens.skip("$") else ""
        trait = sign + tokens.take()
        if trait != "expiration" or not has_expiration or tokens.next == "and":
            schema.complain(line, f"{target} with {trait}: {NO_CONDITIONS}")
        while tokens.skip("and"):
            tokens.take()
    if target not in targets:
        targets.append(target)


def _tokens(text: str, line: int, word: str) -> Iterator[tuple[str, int]]:
    for found in re.finditer(rf"(?P<blank>\s+|//[^\n]*|/\*.*?\*/)|{word}|->|.", text, re.DOTALL):
        if not found["blank"]:
            yield found[0], line
        line += found[0].count("\n")
