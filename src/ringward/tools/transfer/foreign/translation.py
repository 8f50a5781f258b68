"""Holds a schema during translation from another language, and prints it as schema text.

A target with a condition, ``payer: user with within``, becomes ``@account_payer_with_within#holds``. Each entity of
that generated type is one grant (see grants.py):

    entity account_payer_with_within {
      relation holder @user
      attribute stored string
      permission holds = holder and within(stored)
    }

An arrow such as ``payer.view`` now leads to the grant and not to the subject. So the grant's type gets a permission of
that name, which continues to the subject: ``view = holder.view and within(stored)``.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field
from typing import NamedTuple

from ringward.model.errors import InvalidSchema
from ringward.model.identifiers import name_fault
from ringward.schema.compiler import compile_schema
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer.foreign.all_arrows import AllArrows
from ringward.tools.transfer.foreign.conditions import ForeignCondition, rule_body, take_condition
from ringward.tools.transfer.foreign.expressions import Expression, ForeignTarget, Operation, leaves, print_expression
from ringward.tools.transfer.foreign.names import generated_name, local_name, rule_name, unused_name
from ringward.tools.transfer.foreign.tokens import Tokens

_ADVICE = (
    "the schema cannot be translated; write a schema of your own with `ringward schema write`, then import with"
    " --schema keep"
)
_CONDITIONS = " with "  # conditions are kept in ``_defined`` as members of this pseudo-type, which no type can be named


class Translated(NamedTuple):
    """A schema in Ringward's schema language.

    Attributes:
        renamed: The new name for each name that had to change.
    """

    text: str
    renamed: Mapping[str, str]
    warnings: Sequence[str] = ()


class _Definition(NamedTuple):
    """Where a type or member is defined.

    Attributes:
        place: The place of the definition, as ``file:line``.
        mentions: The place of each name that it uses.
        note: A suffix for messages about it.
    """

    name: str
    place: str
    mentions: dict[str, str]
    note: str

    def place_of(self, word: str) -> str:
        return self.mentions.get(word, self.place)


@dataclass(slots=True)
class Translation:
    """The types of a schema with their relations and permissions, by name.

    Attributes:
        place: The file that is being parsed.
        expiring: The targets that SpiceDB takes only with an expiration, by type and relation.
        problems: A message for each thing that is not supported.
    """

    place: str
    relations: dict[str, dict[str, list[ForeignTarget]]] = field(default_factory=dict)
    permissions: dict[str, dict[str, Expression]] = field(default_factory=dict)
    expiring: dict[tuple[str, str], Set[ForeignTarget]] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)
    _warnings: list[str] = field(default_factory=list)
    _conditions: dict[str, ForeignCondition] = field(default_factory=dict)
    _attributes: dict[str, str] = field(default_factory=dict)  # grant type -> the name of its attribute
    _defined: dict[tuple[str, str], _Definition] = field(default_factory=dict)  # types have the scope ""
    _mentions: dict[str, str] = field(default_factory=dict)  # those of the latest definition
    _originals: dict[tuple[str, str], str] = field(default_factory=dict)  # (kind, name here) -> the user's spelling

    def take_type(self, tokens: Tokens) -> str:
        """Take the name of a type, and return it as it is spelt here."""
        return self._take_name(tokens, "type")

    def take_member(self, tokens: Tokens) -> str:
        """Take the name of a relation or permission, and return it as it is spelt here."""
        return self._take_name(tokens, "member")

    def take_target(
        self, tokens: Tokens, targets: list[ForeignTarget], *, has_expiration: bool = False
    ) -> ForeignTarget:
        """Take a target of a relation, add it to ``targets``, and return it.

        Args:
            has_expiration: Whether the language has ``with expiration``. That is skipped and not taken for a condition,
                since any relationship may have an end here.
        """
        line = tokens.line
        target = ForeignTarget(self.take_type(tokens))
        if tokens.skip(":"):
            target = target._replace(is_wildcard=bool(tokens.take("*")))
        elif tokens.skip("#"):
            target = target._replace(relation=self.take_member(tokens))
        has_condition = tokens.skip("with")
        if has_condition and has_expiration:
            has_condition = not tokens.skip("expiration")
        if has_condition:
            if tokens.skip("$"):
                self.complain(line, f"{target} with ${tokens.take()}: conditions must be defined in the model")
                return target
            target = target._replace(condition=self._take_name(tokens, "condition"))
            if has_expiration and tokens.skip("and"):
                tokens.take("expiration")
        if target not in targets:
            targets.append(target)
        return target

    def take_condition(self, tokens: Tokens, keyword: str, *, needs_all_values: bool) -> None:
        """Take the definition that follows the keyword of a condition.

        Args:
            needs_all_values: See ``take_condition`` in conditions.py.
        """
        line = tokens.line
        title = f"{keyword} {tokens.next}"
        name = self._take_name(tokens, "condition")
        self.begin_member(_CONDITIONS, name, line)
        self._conditions[name] = take_condition(tokens, title, needs_all_values=needs_all_values)

    def _take_name(self, tokens: Tokens, kind: str) -> str:
        """Take a name and return its spelling here, recording a problem if another name of its kind has the same.

        Members of different types collide too, because an arrow can lead to both.
        """
        line = tokens.line
        name = tokens.take()
        local = local_name(name)
        self._mentions.setdefault(local, f"{self.place}:{line}")
        other = self._originals.setdefault((kind, local), name)
        if other != name:
            self.complain(line, f"{name!r} and {other!r} would both be named {local!r}; rename one, in tuples too")
        return local

    def begin_type(self, name: str, line: int, *, is_extension: bool = False) -> None:
        """Add a type, or with ``is_extension`` begin adding members to one that is defined before or after it."""
        if not is_extension:
            self.begin_member("", name, line)
        self.relations.setdefault(name, {})
        self.permissions.setdefault(name, {})

    def begin_member(self, type_: str, name: str, line: int, *, part_of: str = "", note: str = "") -> None:
        """Record where a name is defined, and report it if it is invalid or taken.

        Args:
            part_of: For a generated name, the user's member that it belongs to.
            note: A suffix for the messages that depend on the type's other members.
        """
        if fault := name_fault(name):
            self.complain(line, f"{fault}; rename it, in tuples too")
        if (type_, name) in self._defined:
            self.complain(line, f"{name!r} is already defined at {self._defined[type_, name].place}")
        self._mentions = {}
        # A generated member shares the definition of the user's member, so that messages point there.
        self._defined[type_, name] = self._defined.get((type_, part_of)) or _Definition(
            name, f"{self.place}:{line}", self._mentions, note
        )

    def complain(self, line: int, problem: str) -> None:
        """Record what cannot be translated."""
        self.problems.append(f"{self.place}:{line}: {problem}")

    def add_empty(self, type_: str, name: str) -> None:
        """Give a type a permission that never holds, unless it has a member of that name."""
        if name not in self.relations[type_]:
            self.permissions[type_].setdefault(name, name)  # ``permission x = x``: a cycle, which allows nobody

    def finish(self, *, allows_dangling_arrows: bool = False) -> Translated:
        """Return the translated schema.

        Args:
            allows_dangling_arrows: Whether an arrow to a name that none of its types has is a warning instead of an
                error.

        Raises:
            UnusableFile: Something is not supported. Leaving it out would change answers.
        """
        for type_ in self.relations:
            if ("", type_) not in self._defined:
                self.problems.append(f"{self.place}: type {type_!r} is extended, but no module defines it")
            self._complete_arrows(type_, allows_dangling=allows_dangling_arrows)
        # Grant types get a permission for each arrow that passes through them, so their attribute needs another name.
        stored = unused_name("stored", {name for type_ in self.relations for _, _, name in self._arrows(type_)})
        rules = [*self._rules(stored), *self._replace_all_arrows()]
        # Iterate over a copy, since each grant type is added to ``relations``.
        for type_, relation in [(type_, name) for type_, relations in self.relations.items() for name in relations]:
            self._add_grant_types(type_, relation, stored=stored)
        if self.problems:
            raise UnusableFile(*dict.fromkeys(self.problems), _ADVICE)
        lines = [line for type_ in self.relations for line in self._entity(type_)]
        text = "\n".join([*(line for line, _ in lines), *rules])
        # The compiler finds the remaining mistakes, such as undefined names.
        try:
            compile_schema(text)
        except InvalidSchema as error:
            raise UnusableFile(self._located(error, lines)) from None
        names = [(name, local) for (kind, local), name in self._originals.items() if kind != "condition"]
        return Translated(text, {name: local for name, local in names if name != local}, self._warnings)

    def _arrows(self, type_: str) -> list[tuple[str, str, str]]:
        """Return permission, relation and name for each arrow of a type."""
        parts = [(key, *leaf.partition(".")) for key, each in self.permissions[type_].items() for leaf in leaves(each)]
        return [(permission, relation, name) for permission, relation, dot, name in parts if dot]

    def _complete_arrows(self, type_: str, *, allows_dangling: bool) -> None:
        """Add an arrow's name to the types that lack it: other systems skip those, and our compiler refuses them."""
        for permission, relation, name in self._arrows(type_):
            owners = [target.type for target in self.relations[type_].get(relation, ()) if not target.is_wildcard]
            owners = [owner for owner in owners if owner in self.relations]
            if owners and not any((owner, name) in self._defined for owner in owners):
                origin = self._defined[type_, permission]
                problem = f"no type of {self._original(relation)!r} has {self._original(name)!r}"
                reports = self._warnings if allows_dangling else self.problems
                reports.append(f"{origin.place_of(name)}: {problem}, so this arrow never holds{origin.note}")
            for owner in owners:
                self.add_empty(owner, name)

    def _replace_all_arrows(self) -> list[str]:
        """Translate each ``.all()``, and return the rules that this needs."""
        arrows = AllArrows(self.relations, self.permissions)
        for permission, relation, problem in arrows.refusals(self._original):
            origin = self._defined[permission]
            self.problems.append(f"{origin.place_of(relation)}: {problem}{origin.note}")
        return arrows.replace({local for _, local in self._originals})

    def _rules(self, stored: str) -> Iterator[str]:
        for name, condition in self._conditions.items():
            rule = rule_name(name, self.relations)
            if rule != name and (rule in self.relations or rule in self._conditions):
                self.problems.append(f"{condition.place}:{condition.line}: {name!r} is also a type; rename one")
            try:
                yield f"rule {rule}({stored} string) {{\n{rule_body(condition, stored)}\n}}\n"
            except UnusableFile as error:
                self.problems += error.problems

    def _add_grant_types(self, type_: str, relation: str, *, stored: str) -> None:
        """Replace the targets of a relation that have a condition by a type of grants for each condition."""
        by_condition: dict[str, list[ForeignTarget]] = {}
        for target in self.relations[type_][relation]:
            by_condition.setdefault(target.condition, []).append(target._replace(condition=""))
        targets = self.relations[type_][relation] = by_condition.pop("", [])
        origin = self._defined[type_, relation]
        for condition, holders in by_condition.items():
            if condition not in self._conditions:
                self.problems.append(f"{origin.place_of(condition)}: {self._original(condition)!r} is not defined")
            # The names that arrows over this relation lead to. The grant's type must forward each of them.
            passed = [name for _, over, name in self._arrows(type_) if over == relation]
            holder = unused_name("holder", passed)
            holds = unused_name("holds", passed)
            call = f"{rule_name(condition, self.relations)}({stored})"
            operands = {holds: holder} | {name: f"{holder}.{name}" for name in passed}
            taken = {*self.relations, *(rule_name(each, self.relations) for each in self._conditions)}
            grant = generated_name("{}_{}_with_{}", type_, origin.name, condition, taken=taken)
            self.relations[grant] = {holder: holders}
            self._attributes[grant] = stored
            self.permissions[grant] = {name: Operation("and", (each, call)) for name, each in operands.items()}
            self._defined["", grant] = origin
            targets.append(ForeignTarget(grant, holds))

    def _entity(self, type_: str) -> list[tuple[str, _Definition]]:
        """Return the lines of a type, each with the definition that it comes from."""
        members = {key: f"relation {key} @{' @'.join(map(str, each))}" for key, each in self.relations[type_].items()}
        if stored := self._attributes.get(type_):
            members[stored] = f"attribute {stored} string"
        members |= {
            key: f"permission {key} = {print_expression(each)}" for key, each in self.permissions[type_].items()
        }
        own = self._defined["", type_]
        lines = [(f"  {text}", self._defined.get((type_, key), own)) for key, text in members.items()]
        return [(f"entity {type_} {{", own), *lines, ("}", own), ("", own)]

    def _located(self, error: InvalidSchema, lines: Sequence[tuple[str, _Definition]]) -> str:
        """Return an error of the translated text with the user's own line and word."""
        problem = "; ".join(filter(None, (str(error).partition(": ")[2], error.hint)))
        if error.line > len(lines):
            return f"{self.place}: {problem}"
        text, origin = lines[error.line - 1]
        word = next(iter(re.findall(r"\w+", text[error.column - 1 :])), "")
        word = word if word in origin.mentions else origin.name
        return f"{origin.place_of(word)}: {self._original(word)!r}: {problem}{origin.note}"

    def _original(self, local: str) -> str:
        return next((name for (_, each), name in self._originals.items() if each == local), local)
