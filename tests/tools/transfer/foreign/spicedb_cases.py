"""Random schemas of SpiceDB with data, and a naive evaluator of what SpiceDB answers.

The evaluator works on the generated trees, and shares no code with the translation or the engine.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from random import Random
from typing import NamedTuple

DENIED, CAVEATED, ALLOWED = 0, 1, 2
TYPES = ("doc", "label", "team")
IDS = ("a", "b", "c")
PERMISSIONS = ("view", "not_view", "always")  # the last two are names that the translation would generate

Member = tuple[str, str]
Subject = tuple[str, str, str]
Tree = tuple  # (name,), (sign, left, right) or (function, relation, name)


class Target(NamedTuple):
    """suffix: empty, ``:*`` or ``#member``."""

    type: str
    suffix: str = ""
    has_caveat: bool = False


class Stored(NamedTuple):
    """flag: the value that the caveat has stored; None if it is left to the request."""

    entity: tuple[str, str]
    relation: str
    subject: Subject
    has_caveat: bool
    flag: bool | None
    has_expired: bool

    def __str__(self) -> str:
        values = "" if self.flag is None else f':{{"flag": {str(self.flag).lower()}}}'
        limits = f"[on{values}]" * self.has_caveat + "[expiration:2001-01-01T00:00:00Z]" * self.has_expired
        return "{}:{}#{}@{}:{}#{}".format(*self.entity, self.relation, *self.subject).rstrip("#") + limits


class DataCycle(Exception):
    """SpiceDB fails at its depth limit on such data, so there is nothing to compare."""


@dataclass(frozen=True)
class SpiceDbCase:
    relations: Mapping[Member, Sequence[Target]]
    permissions: Mapping[Member, Tree]
    rows: Sequence[Stored]

    @property
    def schema(self) -> str:
        lines = ["definition user {}", "caveat on(flag bool) { flag }"]
        for type_ in TYPES:
            lines.append(f"definition {type_} {{")
            for (owner, name), targets in self.relations.items():
                texts = (each.type + each.suffix + " with on" * each.has_caveat for each in targets)
                lines += [f"  relation {name}: {' | '.join(texts)}"] * (owner == type_)
            lines += [
                f"  permission {key[1]} = {_text(each)}" for key, each in self.permissions.items() if key[0] == type_
            ]
            lines.append("}")
        return "\n".join(lines)

    def __str__(self) -> str:
        return "\n".join([self.schema, *map(str, self.rows)])

    def refusals(self) -> set[str]:
        """Return ``caveat`` if an ``.all()`` is over a relation with one, and ``recursive`` if one leads to itself."""
        found = set()
        for member, tree in self.permissions.items():
            for _, relation, name in (leaf for leaf in _leaves(tree) if leaf[0] == "all"):
                for target in self.relations[member[0], relation]:
                    if target.has_caveat:
                        found.add("caveat")
                    elif member in self._reached((target.type, name), set()):
                        found.add("recursive")
        return found

    def _reached(self, member: Member, seen: set[Member]) -> set[Member]:
        if member not in seen:
            seen.add(member)
            following = [(each.type, each.suffix[1:]) for each in self.relations.get(member, ())]
            for leaf in _leaves(self.permissions[member]) if member in self.permissions else ():
                types = [each.type for each in self.relations[member[0], leaf[1]]] if leaf[1:] else [member[0]]
                following += [(type_, leaf[-1]) for type_ in types]
            for each in following:
                self._reached(each, seen)
        return seen

    def check(self, place: Subject, subject: Subject, flag: bool | None, path: tuple[Subject, ...] = ()) -> int:
        """Return the answer for an entity's member. flag: the request's value, if it has one. Raises DataCycle."""
        if place == subject and ((place[0], place[2]) in self.permissions or (place[0], place[2]) in self.relations):
            return ALLOWED
        if place in path:
            raise DataCycle

        def ask(other: Subject) -> int:
            return self.check(other, subject, flag, (*path, place))

        def value(tree: Tree) -> int:
            match tree:
                case ("+", left, right):
                    return max(value(left), value(right))
                case ("&", left, right):
                    return min(value(left), value(right))
                case ("-", left, right):
                    return min(value(left), ALLOWED - value(right))
                case (function, relation, name):
                    answers = [
                        min(holds, ask((*found[:2], name)))
                        for found, holds in self._subjects((*place[:2], relation), flag)
                    ]
                    return (min if function == "all" else max)(answers, default=DENIED)
            return ask((*place[:2], tree[0]))

        if tree := self.permissions.get((place[0], place[2])):
            return value(tree)
        named = [subject] if subject[2] else [subject, (subject[0], "*", "")]
        answers = [
            min(holds, ALLOWED if found in named else ask(found) if found[2] else DENIED)
            for found, holds in self._subjects(place, flag)
        ]
        return max(answers, default=DENIED)

    def _subjects(self, place: Subject, flag: bool | None) -> Iterator[tuple[Subject, int]]:
        """Yield the subjects of a relation, each with the answer of its caveat."""
        for row in self.rows:
            if (*row.entity, row.relation) == place and not row.has_expired:
                value = not row.has_caveat or (flag if row.flag is None else row.flag)
                yield row.subject, {True: ALLOWED, False: DENIED, None: CAVEATED}[value]


