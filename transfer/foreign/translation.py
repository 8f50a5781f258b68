"""Holds a schema during translation from another language, and prints it as schema text."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from ringward.schema.tokens import KEYWORDS
from ringward.text.documents import UnusableFile

_NAME = re.compile(r"[a-zA-Z_]{1,64}")


class Operation(NamedTuple):
    """Members combined by ``or``, ``and`` or ``not``, from left to right."""

    operator: str
    operands: Sequence[Expression]


Expression = str | Operation
"""A member, an arrow such as ``parent.view``, or an operation."""


@dataclass(slots=True)
class Translation:
    """The types of a schema with their relations and permissions, by name. problems: what has no counterpart here."""

    place: str
    relations: dict[str, dict[str, list[str]]] = field(default_factory=dict)
    permissions: dict[str, dict[str, Expression]] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)
    _defined_at: dict[tuple[str, str], str] = field(default_factory=dict)

    def begin_type(self, name: str, line: int, *, is_extension: bool = False) -> None:
        """Add a type. An extension adds members to a type that is defined before or after it."""
        if not is_extension:
            self.begin_member("", name, line)
        self.relations.setdefault(name, {})
        self.permissions.setdefault(name, {})

    def begin_member(self, type_: str, name: str, line: int) -> None:
        """Record where a name is defined, and report it if it is invalid or taken."""
        if not _NAME.fullmatch(name):
            self.complain(line, f"{name!r}: names have letters and _ only here, 64 at most; rename it, in tuples too")
        elif name in KEYWORDS:
            self.complain(line, f"{name!r} is a keyword here; rename it, in tuples too")
        if (type_, name) in self._defined_at:
            self.complain(line, f"{name!r} is already defined at {self._defined_at[type_, name]}")
        self._defined_at[type_, name] = f"{self.place}:{line}"

    def complain(self, line: int, problem: str) -> None:
        """Note what cannot be translated."""
        self.problems.append(f"{self.place}:{line}: {problem}")

    def text(self) -> str:
        """The schema in our language. Raises UnusableFile if anything has no counterpart: a schema that leaves it out
        would allow or deny something else.
        """
        for type_ in self.relations:
            if ("", type_) not in self._defined_at:
                self.problems.append(f"{self.place}: type {type_!r} is extended, but no module defines it")
            for name, problem in self._unsupported(type_):
                where = self._defined_at.get((type_, name), self.place)
                self.problems.append(f"{where}: {type_}#{name} {problem}")
        if self.problems:
            advice = "write a schema of your own with `ringward schema write`, then import with --schema keep"
            raise UnusableFile(*self.problems, f"the schema has no counterpart for this; {advice}")
        return "\n".join(_entity(name, self.relations[name], self.permissions[name]) for name in self.relations)

    def _unsupported(self, type_: str) -> Iterator[tuple[str, str]]:
        """Yield the members of a type that need a feature which Ringward lacks, each with an explanation."""
        for name, targets in self.relations[type_].items():
            for target in targets:
                owner, _, member = target.partition("#")
                if member in self.permissions.get(owner, {}):
                    yield name, f"takes {target}, which is computed: a userset must name a stored relation here"
        for name, expression in self.permissions[type_].items():
            for relation, member in _arrows(expression):
                owners = [each for each in self.relations[type_].get(relation, ()) if "#" not in each]
                if lacking := ", ".join(each for each in owners if (each, member) not in self._defined_at):
                    rule = "every type of an arrow's relation must have the name here; use one relation for each type"
                    yield name, f"follows {relation} to {member}, which {lacking} lacks: {rule}"


def _arrows(expression: Expression) -> Iterator[tuple[str, str]]:
    if not isinstance(expression, str):
        for operand in expression.operands:
            yield from _arrows(operand)
    elif "." in expression:
        relation, _, member = expression.partition(".")
        yield relation, member


def _entity(name: str, relations: Mapping[str, Sequence[str]], permissions: Mapping[str, Expression]) -> str:
    lines = [f"  relation {key} {' '.join(f'@{target}' for target in targets)}" for key, targets in relations.items()]
    lines += [f"  permission {key} = {_print(expression)}" for key, expression in permissions.items()]
    return "\n".join((f"entity {name} {{", *lines, "}\n"))


def _print(expression: Expression) -> str:
    if isinstance(expression, str):
        return expression
    operands = (each if isinstance(each, str) else f"({_print(each)})" for each in expression.operands)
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
        while depth:
            depth += {"{": 1, "}": -1}.get(self.take(), 0)


def take_target(tokens: Tokens, schema: Translation, targets: list[str]) -> None:
    """Take a type of subjects that a relation holds, such as ``group#member``, and add it to the targets."""
    line, target = tokens.line, tokens.take()
    if tokens.skip(":"):
        tokens.take("*")
        schema.complain(line, f"{target}:*: there are no wildcards here; a boolean attribute can say the same")
    elif tokens.skip("#"):
        target += f"#{tokens.take()}"
    if tokens.skip("with"):
        schema.complain(line, f"{target} with {tokens.take()}: relationships have no conditions here")
        while tokens.skip("and"):
            tokens.take()
    if target not in targets:
        targets.append(target)


def _tokens(text: str, line: int, word: str) -> Iterator[tuple[str, int]]:
    for found in re.finditer(rf"(?P<blank>\s+|//[^\n]*|/\*.*?\*/)|{word}|->|.", text, re.DOTALL):
        if not found["blank"]:
            yield found[0], line
        line += found[0].count("\n")