def random_case(random: Random) -> SpiceDbCase:
    """Return a case in which links and usersets mostly lead to later types, so that recursion is the exception."""
    names = {type_: ["member", *random.sample(PERMISSIONS, random.randint(1, 3))] for type_ in TYPES}
    relations: dict[Member, list[Target]] = {}
    permissions: dict[Member, Tree] = {}
    for number, type_ in enumerate(TYPES):
        later = TYPES if random.random() < 0.15 else TYPES[number + 1 :]
        usersets = [Target(each, f"#{random.choice(names[each])}") for each in later]
        holders = [Target("user"), *random.sample([Target("user", ":*"), *usersets], random.randint(0, 1))]
        relations[type_, "member"] = [*holders, random.choice(holders)._replace(has_caveat=True)]
        ends = [*map(Target, later), *map(Target, later), *usersets, Target("user")]
        links = dict.fromkeys(random.choices(ends, k=2))
        relations[type_, "link"] = [each._replace(has_caveat=random.random() < 0.02) for each in links]
        for place, name in enumerate(names[type_][1:], 1):
            related = [each for target in links for each in names.get(target.type, ())]
            permissions[type_, name] = _tree(random, names[type_][:place], related, depth=2)
    rows = {}
    for _ in range(random.randint(15, 45)):
        (type_, relation), targets = random.choice(list(relations.items()))
        kind, suffix, has_caveat = random.choice(targets)
        subject = (kind, "*", "") if suffix == ":*" else (kind, random.choice(IDS), suffix[1:])
        key = (type_, random.choice(IDS)), relation, subject
        if (*key[0], relation) != subject:
            flag = random.choice([None, None, True, False]) if has_caveat else None
            rows[key] = Stored(*key, has_caveat, flag, has_expired=random.random() < 0.1)
    return SpiceDbCase(relations, permissions, list(rows.values()))


def _tree(random: Random, own: Sequence[str], related: Sequence[str], *, depth: int) -> Tree:
    if depth and random.random() < 0.5:
        return (random.choice("++&-"), *(_tree(random, own, related, depth=depth - 1) for _ in range(2)))
    if related and random.random() < 0.6:
        return (random.choice(["all", "all", "any"]), "link", random.choice([*related, *related, "not_member"]))
    return (random.choice(own),)


def _leaves(tree: Tree) -> Iterator[Tree]:
    if tree[0] in "+&-":
        yield from (*_leaves(tree[1]), *_leaves(tree[2]))
    else:
        yield tree


def _text(tree: Tree, min_precedence: int = 0) -> str:
    """Print a tree with only the parentheses that it needs."""
    if tree[0] in "+&-":
        precedence = "-&+".index(tree[0])
        text = f"{_text(tree[1], precedence)} {tree[0]} {_text(tree[2], precedence + 1)}"
        return f"({text})" if precedence < min_precedence else text
    return "{1}.{0}({2})".format(*tree) if tree[1:] else tree[0]
